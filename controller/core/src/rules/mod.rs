//! The rules of the state, whichever command changes it (docs/decisions/0061).
//!
//! A command runs on a copy, and is refused if the difference breaks a rule. What was wrong before does not count, so
//! a cluster with a conflict from an earlier version keeps working, and [`conflicts`] names it.

pub mod domains;
mod links;
mod locks;
mod passwords;
mod quotas;
pub(crate) mod writers;

use std::collections::BTreeSet;

use pontoon_model::{App, AppName, Permits};

use crate::outcome::Rejected;
use crate::state::State;
use crate::state::difference::rows;

type Rule = fn(&Change<'_>) -> Result<(), Rejected>;

const RULES: [Rule; 6] = [
    // Each set of files has one writer, unless a compose file shares it.
    writers::check,
    // No link leads into another project without a permit.
    links::check,
    // A host name, with those above and below it, belongs to one project.
    domains::check,
    // Nothing starts with a password that has been replaced.
    passwords::check,
    // No app or project grows beyond its quota.
    quotas::check,
    // A locked app and its volumes stay.
    locks::check,
];

/// What a command has done.
struct Change<'a> {
    before: &'a State,
    after: &'a State,
    /// Those with a row that differs. Only a quota, a new domain or a move makes the rules look at all others.
    apps: BTreeSet<&'a AppName>,
}

impl<'a> Change<'a> {
    fn new(before: &'a State, after: &'a State) -> Self {
        let mut apps = BTreeSet::from_iter(rows(&before.apps, &after.apps).map(|app| &app.name));
        apps.extend(rows(&before.builds, &after.builds).map(|row| &row.app));
        apps.extend(rows(&before.servos, &after.servos).map(|row| &row.app));
        apps.extend(rows(&before.links, &after.links).map(|row| &row.app));
        apps.extend(rows(&before.autoscale, &after.autoscale).map(|row| &row.app));
        apps.extend(rows(&before.replication, &after.replication).map(|row| &row.app));
        apps.extend(rows(&before.edge.beside, &after.edge.beside).map(|row| &row.app));
        apps.extend(rows(&before.projects, &after.projects).flat_map(|project| project.apps()));
        Self { before, after, apps }
    }

    /// The apps that are in another project afterwards.
    fn moved_apps(&self) -> impl Iterator<Item = &'a AppName> {
        self.apps.iter().copied().filter(|name| {
            let both = self.before.app(name).zip(self.after.app(name));
            both.is_some_and(|(before, after)| before.project != after.project)
        })
    }
}

/// Refuses a change that breaks a rule.
pub(crate) fn check(before: &State, after: &State) -> Result<(), Rejected> {
    let change = Change::new(before, after);
    RULES.iter().try_for_each(|rule| rule(&change))
}

/// A broken rule that a person has to resolve.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Conflict {
    /// Two services write to a volume that no compose file shares between them.
    TwoWriters { volume: String, apps: [AppName; 2] },
    /// A database may run more than one server on its files.
    TwoServers { service: AppName },
    /// A link leads into another project without a permit.
    ForeignLink { from: AppName, to: AppName },
    /// Apps of two projects answer on one host name without a permit.
    SharedHost { domain: pontoon_model::Domain, app: AppName, other: AppName },
}

/// Passwords are sealed, so only a controller can tell whether an app has an old one.
pub fn conflicts(state: &State) -> BTreeSet<Conflict> {
    let mut found = BTreeSet::from_iter(domains::conflicts(state));
    for app in state.apps() {
        found.extend(writers::conflicts(state, &app.name));
        found.extend(links::conflicts(state, &app.name));
    }
    found
}

impl State {
    pub(crate) fn change_permits(&mut self, name: &AppName, change: impl FnOnce(&mut Permits)) {
        if self.predates_rules() {
            return;
        }
        let Some(app) = self.app(name).cloned() else { return };
        let mut permits = app.permits.clone();
        change(&mut permits);
        if permits != app.permits {
            self.put_app(App { permits, ..App::clone(&app) });
        }
    }
}
