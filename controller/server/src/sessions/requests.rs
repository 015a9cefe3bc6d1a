//! Request counts from the balancers that are connected to this controller: in memory only, never replicated. For the
//! total, the counts of all controllers are added up.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pontoon_consensus::Consensus;
use pontoon_core::State;
use pontoon_model::{AppName, BalancerName, Timestamp, side_release};
use pontoon_proto::{AppReport, REPORT_EVERY, RequestCounts, RequestReport, RequestStatsReply, RequestsRow, ServoLoad};
use tokio::time::Instant;

use crate::peers::requests_all;

/// The time windows that counts are shown for. A balancer reports every five seconds.
pub(crate) const WINDOWS: [Duration; 3] = [Duration::from_secs(10), Duration::from_secs(60), Duration::from_secs(300)];
/// Reports older than this are merged, since only the longest window needs them.
const MERGE_AFTER: Duration = Duration::from_secs(70);
/// A merged slot covers at most this much time.
const MAX_SLOT: Duration = Duration::from_secs(30);
/// Numbers of in-flight requests older than this are ignored: balancers send new ones with every report.
pub(crate) const IN_FLIGHT_VALID: Duration = Duration::from_secs(15);
/// Limit for apps × balancers: 50 MB when all of them are busy. Beyond it, the least recently active rows are dropped.
const MAX_ROWS: usize = 10_000;

/// The request counts by app and balancer. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct RequestStats {
    rows: Arc<Mutex<BTreeMap<(AppName, BalancerName), Row>>>,
}

#[derive(Debug)]
struct Row {
    /// Tells the app from a later one with the same name.
    app_created_at: Option<Timestamp>,
    reported_at: Instant,
    in_flight: u64,
    servos: Vec<ServoLoad>,
    /// Oldest first.
    slots: VecDeque<Slot>,
}

#[derive(Debug)]
struct Slot {
    from: Instant,
    to: Instant,
    counts: RequestCounts,
}

/// When the app was created that a row's name stands for: balancers report each release of a split app under a label.
fn created_at(state: &State, name: &AppName) -> Option<Timestamp> {
    let app = state.app(name).or_else(|| state.app(&side_release::of_label(name.as_str())?.0));
    app.map(|app| app.created_at)
}

impl Row {
    fn add(&mut self, report: AppReport, now: Instant) {
        (self.reported_at, self.in_flight, self.servos) = (now, report.in_flight, report.servos);
        if report.counts == RequestCounts::default() {
            return;
        }
        self.slots.push_back(Slot {
            from: now.checked_sub(REPORT_EVERY).unwrap_or(now),
            to: now,
            counts: report.counts,
        });
        let is_old = |slot: &Slot, age: Duration| now.duration_since(slot.to) > age;
        while self.slots.front().is_some_and(|slot| is_old(slot, WINDOWS[2])) {
            self.slots.pop_front();
        }
        // Merge the newest of the old slots into the one before it.
        let old = self.slots.iter().take_while(|slot| is_old(slot, MERGE_AFTER)).count();
        if let Some([before, last]) = old.checked_sub(2).map(|at| [at, at + 1])
            && self.slots[last].to.duration_since(self.slots[before].from) <= MAX_SLOT
            && let Some(last) = self.slots.remove(last)
        {
            self.slots[before].to = last.to;
            self.slots[before].counts.add(&last.counts);
        }
    }

    fn window(&self, length: Duration, now: Instant) -> RequestCounts {
        let mut sum = RequestCounts::default();
        let recent = self.slots.iter().rev().take_while(|slot| now.duration_since(slot.to) < length);
        recent.for_each(|slot| sum.add(&slot.counts));
        sum
    }
}

