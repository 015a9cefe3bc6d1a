//! Traffic settings: how balancers handle the requests of an app.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, wire};

/// The traffic settings of an app. The defaults suit most apps.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Traffic {
    /// Session affinity: a signed cookie keeps a browser on the same servo while that is up.
    pub affinity: bool,
    /// Whether requests that are not idempotent may be retried, although the first servo may have processed them. Their bodies
    /// are then buffered in memory, up to [`Traffic::MOST_KEPT_BYTES`] each.
    pub retry_unsafe: bool,
    /// If a servo answers with one of these statuses, the request is retried with another servo. Applies to idempotent
    /// requests, and to all with `retry_unsafe`.
    pub retry_statuses: BTreeSet<u16>,
    /// How long a request waits if no servo is ready, in milliseconds; 0: not at all.
    pub hold_ms: u32,
    /// Limit of concurrent requests per balancer and servo; 0: none. Further requests wait, up to `hold_ms`.
    pub servo_requests: u32,
    /// For how long a new servo gets fewer requests than the others, in milliseconds; 0: no slow start.
    pub slow_start_ms: u32,
    /// Largest request body, in bytes; 0: no limit.
    pub body_bytes: u64,
    /// Largest request head, in bytes.
    pub head_bytes: u32,
    /// Timeout for the first byte of a servo's response after it has the request, in milliseconds.
    pub first_byte_ms: u32,
    /// Idle timeout within a body, in milliseconds; 0: none.
    pub idle_ms: u32,
    /// Whether the servos speak HTTP/2 without TLS, which gRPC needs, instead of HTTP/1.1.
    pub http2: bool,
    /// Rate limit in requests per second for each client address (IPv6: each /64), with bursts of twice as many; 0: none.
    pub rate: u32,
    /// Whether plain HTTP is also redirected for names without a certificate, as a proxy in front has theirs.
    pub https_only: bool,
    /// `max-age` of the `Strict-Transport-Security` header on HTTPS responses, in seconds; 0: no header.
    pub hsts_seconds: u32,
    /// Whether every request is answered with the maintenance page.
    pub maintenance: bool,
    /// HTML of the maintenance page; empty: the default page.
    pub maintenance_page: String,
    /// HTML of the page for requests that no servo answers; empty: the default page.
    pub error_page: String,
    /// Whether text responses are compressed with zstd or gzip for clients that accept it. Left out if false.
    #[since(5)]
    pub compress: bool,
    /// Whether plain HTTP is served although the name has a certificate. Left out if false.
    #[since(8)]
    pub allow_http: bool,
    /// Whether a DNS service or a proxy in front sends visitors to another site when one fails. The app's names are
    /// then not examined. Left out if false.
    #[since(8)]
    pub own_failover: bool,
}

impl Traffic {
    /// How much of a request body is buffered for a retry with `retry_unsafe`.
    pub const MOST_KEPT_BYTES: usize = 1024 * 1024;
    /// Limit of a page: enough without embedded images, and small enough for a thousand apps with two pages each.
    pub const MOST_PAGE_BYTES: usize = 64 * 1024;
    /// Allowed values of `hold_ms`. Browsers and proxies in front give up after about a minute.
    pub const HOLD_MS: RangeInclusive<u32> = 0..=60_000;
    /// Allowed values of `slow_start_ms`.
    pub const SLOW_START_MS: RangeInclusive<u32> = 0..=600_000;
    /// Allowed values of `head_bytes`. Browsers need at least 1 KiB, and balancers never read more than the upper limit.
    pub const HEAD_BYTES: RangeInclusive<u32> = 1_024..=32_768;
    /// Allowed values of `first_byte_ms`: up to an hour.
    pub const FIRST_BYTE_MS: RangeInclusive<u32> = 100..=3_600_000;
    /// Allowed values of `idle_ms`, besides 0.
    pub const IDLE_MS: RangeInclusive<u32> = 1_000..=86_400_000;
    /// Allowed values of `retry_statuses`: only those that mean a failure of the servo.
    pub const RETRY_STATUSES: RangeInclusive<u16> = 500..=599;
    /// Largest `hsts_seconds`: two years, as the preload lists of browsers require.
    pub const MOST_HSTS_SECONDS: u32 = 63_072_000;

