//! Problems of scheduled backups and their target.

use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_core::data::readiness::{self, WrittenPaths};
use pontoon_model::operations::Kind as OperationKind;
use pontoon_model::{Action, Advice, App, BackupsRow, RescuePart, RescuePartKind, Timestamp, advice};

use super::writers::name_of_writer;
use super::{Target, probe};

pub(crate) fn all(state: &State, now: Timestamp) -> Vec<Problem> {
    let Some(row) = state.backups() else { return Vec::new() };
    if state.is_rehearsal() {
        let what = "this cluster is a rehearsal: it makes no backups, runs no cron jobs, and its apps do not reach the internet";
        let problem = Problem::new(Warning, Kind::ClusterIsRehearsal, Problem::CLUSTER, what);
        return vec![problem.next_step("delete its machines when you have seen enough; they have a copy of all data")];
    }
    if row.is_fenced {
        return vec![replaced(state, row)];
    }
    // It has a problem of its own, which explains all others.
    if !state.is_target_open() {
        return Vec::new();
    }
    let mut problems = of_check(state, row);
    problems.extend(overdue_backup(row, now).into_iter().chain(not_taken_over(state, row)));
    let parts = readiness::parts(state, &WrittenPaths::new(), now);
    problems.extend(parts.iter().filter(|part| part.name.is_none()).filter_map(of_part));
    problems
}

/// What a rescue would not bring back of these apps.
pub(crate) fn of_apps(state: &State, apps: &[&Arc<App>], written: &WrittenPaths, now: Timestamp) -> Vec<Problem> {
    if !state.is_target_open() {
        return Vec::new();
    }
    let own = BTreeSet::from_iter(apps.iter().map(|app| &app.name));
    let owners = BTreeSet::from_iter(apps.iter().map(|app| state.data_owner(&app.name)));
    let is_meant = |part: &&RescuePart| {
        let names = if matches!(part.kind, RescuePartKind::Build | RescuePartKind::Files) { &own } else { &owners };
        part.name.as_ref().is_some_and(|name| names.contains(name))
    };
    readiness::parts(state, written, now).iter().filter(is_meant).filter_map(of_part).collect()
}

fn of_part(part: &RescuePart) -> Option<Problem> {
    let why = part.why.as_ref().filter(|_| part.state.is_problem())?;
    let (kind, what) = match part.kind {
        RescuePartKind::State => (Kind::StateNotInTarget, "a rescue would not bring back the cluster as it is"),
        RescuePartKind::Kit => (Kind::RecoveryKitNotSaved, "no rescue is possible without the recovery kit"),
        RescuePartKind::Build => (Kind::BuildNotInTarget, "a rescue would not bring back its build"),
        RescuePartKind::Files => (Kind::DataNotInTarget, "a rescue would not bring back its files outside volumes"),
        _ if part.data_at.is_some() => (Kind::DataNotInTarget, "a rescue would not bring back all of its data"),
        _ => (Kind::DataNotInTarget, "a rescue would not bring back its data"),
    };
    let problem = match &part.name {
        Some(app) => Problem::of_app(Critical, kind, app, format!("{what}: {why}")),
        None => Problem::new(Critical, kind, Problem::CLUSTER, format!("{what}: {why}")),
    };
    let Some(text) = part.next_step.clone() else { return Some(problem) };
    Some(problem.next_step(Advice { text, actions: part.actions.clone() }))
}

/// Replaces the advice for apps while a rescue brings them back.
pub(crate) fn explain_rescue(state: &State, problems: &mut [Problem]) {
    let Some(rescue) = state.running_operations().find(|one| one.plan.kind == OperationKind::Rescue) else { return };
    for problem in problems.iter_mut().filter(|problem| problem.severity == Critical) {
        problem.advise(format!("wait for the rescue; `pontoon operation watch {}` follows it", rescue.id));
    }
}

