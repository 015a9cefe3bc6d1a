//! Tasks that copy the volumes of an app. A task writes only to new folders, and its last step switches to them, so one that fails or
//! is interrupted leaves the data as it was.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_model::operations::StepResult;
use pontoon_model::{
    Action, AppName, Architecture, CopyKind, Count, Desired, EndedTask, HostName, HostState, LastCopy, Location,
    ProcessName, RecoveryTarget, Scale, ServiceSettings, Servo, Takeover, Timestamp, Volume, VolumeAction, VolumeTask,
    VolumesRow,
};

use crate::apps::lifecycle::nothing_live;
use crate::data::commands::{AdvanceVolumeTask, BeginImport, StartVolumeTask, TaskStep};
use crate::data::{older_volumes, protection, recovery, volume_replica, volumes, wal_archive};
use crate::level::{LOCKS_FOLLOW_DATA, STORED_STATE};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::placement::{self, RunsOn, Want};
use crate::state::State;
use crate::state::groups::is_at_home;

/// How long the old host keeps volumes that have moved: long enough to notice that something is wrong.
const KEPT_AFTER_MOVE: Duration = Duration::from_secs(24 * 3600);
/// Ends the reason of the files that a failover without loss sets aside.
const TOOK_OVER_WHOLE: &str = "took over, with every answered write to it";
/// An upload that takes longer is given up.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(48 * 3600);
/// Ended tasks that are remembered for each app.
const KEPT_TASKS: usize = 10;

impl State {
    pub(crate) fn start_volume_task(
        &mut self,
        StartVolumeTask { app, action, scheduled, only }: &StartVolumeTask,
    ) -> Outcome {
        if let Some(task) = self.volume_task(app).filter(|task| !self.gives_way(task, action, *scheduled)) {
            return Err(busy(app, task));
        }
        let (id, started_at, action) = (self.header.index, self.header.time, self.checked_action(app, action)?);
        self.discard_attempt(app);
        let (scratch, scheduled, only) = (Vec::new(), *scheduled, only.clone());
        let task =
            VolumeTask { id, started_at, action, attempt: id, halted: false, scratch, loader: None, scheduled, only };
        self.change_copies(app, |copies| (copies.task, copies.archive.first_base_task) = (Some(task), None));
        Ok(Reply::Done)
    }

    fn gives_way(&self, task: &VolumeTask, action: &VolumeAction, scheduled: bool) -> bool {
        match (&task.action, action) {
            (_, VolumeAction::UseReplica { how, .. }) if *how != Takeover::Planned => {
                task.action == VolumeAction::Snapshot
            }
            // Until it has halted the app, it has not found its replica. After the loss of all sites there is none.
            (VolumeAction::UseReplica { how: Takeover::Automatic, .. }, VolumeAction::Restore { .. }) => {
                !task.halted && !self.predates_careful_failover()
            }
            _ => task.scheduled && !scheduled,
        }
    }

    /// Whether another task can start. A scheduled snapshot gives way to it.
    pub(crate) fn is_idle(&self, owner: &AppName) -> bool {
        self.check_no_task(owner).is_ok()
    }

    /// A scheduled snapshot does not count.
    fn check_no_task(&self, app: &AppName) -> Result<(), Rejected> {
        self.volume_task(app).filter(|task| !task.scheduled).map_or(Ok(()), |task| Err(busy(app, task)))
    }

    /// Drops a scheduled snapshot, and is refused while another task runs. It writes, so it comes after all other checks.
    pub(crate) fn make_idle(&mut self, app: &AppName) -> Result<(), Rejected> {
        self.check_no_task(app)?;
        if self.volume_task(app).is_some() {
            self.discard_attempt(app);
            self.change_copies(app, |copies| copies.task = None);
        }
        Ok(())
    }

