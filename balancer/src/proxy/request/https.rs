//! Sends plain requests on to HTTPS.

use http::header::{FORWARDED, HeaderMap};
use http::request::Parts;
use http::uri::PathAndQuery;
use pontoon_model::Traffic;

use crate::proxy::client::{Client, trusted};
use crate::proxy::request::authority;
use crate::proxy::request::pages::Page;
use crate::proxy::worker::{ListenPorts, Worker};

/// Whether [`check`] has to see the request's headers.
pub(crate) fn may_redirect(worker: &Worker, traffic: &Traffic, client: &Client, host: &str) -> bool {
    !client.secure && (traffic.https_only || secure_name(worker, traffic, host).is_some())
}

pub(crate) fn check(
    worker: &Worker,
    traffic: &Traffic,
    client: &Client,
    host: &str,
    parts: &Parts,
) -> Result<(), Page> {
    if client.secure {
        return Ok(());
    }
    let target = secure_name(worker, traffic, host).filter(|_| is_surely_plain(&parts.headers, client));
    let Some(name) = target.as_deref().or(traffic.https_only.then_some(host)) else { return Ok(()) };
    // A proxy in front has ports of its own.
    let port = https_port(&parts.headers, worker.listen_ports).filter(|_| !client.behind_proxy);
    let port = port.map(|port| format!(":{port}")).unwrap_or_default();
    let location = format!("https://{name}{port}{}", parts.uri.path_and_query().map_or("/", PathAndQuery::as_str));
    Err(if name == host { Page::UseHttps { location } } else { Page::UseDomain { location } })
}

fn secure_name(worker: &Worker, traffic: &Traffic, host: &str) -> Option<String> {
    let is_wanted = !traffic.allow_http && worker.listen_ports.tls.is_some();
    is_wanted.then(|| worker.table.secure_name(host)).flatten()
}

/// A proxy may have ended the visitor's TLS, and would pass the redirected request on in the same way. For this, an
/// untrusted one is believed too: a visitor who pretends to be one only gives up their own protection.
fn is_surely_plain(headers: &HeaderMap, client: &Client) -> bool {
    let names_client =
        || ["x-forwarded-for", "x-real-ip", FORWARDED.as_str()].iter().any(|name| headers.contains_key(*name));
    trusted::says_secure(headers).map_or_else(|| !client.behind_proxy && !names_client(), |is_secure| !is_secure)
}

/// None behind a router that forwards ports 80 and 443 to other ports: clients cannot reach those.
fn https_port(headers: &HeaderMap, listen_ports: ListenPorts) -> Option<u16> {
    let names_port = authority::port_of(headers).is_some_and(|port| port != 80);
    listen_ports.tls.filter(|&tls| tls != 443 && (names_port || listen_ports.plain == 80))
}

#[cfg(test)]
mod tests {
    use http::header::HOST;

    use super::*;

    #[test]
    fn a_redirect_names_the_port_at_which_the_client_reaches_https() {
        for (host, plain, tls, expected) in [
            ("a.example", 80, Some(443), None),
            ("a.localhost:8000", 8000, Some(8443), Some(8443)),
            ("a.example", 80, Some(8443), Some(8443)),
            // A router forwards 80 and 443.
            ("a.example", 8080, Some(8443), None),
            ("a.example:80", 8080, Some(8443), None),
            ("[::1]:8000", 8000, Some(8443), Some(8443)),
            // Something else terminates TLS.
            ("a.example:8000", 8000, None, None),
        ] {
            let headers = HeaderMap::from_iter([(HOST, host.parse().unwrap())]);
            assert_eq!(https_port(&headers, ListenPorts { plain, tls }), expected, "{host}, {plain}, {tls:?}");
        }
    }
}
