//! Entry points for the fuzzer (`balancer/fuzz`) to the parsers of untrusted input. Each checks what must hold for any
//! input.

use std::net::IpAddr;

use http::{HeaderName, HeaderValue, Uri};
use pontoon_model::{AppName, Secret, ServoId};

use crate::names::answer::{self, Records, Transport};
use crate::proxy::fuzzing as proxy;
use crate::secrets::CookieKeys;
use crate::store::fuzzing as store;

/// The head of a request on the fast path: whatever is accepted, hyper accepts too, and the servo gets exactly one
/// complete head with the same meaning.
pub fn request_head(bytes: &[u8]) {
    let Some((line, lines)) = proxy::carried(bytes) else { return };
    let mut headers = [httparse::EMPTY_HEADER; 100];
    let mut given = httparse::Request::new(&mut headers);
    let status = given.parse(bytes).expect("httparse refuses what was taken");
    assert!(status.is_complete(), "it was taken before its end");
    let target = given.path.expect("a target");
    target.parse::<Uri>().expect("http refuses the target");
    assert_eq!(line, format!("{} {target} HTTP/1.1", given.method.expect("a method")));
    let hosts = given.headers.iter().filter(|header| header.name.eq_ignore_ascii_case("host")).count();
    assert_eq!(hosts, 1, "hosts");
    for (name, value) in &lines {
        HeaderName::from_bytes(name).expect("a header's name");
        HeaderValue::from_bytes(value).expect("a header's value");
    }
    let count = |name: &str| lines.iter().filter(|(of, _)| of.eq_ignore_ascii_case(name.as_bytes())).count();
    assert!(count("content-length") <= 1 && count("transfer-encoding") == 0, "two lengths");
    for once in ["host", "x-forwarded-for", "x-forwarded-proto", "x-forwarded-host", "forwarded", "x-request-id"] {
        assert_eq!(count(once), 1, "{once}");
    }
    for never in ["connection", "upgrade", "te", "keep-alive", "expect", "proxy"] {
        assert_eq!(count(never), 0, "{never}");
    }
}

/// The head of a servo's response: the client gets exactly one complete head with one framing.
pub fn answer_head(bytes: &[u8]) {
    for to_head in [false, true] {
        let Some(lines) = proxy::answered(bytes, to_head) else { continue };
        let count = |name: &str| lines.iter().filter(|(of, _)| of.eq_ignore_ascii_case(name.as_bytes())).count();
        assert!(count("content-length") + count("transfer-encoding") <= 1, "two framings");
        for never in ["connection", "upgrade", "te", "keep-alive"] {
            assert_eq!(count(never), 0, "{never}");
        }
    }
}

/// A chunked body: the data is the same wherever the bytes are split.
pub fn chunks(bytes: &[u8]) {
    let whole = proxy::dechunked(&[bytes]);
    let at = bytes.first().map_or(0, |first| usize::from(*first) % bytes.len());
    let (one, other) = bytes.split_at(at);
    assert_eq!(whole, proxy::dechunked(&[one, other]), "cut at {at}");
}

/// A `Host` header: the normalized name is in lower case, without port, and normalizes to itself.
pub fn host(text: &str) {
    let Some(host) = proxy::host(text) else { return };
    assert!(!host.is_empty() && host.len() <= 255 && !host.bytes().any(|byte| byte.is_ascii_uppercase()), "{host:?}");
    // Only one trailing dot is removed, so a name with two does not normalize to itself.
    if !host.ends_with('.') {
        assert_eq!(proxy::host(&host).as_deref(), Some(host.as_str()));
    }
}

/// A PROXY protocol header: never consumes more bytes than there are.
pub fn proxy_header(bytes: &[u8]) -> Option<IpAddr> {
    let (taken, source) = proxy::proxy_header(bytes)?;
    assert!(taken <= bytes.len(), "{taken} of {}", bytes.len());
    source
}

/// A client's cookies: nobody can name a servo without the key, and nothing before a valid cookie hides it.
pub fn cookie(bytes: &[u8]) {
    const SERVO: ServoId = ServoId(7);
    let (keys, app) = (CookieKeys::new(&[Secret("key".to_owned())]), AppName::new("app").expect("a name"));
    assert_eq!(keys.read_lines([bytes].into_iter(), &app), None);
    let ours = keys.write(SERVO, &app, false).expect("there is a key");
    let pair = ours.as_bytes().split(|&byte| byte == b';').next().unwrap_or_default();
    let both = [bytes, b"; ", pair].concat();
    let expected = std::str::from_utf8(bytes).ok().map(|_| SERVO);
    assert_eq!(keys.read_lines([&both[..]].into_iter(), &app), expected);
}

/// The header between balancers: what is parsed can be written and parsed again.
pub fn word(bytes: &[u8]) {
    if let Ok(value) = HeaderValue::from_bytes(bytes) {
        proxy::check_hop_header(&value);
    }
}

/// A stored table, possibly damaged or of another version: it is loaded or refused, and the balancer accepts whatever
/// was loaded.
pub fn stored(bytes: &[u8]) {
    store::read(bytes);
}

/// A DNS query: the response is valid and fits into a datagram, and is no larger than the query for a client above its rate limit.
pub fn dns_query(bytes: &[u8]) {
    let zone = answer::sample_zone();
    let records = Records::new(&zone, &[IpAddr::from([192, 0, 2, 1])].into());
    for (transport, most) in [(Transport::Udp, 1232), (Transport::LimitedUdp, bytes.len())] {
        let mut response = Vec::new();
        if records.respond(bytes, &Default::default(), transport, &mut response).is_some() {
            assert!(response.len() <= most, "{} bytes", response.len());
            hickory_proto::op::Message::from_vec(&response).expect("a valid response");
        }
    }
}
