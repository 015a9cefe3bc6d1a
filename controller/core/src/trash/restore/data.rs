//! Brings back volumes, snapshots and files that were set aside.

use std::collections::BTreeSet;

use pontoon_model::{AppName, Copies, Deleted, DeletedVolume, Deletion, DeletionId, Location, ProjectId, VolumesRow};

use crate::outcome::Rejected;
use crate::state::{State, Trashed};
use crate::trash::Notes;

const REPLACED: &str = "a volume from the trash replaced it";

impl State {
    /// With its data that was deleted later: whoever removes an app often goes on to remove and prune its volumes.
    pub(super) fn restore_data(&mut self, item: &Trashed, notes: &mut Notes) -> Result<(), Rejected> {
        let mut items = Vec::new();
        let (later, of_removal) = self.later_deletions_of_data(item);
        for id in later {
            items.push(self.take_from_trash(id)?);
        }
        // Newest first, so that the files of a volume are back before the volume.
        for Trashed { deletion, rows } in items.iter().rev().map(|later| &**later).chain([item]) {
            for owner in BTreeSet::from_iter(rows.copies.keys().chain(rows.volumes.keys())) {
                if self.is_used_by_other_than(owner, deletion.owner) {
                    return Err(self.belongs_to_another(owner, &item.deletion));
                }
                if let Some(pruned) = rows.copies_of(owner) {
                    self.restore_copies(owner, pruned.clone());
                }
                self.give_data_back(owner, deletion);
                if let Some(removed) = rows.volumes_of(owner) {
                    self.restore_volumes(removed, notes)?;
                }
            }
            if let Deleted::Volume(DeletedVolume { volume, .. }) = &deletion.what {
                rows.releases.values().try_for_each(|release| self.adopt_again(release, volume))?;
                let adopters = rows.releases.values().filter(|release| release.settings.adopted.contains_key(volume));
                notes.extend(adopters.map(|release| {
                    format!(
                        "{0} gets the files of {volume} back. Versions that it has written since are set aside; \
                         `pontoon volume show --app {0}` lists them",
                        release.app
                    )
                }));
            }
        }
        of_removal.iter().try_for_each(|removed| self.restore_volumes(removed, notes))
    }

    /// For data that has left the trash without an app or a group.
    pub(in crate::trash) fn give_data_back(&mut self, name: &AppName, deletion: &Deletion) {
        if !self.is_left_data(name) {
            return;
        }
        match self.project_of_deletion(deletion) {
            Some(project) => self.give_data(name, &project),
            None => self.orphan_data(name, deletion.owner),
        }
    }

    pub(super) fn belongs_to_another(&self, name: &AppName, Deletion { id, what, .. }: &Deletion) -> Rejected {
        let way_out = match self.is_left_data(name) {
            true => format!(
                "That project has left data under the name; `pontoon volume remove VOLUME --app {name}` and `pontoon \
                 volume prune --snapshots --app {name}` put that into the trash"
            ),
            false => {
                "If the app was moved, move it back with `pontoon app move`; otherwise that project has to remove \
                      it and its data"
                    .to_owned()
            }
        };
        Rejected::conflict(format!(
            "{name} belongs to another project now, which must not get {what}. {way_out}. Then run `pontoon trash \
             restore {id}`"
        ))
    }

    /// Whether an app, a group or data of another project has the name.
    pub(super) fn is_used_by_other_than(&self, name: &AppName, project: Option<ProjectId>) -> bool {
        let is_used = self.has_data(name) || self.app(name).is_some() || self.group_named(name).is_some();
        is_used && self.owner_id(name) != project
    }

