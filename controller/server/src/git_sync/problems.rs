//! Problems of connected repositories.

use pontoon_api::problems::Severity::Warning;
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_model::git::{GitRow, Outcome};
use pontoon_model::{Action, AppName, Project, advice};

pub(crate) fn all(state: &State, app: &AppName) -> Vec<Problem> {
    state.git_of(app).filter(|row| !row.is_compose).map(|row| of_row(state, row, app)).unwrap_or_default()
}

/// They are shown with its main service, once it has one.
pub(crate) fn of_project(state: &State, project: &Project) -> Vec<Problem> {
    let row = project.group.as_ref().and_then(|group| state.git_of(&group.name)).filter(|row| row.is_compose);
    row.map(|row| of_row(state, row, state.main_service(project).map_or(&row.app, |main| &main.name)))
        .unwrap_or_default()
}

fn of_row(state: &State, row: &GitRow, app: &AppName) -> Vec<Problem> {
    let name = &row.app;
    if let (true, Err(paused)) = (row.is_compose, state.check_repository_not_paused(name)) {
        return vec![Problem::of_app(Warning, Kind::AuthorGone, app, paused.message)];
    }
    let sync = || Action::SyncGit { app: name.clone() };
    let failing = row.checks.values().find_map(|check| check.error.as_ref()).map(|error| {
        Problem::of_app(Warning, Kind::GitSyncFailing, app, error).next_step(advice!("{} tries again now", sync()))
    });
    let failed = row.head.as_ref().filter(|head| matches!(head.outcome, Outcome::Failed(_))).map(|head| {
        let message = format!("the newest commit of {} ({}) was not deployed", row.branch(), head.commit.short());
        Problem::of_app(Warning, Kind::GitDeployFailed, app, message)
            .next_step(advice!("`pontoon git show --app {name}` says why; once that is mended, {} tries again", sync()))
    });
    failing.into_iter().chain(failed).collect()
}
