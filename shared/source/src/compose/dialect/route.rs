//! A route as a file declares it, before it has a host name on this cluster.

use super::addresses::Hosts;

/// Requests for a host name and a path go to a port of a service.
#[derive(Debug, Clone, Default)]
pub(crate) struct Route {
    pub(crate) service: String,
    /// As in the file, or a stand-in. Empty for any.
    pub(crate) host: String,
    /// `host` is already the one on this cluster.
    pub(crate) is_final: bool,
    /// Without a slash at its end, so empty for all paths.
    pub(crate) path: String,
    /// `None` for the service's main port.
    pub(crate) port: Option<u16>,
    pub(crate) strips_prefix: bool,
    /// Paths that must not reach the service.
    pub(crate) excluded: Vec<String>,
    /// The proxy only redirects these requests to HTTPS.
    pub(crate) is_redirect: bool,
}

impl Route {
    pub(crate) fn new(service: &str, host: &str, path: &str) -> Self {
        let (service, host, path) = (service.to_owned(), host.to_owned(), path.trim_end_matches('/').to_owned());
        Self { service, host, path, ..Self::default() }
    }

    /// At a host name that no other service has.
    pub(super) fn own(service: &str) -> Self {
        Self::new(service, &Hosts::stand_in(&format!("service {service}")), "")
    }
}

/// Of the routes with this host name, of which there is one at least.
pub(super) fn owner_of<'r>(routes: &'r [Route], host: &str) -> &'r Route {
    let sharing = routes.iter().filter(|route| route.host == host);
    sharing.min_by_key(|route| route.path.len()).expect("it is the host name of a route")
}

/// What precedes a stand-in in a route's host name, and that stand-in.
pub(super) fn stand_in_within(route: &Route) -> Option<(&str, &str)> {
    let start = route.host.len().checked_sub(Hosts::stand_in("").len()).filter(|start| *start > 0)?;
    route.host.split_at_checked(start).filter(|(_, end)| end.ends_with(".invalid") && end.split('.').count() == 2)
}
