//! Volumes that a restore, an import or a failover has replaced (docs/decisions/0062).

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Copies, HostName, Leftover, Place, Timestamp};

/// How to restore files that were set aside.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SavedAs {
    /// A restore takes it like the number of a snapshot. No snapshot has it.
    pub number: u32,
    pub volume: String,
    /// The id of the task that replaced the volume.
    pub task: u64,
}

/// The folders that one task has replaced. Their servos had stopped, so they have every write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replaced {
    pub at: Timestamp,
    pub host: HostName,
    /// By volume.
    pub folders: BTreeMap<String, String>,
}

impl Replaced {
    /// `None` once they have been pruned.
    pub fn find(leftovers: &[Leftover], number: u32) -> Option<Self> {
        let mut found = None;
        for Leftover { saved_as, location, since, delete_at, .. } in leftovers {
            let (Some(saved), Place::Host(host), None) = (saved_as, &location.place, delete_at) else { continue };
            if saved.number == number {
                let all = found.get_or_insert(Self { at: *since, host: host.clone(), folders: BTreeMap::new() });
                all.folders.insert(saved.volume.clone(), location.path.clone());
            }
        }
        found
    }
}

impl Copies {
    fn numbers(&mut self) -> impl Iterator<Item = &mut u32> {
        let replaced = self.leftovers.iter_mut().filter_map(|one| Some(&mut one.saved_as.as_mut()?.number));
        self.snapshots.iter_mut().map(|snapshot| &mut snapshot.number).chain(replaced)
    }

    /// Gives new numbers to what returns from the trash, where its own are taken. Numbers begin again when nothing is
    /// left under a name.
    pub fn renumber(&mut self, returning: &mut Self) {
        let taken = BTreeSet::from_iter(self.numbers().map(|number| *number));
        let all = returning.numbers().map(|number| *number).chain(taken.iter().copied());
        self.snapshots_made = all.fold(self.snapshots_made, u32::max);
        let mut new = BTreeMap::new();
        for number in returning.numbers().filter(|number| taken.contains(number)) {
            *number = *new.entry(*number).or_insert_with(|| {
                self.snapshots_made += 1;
                self.snapshots_made
            });
        }
    }
}
