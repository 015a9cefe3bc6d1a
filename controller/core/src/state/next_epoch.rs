//! Starts a new cluster from the state of another: from a backup, or from the last copy that is left.
//!
//! The old cluster may have gone on after the copy was made, and its members may still run. So the new one must not reuse any of
//! its numbers: indexes, generations of assignments, route versions and ids continue far above everything that the old cluster
//! can have reached, in the next epoch ([`pontoon_model::epoch`]). Agents and balancers accept nothing older than what they have,
//! so they never return to the old cluster. The keys of its controllers are revoked.

use std::sync::Arc;

use imbl::OrdMap;
use pontoon_model::epoch::{beginning_of, epoch_of};
use pontoon_model::{
    BackupProgress, BackupWriter, BackupsRow, Host, Machine, MachineRole, RevokedKey, RouteVersion, Timestamp,
};

use super::State;
use crate::level;

/// New ids start at the multiple of this after the next one. A cluster assigns fewer ids between two backups, and the numbers
/// stay readable.
const IDS: u64 = 1_000_000;

impl State {
    /// The last id assigned to a servo, build, deployment or API token.
    pub fn last_id(&self) -> u64 {
        self.header.last_id
    }

    /// How often this cluster was restored or recovered.
    pub fn epoch(&self) -> u64 {
        epoch_of(self.header.index)
    }

    /// Turns this state into the first one of the next epoch. All controllers are removed and their keys revoked, except `own`,
    /// the first controller of the new cluster.
    pub fn into_next_epoch(mut self, own: Option<Machine>, now: Timestamp) -> Self {
        // The only controller of the new cluster runs this version.
        self.migrate();
        // The index includes the wall clock. Of two clusters made from copies of one, the later one must count higher, and the
        // times in the copies do not tell which that is.
        let index = beginning_of(self.epoch() + 1, now);
        self.header.index = index;
        self.header.time = self.header.time.max(now);
        self.header.route_version = RouteVersion(index);
        self.header.last_id = (self.header.last_id / IDS + 2) * IDS;
        if self.header.feature_level >= level::ADOPTION {
            // Hosts may have files of apps that this state has never heard of.
            self.header.last_owner_id = (self.header.last_owner_id / IDS + 2) * IDS;
        }
        self.controllers = OrdMap::new();
        // Agents accept an assignment only if it is newer than theirs.
        let newer = |host: &Host| Arc::new(Host { generation: index, ..host.clone() });
        self.hosts = self.hosts.iter().map(|(name, host)| (name.clone(), newer(host))).collect();
        // Likewise balancers with the edge table.
        self.change_edge(|_| ());
        let time = self.header.time;
        self.change_trust(|trust| {
            let former = trust.machines.iter().filter(|((role, _), _)| *role == MachineRole::Controller);
            let former: Vec<_> = former.map(|(id, row)| (id.clone(), row.clone())).collect();
            for (id, row) in former {
                trust.machines.remove(&id);
                if own.as_ref().is_none_or(|own| own.key != row.key) {
                    let revoked = RevokedKey {
                        key: row.key,
                        role: row.role,
                        name: row.name.clone(),
                        revoked_at: time,
                        certificate_ends: row.certificate_ends,
                    };
                    trust.revoked.insert(row.key, revoked.into());
                }
            }
            if let Some(own) = own {
                trust.machines.insert((own.role, own.name.clone()), own.into());
            }
        });
        self.abandon_operations();
        self.doubt_standbys();
        self.doubt_streams();
        self.header.rescue = None;
        self.become_new_writer(now);
        self.rebuild_indexes();
        self
    }

    /// The former cluster may still use the backup target.
    fn become_new_writer(&mut self, now: Timestamp) {
        self.header.backup_writer = BackupWriter::restored(now);
        self.header.serials = Default::default();
        if let Some(row) = &self.backups {
            let progress = BackupProgress { since: self.header.time, ..BackupProgress::default() };
            self.backups = Some(Arc::new(BackupsRow {
                is_hourly: row.is_hourly,
                kit_saved_at: row.kit_saved_at,
                ..BackupsRow::new(row.target.clone(), progress)
            }));
        }
    }
}
