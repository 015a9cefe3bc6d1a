//! Follows where the servos and the data are, and records what `status` says and predicts.

use std::fmt;
use std::ops::Range;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_api::apps::servos::Servo;
use pontoon_api::observability::outages::Outages;
use pontoon_api::problems::ProblemKind;
use pontoon_api::states::ServoState;
use pontoon_api::{Status, call};

use super::{World, check};
use crate::lab::journal::Written;
use crate::lab::{Api, Journal, Site};

const PACE: Duration = Duration::from_secs(1);
/// The prediction and the leader are looked at less often, since that costs a controller more.
const SLOW_PACE: Duration = Duration::from_secs(4);
/// By then `status` must name an outage. A silent host is lost after 8 s.
pub(super) const NOTICED_WITHIN: Duration = Duration::from_secs(30);
/// For the time between a write and its acknowledgement.
const SLACK: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Places {
    pub(crate) leader: Site,
    pub(crate) primary: Site,
    pub(crate) volume: Site,
}

impl Default for Places {
    fn default() -> Self {
        Self { leader: Site::A, primary: Site::A, volume: Site::A }
    }
}

impl fmt::Display for Places {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the leader in {}, the primary in {}, the volume in {}", self.leader, self.primary, self.volume)
    }
}

#[derive(Debug, Clone, Copy)]
struct Prediction {
    made: Instant,
    /// Writes from before this time are safe, in Unix milliseconds.
    safe_until: u64,
    most_lost: Duration,
}

#[derive(Default)]
pub(crate) struct Observer(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    places: Places,
    predictions: Vec<Prediction>,
    /// The rounds with only one fault. A prediction says nothing about two.
    single_faults: Vec<Range<Instant>>,
    /// A controller with a wrong clock gives times that the test cannot compare with its own.
    are_clocks_wrong: bool,
    /// When `status` named no problem, since the last check.
    all_well: Vec<Instant>,
    /// When it last said that the journal has lost writes.
    loss_named_at: Option<Instant>,
    next_slow_look: Option<Instant>,
}

impl Observer {
    /// What cannot be found out now stays as it was.
    pub(crate) fn look(&self, world: &World) -> Duration {
        let api = &world.api;
        if self.follow_servos(world).is_ok() && self.0.lock().unwrap().next_slow_look < Some(Instant::now()) {
            let _ = self.note_status(api).and_then(|()| self.note_prediction(api));
            self.0.lock().unwrap().next_slow_look = Some(Instant::now() + SLOW_PACE);
        }
        PACE
    }

