//! The cron jobs of an app, and their runs.

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::apps::jobs::{Job, PutJob, Run};
use pontoon_api::apps::schedule::Schedule;
use pontoon_api::states::RunState;
use pontoon_core::{Reply, State, command};
use pontoon_model::{self as model, AppName, JobRun, ProcessName};

use super::servos::{MAX_COMMAND, command_line_for, find_servo};
use super::{convert, one_off_files};
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot, state_at};
use crate::rest::params::find_app;
use crate::rest::{Api, Cluster};

pub(crate) async fn list(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    Path(app): Path<AppName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Vec<Job>>> {
    let row = find_app(&state, &app)?;
    let now = cluster.feed.now();
    let to_response = |(name, (job, _)): (&String, (&model::Job, _))| Job {
        editable: row.jobs.contains_key(name),
        timeout_seconds: job.timeout_secs,
        name: name.clone(),
        schedule: job.schedule.clone(),
        timezone: job.timezone.clone(),
        command: command_line_for(&caller, &app, job.command.clone()),
        next: Schedule::of(job)
            .ok()
            .filter(|_| state.paused_for(&app, pontoon_core::Work::Job(name)).is_none())
            .and_then(|schedule| schedule.next(now))
            .map(|time| time.0),
        runs: state.runs_of(&app, name).iter().rev().map(|run| run_of(&state, run)).collect(),
    };
    Ok(Json(state.jobs_of(row).into_iter().map(to_response).collect()))
}

pub(crate) async fn put(
    Context(api): Context<Api>,
    key: Key,
    Path((app, name)): Path<(AppName, ProcessName)>,
    Json(PutJob { schedule, command, timezone, timeout_seconds }): Json<PutJob>,
) -> ApiResult<impl IntoResponse> {
    let job = model::Job { schedule, command, timezone, timeout_secs: timeout_seconds };
    for (field, text) in [("schedule", &job.schedule), ("command", &job.command)] {
        if text.trim().is_empty() || text.len() > MAX_COMMAND || text.contains('\0') {
            return Err(ApiError::invalid(format!("the {field} must have 1 to {MAX_COMMAND} bytes, and no NUL byte")));
        }
    }
    if job.timeout().is_zero() || job.timeout() > model::Job::LONGEST_TIMEOUT {
        return Err(ApiError::invalid("the timeout must be from 1 second to 24 hours"));
    }
    Schedule::of(&job).map_err(|why| ApiError::invalid(format!("the job {why}")))?;
    api.cluster.change(key, command::SetJob { app, name: name.to_string(), job: Some(job) }).await
}

pub(crate) async fn remove(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path((app, name)): Path<(AppName, String)>,
) -> ApiResult<impl IntoResponse> {
    cluster.change(key, command::SetJob { app, name, job: None }).await
}

fn run_of(state: &State, run: &JobRun) -> Run {
    let run_state = match &run.ended {
        Some((_, exit)) if exit.code == 0 => RunState::Succeeded,
        Some(_) if run.servo.is_none() => RunState::Skipped,
        Some(_) => RunState::Failed,
        None if state.is_running(run) => RunState::Running,
        None => RunState::Lost,
    };
    Run {
        state: run_state,
        planned: run.planned.0,
        started: run.started.0,
        ended: run.ended.as_ref().map(|(at, _)| at.0),
        servo: run.servo,
        exit: run.ended.as_ref().map(|(_, exit)| convert::exit(exit)),
    }
}

/// Runs a job now, whatever its schedule says.
pub(crate) async fn run(
    Context(api): Context<crate::rest::Api>,
    key: Key,
    Path((app, job)): Path<(AppName, String)>,
) -> ApiResult<impl IntoResponse> {
    let cluster = &api.cluster;
    let still_runs = || {
        let why = format!("the last run of {job} is still running; `pontoon logs --app {app}` shows its output");
        ApiError::conflict(why)
    };
    if cluster.feed.look(|state| state.running(&app, &job).is_some() && !key.is_answered(state)) {
        return Err(still_runs());
    }
    let run = || command::RunJob { app: app.clone(), job: job.clone(), planned: cluster.feed.now() }.into();
    let one_off_files::Started { reply, index, note } = one_off_files::start(&api, key, &app, run).await?;
    let Reply::Servo(servo) = reply else {
        return Err(still_runs());
    };
    let state = state_at(&cluster.feed, index).await?;
    let body = pontoon_api::Servo { note, ..convert::servo(&state, find_servo(&state, &app, servo)?) };
    Ok(Applied { index, body })
}
