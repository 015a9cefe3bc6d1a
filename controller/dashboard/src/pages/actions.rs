//! The buttons of offered actions, and the review that each of them leads to.

use std::time::{Duration, Instant};

use http::StatusCode;
use pontoon_api::Offer;
use pontoon_api::actions::{requests, with_input};
use pontoon_api::endpoint::client::Request;
use pontoon_model::{Action, DeploymentId, OperationId};
use serde::Deserialize;
use serde_json::Value;

use super::app::settings::{check_name, name_field};
use super::app::staged;
use super::operations;
use crate::pages::prelude::*;
use crate::session::Target;
use crate::typed::Typed;

/// For a change of the controllers, which is asked for until it is done.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRESS_POLL: Duration = Duration::from_millis(250);

/// The app or project in the path tells the page what the visitor may do.
pub(super) fn routes() -> Routes {
    ["/action", "/apps/{app}/action", "/projects/{project}/action"].map(|path| (path, get(review).post(take))).into()
}

/// Its parameter `action` has the action as JSON, and `back` the page that has offered it.
fn review_of(action: &Action) -> String {
    let of_project = action.project().map(|project| format!("/projects/{project}"));
    let subject = action.app().map(|app| format!("/apps/{app}")).or(of_project).unwrap_or_default();
    let json = serde_json::to_string(action).expect("an action has string keys only");
    format!("{subject}/action?action={}&back={}", text::in_query(&json), text::in_query(&visit::origin()))
}

/// Links, so that they can stand within a form, and an update of the page closes no review.
pub(crate) fn buttons<'a>(offers: impl IntoIterator<Item = &'a Offer>) -> Markup {
    html! {
        @for offer in offers.into_iter().filter(|offer| offer.action != Action::Unknown) {
            a.button.offer.danger[offer.is_destructive] href=(review_of(&offer.action)) { (offer.title) }
        }
    }
}

fn action_in(typed: &Typed) -> Answer<Action> {
    let action = serde_json::from_str(typed.raw("action")).ok().filter(|action| *action != Action::Unknown);
    action.ok_or_else(|| Failure::not_found("This address names no action. The overview has those that are offered."))
}

/// These would do harm once the machine is back, and the page that has offered them may be old.
async fn as_offered_now(api: &Api, action: Action) -> Answer<Action> {
    let is_same = |other: &Action| match (&action, other) {
        // An earlier attempt may have removed some of its roles.
        (Action::RemoveMachine { name, .. }, Action::RemoveMachine { name: other, .. }) => name == other,
        _ => action == *other,
    };
    if !matches!(
        action,
        Action::RemoveMachine { .. }
            | Action::FailOver { .. }
            | Action::PromoteStandby { .. }
            | Action::ForceFailover { .. }
    ) {
        return Ok(action);
    }
    let problems = api.send(call::show_status()).await?.problem_details;
    let offered = problems.into_iter().flat_map(|problem| problem.actions).map(|offer| offer.action).find(is_same);
    let why =
        "This is no longer offered, since its problem has ended or changed. Nothing was changed; see the overview.";
    offered.ok_or_else(|| Failure::new(StatusCode::CONFLICT, why))
}

/// What has to be typed to confirm it.
fn name_to_type(action: &Action) -> Option<&str> {
    match action {
        Action::RemoveMachine { name, .. } => Some(name.as_str()),
        Action::ForceFailover { app, .. } => Some(app.as_str()),
        _ => None,
    }
}

/// What the action also changes, as the app is now.
async fn side_effects(api: &Api, action: &Action) -> Answer<Markup> {
    Ok(match action {
        Action::SetVariable { app, .. }
        | Action::SetSetting { app, .. }
        | Action::CreateDatabase { app, .. }
        | Action::RunJob { app, .. }
        | Action::Detach { app, .. } => staged::notice(api, app).await?,
        Action::Restart { app } | Action::SetMemory { app, .. } => {
            html! { p { (message(&super::app::restart_effect(api, app).await?)) } }
        }
        Action::Prune { app } => {
            let unused = api.send(call::show_data(app)).await?.leftovers;
            html! {
                ul {
                    @for one in unused {
                        li { code { (one.location.path) } " on " (one.location.place) ": " (one.why) }
                    }
                }
            }
        }
        Action::Restore { app, snapshot, .. } => {
            let data = api.send(call::show_data(app)).await?;
            notices(Tone::Warning, data.downgrade(&data, *snapshot).map(|downgrade| format!("This {downgrade}.")))
        }
        _ => html! {},
    })
}

