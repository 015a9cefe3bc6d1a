//! Queues an agent's reports until they are committed.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use pontoon_core::{Command, KeyedCommand, State, command};
use pontoon_kit::next_tick;
use pontoon_model::{
    BuildFacts, BuildId, BuildOutcome, Exit, HostName, IdempotencyKey, Incarnation, ServoId, ServoReport, ServoStatus,
};
use pontoon_proto::{AgentHello, BuildReport};
use tokio::sync::Notify;
use tonic::Status;

use super::overwritten::{CHECK_EVERY, Committed};
use crate::sealing::SealingKeys;
use pontoon_consensus::{Proposer, StateFeed};

/// No host runs more servos than this; an agent that reports more is broken.
const MAX_PENDING: usize = 20_000;
/// Reports per command: each may have 20 lines of 400 bytes, and an entry has at most 512 KiB.
const PER_COMMAND: usize = 50;
/// Each try takes up to 10 s. After the last, the session ends so that the agent connects to another controller.
const TRIES: u32 = 2;
/// Longest exit or failure reason that is kept, in bytes.
const MAX_REASON: usize = 1000;

/// Reports that are not committed yet. A newer report of a servo replaces the older one.
#[derive(Debug, Default)]
pub(super) struct PendingReports {
    pending: Mutex<Pending>,
    added: Notify,
}

#[derive(Debug, Default)]
struct Pending {
    servos: BTreeMap<ServoId, ServoReport>,
    builds: BTreeMap<BuildId, (BuildOutcome, BuildFacts)>,
}

impl PendingReports {
    /// Queues reports of servos. Fails if there are more than any host can have.
    pub(super) fn add_servos(&self, reports: Vec<ServoReport>) -> Result<(), String> {
        let mut pending = self.lock();
        pending.servos.extend(reports.into_iter().map(|report| (report.servo, clipped(report))));
        let count = pending.servos.len();
        drop(pending);
        self.added.notify_one();
        if count > MAX_PENDING {
            Err(format!("{count} servos reported, at most {MAX_PENDING} are possible"))
        } else {
            Ok(())
        }
    }

    /// Queues the outcome of a build.
    pub(super) fn add_build(&self, report: BuildReport, facts: BuildFacts) -> Result<(), String> {
        let outcome = match report.outcome {
            BuildOutcome::Failed { reason, last_lines } => {
                BuildOutcome::Failed { reason: truncated(reason, MAX_REASON), last_lines: clipped_lines(last_lines) }
            }
            succeeded => succeeded,
        };
        let mut pending = self.lock();
        pending.builds.insert(report.build, (outcome, facts));
        let count = pending.builds.len();
        drop(pending);
        self.added.notify_one();
        if count > MAX_PENDING { Err(format!("{count} builds reported at once")) } else { Ok(()) }
    }

    /// Commits reports as they come in, for the session that was registered at `index`. Returns only when that fails, or when they
    /// are overwritten.
    pub(super) async fn commit_all(
        &self,
        hello: &AgentHello,
        index: u64,
        proposer: &Proposer,
        feed: &StateFeed,
        sealing: &SealingKeys,
    ) -> Status {
        let mut committed = Committed::new(hello, index);
        loop {
            tokio::select! {
                () = self.added.notified() => {}
                () = next_tick(CHECK_EVERY) => match feed.look(|state| committed.overwritten(state)) {
                    Some(why) => return Status::aborted(why),
                    None => continue,
                },
            }
            let state = feed.snapshot();
            let pending = self.take().without_secrets(&state, sealing);
            for stamped in pending.commands(&hello.host, hello.incarnation) {
                match commit(proposer, &stamped).await {
                    Ok(index) => committed.note(&stamped.command, index),
                    Err(why) => return Status::unavailable(format!("reports cannot be committed: {why}")),
                }
            }
        }
    }

