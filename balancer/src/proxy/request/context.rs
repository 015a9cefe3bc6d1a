//! What both transports know about a request once it has a route.

use std::time::{Duration, Instant};

use http::Version;

use crate::proxy::client::Client;
use crate::proxy::worker::Worker;
use crate::table::Settings;

const UNREADABLE_LOG_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct RequestContext<'a> {
    pub(crate) worker: &'a Worker,
    pub(crate) client: &'a Client,
    pub(crate) settings: &'a Settings,
    pub(crate) host: &'a str,
}

impl RequestContext<'_> {
    /// Logs why a servo's response cannot be parsed, at most once a minute for each worker: an app may send many.
    pub(crate) fn log_unreadable(&self, error: &dyn std::error::Error) {
        let now = Instant::now();
        let noted = self.worker.unreadable_logged_at.get();
        if noted.is_none_or(|at| now.duration_since(at) >= UNREADABLE_LOG_INTERVAL) {
            self.worker.unreadable_logged_at.set(Some(now));
            tracing::warn!(host = self.host, %error, "a servo's response is not valid HTTP; it was answered with 502");
        }
    }
}

/// The protocol as written in the access log.
pub(crate) fn protocol(version: Version, client: &Client) -> &'static str {
    match (version, client.secure) {
        (Version::HTTP_2, true) => "https/2",
        (Version::HTTP_2, false) => "http/2",
        (Version::HTTP_10, true) => "https/1.0",
        (Version::HTTP_10, false) => "http/1.0",
        (_, true) => "https/1.1",
        (_, false) => "http/1.1",
    }
}
