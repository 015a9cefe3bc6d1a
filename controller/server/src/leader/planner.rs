//! The leader's loop: look, plan, propose, wait for something to change.

use std::sync::Arc;
use std::time::{Duration, Instant};

use pontoon_consensus::{Proposer, StateFeed};
use pontoon_core::plan::{HostsSeen, plan, plan_again, plan_everything};
use pontoon_core::planner::PlanInput;
use pontoon_core::{Command, KeyedCommand, Plan, State};
use pontoon_kit::Blocking;

use super::{LeaderMemory, LeaderTask, Term, WaitReasons};

/// Longest pause between plans, in case no event announced a change. Planning a settled cluster is cheap.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// Pause after a failed proposal.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);
/// Time between two audits, which plan from every row instead of from the index.
const AUDIT_EVERY: Duration = Duration::from_secs(60);
/// An audit takes at most one part in this many of a core's time, however large the state is.
const AUDIT_FRACTION: u32 = 200;

/// Plans while this controller leads.
pub struct Planner {
    pub feed: StateFeed,
    pub proposer: Proposer,
    /// The latest heartbeats and acknowledgements.
    pub memory: LeaderMemory,
    /// Receives what apps wait for.
    pub wait_reasons: WaitReasons,
}

impl LeaderTask for Planner {
    const NAME: &'static str = "the planner";

    async fn lead(&mut self, term: &Term) {
        let term = term.number;
        self.memory.clear();
        let leader_since = self.feed.now();
        let mut hosts_seen: Option<HostsSeen> = None;
        let mut audit = Audit::begin();
        tracing::info!(term, "this controller is the leader");
        loop {
            let state = self.feed.snapshot();
            let now = self.feed.now();
            let input = PlanInput { now, leader_since };
            let mut plan = plan_again(&state, &self.memory.observed(), &input, &mut hosts_seen);
            self.wait_reasons.set(&plan);
            if plan.ops.is_empty() {
                plan.ops = audit.step(&state, &self.memory, input).await;
            }
            let pause = plan.wake_at.map_or(MAX_PAUSE, |at| at.since(now));
            let pause = pause.clamp(Duration::from_millis(1), MAX_PAUSE);
            let decided = !plan.ops.is_empty();
            match self.propose(plan.into_commands()).await {
                // Plan again only once this plan is applied: one is in flight at a time.
                Ok(Some(index)) => drop(self.feed.at(index).await),
                Ok(None) => self.wait(&state, pause).await,
                Err(why) => {
                    tracing::debug!(term, why, decided, "a plan was not committed");
                    tokio::time::sleep(FAILURE_PAUSE).await;
                }
            }
        }
    }

    fn step_down(&mut self, term: &Term) {
        tracing::info!(term = term.number, "this controller is no longer the leader");
        self.wait_reasons.clear();
    }
}

impl Planner {
    /// Proposes the commands in order; returns the index of the last one.
    async fn propose(&self, commands: Vec<pontoon_core::command::ApplyPlan>) -> Result<Option<u64>, String> {
        let mut last = None;
        for command in commands {
            let stamped = KeyedCommand { key: self.proposer.fresh_key(), command: Command::from(command) };
            let (_, index) = self.proposer.propose_locally(vec![stamped]).await.map_err(|error| error.to_string())?;
            last = Some(index);
        }
        Ok(last)
    }

    /// Waits until something changes that a plan depends on. Labels, which may change thousands of times a second, are
    /// not.
    async fn wait(&mut self, planned: &State, pause: Duration) {
        let changed = async { while self.feed.changed().await.plan_version() == planned.plan_version() {} };
        tokio::select! {
            () = changed => {}
            () = self.memory.changed() => {}
            () = tokio::time::sleep(pause), if pause < MAX_PAUSE => {}
            () = pontoon_kit::next_tick(MAX_PAUSE) => {}
        }
    }
}

/// Checks now and then, beside the planner, that planning from the index finds everything that planning from every row
/// does.
struct Audit {
    last: Instant,
    took: Duration,
    running: Option<Blocking<AuditResult>>,
}

struct AuditResult {
    /// Made from the index and from every row of the same state.
    plans: Box<(Plan, Plan)>,
    took: Duration,
}

impl Audit {
    fn begin() -> Self {
        Self { last: Instant::now(), took: Duration::ZERO, running: None }
    }

    /// Returns what a finished audit planned if the index missed some of it; starts an audit when one is due.
    async fn step(&mut self, state: &Arc<State>, memory: &LeaderMemory, input: PlanInput) -> Vec<pontoon_core::Op> {
        if self.running.as_ref().is_some_and(Blocking::is_finished)
            && let Some(ended) = self.running.take()
        {
            let Ok(result) = ended.await else { return Vec::new() };
            self.took = result.took;
            let (indexed, everything) = *result.plans;
            if everything.ops != indexed.ops {
                let ops = everything.ops.len();
                tracing::error!(ops, "the planner's index missed changes, which are now planned; please report this");
                // Each op is checked again when it is applied, so it does no harm that the state has moved on.
                return everything.ops;
            }
        }
        if self.running.is_none() && self.last.elapsed() >= AUDIT_EVERY.max(self.took * AUDIT_FRACTION) {
            self.last = Instant::now();
            let (state, observed) = (state.clone(), memory.observed());
            self.running = Some(pontoon_kit::spawn_blocking(move || {
                let started = Instant::now();
                let plans = (plan(&state, &observed, &input), plan_everything(&state, &observed, &input));
                AuditResult { plans: Box::new(plans), took: started.elapsed() }
            }));
        }
        Vec::new()
    }
}
