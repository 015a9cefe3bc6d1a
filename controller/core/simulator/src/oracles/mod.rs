//! What must hold, according to the manual.

mod data;
mod identities;
mod live_data;
mod locks;
mod passwords;
mod projects;
mod readiness;
mod replacing;
mod rollbacks;
mod trash;
mod written;

use std::collections::{BTreeMap, BTreeSet};

pub use data::{check_imported_over, check_writers, note_disaster};
pub use identities::Identity;
use pontoon_core::{Command, State, check, rules};
use pontoon_model::operations::Operation;
pub use replacing::may_replace_data;
pub use rollbacks::{Chosen, check_data_rollback};
pub use trash::check_refusal;
pub use written::{check_at_rest, check_move};

use super::cluster::Cluster;

pub type Rule = &'static str;

const NO_CONFLICT: Rule = "`status` has no new conflict to report";

/// What the oracles remember.
#[derive(Clone, Default)]
pub struct Records {
    pub identities: identities::Identities,
    data: data::Promises,
    expected: live_data::Expected,
    locks: locks::Locks,
    projects: projects::Decisions,
    trash: trash::Items,
    adopted: written::Adopted,
    /// Each with its service.
    revoked_passwords: BTreeSet<(Identity, String)>,
    /// For the program of a promoted preview, the newest program of its app at the time, which it comes after.
    promoted_after: BTreeMap<usize, usize>,
}

#[derive(Clone, Default)]
pub struct Findings {
    /// With what was found first.
    pub broken: BTreeMap<Rule, String>,
    /// Conflicts from before the level of the rules. They may stay.
    inherited: BTreeSet<(Rule, String)>,
}

impl Findings {
    pub fn add_at_any_level(&mut self, rule: Rule, found: String) {
        self.broken.entry(rule).or_insert(found);
    }
}

impl Cluster {
    /// `found` must be the same text for as long as a conflict lasts.
    pub fn breaks(&mut self, rule: Rule, found: String) {
        if !self.findings.inherited.contains(&(rule, found.clone())) {
            self.findings.add_at_any_level(rule, found);
        }
    }
}

/// `commands` were accepted in one entry.
pub fn after_entry(cluster: &mut Cluster, before: &State, commands: &[Command]) {
    trash::note_deletions(cluster, before);
    identities::follow(cluster, before, commands);
    for command in commands {
        projects::after_command(cluster, before, command);
        data::after_command(cluster, before, command);
        live_data::after_command(cluster, before, command);
        locks::after_command(cluster, before, command);
        trash::after_command(cluster, before, command);
        replacing::after_command(cluster, before, command);
        rollbacks::after_command(cluster, before, command);
        written::after_command(cluster, before, command);
    }
    locks::check(cluster, before);
}

/// `status` can name some conflicts of the former level only now.
pub fn after_upgrade(cluster: &mut Cluster) {
    let conflicts = rules::conflicts(&cluster.state).into_iter();
    cluster.findings.inherited.extend(conflicts.map(|conflict| (NO_CONFLICT, format!("{conflict:?}"))));
}

pub fn after_success(cluster: &mut Cluster, operation: &Operation) {
    passwords::note_revocation(cluster, &operation.plan);
    replacing::check_updated_image(cluster, &operation.plan);
}

pub fn after_step(cluster: &mut Cluster) {
    let state = cluster.state.clone();
    for violation in check::violations(&state) {
        cluster.findings.add_at_any_level("the state is consistent", violation);
    }
    for conflict in rules::conflicts(&state) {
        cluster.breaks(NO_CONFLICT, format!("{conflict:?}"));
    }
    projects::check(cluster, &state);
    passwords::check(cluster, &state);
    data::check(cluster, &state);
    live_data::check(cluster, &state);
    readiness::check(cluster, &state);
    written::check(cluster, &state);
}
