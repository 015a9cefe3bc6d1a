//! Problems of connected repositories.

use pontoon_api::problems::Severity::Warning;
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_model::AppName;
use pontoon_model::git::Outcome;

pub(crate) fn all(state: &State, app: &AppName) -> Vec<Problem> {
    let Some(row) = state.git_of(app) else { return Vec::new() };
    let failing = row.checks.values().find_map(|check| check.error.as_ref()).map(|error| {
        Problem::of_app(Warning, Kind::GitSyncFailing, app, error)
            .next_step(format!("`pontoon git sync --app {app}` tries again now"))
    });
    let failed = row.head.as_ref().filter(|head| matches!(head.outcome, Outcome::Failed(_))).map(|head| {
        let message = format!("the newest commit of {} ({}) was not deployed", row.branch(), head.commit.short());
        Problem::of_app(Warning, Kind::GitDeployFailed, app, message)
            .next_step(format!("`pontoon git show --app {app}` says why"))
    });
    failing.into_iter().chain(failed).collect()
}
