//! Parses the head of a servo's response and rewrites it for the client, in one pass.

use std::borrow::Cow;
use std::mem::MaybeUninit;

use super::RequestTraits;
use super::head::{length, put_header, put_status};
use crate::proxy::upstream::pool::MAX_HEADERS;

/// Digits of a body's length; 18 always fit a u64.
const MAX_DIGITS: usize = 18;

/// How the end of a response body is determined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Framing {
    /// There is no body.
    Nothing,
    /// After this many bytes.
    Length(u64),
    Chunked,
    /// By the end of the connection.
    Close,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) framing: Framing,
    /// Whether the servo accepts another request on this connection.
    pub(super) keep: bool,
    /// Whether the response has a `Date` header.
    pub(super) dated: bool,
}

/// The head is invalid or ambiguous.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum BadAnswer {
    #[error("{0}")]
    Head(httparse::Error),
    #[error("Content-Length or Transfer-Encoding does not give a valid body length")]
    Framing,
}

/// Joins a value that spans several lines (RFC 9112, 5.2).
fn unfolded(value: &[u8]) -> Cow<'_, [u8]> {
    if memchr::memchr(b'\n', value).is_none() {
        return Cow::Borrowed(value);
    }
    let lines: Vec<_> = value.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii).collect();
    Cow::Owned(lines.join(&b' '))
}

/// Parses the head at the beginning of `bytes`, if it is complete. Appends to `to` what the client gets of it, without
/// the empty line: headers of the servo's connection are removed, the framing of the body is added. Also returns the
/// length of the head.
pub(super) fn read(
    bytes: &[u8],
    traits: &RequestTraits,
    to: &mut Vec<u8>,
) -> Result<Option<(Answer, usize)>, BadAnswer> {
    let mut headers = [MaybeUninit::uninit(); MAX_HEADERS];
    let mut parsed = httparse::Response::new(&mut []);
    let mut parser = httparse::ParserConfig::default();
    // A proxy corrects both (RFC 9112, 5.1 and 5.2).
    parser.allow_spaces_after_header_name_in_responses(true).allow_obsolete_multiline_headers_in_responses(true);
    let whole = parser.parse_response_with_uninit_headers(&mut parsed, bytes, &mut headers).map_err(BadAnswer::Head)?;
    let httparse::Status::Complete(len) = whole else { return Ok(None) };
    let (status, minor) = parsed.code.zip(parsed.version).ok_or(BadAnswer::Framing)?;
    let reason = parsed.reason.unwrap_or_default();
    put_status(to, status, reason);
    let named = parsed.headers.iter().filter(|header| header.name.eq_ignore_ascii_case("connection"));
    let mut summary = HeaderSummary { keep: minor == 1, ..HeaderSummary::default() };
    for header in named {
        summary.connection(header.value);
    }
    for header in parsed.headers.iter() {
        let replaced = traits.own_hsts && header.name.eq_ignore_ascii_case("strict-transport-security");
        if summary.evaluate(header.name, header.value)? && !replaced && !summary.names(parsed.headers, header.name) {
            put_header(to, header.name.as_bytes(), &unfolded(header.value));
        }
    }
    if summary.chunked {
        summary.keep &= summary.length.is_none();
        // Transfer-Encoding overrides it (RFC 9112, 6.3).
        summary.length = None;
    }
    let framing = match (summary.chunked, summary.length) {
        _ if traits.to_head || matches!(status, 100..=199 | 204 | 304) => Framing::Nothing,
        // RFC 9112, 6.1: HTTP/1.0 has no chunks.
        (true, _) if minor == 0 => return Err(BadAnswer::Framing),
        (true, _) => Framing::Chunked,
        (false, Some(0)) => Framing::Nothing,
        (false, Some(length)) => Framing::Length(length),
        (false, None) => Framing::Close,
    };
    // RFC 9110, 8.6: these have no length.
    if let Some(length) = summary.length.filter(|_| !matches!(status, 100..=199 | 204)) {
        put_header(to, b"content-length", length.to_string().as_bytes());
    }
    if matches!(framing, Framing::Chunked | Framing::Close) {
        to.extend_from_slice(b"transfer-encoding: chunked\r\n");
    }
    let answer = Answer { status, framing, keep: summary.keep && framing != Framing::Close, dated: summary.dated };
    Ok(Some((answer, len)))
}

/// What the headers say about connection and body.
#[derive(Default)]
struct HeaderSummary {
    keep: bool,
    /// `Connection` names other headers.
    names_others: bool,
    length: Option<u64>,
    chunked: bool,
    dated: bool,
}

impl HeaderSummary {
    fn connection(&mut self, value: &[u8]) {
        for name in value.split(|&byte| byte == b',').map(<[u8]>::trim_ascii) {
            if name.eq_ignore_ascii_case(b"close") {
                self.keep = false;
            } else if !name.eq_ignore_ascii_case(b"keep-alive") && !name.is_empty() {
                self.names_others = true;
            }
        }
    }

