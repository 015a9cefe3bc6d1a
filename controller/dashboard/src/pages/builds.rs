//! A build: its output as it is written, and what became of it.

use axum::extract::Path;
use maud::{Markup, html};
use pontoon_api::query::OutputQuery;
use pontoon_api::states::{BuildState, DeploymentState, SideReleaseState};
use pontoon_api::{Build, call};
use pontoon_model::AppName;

use super::{deployments, logs};
use crate::api::{Answer, Api, Failure};
use crate::layout::{self, Rated as _, State, state};
use crate::text::message;

/// `pontoon builds log` prints all lines.
const SHOWN: usize = 5_000;

pub(crate) async fn show(api: Api, Path((name, build)): Path<(AppName, String)>) -> Answer<Markup> {
    let id = build.parse().map_err(Failure::of)?;
    let build = api.send(call::show_build(&name, id)).await?;
    let log = api.log(call::build_log(&name, id, &OutputQuery::default()), SHOWN).await;
    let deployment = match build.deployment {
        Some(id) => api.send(call::show_deployment(&name, id)).await.ok(),
        None => None,
    };
    let beside = api.send(call::list_beside(&name)).await?;
    let preview = beside.iter().find(|one| one.release == build.release && one.state == SideReleaseState::Serving);
    let is_over = build.state == BuildState::Failed || preview.is_some();
    let content = html! {
        dl.facts {
            div { dt { "Build" } dd { (state_of(&build)) } }
            @if let (Some(deployment), None) = (&deployment, preview) { (deployments::progress(deployment)) }
        }
        @if let Some(why) = &build.reason { p.problem { (message(why)) } }
        @if let Some(deployment) = &deployment { (deployments::details(deployment)) }
        @if let Some(preview) = preview {
            p { "The preview is ready. " @for url in &preview.urls { a href=(url) { (url) } " " } }
            p { a href={ "/apps/" (name) "/releases" } { "Promote or stop it" } }
        } @else if deployment.as_ref().is_some_and(|row| row.state == DeploymentState::Done) {
            p { a href={ "/apps/" (name) } { "Go to " (name) } }
        }
        h3 { "Build output" }
        (logs::lines_or_why(&log))
    };
    Ok(layout::app_page(
        &name,
        "/build",
        html! {
            h2 { "Build " (build.id) }
            @if is_over { div #build { (content) } } @else { (deployments::updated("build", deployment.as_ref(), content)) }
        },
    ))
}

/// Not "succeeded", which reads as if its release had gone live.
pub(super) fn state_of(build: &Build) -> Markup {
    if build.state == BuildState::Succeeded { state(State::Good, "built") } else { build.state.badge() }
}
