//! Whose reports an election needs, and who wins it (docs/decisions/0076).
//!
//! All members but one have every confirmed write between them, but only if each still has what it once confirmed.

use pontoon_model::{Engine, Member, MemberId, MemberState, Stage, Standing, WalPosition};

use super::Members;

/// The report of a member that has stopped replicating.
#[derive(Clone, Copy)]
pub(super) struct Vote<'a> {
    pub(super) id: MemberId,
    pub(super) member: &'a Member,
    pub(super) position: WalPosition,
}

impl Vote<'_> {
    fn progress(self) -> Option<u64> {
        self.member.report.as_ref()?.disk.progress
    }
}

impl<'a> Members<'a> {
    fn is_valkey(self) -> bool {
        self.state.engine_of(&self.row.app) == Engine::Valkey
    }

    /// The members that may have a write that the former primary has confirmed.
    fn witnesses(self) -> impl Iterator<Item = (MemberId, &'a Member)> + Clone {
        self.electors().chain(self.all().filter(move |(_, member)| self.has_confirmed_while_joining(member)))
    }

    /// Valkey's `WAIT` counts every replica with a whole copy, whether it votes or not.
    fn has_confirmed_while_joining(self, member: &Member) -> bool {
        let has_run = self.servo(member).is_some_and(|servo| servo.status.is_up());
        let was_away = member.away_since.is_some_and(|since| since < self.row.since);
        let has_no_copy = self.row.state_of(member) == Some(&MemberState::Copying);
        let counts = member.standing == Standing::Joining && !self.row.term.protection.has_single_copy();
        counts && self.is_valkey() && has_run && !was_away && !has_no_copy
    }

    pub(super) fn votes(self) -> impl Iterator<Item = Vote<'a>> + Clone {
        self.witnesses().filter_map(move |(id, member)| Some(Vote { id, member, position: self.position(member)? }))
    }

    pub(super) fn has_quorum(self) -> bool {
        self.electors().filter_map(|(_, member)| self.position(member)).count() >= self.quorum()
    }

    /// Whether it is one of a pair, and nothing has shown since its start that its disk is the newest.
    pub(super) fn has_unchecked_disk(self, member: &Member) -> bool {
        self.electors().count() == 2 && member.report.as_ref().is_some_and(|report| report.disk.is_unchecked)
    }

    /// Whether it may lack writes that it has confirmed. Valkey confirms them from its memory.
    fn is_in_doubt(self, vote: Vote<'_>) -> bool {
        match self.state.engine_of(&self.row.app) {
            Engine::Postgres => self.has_unchecked_disk(vote.member),
            Engine::Valkey => vote.position.lsn <= WalPosition::RESTARTED_PRIMARY,
        }
    }

    /// Whether these votes have every confirmed write between them.
    fn suffice(self, votes: impl Iterator<Item = Vote<'a>> + Clone) -> bool {
        let mut sure = votes.filter(|vote| !self.is_in_doubt(*vote));
        let all_but_one = self.witnesses().count().saturating_sub(1).max(1);
        sure.clone().count() >= all_but_one || (self.is_valkey() && sure.any(|vote| vote.id == self.row.term.primary))
    }

    /// Whether its last report says that it does not run, other than for a switchover.
    fn has_failed(self, member: &Member) -> bool {
        let state = member.report.as_ref().map(|report| &report.state);
        state.is_some_and(|state| state.trouble().is_some() && !state.has_handed_over())
    }

    /// Whether an election is under way, and the server of this member may have writes that are nowhere else.
    pub(super) fn must_keep_running(self, member: &Member) -> bool {
        self.is_valkey() && self.row.term.stage == Stage::Electing && !self.has_failed(member)
    }

    /// The members without whose reports an election with a quorum could lose writes.
    pub(super) fn missing_votes(self) -> Vec<&'a Member> {
        let suffices = self.suffice(self.votes());
        // Its standby may lack the last second, which only a failure may cost.
        let is_running_primary = |id: MemberId, member: &Member| {
            let has_handed_over = member.report.as_ref().is_some_and(|report| report.state.has_handed_over());
            id == self.row.term.primary
                && self.must_keep_running(member)
                && (has_handed_over || self.is_present(member))
        };
        let silent = self.witnesses().filter(|(_, member)| self.position(member).is_none() && !self.is_broken(member));
        silent.filter(|(id, member)| !suffices || is_running_primary(*id, member)).map(|(_, member)| member).collect()
    }

    /// Those of them that cannot report now. The service waits until they return, or a person forces a failover.
    pub fn waits_for(self) -> Vec<&'a Member> {
        if self.row.term.stage != Stage::Electing || !self.has_quorum() {
            return Vec::new();
        }
        let is_unable = |member: &&Member| !self.is_present(member) || self.has_failed(member);
        self.missing_votes().into_iter().filter(is_unable).collect()
    }

    /// Whether the former primary may have a write that must be kept, and that no other vote has.
    pub(super) fn is_indispensable(self, primary: Vote<'a>) -> bool {
        let mut others = self.votes().filter(move |vote| vote.id != primary.id);
        match self.state.engine_of(&self.row.app) {
            // Its WAL may go further, but that was never acknowledged.
            Engine::Postgres => others.clone().count() < self.quorum() || !self.suffice(others),
            Engine::Valkey => others.all(|other| other.position < primary.position),
        }
    }

    /// The winner if too many servers of Valkey have restarted for their offsets to decide. The primary's disk has
    /// every write that was confirmed on disks, unless it has gone back in time.
    pub(super) fn newest_disk(self) -> Option<Vote<'a>> {
        if !self.is_valkey() || self.suffice(self.votes()) {
            return None;
        }
        self.votes().max_by_key(|vote| {
            let WalPosition { timeline, lsn } = vote.position;
            let is_further =
                |other: Vote<'_>| other.position.timeline == timeline && other.progress() > vote.progress();
            let has_gone_back = vote.progress().is_some() && self.votes().any(is_further);
            let offset = (!self.is_in_doubt(*vote)).then_some(lsn);
            (timeline, lsn == WalPosition::RESTARTED_PRIMARY && !has_gone_back, offset, vote.progress())
        })
    }
}
