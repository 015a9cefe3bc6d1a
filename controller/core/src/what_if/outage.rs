//! What would happen to apps and their data if some hosts failed now. The planner answers that, on a copy of the state in which they are
//! lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pontoon_model::{
    App, AppName, Failover, HostName, HostState, Member, MemoryBytes, ProcessName, Protection, Servo, Stage, Takeover,
    Timestamp, VolumesRow,
};

use crate::data::recovery::{DataCopy, absent_replica, newest_copy};
use crate::data::replication::Members;
use crate::data::{volume_replica, volumes};
use crate::planner::op::Op;
use crate::state::State;
use crate::state::progress::is_finished_job;
use crate::{placement, plan};

pub struct Outage {
    pub hosts: BTreeSet<HostName>,
    /// Whether most controllers are left. Otherwise nothing is placed, and nothing fails over.
    pub has_quorum: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// A process type has no servo until others have started.
    Restarts { process: ProcessName },
    /// It goes on with fewer servos. `why` is the planner's reason.
    Shrinks { process: ProcessName, left: u32, wanted: u32, why: Option<String> },
    /// A process type gets no servo.
    Stops { process: ProcessName, why: Option<String> },
    /// It continues by itself on the replica of its volumes.
    FailsOver { to: HostName, synced_at: Timestamp },
    /// The same with every answered write.
    FailsOverInSync { to: HostName },
    /// Its volumes are gone, and it waits for a person. `why` is set if its failover should have been automatic.
    LosesVolumes { copy: Option<DataCopy>, why: Option<String> },
    /// A standby of a replicated service takes over, with every commit.
    ElectsPrimary,
    /// The primary of two members goes on without its standby.
    CommitsAlone,
    /// A replicated service takes no writes until members return.
    LosesMembers { left: usize },
}

/// By app, or by group for its volumes. Those that go on as they are have no entry.
pub fn effects(state: &State, outage: &Outage, now: Timestamp) -> BTreeMap<AppName, Effect> {
    simulate(state, outage, now).1
}

/// Also returns the state after the planner's work.
pub(crate) fn simulate(state: &State, outage: &Outage, now: Timestamp) -> (State, BTreeMap<AppName, Effect>) {
    let mut lost = state.clone();
    for host in outage.hosts.iter().filter_map(|name| state.host(name)) {
        lost.apply_op(&Op::SetHostState { host: host.name.clone(), version: host.version, state: HostState::Lost });
    }
    let (after, waiting) = if outage.has_quorum { plan::settle(lost, now) } else { (lost, BTreeMap::new()) };
    let (mut found, mut taken) = (BTreeMap::new(), BTreeMap::new());
    // A standby only has the data of its primary.
    let is_standby = |app: &AppName| state.primary_of(app).is_some();
    let is_used = |app: &AppName| {
        state.releases_with_volumes(app).next().is_some() && !is_standby(app) && !state.is_former_primary(app)
    };
    for row in state.volumes().filter(|row| is_used(&row.app)) {
        let members = state.replicated(&row.app).map(|row| Members { state, row });
        let effect = match members.filter(|members| members.voters().any(|(_, one)| !outage.hosts.contains(&one.host)))
        {
            Some(members) => of_members(members, outage),
            None => outage.hosts.contains(&row.host).then(|| of_volumes(&after, row, outage, &mut taken, now)),
        };
        found.extend(effect.map(|effect| (row.app.clone(), effect)));
    }
    let follows_data =
        |app: &AppName| found.contains_key(state.data_owner(app)) || state.replicated(app).is_some() || is_standby(app);
    let others: Vec<_> = (state.apps().filter(|app| !follows_data(&app.name)))
        .filter_map(|app| {
            let why = waiting.get(&app.name).map(|reasons| reasons.join("; "));
            Some((app.name.clone(), of_servos(state, &after, app, outage, why)?))
        })
        .collect();
    found.extend(others);
    (after, found)
}

