//! Adopted volumes belong to the app's present: the live release has them, and passes them to the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use pontoon_model::{
    AdoptedVolume, App, AppName, Count, Deployment, HostName, Release, ReleaseNumber, ReleaseSettings, VolumeSettings,
    VolumesRow, Written,
};

use super::FINDING;
use crate::outcome::Rejected;
use crate::state::State;

const LOOSE_FILES: &str = "loose-files";
/// Of one volume. They are named in messages, and become disposable when it is removed.
const MOST_PATHS: usize = 20;

/// Whether the deployment mounts a volume where the live servos have none, and may have written.
pub(super) fn adds_volume(state: &State, deployment: &Deployment) -> bool {
    let next = state.release(&deployment.app, deployment.release);
    let Some((live, next)) = state.live_release(&deployment.app).zip(next) else { return false };
    live.settings.service.is_none() && next.settings.volumes.values().any(|new| !live.settings.has_mount_at(&new.path))
}

/// Takes out the adopted volumes that `is_gone` names.
pub(crate) fn forget(settings: &mut ReleaseSettings, is_gone: impl Fn(&String) -> bool) {
    for (name, _) in settings.adopted.extract_if(.., |name, _| is_gone(name)) {
        settings.volumes.remove(&name);
        if settings.volumes.is_empty() {
            settings.in_place = None;
        }
    }
}

/// A volume that `next` names itself is an ordinary one from then on. A new one at the same path is the adopted one.
fn carry(live: &ReleaseSettings, next: &mut ReleaseSettings, row: Option<&VolumesRow>) {
    let exists = |name: &String| row.is_some_and(|row| row.volumes.contains_key(name));
    forget(next, |name| !exists(name));
    for (name, paths) in &live.adopted {
        let is_declared = next.volumes.contains_key(name) && !next.adopted.contains_key(name);
        let Some(volume) = live.volumes.get(name).filter(|_| !is_declared) else { continue };
        let renamed = next.volumes.extract_if(.., |other, new| new.path == volume.path && !exists(other)).next();
        next.volumes.insert(name.clone(), renamed.map_or_else(|| volume.clone(), |(_, renamed)| renamed));
        next.adopted.insert(name.clone(), paths.clone());
        next.in_place = Some(true);
    }
}

/// The volumes that a removed app of this name had adopted.
fn of_former_app(row: &VolumesRow, app: &AppName) -> ReleaseSettings {
    let mut settings = ReleaseSettings::default();
    let all = row.volumes.iter().filter_map(|(name, volume)| Some((name, volume.adopted.as_ref()?)));
    for (name, adopted) in all.filter(|(_, adopted)| adopted.app == *app) {
        add(&mut settings, name, adopted.mount.clone());
        settings.adopted.insert(name.clone(), adopted.paths.clone());
    }
    settings
}

impl State {
    /// For an app that is being removed. No source names its adopted volumes, so the next app would not mount them.
    pub(crate) fn record_adopted(&mut self, app: &AppName) {
        let owner = self.data_owner(app).clone();
        let Some((live, row)) = self.live_release(app).zip(self.volumes_of(&owner)) else { return };
        let mut changed = VolumesRow::clone(row);
        for (name, volume) in &mut changed.volumes {
            let known = live.settings.volumes.get(name).cloned().zip(live.settings.adopted.get(name).cloned());
            let of_other = volume.adopted.take().filter(|adopted| adopted.app != *app);
            volume.adopted = known.map(|(mount, paths)| AdoptedVolume { app: app.clone(), mount, paths }).or(of_other);
        }
        if changed != **row {
            self.put_volumes(&owner, Some(changed));
        }
    }

    /// Gives a release that is about to be deployed the adopted volumes of the live one.
    pub(crate) fn carry_adopted(&mut self, app: &AppName, number: ReleaseNumber) {
        let Some(next) = self.release(app, number) else { return };
        let row = self.volumes_of(self.data_owner(app)).map(|row| &**row);
        let inherited = row.map(|row| of_former_app(row, app)).unwrap_or_default();
        let live = self.live_release(app).map_or(&inherited, |live| &live.settings);
        if live.adopted.is_empty() && next.settings.adopted.is_empty() {
            return;
        }
        let mut settings = next.settings.clone();
        carry(live, &mut settings, row);
        if settings != next.settings {
            self.put_release(Release { settings, ..Release::clone(next) });
        }
    }

