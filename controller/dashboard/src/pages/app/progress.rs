//! A deploy from its build to its outcome.

use pontoon_api::apps::side_release::SideRelease;
use pontoon_api::list::ListQuery;
use pontoon_api::query::{AppQuery, OutputQuery};
use pontoon_api::states::{BuildState, DeploymentState, SideReleaseState};
use pontoon_api::{Build, Deployment};
use pontoon_kit::clock::unix_millis;
use pontoon_model::ReleaseNumber;

use super::{domains, logs};
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/builds/{build}", get(of_build).post(cancel_build)),
        ("/apps/{app}/deployments/{deployment}", get(of_deployment).post(cancel_deployment)),
    ]
}

/// `pontoon build logs` prints all lines.
const SHOWN: usize = 1_000;

type Numbered = Path<(AppName, String)>;

/// A restart has no build, and a build has no deployment until it has succeeded.
struct Deploy {
    build: Option<Build>,
    deployment: Option<Deployment>,
    /// If it serves as a preview or canary.
    beside: Option<SideRelease>,
}

async fn of_build(api: Api, Path((app, id)): Numbered) -> Answer<Markup> {
    let build = api.send(call::show_build(&app, id.parse().map_err(Failure::invalid)?)).await?;
    let deployment = first_of(&api, &app, build.release).await?;
    show(&api, &app, Some(build), deployment).await
}

async fn of_deployment(api: Api, Path((app, id)): Numbered) -> Answer<Markup> {
    let deployment = api.send(call::show_deployment(&app, id.parse().map_err(Failure::invalid)?)).await?;
    let release = Some(deployment.release);
    let (first, builds) = try_join!(first_of(&api, &app, release), api.send(call::list_builds(&AppQuery::of(&app))))?;
    let build = builds.into_iter().find(|build| build.release == release);
    show(&api, &app, build.filter(|_| first.is_some_and(|first| first.id == deployment.id)), Some(deployment)).await
}

/// Later deployments of a release, such as restarts, have nothing to do with its build.
async fn first_of(api: &Api, app: &AppName, release: Option<ReleaseNumber>) -> Answer<Option<Deployment>> {
    Ok(api.send(call::list_deployments(app)).await?.into_iter().rfind(|one| Some(one.release) == release))
}

