//! Members of replicated services, which never lag. `tests/replication` has the simulation of those that do.

use pontoon_core::command::ReportMembers;
use pontoon_model::*;

use super::Cluster;
use super::disks::Store;

fn folder(row: &ReplicationRow, member: &Member) -> Store {
    Store::Folder(member.host.clone(), VolumesRow::folder_of(&row.app, "data", member.generation))
}

impl Cluster {
    pub(super) fn report_members(&mut self) {
        for row in Vec::from_iter(self.state.replications().cloned()) {
            self.replicate(&row);
            for member in row.members.values() {
                let Some(servo) = self.running_servo(member) else { continue };
                let state = self.member_state(&row, member);
                let (unreachable, notes, disk) = Default::default();
                let report = MemberReport { epoch: row.term.epoch, state, unreachable, notes, disk };
                if member.report.as_ref() == Some(&report) {
                    continue;
                }
                let reports = [(servo, report)].into();
                let incarnation = self.agents[&member.host].incarnation;
                self.apply_routine(ReportMembers { host: member.host.clone(), incarnation, reports });
            }
        }
    }

    pub(super) fn replicate(&mut self, row: &ReplicationRow) {
        let Some(primary) = self.running_primary(row) else { return };
        for member in row.members.values() {
            if self.running_servo(member).is_some() {
                self.copy(&row.app, &folder(row, primary), folder(row, member));
            }
        }
    }

    pub(super) fn can_commit(&self, row: &ReplicationRow) -> bool {
        let voters = row.members.values().filter(|member| member.standing != Standing::Joining);
        let is_alone = row.term.stage == Stage::Single || matches!(row.term.protection, Protection::Suspended { .. });
        is_alone || voters.filter_map(|member| self.running_servo(member)).count() > 1
    }

    fn running_servo(&self, member: &Member) -> Option<ServoId> {
        member.servo.filter(|servo| self.runs(&member.host, *servo))
    }

    fn running_primary<'a>(&self, row: &'a ReplicationRow) -> Option<&'a Member> {
        row.primary().filter(|primary| self.running_servo(primary).is_some())
    }

    fn member_state(&self, row: &ReplicationRow, member: &Member) -> MemberState {
        if row.term.stage == Stage::Electing {
            let (timeline, newest) =
                (row.term.timeline.max(1), self.disks.read(&folder(row, member)).get_max().copied());
            // The lowest offsets mean that a server has restarted, not that it has no writes.
            let lsn = WalPosition::RESTARTED_PRIMARY + 1 + newest.map_or(0, |token| token as u64 + 1);
            let position = WalPosition { timeline, lsn };
            return MemberState::Detached { position, newest_timeline: timeline };
        }
        match self.running_primary(row) {
            None => MemberState::Connecting,
            Some(primary) if primary.servo != member.servo => MemberState::Streaming,
            Some(_) if row.term.stage == Stage::HandingOver => MemberState::Down { why: "it hands over".into() },
            Some(_) if self.can_commit(row) => MemberState::Serving { confirmed: Some(row.term.revision) },
            Some(_) => MemberState::Isolated,
        }
    }
}