impl RequestStats {
    /// The counts of all controllers, for one app or for all, and whether every controller has answered.
    pub(crate) async fn of_all(&self, consensus: &Consensus, app: Option<&AppName>) -> (Vec<RequestsRow>, bool) {
        let others = consensus.peers().others();
        let answers = requests_all(consensus.id(), &others, app).await;
        self.forget_destroyed_apps(&consensus.feed().snapshot());
        let complete = answers.len() == others.len();
        (merge(answers.into_iter().chain([self.answer(app)])), complete)
    }

    pub(crate) fn record(&self, state: &State, balancer: &BalancerName, mut report: RequestReport) {
        let now = Instant::now();
        // Enforce the limit that balancers should keep to.
        report.apps.truncate(RequestReport::MOST_APPS);
        let mut rows = self.lock();
        for app in report.apps {
            let app_created_at = created_at(state, &app.app);
            let row = rows.entry((app.app.clone(), balancer.clone()));
            let row = row.or_insert_with(|| Row {
                app_created_at,
                reported_at: now,
                in_flight: 0,
                servos: Vec::new(),
                slots: VecDeque::new(),
            });
            if std::mem::replace(&mut row.app_created_at, app_created_at) != app_created_at {
                row.slots.clear();
            }
            row.add(app, now);
        }
        if rows.len() > MAX_ROWS {
            rows.retain(|_, row| now.duration_since(row.reported_at) <= WINDOWS[2]);
            let excess = rows.len().saturating_sub(MAX_ROWS);
            let mut quiet: Vec<_> = rows.iter().map(|(key, row)| (row.reported_at, key.clone())).collect();
            quiet.sort_unstable();
            quiet.iter().take(excess).for_each(|(_, key)| drop(rows.remove(key)));
        }
    }

    pub(crate) fn forget_destroyed_apps(&self, state: &State) {
        self.lock().retain(|(name, _), row| row.app_created_at == created_at(state, name));
    }

