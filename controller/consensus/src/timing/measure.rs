//! Every controller measures the round trips to all others, so that a new leader need not start from nothing; the
//! leader chooses the timing.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use pontoon_core::command::SetTiming;
use pontoon_core::{KeyedCommand, State};
use pontoon_model::{ChosenTiming, ControllerId};
use pontoon_proto::{MeasureRequest, MeasuredReply};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::super::batcher::Batcher;
use super::super::config::Timing;
use super::super::encoded::Encoded;
use super::super::leadership::Leadership;
use super::super::peers::{Peer, Peers};
use super::super::state_machine::StateFeed;
use super::choice::{Chooser, Measured};
use super::{FlushTimes, Pace};

/// Interval between measurements of a member: a timing that has become too short is noticed within ten seconds, and a
/// few hundred bytes are no burden.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// A follower only needs something to start from when it is elected. With enough measurements, it takes one in this many.
const FOLLOWER_STRIDE: u64 = 5;

/// Timeout of a measurement: a member that takes longer is away, as not even the longest timing would be enough for it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Number of round trips kept per member.
const MAX_KEPT: usize = 20;

/// Minimum number of measurements before the round trip counts as known: the first may have waited for a new
/// connection.
const MIN_KNOWN: usize = 5;

/// The round trip is the third quartile of those kept: a member that was busy for a moment, or whose connection was
/// renewed, has not moved away.
const PARTS: usize = 3;

/// Timeout for the entry with the choice; the next measurement tries again.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A controller's timing and its measurements.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimingNow {
    pub timing: Timing,
    /// Whether the leader chose it.
    pub auto: bool,
    /// Duration of a slow flush of its log.
    pub flush: Duration,
    /// Round trips from it to the others.
    pub round_trips: BTreeMap<ControllerId, Duration>,
    /// Why its timing is too short, if it is.
    pub warning: Option<String>,
}

/// Measurements of one member.
#[derive(Debug, Clone, Default)]
struct MemberMeasurements {
    round_trips: VecDeque<Duration>,
    flush: Duration,
}

impl MemberMeasurements {
    fn add(&mut self, round_trip: Duration, flush: Duration) {
        if self.round_trips.len() == MAX_KEPT {
            self.round_trips.pop_front();
        }
        self.round_trips.push_back(round_trip);
        self.flush = flush;
    }

    fn round_trip(&self) -> Option<Duration> {
        let mut sorted: Vec<Duration> = self.round_trips.iter().copied().collect();
        sorted.sort_unstable();
        let last = sorted.len().checked_sub(1).filter(|last| *last + 1 >= MIN_KNOWN)?;
        sorted.get(last * PARTS / 4).copied()
    }
}

/// The timing in force and the measurements that it is chosen from. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct TimingState {
    pace: Pace,
    flushes: FlushTimes,
    known: Arc<Mutex<Measurements>>,
}

#[derive(Debug, Default)]
struct Measurements {
    members: BTreeMap<ControllerId, MemberMeasurements>,
    warning: Option<String>,
}

impl TimingState {
    pub(crate) fn new(pace: Pace, flushes: FlushTimes) -> Self {
        Self { pace, flushes, known: Arc::default() }
    }