    /// Refuses settings that would hide an adopted volume, or show its files at another path.
    pub(crate) fn check_adopted(&self, app: &AppName, settings: &ReleaseSettings) -> Result<(), Rejected> {
        let Some(live) = self.live_release(app).map(|live| &live.settings) else { return Ok(()) };
        let (owner, row) = (self.data_owner(app), self.volumes_of(self.data_owner(app)));
        let adopted = live.volumes.iter().filter(|(name, _)| live.adopted.contains_key(*name));
        for (name, VolumeSettings { path, .. }) in adopted {
            let at_path = settings.volumes.iter().find(|(_, volume)| volume.path == *path).map(|(name, _)| name);
            let is_new = |other: &String| owner == app && row.is_none_or(|row| !row.volumes.contains_key(other));
            let is_hidden = settings.has_mount_at(path) && !at_path.is_some_and(|other| other == name || is_new(other));
            let is_moved = settings.volumes.get(name).is_some_and(|volume| volume.path != *path);
            if is_hidden || is_moved {
                return Err(Rejected::conflict(format!(
                    "the files that {app} has written to {path} are in the volume {name}; give that name to the volume \
                     at this path, and to no other. To do without the files, run `pontoon volume remove {name} --app \
                     {owner}` first"
                )));
            }
        }
        Ok(())
    }

    /// Refuses further servos while the app has a loose file that they cannot share.
    pub(crate) fn check_may_grow(&self, app: &AppName) -> Result<(), Rejected> {
        let Some(settings) = self.live_release(app).map(|live| &live.settings) else { return Ok(()) };
        check_shareable(&self.app_or_reject(app)?, settings.loose_paths())
    }

