//! The repository that an app deploys from.

use pontoon_api::Source;
use pontoon_api::builds::proposal::Proposal;
use pontoon_api::git_sync::{CommitDeploy, ConnectGit, GitChanged, GitStatus};
use pontoon_api::query::InspectQuery;
use pontoon_api::states::CommitState;
use pontoon_model::git::GitSource;

use super::setup::{self, Setup};
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/git", post(reconnect)),
        ("/apps/{app}/git/sync", post(sync)),
        ("/apps/{app}/git/disconnect", post(disconnect)),
    ]
}

pub(crate) fn with_fields(form: Form, status: Option<&GitStatus>) -> Form {
    let (connection, source) = (
        status.and_then(|status| status.connection.as_ref()),
        status.map(|status| status.source.clone()).unwrap_or_default(),
    );
    let token = if connection.is_some() {
        "Empty: it stays as it is."
    } else {
        "For a private repository, commit statuses and previews."
    };
    form.fields([
        Field::text("url", "Repository URL")
            .example("https://git.example.org/team/shop.git")
            .maybe(connection.map(|one| &one.url))
            .main(),
        Field::text("branch", "Branch").maybe(source.branch.as_ref()).hint(if connection.is_some() {
            ""
        } else {
            "Empty: its default branch."
        }),
        Field::secret("token", "Access token").hint(token),
    ])
    .more(source_fields(source))
    .more([
        Field::text("poll", "Check for commits every")
            .example("1m")
            .maybe(connection.map(|one| text::seconds(one.poll_seconds))),
        Field::text("forge", "Start page of the forge")
            .hint("If it is not at the top of the repository's host.")
            .wide(),
        Field::area("key", "Private deploy key", 3).hint("For an SSH URL."),
    ])
}

/// Besides the branch.
fn source_fields(source: GitSource) -> [Field; 5] {
    [
        Field::text("folder", "Folder of the app").example("services/web").maybe(source.dir),
        Field::text("manifest", "Its pontoon.toml or compose file, if it is elsewhere")
            .example("apps/web/pontoon.toml")
            .maybe(source.manifest),
        Field::area("watch", "Deploy only for changes in", 2)
            .hint("A file or folder on each line.")
            .maybe(source.watch.map(|paths| paths.join("\n"))),
        Field::text("tags", "Deploy tags instead of the branch").example("v*").maybe(source.tags),
        Field::switch("ci", "Wait until CI has passed", source.wait_for_ci.is_some()),
    ]
}

pub(crate) fn wanted(form: &Submitted) -> Answer<ConnectGit> {
    Ok(ConnectGit {
        url: form.get("url")?,
        // What is left out would stay as it is.
        source: GitSource {
            branch: form.text("branch"),
            dir: Some(form.text("folder").unwrap_or_default()),
            manifest: Some(form.text("manifest").unwrap_or_default()),
            watch: Some(
                form.text("watch")
                    .unwrap_or_default()
                    .lines()
                    .map(str::trim)
                    .filter(|line| !line.is_empty())
                    .map(str::to_owned)
                    .collect(),
            ),
            tags: Some(form.text("tags").unwrap_or_default()),
            wait_for_ci: Some(form.is_on("ci")),
        },
        token: form.text("token"),
        deploy_key: form.text("key"),
        forge_url: form.text("forge"),
        controller_url: None,
        poll_seconds: form.seconds("poll")?,
    })
}

pub(crate) async fn connect(form: &Submitted, app: &AppName) -> Answer<Markup> {
    Ok(notes(app, CONNECTED, &send_connection(form, app, wanted(form)?).await?))
}

/// `file` is the compose file, from the top of the repository.
pub(crate) async fn connect_project(form: &Submitted, name: &AppName, file: Option<String>) -> Answer<Markup> {
    let mut request = wanted(form)?;
    request.source.manifest = file;
    let notes = notices(Tone::Neutral, send_connection(form, name, request).await?.notes);
    Ok(Page::new(Section::Projects, name).result(CONNECTED, notes, &format!("/projects/{name}")))
}

const CONNECTED: &str = "The repository is connected";

async fn send_connection(form: &Submitted, app: &AppName, request: ConnectGit) -> Answer<GitChanged> {
    let (dashboard, before) = try_join!(form.send(call::show_dashboard()), form.send(call::show_git(app)))?;
    let controller_url = dashboard.map(|one| one.url).or(before.connection.and_then(|one| one.controller_url));
    form.send(call::connect_git(app, &ConnectGit { controller_url, ..request })).await
}

/// They may have the webhook's secret, and are not stored.
fn notes(app: &AppName, title: &str, changed: &GitChanged) -> Markup {
    Page::new(Section::Apps, app).result(title, notices(Tone::Neutral, &changed.notes), &Tab::Deploy.of(app))
}