    fn follow_servos(&self, world: &World) -> Result<()> {
        let (api, lab, ledger, journal) = (&world.api, &world.lab, &world.database.ledger, &world.journal.writers);
        let servos: Vec<Servo> = api.send(call::list_all_servos().linearizable())?;
        let of = |app: &'static str| {
            let ready =
                servos.iter().filter(move |servo| servo.app.as_str() == app && servo.state == ServoState::Ready);
            ready.filter_map(|servo| lab.address_of(servo).ok())
        };
        for (site, address) in of(Journal::NAME) {
            journal.add(site, address);
            self.0.lock().unwrap().places.volume = site;
        }
        for site in Site::THREE {
            let usable = of("ledger").filter(|(at, _)| *at == site || world.settings.ledger_moves);
            usable.min_by_key(|(at, _)| *at != site).inspect(|(_, address)| ledger.set_app(site, *address));
        }
        if world.has_replicas()
            && let Ok(primary) = world.database.replication()?.primary()
        {
            self.0.lock().unwrap().places.primary = primary;
        }
        Ok(())
    }

    fn note_status(&self, api: &Api) -> Result<()> {
        let (asked, status) = (Instant::now(), api.send::<Status>(call::show_status())?);
        let mut seen = self.0.lock().unwrap();
        seen.places.leader = status.leader.context("there is no leader")?.parse()?;
        if status.problem_details.iter().all(|problem| check::is_harmless(problem.kind)) {
            seen.all_well.push(asked);
        }
        let mut of_journal = status.problem_details.iter().filter(|problem| problem.subject == Journal::NAME);
        if of_journal.any(|problem| matches!(problem.kind, ProblemKind::WritesLost | ProblemKind::OlderVolumeReplaced))
        {
            seen.loss_named_at = Some(asked);
        }
        Ok(())
    }

    /// Fails if `status` named no problem although clients had long waited, or has not named the last of `losses`.
    pub(super) fn check_status(&self, world: &World, losses: &[&[Written]]) -> Result<()> {
        let commits = Vec::from_iter(world.database.ledger.history().commits.iter().map(|commit| commit.at));
        let numbers = Vec::from_iter(world.journal.written().iter().map(|one| one.acknowledged));
        let all_well = std::mem::take(&mut self.0.lock().unwrap().all_well);
        for (store, times) in [("database", commits), ("volume", numbers)] {
            for pause in times.windows(2) {
                // Clients need a moment to find that it works again.
                let unnoticed = pause[0] + NOTICED_WITHIN..pause[1] - SLOW_PACE;
                let (length, ago) = (pause[1] - pause[0], pause[0].elapsed());
                let silent =
                    Vec::from_iter(all_well.iter().filter(|at| unnoticed.contains(*at)).map(|at| *at - pause[0]));
                ensure!(
                    silent.is_empty(),
                    "{ago:.0?} ago the {store} took no write for {length:.0?}, and `status` named no problem \
                     {silent:.0?} into that"
                );
            }
        }
        self.note_status(&world.api)?;
        let last = losses.last().map(|lost| lost[0]);
        let is_named = self.0.lock().unwrap().loss_named_at >= last.map(|one| one.acknowledged);
        ensure!(is_named, "{last:?} is lost, and `status` has not said so");
        Ok(())
    }

    fn note_prediction(&self, api: &Api) -> Result<()> {
        let (were_clocks_wrong, asked) = (self.0.lock().unwrap().are_clocks_wrong, pontoon_kit::clock::unix_millis());
        let Outages { outages, .. } = api.send(call::show_outages())?;
        let mut gaps = outages.iter().flat_map(|outage| &outage.gaps).filter(|gap| gap.subject == Journal::NAME);
        let gap = gaps.find(|gap| gap.message.contains("fails over to")).context("it would not fail over")?;
        let safe_until = gap.loses_writes_since.unwrap_or(asked);
        let prediction = Prediction { made: Instant::now(), safe_until, most_lost: most_lost(&gap.message)? };
        let mut seen = self.0.lock().unwrap();
        if !were_clocks_wrong && !seen.are_clocks_wrong {
            seen.predictions.push(prediction);
        }
        Ok(())
    }

    pub(crate) fn places(&self) -> Places {
        self.0.lock().unwrap().places
    }

    pub(crate) fn has_prediction(&self) -> Result<()> {
        ensure!(
            !self.0.lock().unwrap().predictions.is_empty(),
            "`status --sites` does not say that it would fail over"
        );
        Ok(())
    }

    /// For the time in which the lab has held a disk still to copy it. A provider's snapshot takes an instant.
    pub(crate) fn excuse_status_since(&self, since: Instant) {
        self.0.lock().unwrap().all_well.retain(|at| *at < since);
    }

    pub(crate) fn set_clocks_wrong(&self, are_wrong: bool) {
        self.0.lock().unwrap().are_clocks_wrong = are_wrong;
    }

    pub(crate) fn note_single_fault(&self, period: Range<Instant>) {
        self.0.lock().unwrap().single_faults.push(period);
    }

    /// Fails if the loss of these numbers is worse than what was predicted before it.
    pub(crate) fn check_loss(&self, lost: &[Written]) -> Result<()> {
        let (seen, first, last) = (self.0.lock().unwrap(), lost[0], lost[lost.len() - 1]);
        let before = |time| seen.predictions.iter().rfind(move |prediction| prediction.made <= time);
        if let Some(newest) = before(last.acknowledged) {
            let early = Duration::from_millis(newest.safe_until.saturating_sub(first.at));
            ensure!(
                early <= SLACK,
                "{first:?} is lost, although it is {early:?} older than the replica was said to be"
            );
        }
        let fault = seen.single_faults.iter().find(|period| period.contains(&(last.acknowledged + SLACK)));
        if let Some(Prediction { most_lost, .. }) = fault.and_then(|period| before(period.start)) {
            let time = last.acknowledged - first.acknowledged;
            ensure!(
                time <= *most_lost + SLACK,
                "the writes of {time:?} are lost, and at most {most_lost:?} were predicted"
            );
        }
        Ok(())
    }
}

/// Reads the figure that people read.
fn most_lost(message: &str) -> Result<Duration> {
    if message.contains("loses no answered write") {
        return Ok(Duration::ZERO);
    }
    let (_, time) = message.rsplit_once("of up to ").with_context(|| format!("no time in {message:?}"))?;
    let (number, unit) = time.split_once(' ').context("no unit")?;
    Ok(Duration::from_secs(number.parse::<u64>()? * if unit == "s" { 1 } else { 60 }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::journal::history::tests::by_runs;

    #[test]
    fn a_loss_is_neither_older_nor_longer_than_predicted() {
        let (begun, observer) = (Instant::now(), Observer::default());
        let (written, at) = (by_runs(begun, &[1; 60]), |second| begun + Duration::from_secs(second));
        let most_lost = most_lost("journal fails over to b in about 35 s, and loses the writes of up to 30 s").unwrap();
        observer.0.lock().unwrap().predictions.push(Prediction { made: at(15), safe_until: 10_000, most_lost });
        assert!(observer.check_loss(&written[10..]).is_ok());
        assert!(observer.check_loss(&written[5..20]).is_err());
        observer.note_single_fault(at(20)..at(70));
        assert!(observer.check_loss(&written[10..40]).is_ok());
        assert!(observer.check_loss(&written[10..]).is_err());
    }
}
