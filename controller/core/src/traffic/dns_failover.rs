//! The leader's reports about the hook for DNS failover.

use pontoon_model::{DnsFailoverRow, DnsTrouble};

use super::commands::NoteDnsFailover;
use crate::outcome::{Outcome, Reply};
use crate::state::State;

impl State {
    pub(crate) fn note_dns_failover(&mut self, command: &NoteDnsFailover) -> Outcome {
        self.dns_failover = command.trouble.clone().map(|trouble| DnsFailoverRow { trouble }.into());
        Ok(Reply::Done)
    }

    pub fn dns_trouble(&self) -> Option<&DnsTrouble> {
        self.dns_failover.as_ref().map(|row| &row.trouble)
    }
}