    /// Oldest first. Of each volume only the first removal counts, since later ones have the files of a successor.
    /// Also returns the volumes that went when a project was removed again, this time with them. That removal stays.
    fn later_deletions_of_data(&self, Trashed { deletion, rows }: &Trashed) -> (Vec<DeletionId>, Vec<VolumesRow>) {
        let mut owners = BTreeSet::from_iter(rows.apps.keys());
        owners.extend(rows.projects().filter_map(|project| Some(&project.group.as_ref()?.name)));
        let of_group = self.missing_volumes_of_group(rows);
        let own_volumes = rows.volumes().flat_map(|row| row.volumes.keys().map(|volume| (&row.app, volume)));
        let mut volumes = BTreeSet::from_iter(own_volumes);
        let (mut found, mut of_removal) = (Vec::new(), Vec::<VolumesRow>::new());
        for later in self.trash().filter(|later| later.id > deletion.id && later.owner == deletion.owner) {
            let has_its_files = |owner: &AppName, volume: &String| {
                let removed = self.trash[&later.id].rows.volumes_of(owner).and_then(|row| row.folder(volume));
                deletion.folders.get(owner).is_none_or(|known| known.get(volume) == removed.as_ref())
            };
            let is_of_it = match &later.what {
                Deleted::Files(owner) => owners.contains(owner) || volumes.iter().any(|(of, _)| *of == owner),
                Deleted::Volume(DeletedVolume { app, volume }) => {
                    (owners.contains(app) || of_group.contains(&(app, volume)))
                        && has_its_files(app, volume)
                        && volumes.insert((app, volume))
                }
                Deleted::Project(_) if later.what == deletion.what => {
                    for row in self.trash[&later.id].rows.volumes().filter(|row| owners.contains(&row.app)) {
                        if rows.volumes_of(&row.app).is_some() || of_removal.iter().any(|known| known.app == row.app) {
                            continue;
                        }
                        let first = row.volumes.iter().filter(|(name, _)| has_its_files(&row.app, name));
                        let first = first.filter(|(name, _)| volumes.insert((&row.app, name)));
                        let first = first.map(|(name, volume)| (name.clone(), volume.clone())).collect();
                        of_removal.push(VolumesRow { volumes: first, ..VolumesRow::clone(row) });
                    }
                    false
                }
                Deleted::App(_) | Deleted::Project(_) => false,
            };
            if is_of_it {
                found.push(later.id);
            }
        }
        (found, of_removal)
    }

