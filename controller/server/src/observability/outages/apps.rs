//! Says what an outage means for an app, and what would prevent that.

use pontoon_api::observability::outages::Gap;
use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::states::GapKind;
use pontoon_core::State;
use pontoon_core::data::recovery::DataCopy;
use pontoon_core::data::{protection, volume_replica};
use pontoon_core::what_if::outage::Effect;
use pontoon_model::{AppName, Engine, Failover, HostState, Layout, ProcessName, Replica, ServiceSettings, Timestamp};

use super::{Failure, gap, join};

pub(super) fn gap_of(
    state: &State,
    app: &AppName,
    effect: &Effect,
    has_quorum: bool,
    failure: &Failure<'_>,
    now: Timestamp,
) -> Gap {
    let because = |why: &Option<String>| why.as_ref().map(|why| format!(" ({why})")).unwrap_or_default();
    let more_room = has_quorum.then(|| join("a host", "agent", failure));
    let (kind, severity, what, next_step) = match effect {
        Effect::Restarts { process } => {
            let what = format!("has no {process} servo until one has started elsewhere");
            (GapKind::Servos, Warning, what, spread(state, app, process))
        }
        Effect::Shrinks { process, left, wanted, why } => {
            let what = format!("goes on with {left} of {wanted} {process} servos{}", because(why));
            (GapKind::Servos, Warning, what, more_room)
        }
        Effect::Stops { process, why } => {
            let is_pinned = state.project_of(app).is_some_and(|project| project.pinned_to().is_some());
            let next_step = match is_pinned {
                true => None,
                false => more_room.or_else(|| spread(state, app, process)),
            };
            (GapKind::Servos, Critical, format!("is down, without a {process} servo{}", because(why)), next_step)
        }
        Effect::FailsOver { to, synced_at } => {
            let what = format!(
                "fails over to {to} in about 35 s, and {}",
                loss(state, app, &DataCopy::Replica(*synced_at), now)
            );
            (GapKind::Data, Warning, what, None)
        }
        Effect::FailsOverInSync { to } => {
            let loss = match has_had_unlogged_tables(state, app) {
                true => "loses only the rows of its unlogged tables, which PostgreSQL empties after any crash",
                false => "loses no answered write to its volumes",
            };
            let what = format!("fails over to {to} in about 15 s, and {loss}");
            (GapKind::Data, Warning, what, None)
        }
        Effect::LosesVolumes { copy, why } => {
            let what = format!("{}{}", recovery(state, app, copy.as_ref(), now), because(why));
            (GapKind::Data, Critical, what, can_be_protected(state, app).then(|| step_to_failover(state, app, failure)))
        }
        Effect::ElectsPrimary if state.engine_of(app) == Engine::Valkey => {
            let what = "pauses until its standby has taken over, and loses up to a second of writes, except those \
                that WAIT has confirmed";
            (GapKind::Data, Warning, what.into(), None)
        }
        Effect::ElectsPrimary if has_asynchronous_commits(state, app) => {
            let what = "pauses until a standby has taken over, and loses the commits of its last seconds, since a database or a role \
                has turned synchronous_commit off";
            let step = format!("find it with \\drds in `pontoon db connect {app}`, and reset it");
            (GapKind::Data, Warning, what.into(), Some(step))
        }
        Effect::ElectsPrimary if has_unreplicated_data(state, app) => {
            let what = "pauses until a standby has taken over, and loses the rows of its unlogged tables and its \
                logical replication slots. Other commits stay, unless their session turns synchronous_commit off";
            (GapKind::Data, Warning, what.into(), None)
        }
        Effect::ElectsPrimary => {
            let what = "pauses until a standby has taken over, and loses no commit, except in sessions that turn synchronous_commit off";
            (GapKind::Data, Warning, what.into(), None)
        }
        Effect::CommitsAlone => {
            let what = "pauses for a few seconds, and then has one copy of new commits until its standby is back";
            (GapKind::Data, Warning, what.into(), None)
        }
        Effect::LosesMembers { left } => {
            let what = format!("takes no writes until members return; healthy members left: {left}");
            let step = match state.replication_of(app).map(|row| row.layout) {
                Some(Layout::StrictTwo) => format!("it is strict; `pontoon db replicas {app} 2` lets it commit alone"),
                _ => format!("it needs a quorum, and each member in a site of its own; see `pontoon db show {app}`"),
            };
            (GapKind::Data, Critical, what, Some(step))
        }
    };
    Gap {
        next_step,
        loses_writes: loses_writes(state, app, effect),
        loses_writes_since: lost_since(effect).map(|at| at.0),
        ..gap(kind, severity, app, format!("{app} {what}"))
    }
}

fn loses_writes(state: &State, app: &AppName, effect: &Effect) -> bool {
    match effect {
        Effect::FailsOver { .. } => true,
        Effect::LosesVolumes { copy, .. } => {
            let is_lossless = volume_replica::current(state, app).is_some_and(Replica::is_lossless);
            !(is_lossless && copy.as_ref().is_some_and(|copy| copy.is_in_sync(state, app)))
        }
        Effect::FailsOverInSync { .. } => has_had_unlogged_tables(state, app),
        Effect::ElectsPrimary => {
            state.engine_of(app) == Engine::Valkey
                || has_asynchronous_commits(state, app)
                || has_unreplicated_data(state, app)
        }
        _ => false,
    }
}

