//! When commits count as protected, and when the primary of two members commits alone (docs/decisions/0056).
//!
//! The state says that the standbys no longer count before the primary stops waiting for them, and says that they count again only after
//! one has caught up.

use std::time::Duration;

use pontoon_model::{Layout, MemberState, Protection, Stage};

use super::{Draft, ReplicationChange as Change, has_passed};
use crate::data::replication::Members;

/// How long commits wait for a standby that runs, but does not replicate. That is enough to connect to a new primary.
const PATIENCE: Duration = Duration::from_secs(2);
/// How old the last heartbeat of the primary's host may be. It is less than [`PATIENCE`]: a standby notices that the primary is gone before
/// the primary's host counts as silent.
const FRESH: Duration = Duration::from_millis(1500);

pub(super) fn next(draft: &mut Draft<'_>, members: Members<'_>) -> Option<Change> {
    let row = members.row;
    match row.term.protection {
        Protection::Suspended { .. } => {
            let has_standby = members.standbys().any(|(_, member)| members.is_well(member));
            (has_standby || row.layout == Layout::StrictTwo).then_some(Change::Resume)
        }
        _ if !members.is_protected() && members.confirmed() == Some(row.term.revision) => Some(Change::Protect),
        _ if row.term.stage == Stage::Protected && members.has_unchecked_disk(row.primary()?) => None,
        _ => (row.may_commit_alone() && is_without_standby(draft, members)).then_some(Change::Suspend),
    }
}

/// Only if the primary runs: the standby must stay eligible for as long as it may be needed.
pub(super) fn is_without_standby(draft: &mut Draft<'_>, members: Members<'_>) -> bool {
    let primary = members.row.primary().and_then(|primary| members.state_of(primary));
    let is_missing = |(_, member)| {
        !members.state_of(member).is_some_and(MemberState::is_replicating)
            && (!members.can_report(member) || has_passed(draft, member.reported_at.max(members.row.since), PATIENCE))
    };
    matches!(primary, Some(MemberState::Serving { .. } | MemberState::Isolated))
        && members.standbys().all(is_missing)
        && is_primary_heard(draft, members)
}

/// If it is not, there is another pass soon: a heartbeat does not cause one.
fn is_primary_heard(draft: &mut Draft<'_>, members: Members<'_>) -> bool {
    let now = draft.input.now;
    let heartbeat = members.row.primary().and_then(|primary| draft.observed.hosts.get(&primary.host));
    let is_heard = heartbeat.is_some_and(|heartbeat| now.since(heartbeat.heard_at) < FRESH);
    if !is_heard {
        draft.wake(now.plus(Duration::from_millis(250)));
    }
    is_heard
}
