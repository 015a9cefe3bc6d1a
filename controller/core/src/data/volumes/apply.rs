//! Volumes. Each app or group has all of its volumes on one host: that of the first servo that uses one.

use std::path::Path;

use pontoon_model::{
    AppName, Desired, HostName, HostState, Leftover, Location, ReleaseNumber, ReleaseSettings, Servo, Timestamp,
    Volume, VolumeSettings, VolumesRow,
};

use crate::data::commands::{ForgetLeftover, PlaceVolumes, PruneVolumes, RemoveVolume};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    /// Makes the volumes that a servo of `release` is the first to use.
    pub(crate) fn claim_volumes(&mut self, app: &AppName, release: ReleaseNumber, host: &HostName) {
        let Some(release) = self.release(app, release).filter(|row| !row.settings.volumes.is_empty()).cloned() else {
            return;
        };
        let app = &self.data_owner(app).clone();
        let are_new = self.volumes_of(app).is_none_or(|row| row.volumes.is_empty());
        // The agent starts the server of a service only when the last one has ended.
        let is_replaced = |servo: &Servo| release.settings.service.is_some() && servo.desired == Desired::Stop;
        let are_unused = are_new || self.volume_users(app).all(|servo| servo.host != *host || is_replaced(servo));
        let new = || VolumesRow { app: app.clone(), host: host.clone(), volumes: Default::default() };
        let mut row = self.volumes.get(app).map_or_else(new, |row| VolumesRow::clone(row));
        let (known, generation, created_at) = (row.volumes.len(), self.header.index, self.header.time);
        for name in release.settings.volumes.keys() {
            row.volumes.entry(name.clone()).or_insert(Volume {
                created_at,
                generation,
                has_files: false,
                postgres: None,
                adopted: None,
                filled_at: None,
            });
        }
        if row.volumes.len() > known {
            self.replace_volumes(app, Some(row));
        }
        self.choose_mirror(app, &release, are_unused);
        let is_default = release.settings.replica.is_none() && crate::data::volume_replica::is_default(self, app);
        if !crate::placement::is_automatic(&release) && !is_default {
            self.unfence(app);
        }
    }

    /// Refuses settings that put a new, empty volume in the place of one with files, as after a change of its name.
    pub(crate) fn check_not_renamed(&self, app: &AppName, settings: &ReleaseSettings) -> Result<(), Rejected> {
        let owner = self.data_owner(app);
        let Some((live, row)) = self.live_release(app).zip(self.volumes_of(owner)) else { return Ok(()) };
        let is_left = |name: &String| {
            let is_carried = live.settings.adopted.contains_key(name);
            !is_carried
                && !settings.volumes.contains_key(name)
                && row.volumes.get(name).is_some_and(|one| one.has_files)
        };
        // In a group, another service may have taken over what this one no longer mounts.
        let releases = self.releases(app).filter(|release| owner == app || release.number == live.number);
        let mounted = releases.flat_map(|release| &release.settings.volumes);
        for (old, VolumeSettings { path, .. }) in mounted.filter(|(name, _)| is_left(name)) {
            let mut new = settings.volumes.iter().filter(|(name, _)| !row.volumes.contains_key(*name));
            if let Some((new, _)) = new.find(|(_, volume)| volume.path == *path) {
                return Err(Rejected::conflict(format!(
                    "{path} would be the new, empty volume {new}, but the files of {app} are in the volume {old}; give it the name {old} \
                     again. To start empty on purpose, scale {app} to 0, wait until it has stopped, and run `pontoon volume remove {old} --app {owner}` first"
                )));
            }
        }
        Ok(())
    }

    /// Refuses settings that mount a new volume inside one with files. It would hide those at its path.
    pub(crate) fn check_not_nested(&self, app: &AppName, settings: &ReleaseSettings) -> Result<(), Rejected> {
        let Some((live, row)) = self.live_release(app).zip(self.volumes_of(self.data_owner(app))) else {
            return Ok(());
        };
        let stays = |name: &String| live.settings.adopted.contains_key(name) || settings.volumes.contains_key(name);
        let has_files = |name: &String| row.volumes.get(name).is_some_and(|volume| volume.has_files);
        let outer = Vec::from_iter(live.settings.volumes.iter().filter(|(name, _)| stays(name) && has_files(name)));
        let new = settings.volumes.iter().filter(|(name, _)| !row.volumes.contains_key(*name));
        for (new, VolumeSettings { path, .. }) in new.filter(|(_, volume)| !live.settings.has_mount_at(&volume.path)) {
            if let Some((old, around)) = outer.iter().rfind(|(_, one)| Path::new(path).starts_with(&one.path)) {
                return Err(Rejected::conflict(format!(
                    "{path} is in the volume {old} at {} already, and the new, empty volume {new} would hide the files \
                     that {app} has there; leave {new} out, or give it a path outside {}",
                    around.path, around.path
                )));
            }
        }
        Ok(())
    }

    /// Records that the volumes of a running servo exist.
    pub(crate) fn note_mounted(&mut self, servo: &Servo) {
        let row = self.volumes_of(self.data_owner(&servo.app));
        let Some(row) = row.filter(|row| row.host == servo.host && !Self::is_loader(servo)) else { return };
        let (mut row, release) = (VolumesRow::clone(row), self.release(&servo.app, servo.release));
        for (name, volume) in &mut row.volumes {
            volume.has_files |= release.is_some_and(|release| release.settings.volumes.contains_key(name));
        }
        self.volumes.insert(row.app.clone(), row.into());
    }

    pub(crate) fn place_volumes(&mut self, PlaceVolumes { app, host }: &PlaceVolumes) -> Outcome {
        self.app_or_reject(app)?;
        if let Some(row) = self.volumes_of(app) {
            return Err(Rejected::conflict(format!(
                "{app} already has volumes on {}; use `pontoon volume move`",
                row.host
            )));
        }
        self.put_volumes(app, Some(VolumesRow { app: app.clone(), host: host.clone(), volumes: Default::default() }));
        Ok(Reply::Done)
    }

    pub(crate) fn remove_volume(&mut self, command: &RemoveVolume) -> Outcome {
        let RemoveVolume { app, volume } = command;
        self.check_unprotected(app)?;
        self.volumes.get(app).filter(|row| row.volumes.contains_key(volume)).ok_or_else(|| {
            Rejected::not_found(format!("{app} has no volume {volume}; `pontoon volume list` lists the volumes"))
        })?;
        let is_disowned = self.disown_volume(app, volume)?;
        let uses = |settings: &ReleaseSettings| !is_disowned && settings.volumes.contains_key(volume);
        let user = self.volume_users(app).find(|servo| {
            let release = self.release(&servo.app, servo.release);
            release.is_some_and(|row| uses(&row.settings)) && !self.host_is(&servo.host, HostState::Lost)
        });
        if let Some(servo) = user {
            return Err(Rejected::conflict(format!(
                "servo {} uses {volume}; scale {} of {} to 0 first, or deploy a release without the volume",
                servo.id, servo.process, servo.app
            )));
        }
        self.make_idle(app)?;
        self.dissolve_members(app, "it was removed");
        let lacks_after = self.keep_replica(app, None);
        let known = self.copies_of(app).map_or(0, |copies| copies.leftovers.len());
        self.set_aside(app, |name| name == volume, "it was removed", None);
        self.note_writes_after(app, known, lacks_after);
        self.begin_new_history(app);
        Ok(Reply::Done)
    }

    /// For an app that is being destroyed. Its volumes wait for the next app of this name, but a new service starts empty.
    pub(crate) fn release_volumes(&mut self, app: &AppName) {
        self.end_volume_task(app, Some("the app was destroyed".into()));
        self.record_last_setup(app);
        self.dissolve_members(app, "the service was destroyed");
        self.remove_replication(app);
        let is_service = self.service(app).is_some();
        self.set_aside(app, |_| is_service, "the service was destroyed", None);
        self.begin_new_history(app);
    }

    /// Turns volumes into leftovers.
    pub(crate) fn set_aside(
        &mut self,
        app: &AppName,
        which: impl Fn(&str) -> bool,
        why: &str,
        delete_at: Option<Timestamp>,
    ) {
        let Some(mut row) = self.volumes_of(app).map(|row| VolumesRow::clone(row)) else { return };
        for (_, folder) in row.folders().into_iter().filter(|(name, _)| which(name)) {
            self.add_leftover(app, Location::on(&row.host, folder), why, delete_at);
        }
        row.volumes.retain(|name, _| !which(name));
        self.put_volumes(app, Some(row).filter(|row| !row.volumes.is_empty()));
    }

    pub(crate) fn add_leftover(&mut self, app: &AppName, location: Location, why: &str, delete_at: Option<Timestamp>) {
        let leftover = Leftover::new(location, self.header.time, why, delete_at);
        self.change_copies(app, |copies| copies.leftovers.push(leftover));
    }

    pub(crate) fn prune_volumes(&mut self, PruneVolumes { app, snapshots }: &PruneVolumes) -> Outcome {
        if *snapshots {
            self.check_unprotected(app)?;
            self.make_idle(app)?;
            self.delete_snapshots(app, |_| true);
        }
        self.expire_leftovers(app);
        Ok(Reply::Done)
    }

    pub(crate) fn expire_leftovers(&mut self, app: &AppName) {
        let now = self.header.time;
        self.change_copies(app, |copies| {
            copies.leftovers.iter_mut().for_each(|leftover| leftover.delete_at = Some(now))
        });
    }

    pub(crate) fn forget_leftover(&mut self, ForgetLeftover { app, location }: &ForgetLeftover) -> Outcome {
        self.change_copies(app, |copies| copies.leftovers.retain(|leftover| leftover.location != *location));
        Ok(Reply::Done)
    }
}
