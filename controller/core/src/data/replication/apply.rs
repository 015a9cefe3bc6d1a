//! Replicated services: commands of people, reports of agents, and the planner's changes.

use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{
    AppName, DeploymentId, Desired, HostName, HostState, Layout, Location, Member, MemberId, Protection,
    ReplicationRow, ServiceSettings, Servo, ServoId, Stage, Standing, Term, Timestamp, VolumeAction, VolumesRow,
};

use super::Members;
use crate::apps::plan::rollout;
use crate::data::commands::{ForcePrimary, ReportMembers, SetReplicated};
use crate::data::{replication, volumes};
use crate::level;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::placement::{self, RunsOn, Want};
use crate::planner::op::ReplicationChange;
use crate::state::State;

/// How long the files of a member that was replaced are kept: long enough to notice that something is wrong.
const KEPT_AFTER_REMOVAL: Duration = Duration::from_secs(24 * 3600);

impl State {
    pub(crate) fn set_replicated(&mut self, SetReplicated { app, replicated, layout }: &SetReplicated) -> Outcome {
        self.app_or_reject(app)?;
        if *replicated {
            self.check_volumes_not_older(app)?;
        }
        match (self.replication_of(app).cloned(), replicated) {
            (None, true) => {
                self.check_replicable(app, *layout)?;
                self.add_replication(app, *layout, false);
            }
            (Some(row), true) if row.layout != *layout || row.is_default => {
                if let Some(data) = self.volumes_of(app) {
                    let memory = volumes::loader_size(self, app).memory;
                    replication::check_room(self, app, &data.host, memory, *layout)?;
                }
                row.members.values().for_each(|member| self.touch_assignment(&member.host));
                let row = ReplicationRow::clone(&row);
                self.put_replication(ReplicationRow { layout: *layout, is_default: false, returns_to: None, ..row });
            }
            (_, true) => {}
            (_, false) => {
                self.remove_members(app)?;
                self.keep_single_copy(app)?;
            }
        }
        Ok(Reply::Done)
    }

    pub(crate) fn remove_members(&mut self, app: &AppName) -> Result<(), Rejected> {
        let Some(row) = self.replication_of(app) else { return Ok(()) };
        if row.term.stage != Stage::Single && !(Members { state: self, row }).is_serving() {
            return Err(Rejected::conflict(format!(
                "{app} is not serving, so it is not known which member has all commits; see `pontoon db show {app}`"
            )));
        }
        self.dissolve_members(app, "the service became a single server");
        self.remove_replication(app);
        Ok(())
    }

    pub(crate) fn add_replication(&mut self, app: &AppName, layout: Layout, is_default: bool) {
        self.put_replication(ReplicationRow {
            app: app.clone(),
            version: 0,
            term: Term::default(),
            since: self.header.time,
            why: None,
            members: Default::default(),
            last_member: MemberId(0),
            layout,
            is_default,
            returns_to: None,
        });
    }

    /// A service that is being created has no release yet.
    pub(crate) fn check_replicable(&self, app: &AppName, layout: Layout) -> Result<(), Rejected> {
        if let Some(other) = self.standby_of(app).or(self.primary_of(app)) {
            return Err(Rejected::conflict(format!(
                "{app} replicates asynchronously with {other}; promote or destroy the standby first"
            )));
        }
        let Some(release) = self.live_release(app) else { return Ok(()) };
        let streams = |service: &ServiceSettings| {
            service.kind == ServiceSettings::VALKEY && service.is_current() && release.settings.replica.is_none()
        };
        let can_replicate =
            release.settings.service.as_ref().is_some_and(|service| service.has_wal() || streams(service));
        let data = self.volumes_of(app).filter(|row| can_replicate && row.volumes.len() == 1);
        let data = data.ok_or_else(|| {
            Rejected::invalid(format!(
                "{app} is not a PostgreSQL service or an up-to-date Valkey; only these can have members"
            ))
        })?;
        if self.running_server_of(app).is_none() {
            return Err(Rejected::conflict(format!("{app} is not running; see `pontoon db show {app}`")));
        }
        replication::check_room(self, app, &data.host, volumes::loader_size(self, app).memory, layout)
    }