    /// Those that a compose service in `rows` mounts and its group no longer has, with the group's name.
    fn missing_volumes_of_group<'a>(&'a self, rows: &'a Self) -> BTreeSet<(&'a AppName, &'a String)> {
        let mut missing = BTreeSet::new();
        for then in rows.projects() {
            let Some(group) = self.project(&then.name).and_then(|now| now.group.as_ref()) else { continue };
            let releases = then.members().filter_map(|app| rows.live_release(app));
            let mounted = releases.flat_map(|release| release.settings.volumes.keys());
            missing.extend(mounted.filter(|name| !self.has_volume(&group.name, name)).map(|name| (&group.name, name)));
        }
        missing
    }

    pub(super) fn has_volume(&self, owner: &AppName, name: &str) -> bool {
        self.volumes_of(owner).is_some_and(|row| row.volumes.contains_key(name))
    }

    pub(crate) fn restore_copies(&mut self, owner: &AppName, mut pruned: Copies) {
        self.check_target_again_for(&pruned);
        self.change_copies(owner, |copies| {
            let numbers = copies.snapshots.iter().chain(&pruned.snapshots).map(|snapshot| snapshot.number);
            copies.snapshots_made = numbers.fold(copies.snapshots_made.max(pruned.snapshots_made), u32::max);
            // Below level 7, numbers began again when nothing was left under a name.
            for snapshot in &mut pruned.snapshots {
                if copies.snapshot(snapshot.number).is_some() {
                    copies.snapshots_made += 1;
                    snapshot.number = copies.snapshots_made;
                }
            }
            copies.snapshots.splice(..0, pruned.snapshots);
            copies.repositories.splice(..0, pruned.repositories);
            copies.leftovers.splice(..0, pruned.leftovers);
            copies.archive.histories.splice(..0, pruned.archive.histories);
        });
    }

    fn restore_volumes(&mut self, removed: &VolumesRow, notes: &mut Notes) -> Result<(), Rejected> {
        let (owner, mut row) = (&removed.app, removed.clone());
        let location = |name: &String| removed.folder(name).map(|folder| Location::on(&removed.host, folder));
        // Another removal of the same project may have brought them back.
        row.volumes.retain(|name, _| self.volumes_of(owner).is_none_or(|now| now.folder(name) != removed.folder(name)));
        let leftovers = self.copies_of(owner).map(|copies| copies.leftovers.clone()).unwrap_or_default();
        let is_there = |name: &String| {
            leftovers.iter().any(|one| one.delete_at.is_none() && Some(&one.location) == location(name).as_ref())
        };
        // By its number, since a snapshot of the empty volume will soon be the newest.
        let snapshots = crate::data::restorable::copies(self, owner).snapshots;
        let next_step = match snapshots.iter().rfind(|snapshot| !snapshot.is_missing()) {
            Some(newest) => format!("`pontoon volume restore {} --app {owner}` brings back its data", newest.number),
            None => "it has no snapshot that can be restored".to_owned(),
        };
        for (name, _) in row.volumes.extract_if(.., |name, _| !is_there(name)) {
            notes.push(format!("the files of the volume {name} of {owner} are gone; {next_step}"));
        }
        if row.volumes.is_empty() {
            return Ok(());
        }
        self.make_room_for(&row, notes)?;
        let restored = Vec::from_iter(row.volumes.keys().filter_map(location));
        row.volumes.extend(self.volumes_of(owner).into_iter().flat_map(|now| now.volumes.clone()));
        self.put_volumes(owner, Some(row));
        self.change_copies(owner, |copies| copies.leftovers.retain(|one| !restored.contains(&one.location)));
        self.begin_new_history(owner);
        self.follow_volumes(owner);
        Ok(())
    }

    /// Puts the volumes that have taken the place of these into the trash.
    fn make_room_for(&mut self, coming: &VolumesRow, notes: &mut Notes) -> Result<(), Rejected> {
        let (owner, host) = (&coming.app, &coming.host);
        self.check_not_held(owner)?;
        self.make_idle(owner)?;
        let Some(now) = self.volumes_of(owner).cloned() else { return Ok(()) };
        let (replaced, staying): (Vec<_>, Vec<_>) =
            now.volumes.keys().partition(|name| coming.volumes.contains_key(*name));
        if now.host != *host && !staying.is_empty() {
            return Err(Rejected::conflict(format!(
                "these files are on {host}, and the other volumes of {owner} are on {} now; run `pontoon volume move \
                 --app {owner} --to {host}` first",
                now.host
            )));
        }
        for name in replaced {
            let running = self.volume_users(owner).filter_map(|servo| self.release(&servo.app, servo.release));
            if let Some(user) = Vec::from_iter(running).iter().find(|one| one.settings.volumes.contains_key(name)) {
                return Err(Rejected::conflict(format!(
                    "{0} runs on other files now; scale {0} to 0 first, and wait until `pontoon ps --app {0}` is empty",
                    user.app
                )));
            }
            let before = self.clone();
            self.dissolve_members(owner, REPLACED);
            self.set_aside(owner, |other| other == name, REPLACED, None);
            let id = self.put_volume_into_trash(&before, owner, name);
            notes.push(super::successors::had_other_files(owner, name, id));
        }
        Ok(())
    }

    /// A group runs where its volumes are.
    pub(super) fn follow_volumes(&mut self, owner: &AppName) {
        if let Some((project, row)) = self.group_named(owner).cloned().zip(self.volumes_of(owner).cloned()) {
            self.move_group(&project.name, &row.host);
        }
    }
}
