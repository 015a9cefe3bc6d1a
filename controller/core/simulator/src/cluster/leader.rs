//! The leader's tasks, as in `controller/server`: the core decides, and this proposes.

use std::collections::BTreeMap;

use pontoon_core::command::*;
use pontoon_core::data::volumes::{self, Disposal};
use pontoon_core::operations::{Next, next};
use pontoon_core::{BalancerStatus, HostHeartbeat, Observed, PlanInput, State, plan};
use pontoon_model::operations::drill::Measured;
use pontoon_model::operations::{Operation, Stop};
use pontoon_model::*;

use super::volume_tasks::Attempt;
use super::{Cluster, PAUSE, services};
use crate::coverage::Depth;
use crate::oracles;

/// All that is lost when another controller takes over.
#[derive(Clone, Default)]
pub struct Leader {
    since: Timestamp,
    observed: Observed,
    /// By the id of their task.
    pub(super) attempts: BTreeMap<u64, Attempt>,
    pub(super) last_plan: Option<ApplyPlan>,
    last_advance: Option<AdvanceOperation>,
}

impl Cluster {
    /// The new leader starts from a snapshot, and gets the last proposals once more.
    pub fn change_leader(&mut self) {
        let former = std::mem::replace(&mut self.leader, Leader { since: self.now, ..Leader::default() });
        let loaded = State::from_records(self.state.to_records().map(Result::unwrap)).unwrap();
        if loaded != self.state {
            self.findings.add_at_any_level("a snapshot has the whole state", "it differs after loading".into());
        }
        self.state = loaded;
        if self.state.running_operations().next().is_some() {
            self.coverage.reached(&Depth::NewLeaderInOperation);
        }
        let made = |state: &State| (state.last_id(), state.trash().count(), state.operations().count());
        if let Some(request) = self.last_request.take() {
            let (before, name) = (made(&self.state), request.command.name());
            let _ = self.append(vec![request]);
            if made(&self.state) != before {
                self.findings.add_at_any_level("a repeated request changes nothing", name.into());
            }
        }
        if let Some(advance) = former.last_advance
            && self.apply(advance.clone()).is_ok()
        {
            self.findings.add_at_any_level("no step is taken twice", format!("{advance:?}"));
        }
        if let Some(plan) = former.last_plan {
            self.apply_routine(plan);
        }
    }

    fn input(&self) -> PlanInput {
        PlanInput { now: self.now, leader_since: self.leader.since }
    }

    pub(super) fn plan(&mut self) {
        let (observed, heard_at, version) = (&mut self.leader.observed, self.now, self.state.route_version());
        for (host, agent) in &self.agents {
            let heartbeat = HostHeartbeat { incarnation: agent.incarnation, heard_at, free_memory: MemoryBytes(0) };
            observed.hosts.insert(host.clone(), heartbeat);
        }
        for balancer in self.state.balancers() {
            let status = BalancerStatus { applied: version, drained: version, busy: Some([].into()), heard_at };
            observed.balancers.insert(balancer.name.clone(), status);
        }
        self.leader.last_plan = None;
        for command in plan(&self.state, &self.leader.observed, &self.input()).into_commands() {
            self.leader.last_plan = Some(command.clone());
            self.apply_routine(command);
        }
    }

    pub(super) fn run_operations(&mut self) {
        self.run_volume_tasks();
        for id in Vec::from_iter(self.state.running_operations().map(|operation| operation.id)) {
            let operation = self.state.operation(id).unwrap().clone();
            if let Err(why) = self.take_step(&operation) {
                self.advance(&operation, Advance::Stop(Stop::failed(why))).unwrap();
            }
        }
    }

    fn take_step(&mut self, operation: &Operation) -> Result<(), String> {
        let Some(step) = operation.current() else { return Ok(()) };
        let advance = match next(&self.state, operation, &self.input()) {
            Next::Trouble(why) if self.now.since(operation.since) > 3 * PAUSE => return Err(why),
            Next::Wait(_) | Next::Trouble(_) | Next::Pipe { .. } => return Ok(()),
            Next::Advance(advance) => advance,
            Next::Prepare => Advance::Begin(services::prepare(self, step).ok_or("its service has changed")?),
            Next::Drill => {
                let measured = Measured { isolated_secs: 120, is_returning: true, probes: vec![], unprobed: vec![] };
                self.apply(NoteDrill { operation: operation.id, measured }).unwrap();
                Advance::Complete
            }
        };
        if advance == Advance::Complete {
            self.coverage.reached(step);
        }
        self.advance(operation, advance)
    }

    fn advance(&mut self, operation: &Operation, advance: Advance) -> Result<(), String> {
        let command = AdvanceOperation { operation: operation.id, step: operation.step, advance };
        self.apply(command.clone()).map_err(|refusal| refusal.message)?;
        self.leader.last_advance = Some(command);
        let Some(outcome) = self.state.operation(operation.id).and_then(|row| row.outcome.clone()) else {
            return Ok(());
        };
        if let Some(stop) = outcome.stop {
            self.coverage.reached(&Depth::FailedOperation);
            self.tell(format!("  {} has stopped: {stop:?}", operation.plan.title()));
        } else {
            self.coverage.reached(&operation.plan.kind);
            oracles::after_success(self, operation);
        }
        Ok(())
    }

    /// What the leader starts by itself. Returns whether there was any.
    pub(super) fn run_schedules(&mut self) -> bool {
        let (state, now) = (self.state.clone(), self.now);
        self.note_new_copies();
        if let Some(task) = volumes::next_task(&state, now) {
            let _ = self.apply(task);
        }
        for deletion in state.trash().filter(|deletion| deletion.kept_until() <= now) {
            self.apply(Purge { deletion: deletion.id, reason: PurgeReason::Expired }).unwrap();
        }
        for row in state.volumes() {
            self.keep_archive(&row.app);
            self.keep_replica(&row.app);
        }
        for row in state.copies() {
            self.delete_expired_wal(&row.app);
            for Leftover { location, delete_at, .. } in &row.copies.leftovers {
                if delete_at.is_some_and(|at| at <= now) && volumes::disposal(&state, location) != Disposal::Wait {
                    self.apply(ForgetLeftover { app: row.app.clone(), location: location.clone() }).unwrap();
                }
            }
        }
        self.keep_target();
        self.state.index() != state.index()
    }
}
