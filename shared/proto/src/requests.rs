//! Request statistics of balancers, and single requests while a client watches them.

use pontoon_model::{AppName, BalancerName, ControllerId, ServoId, Timestamp, wire};
use serde::{Deserialize, Serialize};

/// Upper bounds of the latency histogram (time to first byte), in microseconds. There is one more bucket above the last. The
/// bounds are the defaults of Prometheus clients, with finer ones below, because servos are near.
pub const LATENCY_BOUNDS: [u64; 13] = [
    1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000, 10_000_000,
];

/// How often a balancer reports.
pub const REPORT_EVERY: std::time::Duration = std::time::Duration::from_secs(5);

/// Request counts over some time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestCounts {
    pub requests: u64,
    /// Responses by status class: `1xx` to `5xx`.
    pub statuses: [u64; 5],
    /// Responses by time to first byte: one bucket per bound in [`LATENCY_BOUNDS`], and one for those that took longer.
    pub latency: [u64; LATENCY_BOUNDS.len() + 1],
}

impl RequestCounts {
    pub fn add(&mut self, other: &Self) {
        self.requests += other.requests;
        self.statuses.iter_mut().zip(other.statuses).for_each(|(sum, part)| *sum += part);
        self.latency.iter_mut().zip(other.latency).for_each(|(sum, part)| *sum += part);
    }

    /// The difference to earlier counts.
    #[must_use]
    pub fn since(&self, before: &Self) -> Self {
        let mut less = *self;
        less.requests = less.requests.saturating_sub(before.requests);
        less.statuses.iter_mut().zip(before.statuses).for_each(|(sum, part)| *sum = sum.saturating_sub(part));
        less.latency.iter_mut().zip(before.latency).for_each(|(sum, part)| *sum = sum.saturating_sub(part));
        less
    }

    /// A quantile of the latency in microseconds, interpolated linearly between the bounds. Values above the last bound count
    /// as that. `None` without responses.
    pub fn quantile(&self, part: f64) -> Option<u64> {
        let all: u64 = self.latency.iter().sum();
        let wanted = part * all as f64;
        let (mut below, mut from) = (0.0, 0);
        for (count, bound) in self.latency.iter().zip(LATENCY_BOUNDS) {
            let count = *count as f64;
            if count > 0.0 && below + count >= wanted {
                let share = ((wanted - below) / count).clamp(0.0, 1.0);
                return Some(from + ((bound - from) as f64 * share) as u64);
            }
            (below, from) = (below + count, bound);
        }
        (all > 0).then_some(from)
    }
}

/// The state of a servo at one balancer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServoLoad {
    pub servo: ServoId,
    /// Requests in flight from this balancer.
    pub in_flight: u32,
    /// Whether it failed recently and is only tried after the others.
    pub ejected: bool,
}

/// Statistics of one app at one balancer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppReport {
    pub app: AppName,
    /// Since the previous report of this app.
    pub counts: RequestCounts,
    pub in_flight: u64,
    /// Servos with requests in flight, and ejected ones.
    pub servos: Vec<ServoLoad>,
}

/// The apps whose numbers changed since the previous report, the busiest first. Apps over the limit come with the next report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestReport {
    /// At most [`RequestReport::MOST_APPS`].
    pub apps: Vec<AppReport>,
}

impl RequestReport {
    /// About 250 KB every five seconds.
    pub const MOST_APPS: usize = 1_000;
    /// Servos in one report, of all apps together: about 130 KB more.
    pub const MOST_SERVOS: usize = 10_000;
}

/// Asks a controller for the request statistics of its balancers.
#[wire(kind = 395, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestStatsRequest {
    pub from: ControllerId,
    /// `None`: of all apps.
    pub app: Option<AppName>,
}

#[wire(kind = 396, level = 1)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestStatsReply {
    /// Ordered by app and balancer.
    pub rows: Vec<RequestsRow>,
}

/// Statistics of one app at one balancer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestsRow {
    pub app: AppName,
    pub balancer: BalancerName,
    /// Age of the last report, in milliseconds.
    pub heard_ms_ago: u64,
    /// In the last 10 seconds, minute and five minutes.
    pub windows: [RequestCounts; 3],
    /// As of the last report.
    pub in_flight: u64,
    /// As of the last report.
    pub servos: Vec<ServoLoad>,
}

/// Selects the requests that a client watches.
#[wire(kind = 397, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TailRequest {
    pub app: AppName,
    /// Lowest response status.
    pub status_from: u16,
    /// Highest response status.
    pub status_to: u16,
}

/// Requests of one app at one balancer, for a client that watches them.
#[wire(kind = 398, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TailChunk {
    /// As in [`crate::BalancerDirective::TailWanted`].
    pub stream: u64,
    /// The balancer that answered them; set by the controller.
    pub balancer: Option<BalancerName>,
    /// At most [`TailChunk::MOST_LINES`]. If there were more, this is an even sample.
    pub lines: Vec<RequestLine>,
    /// How many requests are not included.
    pub left_out: u64,
}

impl TailChunk {
    /// There are four chunks a second, so this is more than anybody can read.
    pub const MOST_LINES: usize = 50;
}

/// A request that was answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestLine {
    pub at: Timestamp,
    pub client: String,
    pub method: String,
    /// The requested host name.
    pub host: String,
    /// With the query string; cut at 2,000 bytes.
    pub path: String,
    /// `http/1.1` or `http/2`; with TLS `https/…`.
    pub protocol: String,
    pub status: u16,
    /// Bytes of the response body that were sent.
    pub bytes: u64,
    /// Time until the end of the response, in microseconds.
    pub micros: u64,
    /// The servo that answered; `None` if the balancer did.
    pub servo: Option<ServoId>,
    /// The request id that the servo got, to find the request in the app's log.
    pub request_id: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(latency: &[(usize, u64)]) -> RequestCounts {
        let mut counts = RequestCounts::default();
        latency.iter().for_each(|(at, count)| counts.latency[*at] = *count);
        counts
    }

    #[test]
    fn a_quantile_is_between_its_bounds() {
        assert_eq!(RequestCounts::default().quantile(0.5), None);
        let even = counts(&[(3, 100)]);
        assert_eq!(
            (even.quantile(0.0), even.quantile(0.5), even.quantile(1.0)),
            (Some(5_000), Some(7_500), Some(10_000))
        );
        let two = counts(&[(0, 90), (8, 10)]);
        assert_eq!((two.quantile(0.9), two.quantile(0.95)), (Some(1_000), Some(375_000)));
        assert_eq!(counts(&[(13, 1)]).quantile(0.5), Some(10_000_000), "at least that");
    }

    #[test]
    fn sums_and_differences_belong_together() {
        let one = RequestCounts { requests: 3, statuses: [0, 2, 0, 1, 0], ..counts(&[(2, 3)]) };
        let other = RequestCounts { requests: 1, statuses: [0, 0, 0, 0, 1], ..counts(&[(13, 1)]) };
        let mut sum = one;
        sum.add(&other);
        assert_eq!((sum.since(&one), sum.requests), (other, 4));
        assert_eq!(one.since(&sum).requests, 0, "what is smaller began anew");
    }
}
