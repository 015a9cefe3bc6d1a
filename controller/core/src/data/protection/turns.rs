//! When the cluster makes a change of protection that nobody has asked for.

use std::time::Duration;

use pontoon_model::operations::Kind;
use pontoon_model::{App, AppName, Failover, Stage, Timestamp, VolumeAction};

use super::{Change, check, needed};
use crate::data::commands::{Protect, StartVolumeTask};
use crate::data::volume_replica;
use crate::state::State;

/// A third site often follows the second, and PostgreSQL then needs no restart.
const AWAITS_THIRD_SITE: Duration = Duration::from_mins(10);
/// For the last machine to register all its roles.
const AWAITS_ROLES: Duration = Duration::from_secs(10);
/// First copies share a line, so they take turns. One that is stuck holds up the others only for so long.
const LONGEST_TURN: Duration = Duration::from_mins(10);
/// Between two adoptions of one app at first. Each restarts it, and it may keep writing to new paths.
const ADOPTION_REST: Duration = Duration::from_mins(5);

/// The change to begin now.
pub fn next(state: &State, is_window_open: bool, now: Timestamp) -> Option<Protect> {
    if !is_calm(state, now) || state.volumes().any(|row| is_copying(state, &row.app, now)) {
        return None;
    }
    let is_due = |owner: &&AppName| {
        needed(state, owner).is_some_and(|change| {
            let may_begin = is_window_open || change == Change::RemoveStandby || !awaits_window(state, owner);
            may_begin && can_take(state, owner, change, now) && check(state, owner, change).is_ok()
        })
    };
    state.volumes().map(|row| &row.app).find(is_due).map(|owner| Protect { owner: owner.clone() })
}

/// The adoption that gives files outside volumes their second copy, if that is due.
pub fn adoption_of(state: &State, app: &App, is_window_open: bool, now: Timestamp) -> Option<StartVolumeTask> {
    let owner = state.data_owner(&app.name);
    if !is_calm(state, now) || (!is_window_open && awaits_window(state, owner)) {
        return None;
    }
    let ended = state.copies_of(owner).into_iter().flat_map(|copies| &copies.ended);
    let earlier = Vec::from_iter(ended.filter(|task| matches!(task.action, VolumeAction::Adopt(_))));
    let rest = pontoon_model::backoff(earlier.len() as u32, ADOPTION_REST, 64 * ADOPTION_REST);
    let has_rested = earlier.last().is_none_or(|last| now.since(last.at) >= rest);
    (has_rested && state.is_well(app)).then(|| super::adoption_of(state, app, now))?
}

/// Whether it is from before the upgrade that has brought second copies.
pub fn awaits_window(state: &State, owner: &AppName) -> bool {
    let Some(upgraded_at) = state.protection().upgraded_at else { return false };
    let mut apps = state.apps_of_owner(owner).into_iter().filter_map(|app| state.app(app));
    apps.any(|app| app.created_at <= upgraded_at)
}

/// Whether it is getting the first copy that the cluster has chosen for it.
pub fn is_copying(state: &State, owner: &AppName, now: Timestamp) -> bool {
    let is_recent = |at: Timestamp| now.since(at) < LONGEST_TURN;
    if let Some(row) = state.replication_of(owner) {
        return row.is_default && matches!(row.term.stage, Stage::Single | Stage::Securing) && is_recent(row.since);
    }
    let Some(copies) = state.copies_of(owner) else { return false };
    if copies.task.as_ref().is_some_and(|task| task.action == VolumeAction::Mirror) {
        return true;
    }
    let has_restarted = copies.ended.iter().any(|task| task.action == VolumeAction::Mirror && is_recent(task.at));
    let is_under_way = || matches!(volume_replica::readiness(state, owner), volume_replica::Readiness::UnderWay(_));
    has_restarted && volume_replica::is_default(state, owner) && is_under_way()
}

fn is_calm(state: &State, now: Timestamp) -> bool {
    let protection = state.protection();
    let wait = if protection.sites.failover == Some(Failover::Manual) { AWAITS_THIRD_SITE } else { AWAITS_ROLES };
    let is_drilling = state.running_operations().any(|operation| operation.plan.kind == Kind::Drill);
    now.since(protection.since) >= wait && !is_drilling && !state.holds_apps()
}

/// A restart also waits for the deploys of other apps, whose migrations may use this one.
fn can_take(state: &State, owner: &AppName, change: Change, now: Timestamp) -> bool {
    let apps = Vec::from_iter(state.apps_of_owner(owner).into_iter().filter_map(|app| state.app(app)));
    let is_operated = state.running_operations().any(|operation| operation.plan.app.as_ref() == Some(owner));
    if is_operated || !apps.iter().all(|app| app.live.is_none() || state.is_well(app)) {
        return false;
    }
    if change == Change::AddStandby {
        return state.running_server_of(owner).is_some();
    }
    let mut servos = apps.iter().flat_map(|app| state.servos_of(&app.name));
    let runs_one_off = servos.any(|servo| servo.one_off.is_some() && servo.last_exit.is_none());
    state.is_quiet() && !runs_one_off && !crate::data::volumes::backs_off(state, owner, &VolumeAction::Mirror, now)
}