    pub(crate) fn force_primary(&mut self, ForcePrimary { app, member }: &ForcePrimary) -> Outcome {
        self.app_or_reject(app)?;
        let row = self.replicated(app).cloned();
        let row = row.ok_or_else(|| Rejected::conflict(format!("{app} has no replicas; see `pontoon db list`")))?;
        if (Members { state: self, row: &row }).survivor()? != *member {
            return Err(Rejected::conflict(format!("the members of {app} have changed meanwhile; try again")));
        }
        if self.volume_task(app).is_some_and(|task| task.action == VolumeAction::Snapshot) {
            self.end_volume_task(app, Some("another member was promoted by force".into()));
        }
        self.make_idle(app)?;
        self.use_volume_of(app, &row.members[member]);
        self.put_replication(ReplicationRow {
            term: Term { primary: *member, ..row.term },
            ..ReplicationRow::clone(&row)
        });
        self.dissolve_members(app, "another member was promoted by force; this one may have later commits");
        self.begin_new_history(app);
        Ok(Reply::Done)
    }

    /// Leaves a service with the data of its primary, as a single server. If it stays replicated, it gets new members.
    pub(crate) fn dissolve_members(&mut self, app: &AppName, why: &str) {
        let Some(row) = self.replicated(app).cloned() else { return };
        for (id, member) in &row.members {
            if *id != row.term.primary {
                self.discard_member(app, member, why, None);
            } else if row.term.stage != Stage::Single {
                // It would wait for a standby.
                self.stop_member(member);
            }
            self.touch_assignment(&member.host);
        }
        let term = Term { stage: Stage::Single, protection: Protection::Full, ..row.term };
        let (since, why) = (self.header.time, Some(why.to_owned()));
        self.put_replication(ReplicationRow {
            term,
            since,
            why,
            members: Default::default(),
            returns_to: None,
            ..ReplicationRow::clone(&row)
        });
    }

    fn discard_member(&mut self, app: &AppName, member: &Member, why: &str, delete_at: Option<Timestamp>) {
        self.stop_member(member);
        let names: Vec<String> = self.volumes_of(app).into_iter().flat_map(|row| row.volumes.keys().cloned()).collect();
        for name in names {
            let folder = VolumesRow::folder_of(app, &name, member.generation);
            self.add_leftover(app, Location::on(&member.host, folder), why, delete_at);
        }
    }

    fn stop_member(&mut self, member: &Member) {
        if let Some(servo) = member.servo.and_then(|id| self.servo(id)) {
            self.put_servo(Servo { desired: Desired::Stop, ..Servo::clone(servo) });
        }
    }

    /// The volumes of a replicated service are those of its primary.
    fn use_volume_of(&mut self, app: &AppName, member: &Member) {
        let Some(mut row) = self.volumes_of(app).map(|row| VolumesRow::clone(row)) else { return };
        row.host = member.host.clone();
        row.volumes.values_mut().for_each(|volume| volume.generation = member.generation);
        self.put_volumes(app, Some(row));
    }

    pub(crate) fn report_members(&mut self, ReportMembers { host, incarnation, reports }: &ReportMembers) -> Outcome {
        if self.host(host).is_none_or(|host| host.incarnation != *incarnation) {
            return Err(Rejected::conflict(format!(
                "this report of host {host} is not from the current start of its agent"
            )));
        }
        for (servo, report) in reports {
            let Some((mut row, id)) = self.member_on(host, *servo).map(|(row, id)| (row.clone(), id)) else { continue };
            let Some(member) = row.members.get_mut(&id) else { continue };
            if member.report.as_ref().is_none_or(|old| (old.epoch, &old.state) != (report.epoch, &report.state)) {
                member.reported_at = self.header.time;
            }
            member.report = Some(report.clone());
            self.put_replication(row);
        }
        Ok(Reply::Done)
    }

    /// The member that a servo of `host` runs.
    pub fn member_on(&self, host: &HostName, servo: ServoId) -> Option<(&ReplicationRow, MemberId)> {
        let row = self.replicated(&self.servo(servo).filter(|servo| servo.host == *host)?.app)?;
        Some((row, row.member_with(servo)?.0))
    }

