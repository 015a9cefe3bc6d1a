//! The row of a host has the facts of its last start, which may have been before the cluster was migrated.

use crate::Host;

impl Host {
    /// Also leases, updates of volumes and container options. Agents before level 5 reported no instance.
    pub fn predates_groups(&self) -> bool {
        self.facts.instance.is_none()
    }

    /// Agents before level 6 reported no level.
    pub fn predates_two_members(&self) -> bool {
        self.facts.level < 6
    }
}
