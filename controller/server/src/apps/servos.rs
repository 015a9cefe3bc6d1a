//! Servos: list and show; one-offs: run and end.

use std::sync::Arc;

use axum::extract::State as Context;
use axum::response::{IntoResponse, Response};
use pontoon_api::{Changed, RunOneOff, Servo, WITHOUT_TERMINALS};
use pontoon_core::{Command, Reply, State, command};
use pontoon_model::{self as model, AppName, Host, RuntimeKind, ServoId};

use super::{convert, one_off_files};
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot, state_at};
use crate::rest::large_response::json_on_worker;
use crate::rest::paging::Paging;
use crate::rest::params::{find_app, parse_id};
use crate::rest::{Api, Cluster};

/// Longest command of a one-off or a terminal session, in bytes.
pub(super) const MAX_COMMAND: usize = 8 * 1024;

/// Finds an app's servo.
pub(crate) fn find_servo<'a>(state: &'a State, app: &AppName, id: ServoId) -> ApiResult<&'a Arc<model::Servo>> {
    find_app(state, app)?;
    state.servo(id).filter(|servo| servo.app == *app).ok_or_else(|| {
        ApiError::not_found(format!("app {app} has no servo {id}; it may have exited. `pontoon ps` lists its servos"))
    })
}

/// The command line of a one-off or a job as `caller` may see it. It often contains passwords, so it needs the same
/// scope as the app's variables.
pub(crate) fn command_line_for(caller: &Caller, app: &AppName, command: String) -> String {
    if caller.can_change(app) { command } else { "(hidden)".to_owned() }
}

fn visible_to(caller: &Caller, state: &State, servo: &model::Servo) -> Servo {
    let shown = convert::servo(state, servo);
    Servo { one_off: shown.one_off.map(|command| command_line_for(caller, &servo.app, command)), ..shown }
}

pub(crate) async fn list_all(caller: Caller, paging: Paging<Servo>, Snapshot(state): Snapshot) -> ApiResult<Response> {
    json_on_worker(move || {
        let readable = state.servos().filter(|servo| caller.can_read(&servo.app));
        paging.page(readable.map(|servo| visible_to(&caller, &state, servo)))
    })
    .await
}

pub(crate) async fn list(
    caller: Caller,
    Path(app): Path<AppName>,
    paging: Paging<Servo>,
    Snapshot(state): Snapshot,
) -> ApiResult<Response> {
    find_app(&state, &app)?;
    json_on_worker(move || paging.page(state.servos_of(&app).map(|servo| visible_to(&caller, &state, servo)))).await
}

pub(crate) async fn show(
    Context(api): Context<Api>,
    caller: Caller,
    Path((app, servo)): Path<(AppName, String)>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Servo>> {
    let id = parse_id(&servo)?;
    // The result of a command is kept longer than its servo.
    if let Some(ended) = state.ended_one_off(&app, id).filter(|_| state.servo(id).is_none()) {
        return Ok(Json(visible_to(&caller, &state, ended)));
    }
    let servo = find_servo(&state, &app, id)?;
    let mut shown = visible_to(&caller, &state, servo);
    if shown.exit.is_some() {
        shown.note = one_off_files::left_behind(&api, &state, servo).await;
    }
    Ok(Json(shown))
}

pub(crate) async fn end(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path((app, servo)): Path<(AppName, String)>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::EndOneOff { app, servo: parse_id(&servo)? }).await
}

pub(crate) async fn restart(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path((app, servo)): Path<(AppName, String)>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::RestartServo { app, servo: parse_id(&servo)? }).await
}

pub(crate) async fn run(
    Context(api): Context<Api>,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<RunOneOff>,
) -> ApiResult<impl IntoResponse> {
    let cluster = &api.cluster;
    let command = match body.terminal {
        true => {
            check_command(&body.command)?;
            let runs_processes = |host: &Arc<Host>| host.runtime == RuntimeKind::Process;
            if cluster.feed.look(|state| state.hosts().map(runs_processes).reduce(|one, other| one && other))
                == Some(true)
            {
                return Err(ApiError::conflict(format!(
                    "all hosts run servos as plain processes, {WITHOUT_TERMINALS}; add a host with Docker"
                )));
            }
            pontoon_terminal::awaiting(&body.command)
        }
        false => body.command,
    };
    let run = || match body.release {
        Some(release) => Command::from(command::RunInRelease { app: app.clone(), release, command: command.clone() }),
        None => command::RunOneOff { app: app.clone(), command: command.clone() }.into(),
    };
    let one_off_files::Started { reply, index, note } = one_off_files::start(&api, key, &app, run).await?;
    let Reply::Servo(servo) = reply else {
        return Err(ApiError::invalid("this Idempotency-Key was used for another request"));
    };
    let state = state_at(&cluster.feed, index).await?;
    let body = Servo { note, ..convert::servo(&state, find_servo(&state, &app, servo)?) };
    Ok(Applied { index, body })
}

/// Refuses what no shell could run.
pub(crate) fn check_command(command: &str) -> ApiResult<()> {
    match command.trim().is_empty() || command.len() > MAX_COMMAND || command.contains('\0') {
        true => Err(ApiError::invalid(format!("the command must be 1 to {MAX_COMMAND} bytes without NUL"))),
        false => Ok(()),
    }
}