    pub(crate) fn change_replication(&mut self, app: &AppName, version: u64, change: &ReplicationChange) -> Option<()> {
        use ReplicationChange as Change;
        let mut row = ReplicationRow::clone(self.replication_of(app).filter(|row| row.version == version)?);
        let (index, now, before) = (self.header.index, self.header.time, row.term);
        match change {
            Change::Begin => self.begin_replication(&mut row)?,
            Change::Add { host } => drop(add_member(&mut row, host, index, now)),
            Change::Place { member, deployment } => self.place_member(&mut row, *member, *deployment)?,
            Change::Admit { member } => {
                row.members.get_mut(member)?.standing = Standing::Voter;
                row.term.revision += 1;
            }
            Change::Retire { member } => {
                row.term.revision += 1;
                row.members.get_mut(member)?.standing = Standing::Leaving { revision: row.term.revision };
            }
            Change::Remove { member } => {
                let member = row.members.remove(member)?;
                // One that never was a voter has nothing of its own.
                let kept = if member.standing == Standing::Joining { Duration::ZERO } else { KEPT_AFTER_REMOVAL };
                self.discard_member(app, &member, "its member was replaced", Some(now.plus(kept)));
                row.term.revision += 1;
            }
            Change::NoteAway { member, away } => row.members.get_mut(member)?.away_since = away.then_some(now),
            Change::Secure => row.term.stage = Stage::Securing,
            Change::Protect => (row.term.stage, row.term.protection) = (Stage::Protected, Protection::Full),
            Change::Suspend => {
                (row.term.stage, row.term.protection) = (Stage::Protected, Protection::Suspended { since: index });
                row.term.revision += 1;
            }
            Change::Resume => {
                let Protection::Suspended { since } = row.term.protection else { return None };
                row.term.protection = Protection::Resuming { since };
                row.term.revision += 1;
            }
            Change::HandOver { why } => {
                let is_restart = (Members { state: self, row: &row }).only_restarts_primary();
                row.returns_to = (row.is_default && is_restart && row.returns_to.is_none()).then_some(row.term.primary);
                (row.term.stage, row.why) = (Stage::HandingOver, Some(why.clone()));
            }
            Change::Depose { why } => {
                row.returns_to.take_if(|_| before.stage != Stage::HandingOver);
                (row.term.stage, row.term.epoch, row.why) = (Stage::Electing, index, Some(why.clone()))
            }
            Change::Elect { member, fork, timeline } => {
                // One that was about to leave may have had the newest WAL.
                row.members.get_mut(member)?.standing = Standing::Voter;
                self.use_volume_of(app, row.members.get(member)?);
                row.term = Term {
                    stage: Stage::Protected,
                    primary: *member,
                    fork: Some(*fork),
                    timeline: *timeline,
                    ..row.term
                };
            }
        }
        let leads = |id: MemberId| id == row.term.primary && row.term.stage == Stage::Protected;
        row.returns_to = row.returns_to.filter(|id| row.members.contains_key(id) && !leads(*id));
        if (row.term.stage, row.term.epoch) != (before.stage, before.epoch) {
            row.since = now;
        }
        row.members.values().for_each(|member| self.touch_assignment(&member.host));
        self.put_replication(row);
        Some(())
    }

    /// For a state from a backup or a disk image: whether the standbys were up to date then says nothing about now.
    pub(crate) fn doubt_standbys(&mut self) {
        let could_be_alone = |row: &&Arc<ReplicationRow>| {
            row.term.stage != Stage::Single && (row.layout != Layout::Three || row.term.protection != Protection::Full)
        };
        for row in Vec::from_iter(self.replications().filter(could_be_alone).cloned()) {
            let term = Term { protection: Protection::Unknown, revision: row.term.revision + 1, ..row.term };
            self.put_replication(ReplicationRow { term, ..ReplicationRow::clone(&row) });
        }
    }

    /// Whether a standby has every commit that the primary has acknowledged.
    pub(crate) fn has_every_commit_twice(&self, app: &AppName) -> bool {
        let Some(row) = self.replicated(app) else { return false };
        !matches!(row.term.stage, Stage::Single | Stage::Securing) && !row.term.protection.has_single_copy()
    }

    /// Whether a controller with an older state may have elected the primary alone, before this state was recovered.
    /// A backup target would have told that controller to wait.
    pub(crate) fn may_have_missed_an_election(&self, app: &AppName) -> bool {
        self.backups().is_none() && self.replicated(app).is_some_and(|row| row.term.protection == Protection::Unknown)
    }