    /// The same for the files that its only servo has written, which a second one would make it adopt.
    pub fn check_may_share<'a>(&self, app: &App, written: impl Iterator<Item = &'a Written>) -> Result<(), Rejected> {
        let loose = written.filter(|place| place.is_loose && super::is_automatic(self, app));
        check_shareable(app, loose.map(|place| &place.path))
    }

    /// An app gets further servos once a loose file has moved to a volume. Code from before that uses the old path.
    pub(crate) fn check_rollback_shares(&self, app: &App, to: &Release) -> Result<(), Rejected> {
        let (name, has_several) = (&app.name, app.scale.values().any(|scale| scale.count.total() > 1));
        let Some(live) = self.live_release(name).filter(|_| has_several).map(|live| &live.settings) else {
            return Ok(());
        };
        let is_newer =
            |volume: &String| !live.adopted.contains_key(volume) && !to.settings.volumes.contains_key(volume);
        let moved = live.loose_paths().find(|path| !is_database(path));
        let Some(path) = moved.filter(|_| live.volumes.keys().any(is_newer)) else { return Ok(()) };
        Err(Rejected::conflict(format!(
            "{} lacks a volume of the live release, so it may use {path} again, which several servos cannot \
             share. First run `pontoon scale 1 --app {name}` and `pontoon finding restore {FINDING}{path} --app \
             {name}`. That file lacks what was written to its copy in the volume",
            to.number
        )))
    }

    /// Takes back the scale that an adoption was due for, if its files turn out to rule that out.
    pub(super) fn keep_single(&mut self, name: &AppName) {
        let is_growing = |app: &&Arc<App>| super::is_automatic(self, app) && self.check_may_grow(name).is_err();
        let Some(mut app) = self.app(name).filter(is_growing).map(|app| App::clone(app)) else { return };
        for scale in app.scale.values_mut().filter(|scale| scale.count.total() > 1) {
            scale.count = Count::anywhere(1);
        }
        self.put_app(app);
    }

    /// Adds the volumes for these places to the live release, and to the one that is being deployed.
    pub(super) fn mount_places(&mut self, app: &App, places: &[Written], host: &HostName) -> Result<(), Rejected> {
        let Some(mut live) = self.live_release(&app.name).map(|live| Release::clone(live)) else { return Ok(()) };
        let deployment = app.deployment.and_then(|id| self.deployment(id)).cloned();
        let next = deployment.as_ref().and_then(|row| self.release(&app.name, row.release));
        let declared = next.map(|next| next.settings.volumes.clone()).unwrap_or_default();
        let mut places = Vec::from_iter(places);
        places.sort_by_key(|place| (place.is_loose, &place.path));
        let mut adopted = BTreeMap::<String, BTreeSet<String>>::new();
        for place in places {
            let settings = &mut live.settings;
            let is_around = |volume: &VolumeSettings| place.is_below(&volume.path);
            let is_inside = |volume: &VolumeSettings| Path::new(&volume.path).starts_with(&place.path);
            for (name, volume) in declared.iter().filter(|(_, volume)| is_around(volume) || is_inside(volume)) {
                if !settings.volumes.contains_key(name) && !settings.has_mount_at(&volume.path) {
                    add(settings, name, volume.clone());
                    settings.adopted.entry(name.clone()).or_default().insert(volume.path.clone());
                }
            }
            if settings.volumes.values().any(is_around) {
                continue;
            }
            let (name, volume) = self.volume_for(app, place, settings, &declared)?;
            add(settings, &name, volume);
            let paths = settings.adopted.entry(name.clone()).or_default();
            if paths.len() < MOST_PATHS && paths.insert(place.path.clone()) {
                adopted.entry(name).or_default().insert(place.path.clone());
            }
        }
        let number = live.number;
        self.put_release(live);
        self.claim_volumes(&app.name, number, host);
        let Some(mut deployment) = deployment.map(|row| Deployment::clone(&row)) else { return Ok(()) };
        self.carry_adopted(&app.name, deployment.release);
        adopted.into_iter().for_each(|(name, paths)| deployment.adopted.entry(name).or_default().extend(paths));
        self.put_deployment(deployment);
        Ok(())
    }

    /// A folder gets a volume of its own while there is room for one besides that of the loose files.
    fn volume_for(
        &self,
        app: &App,
        place: &Written,
        settings: &ReleaseSettings,
        declared: &BTreeMap<String, VolumeSettings>,
    ) -> Result<(String, VolumeSettings), Rejected> {
        let (own, count) = (volume_at(&place.path), settings.volumes.len());
        let can_be_volume = !place.is_loose && own.check("a").is_ok() && !settings.has_mount_at(&place.path);
        let (volume, word) = match can_be_volume && count + 1 < VolumeSettings::MOST {
            true => (own, place.path.as_str()),
            false => (volume_at(Written::LOOSE_FILES), LOOSE_FILES),
        };
        if let Some((name, _)) = settings.volumes.iter().find(|(_, known)| known.path == volume.path) {
            return Ok((name.clone(), volume));
        }
        if count >= VolumeSettings::MOST {
            return Err(Rejected::conflict(format!("it has {count} volumes, which is the limit; remove one")));
        }
        let (owner, word) = (self.data_owner(&app.name), VolumeSettings::name_for(word));
        let is_free = |name: &String| {
            let is_stored = self.volumes_of(owner).is_some_and(|row| row.volumes.contains_key(name));
            volume.check(name).is_ok()
                && !is_stored
                && !settings.volumes.contains_key(name)
                && !declared.contains_key(name)
        };
        // The volumes of a group have one list of names.
        let first = if *owner == app.name { word } else { VolumeSettings::anonymous_name(app.name.as_str(), &word) };
        let numbered = (2..).map(|number| VolumeSettings::name_for(&format!("{first} {number}")));
        let name = std::iter::once(first.clone()).chain(numbered).find(is_free).unwrap_or_default();
        Ok((name, volume))
    }

    /// Undoes an adoption: the app is restarted without the volume, and what it writes there is disposable from now on.
    /// Returns false if no app has adopted this volume.
    pub(crate) fn disown_volume(&mut self, owner: &AppName, volume: &String) -> Result<bool, Rejected> {
        let Some(live) = self.adopter_of(owner, volume).cloned() else { return Ok(false) };
        let mut app = self.app_or_reject(&live.app)?;
        if app.deployment.is_some() {
            return Err(Rejected::conflict(format!("{} is being deployed; try again after that", app.name)));
        }
        self.make_idle(owner)?;
        let paths = live.settings.adopted[volume].iter().filter(|path| *path != Written::ELSEWHERE);
        app.dismissed.extend(paths.map(|path| format!("{FINDING}{path}")));
        let (name, mut live) = (app.name.clone(), Release::clone(&live));
        forget(&mut live.settings, |name| name == volume);
        self.put_app(app);
        self.put_release(live);
        self.restart_with_other_volumes(&name);
        Ok(true)
    }

    /// The live release that has adopted this volume.
    pub(crate) fn adopter_of<'a>(&'a self, owner: &'a AppName, volume: &str) -> Option<&'a Arc<Release>> {
        self.releases_with_volumes(owner).find(|live| live.settings.adopted.contains_key(volume))
    }

    /// Undoes [`Self::disown_volume`] for a volume that is back from the trash. `then` is the release that had it.
    pub(crate) fn adopt_again(&mut self, then: &Release, volume: &String) -> Result<(), Rejected> {
        let (name, owner) = (&then.app, self.data_owner(&then.app).clone());
        let is_back = self.volumes_of(&owner).is_some_and(|row| row.volumes.contains_key(volume));
        let live = self.live_release(name).filter(|live| is_back && !live.settings.volumes.contains_key(volume));
        let Some(mut live) = live.map(|live| Release::clone(live)) else { return Ok(()) };
        let had = then.settings.volumes.get(volume).zip(then.settings.adopted.get(volume));
        let Some((mount, paths)) = had else { return Ok(()) };
        let mut app = self.app_or_reject(name)?;
        if app.deployment.is_some() {
            return Err(Rejected::conflict(format!("{name} is being deployed; try again after that")));
        }
        if let Some((other, _)) = live.settings.volumes.iter().find(|(_, other)| other.path == mount.path) {
            return Err(Rejected::conflict(format!(
                "{name} has the volume {other} at {} now, where {volume} was; first deploy it without that volume",
                mount.path
            )));
        }
        app.dismissed.retain(|id| id.strip_prefix(FINDING).is_none_or(|path| !paths.contains(path)));
        add(&mut live.settings, volume, mount.clone());
        live.settings.adopted.insert(volume.clone(), paths.clone());
        self.put_app(app);
        self.put_release(live);
        self.end_side_releases(name, "the app got a volume", |beside| beside.share > 0);
        self.restart_with_other_volumes(name);
        Ok(())
    }

    fn restart_with_other_volumes(&mut self, name: &AppName) {
        self.apply_disposable(name);
        for servo in Vec::from_iter(super::keepers(self, name).cloned()) {
            self.drain_servo(servo.id, servo.version);
            self.change_files(name, |files| files.is_restarting = true);
        }
    }
}