fn has_had_unlogged_tables(state: &State, app: &AppName) -> bool {
    state.copies_of(app).is_some_and(|copies| copies.rules_out_standby)
}

fn has_unreplicated_data(state: &State, app: &AppName) -> bool {
    state.replicated(app).is_some_and(|row| protection::has_unreplicated_data(row))
}

pub(crate) fn has_asynchronous_commits(state: &State, app: &AppName) -> bool {
    let report = state.replicated(app).and_then(|row| row.primary()?.report.as_ref());
    report.is_some_and(|report| report.notes.has_asynchronous_commits)
}

/// Other process types than `web` may have to be the only one, and the services of a group need its host.
fn spread(state: &State, app: &AppName, process: &ProcessName) -> Option<String> {
    let is_alone = state.group_of(app).is_none_or(|(project, _)| project.members().count() == 1);
    match state.app(app)?.scale_of(process).count.total() {
        0 | 1 if is_alone && *process == ProcessName::web() => {
            Some(format!("run a second one: `pontoon scale 2 --app {app}`"))
        }
        0 | 1 => None,
        _ => Some("spread its servos over the sites: `pontoon host balance`".into()),
    }
}

fn lost_since(effect: &Effect) -> Option<Timestamp> {
    match effect {
        Effect::FailsOver { synced_at, .. } => Some(*synced_at),
        Effect::LosesVolumes { copy: None, .. } => Some(Timestamp(0)),
        Effect::LosesVolumes { copy: Some(copy), .. } => copy.time(),
        _ => None,
    }
}

/// The worst case: the failure may come just before the copy is renewed.
fn loss(state: &State, app: &AppName, copy: &DataCopy, now: Timestamp) -> String {
    if copy.is_in_sync(state, app) {
        let is_certain = volume_replica::current(state, app).is_some_and(Replica::is_lossless);
        let condition = if is_certain { "" } else { ", unless its host is only cut off and goes on alone" };
        return format!("loses no answered write to its volumes{condition}");
    }
    let Some(most) = copy.most_lost(state, app, now) else { return "may lose its last commits".into() };
    let time = match most.as_secs() {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} minutes", seconds.div_ceil(60)),
        seconds => format!("{} hours", seconds.div_ceil(3_600)),
    };
    format!("loses the writes of up to {time}")
}

fn recovery(state: &State, app: &AppName, copy: Option<&DataCopy>, now: Timestamp) -> String {
    let Some(copy) = copy else { return "is down and loses all its data, of which no copy is left".into() };
    format!("is down until {}, and {}", copy.action(state, app), loss(state, app, copy, now))
}

/// It is too late for volumes whose host is lost.
pub(super) fn can_be_protected(state: &State, app: &AppName) -> bool {
    state.volumes_of(app).is_none_or(|row| !state.host_is(&row.host, HostState::Lost))
}

/// What would make it fail over by itself.
fn step_to_failover(state: &State, app: &AppName, failure: &Failure<'_>) -> String {
    let group = state.group_named(app);
    match state.service(app) {
        _ if group.is_some_and(|project| project.pinned_to().is_some()) => {
            "its grants tie it to its host; `pontoon backup set` keeps its snapshots elsewhere".into()
        }
        _ if volume_replica::check_sites(state, app).is_err() => join("a host", "agent", failure),
        _ if protection::is_declined(state, app) => "remove `replicas = 1` from its file, and deploy it again".into(),
        _ if let Some(change) = protection::needed(state, app)
            && let Err(obstacle) = protection::check(state, app, change) =>
        {
            format!("it gets a second copy when that is possible: {}", obstacle.message)
        }
        _ if volume_replica::is_default(state, app) && state.protection().sites.failover != Some(Failover::Auto) => {
            format!("for an automatic failover, {}", join("a controller", "controller", failure))
        }
        _ if volume_replica::wanted(state, app) == Some(Failover::Auto) => {
            format!("see `pontoon volume show --app {app}`")
        }
        Some(_) if state.replication_of(app).is_some() => {
            format!("its standby is not ready yet; see `pontoon db show {app}`")
        }
        Some(service) if service.kind == ServiceSettings::POSTGRES => {
            format!("replicate it: `pontoon db replicas {app} 2`")
        }
        Some(service) if service.kind == ServiceSettings::VALKEY && service.is_current() => {
            format!("replicate it: `pontoon db replicas {app} 2 --stream`")
        }
        Some(_) => format!("replicate it: `pontoon db replicas {app} 2 --failover auto`"),
        None if group.is_some() => "add `x-pontoon: { replicas: 2, failover: auto }` to its compose file".into(),
        None => "set `replicas = 2` and `failover = \"auto\"` under [volumes] in its pontoon.toml".into(),
    }
}