    /// For a new start of the host's agent: until it reports again, its members may have returned with an older disk.
    pub(crate) fn doubt_disks_on(&mut self, host: &HostName) {
        if self.feature_level() < level::MEMBER_DISKS {
            return;
        }
        let is_affected = |row: &&Arc<ReplicationRow>| row.members.values().any(|member| member.host == *host);
        for row in Vec::from_iter(self.replications().filter(is_affected).cloned()) {
            let mut row = ReplicationRow::clone(&row);
            let own = row.members.values_mut().filter(|member| member.host == *host);
            own.filter_map(|member| member.report.as_mut()).for_each(|report| report.disk.is_unchecked = true);
            self.put_replication(row);
        }
    }

    /// For a primary that has gone back in time: an election with all members finds the newest.
    pub(crate) fn doubt_primary(&mut self, app: &AppName) {
        let Some(row) = self.replicated(app).cloned() else { return };
        let why = "the primary went back in time".to_owned();
        self.change_replication(app, row.version, &ReplicationChange::Depose { why });
        self.set_protection(app, Protection::Unknown);
    }

    /// For a standby that has gone back in time. No election counts on it until the commits are in two members again.
    pub(crate) fn doubt_standby(&mut self, app: &AppName) {
        if !self.has_every_commit_twice(app) {
            return;
        }
        let goes_on_alone = self.replicated(app).is_some_and(|row| row.may_commit_alone());
        let suspended = Protection::Suspended { since: self.header.index };
        self.set_protection(app, if goes_on_alone { suspended } else { Protection::Unknown });
    }

    fn set_protection(&mut self, app: &AppName, protection: Protection) {
        let Some(row) = self.replicated(app).cloned() else { return };
        row.members.values().for_each(|member| self.touch_assignment(&member.host));
        let term = Term { protection, revision: row.term.revision + 1, ..row.term };
        self.put_replication(ReplicationRow { term, ..ReplicationRow::clone(&row) });
    }

    fn begin_replication(&self, row: &mut ReplicationRow) -> Option<()> {
        let app = row.app.clone();
        self.app(&app)
            .filter(|app| app.deployment.is_none() && self.volume_task(&app.name).is_none_or(|task| !task.halted))?;
        let (servo, volume) = (self.running_server_of(&app)?, self.volumes_of(&app)?.volumes.values().next()?);
        let primary = add_member(row, &servo.host, volume.generation, self.header.time);
        let member = row.members.get_mut(&primary)?;
        (member.standing, member.servo, member.standalone) = (Standing::Voter, Some(servo.id), true);
        row.term = Term { epoch: self.header.index, stage: Stage::Single, primary, fork: None, ..row.term };
        Some(())
    }

    fn place_member(&mut self, row: &mut ReplicationRow, id: MemberId, deployment: DeploymentId) -> Option<()> {
        let (app, member) = (self.app(&row.app)?.clone(), row.members.get_mut(&id)?);
        let release = self.release(&app.name, rollout::release_of(self, &app, deployment)?)?.clone();
        let process = release.main_process()?;
        let size = self.scale_of(&app, deployment, process).size;
        // Also a drained one, if the others need this member.
        let host = self.host(&member.host).filter(|host| host.state == HostState::Up)?.clone();
        (placement::free(self, &host) >= size.memory).then_some(())?;
        let want = Want { app: &app.name, process, deployment, size, site: None, runs_on: RunsOn::Release(&release) };
        member.servo = Some(self.add_servo(&want, &host, release.number, None));
        member.standalone = id == row.term.primary && matches!(row.term.stage, Stage::Single | Stage::Securing);
        (member.report, member.reported_at) = (None, self.header.time);
        Some(())
    }
}

fn add_member(row: &mut ReplicationRow, host: &HostName, generation: u64, now: Timestamp) -> MemberId {
    row.last_member.0 += 1;
    row.term.revision += 1;
    let member = Member {
        host: host.clone(),
        generation,
        standing: Standing::Joining,
        servo: None,
        standalone: false,
        report: None,
        reported_at: now,
        away_since: None,
    };
    row.members.insert(row.last_member, member);
    row.last_member
}