    fn take(&self) -> Pending {
        std::mem::take(&mut *self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Pending> {
        // Plain data: a panic elsewhere leaves it usable.
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Pending {
    fn without_secrets(mut self, state: &State, sealing: &SealingKeys) -> Self {
        for report in self.servos.values_mut() {
            if let (ServoStatus::Exited(exit), Some(servo)) = (&mut report.status, state.servo(report.servo)) {
                sealing.hide_in(&mut exit.last_lines, state, &servo.app);
            }
        }
        for (id, (outcome, _)) in &mut self.builds {
            if let (BuildOutcome::Failed { last_lines, .. }, Some(build)) = (outcome, state.build(*id)) {
                sealing.hide_in(last_lines, state, &build.app);
            }
        }
        self
    }

    fn commands(self, host: &HostName, incarnation: Incarnation) -> Vec<KeyedCommand> {
        let Self { servos, builds } = self;
        let servos: Vec<ServoReport> = servos.into_values().collect();
        let servos = servos.chunks(PER_COMMAND).map(|reports| {
            let reports = reports.to_vec();
            Command::from(command::ReportServos { host: host.clone(), incarnation, reports })
        });
        let builds = builds.into_iter().map(|(build, (outcome, facts))| {
            Command::from(command::EndBuild { host: host.clone(), build, outcome, facts })
        });
        servos
            .chain(builds)
            .map(|command| KeyedCommand { key: IdempotencyKey::born(0, rand::random()), command })
            .collect()
    }
}

/// Returns the index of the entry.
async fn commit(proposer: &Proposer, stamped: &KeyedCommand) -> Result<u64, String> {
    let mut why = String::new();
    for _ in 0..TRIES {
        match proposer.propose_stamped(vec![stamped.clone()]).await {
            Ok((outcomes, index)) => {
                let refusal = outcomes.into_iter().find_map(Result::err);
                return refusal.map_or(Ok(index), |refusal| Err(refusal.message));
            }
            Err(error) => why = error.to_string(),
        }
    }
    Err(why)
}

/// Agents keep to the limits of the replicated state themselves; this enforces them against a broken one.
fn clipped(mut report: ServoReport) -> ServoReport {
    if let ServoStatus::Exited(exit) = report.status {
        report.status = ServoStatus::exited(Exit {
            code: exit.code,
            reason: truncated(exit.reason, MAX_REASON),
            last_lines: clipped_lines(exit.last_lines),
        });
    }
    report
}

fn clipped_lines(lines: Vec<String>) -> Vec<String> {
    let skip = lines.len().saturating_sub(Exit::MAX_LINES);
    lines.into_iter().skip(skip).map(|line| truncated(line, Exit::MAX_LINE)).collect()
}

fn truncated(mut text: String, max_bytes: usize) -> String {
    text.truncate(text.floor_char_boundary(max_bytes));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exited(servo: u64, lines: usize) -> ServoReport {
        let exit = Exit { code: 1, reason: "é".repeat(2000), last_lines: vec!["é".repeat(1000); lines] };
        ServoReport {
            servo: ServoId(servo),
            status: ServoStatus::exited(exit),
            address: None,
            restarts: 1,
            limits_enforced: true,
            waits_for: None,
            other_ports: 0,
        }
    }

    #[test]
    fn reports_are_clipped_merged_and_split_into_commands_that_fit_an_entry() {
        let reports = PendingReports::default();
        let host: HostName = "h".parse().unwrap();
        reports.add_servos((0..120).map(|id| exited(id, 30)).collect()).unwrap();
        reports.add_servos((0..120).map(|id| exited(id, 25)).collect()).unwrap();
        let failed = BuildOutcome::Failed { reason: "x".into(), last_lines: vec!["y".repeat(9999); 99] };
        reports.add_build(BuildReport { build: BuildId(7), outcome: failed }, BuildFacts::default()).unwrap();

        let commands = reports.take().commands(&host, Incarnation(1));
        assert_eq!(commands.len(), 120_usize.div_ceil(PER_COMMAND) + 1);
        for stamped in &commands {
            assert!(stamped.encode().unwrap().len() <= 512 * 1024);
        }
        assert!(reports.take().commands(&host, Incarnation(1)).is_empty());
    }

    #[test]
    fn more_reports_than_possible_are_refused() {
        let reports = PendingReports::default();
        let many = (0..=MAX_PENDING as u64).map(|id| exited(id, 0)).collect();
        assert!(reports.add_servos(many).is_err());
    }
}
