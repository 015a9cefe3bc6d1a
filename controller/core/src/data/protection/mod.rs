//! All data gets a second copy in another site, as far as the sites and their room allow (docs/decisions/0080).
//!
//! Volumes that get their first servo under this rule have a mirror from the start, and `volume_replica` does the rest.
//! What remains is a [`Change`]: a restart for older volumes, and the standby of a PostgreSQL service.

mod apply;
pub mod turns;

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::{
    App, AppName, Capability, ClusterProtection, Failover, Layout, ProjectName, Release, ReplicationRow, SiteName,
    Stage, Timestamp,
};

use super::commands::StartVolumeTask;
use super::{adoption, replication, volume_replica, volumes};
use crate::level::STREAMS;
use crate::outcome::Rejected;
use crate::placement;
use crate::state::State;

/// Sites whose round trips differ by less are equally near.
const SAME_DISTANCE_MS: u32 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// The app restarts once, and then gets a replica of its volumes.
    Mirror,
    /// The server goes on as it is.
    AddStandby,
    /// The server restarts once.
    RemoveStandby,
}

impl State {
    pub fn protection(&self) -> &ClusterProtection {
        &self.header.protection
    }

    /// The project's own setting.
    pub fn second_copies_of(&self, project: &ProjectName) -> Option<bool> {
        match *project == ProjectName::of_other_apps() {
            true => self.protection().of_default_project,
            false => self.project(project)?.second_copies,
        }
    }
}

/// Whether the settings want a second copy for the data of an app or a group. The nearest one counts.
pub fn is_on(state: &State, owner: &AppName) -> bool {
    let apps = state.apps_of_owner(owner);
    let Some(app) = apps.first().and_then(|app| state.app(app)) else { return false };
    let own = app.second_copies.filter(|_| state.group_named(owner).is_none());
    let of_preview = app.preview_of.as_ref().map(|_| false);
    let setting = own.or(of_preview).or(state.second_copies_of(&app.project_name()));
    setting.or(state.protection().second_copies).unwrap_or(true) && !is_declined(state, owner)
}

/// Whether its source has `replicas = 1`.
pub fn is_declined(state: &State, owner: &AppName) -> bool {
    state.releases_with_volumes(owner).any(|release| release.settings.declines_replica)
}

/// How the second copy that the cluster chooses takes over. `None` if there is to be none.
pub fn failover(state: &State, owner: &AppName) -> Option<Failover> {
    state.protection().sites.failover.filter(|_| is_eligible(state, owner))
}

/// A service with `pontoon db standby` has its copy, and a group with grants can run nowhere else.
fn is_eligible(state: &State, owner: &AppName) -> bool {
    let is_pinned = state.group_named(owner).is_some_and(|project| project.pinned_to().is_some());
    is_on(state, owner) && !is_pinned && state.standby_of(owner).or(state.primary_of(owner)).is_none()
}

/// What the data lacks, or has against its settings.
pub fn needed(state: &State, owner: &AppName) -> Option<Change> {
    needed_with(state, owner, state.protection().sites.failover)
}

/// The same if the sites allowed this failover.
pub fn needed_with(state: &State, owner: &AppName, of_sites: Option<Failover>) -> Option<Change> {
    if let Some(row) = state.replication_of(owner) {
        // As after a rescue on one machine.
        let has_no_place = of_sites.is_none() && row.term.stage == Stage::Single;
        let prefers_replica = has_unreplicated_data(row) && !has_tried_replica(state, owner);
        let is_unwanted = has_no_place || !is_on(state, owner) || prefers_replica;
        return (row.is_default && is_unwanted).then_some(Change::RemoveStandby);
    }
    state.volumes_of(owner).filter(|row| !row.volumes.is_empty() && !state.is_former_primary(owner))?;
    let release = state.releases_with_volumes(owner).next()?;
    let failover =
        of_sites.filter(|_| is_eligible(state, owner) && volume_replica::declared(state, owner).is_none())?;
    if takes_standby(state, owner, release, failover) {
        return Some(Change::AddStandby);
    }
    (!has_mirror(state, owner)).then_some(Change::Mirror)
}