async fn show(api: &Api, app: &AppName, build: Option<Build>, deployment: Option<Deployment>) -> Answer<Markup> {
    let (row, domains, beside) = try_join!(
        api.send(call::show_app(app)),
        api.send(call::list_domains(&AppQuery::of(app))),
        api.send(call::list_beside(app))
    )?;
    let release = deployment.as_ref().map(|one| one.release);
    let beside = beside.into_iter().find(|one| one.release == release && one.state == SideReleaseState::Serving);
    let deploy = Deploy { build, deployment, beside };
    let (tone, outcome) = deploy.outcome();
    let failed_before = row.failed_build.filter(|failed| {
        let is_later = deploy.deployment.as_ref().is_some_and(|one| one.id.0 > failed.0 && !one.is_rollback);
        is_later && deploy.build.is_none() && tone == Tone::Good && deploy.beside.is_none()
    });
    let outcome = if failed_before.is_some() { "Old code restarted" } else { outcome };
    let is_newest = release.is_some() && release == row.newest;
    let findings = if is_newest {
        super::findings::show(api, app).await?
    } else {
        html! {}
    };
    let retry = super::retry::draw(api, deploy.build.as_ref()).await?;
    let output = match &deploy.build {
        Some(build) if tone != Tone::Busy || deploy.deployment.is_none() => {
            let log = api.log(call::build_log(app, build.id, &OutputQuery::default()), SHOWN).await;
            card("Build output").show(ui::log::lines_or_why(&log))
        }
        _ => card("Latest output").show(ui::log::lines_or_why(&logs::newest(api, app, 100).await)),
    };
    let content = html! {
        dl.facts { (fact("State", html! { span #outcome role="status" { (badge(tone, outcome)) } })) (deploy.facts()) }
        (deploy.steps())
        (deploy.reasons())
        @if let Some(failed) = failed_before { div.actions { (retry_link(app, failed)) } }
        @if tone == Tone::Bad && Tab::Deploy.is_open() {
            div.actions {
                @if deploy.build.is_none() {
                    (ui::offer(Endpoint::ChangeEnv, Tab::Variables.of(app), "Change variables"))
                }
                (ui::offer(Endpoint::StartBuild, Tab::Deploy.of(app), "New deploy"))
            }
        }
        @if let Some(beside) = &deploy.beside {
            dl.facts { (fact("It runs beside the live release at", html! { @for url in &beside.urls { div { (ui::web_link(url)) } } })) }
            div.actions { (ui::offer(Endpoint::PromoteBeside, Tab::Releases.of(app), "Promote or stop it")) }
        } @else if tone == Tone::Good && row.live == release {
            dl.facts { (fact("It is live at", domains::addresses(&row, &domains))) }
        } @else if let Some(live) = row.live.filter(|_| tone != Tone::Busy) {
            p { "The live release is " (live) "." }
        }
    };
    let summary = card("Deploy").action(deploy.cancel(app)).show(content);
    Ok(Page::of_app(app, Tab::Releases)
        .state(outcome)
        .busy(tone == Tone::Busy)
        .show(html! { (summary) (findings) (retry) (output) }))
}

impl Deploy {
    fn outcome(&self) -> (Tone, &'static str) {
        let is_superseded = self.deployment.as_ref().is_some_and(|one| one.superseded);
        let is_cancelled =
            self.build.iter().any(|one| one.cancelled) || self.deployment.iter().any(|one| one.cancelled);
        let is_rollback = self.deployment.iter().any(|one| one.is_rollback);
        match (self.build.as_ref().map(|one| &one.state), self.deployment.as_ref().map(|one| &one.state)) {
            _ if is_superseded => (Tone::Neutral, "Superseded"),
            _ if is_cancelled => (Tone::Neutral, "Cancelled"),
            (Some(BuildState::Failed), _) | (_, Some(DeploymentState::Failed)) => (Tone::Bad, "Failed"),
            _ if self.beside.is_some() => (Tone::Good, "Preview ready"),
            (_, Some(DeploymentState::Done)) if is_rollback => (Tone::Good, "Rolled back"),
            (_, Some(DeploymentState::Done)) => (Tone::Good, "Deployed"),
            (_, Some(_)) => (Tone::Busy, "Deploying"),
            // For another architecture, or its deployment is no longer kept.
            (Some(BuildState::Succeeded), None) => (Tone::Neutral, "Built"),
            (Some(BuildState::Queued), None) => (Tone::Busy, "Queued"),
            (_, None) => (Tone::Busy, "Building"),
        }
    }

    fn facts(&self) -> Markup {
        let deployment = self.deployment.as_ref();
        let started = self
            .build
            .as_ref()
            .map(|build| build.created_at)
            .or(deployment.map(|one| one.started_at))
            .unwrap_or_default();
        let until =
            if self.outcome().0 == Tone::Busy { Some(unix_millis()) } else { deployment.and_then(|one| one.ended_at) };
        html! {
            @if let Some(deployment) = deployment { (fact("Release", deployment.release.to_string())) }
            (fact("Started", time(started)))
            @if let Some(until) = until { (fact("Elapsed", text::seconds(until.saturating_sub(started) / 1000))) }
            @if let Some(user) = deployment.and_then(|one| one.user.as_ref()) { (fact("By", user.as_str())) }
        }
    }

    fn steps(&self) -> Markup {
        use DeploymentState::{Checking, Done, Failed, Releasing, Switching};
        let build = self.build.as_ref().map(|build| {
            let host = build.host.as_ref().map(|host| format!(" on {host}")).unwrap_or_default();
            ("Build", (build.state.tone(), format!("{}: {}{host}", build.state, build.runtime)))
        });
        let step = |tone, text: &str| (tone, text.to_owned());
        let (idle, ready) = (step(Tone::Neutral, "–"), step(Tone::Good, "ready"));
        let (start, switch) = match self.deployment.as_ref().map(|one| (&one.state, one)) {
            None => (idle.clone(), idle),
            Some((Failed, _)) => (step(self.outcome().0, "ended"), idle),
            Some(_) if self.beside.is_some() => (ready, step(Tone::Neutral, "when it is promoted")),
            Some((Done, one)) if one.watched => (ready, step(Tone::Good, "done; it is rolled back if it crashes soon")),
            Some((Done, _)) => (ready, step(Tone::Good, "done")),
            Some((Switching, _)) => (ready, step(Tone::Busy, "balancers apply the routes")),
            Some((Releasing, _)) => (step(Tone::Busy, "the release command runs first"), idle),
            Some((Checking, _)) => (step(Tone::Busy, "the postdeploy command checks them"), idle),
            Some((_, one)) => ((Tone::Busy, format!("{} of {} ready", one.ready, one.wanted)), idle),
        };
        html! {
            ol.steps {
                @for (name, (tone, text)) in build.into_iter().chain([("Start servos", start), ("Switch traffic", switch)]) {
                    li.(tone.class()) { strong { (tone.icon()) (name) } p.hint { (text) } }
                }
            }
        }
    }

    /// What it waits for or why it failed, and its warnings.
    fn reasons(&self) -> Markup {
        let tone = if self.outcome().0 == Tone::Bad { Tone::Bad } else { Tone::Warning };
        html! {
            @if let Some(build) = &self.build { (notices(tone, &build.reason)) (notices(Tone::Warning, &build.notes)) (ui::log::last_lines(&build.last_lines)) }
            @if let Some(one) = &self.deployment {
                (notices(tone, &one.reason)) (notices(Tone::Warning, &one.warnings)) (ui::log::last_lines(&one.last_lines))
            }
        }
    }

    fn path(&self, app: &AppName) -> String {
        match (&self.build, &self.deployment) {
            (Some(build), _) => format!("/apps/{app}/builds/{}", build.id.0),
            (None, deployment) => format!("/apps/{app}/deployments/{}", deployment.as_ref().map_or(0, |one| one.id.0)),
        }
    }

    fn cancel(&self, app: &AppName) -> Markup {
        let is_switching = self.deployment.as_ref().is_some_and(|one| one.state == DeploymentState::Switching);
        let form = Form::new(Endpoint::CancelDeployment, self.path(app), "Cancel the deploy");
        html! {
            @if self.outcome().0 == Tone::Busy && !is_switching {
                (form.ask("Its build or its new servos stop, and the live release stays. What a release command has done is not undone."))
            }
        }
    }
}

fn retry_link(app: &AppName, build: pontoon_model::BuildId) -> Markup {
    ui::offer(Endpoint::RetryBuild, format!("/apps/{app}/builds/{}", build.0), "Fix and retry")
}

/// The build may have ended while its page asked.
async fn cancel_build(form: Submitted, Path((app, id)): Numbered) -> Answer<Done> {
    let build = form.send(call::show_build(&app, id.parse().map_err(Failure::invalid)?)).await?;
    form.send(
        build.deployment.map_or_else(|| call::cancel_build(&app, build.id), |id| call::cancel_deployment(&app, id)),
    )
    .await?;
    done(visit::path(), "Cancelled the deploy")
}

async fn cancel_deployment(form: Submitted, Path((app, id)): Numbered) -> Answer<Done> {
    form.send(call::cancel_deployment(&app, id.parse().map_err(Failure::invalid)?)).await?;
    done(visit::path(), "Cancelled the deploy")
}

/// The app's newest deploy, if it is in progress or has failed.
pub(crate) async fn latest(api: &Api, app: &AppName) -> Markup {
    let (builds, deployments) = tokio::join!(
        api.send(call::list_builds(&AppQuery::of(app)).page(&ListQuery::first(1))),
        api.send(call::list_deployments(app).page(&ListQuery::first(1))),
    );
    // A destroyed app still has a page for its data.
    let (build, deployment) = (builds.unwrap_or_default().pop(), deployments.unwrap_or_default().pop());
    let failed = build.as_ref().filter(|build| build.can_retry).map(|build| build.id);
    let retry = failed.map(|id| retry_link(app, id)).unwrap_or_default();
    let build = build.filter(|build| {
        build.state != BuildState::Succeeded && deployment.as_ref().is_none_or(|one| one.id.0 < build.id.0)
    });
    let deployment = deployment.filter(|one| build.is_none() && one.state != DeploymentState::Done);
    let deploy = Deploy { build, deployment, beside: None };
    let (tone, outcome) = deploy.outcome();
    html! {
        @if deploy.build.is_some() || deploy.deployment.is_some() {
            (card("Latest deploy").action(badge(tone, outcome)).action(retry).action(html! { a.button href=(deploy.path(app)) { "Details" } }).show(deploy.reasons()))
        } @else if failed.is_some() {
            (card("Latest deploy").action(badge(Tone::Bad, "Failed")).action(retry).show("The old code still serves."))
        }
    }
}
