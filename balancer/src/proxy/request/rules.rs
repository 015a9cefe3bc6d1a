//! Rules of an app that a request must pass before any servo gets it.

use std::time::Duration;

use http::header::{CONTENT_LENGTH, HeaderMap};
use http::request::Parts;
use http::uri::PathAndQuery;
use http_body::Body;
use hyper::body::Incoming;

use crate::proxy::client::Client;
use crate::proxy::request::authority;
use crate::proxy::request::pages::Page;
use crate::proxy::worker::ListenPorts;
use crate::table::Settings;

/// Bytes around a header's name and value: colon, space, line end.
const AROUND_HEADER: usize = 4;

/// What the rules need to know about a request.
pub(crate) struct RequestMeta<'a> {
    pub(crate) path_and_query: &'a str,
    /// Size of target and headers.
    pub(crate) head_bytes: usize,
    /// Size of the body, if known.
    pub(crate) body_bytes: Option<u64>,
    /// Port for HTTPS, unless it is 443.
    pub(crate) https_port: Option<u16>,
}

impl<'a> RequestMeta<'a> {
    pub(crate) fn of(parts: &'a Parts, body: &Incoming, listen_ports: ListenPorts) -> Self {
        Self {
            https_port: https_port(&parts.headers, listen_ports),
            path_and_query: parts.uri.path_and_query().map_or("/", PathAndQuery::as_str),
            head_bytes: size_of(parts),
            body_bytes: body.size_hint().exact().or_else(|| content_length(&parts.headers)),
        }
    }
}

/// Refuses a request that the app's settings do not allow.
pub(crate) fn check(meta: &RequestMeta<'_>, settings: &Settings, client: &Client, host: &str) -> Result<(), Page> {
    let traffic = &settings.traffic;
    if traffic.https_only && !client.secure {
        let port = meta.https_port.map(|port| format!(":{port}")).unwrap_or_default();
        return Err(Page::UseHttps { location: format!("https://{host}{port}{}", meta.path_and_query) });
    }
    settings.admit(client.address).map_err(|wait| Page::TooMany { wait: wait.max(Duration::from_secs(1)) })?;
    if traffic.maintenance {
        return Err(Page::Maintenance { host: host.to_owned() });
    }
    if meta.head_bytes > traffic.head_bytes as usize {
        return Err(Page::HeadTooLarge { max: traffic.head_bytes });
    }
    if traffic.body_bytes > 0 && meta.body_bytes.is_some_and(|bytes| bytes > traffic.body_bytes) {
        return Err(Page::BodyTooLarge { max: traffic.body_bytes });
    }
    Ok(())
}

/// None behind a router that forwards ports 80 and 443 to other ports: clients cannot reach those.
fn https_port(headers: &HeaderMap, listen_ports: ListenPorts) -> Option<u16> {
    let names_port = authority::port_of(headers).is_some_and(|port| port != 80);
    listen_ports.tls.filter(|&tls| tls != 443 && (names_port || listen_ports.plain == 80))
}

fn size_of(parts: &Parts) -> usize {
    let target = parts.uri.path_and_query().map_or(0, |path| path.as_str().len());
    let headers = parts.headers.iter().map(|(name, value)| name.as_str().len() + value.len() + AROUND_HEADER);
    headers.sum::<usize>() + target
}

fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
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