pub(crate) fn is_busy(status: &GitStatus) -> bool {
    status.connection.as_ref().is_some_and(|one| {
        one.error.is_none()
            && one.head.as_ref().map_or(status.source.tags.is_none(), |head| head.state == CommitState::Deploying)
    })
}

pub(crate) fn cards(app: &AppName, status: &GitStatus) -> Markup {
    let form = |endpoint, action, verb| Form::new(endpoint, format!("/apps/{app}/git{action}"), verb);
    let connect = |opener| {
        with_fields(form(Endpoint::ConnectGit, "", "Connect"), Some(status))
            .more((status.connection.is_none() && !status.compose).then(setup::no_database))
            .dialog_behind(opener, "Its newest commit is deployed now, and each later one.")
    };
    let Some(connection) = &status.connection else {
        let advice = format!(
            "No repository is connected. To push straight to the cluster, run `pontoon git remote --app {app}`."
        );
        let advice = if status.compose {
            "Connect a repository to deploy its compose file after each push.".to_owned()
        } else {
            advice
        };
        return card("Repository").action(connect("Connect a repository")).show(ui::empty(Icon::Branch, &advice));
    };
    let disconnect = form(Endpoint::DisconnectGit, "/disconnect", "Disconnect")
        .ask("Commits are no longer deployed, and previews are destroyed with their data. The app is not stopped.");
    let content = html! {
        dl.facts {
            (fact("URL", &connection.url))
            (fact("Branch", or_dash(status.source.branch.as_ref())))
            @if let Some(folder) = &status.source.dir { (fact("Folder", folder)) }
            @if let Some(file) = &status.source.manifest { (fact("Manifest", file)) }
            @if let Some(pattern) = &status.source.tags { (fact("Deployed tags", pattern)) }
            (fact("Checked every", text::seconds(connection.poll_seconds)))
            (fact("Last webhook", time_or(connection.last_webhook_at, "never")))
        }
        (notices(Tone::Bad, &connection.error))
        @if connection.head.is_some() || status.source.tags.is_none() { (commit(app, connection.head.as_ref())) }
    };
    html! {
        (card("Repository").action(form(Endpoint::SyncGit, "/sync", "Check now")).action(connect("Edit")).action(disconnect).show(content))
        (super::pull_requests::draw(app, connection, status.previews.as_ref(), status.compose))
    }
}

pub(super) fn commit(app: &AppName, head: Option<&CommitDeploy>) -> Markup {
    let Some(head) = head else { return html! { p { (badge(Tone::Busy, "fetching")) } } };
    html! {
        div.actions {
            (head.state.badge()) code { (head.commit.short()) } span { (head.commit.subject) } span.hint { (head.commit.author) }
            @if let Some(build) = head.build { a.button href={ "/apps/" (app) "/builds/" (build.0) } { "Show the deploy" } }
            @if let Some(id) = head.operation { a.button href=(crate::pages::operations::page_of(id)) { "Show the deploy" } }
        }
        (notices(Tone::Bad, &head.reason))
        (notices(Tone::Warning, &head.notes))
    }
}

async fn reconnect(form: Submitted, Path(app): Path<AppName>) -> Answer<Markup> {
    if let Some(source) = with_plan(&form, &app).await? {
        Setup::agreed(&form, &app, &source).await?.send(&form).await?;
    }
    connect(&form, &app).await
}

/// The repository's source, if it is the first of an app that lacks something.
async fn with_plan(form: &Submitted, app: &AppName) -> Answer<Option<Source>> {
    // It may be a project.
    let row = form.send(call::show_app(app)).await.if_allowed()?;
    if row.is_none_or(|row| row.newest.is_some()) || form.send(call::show_git(app)).await?.connection.is_some() {
        return Ok(None);
    }
    let query = InspectQuery { app: Some(app.clone()), ..InspectQuery::default() };
    match form.send(call::inspect_git(&query, &wanted(form)?)).await {
        // Connecting gives the same reason, or a later commit mends it.
        Err(refusal) if refusal.status.is_client_error() => Ok(None),
        inspected => Ok(Some(inspected?).filter(|source| source.proposal.as_ref().is_some_and(Proposal::has_steps))),
    }
}

async fn disconnect(form: Submitted, Path(app): Path<AppName>) -> Answer<Markup> {
    Ok(notes(&app, "The repository is disconnected", &form.send(call::disconnect_git(&app)).await?))
}

async fn sync(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::sync_git(&app)).await?;
    done(Tab::Deploy.of(&app), "Checking the repository")
}
