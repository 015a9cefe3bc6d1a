//! Access rules of an app besides its traffic settings: an allowlist, redirects to or from `www.`, sign-in for members, and a password.

use http::header::AUTHORIZATION;
use http::request::Parts;
use http::uri::PathAndQuery;
use pontoon_model::AddressRange;
use pontoon_model::Www;

use crate::proxy::client::Client;
use crate::proxy::request::authority;
use crate::proxy::request::pages::Page;
use crate::proxy::worker::Worker;
use crate::table::Route;

/// Redirects to the app's other name, or asks for its password. Credentials that are valid are not passed on to the
/// app.
pub(crate) async fn check(
    worker: &Worker,
    parts: &mut Parts,
    route: &Route,
    client: &Client,
    host: &str,
) -> Result<(), Page> {
    let Some(guard) = Option::clone(&route.app.guard()) else { return Ok(()) };
    if !AddressRange::admit(&guard.access.allow_from, client.address) {
        return Err(Page::NotAllowed { address: client.address });
    }
    let path = parts.uri.path();
    if !super::paths::is_served(&guard.access.paths, path) {
        return Err(Page::UnservedPath);
    }
    let is_own = |name: &str| worker.table.find(name, path).is_some_and(|other| other.app.name == route.app.name);
    let other = match guard.access.www {
        Some(Www::Remove) => host.strip_prefix("www.").map(str::to_owned),
        Some(Www::Add) => (!host.starts_with("www.")).then(|| format!("www.{host}")),
        None => None,
    };
    if let Some(other) = other.filter(|other| is_own(other)) {
        let port = authority::port_of(&parts.headers).map(|port| format!(":{port}")).unwrap_or_default();
        let path = parts.uri.path_and_query().map_or("/", PathAndQuery::as_str);
        return Err(Page::Moved { location: format!("{}://{other}{port}{path}", client.scheme()) });
    }
    if guard.access.members {
        super::members::Gate { table: &worker.table, host, secure: client.secure }.check(parts, &route.app.name)?;
    }
    if guard.access.login.is_some() {
        let given = parts.headers.get(AUTHORIZATION).map(|value| value.as_bytes());
        Box::pin(guard.admit(given, client.address)).await.map_err(|refused| match refused {
            Some(wait) => Page::TooMany { wait },
            None => Page::Login { host: host.to_owned() },
        })?;
        parts.headers.remove(AUTHORIZATION);
    }
    Ok(())
}