    /// The counts of one app, or of all.
    pub(crate) fn answer(&self, app: Option<&AppName>) -> RequestStatsReply {
        let now = Instant::now();
        let mut rows = self.lock();
        rows.retain(|_, row| now.duration_since(row.reported_at) <= WINDOWS[2]);
        let row = |((app, balancer), row): (&(AppName, BalancerName), &Row)| RequestsRow {
            app: app.clone(),
            balancer: balancer.clone(),
            heard_ms_ago: now.duration_since(row.reported_at).as_millis() as u64,
            windows: WINDOWS.map(|length| row.window(length, now)),
            in_flight: row.in_flight,
            servos: row.servos.clone(),
        };
        // Balancers report the releases of a split app, too, each under its label.
        let is_app = |name: &AppName| side_release::of_label(name.as_str()).is_none();
        let wanted =
            |((name, _), _): &(&(AppName, BalancerName), &Row)| app.map_or_else(|| is_app(name), |app| app == name);
        RequestStatsReply { rows: rows.iter().filter(wanted).map(row).collect() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(AppName, BalancerName), Row>> {
        // Plain data: a panic elsewhere leaves it usable.
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Adds up the counts of several controllers. A balancer that changed its controller is counted at each for the time
/// that it was connected there. The number of in-flight requests is the latest, if it is recent.
pub(crate) fn merge(answers: impl IntoIterator<Item = RequestStatsReply>) -> Vec<RequestsRow> {
    let mut all: BTreeMap<(AppName, BalancerName), RequestsRow> = BTreeMap::new();
    for row in answers.into_iter().flat_map(|answer| answer.rows) {
        let key = (row.app.clone(), row.balancer.clone());
        match all.get_mut(&key) {
            Some(sum) => {
                sum.windows.iter_mut().zip(&row.windows).for_each(|(sum, part)| sum.add(part));
                if row.heard_ms_ago < sum.heard_ms_ago {
                    (sum.heard_ms_ago, sum.in_flight, sum.servos) = (row.heard_ms_ago, row.in_flight, row.servos);
                }
            }
            None => drop(all.insert(key, row)),
        }
    }
    let mut rows: Vec<_> = all.into_values().collect();
    for row in rows.iter_mut().filter(|row| Duration::from_millis(row.heard_ms_ago) > IN_FLIGHT_VALID) {
        (row.in_flight, row.servos) = (0, Vec::new());
    }
    rows
}

/// Requests per second in a window of `length`.
pub(crate) fn rate(length: Duration, counts: &RequestCounts) -> f64 {
    counts.requests as f64 / length.as_secs_f64()
}

#[cfg(test)]
mod tests {
    use pontoon_model::ServoId;

    use super::*;

    fn report(app: &str, requests: u64, in_flight: u64) -> RequestReport {
        let counts = RequestCounts { requests, statuses: [0, requests, 0, 0, 0], ..RequestCounts::default() };
        let servos = (in_flight > 0).then_some(ServoLoad { servo: ServoId(1), in_flight: 1, ejected: false });
        let report = AppReport { app: app.parse().unwrap(), counts, in_flight, servos: servos.into_iter().collect() };
        RequestReport { apps: vec![report] }
    }

    fn requests(row: &RequestsRow) -> [u64; 3] {
        row.windows.map(|window| window.requests)
    }

    #[tokio::test(start_paused = true)]
    async fn each_window_counts_its_reports_and_old_reports_are_merged() {
        tokio::time::advance(Duration::from_secs(1_000)).await;
        let (stats, balancer) = (RequestStats::default(), "b".parse().unwrap());
        for _ in 0..120 {
            tokio::time::advance(REPORT_EVERY).await;
            stats.record(&State::default(), &balancer, report("a", 50, 0));
        }
        let answer = stats.answer(None);
        let [ten, minute, five] = requests(&answer.rows[0]);
        assert_eq!((ten, minute), (100, 600));
        // Merged reports leave the window together.
        assert!((2_700..=3_300).contains(&five), "{five}");
        let slots = stats.lock().values().next().unwrap().slots.len();
        assert!(slots <= 14 + 10, "{slots}");
        tokio::time::advance(Duration::from_secs(61)).await;
        assert_eq!(requests(&stats.answer(None).rows[0])[..2], [0, 0]);
        tokio::time::advance(Duration::from_secs(300)).await;
        assert!(stats.answer(None).rows.is_empty(), "one that was quiet for so long is forgotten");
    }

    #[tokio::test(start_paused = true)]
    async fn a_balancer_that_changed_its_controller_is_counted_once_with_its_latest_in_flight_requests() {
        let (one, other, balancer) = (RequestStats::default(), RequestStats::default(), "b".parse().unwrap());
        one.record(&State::default(), &balancer, report("a", 3, 9));
        one.record(&State::default(), &balancer, report("x", 1, 0));
        tokio::time::advance(Duration::from_secs(5)).await;
        other.record(&State::default(), &balancer, report("a", 4, 2));
        let app = "a".parse().unwrap();
        let ask = || merge([one.answer(Some(&app)), other.answer(Some(&app))]);
        let rows = ask();
        assert_eq!((rows.len(), requests(&rows[0]), rows[0].in_flight), (1, [7, 7, 7], 2));
        tokio::time::advance(IN_FLIGHT_VALID + Duration::from_secs(1)).await;
        let rows = ask();
        assert_eq!((requests(&rows[0]), rows[0].in_flight, rows[0].servos.len()), ([0, 7, 7], 0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn the_memory_is_bounded() {
        let stats = RequestStats::default();
        for balancer in 0..MAX_ROWS / 1_000 + 2 {
            let apps = (0..1_500).flat_map(|app| report(&format!("a{app}"), 1, 0).apps).collect();
            stats.record(&State::default(), &format!("b{balancer}").parse().unwrap(), RequestReport { apps });
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        let rows = stats.answer(None).rows;
        assert_eq!(rows.len(), MAX_ROWS);
        assert!(rows.iter().all(|row| row.balancer.as_str() != "b0"), "the least recently active rows are dropped");
    }
}
