//! What agents report about the members of replicated services.

use std::collections::BTreeMap;

use pontoon_core::{Command, State, command};
use pontoon_model::{MemberReport, ServoId};
use pontoon_proto::AgentHello;

pub(super) type Reports = BTreeMap<ServoId, MemberReport>;

/// The command for those reports that the state does not have.
pub(super) fn update(state: &State, hello: &AgentHello, reports: &Reports) -> Option<Command> {
    let mut reports = reports.clone();
    // The command would wait for the level, and so would an election.
    if state.feature_level() < pontoon_core::level::MEMBER_DISKS {
        reports.values_mut().for_each(|report| report.disk = Default::default());
    }
    reports.retain(|servo, report| {
        state.member_on(&hello.host, *servo).is_some_and(|(row, id)| row.members[&id].report.as_ref() != Some(report))
    });
    let (host, incarnation) = (hello.host.clone(), hello.incarnation);
    (!reports.is_empty()).then(|| command::ReportMembers { host, incarnation, reports }.into())
}