/// What the last check of the target has found.
pub(super) fn of_check(state: &State, row: &BackupsRow) -> Vec<Problem> {
    [unusable(row), second_writer(state, row), missing_backup(row)].into_iter().flatten().collect()
}

fn replaced(state: &State, row: &BackupsRow) -> Problem {
    let cluster = state.trust().founding().map_or("", |founding| &founding.cluster);
    let fence = Target::fence(cluster, &state.backup_writer().folder);
    let what = "`pontoon rescue` has replaced this cluster, so it makes no backups, and the new one lacks what is written here";
    Problem::new(Critical, Kind::ClusterReplaced, Problem::CLUSTER, what).next_step(format!(
        "shut it down. To keep it instead, shut the new one down, and delete {fence} in {}",
        row.target.url
    ))
}

fn unusable(row: &BackupsRow) -> Option<Problem> {
    let findings = &row.check.findings;
    let (severity, what) = match (probe::describe(&findings.unshared), &findings.error) {
        (_, Some(error)) => (Warning, format!("the backup target cannot be checked: {error}")),
        (Some(what), None) => (Critical, what),
        (None, None) => return None,
    };
    let problem = Problem::new(severity, Kind::BackupTargetUnusable, Problem::CLUSTER, what);
    Some(problem.next_step(advice!(
        "fix the cause; if the target's key has changed, enter the new one with `pontoon backup set`. Then check the \
         target again with {}",
        Action::CheckBackups
    )))
}

fn second_writer(state: &State, row: &BackupsRow) -> Option<Problem> {
    let (own, others) = (state.backup_writer(), &row.check.findings.other_writers);
    let problem = |severity, what: String| Problem::new(severity, Kind::BackupSecondWriter, Problem::CLUSTER, what);
    if others.contains(&own.folder) {
        let what =
            "another cluster writes to the same place in the backup target, and each deletes backups of the other";
        return Some(
            problem(Critical, what.into()).next_step("stop it, or give it another target with `pontoon backup set`"),
        );
    }
    let names: Vec<&str> = others.iter().map(|folder| name_of_writer(folder)).collect();
    let what = format!("another cluster writes to the backup target too ({}), in a place of its own", names.join(", "));
    (!names.is_empty())
        .then(|| problem(Warning, what).next_step("stop the one that was restored for a drill, or has been replaced"))
}

fn missing_backup(row: &BackupsRow) -> Option<Problem> {
    let what = format!("the backup target has lost {}", row.check.findings.missing_backup.as_ref()?);
    let problem = Problem::new(Warning, Kind::BackupMissing, Problem::CLUSTER, what);
    Some(problem.next_step(advice!(
        "find out why: a drive may not be mounted, or an intruder may have deleted it (docs/cluster/rescue.md). \
         `pontoon backup list` shows what is left, and {} clears this",
        Action::CheckBackups
    )))
}

fn not_taken_over(state: &State, row: &BackupsRow) -> Option<Problem> {
    if !state.backup_writer().protects_predecessor() || !row.check.findings.other_writers.is_empty() {
        return None;
    }
    let what = "this cluster was restored, and deletes none of the former cluster's snapshots in the backup target";
    let problem = Problem::new(Warning, Kind::BackupsNotTakenOver, Problem::CLUSTER, what);
    Some(problem.next_step(
        "if that cluster is gone for good, run `pontoon backup take-over`, which gives up any newer data that it had",
    ))
}

fn overdue_backup(row: &BackupsRow, now: Timestamp) -> Option<Problem> {
    let hours = row.is_late(now)?.as_secs() / 3600;
    let what = match &row.progress.last {
        Some(_) => format!("the last backup of the cluster is {hours} h old"),
        None => format!("the cluster has had no backup for {hours} h"),
    };
    let why = row.progress.trouble.as_ref().map(|trouble| format!(": {}", trouble.error)).unwrap_or_default();
    let problem = Problem::new(Warning, Kind::BackupOverdue, Problem::CLUSTER, format!("{what}{why}"));
    Some(problem.next_step("see `pontoon backup show`"))
}
