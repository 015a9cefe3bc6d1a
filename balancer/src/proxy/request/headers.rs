//! Rewrites headers as a proxy must: removes those of one connection, adds who the client is.

use bytes::Bytes;
use http::Uri;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::uri::{Authority, PathAndQuery, Scheme};

use crate::peers::links::HOP;
use crate::proxy::client::Client;

const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
/// Vaultwarden and Nextcloud read only this one.
const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
/// Identifies a request in the logs of everything that handles it.
pub(crate) const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Headers that concern a single connection (RFC 9110, 7.6.1). `Trailer` is not one of them.
const HOP_BY_HOP: [HeaderName; 8] = [
    header::CONNECTION,
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
];

/// Headers that `Connection` may not remove: they are needed to read or route the message.
const KEPT: [HeaderName; 2] = [header::HOST, header::CONTENT_LENGTH];

/// The protocol that the message asks or agrees to switch to.
///
/// Never `h2c`: a servo that accepted it would get requests that bypass our rules.
pub(crate) fn upgrade_of(headers: &HeaderMap) -> Option<HeaderValue> {
    let has_upgrade = connection_names(headers).any(|name| name.eq_ignore_ascii_case("upgrade"));
    let protocol = headers.get(header::UPGRADE).filter(|_| has_upgrade)?;
    let is_h2c =
        protocol.as_bytes().split(|&byte| byte == b',').any(|one| one.trim_ascii().eq_ignore_ascii_case(b"h2c"));
    (!is_h2c).then(|| protocol.clone())
}

/// Removes the headers of one connection, including those that `Connection` names. Also removes a length beside
/// `Transfer-Encoding`, which overrides it (RFC 9112, 6.3).
pub(crate) fn strip(headers: &mut HeaderMap) {
    if headers.contains_key(header::TRANSFER_ENCODING) {
        headers.remove(header::CONTENT_LENGTH);
    }
    if headers.contains_key(header::CONNECTION) {
        let named: Vec<HeaderName> = connection_names(headers)
            .filter_map(|name| name.parse().ok())
            .filter(|name| !KEPT.contains(name))
            .collect();
        for name in named {
            headers.remove(name);
        }
    }
    for name in &HOP_BY_HOP {
        headers.remove(name);
    }
}

/// Adds the headers that ask, or agree, to switch to `protocol`.
pub(crate) fn add_upgrade(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(header::UPGRADE, protocol);
}

/// Whether a header describes the client behind a proxy. Such headers are dropped unless they come from a trusted
/// proxy.
pub(crate) fn describes_client(name: &str) -> bool {
    match name.as_bytes() {
        _ if name.len() == 9 => name.eq_ignore_ascii_case("forwarded") || name.eq_ignore_ascii_case("x-real-ip"),
        // CGI, PHP and WSGI read `X_Forwarded_User` as `X-Forwarded-User`.
        [b'x' | b'X', first, rest @ ..] => rest.split_at_checked(9).is_some_and(|(word, rest)| {
            word.eq_ignore_ascii_case(b"forwarded")
                && first.is_ascii_punctuation()
                && rest.first().is_some_and(u8::is_ascii_punctuation)
        }),
        _ => false,
    }
}

/// Tells the servo who the client is, which host it asked for and how it connected, and removes what others claimed
/// about that. So an app always sees one proxy, which is what frameworks assume by default.
pub(crate) fn describe_client(headers: &mut HeaderMap, client: &Client) {
    let reported =
        [X_FORWARDED_HOST, X_FORWARDED_PORT].map(|name| headers.get(name).cloned().filter(|_| client.behind_proxy));
    let of_proxy: Vec<_> = headers.keys().filter(|name| describes_client(name.as_str())).cloned().collect();
    for name in of_proxy {
        headers.remove(name);
    }
    let address = HeaderValue::from_str(client.address_text()).unwrap_or_else(|_| HeaderValue::from_static("unknown"));
    headers.insert(X_FORWARDED_FOR, address.clone());
    headers.insert(X_REAL_IP, address);
    headers.insert(X_FORWARDED_PROTO, HeaderValue::from_static(client.scheme()));
    if let Some(host) = headers.get(header::HOST).cloned() {
        headers.insert(header::FORWARDED, forwarded(client, &host));
        headers.insert(X_FORWARDED_HOST, host);
    }
    for (name, value) in [X_FORWARDED_HOST, X_FORWARDED_PORT].into_iter().zip(reported) {
        if let Some(value) = value {
            headers.insert(name, value);
        }
    }
    let port = headers.get(X_FORWARDED_HOST).and_then(|host| unusual_port(host.as_bytes()));
    if let Some(port) = port.and_then(|port| HeaderValue::from_bytes(port).ok()) {
        headers.entry(X_FORWARDED_PORT).or_insert(port);
    }
    if !headers.contains_key(&X_REQUEST_ID)
        && let Ok(id) = HeaderValue::try_from(format!("{:032x}", rand::random::<u128>()))
    {
        headers.insert(X_REQUEST_ID, id);
    }
    // CGI-like servers would read it as the variable HTTP_PROXY.
    headers.remove("proxy");
    // Only balancers may send it, to each other.
    headers.remove(HOP);
    // The balancer has answered it already: the body follows without waiting.
    headers.remove(header::EXPECT);
}

