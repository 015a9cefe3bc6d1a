//! Compares two versions of the state. They share unchanged rows, so the cost depends only on the difference.

use std::collections::BTreeSet;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use pontoon_model::AppName;

use super::State;

/// The old and the new version of every row that differs.
pub(crate) fn rows<'a, K: Ord, V: PartialEq>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
) -> impl Iterator<Item = &'a V> {
    old.diff(new)
        .flat_map(|item| match item {
            DiffItem::Add(_, row) | DiffItem::Remove(_, row) => [Some(row), None],
            DiffItem::Update { old: (_, before), new: (_, after) } => [Some(before), Some(after)],
        })
        .flatten()
}

impl State {
    /// The apps whose routes may differ from those in `old`.
    pub(crate) fn apps_with_changed_routes(&self, old: &Self) -> BTreeSet<AppName> {
        let apps = rows(&old.apps, &self.apps).map(|app| &app.name);
        let deployments = rows(&old.deployments, &self.deployments).map(|row| &row.app);
        let servos = rows(&old.servos, &self.servos).map(|servo| &servo.app);
        // Routes mark servos on silent hosts, so a changed host state changes routes.
        let hosts = rows(&old.hosts, &self.hosts).map(|host| &host.name).collect::<BTreeSet<_>>();
        let state_of = |state: &Self, host| state.host(host).map(|host| host.state);
        let other = hosts.into_iter().filter(|host| state_of(old, host) != state_of(self, host));
        let on_hosts = other.flat_map(|host| self.servos_on(host)).map(|servo| &servo.app);
        let beside = rows(&old.edge.beside, &self.edge.beside).map(|row| &row.app);
        let ports = rows(&old.edge.ports, &self.edge.ports).map(|row| &row.app);
        // A route says whether a request wakes its app.
        let rules = rows(&old.autoscale, &self.autoscale).map(|row| &row.app);
        apps.chain(rules).chain(deployments).chain(servos).chain(on_hosts).chain(ports).chain(beside).cloned().collect()
    }
}
