//! Converts builds to REST responses.

use pontoon_api as api;
use pontoon_api::builds::runtimes;
use pontoon_core::State;
use pontoon_core::apps::data_folders;
use pontoon_model::{AppName, Build, BuildId, BuildOutcome, BuildState};

use crate::apps::convert::WaitReasons;
use crate::leader;
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::ApiResult;
use crate::rest::extract::state_at;
use crate::rest::params::find_build;

fn build(state: &State, build: &Build, waiting: &WaitReasons) -> api::Build {
    let (build_state, reason, last_lines) = match &build.state {
        BuildState::Queued => {
            let database =
                state.awaited_variable(build).map(|name| format!("the database for {name} is being created"));
            let reason = database.or_else(|| waiting.get(&build.app).map(|sentences| sentences.join("; ")));
            (api::states::BuildState::Queued, reason, Vec::new())
        }
        BuildState::Running { .. } => (api::states::BuildState::Running, None, Vec::new()),
        BuildState::Ended { outcome: BuildOutcome::Succeeded { .. }, .. } => {
            (api::states::BuildState::Succeeded, None, Vec::new())
        }
        BuildState::Ended { outcome: BuildOutcome::Failed { reason, last_lines }, .. } => {
            (api::states::BuildState::Failed, Some(reason.clone()), last_lines.clone())
        }
    };
    let release = state.release_of_build(&build.app, build.id);
    let notes = release.map(|release| data_folders::notes(state, &build.settings, release)).unwrap_or_default();
    let release = release.map(|release| release.number);
    let deployment = release.and_then(|release| state.deployment_of(&build.app, release)).map(|row| row.id);
    api::Build {
        id: build.id,
        app: build.app.clone(),
        state: build_state,
        host: build.host.clone(),
        language: build.language,
        runtime: runtimes::label(&build.settings.builder_of(build.language)),
        cancelled: reason.as_deref() == Some(pontoon_model::Deployment::CANCELLED),
        reason,
        last_lines,
        notes,
        release,
        deployment,
        created_at: build.created_at.0,
        operation: None,
        can_retry: state.can_retry(build),
        architecture: build.settings.rebuilds.as_ref().map(|wanted| wanted.architecture.clone()),
    }
}

/// A build as the caller may see it.
pub(super) fn build_for(caller: &Caller, state: &State, row: &Build, waiting: &WaitReasons) -> api::Build {
    let build = build(state, row, waiting);
    if caller.can_read_commands(&row.app) { build } else { api::Build { last_lines: Vec::new(), ..build } }
}

/// A build that has just been queued.
pub(crate) async fn started(
    cluster: &Cluster,
    reasons: &leader::WaitReasons,
    app: &AppName,
    Applied { index, body: id }: Applied<BuildId>,
) -> ApiResult<Applied<api::Build>> {
    let state = state_at(&cluster.feed, index).await?;
    Ok(Applied { index, body: build(&state, find_build(&state, app, id)?, &reasons.by_app(&state)) })
}