/// The port in a host, unless it is 80 or 443. Tomcat takes it only from `X-Forwarded-Port`.
pub(crate) fn unusual_port(host: &[u8]) -> Option<&[u8]> {
    let (name, port) = host.split_at(host.iter().rposition(|byte| !byte.is_ascii_digit())? + 1);
    (name.ends_with(b":") && !matches!(port, b"" | b"80" | b"443")).then_some(port)
}

/// The host was validated and contains no quote.
fn forwarded(client: &Client, host: &HeaderValue) -> HeaderValue {
    let [before, behind] = client.forwarded();
    let line = [before.as_bytes(), host.as_bytes(), behind.as_bytes()].concat();
    HeaderValue::from_maybe_shared(Bytes::from(line)).unwrap_or_else(|_| HeaderValue::from_static("for=unknown"))
}

/// Whether the client accepts trailers.
pub(crate) fn takes_trailers(headers: &HeaderMap) -> bool {
    let values = headers.get_all(header::TE).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|one| one.trim().eq_ignore_ascii_case("trailers"))
}

/// Converts the headers of an HTTP/2 request to HTTP/1.1: adds a `Host`, and joins cookies into one line (RFC 9113,
/// 8.2.3).
pub(crate) fn as_http1(headers: &mut HeaderMap, uri: &Uri) {
    if !headers.contains_key(header::HOST)
        && let Some(host) = uri.authority().and_then(|host| HeaderValue::try_from(host.as_str()).ok())
    {
        headers.insert(header::HOST, host);
    }
    let lines: Vec<_> = headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if lines.len() > 1
        && let Ok(joined) = HeaderValue::from_bytes(&lines.join(&b"; "[..]))
    {
        headers.insert(header::COOKIE, joined);
    }
}

/// The request target as servos expect it: path and query.
pub(crate) fn origin_form(uri: &Uri) -> Uri {
    if uri.authority().is_none() {
        return uri.clone();
    }
    uri.path_and_query().map_or_else(|| Uri::from_static("/"), |path| Uri::from(path.clone()))
}

/// The request target as HTTP/2 needs it: with scheme and host.
pub(crate) fn absolute_form(host: Option<Authority>, path: Uri) -> Uri {
    let mut parts = path.into_parts();
    parts.path_and_query.get_or_insert_with(|| PathAndQuery::from_static("/"));
    if host.is_some() {
        (parts.scheme, parts.authority) = (Some(Scheme::HTTP), host);
    }
    Uri::from_parts(parts).unwrap_or_else(|_| Uri::from_static("/"))
}