    /// The action with its host filled in, or why it is not possible now.
    pub fn checked_action(&self, app: &AppName, action: &VolumeAction) -> Result<VolumeAction, Rejected> {
        if older_volumes::builds_on_volumes(action) {
            self.check_volumes_not_older(app)?;
        }
        match action {
            VolumeAction::Snapshot => {
                self.check_target_is_open()?;
                self.readable_volumes(app)?;
            }
            VolumeAction::Destroy if self.group_named(app).is_some() => {
                return Err(Rejected::conflict(format!(
                    "the volumes of {app} belong to a project; take a snapshot, and run `pontoon project remove`"
                )));
            }
            VolumeAction::Destroy => {
                self.app_or_reject(app)?;
                self.check_unprotected(app)?;
                self.check_detached(app)?;
                self.check_target_is_open()?;
                self.readable_volumes(app)?;
            }
            VolumeAction::Move { .. } if self.replicated(app).is_some() => {
                return Err(Rejected::conflict(format!(
                    "{app} is replicated, so its members move one at a time; run `pontoon host drain` for the host to leave"
                )));
            }
            VolumeAction::Move { to } => {
                let from = &self.readable_volumes(app)?.host;
                if to.as_ref() == Some(from) {
                    return Err(Rejected::conflict(format!("the volumes of {app} are already on {from}")));
                }
                let is_deployed =
                    |app| self.app(app).is_some_and(|app| app.deployment.is_some()) || self.step_of(app).is_some();
                if self.apps_of_owner(app).into_iter().any(is_deployed) {
                    return Err(Rejected::conflict(format!(
                        "{app} is being deployed; its volumes can move after that"
                    )));
                }
                return Ok(VolumeAction::Move { to: Some(volumes::new_host(self, app, to.as_ref())?) });
            }
            VolumeAction::Restore { snapshot, to, until, from } => {
                let source = from.as_ref().unwrap_or(app);
                let replaced = self.replaced_volumes(source, *snapshot);
                if replaced.is_none() {
                    self.check_snapshot(app, source, *snapshot, *until)?;
                }
                self.check_version_of_backup(app, source, *snapshot)?;
                let architecture = self.architecture_of(source, *snapshot);
                let suits = |host: &HostName| {
                    let own = self.host(host).and_then(|host| host.facts.architecture.as_ref());
                    !self.is_left(host) && architecture.is_none_or(|wanted| own == Some(wanted))
                };
                let current = self.readable_volumes(app).ok().map(|row| row.host.clone());
                let stays = current.filter(|host| to.as_ref().map_or(suits(host), |to| to == host));
                let to = stays.map_or_else(|| volumes::new_host_for(self, app, to.as_ref(), architecture), Ok)?;
                if let Some(replaced) = replaced {
                    self.check_replaced(app, source, &replaced, *until, &to)?;
                }
                return Ok(VolumeAction::Restore {
                    snapshot: *snapshot,
                    to: Some(to),
                    until: *until,
                    from: from.clone(),
                });
            }
            VolumeAction::Failover { lossless } => {
                let standby = self.standby_or_reject(app)?;
                self.check_no_task(&standby)?;
                self.readable_volumes(&standby)?;
                self.live_release(&standby).ok_or_else(|| {
                    Rejected::conflict(format!(
                        "{standby} has not finished its first copy; see `pontoon logs --app {standby}`"
                    ))
                })?;
                return Ok(VolumeAction::Failover { lossless: self.is_lossless(app, *lossless)? });
            }
            VolumeAction::UseReplica { how, .. } => {
                let replica = volume_replica::usable(self, app, *how, self.header.time)?;
                let loses_nothing = *how == Takeover::Planned || replica.is_lossless();
                let synced_at = replica.synced_at.filter(|_| !loses_nothing);
                return Ok(VolumeAction::UseReplica { how: *how, synced_at });
            }
            VolumeAction::Import { volume, generation } => drop(self.uploaded(app, volume, *generation)?),
            &VolumeAction::Upgrade { version, is_rehearsal, .. } => {
                return Ok(VolumeAction::Upgrade {
                    version,
                    is_rehearsal,
                    generation: self.check_upgrade(app, version)?,
                });
            }
            VolumeAction::Adopt(adoption) => return self.checked_adoption(app, adoption).map(VolumeAction::Adopt),
            VolumeAction::Mirror => protection::check(self, app, protection::Change::Mirror)?,
        }
        Ok(action.clone())
    }

