//! Problems of connected repositories.

use pontoon_api::problems::Severity::Warning;
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_model::AppName;
use pontoon_model::git::{GitRow, Outcome};

pub(crate) fn all(state: &State, app: &AppName) -> Vec<Problem> {
    let Some(row) = row_of(state, app) else { return Vec::new() };
    let name = &row.app;
    if let (true, Err(paused)) = (row.is_compose, state.check_repository_not_paused(name)) {
        return vec![Problem::of_app(Warning, Kind::AuthorGone, app, paused.message)];
    }
    let failing = row.checks.values().find_map(|check| check.error.as_ref()).map(|error| {
        Problem::of_app(Warning, Kind::GitSyncFailing, app, error)
            .next_step(format!("`pontoon git sync --app {name}` tries again now"))
    });
    let failed = row.head.as_ref().filter(|head| matches!(head.outcome, Outcome::Failed(_))).map(|head| {
        let message = format!("the newest commit of {} ({}) was not deployed", row.branch(), head.commit.short());
        Problem::of_app(Warning, Kind::GitDeployFailed, app, message)
            .next_step(format!("`pontoon git show --app {name}` says why"))
    });
    failing.into_iter().chain(failed).collect()
}

/// The problems of a connected compose file are shown with its main service.
fn row_of<'a>(state: &'a State, app: &AppName) -> Option<&'a GitRow> {
    let own = state.git_of(app).filter(|row| !row.is_compose);
    let of_project = || {
        let project = state.project_of(app)?;
        let row = state.git_of(&project.group.as_ref()?.name).filter(|row| row.is_compose)?;
        state.main_service(project).is_some_and(|main| main.name == *app).then_some(row)
    };
    Some(own.or_else(of_project)?)
}
