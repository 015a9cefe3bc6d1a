//! The previews of an app's pull requests.

use pontoon_api::git_sync::{ApprovePull, GitConnection, Previews, PullRequest, SetPreviews};
use pontoon_api::states::CommitState;
use pontoon_model::git::ForgeKind;

use crate::pages::prelude::*;
use crate::typed::required;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/git/previews", post(set_previews)),
        ("/apps/{app}/git/previews/off", post(end_previews)),
        ("/apps/{app}/git/approve", post(approve)),
    ]
}

pub(super) fn draw(app: &AppName, connection: &GitConnection, previews: Option<&Previews>, is_compose: bool) -> Markup {
    let heading = card("Pull requests");
    let Some(previews) = previews else {
        return match connection.forge {
            None => heading.show(html! { p.hint { "With an access token, each pull request can get a preview." } }),
            Some(_) => heading.action(settings(app, None, is_compose)).show(html! { p.hint { "Previews are off." } }),
        };
    };
    let list = List::new("pull requests", &previews.pull_requests, |pull| pull.number.to_string())
        .or(Icon::Branch, "No pull request is open.")
        .items("rows", |pull| row(app, connection, pull));
    let off = Form::new(Endpoint::EndPreviews, format!("/apps/{app}/git/previews/off"), "Turn off previews")
        .ask("All previews are destroyed with their data.");
    heading
        .action(settings(app, Some(previews), is_compose))
        .action(off)
        .show(html! { (notices(Tone::Bad, &previews.error)) (list) })
}

fn settings(app: &AppName, now: Option<&Previews>, is_compose: bool) -> Markup {
    let (defaults, verb) = (SetPreviews::default(), now.map_or("Turn on previews", |_| "Change previews"));
    let sleep = now.map_or(defaults.sleep_after_seconds, |now| now.sleep_after_seconds);
    let is_public = now.is_some_and(|now| !now.members && now.user.is_none());
    let limit = Field::number("limit", "Preview limit").value(now.map_or(defaults.limit, |now| now.limit)).required();
    let public = Field::switch("public", "Anybody may visit them", is_public)
        .hint("Otherwise only the project's members, or with basic auth those who know it.");
    let password = Field::secret("password", "Basic auth").hint("As `USER:PASSWORD`. Enter it each time you save.");
    let variables = super::variables::field("Variables", 3).hint("As in `.env`. Enter them each time you save.");
    let form = Form::new(Endpoint::SetPreviews, format!("/apps/{app}/git/previews"), verb);
    let form = match is_compose {
        true => form.hidden("sleep", text::seconds(sleep)).fields([limit, public, variables]).more([password]),
        false => form
            .fields([
                limit,
                Field::text("sleep", "Sleep without requests after").value(text::seconds(sleep)).required(),
                public,
            ])
            .more([
                Field::text("fork", "Database to copy for each").maybe(now.and_then(|now| now.fork.as_ref())),
                Field::switch("empty", "Copy it without its data", now.is_some_and(|now| now.empty)),
                password,
                Field::area("processes", "Processes besides web", 2)
                    .example("worker = 1")
                    .maybe(now.map(|now| text::as_lines(&now.processes))),
                variables,
            ]),
    };
    match now {
        Some(_) => form.ask("Existing previews are destroyed with their data, and made anew."),
        None => form.dialog("Each pull request gets a preview of its own."),
    }
}

fn row(app: &AppName, connection: &GitConnection, pull: &PullRequest) -> Markup {
    let approve = Form::new(Endpoint::ApprovePull, format!("/apps/{app}/git/approve"), "Approve")
        .hidden("item", pull.number)
        .subject(format!("pull request {}", pull.number));
    html! {
        li data-key=(pull.number) {
            strong {
                @if let Some(url) = at_forge(connection, pull.number) { a href=(url) rel="noreferrer" { "Pull request " (pull.number) } }
                @else { "Pull request " (pull.number) }
            }
            div {
                (super::git::commit(pull.app.as_ref().unwrap_or(app), pull.head.as_ref()))
                @if let Some(url) = &pull.url { p { (ui::web_link(url)) } }
            }
            @if let Some(head) = pull.head.as_ref().filter(|head| head.state == CommitState::NeedsApproval) {
                (approve.hidden("commit", &head.commit.id).ask(format!("An outsider's commit `{}` then runs on your machines. Read it first.", head.commit.id)))
            }
        }
    }
}

/// An SSH URL does not tell where the forge's pages are.
fn at_forge(GitConnection { url, forge, .. }: &GitConnection, number: u32) -> Option<String> {
    let path = match forge.as_ref()? {
        ForgeKind::GitHub => "pull",
        ForgeKind::GitLab => "-/merge_requests",
        ForgeKind::Gitea => "pulls",
    };
    let is_web = url.starts_with("https://") || url.starts_with("http://");
    is_web.then(|| format!("{}/{path}/{number}", url.trim_end_matches('/').trim_end_matches(".git")))
}

async fn set_previews(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let body = SetPreviews {
        limit: form.count("limit")?,
        sleep_after_seconds: required("sleep", form.seconds("sleep")?)?,
        env: form.variables("env")?,
        processes: form.lines("processes")?,
        login: form.text("password"),
        fork: form.optional("fork")?,
        empty: form.is_on("empty"),
        public: form.is_on("public"),
    };
    if let Some(now) = form.send(call::show_git(&app)).await?.previews {
        let variables = now
            .variables
            .iter()
            .filter(|name| !body.env.contains_key(*name))
            .map(|name| format!("the variable {name}"));
        let lost = joined(
            variables.chain(now.user.filter(|_| body.login.is_none()).map(|user| format!("the basic auth of {user}"))),
        );
        if !lost.is_empty() {
            form.confirm(notices(
                Tone::Warning,
                [format!("This removes {lost}. Enter what should stay under More options.")],
            ))?;
        }
    }
    form.send(call::set_previews(&app, &body)).await?;
    done(Tab::Deploy.of(&app), "Saved the settings of previews")
}

async fn end_previews(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::end_previews(&app)).await?;
    done(Tab::Deploy.of(&app), "Previews are off")
}

async fn approve(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::approve_pull(&app, &ApprovePull { number: form.count("item")?, commit: form.get("commit")? }))
        .await?;
    done(Tab::Deploy.of(&app), "Approved the commit")
}
