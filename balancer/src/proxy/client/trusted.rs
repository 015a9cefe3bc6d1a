//! Trusted proxies in front of the balancer: a CDN, a cloud's load balancer, a router's nginx.
//!
//! Their headers about the client are passed to the app and used for redirects and `rate`. From anybody else these
//! headers are dropped ([`crate::proxy::request::headers::describe_client`]).

use std::net::{IpAddr, SocketAddr};

use http::header::{FORWARDED, HeaderMap, HeaderName};
use pontoon_kit::Network;
use serde::Deserialize;

use crate::proxy::client::Client;

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub struct TrustedProxies(pub Vec<Network>);

impl TrustedProxies {
    /// Whether connections from `peer` begin with a PROXY header, if that is switched on: all do, unless trusted
    /// proxies are configured.
    pub(crate) fn sends_proxy_header(&self, peer: IpAddr) -> bool {
        self.0.is_empty() || self.contains(peer)
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(address))
    }
}

/// The client behind the trusted proxy that sent these headers.
pub(crate) fn client(headers: &HeaderMap, proxy: &Client, trusted: &TrustedProxies) -> Client {
    let [for_header, real_ip] = ["x-forwarded-for", "x-real-ip"].map(HeaderName::from_static);
    let mut chain: Vec<_> = items(headers, &for_header).collect();
    if chain.is_empty() {
        chain = items(headers, &FORWARDED).filter_map(|element| parameter(element, "for")).collect();
    }
    if chain.is_empty() {
        chain = items(headers, &real_ip).collect();
    }
    let mut address = proxy.address;
    // From the nearest proxy backwards. What an untrusted address claims about others is ignored.
    for named in chain.into_iter().rev().map_while(address_of) {
        address = named;
        if !trusted.contains(named) {
            break;
        }
    }
    Client::new(address, says_secure(headers).unwrap_or(proxy.secure)).behind_proxy()
}

/// Whether the client has used TLS, if the nearest proxy says so.
pub(crate) fn says_secure(headers: &HeaderMap) -> Option<bool> {
    let [proto_header, ssl] = ["x-forwarded-proto", "x-forwarded-ssl"].map(HeaderName::from_static);
    let scheme = items(headers, &proto_header).last();
    let scheme = scheme.or_else(|| items(headers, &FORWARDED).filter_map(|one| parameter(one, "proto")).last());
    match scheme {
        Some(scheme) => Some(scheme.eq_ignore_ascii_case("https") || scheme.eq_ignore_ascii_case("wss")),
        None => items(headers, &ssl).last().map(|ssl| ssl.eq_ignore_ascii_case("on")),
    }
}

/// The items of a comma-separated header, which may span several lines.
fn items<'h>(headers: &'h HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'h str> {
    // A proxy appends to the client's line, so what the client has written must not spoil the rest of it.
    let items = headers.get_all(name).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    items.map(|item| str::from_utf8(item).unwrap_or("unknown").trim()).filter(|item| !item.is_empty())
}

/// A parameter of a `Forwarded` element (RFC 7239), such as `for="[2001:db8::1]:80";proto=https`.
fn parameter<'e>(element: &'e str, name: &str) -> Option<&'e str> {
    let pairs = element.split(';').filter_map(|pair| pair.split_once('='));
    pairs
        .map(|(key, value)| (key.trim(), value.trim().trim_matches('"')))
        .find_map(|(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
}

/// Parses an address with or without a port: some proxies add it.
fn address_of(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let address = bare.parse().or_else(|_| text.parse::<SocketAddr>().map(|address| address.ip()));
    address.ok().map(|address| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn behind(lines: &[(&'static str, &str)]) -> (String, bool) {
        let trusted = TrustedProxies(["10.0.0.0/8", "2001:db8::/32"].map(|text| text.parse().unwrap()).to_vec());
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(*name, http::HeaderValue::from_bytes(value.as_bytes()).unwrap());
        }
        let client = client(&headers, &Client::new("10.0.0.1".parse().unwrap(), false), &trusted);
        (client.address.to_string(), client.secure)
    }

    #[test]
    fn the_client_is_the_nearest_address_that_is_no_trusted_proxy() {
        for (lines, expected) in [
            (&[][..], "10.0.0.1"),
            (&[("x-forwarded-for", "203.0.113.9")], "203.0.113.9"),
            (&[("x-forwarded-for", "6.6.6.6, 203.0.113.9, 10.0.0.2")], "203.0.113.9"),
            (&[("x-forwarded-for", "203.0.113.9"), ("x-forwarded-for", "10.0.0.2")], "203.0.113.9"),
            (&[("x-forwarded-for", "203.0.113.9:4711")], "203.0.113.9"),
            (&[("x-forwarded-for", "[2a00::1]:4711")], "2a00::1"),
            (&[("x-forwarded-for", "6.6.6.6, unknown, 10.0.0.2")], "10.0.0.2"),
            (&[("forwarded", "for=6.6.6.6, For=\"[2a00::1]:80\";proto=https")], "2a00::1"),
            (&[("x-real-ip", "203.0.113.9")], "203.0.113.9"),
            (&[("x-forwarded-for", "é, 203.0.113.9"), ("x-real-ip", "6.6.6.6")], "203.0.113.9"),
        ] {
            assert_eq!(behind(lines).0, expected, "{lines:?}");
        }
    }

    #[test]
    fn the_scheme_is_what_the_nearest_proxy_says() {
        for (lines, secure) in [
            (&[][..], false),
            (&[("x-forwarded-proto", "https")], true),
            (&[("x-forwarded-proto", "https, http")], false),
            (&[("forwarded", "for=1.1.1.1;proto=https")], true),
            (&[("x-forwarded-ssl", "on")], true),
            (&[("x-forwarded-proto", "http"), ("x-forwarded-ssl", "on")], false),
        ] {
            assert_eq!(behind(lines).1, secure, "{lines:?}");
        }
    }
}
