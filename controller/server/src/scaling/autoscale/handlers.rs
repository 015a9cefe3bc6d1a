//! Rules by which the number of an app's servos follows its load.

use std::collections::BTreeMap;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::scaling::autoscale::{Autoscale, Forecast, ForecastHour, HoldReason, Load, ScalingStatus};
use pontoon_core::command;
use pontoon_model::{App, AppName, AutoscaleRow, AutoscaleRules, CollectMap, ForecastMode, ProcessName};

use super::forecast::hour_of;
use super::{ByProcess, ScalingStatuses, check, past_of};
use crate::apps::servos::command_line_for;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::params::find_app;
use crate::rest::{Api, Cluster};

const HOUR_MS: u64 = 3_600_000;

pub(crate) async fn show(
    caller: Caller,
    Context(api): Context<Api>,
    Context(statuses): Context<ScalingStatuses>,
    Path(name): Path<AppName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Autoscale>> {
    let app = find_app(&state, &name)?;
    let Some(row) = state.autoscale_of(&name) else { return Ok(Json(Autoscale::default())) };
    let web = ProcessName::web();
    let forecast = match row.rules.get(&web) {
        Some(rules) => forecast(&api, app, rules, app.scale_of(&web).size).await?,
        None => None,
    };
    let decisions = row.decisions.iter().cloned().collect();
    let status = status(&api, &statuses, app, row).await;
    let mut rules = row.rules.clone();
    for command in rules.values_mut().flat_map(|rules| rules.commands.values_mut()) {
        *command = command_line_for(&caller, &app.name, std::mem::take(command));
    }
    Ok(Json(Autoscale { rules, metrics: row.metrics.clone(), status, decisions, forecast }))
}

/// The leader's latest evaluation of each process type, or why there is none.
async fn status(api: &Api, statuses: &ScalingStatuses, app: &App, row: &AutoscaleRow) -> ByProcess {
    let (own, leader) = (api.consensus.id(), api.leadership.borrow().leader);
    let evaluated = match leader.map(|id| (id, api.members.peers.get(id))) {
        None => Err("the cluster has no leader; see `pontoon status`"),
        Some((id, _)) if id == own => Ok(statuses.of(&app.name)),
        Some((_, peer)) => async { ScalingStatuses::at_leader(own, peer?, &app.name).await }
            .await
            .ok_or("the leader does not report why: it is not responding, or runs an older version"),
    };
    let of_process = |process: &ProcessName| {
        let why = match evaluated.as_ref().map(|all| all.get(process)) {
            Ok(Some(status)) => return status.clone(),
            Ok(None) => "the load has not been measured yet; that happens every 10 s",
            Err(why) => why,
        };
        let servos = app.scale_of(process).count.total();
        ScalingStatus { servos, load: Load::default(), hold: Some(HoldReason::NotEvaluated), why: why.to_owned() }
    };
    row.rules.keys().map(|process| (process.clone(), of_process(process))).collect_map()
}

async fn forecast(
    api: &Api,
    app: &pontoon_model::App,
    rules: &AutoscaleRules,
    size: pontoon_model::Size,
) -> ApiResult<Option<Forecast>> {
    let now = api.cluster.feed.now();
    let past = past_of(&api.history, app, rules, size, now).await.map_err(|error| ApiError::internal(&error))?;
    let this = hour_of(now.0);
    if past.expect(this).is_none() {
        return Ok(None);
    }
    let ahead = api.cluster.feed.ahead().as_millis() as u64;
    let hour = |hour: u64| ForecastHour {
        at: (hour * HOUR_MS).saturating_sub(ahead),
        needed: past.0.get(&hour).copied().filter(|_| hour < this),
        expected: past.expect(hour),
    };
    let errors = past.errors(this);
    Ok(Some(Forecast {
        acts: rules.forecast == ForecastMode::On && past.is_good(this),
        error: errors.map(|errors| errors.forecast),
        error_of_last_week: errors.map(|errors| errors.last_week),
        hours: (this - 24..this + 48).map(hour).collect(),
    }))
}

pub(crate) async fn set(
    Context(api): Context<Api>,
    key: Key,
    Path(app): Path<AppName>,
    Json(rules): Json<BTreeMap<ProcessName, AutoscaleRules>>,
) -> ApiResult<Applied<Changed>> {
    let cluster = &api.cluster;
    let processes = cluster.feed.look(|state| state.live_release(&app).map(|release| release.processes.clone()));
    check(&rules, &processes.unwrap_or_default()).map_err(ApiError::invalid)?;
    if rules.values().any(|rules| rules.min > 1) {
        crate::apps::handlers::check_may_share(&api, key, &app).await?;
    }
    cluster.change(key, command::SetAutoscale { app, rules }).await
}

pub(crate) async fn report(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(app): Path<AppName>,
    Json(values): Json<BTreeMap<String, u64>>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::ReportMetric { app, values }).await
}
