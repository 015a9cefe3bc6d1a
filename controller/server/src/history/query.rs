//! Reads the history of one app or host.

use std::io;
use std::ops::RangeInclusive;

use pontoon_model::{App, HostName, Timestamp};

use super::points::{AppPoint, HostPoint, Point, Slot};
use super::{History, Length, on_disk};

/// Which part of the history to read.
#[derive(Debug, Clone)]
pub(crate) struct Query {
    /// Unix milliseconds in the cluster's time.
    pub(crate) span: RangeInclusive<u64>,
    /// Most points; more are summed up.
    pub(crate) points: u64,
}

/// Points over the same time each, oldest first.
pub(crate) struct Series<P> {
    pub(crate) step_ms: u64,
    /// When each began, in the cluster's time. Times about which nothing is known are left out.
    pub(crate) points: Vec<(u64, P)>,
}

impl History {
    /// Slots know apps by name, so those from before `app` was created belong to a destroyed app and are left out.
    pub(crate) async fn of_app(&self, app: &App, query: Query) -> io::Result<Series<AppPoint>> {
        let name = app.name.clone();
        series(self, query, app.created_at, move |slot| slot.apps.get(&name).copied()).await
    }

    pub(crate) async fn of_host(&self, host: HostName, query: Query) -> io::Result<Series<HostPoint>> {
        series(self, query, Timestamp(0), move |slot| slot.hosts.get(&host).copied()).await
    }
}

/// The history of what `find` finds in each slot, from the one that contains `start` on.
async fn series<P: Point + Send + 'static>(
    history: &History,
    query: Query,
    start: Timestamp,
    find: impl Fn(&Slot) -> Option<P> + Send + 'static,
) -> io::Result<Series<P>> {
    let files = history.files.clone();
    on_disk(move || {
        let (from, to) = (*query.span.start(), *query.span.end());
        let minutes = Length::Minute.millis();
        let length = if (to - from) / minutes <= Length::Minute.kept() { Length::Minute } else { Length::Hour };
        let mut slots = files.read(length, from / length.millis()..=to / length.millis())?;
        slots.retain(|slot| slot.at >= start.0 / length.millis());
        let together = ((to - from) / length.millis()).div_ceil(query.points.max(1)).max(1);
        let found = slots.iter().filter_map(|slot| Some((slot.at / together, find(slot)?))).collect::<Vec<_>>();
        let step_ms = together * length.millis();
        let sum_up = |same: &[(u64, P)]| {
            let points: Vec<P> = same.iter().map(|(_, point)| *point).collect();
            (same[0].0 * step_ms, P::sum_up(&points))
        };
        Ok(Series { step_ms, points: found.chunk_by(|one, next| one.0 == next.0).map(sum_up).collect() })
    })
    .await
}

impl AppPoint {
    pub(crate) fn to_response(self, at: u64, step_ms: u64) -> pontoon_api::observability::history::AppPoint {
        let millis = |part| self.counts.quantile(part).map(|micros| micros as f64 / 1e3);
        pontoon_api::observability::history::AppPoint {
            at,
            requests: self.counts.requests,
            errors: self.counts.statuses[4],
            rate: self.counts.requests as f64 * 1e3 / step_ms as f64,
            p50_ms: millis(0.5),
            p95_ms: millis(0.95),
            cpu: self.cpu,
            memory: self.memory,
            servos: self.servos,
        }
    }
}

impl HostPoint {
    pub(crate) fn to_response(self, at: u64) -> pontoon_api::observability::history::HostPoint {
        pontoon_api::observability::history::HostPoint {
            at,
            cpu: self.cpu,
            memory: self.memory,
            disk_free: self.disk_free,
        }
    }
}
