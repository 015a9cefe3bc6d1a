//! A host name belongs to one project, with the names above and below it, unless somebody with rights in both has
//! allowed otherwise. Such names share cookies, and a path or a wildcard takes requests from the other app.

use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_model::{AppName, Domain, DomainRow, ProjectId};

use super::{Change, Conflict};
use crate::outcome::Rejected;
use crate::state::State;
use crate::state::difference::rows;

pub(super) fn check(change @ Change { before, after, .. }: &Change<'_>) -> Result<(), Rejected> {
    let changed = rows(&before.edge.domains, &after.edge.domains);
    let added = changed.filter(|row| after.edge.domain(&row.domain) == Some(row));
    let moved = change.moved_apps().flat_map(|app| after.edge.domains_of(app));
    added.chain(moved).try_for_each(|row| check_free(after, &row.app, &row.domain))
}

/// The refusal does not say whose the name is.
pub(crate) fn check_free(state: &State, app: &AppName, domain: &Domain) -> Result<(), Rejected> {
    // Without projects nothing can conflict.
    if state.projects.is_empty() || neighbours(state, domain).all(|other| may_be_near(state, app, domain, other)) {
        return Ok(());
    }
    Err(taken(domain))
}

pub fn taken(domain: &Domain) -> Rejected {
    Rejected::conflict(format!(
        "{} is taken by an app of another project, or lies above or below its domain; choose another name, or ask a \
         cluster admin",
        domain.host()
    ))
}

/// Only of equal host names, where one app gets requests that are meant for the other.
pub(super) fn conflicts(state: &State) -> Vec<Conflict> {
    let (all, mut found) = (Vec::from_iter(state.edge.domains()), Vec::new());
    for of_host in all.chunk_by(|one, next| one.domain.host() == next.domain.host()) {
        for (position, row) in of_host.iter().enumerate() {
            let other = of_host[..position].iter().find(|other| !may_be_near(state, &row.app, &row.domain, other));
            found.extend(other.map(|other| Conflict::SharedHost {
                domain: row.domain.clone(),
                app: row.app.clone(),
                other: other.app.clone(),
            }));
        }
    }
    found
}

fn may_be_near(state: &State, app: &AppName, domain: &Domain, other: &DomainRow) -> bool {
    let Some((ours, theirs)) = state.owner_id(app).zip(state.owner_id(&other.app)) else { return true };
    let has_permit = |app: &AppName, domain: &Domain, project: ProjectId| {
        state.app(app).is_some_and(|row| row.permits.hosts.contains(&(domain.host().to_owned(), project)))
    };
    ours == theirs || has_permit(app, domain, theirs) || has_permit(&other.app, &other.domain, ours)
}

/// The domains with the same host name, or one above or below it.
pub(crate) fn neighbours<'a>(state: &'a State, domain: &'a Domain) -> impl Iterator<Item = &'a Arc<DomainRow>> {
    let (own, base) = (zone(domain), state.settings().base_domain.as_str());
    // The names in the base domain are for all projects, whoever has that or a name above it.
    let is_below = move |name, above| is_within(name, above) && !(is_within(name, base) && is_within(base, above));
    let is_near = move |other| other == own || is_below(own, other) || is_below(other, own);
    state.edge.domains_around(domain).filter(move |row| is_near(zone(&row.domain)))
}

/// The projects with a name near this one, which a command must list to add it. Empty below the level that has ids.
pub fn projects_near(state: &State, domain: &Domain) -> BTreeSet<ProjectId> {
    neighbours(state, domain).filter_map(|row| state.owner_id(&row.app)).collect()
}

/// The host name without `*.`.
pub fn zone(domain: &Domain) -> &str {
    domain.host().trim_start_matches("*.")
}

pub fn is_within(name: &str, zone: &str) -> bool {
    name.strip_suffix(zone).is_some_and(|start| start.is_empty() || start.ends_with('.'))
}

impl State {
    /// Allows the domain beside the names that these projects have near it.
    pub(crate) fn permit_domain(&mut self, app: &AppName, domain: &Domain, projects: &BTreeSet<ProjectId>) {
        if projects.is_empty() {
            return;
        }
        let (own, mut near) = (self.owner_id(app), projects_near(self, domain));
        near.retain(|project| projects.contains(project) && Some(*project) != own);
        let new = near.into_iter().map(|project| (domain.host().to_owned(), project));
        self.change_permits(app, |permits| permits.hosts.extend(new));
    }

    /// For an app that has just been moved, and takes its domains along.
    pub(crate) fn permit_domains_of(&mut self, app: &AppName) {
        for row in Vec::from_iter(self.edge.domains_of(app).cloned()) {
            self.permit_domain(app, &row.domain, &projects_near(self, &row.domain));
        }
    }

    pub(crate) fn forget_permits_of_former_hosts(&mut self, app: &AppName) {
        let hosts = BTreeSet::from_iter(self.edge.domains_of(app).map(|row| row.domain.host().to_owned()));
        self.change_permits(app, |permits| permits.hosts.retain(|(host, _)| hosts.contains(host)));
    }
}