/// Servos have links to loose files. A database follows its link, but other files are often saved by a rename.
fn check_shareable<'a>(app: &App, loose: impl Iterator<Item = &'a String>) -> Result<(), Rejected> {
    let is_dismissed = |path: &String| super::disposable(app).any(|folder| Path::new(path).starts_with(folder));
    let paths = Vec::from_iter(loose.filter(|path| !is_database(path) && !is_dismissed(path)).map(String::as_str));
    if paths.is_empty() {
        return Ok(());
    }
    let (name, paths) = (&app.name, paths.join(", "));
    Err(Rejected::conflict(format!(
        "{name} stays at one servo: it keeps {paths} among its code, and each servo that saves such a file by renaming \
         another would get its own version. To share it, run `pontoon maintenance on --app {name}`, and deploy the app \
         with a folder for it under [volumes] in pontoon.toml. Copy it there with `pontoon run cp`. Once the app uses \
         the copy, run `pontoon finding dismiss {FINDING}PATH --app {name}` with the old path, and end the \
         maintenance. Database files can stay where they are"
    )))
}

fn is_database(path: &str) -> bool {
    let ending = path.rsplit_once('.').map(|(_, ending)| ending);
    Written::DATABASE_ENDINGS.split(' ').any(|known| Some(known) == ending)
}

fn add(settings: &mut ReleaseSettings, name: &str, volume: VolumeSettings) {
    settings.volumes.insert(name.to_owned(), volume);
    settings.in_place = Some(true);
}

fn volume_at(path: &str) -> VolumeSettings {
    VolumeSettings { path: path.to_owned(), size: None }
}
