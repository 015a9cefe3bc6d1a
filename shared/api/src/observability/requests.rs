//! Request statistics of an app, and its requests as they are answered.

use std::collections::BTreeMap;

use pontoon_model::{AppName, BalancerName, ServoId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Request statistics of an app. Balancers report every five seconds, so the windows are accurate to five seconds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AppRequests {
    pub app: AppName,
    /// The last 10, 60 and 300 seconds, summed over all balancers.
    pub windows: Vec<Window>,
    /// Requests in flight, including upgraded connections.
    pub in_flight: u64,
    /// Balancers that had requests.
    pub balancers: Vec<BalancerRequests>,
    /// False if a controller did not answer, so that the numbers of some balancers may be missing.
    pub complete: bool,
}

/// Request statistics of a time window that ends now.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Window {
    pub seconds: u32,
    pub requests: u64,
    pub rate: f64,
    /// Responses by status class, `1xx` to `5xx`.
    pub statuses: BTreeMap<String, u64>,
    /// Median time to first byte, in milliseconds; null without responses. It comes from a histogram with bounds from 1 ms to
    /// 10 s, so slower responses count as 10 s.
    pub p50_ms: Option<f64>,
    pub p90_ms: Option<f64>,
    pub p99_ms: Option<f64>,
}

/// Request statistics of one balancer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BalancerRequests {
    pub name: BalancerName,
    pub windows: Vec<Window>,
    pub in_flight: u64,
    /// Age of its last report.
    pub heard_ms_ago: u64,
}

/// A line of `GET /v1/apps/{app}/requests/tail`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum TailLine {
    /// A request that was answered.
    Request {
        /// When it arrived, in Unix milliseconds.
        at: u64,
        /// The balancer that answered it.
        balancer: String,
        client: String,
        method: String,
        /// The requested host name.
        host: String,
        /// With the query string; cut at 2,000 bytes.
        path: String,
        /// `http/1.1` or `http/2`; with TLS `https/…`.
        protocol: String,
        status: u16,
        /// Bytes of the response body that were sent.
        bytes: u64,
        /// Time until the end of the response, in milliseconds.
        ms: f64,
        /// The servo that answered; absent if the balancer did.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        servo: Option<ServoId>,
        /// The request id that the servo got, to find the request in the app's log.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        request_id: Option<String>,
    },
    /// Number of requests that are not shown, because there were too many.
    LeftOut { balancer: String, left_out: u64 },
}
