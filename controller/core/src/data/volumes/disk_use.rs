//! Which folders of hosts count against the disk quota of a project.

use std::collections::BTreeSet;

use pontoon_model::{HostName, Place, ProjectName};

use crate::state::State;

pub struct CountedFolders<'a> {
    owners: BTreeSet<&'a str>,
    /// They do not count, because the members of a project cannot empty the trash.
    trashed: BTreeSet<(&'a HostName, &'a str)>,
}

impl<'a> CountedFolders<'a> {
    pub fn of(state: &'a State, project: &'a ProjectName) -> Self {
        let mut trashed = BTreeSet::new();
        for copies in state.trash.values().flat_map(|item| item.rows.copies()).map(|row| &row.copies) {
            let snapshots = copies.snapshots.iter().map(|snapshot| &snapshot.location);
            for location in snapshots.chain(copies.leftovers.iter().map(|leftover| &leftover.location)) {
                if let Place::Host(host) = &location.place {
                    trashed.insert((host, location.path.as_str()));
                }
            }
        }
        Self { owners: state.names_in(project).map(|name| name.as_str()).collect(), trashed }
    }

    /// `folder` is below `volumes/` in the data folder of the agent.
    pub fn contains(&self, host: &HostName, folder: &str) -> bool {
        let is_own = folder.split_once('/').is_some_and(|(owner, _)| self.owners.contains(owner));
        is_own && !self.trashed.contains(&(host, folder))
    }
}
