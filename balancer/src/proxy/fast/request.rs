//! Parses the head of a request and rewrites it for the servo, in one pass.
//!
//! Only accepts what every parser reads the same way. Everything else is not refused but left to hyper ([`read`]
//! returns none), so the fast path is never laxer than the other.

use std::mem::MaybeUninit;
use std::ops::Range;

use super::head::{length, put_header};
use crate::proxy::client::Client;
use crate::proxy::request::headers::describes_client;

/// Headers per request; with more it goes through hyper.
const MAX_HEADERS: usize = 64;
/// Digits of a body's length: more than enough for the fast path.
const MAX_DIGITS: usize = 9;

/// A request for the fast path. Ranges refer to the bytes it was parsed from.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) method: Method,
    pub(super) target: Range<usize>,
    /// Length of the path at the beginning of the target.
    pub(super) path_len: usize,
    pub(super) host: Range<usize>,
    pub(super) id: Option<Range<usize>>,
    pub(super) cookie: Option<Range<usize>>,
    /// Length of the body.
    pub(super) body: usize,
    /// The client wants to close the connection after this request.
    pub(super) close: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    Get,
    Head,
    Post,
    Put,
    Delete,
    Patch,
    Options,
}

impl Method {
    fn of(name: &str) -> Option<Self> {
        Some(match name {
            "GET" => Self::Get,
            "HEAD" => Self::Head,
            "POST" => Self::Post,
            "PUT" => Self::Put,
            "DELETE" => Self::Delete,
            "PATCH" => Self::Patch,
            "OPTIONS" => Self::Options,
            _ => return None,
        })
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Head => "HEAD",
            Self::Post => "POST",
            Self::Put => "PUT",
            Self::Delete => "DELETE",
            Self::Patch => "PATCH",
            Self::Options => "OPTIONS",
        }
    }

    /// RFC 9110, 9.2.2.
    pub(super) fn is_idempotent(self) -> bool {
        !matches!(self, Self::Post | Self::Patch)
    }
}

/// Parses `head`, which must be complete ([`super::scan`]), and appends to `to` what the servo gets of it: headers of
/// the client's connection are removed, information about the client is added. Does not include the body. None: the
/// request goes through hyper.
pub(super) fn read(head: &[u8], client: &Client, to: &mut Vec<u8>) -> Option<Head> {
    // httparse accepts empty lines before a request.
    if !head.first()?.is_ascii_uppercase() {
        return None;
    }
    let mut headers = [MaybeUninit::uninit(); MAX_HEADERS];
    let mut parsed = httparse::Request::new(&mut []);
    let whole = parsed.parse_with_uninit_headers(head, &mut headers).ok()?;
    if whole != httparse::Status::Complete(head.len()) || parsed.version != Some(1) {
        return None;
    }
    let method = Method::of(parsed.method?)?;
    let target = parsed.path?;
    let path_len = is_plain(target).then(|| target.bytes().position(|byte| byte == b'?').unwrap_or(target.len()))?;
    let place = Places::in_bytes(head);
    to.extend_from_slice(method.name().as_bytes());
    to.push(b' ');
    to.extend_from_slice(target.as_bytes());
    to.extend_from_slice(b" HTTP/1.1\r\n");
    let mut summary = HeaderSummary::default();
    for header in parsed.headers.iter() {
        if summary.evaluate(header.name, header.value)? {
            put_header(to, header.name.as_bytes(), header.value);
        }
    }
    let host = summary.host?;
    describe_client(to, client, host, &summary);
    Some(Head {
        method,
        target: place.of(target.as_bytes())?,
        path_len,
        host: place.of(host)?,
        id: place.of_optional(summary.id)?,
        cookie: place.of_optional(summary.cookie)?,
        body: summary.body.map_or(Some(0), |body| body.try_into().ok())?,
        close: summary.close,
    })
}

/// Headers that the balancer evaluates itself.
#[derive(Default)]
struct HeaderSummary<'a> {
    host: Option<&'a [u8]>,
    id: Option<&'a [u8]>,
    cookie: Option<&'a [u8]>,
    body: Option<u64>,
    connection: bool,
    close: bool,
}

