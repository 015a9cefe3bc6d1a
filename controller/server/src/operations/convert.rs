//! Converts operations to REST responses.

use std::cmp::Ordering;

use pontoon_api::operations as api;
use pontoon_api::states::{OperationKind, OperationState};
use pontoon_core::operations::{Next, image_update, import, next};
use pontoon_core::{PlanInput, State};
use pontoon_model::Advice;
use pontoon_model::operations::drill::{Drill, Measured};
use pontoon_model::operations::{Author, ImportSource, Kind, Operation, Step, StepResult, Stop};

use crate::apps::convert::WaitReasons;
use crate::rest::caller::Caller;

pub(super) fn operation(caller: &Caller, state: &State, row: &Operation, waiting: &WaitReasons) -> api::Operation {
    let (error, cause, last_lines) = match row.outcome.as_ref().and_then(|outcome| outcome.stop.clone()) {
        Some(Stop::Failed { reason, last_lines, cause }) => (Some(reason), Some(cause), last_lines),
        Some(Stop::Cancelled) | None => (None, None, Vec::new()),
    };
    // They may be those of a build.
    let is_shown = row.plan.steps.iter().flat_map(|step| step.apps()).all(|app| caller.can_read_commands(app));
    let last_lines = if is_shown { last_lines } else { Vec::new() };
    let token_name = match &row.plan.author {
        Author::Token { name, .. } => Some(name.clone()),
        Author::Cluster | Author::Person { .. } => None,
    };
    let (mut undo, mut actions) = (Vec::new(), Vec::new());
    for Advice { mut text, actions: own } in super::way_back::of(state, row) {
        let mut offers = own.into_iter().map(Into::into).collect();
        caller.restrict(state, &mut offers, &mut text);
        undo.push(text);
        if state_of(row) != OperationState::Running {
            actions.append(&mut offers);
        }
    }
    api::Operation {
        id: row.id,
        kind: kind(row.plan.kind),
        title: row.plan.title(),
        app: row.plan.app.clone(),
        project: row.plan.project.clone(),
        user: row.plan.author.user().cloned(),
        token_name,
        state: state_of(row),
        started_at: row.started_at.0,
        ended_at: row.outcome.as_ref().map(|outcome| outcome.at.0),
        steps: (0..row.plan.steps.len()).map(|position| step(state, row, position)).collect(),
        progress: progress(state, row, waiting),
        error,
        cause,
        warnings: warnings(state, row),
        undo,
        actions,
        rehearsal: row.begun.iter().find_map(|begun| match begun.result? {
            StepResult::Rehearsed(rehearsal) => Some(rehearsal),
            _ => None,
        }),
        last_lines,
        left: row.outcome.as_ref().and_then(|outcome| outcome.left.clone()),
        input: input(state, row),
        drill: row.plan.drill().map(|drill| drill_report(drill, row.measured.as_deref())),
    }
}

fn warnings(state: &State, row: &Operation) -> Vec<String> {
    let downgrades = row.taken().filter_map(|(step, begun)| match step {
        Step::Volumes { app, .. } => Some(state.past_downgrades(app).get(&begun.index)?.as_result()),
        _ => None,
    });
    image_update::warnings(state, row).into_iter().chain(downgrades).chain(import::warning(state, row)).collect()
}

fn kind(kind: Kind) -> OperationKind {
    match kind {
        Kind::CreateService => OperationKind::CreateService,
        Kind::ForkService => OperationKind::ForkService,
        Kind::ImportService => OperationKind::ImportService,
        Kind::UpdateService => OperationKind::UpdateService,
        Kind::UpgradeService => OperationKind::UpgradeService,
        Kind::RotatePassword => OperationKind::RotatePassword,
        Kind::CloneProject => OperationKind::CloneProject,
        Kind::DeployProject => OperationKind::DeployProject,
        Kind::VolumeTask => OperationKind::VolumeTask,
        Kind::Drill => OperationKind::Drill,
        Kind::Rescue => OperationKind::Rescue,
        Kind::Undelete => OperationKind::Undelete,
        Kind::RollBackWithData => OperationKind::RollBackWithData,
        Kind::UpdateImage => OperationKind::UpdateImage,
    }
}

fn state_of(row: &Operation) -> OperationState {
    match row.outcome.as_ref().map(|outcome| &outcome.stop) {
        None => OperationState::Running,
        Some(None) => OperationState::Done,
        Some(Some(Stop::Failed { .. })) => OperationState::Failed,
        Some(Some(Stop::Cancelled)) => OperationState::Cancelled,
    }
}

fn step(state: &State, row: &Operation, position: usize) -> api::OperationStep {
    let step = &row.plan.steps[position];
    let begun = row.begun.get(position);
    let mut build = begun.and_then(|begun| begun.build);
    if let Some(Step::Create { service, .. }) = row.current()
        && position == row.step
    {
        // That of an own source is started by its upload.
        build = state.newest_build(service).map(|build| build.id);
    }
    api::OperationStep {
        title: step.to_string(),
        state: match position.cmp(&row.step) {
            Ordering::Less => OperationState::Done,
            Ordering::Equal => state_of(row),
            Ordering::Greater => OperationState::Pending,
        },
        app: step.app().cloned(),
        build,
        deployments: begun.map(|begun| begun.deployments.clone()).unwrap_or_default(),
        servo: begun.and_then(|begun| begun.servo),
        index: begun.map(|begun| begun.index),
    }
}

fn progress(state: &State, row: &Operation, waiting: &WaitReasons) -> Option<String> {
    let step = row.current()?;
    let what = match next(state, row, &PlanInput { now: state.time(), leader_since: state.time() }) {
        Next::Wait(what) | Next::Trouble(what) => what,
        Next::Pipe { .. } => "loading".to_owned(),
        Next::Drill => match row.measured.as_deref() {
            None => "trying the probes".to_owned(),
            Some(Measured { is_returning: true, .. }) => {
                "the isolation has ended; waiting until the site is back".to_owned()
            }
            Some(Measured { isolated_secs, .. }) => format!("isolated for {} s", isolated_secs / 10 * 10),
        },
        Next::Advance(_) | Next::Prepare => return None,
    };
    // The servos of a halted app wait on purpose.
    let running = step.app().filter(|app| !state.volume_task(app).is_some_and(|task| task.halted));
    Some(match running.and_then(|app| waiting.get(app)) {
        Some(reasons) => format!("{what}; waiting: {}", reasons.join("; ")),
        None => what,
    })
}

fn input(state: &State, row: &Operation) -> Option<api::OperationInput> {
    let Step::Import { source: ImportSource::Dump | ImportSource::Url, .. } = row.current()? else { return None };
    let servo = state.servo(row.current_begun()?.servo?)?;
    servo.status.is_up().then(|| api::OperationInput { servo: servo.id, command: import::receiver() })
}

fn drill_report(drill: &Drill, measured: Option<&Measured>) -> api::DrillReport {
    api::DrillReport {
        site: drill.site.clone(),
        predicted: drill.predicted.clone(),
        isolated_secs: measured.map_or(0, |measured| measured.isolated_secs),
        probes: measured.map_or(&drill.probes, |measured| &measured.probes).clone(),
        unprobed: drill
            .unprobed
            .iter()
            .chain(measured.iter().flat_map(|measured| &measured.unprobed))
            .cloned()
            .collect(),
    }
}
