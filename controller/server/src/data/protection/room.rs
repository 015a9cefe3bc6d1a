//! Which disks have no room for a copy. The state knows neither their free space nor the size of volumes.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_core::State;
use pontoon_core::data::volume_replica;
use pontoon_model::{AppName, Host, HostName, MemoryBytes, VolumesRow};
use pontoon_proto::{HostUsage, ReportedUsage};

use crate::sessions::usage::volume_size;

/// For [`pontoon_model::Sites::too_full`].
pub(super) fn too_full(state: &State, usage: &[ReportedUsage]) -> BTreeMap<AppName, BTreeSet<HostName>> {
    let hosts_for = |row: &VolumesRow| {
        let size = row.volumes.keys().filter_map(|name| volume_size(usage, row, name)).sum();
        let full = usage.iter().filter(|report| !fits(size, &report.usage) && !holds_copy(state, row, &report.host));
        BTreeSet::from_iter(full.map(|report| report.host.clone()))
    };
    state.volumes().map(|row| (row.app.clone(), hosts_for(row))).filter(|(_, hosts)| !hosts.is_empty()).collect()
}

/// An agent refuses a copy that leaves less than twice the minimum.
fn fits(size: MemoryBytes, disk: &HostUsage) -> bool {
    size.0 + 2 * Host::min_free_disk(disk.disk_total).0 <= disk.disk_free.0
}

/// Also one that is being made. Its files already count against the free space.
fn holds_copy(state: &State, row: &VolumesRow, host: &HostName) -> bool {
    let replica = volume_replica::current(state, &row.app).filter(|one| one.synced_at.is_some() || one.error.is_none());
    let mut members = state.replication_of(&row.app).into_iter().flat_map(|row| row.members.values());
    row.host == *host || replica.is_some_and(|one| one.host == *host) || members.any(|member| member.host == *host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_leaves_a_tenth_of_a_small_disk_and_2_gib_of_a_large_one() {
        let fits = |(size, free, total)| {
            let [size, disk_free, disk_total] = [size, free, total].map(MemoryBytes::mib);
            fits(size, &HostUsage { disk_free, disk_total, ..HostUsage::default() })
        };
        let cases = [(400, 500, 1000), (401, 500, 1000), (952, 3000, 100_000), (953, 3000, 100_000)];
        assert_eq!(cases.map(fits), [true, false, true, false]);
    }
}
