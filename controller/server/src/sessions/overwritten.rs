//! Notices when the state no longer has what an agent said in this session.
//!
//! An agent says only what has changed. But what its former session proposed may be committed later than what this one did, as when the
//! leader changes. This session then ends, and the agent says everything again in the next.

use std::collections::BTreeMap;
use std::mem::{Discriminant, discriminant};
use std::time::Duration;

use pontoon_core::{Command, State};
use pontoon_model::{ServoId, ServoStatus};
use pontoon_proto::AgentHello;

pub(super) const CHECK_EVERY: Duration = Duration::from_secs(4);

/// What this session has committed: its registration, and the last status of each servo.
#[derive(Debug)]
pub(super) struct Committed<'a> {
    hello: &'a AgentHello,
    statuses: BTreeMap<ServoId, Discriminant<ServoStatus>>,
    index: u64,
}

impl<'a> Committed<'a> {
    /// `hello` was recorded at `index`.
    pub(super) fn new(hello: &'a AgentHello, index: u64) -> Self {
        Self { hello, statuses: BTreeMap::new(), index }
    }

    pub(super) fn note(&mut self, command: &Command, index: u64) {
        let Command::ReportServos(command) = command else { return };
        self.index = index;
        for report in &command.reports {
            match report.status {
                // The state has no such status for a servo that stays.
                ServoStatus::Gone => self.statuses.remove(&report.servo),
                _ => self.statuses.insert(report.servo, discriminant(&report.status)),
            };
        }
    }

    /// Says what `state` has otherwise, if anything.
    pub(super) fn overwritten(&mut self, state: &State) -> Option<String> {
        if state.index() < self.index {
            return None;
        }
        if self.is_registered_otherwise(state) {
            return Some("another session has registered this host".to_owned());
        }
        self.servo_with_other_status(state).map(|servo| format!("another session has reported {servo}"))
    }

    fn is_registered_otherwise(&self, state: &State) -> bool {
        state.host(&self.hello.host).filter(|host| !host.is_shut_out()).is_some_and(|host| {
            host.capacity != self.hello.capacity || host.facts.firewall_flushed != self.hello.facts.firewall_flushed
        })
    }

    /// Forgets those that are gone. Also those that could not start: the planner says that, too, and replaces them whoever said it.
    fn servo_with_other_status(&mut self, state: &State) -> Option<ServoId> {
        let host = &self.hello.host;
        let status = |id| {
            let servo = state.servo(id).filter(|servo| servo.host == *host && !servo.could_not_start())?;
            Some(discriminant(&servo.status))
        };
        self.statuses.retain(|id, _| status(*id).is_some());
        self.statuses.iter().find(|(id, said)| status(**id) != Some(**said)).map(|(id, _)| *id)
    }
}