/// Without a quorum, the commits of two members wait for both. So with two sites, PostgreSQL is treated like any files.
fn takes_standby(state: &State, owner: &AppName, Release { settings, .. }: &Release, failover: Failover) -> bool {
    let service = settings.service.as_ref();
    let has_members = service.is_some_and(|one| one.has_wal() && one.supports.contains(&Capability::Replicas));
    // A standby that lacks some tables is better than a replica that lacks the last minute of all.
    let is_ruled_out = has_tried_replica(state, owner) && !volume_replica::only_gets_updates(state, owner);
    has_members && settings.volumes.len() == 1 && failover == Failover::Auto && !is_ruled_out
}

fn has_tried_replica(state: &State, owner: &AppName) -> bool {
    state.copies_of(owner).is_some_and(|copies| copies.rules_out_standby)
}

/// Members restart by a switchover, which would lose that data. A single server keeps it.
pub fn has_unreplicated_data(row: &ReplicationRow) -> bool {
    row.primary().and_then(|primary| primary.report.as_ref()).is_some_and(|report| report.disk.has_unreplicated_data)
}

/// Whether a standby or a replica in another site follows its writes now, whoever has asked for that.
pub fn has_second_copy(state: &State, owner: &AppName) -> bool {
    let Some(row) = state.replicated(owner) else {
        return volume_replica::readiness(state, owner) == volume_replica::Readiness::Ready;
    };
    let members = replication::Members { state, row };
    members.sites(members.voters().filter(|(_, member)| members.is_well(member))).len() > 1
}

pub(crate) fn has_mirror(state: &State, owner: &AppName) -> bool {
    state.copies_of(owner).is_some_and(|copies| copies.has_default_mirror)
}

/// Refuses a change that would gain nothing now.
pub fn check(state: &State, owner: &AppName, change: Change) -> Result<(), Rejected> {
    let row = state.readable_volumes(owner)?;
    state.check_volumes_not_older(owner)?;
    let is_deployed =
        |app: &&AppName| state.app(app).is_some_and(|app| app.deployment.is_some()) || state.step_of(app).is_some();
    if let Some(app) = state.apps_of_owner(owner).into_iter().find(is_deployed) {
        return Err(Rejected::conflict(format!("{app} is being deployed; try again when that has ended")));
    }
    if change == Change::RemoveStandby {
        return Ok(());
    }
    if state.host(&row.host).is_none_or(|host| host.facts.level < STREAMS) {
        return Err(Rejected::conflict(format!("{} runs an older version of Pontoon; upgrade it", row.host)));
    }
    // A standby needs the memory that a failover to a replica would.
    volume_replica::new_host(state, row)?;
    if change == Change::AddStandby {
        replication::check_room(state, owner, &row.host, volumes::total_memory(state, owner), Layout::Two)?;
    }
    Ok(())
}

/// The adoption after which an app's files outside volumes get a second copy, if that can start now.
pub fn adoption_of(state: &State, app: &App, now: Timestamp) -> Option<StartVolumeTask> {
    let owner = state.data_owner(&app.name);
    failover(state, owner)?;
    // Volumes without a replica would only tie the app to its host.
    let host = state.servos_of(&app.name).find_map(|servo| state.host(&servo.host))?;
    let others = volumes::hosts_for(state, owner, volumes::total_memory(state, owner), None, Some(&host.name)).ok()?;
    others.iter().find(|other| other.site != host.site)?;
    adoption::before_one_off(state, app, now)
}

/// For comparing the places of a second copy. A site that was not measured comes last.
pub(crate) fn distance(state: &State, from: Option<&SiteName>, to: &SiteName) -> u32 {
    let round_trip = from.and_then(|from| state.protection().sites.round_trip_ms(from, to));
    round_trip.map_or(u32::MAX, |millis| millis / SAME_DISTANCE_MS)
}

pub(crate) fn has_several_sites(state: &State) -> bool {
    let lasting = state.hosts_that_belong().filter(|host| host.facts.privileged && !placement::is_rented(state, host));
    BTreeSet::from_iter(lasting.map(|host| &host.site)).len() > 1
}

/// [`pontoon_model::Sites::failover`], given the site of each controller that votes.
pub fn failover_of_sites<'a>(state: &State, voters: impl IntoIterator<Item = &'a SiteName>) -> Option<Failover> {
    let mut votes = BTreeMap::<_, usize>::new();
    voters.into_iter().for_each(|site| *votes.entry(site).or_default() += 1);
    let (all, most) = (votes.values().sum::<usize>(), votes.values().copied().max().unwrap_or_default());
    let keeps_quorum = all - most > all / 2;
    has_several_sites(state).then_some(if keeps_quorum { Failover::Auto } else { Failover::Manual })
}