    /// As a JSON object, also with the fields that are left out while they have their default.
    pub fn fields(&self) -> serde_json::Result<serde_json::Value> {
        let mut fields = serde_json::to_value(self)?;
        fields["compress"] = self.compress.into();
        fields["allow_http"] = self.allow_http.into();
        fields["own_failover"] = self.own_failover.into();
        Ok(fields)
    }

    /// Validates the settings. The error is a sentence for the user.
    pub fn check(&self) -> Result<(), String> {
        if self.allow_http && self.https_only {
            return Err("allow_http and https_only contradict each other; turn one of them off".to_owned());
        }
        in_range("hold_ms", self.hold_ms, &Self::HOLD_MS)?;
        in_range("slow_start_ms", self.slow_start_ms, &Self::SLOW_START_MS)?;
        in_range("head_bytes", self.head_bytes, &Self::HEAD_BYTES)?;
        in_range("first_byte_ms", self.first_byte_ms, &Self::FIRST_BYTE_MS)?;
        if self.idle_ms != 0 {
            in_range("idle_ms", self.idle_ms, &Self::IDLE_MS)?;
        }
        in_range("hsts_seconds", self.hsts_seconds, &(0..=Self::MOST_HSTS_SECONDS))?;
        for status in &self.retry_statuses {
            in_range("retry_statuses", *status, &Self::RETRY_STATUSES)?;
        }
        for (name, page) in [("maintenance_page", &self.maintenance_page), ("error_page", &self.error_page)] {
            if page.len() > Self::MOST_PAGE_BYTES {
                return Err(format!("{name} has {} bytes; the limit is {}", page.len(), Self::MOST_PAGE_BYTES));
            }
        }
        Ok(())
    }
}

/// The traffic settings of an app, if they differ from the defaults.
#[wire(kind = 51, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficRow {
    pub app: AppName,
    pub traffic: Traffic,
    /// Raft index of the last change.
    pub version: u64,
}

fn in_range<T: PartialOrd + std::fmt::Display>(name: &str, value: T, range: &RangeInclusive<T>) -> Result<(), String> {
    if range.contains(&value) {
        return Ok(());
    }
    Err(format!("{name} is {value}; it must be from {} to {}", range.start(), range.end()))
}

impl Default for Traffic {
    fn default() -> Self {
        Self {
            affinity: false,
            retry_unsafe: false,
            retry_statuses: BTreeSet::new(),
            hold_ms: 10_000,
            servo_requests: 0,
            slow_start_ms: 0,
            body_bytes: 0,
            head_bytes: *Self::HEAD_BYTES.end(),
            first_byte_ms: 60_000,
            idle_ms: 0,
            http2: false,
            rate: 0,
            compress: false,
            allow_http: false,
            own_failover: false,
            https_only: false,
            hsts_seconds: 0,
            maintenance: false,
            maintenance_page: String::new(),
            error_page: String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_allowed_and_what_is_out_of_range_is_named() {
        let good = Traffic::default();
        good.check().unwrap();
        for (bad, says) in [
            (Traffic { hold_ms: 60_001, ..good.clone() }, "hold_ms is 60001; it must be from 0 to 60000"),
            (Traffic { head_bytes: 10, ..good.clone() }, "head_bytes is 10"),
            (Traffic { first_byte_ms: 0, ..good.clone() }, "first_byte_ms is 0"),
            (Traffic { allow_http: true, https_only: true, ..good.clone() }, "contradict each other"),
            (Traffic { idle_ms: 1, ..good.clone() }, "idle_ms is 1"),
            (Traffic { retry_statuses: [404].into(), ..good.clone() }, "retry_statuses is 404"),
            (Traffic { error_page: "x".repeat(65_537), ..good }, "error_page has 65537 bytes"),
        ] {
            let error = bad.check().unwrap_err();
            assert!(error.contains(says), "{error}");
        }
    }
}
