//! Tells what a person leaves behind when they lose a role.

use pontoon_api::Changed;
use pontoon_api::problems::{Problem, ProblemKind, Severity};
use pontoon_core::{Command, State, Work};
use pontoon_model::accounts::Email;
use pontoon_model::{App, AppName};

use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Key, state_at};

/// Proposes a command that may take roles away. The notes of the answer say what has stopped with them.
pub(crate) async fn change_roles(
    cluster: &Cluster,
    caller: &Caller,
    key: Key,
    command: impl Into<Command>,
) -> ApiResult<Applied<Changed>> {
    let before = cluster.newest_state().await?;
    let mut applied = cluster.change(key, command).await?;
    applied.body.notes = notes(caller, &before, &*state_at(&cluster.feed, applied.index).await?);
    Ok(applied)
}

/// Only about the apps that the caller may read.
pub(crate) fn notes(caller: &Caller, before: &State, after: &State) -> Vec<String> {
    let mut notes = Vec::new();
    for app in after.apps().filter(|app| caller.can_read(&app.name)) {
        let name = &app.name;
        let newly_paused = after.paused(app).filter(|(work, _)| before.paused_for(name, *work).is_none());
        notes.extend(newly_paused.map(|(work, author)| format!("{name}: {}", describe(name, work, author).join("; "))));
        let stopped = after
            .servos_of(name)
            .filter(|servo| !servo.desired.is_run() && before.servo(servo.id).is_some_and(|old| old.desired.is_run()));
        notes.extend(stopped.filter_map(|servo| {
            Some(format!("{name}: the one-off {} of {} is being stopped", servo.id, servo.author.as_ref()?))
        }));
        let is_of_nobody =
            app.authors.repository.is_none() && after.git_of(name).is_some_and(|row| row.remote.is_some());
        if is_of_nobody && has_lost_a_developer(before, after, name) {
            notes.push(format!(
                "{name}: its repository still deploys, as no person is known to have connected it; check who can push to it: `pontoon \
                 git show --app {name}`"
            ));
        }
    }
    notes
}

fn has_lost_a_developer(before: &State, after: &State, app: &AppName) -> bool {
    before.users().any(|user| before.may_develop(&user.email, app) && !after.may_develop(&user.email, app))
}

/// What is paused, and how to resume it.
fn describe(app: &AppName, work: Work<'_>, author: &Email) -> [String; 2] {
    let (what, command) = match work {
        Work::Repository => ("its connected repository".to_owned(), "git connect URL".to_owned()),
        Work::Job(job) => (format!("its cron job {job}"), format!("cron set {job} SCHEDULE COMMAND")),
        Work::Link(to) => (format!("its link to {to}"), format!("link create {to}")),
    };
    [
        format!("{what} is paused, because {author} has set it up and no longer has the role for that"),
        format!("check it, and remove it or set it up again with `pontoon {command} --app {app}`"),
    ]
}

pub(crate) fn problem(state: &State, app: &App) -> Option<Problem> {
    let (what, steps): (Vec<_>, Vec<_>) =
        state.paused(app).map(|(work, author)| <(_, _)>::from(describe(&app.name, work, author))).unzip();
    let problem = Problem::of_app(Severity::Warning, ProblemKind::AuthorGone, &app.name, what.join("; "));
    Some(problem.next_step(steps.first()?.as_str()))
}
