//! Converts builds to REST responses.

use pontoon_api::{self as api, runtimes};
use pontoon_core::State;
use pontoon_model::{Build, BuildOutcome, BuildState};

use crate::apps::convert::WaitReasons;

pub(crate) fn build(state: &State, build: &Build, waiting: &WaitReasons) -> api::Build {
    let (word, reason, last_lines) = match &build.state {
        BuildState::Queued => ("queued", waiting.get(&build.app).map(|sentences| sentences.join("; ")), Vec::new()),
        BuildState::Running { .. } => ("running", None, Vec::new()),
        BuildState::Ended { outcome: BuildOutcome::Succeeded { .. }, .. } => ("succeeded", None, Vec::new()),
        BuildState::Ended { outcome: BuildOutcome::Failed { reason, last_lines }, .. } => {
            ("failed", Some(reason.clone()), last_lines.clone())
        }
    };
    let release = state.release_of_build(&build.app, build.id).map(|release| release.number);
    let deployment = release.and_then(|release| state.deployment_of(&build.app, release)).map(|row| row.id);
    api::Build {
        id: build.id,
        app: build.app.clone(),
        state: word.to_owned(),
        host: build.host.clone(),
        language: build.language,
        runtime: runtimes::label(&build.settings.builder_of(build.language)),
        reason,
        last_lines,
        release,
        deployment,
        created_at: build.created_at.0,
        architecture: build.settings.rebuilds.as_ref().map(|wanted| wanted.architecture.clone()),
    }
}