    /// Snapshots from before feature level 6 do not record it, and were most likely taken where the volumes are.
    pub(crate) fn architecture_of(&self, app: &AppName, number: u32) -> Option<&Architecture> {
        if let Some(replaced) = self.replaced_volumes(app, number) {
            return volumes::data_architecture(self, app).and(self.host(&replaced.host)?.facts.architecture.as_ref());
        }
        let snapshot = self.copies_of(app)?.snapshot(number)?;
        let has_files = snapshot.dump_of.is_none() || snapshot.base.is_some();
        snapshot.architecture.as_ref().or_else(|| volumes::data_architecture(self, app).filter(|_| has_files))
    }

    pub(crate) fn begin_import(&mut self, BeginImport { app, volume }: &BeginImport) -> Outcome {
        self.check_no_task(app)?;
        self.check_volumes_not_older(app)?;
        self.check_disk_quota(app)?;
        let host = self.readable_volumes(app)?.host.clone();
        let refusal = if !self.mounts_volume(app, volume) {
            format!("{app} has no volume {volume}; add it to [volumes] in its pontoon.toml, and deploy that first")
        } else if self.replication_of(app).is_some() || self.primary_of(app).is_some() {
            format!("{app} replicates its data; use `pontoon db import`")
        } else if !volumes::has_updates(self, &host) {
            format!("{host} runs an older Pontoon, which cannot import volumes; upgrade it first")
        } else {
            let location = Location::on(&host, VolumesRow::folder_of(app, volume, self.header.index));
            self.reserve_upload(app, location);
            return Ok(Reply::Done);
        };
        Err(Rejected::conflict(refusal))
    }

    pub(crate) fn reserve_upload(&mut self, app: &AppName, location: Location) {
        let until = self.header.time.plus(IMPORT_TIMEOUT);
        self.add_leftover(app, location, "an import that has not finished", Some(until));
    }

    fn mounts_volume(&self, owner: &AppName, name: &str) -> bool {
        self.releases_with_volumes(owner).any(|release| release.settings.volumes.contains_key(name))
    }

    /// Where an upload is, if that is beside the volumes and nobody is deleting it.
    fn uploaded(&self, app: &AppName, volume: &str, generation: u64) -> Result<Location, Rejected> {
        let location = Location::on(&self.readable_volumes(app)?.host, VolumesRow::folder_of(app, volume, generation));
        let mut leftovers = self.copies_of(app).into_iter().flat_map(|copies| &copies.leftovers);
        // The leader deletes by its own clock.
        let soon = self.header.time.plus(IMPORT_TIMEOUT / 48);
        match leftovers.any(|leftover| leftover.location == location && leftover.delete_at > Some(soon)) {
            true => Ok(location),
            false => Err(Rejected::conflict(format!(
                "the volumes of {app} were moved or pruned during the upload; try again"
            ))),
        }
    }

    /// Whether a failover must keep every write. It is decided once, because a later attempt finds the primary stopped.
    fn is_lossless(&self, primary: &AppName, required: bool) -> Result<bool, Rejected> {
        let refusal = match self.running_server_of(primary) {
            _ if self.predates_lossless_failover() => return Ok(false),
            None => format!("{primary} is not running, so its standby may lack the last writes"),
            Some(_) if self.service(primary).is_some_and(ServiceSettings::has_wal) => return Ok(true),
            Some(_) => format!("{primary} is not PostgreSQL, so Pontoon cannot check that its standby has all writes"),
        };
        if required {
            Err(Rejected::conflict(format!("{refusal}; promote it again to accept that")))
        } else {
            Ok(false)
        }
    }

