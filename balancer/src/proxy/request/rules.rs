//! Rules of an app that a request must pass before any servo gets it.

use std::time::Duration;

use http::header::{CONTENT_LENGTH, HeaderMap};
use http::request::Parts;
use http_body::Body;
use hyper::body::Incoming;

use crate::proxy::client::Client;
use crate::proxy::request::pages::Page;
use crate::table::Settings;

/// Bytes around a header's name and value: colon, space, line end.
const AROUND_HEADER: usize = 4;

/// What the rules need to know about a request.
pub(crate) struct RequestMeta {
    /// Size of target and headers.
    pub(crate) head_bytes: usize,
    /// Size of the body, if known.
    pub(crate) body_bytes: Option<u64>,
}

impl RequestMeta {
    pub(crate) fn of(parts: &Parts, body: &Incoming) -> Self {
        Self {
            head_bytes: size_of(parts),
            body_bytes: body.size_hint().exact().or_else(|| content_length(&parts.headers)),
        }
    }
}

/// Refuses a request that the app's settings do not allow.
pub(crate) fn check(meta: &RequestMeta, settings: &Settings, client: &Client, host: &str) -> Result<(), Page> {
    let traffic = &settings.traffic;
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

fn size_of(parts: &Parts) -> usize {
    let target = parts.uri.path_and_query().map_or(0, |path| path.as_str().len());
    let headers = parts.headers.iter().map(|(name, value)| name.as_str().len() + value.len() + AROUND_HEADER);
    headers.sum::<usize>() + target
}

fn content_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}
