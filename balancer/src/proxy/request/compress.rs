//! Compresses text responses. Whatever a servo sends is flushed at once, so a streamed page arrives as it would without this.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::write::GzEncoder;
use http::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG,
    TRAILER, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Version};
use http_body::Body;
use tokio::sync::{Semaphore, SemaphorePermit};
use zstd::stream::raw::CParameter;

/// A shorter response fits into one packet anyway.
const LEAST_BYTES: u64 = 1_024;
/// Each has less than 1 MiB. Further responses are sent as they are, so slow clients cannot exhaust a small machine.
static ENCODERS: Semaphore = Semaphore::const_new(64);
const GZIP_LEVEL: u32 = 3;
const ZSTD_LEVEL: i32 = 1;
/// 64 KiB.
const ZSTD_WINDOW_LOG: u32 = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coding {
    Gzip,
    Zstd,
}

impl Coding {
    fn name(self) -> &'static str {
        match self {
            Self::Gzip => "gzip",
            Self::Zstd => "zstd",
        }
    }

    /// The one with the highest weight that the client names; of equals, zstd.
    pub(crate) fn accepted_by(request: &Parts) -> Option<Self> {
        // HTTP/1.0 could not tell a body without a length from a truncated one.
        if request.method == Method::HEAD || request.version == Version::HTTP_10 {
            return None;
        }
        let weighed = |coding: Self| {
            let weight = items(&request.headers, &ACCEPT_ENCODING).find_map(|item| {
                let (name, weight) = item.split_once(';').unwrap_or((item, "q=1"));
                name.trim().eq_ignore_ascii_case(coding.name()).then_some(weight)
            });
            let weight: f32 = weight?.split_once('=')?.1.trim().parse().ok()?;
            (weight > 0.0).then_some((weight, coding))
        };
        [Self::Gzip, Self::Zstd]
            .into_iter()
            .filter_map(weighed)
            .max_by(|a, b| a.0.total_cmp(&b.0))
            .map(|(_, coding)| coding)
    }
}

fn items<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a str> + use<'a> {
    headers
        .get_all(name)
        .into_iter()
        .filter_map(|line| line.to_str().ok())
        .flat_map(|line| line.split(','))
        .map(str::trim)
}

fn is_text(headers: &HeaderMap) -> bool {
    let given = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let media = given.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    match media.split_once('/') {
        // It would hold an encoder for hours.
        Some(("text", subtype)) => subtype != "event-stream",
        Some((_, subtype)) if subtype.starts_with("grpc") || subtype.starts_with("connect+") => false,
        Some((_, subtype)) => {
            matches!(subtype.rsplit('+').next(), Some("json" | "xml" | "javascript" | "x-javascript" | "wasm"))
        }
        None => false,
    }
}

/// Changes the headers if the response is one to compress, and returns what its body must then pass through.
pub(crate) fn begin(response: &mut Response<impl Body>, accepted: Option<Coding>) -> Option<Encoder> {
    let (status, is_short) =
        (response.status(), response.body().size_hint().upper().is_some_and(|most| most < LEAST_BYTES));
    let headers = response.headers_mut();
    let has = |name, wanted: &str| items(headers, &name).any(|item| item.eq_ignore_ascii_case(wanted));
    let describes_bytes = [CONTENT_ENCODING, CONTENT_RANGE, TRAILER].iter().any(|name| headers.contains_key(name))
        || ["content-digest", "repr-digest", "digest", "content-md5"].iter().any(|name| headers.contains_key(*name));
    if is_short
        || status == StatusCode::PARTIAL_CONTENT
        || describes_bytes
        || has(CACHE_CONTROL, "no-transform")
        || !is_text(headers)
    {
        return None;
    }
    if !has(VARY, "accept-encoding") {
        headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
    }
    let encoder = Encoder::new(accepted?)?;
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static(accepted?.name()));
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    // A strong one would promise the servo's bytes.
    let strong = headers.get(ETAG).filter(|tag| !tag.as_bytes().starts_with(b"W/"));
    if let Some(Ok(weak)) = strong.map(|tag| HeaderValue::from_bytes(&[b"W/", tag.as_bytes()].concat())) {
        headers.insert(ETAG, weak);
    }
    Some(encoder)
}

pub(crate) struct Encoder {
    writer: Box<Writer>,
    _permit: SemaphorePermit<'static>,
}

enum Writer {
    Gzip(GzEncoder<Vec<u8>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
}

impl Encoder {
    fn new(coding: Coding) -> Option<Self> {
        let _permit = ENCODERS.try_acquire().ok()?;
        let writer = match coding {
            Coding::Gzip => Writer::Gzip(GzEncoder::new(Vec::new(), flate2::Compression::new(GZIP_LEVEL))),
            Coding::Zstd => {
                let mut encoder = zstd::Encoder::new(Vec::new(), ZSTD_LEVEL).ok()?;
                encoder.set_parameter(CParameter::WindowLog(ZSTD_WINDOW_LOG)).ok()?;
                Writer::Zstd(encoder)
            }
        };
        Some(Self { writer: Box::new(writer), _permit })
    }

    pub(crate) fn encode(&mut self, data: &[u8]) -> io::Result<Bytes> {
        let flushed = |to: &mut dyn Write| to.write_all(data).and_then(|()| to.flush());
        let output = match &mut *self.writer {
            Writer::Gzip(gzip) => flushed(gzip).map(|()| gzip.get_mut()),
            Writer::Zstd(zstd) => flushed(zstd).map(|()| zstd.get_mut()),
        };
        Ok(std::mem::take(output?).into())
    }

    pub(crate) fn finish(self) -> io::Result<Bytes> {
        match *self.writer {
            Writer::Gzip(gzip) => gzip.finish().map(Bytes::from),
            Writer::Zstd(zstd) => zstd.finish().map(Bytes::from),
        }
    }
}