async fn review(api: Api) -> Answer<Markup> {
    let query = visit::query();
    let action = as_offered_now(&api, action_in(&query)?).await?;
    let endpoint = requests(&action).first().map(Request::endpoint);
    let endpoint = endpoint.ok_or_else(|| Failure::not_found("This action changes nothing."))?;
    visit::require(endpoint)?;
    let Offer { title, effect, is_destructive, input, action, .. } = Offer::from(action);
    let back = Target::from(query.raw("back").to_owned());
    let input = input.map(|input| {
        let is_text = matches!(action, Action::SetVariable { .. });
        let field = if is_text { Field::area("value", &input.label, 2) } else { Field::text("value", &input.label) };
        field.maybe(input.suggestion).required().wide()
    });
    let form = Form::new(endpoint, visit::path(), &title)
        .hidden("action", query.raw("action"))
        .hidden("back", back.path())
        .content(html! { p { (effect) } (side_effects(&api, &action).await?) })
        .fields(input)
        .fields(name_to_type(&action).map(name_field));
    let form = if is_destructive { form.destructive() } else { form };
    let content = html! { div.narrow { (card("Review").show(form.with_cancel(back.path()))) } };
    Ok(Page::new(None, title).without_updates().show(content))
}

async fn take(form: Submitted) -> Answer<Done> {
    let mut action = as_offered_now(&form.api, action_in(&form)?).await?;
    if let Some(name) = name_to_type(&action) {
        check_name(&form, name)?;
    }
    if Offer::from(action.clone()).input.is_some() {
        let typed: String = form.get("value")?;
        action = with_input(action, &typed).map_err(|why| Failure::of_field("value", why))?;
    }
    let back = Target::from(form.raw("back").to_owned());
    if let Action::RemoveMachine { name, .. } = &action {
        for request in requests(&action) {
            until_done(&form.api, request).await.leaving(format!("{name} may be removed only in part; try again."))?;
        }
        return done("/", format!("Removed {name} from the cluster"));
    }
    let mut requests = requests(&action).into_iter();
    let first = requests.next().ok_or_else(|| Failure::not_found("This action changes nothing."))?;
    let mut answer = form.send(first.untyped()).await?;
    for request in requests {
        answer = form.send(request.untyped()).await.leaving("The change is saved for the next deploy.")?;
    }
    outcome(&action, answer, back.path())
}

async fn until_done(api: &Api, request: Request) -> Answer<()> {
    let began = Instant::now();
    loop {
        let answer = api.send(request.clone().untyped()).await?;
        if answer["done"] != false {
            return Ok(());
        }
        if began.elapsed() > PROGRESS_TIMEOUT {
            let how_far = answer["how_far"].as_str().unwrap_or_default();
            return Err(Failure::new(StatusCode::SERVICE_UNAVAILABLE, format!("It is not done yet: {how_far}")));
        }
        tokio::time::sleep(PROGRESS_POLL).await;
    }
}

/// What the responses of actions have in common.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Started {
    operation: Option<OperationId>,
    deployment: Option<DeploymentId>,
}

/// Leads to the page that shows how it ends.
fn outcome(action: &Action, answer: Value, back: &str) -> Answer<Done> {
    let build = if action.retried().is_some() { &answer } else { &answer["build"] };
    if let Ok(build) = pontoon_api::Build::deserialize(build) {
        return done(format!("/apps/{}/builds/{}", build.app, build.id.0), "");
    }
    match action {
        Action::RunJob { app, job } => return done(Tab::Jobs.of(app), format!("Started {job}")),
        Action::SyncGit { app } => return done(Tab::Deploy.of(app), "The repository is being checked"),
        _ => {}
    }
    let Started { operation, deployment } = Started::deserialize(answer).map_err(Failure::internal)?;
    match (operation, deployment.zip(action.app())) {
        (Some(_), _) => operations::follow(operation),
        (None, Some((id, app))) => done(format!("/apps/{app}/deployments/{}", id.0), ""),
        (None, None) => done(back, toast(action)),
    }
}

fn toast(action: &Action) -> &'static str {
    match action {
        Action::UndrainHost { .. } => "The host may get servos again",
        Action::UnlockApp { .. } | Action::UnlockProject { .. } => "Removed the lock",
        Action::CloseNetwork { .. } => "Closed the network; its apps are restarting",
        Action::SetDiskQuota { .. } => "Saved the quota",
        Action::RetryCertificate { .. } => "The certificate is being ordered",
        Action::KeepVolumes { .. } => "Kept the older files",
        Action::Prune { .. } => "The files are in the trash",
        Action::MakeBackup => "The backup has begun",
        Action::CheckBackups => "The check has begun",
        Action::SetVariable { .. } | Action::SetSetting { .. } => "Saved it for the next deploy",
        _ => "The change has begun",
    }
}
