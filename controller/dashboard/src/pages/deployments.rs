//! A deployment: its progress, and its outcome with the cause of a failure.

use axum::extract::Path;
use maud::{Markup, html};
use pontoon_api::list::ListQuery;
use pontoon_api::query::AppQuery;
use pontoon_api::states::{BuildState, DeploymentState};
use pontoon_api::{Build, Deployment, call};
use pontoon_model::AppName;

use crate::api::{Answer, Api, Failure};
use crate::layout::{self, Rated as _};
use crate::text::message;

pub(crate) async fn show(api: Api, Path((name, id)): Path<(AppName, String)>) -> Answer<Markup> {
    let id = id.parse().map_err(Failure::of)?;
    let deployment = match api.send(call::show_deployment(&name, id)).await {
        // This controller may not have applied the change that has started it yet.
        Err(failure) if failure.status == http::StatusCode::NOT_FOUND => {
            api.send(call::show_deployment(&name, id).linearizable()).await?
        }
        answer => answer?,
    };
    let content = html! {
        dl.facts { (progress(&deployment)) }
        (details(&deployment))
    };
    Ok(layout::app_page(
        &name,
        "/deployment",
        html! {
            h2 { "Deployment " (deployment.id) }
            div role="status" { (updated("deployment", Some(&deployment), content)) }
            p { a href={ "/apps/" (name) } { "Go to " (name) } }
        },
    ))
}

/// A part of a page that is updated until the outcome of the deployment is final.
pub(super) fn updated(id: &str, deployment: Option<&Deployment>, content: Markup) -> Markup {
    match deployment.map(|row| (&row.state, row.watched)) {
        Some((DeploymentState::Done, true)) => layout::live(id, 5, content),
        Some((DeploymentState::Done | DeploymentState::Failed, _)) => html! { div id=(id) { (content) } },
        _ => layout::live(id, 1, content),
    }
}

/// An entry for a list of facts.
pub(super) fn progress(deployment: &Deployment) -> Markup {
    html! {
        div {
            dt { "Deployment of " (deployment.release) }
            dd {
                (deployment.state.badge())
                // The numbers are those of now, and say nothing about a deployment that is over.
                @if deployment.ended_at.is_none() { " " (deployment.ready) " of " (deployment.wanted) " ready" }
            }
        }
    }
}

/// What it waits for or why it failed, and its warnings.
pub(super) fn details(deployment: &Deployment) -> Markup {
    html! {
        @if let Some(user) = &deployment.user { p { "Started by " (user) "." } }
        @for why in deployment.reason.iter().chain(&deployment.warnings) { p.problem { (message(why)) } }
        (last_lines(&deployment.last_lines))
        @if deployment.watched {
            p.hint { "If the servos of " (deployment.release) " exit soon, the previous release goes live again." }
        }
    }
}

pub(super) fn last_lines(lines: &[String]) -> Markup {
    html! {
        @if !lines.is_empty() {
            p { "Last lines of output:" }
            pre.log tabindex="0" { (lines.join("\n")) }
        }
    }
}

/// The app's newest build or deployment, if it is in progress or has failed.
pub(super) async fn latest(api: &Api, name: &AppName) -> Markup {
    let (builds, deployments) = tokio::join!(
        api.send(call::list_builds(&AppQuery::of(name)).page(&ListQuery::first(1))),
        api.send(call::list_deployments(name).page(&ListQuery::first(1))),
    );
    // A destroyed app still has a page for its data.
    let (builds, deployments) = (builds.unwrap_or_default(), deployments.unwrap_or_default());
    let is_newest = |build: &&Build| deployments.first().is_none_or(|row| row.id.0 < build.id.0);
    let build = builds.first().filter(is_newest).filter(|build| build.state != BuildState::Succeeded);
    let (what, path, badge, reason, lines) = match (build, deployments.first()) {
        (Some(Build { id, state, reason, last_lines, .. }), _) => {
            (format!("Build {id}"), format!("builds/{}", id.0), state.badge(), reason, last_lines)
        }
        (None, Some(Deployment { id, release, state, reason, last_lines, .. })) if *state != DeploymentState::Done => {
            (format!("Deployment of {release}"), format!("deployments/{}", id.0), state.badge(), reason, last_lines)
        }
        _ => return html! {},
    };
    html! {
        p { a #latest href={ "/apps/" (name) "/" (path) } { (what) } " " (badge) }
        @if let Some(reason) = reason { p.problem { (message(reason)) } }
        (last_lines(lines))
    }
}