fn of_members(members: Members<'_>, outage: &Outage) -> Option<Effect> {
    let is_hit = |member: &Member| outage.hosts.contains(&member.host);
    members.voters().find(|(_, member)| is_hit(member))?;
    let left = members.voters().filter(|(_, member)| !is_hit(member) && members.is_well(member)).count();
    let (term, goes_on_alone) = (members.row.term, outage.has_quorum && members.row.may_commit_alone());
    let is_alone = term.stage == Stage::Single || matches!(term.protection, Protection::Suspended { .. });
    let can_elect = outage.has_quorum && members.can_fail_over() && left >= members.quorum();
    match members.row.primary().is_none_or(is_hit) {
        // A commit needs one standby.
        false if left >= 2 || is_alone => None,
        false if goes_on_alone => Some(Effect::CommitsAlone),
        true if can_elect && (left >= 2 || goes_on_alone) => Some(Effect::ElectsPrimary),
        _ => Some(Effect::LosesMembers { left }),
    }
}

/// `taken` has the memory of the apps that have already failed over, by host.
fn of_volumes(
    after: &State,
    row: &VolumesRow,
    outage: &Outage,
    taken: &mut BTreeMap<HostName, MemoryBytes>,
    now: Timestamp,
) -> Effect {
    let (app, copy) = (&row.app, newest_copy(after, row));
    if volume_replica::wanted(after, app) != Some(Failover::Auto) || !outage.has_quorum {
        let why = absent_replica(after, row).map(|host| format!("its replica is on {host}, which is down too"));
        return Effect::LosesVolumes { copy, why };
    }
    let replica = match volume_replica::usable(after, app, Takeover::Automatic, now) {
        Ok(replica) => replica,
        Err(rejected) => return Effect::LosesVolumes { copy, why: Some(rejected.message) },
    };
    let (to, taken) = (replica.host.clone(), taken.entry(replica.host.clone()).or_default());
    let needed = *taken + volumes::total_memory(after, app);
    if after.host(&to).is_none_or(|host| placement::free(after, host) < needed) {
        return Effect::LosesVolumes {
            copy,
            why: Some(format!("{to} lacks the memory for all that fails over to it")),
        };
    }
    *taken = needed;
    if replica.is_lossless() {
        return Effect::FailsOverInSync { to };
    }
    Effect::FailsOver { to, synced_at: replica.synced_at.unwrap_or_default() }
}

/// The worst of its process types.
fn of_servos(state: &State, after: &State, app: &App, outage: &Outage, why: Option<String>) -> Option<Effect> {
    let of_process = |process: &ProcessName| {
        let count = |state: &State, counts: &dyn Fn(&Servo) -> bool| {
            let is_own = |servo: &&Arc<Servo>| {
                servo.process == *process && servo.one_off.is_none() && servo.desired.is_run() && state.is_live(servo)
            };
            state.servos_of(&app.name).filter(is_own).filter(|servo| counts(servo)).count() as u32
        };
        let is_hit = |servo: &Servo| outage.hosts.contains(&servo.host);
        if count(state, &|servo| is_hit(servo) && !is_finished_job(state, servo)) == 0 {
            return None;
        }
        let stays = |servo: &Servo| !after.host_is(&servo.host, HostState::Lost);
        let (serving, left) = (count(state, &|servo| stays(servo) && servo.status.is_up()), count(after, &stays));
        let (process, wanted, why) = (process.clone(), app.scale_of(process).count.total(), why.clone());
        match (serving, left) {
            (_, 0) => Some((2, Effect::Stops { process, why })),
            _ if left < wanted => Some((1, Effect::Shrinks { process, left, wanted, why })),
            (0, _) => Some((0, Effect::Restarts { process })),
            _ => None,
        }
    };
    let effects = state.live_release(&app.name)?.processes.keys().filter_map(of_process);
    effects.max_by_key(|(rank, _)| *rank).map(|(_, effect)| effect)
}