impl<'a> HeaderSummary<'a> {
    /// Evaluates a header; returns whether it is passed on unchanged. None: the request goes through hyper.
    fn evaluate(&mut self, name: &str, value: &'a [u8]) -> Option<bool> {
        let is = |other: &str| name.eq_ignore_ascii_case(other);
        match name.len() {
            2 if is("te") => return None,
            4 if is("host") => once(&mut self.host, value)?,
            5 if is("proxy") => return None,
            6 if is("expect") => return None,
            6 if is("cookie") => once(&mut self.cookie, value)?,
            7 if is("upgrade") || is("trailer") => return None,
            10 if is("connection") => {
                if std::mem::replace(&mut self.connection, true) {
                    return None;
                }
                self.close = value.eq_ignore_ascii_case(b"close");
                return (self.close || value.eq_ignore_ascii_case(b"keep-alive")).then_some(false);
            }
            10 if is("keep-alive") => return None,
            12 if is("x-request-id") => once(&mut self.id, value)?,
            // A client sent it, not a balancer. The hyper path removes it.
            13 if is("x-pontoon-hop") => return None,
            14 if is("content-length") => once(&mut self.body, length(value, MAX_DIGITS)?)?,
            14 if is("http2-settings") => return None,
            16 if is("proxy-connection") => return None,
            17 if is("transfer-encoding") => return None,
            18 if is("proxy-authenticate") => return None,
            19 if is("proxy-authorization") => return None,
            _ => {}
        }
        Some(!describes_client(name))
    }
}

/// Stores the value; none if there was one already.
fn once<T>(slot: &mut Option<T>, value: T) -> Option<()> {
    slot.replace(value).is_none().then_some(())
}

/// Whether a path and query contain only characters that RFC 3986 allows there.
fn is_plain(target: &str) -> bool {
    target.starts_with('/') && target.bytes().all(|byte| PLAIN[usize::from(byte)])
}

const PLAIN: [bool; 256] = {
    let mut plain = [false; 256];
    let allowed = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~!$&'()*+,;=:@/?%";
    let mut at = 0;
    while at < allowed.len() {
        plain[allowed[at] as usize] = true;
        at += 1;
    }
    plain
};

/// Like [`crate::proxy::request::headers::describe_client`].
fn describe_client(to: &mut Vec<u8>, client: &Client, host: &[u8], summary: &HeaderSummary<'_>) {
    to.extend_from_slice(b"x-forwarded-for: ");
    to.extend_from_slice(client.address_text().as_bytes());
    to.extend_from_slice(b"\r\nx-real-ip: ");
    to.extend_from_slice(client.address_text().as_bytes());
    to.extend_from_slice(b"\r\nx-forwarded-proto: ");
    to.extend_from_slice(client.scheme().as_bytes());
    to.extend_from_slice(b"\r\nx-forwarded-host: ");
    to.extend_from_slice(host);
    if let Some(port) = crate::proxy::request::headers::unusual_port(host) {
        to.extend_from_slice(b"\r\nx-forwarded-port: ");
        to.extend_from_slice(port);
    }
    to.extend_from_slice(b"\r\nforwarded: ");
    let [before, behind] = client.forwarded();
    to.extend_from_slice(before.as_bytes());
    to.extend_from_slice(host);
    to.extend_from_slice(behind.as_bytes());
    to.extend_from_slice(b"\r\n");
    if summary.id.is_none() {
        to.extend_from_slice(b"x-request-id: ");
        put_hex(to, rand::random());
        to.extend_from_slice(b"\r\n");
    }
    to.extend_from_slice(b"\r\n");
}

fn put_hex(to: &mut Vec<u8>, number: u128) {
    let mut digits = [0; 2 * size_of::<u128>()];
    data_encoding::HEXLOWER.encode_mut(&number.to_be_bytes(), &mut digits);
    to.extend_from_slice(&digits);
}

/// Finds the ranges of slices in the bytes that they were cut from.
struct Places(Range<usize>);

impl Places {
    fn in_bytes(bytes: &[u8]) -> Self {
        let start = bytes.as_ptr() as usize;
        Self(start..start + bytes.len())
    }

    /// None if `part` was not cut from these bytes, except for an empty one.
    fn of(&self, part: &[u8]) -> Option<Range<usize>> {
        let start = (part.as_ptr() as usize).checked_sub(self.0.start)?;
        (start + part.len() <= self.0.len()).then(|| start..start + part.len())
    }