fn connection_names(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let values = headers.get_all(header::CONNECTION).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(lines: &[(&str, &str)]) -> HeaderMap {
        let pair = |(name, value): &(&str, &str)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap());
        lines.iter().map(pair).fold(HeaderMap::new(), |mut map, (name, value): (_, HeaderValue)| {
            map.append(name, value);
            map
        })
    }

    #[test]
    fn headers_of_one_connection_are_removed() {
        let mut headers = map(&[
            ("connection", "keep-alive, X-Secret"),
            ("connection", "host, content-length"),
            ("keep-alive", "timeout=5"),
            ("x-secret", "1"),
            ("te", "trailers"),
            ("upgrade", "websocket"),
            ("host", "a"),
            ("content-length", "3"),
            ("trailer", "x-sum"),
            ("accept", "*/*"),
        ]);
        strip(&mut headers);
        let mut left: Vec<_> = headers.keys().map(HeaderName::as_str).collect();
        left.sort_unstable();
        assert_eq!(left, ["accept", "content-length", "host", "trailer"]);
    }

    fn client(address: &str) -> Client {
        Client::new(address.parse().unwrap(), false)
    }

    #[test]
    fn claims_about_the_client_are_replaced() {
        let mut headers = map(&[("host", "a:80"), ("x-forwarded-for", "1.1.1.1"), ("x-forwarded-for", "2.2.2.2")]);
        headers.insert("x-forwarded-proto", HeaderValue::from_static("https"));
        headers.insert("x-forwarded-host", HeaderValue::from_static("evil"));
        headers.insert("forwarded", HeaderValue::from_static("for=1.1.1.1"));
        headers.insert("x-forwarded-ssl", HeaderValue::from_static("on"));
        headers.insert("x-real-ip", HeaderValue::from_static("1.1.1.1"));
        headers.insert("expect", HeaderValue::from_static("100-continue"));
        describe_client(&mut headers, &client("::ffff:10.0.0.9"));
        assert_eq!(headers.get_all("x-forwarded-for").iter().collect::<Vec<_>>(), ["10.0.0.9"]);
        assert_eq!(headers["x-forwarded-proto"], "http");
        assert_eq!(headers["x-forwarded-host"], "a:80");
        assert_eq!(headers["forwarded"], "for=10.0.0.9;host=\"a:80\";proto=http");
        assert_eq!(headers["x-real-ip"], "10.0.0.9");
        assert!(!headers.contains_key("x-forwarded-ssl"));
        assert_eq!(headers["x-request-id"].len(), 32);
        assert!(!headers.contains_key("expect"));
    }

    #[test]
    fn a_trusted_proxy_may_name_the_requested_host() {
        let mut headers =
            map(&[("host", "inside"), ("x-forwarded-host", "shop.example"), ("x-forwarded-port", "8443")]);
        describe_client(&mut headers, &client("10.0.0.9").behind_proxy());
        assert_eq!(
            (&headers["x-forwarded-host"], &headers["x-forwarded-port"]),
            (&"shop.example".parse().unwrap(), &"8443".parse().unwrap())
        );
    }

    #[test]
    fn a_request_id_of_the_client_is_kept() {
        let mut headers = map(&[("x-request-id", "mine"), ("host", "a")]);
        let client = Client::new("2001:db8::1".parse().unwrap(), true);
        describe_client(&mut headers, &client);
        assert_eq!(headers["x-request-id"], "mine");
        assert_eq!(headers["x-forwarded-for"], "2001:db8::1");
        assert_eq!(headers["forwarded"], "for=\"[2001:db8::1]\";host=\"a\";proto=https");
    }

    #[test]
    fn an_http2_request_gets_a_host_and_one_cookie_line() {
        let mut headers = map(&[("cookie", "a=b"), ("cookie", "c=d"), ("te", "gzip, Trailers")]);
        assert!(takes_trailers(&headers));
        as_http1(&mut headers, &"https://a.example/x".parse().unwrap());
        assert_eq!(headers["host"], "a.example");
        assert_eq!(headers.get_all("cookie").iter().collect::<Vec<_>>(), ["a=b; c=d"]);
        assert!(!takes_trailers(&map(&[("te", "gzip")])));
    }

    #[test]
    fn upgrades_need_both_headers_and_are_never_h2c() {
        assert!(upgrade_of(&map(&[("upgrade", "websocket")])).is_none());
        assert!(upgrade_of(&map(&[("connection", "upgrade")])).is_none());
        assert!(upgrade_of(&map(&[("connection", "Upgrade, HTTP2-Settings"), ("upgrade", "h2c")])).is_none());
        let wanted = upgrade_of(&map(&[("connection", "keep-alive, Upgrade"), ("upgrade", "websocket")]));
        assert_eq!(wanted.unwrap(), "websocket");
    }

    #[test]
    fn absolute_targets_become_paths() {
        assert_eq!(origin_form(&"http://a.example/x?y=1".parse().unwrap()), "/x?y=1");
        assert_eq!(origin_form(&"http://a.example".parse().unwrap()), "/");
        assert_eq!(origin_form(&"/x".parse().unwrap()), "/x");
        assert_eq!(origin_form(&"*".parse().unwrap()), "*");
    }
}