    fn standby_or_reject(&self, app: &AppName) -> Result<AppName, Rejected> {
        let none = || Rejected::conflict(format!("{app} has no standby; `pontoon db standby {app}` adds one"));
        self.standby_of(app).cloned().ok_or_else(none)
    }

    pub fn snapshot_action(&self, app: &AppName) -> Action {
        Action::Snapshot { app: app.clone(), is_database: self.service(app).is_some() }
    }

    pub(crate) fn readable_volumes(&self, app: &AppName) -> Result<&VolumesRow, Rejected> {
        let row = self.volumes_of(app).filter(|row| !row.volumes.is_empty());
        let row = row.ok_or_else(|| Rejected::not_found(format!("{app} has no volumes; see `pontoon volume list`")))?;
        let why = match self.host(&row.host).filter(|host| host.state == HostState::Up) {
            Some(host) if host.facts.privileged => return Ok(row),
            Some(_) => "whose agent cannot copy them; upgrade it, and run it as root".into(),
            None => recovery::advice(self, app).within(|step| format!("which is down; if it does not return, {step}")),
        };
        Err(Rejected::conflict(why.within(|why| format!("the volumes of {app} are on {}, {why}", row.host))))
    }

    fn check_snapshot(
        &self,
        app: &AppName,
        source: &AppName,
        number: u32,
        until: Option<RecoveryTarget>,
    ) -> Result<(), Rejected> {
        let snapshot = self.copies_of(source).and_then(|copies| copies.snapshot(number)).ok_or_else(|| {
            Rejected::not_found(format!(
                "{source} has no snapshot {number}; `pontoon volume show --app {source}` lists them"
            ))
        })?;
        self.check_within_reach(source, snapshot)?;
        if snapshot.is_missing() {
            return Err(Rejected::conflict(format!(
                "snapshot {number} of {source} is missing from {}; choose another. `pontoon status` says what to do \
                 if its files are back",
                snapshot.location.place.describe()
            )));
        }
        if source != app {
            let files = if snapshot.dump_of.is_none() { &snapshot.volumes } else { &BTreeSet::new() };
            self.check_mounts(app, files)?;
        }
        if until == Some(RecoveryTarget::Latest) && self.serial_of(&snapshot.location.place).is_newer {
            return Err(Rejected::conflict(format!(
                "this cluster has gone back in time, and does not know the latest commits of {source}; `pontoon \
                 status` says how to get them"
            )));
        }
        until.map_or(Ok(()), |target| self.check_target(source, snapshot, target))?;
        self.check_not_standby(app)?;
        let service = self.live_release(app).and_then(|release| release.settings.service.as_ref());
        match &snapshot.dump_of {
            Some(kind) if service.is_none_or(|service| service.kind != *kind) => Err(Rejected::conflict(format!(
                "snapshot {number} is a dump, which only a {kind} service can load; run `pontoon db create {kind} {app}` first"
            ))),
            Some(_) if snapshot.base.is_some() && !wal_archive::has_base_backups(self, app) => {
                Err(Rejected::conflict(format!(
                    "snapshot {number} is a base backup, which this version of {app} cannot load; run `pontoon db update {app}` first"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Whether `app` has a use for these volumes of another app.
    pub(super) fn check_mounts(&self, app: &AppName, volumes: &BTreeSet<String>) -> Result<(), Rejected> {
        let apps = self.apps_of_owner(app);
        apps.iter().try_for_each(|app| self.app_or_reject(app).map(drop))?;
        let is_new = apps.iter().all(|app| self.live_release(app).is_none());
        let Some(name) = volumes.iter().find(|name| !is_new && !self.mounts_volume(app, name)) else { return Ok(()) };
        Err(Rejected::conflict(format!(
            "the snapshot has the volume {name}, which {app} does not use. If {app} has written such files too, run \
             `pontoon volume adopt --app {app}`. Otherwise add it to [volumes] in its pontoon.toml, at the path that \
             it had. For loose-files that is /.pontoon/files"
        )))
    }

    pub(super) fn check_not_standby(&self, app: &AppName) -> Result<(), Rejected> {
        let Some(primary) = self.primary_of(app) else { return Ok(()) };
        Err(Rejected::conflict(format!("{app} is a standby and gets its data from {primary}; restore that instead")))
    }

    pub(crate) fn advance_volume_task(
        &mut self,
        AdvanceVolumeTask { app, attempt, step }: &AdvanceVolumeTask,
    ) -> Outcome {
        let task = self.volume_task(app).filter(|task| task.attempt == *attempt).cloned();
        let task =
            task.ok_or_else(|| Rejected::conflict(format!("this task of {app} has finished or was restarted")))?;
        match step {
            TaskStep::Begin => {
                self.discard_attempt(app);
                let attempt = self.header.index;
                self.change_task(app, |task| task.attempt = attempt);
            }
            TaskStep::Reserve(locations) => self.change_task(app, |task| task.scratch.extend(locations.clone())),
            TaskStep::Halt => {
                self.check_same_primary(app, &task.action)?;
                self.halt(app);
            }
            TaskStep::Found(hosts) => self.note_found(adoption_in(&task)?, hosts),
            TaskStep::AddVolumes => self.add_adopted_volumes(adoption_in(&task)?)?,
            TaskStep::Adopted(hosts) => self.finish_adoption(adoption_in(&task)?, hosts),
            TaskStep::Mirrored => {
                self.check_halted(app, &task)?;
                self.set_default_mirror(app, protection::failover(self, app).is_some());
                self.end_volume_task(app, None);
            }
            TaskStep::Rehearsed(rehearsal) => {
                self.note_task_result(app, task.id, StepResult::Rehearsed(*rehearsal));
                self.end_volume_task(app, None);
            }
            TaskStep::Load(host) => return self.start_loader(app, host, &task.action),
            TaskStep::Stored(snapshot) | TaskStep::StoredWithSerial { snapshot, .. } => {
                if let TaskStep::StoredWithSerial { folders, serial, .. } = step {
                    self.record_copy(app, folders, LastCopy::at(*serial, CopyKind::Snapshot));
                }
                self.note_task_result(app, task.id, StepResult::Snapshot(self.next_snapshot_number(app)));
                self.keep_snapshot(app, &task, snapshot);
            }
            TaskStep::Copied(names) => self.switch_volumes(app, &task, names)?,
            TaskStep::Promoted => self.fail_over(app, &task)?,
            TaskStep::Fail(why) => self.end_volume_task(app, Some(why.clone())),
            TaskStep::Create(repository) => self.create_repository(app, repository)?,
            TaskStep::CaughtUp => {
                self.check_halted(app, &task)?;
                self.change_task(app, |task| {
                    if let VolumeAction::UseReplica { synced_at, .. } = &mut task.action {
                        *synced_at = None;
                    }
                });
            }
        }
        Ok(Reply::Done)
    }

    pub(super) fn change_task(&mut self, app: &AppName, change: impl FnOnce(&mut VolumeTask)) {
        self.change_copies(app, |copies| {
            if let Some(task) = &mut copies.task {
                change(task);
            }
        });
    }

    pub(crate) fn halt(&mut self, app: &AppName) {
        self.change_task(app, |task| task.halted = true);
        if let Some(adoption) = self.volume_task(app).and_then(|task| adoption_in(task).ok()).cloned() {
            self.halt_for_adoption(&adoption.app);
            // Only then may it replace a file that others have open.
            if adoption.prefer.is_none() {
                return;
            }
        }
        let fails_over =
            self.volume_task(app).is_some_and(|task| matches!(task.action, VolumeAction::UseReplica { .. }));
        let restarts = self.volume_task(app).is_some_and(|task| task.action == VolumeAction::Mirror);
        // A group stops as one.
        let servos = self.apps_of_owner(app).into_iter().flat_map(|app| self.servos_of(app));
        let stopping = servos.filter(|servo| self.uses_volumes(servo) || is_at_home(self, servo));
        for servo in stopping.cloned().collect::<Vec<_>>() {
            if restarts && servo.one_off.is_none() && servo.status.is_up() {
                self.change_files(&servo.app, |files| files.is_restarting = true);
            }
            // A drain would wait a minute for the balancer of the lost site.
            match servo.one_off.is_some() || fails_over && self.host_is(&servo.host, HostState::Lost) {
                true => self.stop_servo_now(&servo),
                false => drop(self.drain_servo(servo.id, servo.version)),
            }
        }
    }

    fn check_halted(&self, app: &AppName, task: &VolumeTask) -> Result<(), Rejected> {
        match task.halted && self.volume_users(app).next().is_none() {
            true => Ok(()),
            false => Err(Rejected::conflict(format!("servos of {app} still use its volumes"))),
        }
    }

    fn start_loader(&mut self, name: &AppName, host: &HostName, action: &VolumeAction) -> Outcome {
        let live = self.app_or_reject(name)?.live.ok_or_else(|| nothing_live(name))?;
        let command = match action {
            VolumeAction::Upgrade { is_rehearsal: true, .. } => Some("bash upgrade.sh rehearse".to_owned()),
            VolumeAction::Upgrade { .. } => Some("bash upgrade.sh upgrade".to_owned()),
            _ => self.service(name).and_then(|service| service.restore.clone()),
        };
        let command =
            command.ok_or_else(|| Rejected::conflict(format!("{name} has no restore command under [service]")))?;
        let (process, size) = (ProcessName::restore(), volumes::loader_size(self, name));
        let want =
            Want { app: name, process: &process, deployment: live.deployment, size, site: None, runs_on: RunsOn::Any };
        let fitting = self.host(host).filter(|host| placement::lending::fits_or_lends(self, host, &want));
        let host = fitting.cloned().ok_or_else(|| {
            Rejected::conflict(format!(
                "{host} has no room for a servo with {} that loads the data; free some memory with `pontoon scale`, \
                 or choose another host",
                size.memory
            ))
        })?;
        let servo = self.add_servo(&want, &host, live.release, Some(command.into()));
        self.change_task(name, |task| task.loader = Some(servo));
        Ok(Reply::Servo(servo))
    }

    fn switch_volumes(&mut self, app: &AppName, task: &VolumeTask, names: &BTreeSet<String>) -> Result<(), Rejected> {
        self.check_halted(app, task)?;
        let (old, now) = (self.volumes_of(app).cloned(), self.header.time);
        let (former_version, postgres) = (self.version_to_record(app), self.version_after(app, &task.action));
        let (mut generation, replica) = (task.attempt, volume_replica::current(self, app).cloned());
        let (to, why, delete_at) = match (&task.action, &replica, &old) {
            (VolumeAction::Move { to: Some(to) }, _, Some(old)) if old.volumes.keys().eq(names) => {
                (to, format!("it moved to {to}"), Some(now.plus(KEPT_AFTER_MOVE)))
            }
            (VolumeAction::Restore { snapshot, to: Some(to), .. }, ..) => {
                self.begin_new_history(app);
                (to, format!("snapshot {snapshot} replaced it"), None)
            }
            (VolumeAction::Upgrade { version, is_rehearsal: false, .. }, _, Some(old)) if postgres.is_some() => {
                self.check_same_primary(app, &task.action)?;
                self.begin_new_history(app);
                (&old.host, format!("PostgreSQL {version} replaced it"), None)
            }
            (VolumeAction::UseReplica { .. }, Some(replica), _) if replica.synced_at.is_none() => {
                return Err(Rejected::conflict(format!("the replica on {} has gone back in time", replica.host)));
            }
            (VolumeAction::UseReplica { how, synced_at }, Some(replica), _) if replica.of.keys().eq(names) => {
                generation = replica.generation;
                self.change_copies(app, |copies| copies.replica = None);
                match synced_at {
                    None if *how != Takeover::Planned && replica.is_lossless() => {
                        // The archive of WAL may have commits that nobody was told of.
                        self.begin_new_history(app);
                        self.expire_earlier_failovers(app);
                        let why = format!("the replica on {} {TOOK_OVER_WHOLE}", replica.host);
                        (&replica.host, why, Some(now.plus(KEPT_AFTER_MOVE)))
                    }
                    None => (&replica.host, format!("it moved to {}", replica.host), Some(now.plus(KEPT_AFTER_MOVE))),
                    Some(_) => {
                        self.begin_new_history(app);
                        (
                            &replica.host,
                            format!("it is newer than the replica on {}, which took over", replica.host),
                            None,
                        )
                    }
                }
            }
            (VolumeAction::Import { volume, generation: uploaded }, _, Some(old)) if names.iter().eq([volume]) => {
                let location = self.uploaded(app, volume, *uploaded)?;
                generation = *uploaded;
                self.change_copies(app, |copies| copies.leftovers.retain(|leftover| leftover.location != location));
                self.begin_new_history(app);
                (&old.host, "an import replaced it".to_owned(), None)
            }
            _ => {
                return Err(Rejected::conflict(format!(
                    "the volumes of {app} changed while they were copied; try again"
                )));
            }
        };
        self.dissolve_members(app, &why);
        let moves = old.as_ref().is_some_and(|row| row.host != *to);
        // The copies of the others are deleted with the attempt.
        let names = if moves || task.only.is_empty() { names } else { &(names & &task.only) };
        let lacks_after = match task.action {
            VolumeAction::Restore { .. } => {
                self.keep_replica(app, older_volumes::time_of_copy(self, app, &task.action))
            }
            VolumeAction::UseReplica { synced_at, .. } => synced_at,
            _ => None,
        };
        let known = self.copies_of(app).map_or(0, |copies| copies.leftovers.len());
        let were_older = self.older_volumes(app).is_some();
        self.set_aside(app, |name| moves || names.contains(name), &why, delete_at);
        if let Some(old) = &old
            && delete_at.is_none()
            && !self.predates_step_results()
        {
            self.number_replaced(old, task, former_version);
        }
        if were_older {
            let time = older_volumes::time_of_copy(self, app, &task.action);
            self.change_copies(app, |copies| {
                for old in &mut copies.leftovers[known..] {
                    (old.why, old.replaced_by_copy_of) = ("it had gone back in time".to_owned(), time);
                }
            });
        } else if lacks_after.is_some() {
            self.note_writes_after(app, known, lacks_after);
        } else if let VolumeAction::Restore { snapshot, from: None, .. } = task.action {
            self.note_writes_brought_back(app, snapshot, known);
        }
        let mut volumes = self.volumes_of(app).map(|row| row.volumes.clone()).unwrap_or_default();
        for name in names {
            let former = old.as_ref().and_then(|row| row.volumes.get(name));
            let (created_at, adopted) = former.map_or((now, None), |one| (one.created_at, one.adopted.clone()));
            let filled_at = self.filled_at(app, &task.action, former);
            let volume = Volume { created_at, generation, has_files: true, postgres, adopted, filled_at };
            volumes.insert(name.clone(), volume);
        }
        let row = VolumesRow { app: app.clone(), host: to.clone(), volumes };
        let used: Vec<Location> = row.folders().into_values().map(|folder| Location::on(to, folder)).collect();
        self.put_volumes(app, Some(row));
        if let Some(project) = self.group_named(app).map(|project| project.name.clone()) {
            self.move_group(&project, to);
        }
        // A cluster that is restored from an older backup would use the old folders. Fails only if there is no backup target.
        let _ = self.ask_backup();
        self.change_task(app, |task| task.scratch.retain(|location| !used.contains(location)));
        self.end_volume_task(app, None);
        Ok(())
    }

    /// Otherwise a site that fails again and again would fill the disks with files that the app has too.
    fn expire_earlier_failovers(&mut self, app: &AppName) {
        let now = self.header.time;
        self.change_copies(app, |copies| {
            for earlier in copies.leftovers.iter_mut().filter(|one| one.why.ends_with(TOOK_OVER_WHOLE)) {
                earlier.delete_at = earlier.delete_at.map(|at| at.min(now));
            }
        });
    }

    /// [`Volume::filled_at`] after a task that replaces the folder of `former`.
    fn filled_at(&self, app: &AppName, action: &VolumeAction, former: Option<&Volume>) -> Option<Timestamp> {
        if self.feature_level() < STORED_STATE {
            return None;
        }
        // A rescue would add the WAL of the former history to a base backup.
        let last = self.copies_of(app).and_then(|copies| copies.snapshots.last()).filter(|last| last.base.is_none());
        match action {
            VolumeAction::Restore { snapshot, from: None, .. } if last.is_some_and(|last| last.number == *snapshot) => {
                None
            }
            VolumeAction::Restore { .. } | VolumeAction::Import { .. } | VolumeAction::Upgrade { .. } => {
                Some(self.header.time)
            }
            _ => former?.filled_at,
        }
    }

    /// After a dump was loaded into a running service. Archived WAL has that within a minute.
    pub(crate) fn note_imported(&mut self, service: &AppName) {
        let has_wal = wal_archive::has_base_backups(self, service);
        let Some(row) = self.volumes_of(service).filter(|_| !has_wal && self.feature_level() >= STORED_STATE) else {
            return;
        };
        let mut row = VolumesRow::clone(row);
        row.volumes.values_mut().for_each(|volume| volume.filled_at = Some(self.header.time));
        self.put_volumes(service, Some(row));
    }

    /// The links keep their names, so attached apps need no new variables. The old primary stays stopped.
    fn fail_over(&mut self, name: &AppName, task: &VolumeTask) -> Result<(), Rejected> {
        self.check_halted(name, task)?;
        let (mut app, standby) = (self.app_or_reject(name)?, self.standby_or_reject(name)?);
        for process in self.live_release(name).into_iter().flat_map(|release| release.processes.keys()) {
            app.scale.insert(process.clone(), Scale { count: Count::default(), ..app.scale_of(process) });
        }
        self.put_app(app);
        if self.feature_level() >= LOCKS_FOLLOW_DATA {
            self.pass_lock_on(name, &standby);
        }
        self.redirect_links(name, Some(&standby));
        self.end_volume_task(name, None);
        Ok(())
    }

    fn discard_attempt(&mut self, app: &AppName) {
        let Some(task) = self.volume_task(app).cloned() else { return };
        if let Some(loader) = task.loader.and_then(|id| self.servo(id)) {
            self.put_servo(Servo { desired: Desired::Stop, ..Servo::clone(loader) });
        }
        for location in task.scratch {
            self.add_leftover(app, location, "temporary files", Some(self.header.time));
        }
        self.change_task(app, |task| (task.scratch, task.loader) = (Vec::new(), None));
    }

    /// Does nothing if the app has no task.
    pub(crate) fn end_volume_task(&mut self, app: &AppName, error: Option<String>) {
        let Some(VolumeTask { id, action, .. }) = self.volume_task(app).cloned() else { return };
        self.discard_attempt(app);
        let ended = EndedTask { id, action, at: self.header.time, error: error.map(Into::into) };
        self.change_copies(app, |copies| {
            copies.task = None;
            copies.ended.push(ended);
            copies.ended.drain(..copies.ended.len().saturating_sub(KEPT_TASKS));
        });
    }
}

fn adoption_in(task: &VolumeTask) -> Result<&pontoon_model::Adoption, Rejected> {
    match &task.action {
        VolumeAction::Adopt(adoption) => Ok(adoption),
        _ => Err(Rejected::invalid("this step belongs to an adoption")),
    }
}

fn busy(app: &AppName, task: &VolumeTask) -> Rejected {
    Rejected::conflict(format!("{app} is busy {}; wait, or run `pontoon volume cancel --app {app}`", task.action))
}
