//! Brings the state of versions before 1.1 to [`level::OLDEST`]. Nothing is added here.
//!
//! Their log is replayed as they applied it, and further entries then raise the level (docs/decisions/0006). The replay
//! must give the same bytes as on a controller of 1.1, whose log may still have such entries. So where a command does
//! something else today, its function asks one of the questions below. Each answer is `false` in a running cluster.

pub(crate) mod commands;
mod ids;
pub(crate) mod operations;
mod quotas;
mod trash;
mod undo;

use crate::level;
use crate::state::State;

const WITH_BACKUP_WRITERS: u32 = 6;
const WITH_IDS: u32 = 7;

/// Each question follows the level that has brought the feature.
macro_rules! questions {
    ($($level:literal: $($name:ident)+;)+) => {
        impl State {
            $($(pub(crate) fn $name(&self) -> bool {
                self.feature_level() < $level
            })+)+
        }
    };
}

questions! {
    3: predates_side_releases;
    4: predates_careful_deploys predates_facts;
    5: predates_first_ids predates_lossless_failover predates_min_uptime predates_pool_options predates_scoped_keys
       predates_service_one_offs predates_spent_one_offs predates_undo predates_waking_releases;
    6: predates_careful_failover predates_connected_projects predates_data_architecture predates_data_folders
       predates_fresh_invitations predates_operations predates_release_overrides predates_rescue
       predates_stable_end_time predates_trash predates_walls;
    7: predates_build_plans predates_findings predates_idle_memory predates_rules predates_step_results
       predates_undone_rollbacks;
}

impl State {
    /// For a copy that a new cluster begins with.
    pub(crate) fn migrate(&mut self) {
        (self.feature_level() + 1..=level::OLDEST).for_each(|to| self.migrate_to(to));
    }

    /// One level up.
    pub(crate) fn migrate_to(&mut self, to: u32) {
        if to == WITH_BACKUP_WRITERS {
            self.header.backup_writer.since = self.header.time;
        }
        self.put_feature_level(to);
        if to == WITH_IDS {
            self.add_ids_and_permits();
        }
    }
}
