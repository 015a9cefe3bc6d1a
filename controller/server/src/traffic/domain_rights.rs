//! Who may give an app a domain. Nobody proves that they own a name, so names near those of others need rights in both apps.

use pontoon_core::State;
use pontoon_core::rules::domains::{is_within, taken, zone};
use pontoon_model::ProjectName;
use pontoon_model::{AppName, Domain, DomainRow};

use crate::rest::caller::Caller;
use crate::rest::error::ApiResult;

/// `app` is in `project`, or is about to be created there.
pub(crate) fn check(
    state: &State,
    caller: &Caller,
    project: Option<&ProjectName>,
    app: &AppName,
    domain: &Domain,
) -> ApiResult<()> {
    let host = domain.host();
    let is_new = !state.edge().domains_of(app).any(|row| row.domain.host() == host);
    if is_new && covers_names_of_the_cluster(state, domain) {
        caller.check_admin(&format!(", as {host} covers the default host names of apps, or the dashboard"))?;
    }
    let neighbours = if is_new { neighbours(state, project, domain) } else { Vec::new() };
    match others_on_host(state, app, domain, is_new).chain(neighbours).find(|other| !caller.can_change(other)) {
        None => Ok(()),
        Some(_) if caller.is_of_projects() => Err(taken(domain).into()),
        Some(other) => caller.check_admin(&format!(", or deploy:{other} too, whose host {host} is")),
    }
}

fn covers_names_of_the_cluster(state: &State, domain: &Domain) -> bool {
    let beside_dashboard = state.edge().dashboard().and_then(|address| address.host.split_once('.'));
    let zone = zone(domain);
    domain.wildcard().is_some()
        && (zone == state.settings().base_domain || beside_dashboard.is_some_and(|(_, parent)| parent == zone))
}

/// The other apps that already answer on the domain's host, by another path or a wildcard. Adding the domain would take over some of
/// their requests. A host below a wildcard is the app's own once it has it.
fn others_on_host<'a>(
    state: &'a State,
    app: &'a AppName,
    domain: &'a Domain,
    is_new: bool,
) -> impl Iterator<Item = &'a AppName> {
    let host = domain.host();
    let wildcard = host.find('.').map(|dot| &host[dot..]).filter(|_| is_new);
    let answers =
        move |row: &DomainRow| row.domain.host() == host || wildcard.is_some() && row.domain.wildcard() == wildcard;
    state.edge().domains_around(domain).filter(move |row| row.app != *app && answers(row)).map(|row| &row.app)
}

/// The apps of other projects with a domain below this one, or with the nearest one above it. They share cookies with it, and their
/// owners expect to get names such as `www`.
fn neighbours<'a>(state: &'a State, project: Option<&ProjectName>, domain: &Domain) -> Vec<&'a AppName> {
    let (own, base) = (zone(domain), &*state.settings().base_domain);
    // The base domain is for all projects, whoever has it or a name above it.
    let is_shared = |row: &DomainRow| is_within(own, base) && is_within(base, zone(&row.domain));
    let above =
        || state.edge().domains_around(domain).filter(|row| is_within(own, zone(&row.domain)) && !is_shared(row));
    let nearest = above().map(|row| zone(&row.domain).len()).max();
    let nearest = above().filter(|row| Some(zone(&row.domain).len()) == nearest);
    let below = state.edge().domains_around(domain).filter(|row| is_within(zone(&row.domain), own));
    nearest.chain(below).map(|row| &row.app).filter(|other| state.owning_project(other).as_ref() != project).collect()
}