    fn of_optional(&self, part: Option<&[u8]>) -> Option<Option<Range<usize>>> {
        part.map_or(Some(None), |part| self.of(part).map(Some))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client() -> Client {
        Client::new("10.0.0.9".parse().unwrap(), false)
    }

    /// The head and what the servo gets.
    fn carried(head: &str) -> Option<(Head, String)> {
        let mut to = Vec::new();
        let head = read(head.as_bytes(), &client(), &mut to)?;
        Some((head, String::from_utf8(to).unwrap()))
    }

    fn request(lines: &str) -> String {
        format!("GET /a/b?c=d HTTP/1.1\r\nHost: A.example:80\r\n{lines}\r\n")
    }

    #[test]
    fn a_plain_request_is_passed_on_with_information_about_the_client() {
        let text = request("Accept: */*\r\nX-Request-Id: mine\r\nConnection: Keep-Alive\r\nX-Forwarded-Host: evil\r\n");
        let (head, servo) = carried(&text).unwrap();
        assert_eq!((head.method, &text[head.target.clone()], head.path_len), (Method::Get, "/a/b?c=d", 4));
        assert_eq!((&text[head.host.clone()], &text[head.id.unwrap()]), ("A.example:80", "mine"));
        assert_eq!((head.body, head.close), (0, false));
        assert_eq!(
            servo,
            "GET /a/b?c=d HTTP/1.1\r\nHost: A.example:80\r\nAccept: */*\r\nX-Request-Id: mine\r\n\
             x-forwarded-for: 10.0.0.9\r\nx-real-ip: 10.0.0.9\r\nx-forwarded-proto: http\r\nx-forwarded-host: A.example:80\r\n\
             forwarded: for=10.0.0.9;host=\"A.example:80\";proto=http\r\n\r\n"
        );
    }

    #[test]
    fn claims_about_the_client_are_replaced_and_an_id_is_generated() {
        let text = request(
            "X-Forwarded-For: 1.1.1.1\r\nforwarded: for=1.1.1.1\r\nX-Forwarded-Ssl: on\r\nX-Real-IP: 1.1.1.1\r\n",
        );
        let (_, servo) = carried(&text).unwrap();
        assert!(
            servo.contains("x-forwarded-for: 10.0.0.9\r\n") && servo.contains("forwarded: for=10.0.0.9;"),
            "{servo}"
        );
        assert!(!servo.contains("1.1.1.1") && !servo.contains("Ssl"), "{servo}");
        let id = servo.lines().find_map(|line| line.strip_prefix("x-request-id: ")).unwrap();
        assert!(id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()), "{id}");
    }

    #[test]
    fn a_body_and_connection_close_are_recognized() {
        let (head, servo) = carried(&request("Content-Length: 012\r\nConnection: close\r\n")).unwrap();
        assert_eq!((head.body, head.close), (12, true));
        assert!(!servo.contains("Connection"));
    }

    #[test]
    fn whatever_is_not_plain_goes_through_hyper() {
        for line in [
            "Host: b",
            "Content-Length: +4",
            "Content-Length: 4, 4",
            "Content-Length: -1",
            "Content-Length:",
            "Content-Length: 9999999999",
            "Content-Length: 4\r\nContent-Length: 4",
            "Transfer-Encoding: chunked",
            "Transfer-Encoding: xchunked",
            "transfer-encoding: identity",
            "Connection: keep-alive, x-a",
            "Connection: upgrade",
            "Connection: close\r\nConnection: keep-alive",
            "Upgrade: websocket",
            "Expect: 100-continue",
            "TE: trailers",
            "Trailer: x",
            "Keep-Alive: 5",
            "Proxy: a",
            "Proxy-Authorization: a",
            "HTTP2-Settings: a",
            "Cookie: a=b\r\nCookie: c=d",
            "X-Request-Id: a\r\nX-Request-Id: b",
            "X-A : b",
            "X-A: b\r\n c",
            "X-A: b\rc",
            "X-A: b\0c",
            "X A: b",
            ": b",
        ] {
            assert!(carried(&request(&format!("{line}\r\n"))).is_none(), "{line}");
        }
        for head in [
            "GET / HTTP/1.0\r\nHost: a\r\n\r\n",
            "GET / HTTP/1.1\r\n\r\n",
            "GET http://a/ HTTP/1.1\r\nHost: a\r\n\r\n",
            "GET * HTTP/1.1\r\nHost: a\r\n\r\n",
            "OPTIONS * HTTP/1.1\r\nHost: a\r\n\r\n",
            "GET /\" HTTP/1.1\r\nHost: a\r\n\r\n",
            "GET /a#b HTTP/1.1\r\nHost: a\r\n\r\n",
            "GET /\\ HTTP/1.1\r\nHost: a\r\n\r\n",
            "GET /ü HTTP/1.1\r\nHost: a\r\n\r\n",
            "GET  / HTTP/1.1\r\nHost: a\r\n\r\n",
            "CONNECT a:80 HTTP/1.1\r\nHost: a\r\n\r\n",
            "TRACE / HTTP/1.1\r\nHost: a\r\n\r\n",
            "get / HTTP/1.1\r\nHost: a\r\n\r\n",
            "PRI * HTTP/2.0\r\n\r\n",
            "\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n",
        ] {
            assert!(carried(head).is_none(), "{head:?}");
        }
        let many = (0..MAX_HEADERS).map(|at| format!("x-{at}: y\r\n")).collect::<String>();
        assert!(carried(&request(&many)).is_none());
    }
}