    /// Whether `Connection` removes this header. Like [`crate::proxy::request::headers::strip`].
    fn names(&self, headers: &[httparse::Header<'_>], name: &str) -> bool {
        let connection = headers.iter().filter(|header| header.name.eq_ignore_ascii_case("connection"));
        let mut named = connection.flat_map(|header| header.value.split(|&byte| byte == b','));
        self.names_others && named.any(|one| one.trim_ascii().eq_ignore_ascii_case(name.as_bytes()))
    }

    /// Evaluates a header; returns whether it is passed on unchanged.
    fn evaluate(&mut self, name: &str, value: &[u8]) -> Result<bool, BadAnswer> {
        let is = |other: &str| name.eq_ignore_ascii_case(other);
        Ok(match name.len() {
            2 => !is("te"),
            4 if is("date") => {
                self.dated = true;
                true
            }
            7 => !is("upgrade"),
            10 => !is("connection") && !is("keep-alive"),
            14 if is("content-length") => {
                let length = length(value, MAX_DIGITS).ok_or(BadAnswer::Framing)?;
                if self.length.replace(length).is_some_and(|before| before != length) {
                    return Err(BadAnswer::Framing);
                }
                false
            }
            16 => !is("proxy-connection"),
            17 if is("transfer-encoding") => {
                if !value.eq_ignore_ascii_case(b"chunked") || std::mem::replace(&mut self.chunked, true) {
                    return Err(BadAnswer::Framing);
                }
                false
            }
            18 => !is("proxy-authenticate"),
            19 => !is("proxy-authorization"),
            _ => true,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(head: &str, to_head: bool) -> Result<(Answer, String), BadAnswer> {
        let mut to = Vec::new();
        let traits = RequestTraits { to_head, ..RequestTraits::default() };
        let (answer, len) = read(head.as_bytes(), &traits, &mut to)?.expect("a whole head");
        assert_eq!(len, head.len());
        Ok((answer, String::from_utf8(to).unwrap()))
    }

    fn framing(lines: &str) -> Result<(Framing, bool), BadAnswer> {
        of(&format!("{lines}\r\n"), false).map(|(answer, _)| (answer.framing, answer.keep))
    }

    #[test]
    fn headers_of_the_servos_connection_are_removed() {
        let (answer, client) = of(
            "HTTP/1.1 200 Fine\r\nContent-Length: 3\r\nKeep-Alive: 5\r\nConnection: keep-alive, X-Own\r\nX-Own: 1\r\n\
             Upgrade: h2c\r\nDate: now\r\nSet-Cookie: a\r\nSet-Cookie: b\r\n\r\n",
            false,
        )
        .unwrap();
        assert_eq!(answer, Answer { status: 200, framing: Framing::Length(3), keep: true, dated: true });
        assert_eq!(client, "HTTP/1.1 200 Fine\r\nDate: now\r\nSet-Cookie: a\r\nSet-Cookie: b\r\ncontent-length: 3\r\n");
    }

    #[test]
    fn the_body_ends_where_the_head_says() {
        for (lines, framing_is, keep) in [
            ("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n", Framing::Nothing, true),
            ("HTTP/1.1 200 OK\r\nContent-Length: 3\r\nContent-Length: 3\r\n", Framing::Length(3), true),
            ("HTTP/1.1 200 OK\r\nContent-Length: 3\r\nConnection: close\r\n", Framing::Length(3), false),
            ("HTTP/1.1 200 OK\r\ntransfer-encoding: Chunked\r\n", Framing::Chunked, true),
            // Transfer-Encoding overrides the length, and the connection is not used again (RFC 9112, 6.3).
            ("HTTP/1.1 200 OK\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n", Framing::Chunked, false),
            ("HTTP/1.1 200 OK\r\n", Framing::Close, false),
            ("HTTP/1.1 200\r\n", Framing::Close, false),
            ("HTTP/1.0 200 OK\r\nContent-Length: 3\r\n", Framing::Length(3), false),
            ("HTTP/1.1 204 No Content\r\n", Framing::Nothing, true),
            ("HTTP/1.1 304 Not Modified\r\nContent-Length: 9\r\n", Framing::Nothing, true),
            ("HTTP/1.1 100 Continue\r\n", Framing::Nothing, true),
        ] {
            assert_eq!(framing(lines), Ok((framing_is, keep)), "{lines:?}");
        }
        let (answer, client) = of("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n", true).unwrap();
        assert_eq!((answer.framing, client.contains("content-length: 9")), (Framing::Nothing, true));
        assert!(!of("HTTP/1.1 204 No Content\r\nContent-Length: 0\r\n\r\n", false).unwrap().1.contains("length"));
    }

    #[test]
    fn ambiguous_heads_are_refused() {
        for lines in [
            "HTTP/1.1 200 OK\r\nContent-Length: 3\r\nContent-Length: 4\r\n",
            "HTTP/1.1 200 OK\r\nContent-Length: +3\r\n",
            "HTTP/1.1 200 OK\r\nContent-Length: 3, 3\r\n",
            "HTTP/1.1 200 OK\r\nContent-Length:\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, chunked\r\n",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n",
            "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n",
            "HTTP/2 200 OK\r\n",
            "HTTP/1.1 20 OK\r\n",
            "hello\r\n",
        ] {
            assert!(framing(lines).is_err(), "{lines:?}");
        }
    }

    #[test]
    fn spaces_before_a_colon_are_removed_and_folded_values_joined() {
        let (_, client) = of("HTTP/1.1 204 No Content\r\nX-A : b\r\nX-C: d\r\n e\r\n\r\n", false).unwrap();
        assert_eq!(client, "HTTP/1.1 204 No Content\r\nX-A: b\r\nX-C: d e\r\n");
    }

    #[test]
    fn the_apps_own_hsts_setting_replaces_the_servos_header() {
        let head = b"HTTP/1.1 204 No Content\r\nStrict-Transport-Security: max-age=1\r\n\r\n";
        let mut to = Vec::new();
        read(head, &RequestTraits { own_hsts: true, ..RequestTraits::default() }, &mut to).unwrap();
        assert_eq!(to, b"HTTP/1.1 204 No Content\r\n");
    }
}
