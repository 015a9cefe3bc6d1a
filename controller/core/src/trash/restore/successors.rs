//! Data is kept by name, so an app that had the name meanwhile has added its snapshots, or used the same volumes.

use std::collections::BTreeSet;

use pontoon_model::{AppName, Deleted, Deletion, DeletionId};

use crate::state::{State, Trashed};
use crate::trash::Notes;

impl State {
    /// The numbers of the snapshots that were taken under the name of a restored app while it was in the trash.
    pub(crate) fn snapshots_of_successor(&self, deletion: &Deletion, app: &AppName) -> Vec<u32> {
        let copies = self.own_data_name(deletion, app).and_then(|owner| self.copies_of(owner));
        let snapshots = copies.into_iter().flat_map(|copies| &copies.snapshots);
        snapshots.filter(|snapshot| snapshot.at > deletion.at).map(|snapshot| snapshot.number).collect()
    }

    /// `None` if the data has stayed in use: that of another app, or of the group that a single service has left.
    fn own_data_name<'a>(&'a self, deletion: &Deletion, app: &'a AppName) -> Option<&'a AppName> {
        match &deletion.what {
            Deleted::App(name) if name == app && self.group_of(app).is_none() => Some(app),
            Deleted::Project(_) => Some(self.data_owner(app)),
            Deleted::App(_) | Deleted::Volume(_) | Deleted::Files(_) => None,
        }
    }

    /// For the volumes that are not in the folders that the app has left.
    fn notes_on_other_files(&self, deletion: &Deletion, app: &AppName) -> Notes {
        let owner = self.data_owner(app);
        let folder = |state: &Self, volume: &str| state.volumes_of(owner)?.folder(volume);
        let note = |volume: &String| {
            let former = deletion.folders.get(owner)?.get(volume)?;
            if *former == folder(self, volume)? {
                return None;
            }
            Some(match self.trash.values().find(|item| folder(&item.rows, volume).as_ref() == Some(former)) {
                Some(item) => had_other_files(owner, volume, item.deletion.id),
                None => format!(
                    "the volume {volume} of {owner} was moved or replaced meanwhile; `pontoon volume show --app {app}` \
                     lists its earlier files"
                ),
            })
        };
        self.live_release(app).into_iter().flat_map(|live| live.settings.volumes.keys()).filter_map(note).collect()
    }

    /// Version 1.0 has not recorded the folders that an app left. One that is older than the app's last deployment was
    /// among them, unless files have been set aside since.
    pub(in crate::trash) fn notes_on_unrecorded_files(&self, id: DeletionId, restored: &Self) -> Notes {
        let Some(Trashed { deletion, rows }) = self.trash.get(&id).map(|item| &**item) else { return Notes::new() };
        let last_known = rows.deployments().map(|row| row.version).max().unwrap_or_default();
        let mut notes = BTreeSet::new();
        for app in rows.apps.keys().filter(|_| deletion.folders.is_empty()) {
            let owner = restored.data_owner(app);
            let mut leftovers = restored.copies_of(owner).into_iter().flat_map(|copies| &copies.leftovers);
            let has_set_aside = leftovers.any(|one| one.since > deletion.at);
            let may_differ = |name: &&String| {
                let now = restored.volumes_of(owner).and_then(|row| row.volumes.get(*name));
                match (now, rows.volumes_of(owner).and_then(|row| row.volumes.get(*name))) {
                    (now, Some(then)) => now.is_some_and(|now| now.generation != then.generation),
                    (now, None) => has_set_aside || now.is_none_or(|now| now.generation > last_known),
                }
            };
            let mounted = restored.live_release(app).into_iter().flat_map(|live| live.settings.volumes.keys());
            notes.extend(mounted.filter(may_differ).map(|volume| {
                format!(
                    "the volume {volume} of {owner} may have been replaced meanwhile; `pontoon volume show --app {app}` \
                     lists its earlier files"
                )
            }));
        }
        Vec::from_iter(notes)
    }

    pub(super) fn notes_on_successors(&self, deletion: &Deletion, rows: &Self) -> Notes {
        let mut notes = BTreeSet::new();
        let has_successor = self.trash().any(|later| later.id > deletion.id && later.what == deletion.what);
        for app in rows.apps.keys() {
            notes.extend(self.notes_on_other_files(deletion, app));
            let Some(owner) = self.own_data_name(deletion, app) else { continue };
            let numbers = Vec::from_iter(self.snapshots_of_successor(deletion, app).iter().map(u32::to_string));
            if has_successor && !numbers.is_empty() {
                let numbers = numbers.join(", ");
                notes.insert(format!("these snapshots are of the {owner} that existed in between: {numbers}"));
            }
            if rows.volumes_of(owner).is_some() {
                continue;
            }
            let leftovers = self.copies_of(owner).into_iter().flat_map(|copies| &copies.leftovers);
            let replaced = leftovers.filter(|one| one.since > deletion.at).filter_map(|one| one.saved_as.as_ref());
            if let Some(number) = replaced.map(|saved| saved.number).min() {
                notes.insert(format!(
                    "the files of {owner} were replaced while it was in the trash; `pontoon volume restore {number} \
                     --app {owner}` brings back those from before that"
                ));
            }
        }
        Vec::from_iter(notes)
    }
}

pub(super) fn had_other_files(owner: &AppName, volume: &str, now_in: DeletionId) -> String {
    format!("the volume {volume} of {owner} had other files; `pontoon trash restore {now_in}` brings those back")
}