    pub(crate) fn now(&self) -> TimingNow {
        let known = self.lock();
        let round_trips = known.members.iter().filter_map(|(id, answers)| Some((*id, answers.round_trip()?)));
        TimingNow {
            timing: self.pace.timing(),
            auto: self.pace.is_auto(),
            flush: self.flushes.slow(),
            round_trips: round_trips.collect(),
            warning: known.warning.clone(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Measurements> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Summary of the measurements of `voters`, which are all other voters.
    fn measured(&self, voters: &[ControllerId]) -> Measured {
        let known = self.lock();
        let answers = || voters.iter().filter_map(|id| known.members.get(id));
        Measured {
            round_trip: answers().filter_map(MemberMeasurements::round_trip).max().unwrap_or_default(),
            flush: answers().map(|answers| answers.flush).max().unwrap_or_default().max(self.flushes.slow()),
            whole: answers().filter(|answers| answers.round_trips.len() == MAX_KEPT).count() == voters.len(),
        }
    }

    /// Logs a warning once when the timing becomes too short, and again when it is long enough.
    fn warn(&self, measured: &Measured) {
        let warning = too_short(self.pace.timing(), self.pace.is_auto(), measured);
        let mut known = self.lock();
        match (&known.warning, &warning) {
            (None, Some(warning)) => tracing::warn!("{warning}"),
            (Some(_), None) => tracing::info!("the timing of this controller is long enough again"),
            _ => {}
        }
        known.warning = warning;
    }
}

/// Why `timing` is too short for the measurements, if it is.
fn too_short(timing: Timing, auto: bool, measured: &Measured) -> Option<String> {
    let Timing { heartbeat, election_min, .. } = timing;
    let needed = measured.needed();
    if auto && heartbeat < Duration::from_millis(ChosenTiming::MOST_MS.into()) {
        // The leader is about to choose a longer one.
        return None;
    }
    let remedy = match auto {
        true => "this is the longest automatic timing: a faster network or disk is needed",
        false => "set `timing = \"auto\"`, or longer times, in its configuration and restart it",
    };
    if heartbeat < needed {
        return Some(format!(
            "its heartbeat of {} ms is shorter than a round trip and a slow flush of the log ({} + {} ms), so \
             leaders may be replaced unnecessarily; {remedy}",
            heartbeat.as_millis(),
            ms(measured.round_trip),
            ms(measured.flush)
        ));
    }
    (election_min < heartbeat * 3).then(|| {
        format!(
            "its shortest election timeout of {} ms is less than 3 heartbeats of {} ms, so a lost message or two replace a \
             leader (measured: round trip {} ms, slow flush {} ms); {remedy}",
            election_min.as_millis(),
            heartbeat.as_millis(),
            ms(measured.round_trip),
            ms(measured.flush)
        )
    })
}

fn ms(duration: Duration) -> String {
    format!("{:.1}", duration.as_secs_f64() * 1e3)
}

/// The task that measures, and chooses the timing.
pub(crate) struct TimingTask {
    pub(crate) id: ControllerId,
    pub(crate) chosen: TimingState,
    pub(crate) peers: Peers,
    pub(crate) feed: StateFeed,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) batcher: Batcher,
}

impl TimingTask {
    /// Measures regularly, and chooses while this controller leads; never returns.
    pub(crate) async fn run(self) {
        let mut chooser = Chooser::default();
        for round in 0..u64::MAX {
            tokio::time::sleep(MEASURE_INTERVAL).await;
            let others = self.peers.others();
            let voters: Vec<ControllerId> = others.iter().filter(|peer| peer.is_voter()).map(Peer::id).collect();
            if self.leadership.borrow().leading || round % FOLLOWER_STRIDE == 0 || !self.chosen.measured(&voters).whole
            {
                self.measure(&others).await;
            }
            let measured = self.chosen.measured(&voters);
            self.chosen.warn(&measured);
            if !self.leadership.borrow().leading {
                // A new leader may choose at once.
                chooser = Chooser::default();
            } else if let Err(why) = self.choose(&mut chooser, &measured).await {
                tracing::debug!(why, "could not choose a new timing for the controllers");
            }
        }
    }

    async fn measure(&self, others: &[Peer]) {
        let answers = join_all(others.iter().map(|peer| async move { (peer.id(), self.ask(peer).await) })).await;
        let mut known = self.chosen.lock();
        known.members.retain(|id, _| others.iter().any(|peer| peer.id() == *id));
        for (id, answer) in answers {
            if let Some((round_trip, flush)) = answer {
                known.members.entry(id).or_default().add(round_trip, flush);
            }
        }
    }

    /// The round trip to `peer`, and the duration of a slow flush of its log.
    async fn ask(&self, peer: &Peer) -> Option<(Duration, Duration)> {
        let (mut client, from) = (peer.client(), self.id);
        let begun = Instant::now();
        let reply = timeout(REQUEST_TIMEOUT, client.measure(MeasureRequest { from })).await.ok()?.ok()?;
        Some((begun.elapsed(), Duration::from_micros(reply.into_inner().flush_us)))
    }

    async fn choose(&self, chooser: &mut Chooser, measured: &Measured) -> Result<(), String> {
        let (now, feature_level) = self.feed.look(|state: &State| (state.chosen_timing(), state.feature_level()));
        let readable = feature_level >= pontoon_core::level::OLDEST;
        if !self.chosen.pace.is_auto() || !readable {
            return Ok(());
        }
        let Some(next) = chooser.choose(Instant::now(), now.unwrap_or_default(), measured) else { return Ok(()) };
        tracing::info!(
            heartbeat_ms = next.heartbeat_ms,
            round_trip = ?measured.round_trip,
            flush = ?measured.flush,
            "choosing a new timing for the controllers"
        );
        let command = SetTiming { heartbeat_ms: next.heartbeat_ms }.into();
        let command = Encoded::new(&KeyedCommand { key: self.batcher.fresh_key(), command });
        let command = command.map_err(|error| error.to_string())?;
        let proposed = timeout(PROPOSE_TIMEOUT, self.batcher.propose(vec![command])).await;
        proposed.map_err(|error| error.to_string())?.map(drop).map_err(|error| error.to_string())
    }
}

impl From<TimingNow> for MeasuredReply {
    fn from(now: TimingNow) -> Self {
        let micros = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        Self {
            flush_us: micros(now.flush),
            heartbeat_us: micros(now.timing.heartbeat),
            election_min_us: micros(now.timing.election_min),
            election_max_us: micros(now.timing.election_max),
            auto: now.auto,
            round_trips_us: now.round_trips.into_iter().map(|(id, took)| (id, micros(took))).collect(),
            warning: now.warning,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(round_trip: u64, flush: u64) -> Measured {
        let millis = Duration::from_millis;
        Measured { round_trip: millis(round_trip), flush: millis(flush), whole: true }
    }

    #[test]
    fn the_warning_about_a_short_timing_has_the_measurements_and_a_remedy() {
        assert_eq!(too_short(Timing::lan(), false, &measured(40, 60)), None);
        assert_eq!(
            too_short(Timing::lan(), false, &measured(80, 30)).unwrap(),
            "its heartbeat of 100 ms is shorter than a round trip and a slow flush of the log (80.0 + 30.0 ms), so \
             leaders may be replaced unnecessarily; set `timing = \"auto\"`, or longer times, in its configuration \
             and restart it"
        );
        let hasty = Timing { election_min: Duration::from_millis(200), ..Timing::lan() };
        let said = too_short(hasty, false, &measured(1, 2)).unwrap();
        assert!(said.contains("200 ms is less than 3 heartbeats of 100 ms"), "{said}");
        assert!(said.contains("round trip 1.0 ms, slow flush 2.0 ms"), "{said}");
        assert_eq!(too_short(Timing::lan(), true, &measured(80, 30)), None, "it is about to be chosen anew");
        let millis = Duration::from_millis;
        let longest = Timing { heartbeat: millis(1_000), election_min: millis(3_000), election_max: millis(5_000) };
        assert_eq!(too_short(longest, true, &measured(700, 300)), None);
        assert!(too_short(longest, true, &measured(800, 300)).unwrap().contains("longest"));
    }

    #[test]
    fn the_round_trip_is_the_third_quartile() {
        let mut answers = MemberMeasurements::default();
        assert_eq!(answers.round_trip(), None);
        let millis = Duration::from_millis;
        answers.add(millis(90), millis(1));
        for _ in 1..MIN_KNOWN {
            assert_eq!(answers.round_trip(), None);
            answers.add(millis(1), millis(1));
        }
        assert_eq!(answers.round_trip(), Some(millis(1)), "the first had to connect");
        for _ in 0..2 * MAX_KEPT {
            answers.add(millis(1), millis(1));
        }
        let mut until_seen = 0;
        while answers.round_trip() == Some(millis(1)) {
            answers.add(millis(80), millis(1));
            until_seen += 1;
        }
        assert_eq!((until_seen, answers.round_trips.len()), (6, MAX_KEPT));
    }
}
