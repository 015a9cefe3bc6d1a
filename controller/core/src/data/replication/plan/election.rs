//! When an epoch ends, and who is the primary of the next one.

use std::time::Duration;

use pontoon_model::{HostState, Member, MemberState, Stage, Standing};

use super::{Draft, ReplicationChange as Change, has_passed, protection, servos};
use crate::data::replication::Members;
use crate::data::replication::ballot::Vote;

/// How long an election waits for standbys beyond its quorum. Their reports make up for a member whose disk was put back to an
/// earlier state, if no serial shows that.
const STRAGGLERS: Duration = Duration::from_secs(3);
/// How long a primary may be without standbys that are running, before these try without it.
const ISOLATION: Duration = Duration::from_secs(10);

pub(super) fn next(draft: &mut Draft<'_>, members: Members<'_>) -> Option<Change> {
    let term = members.row.term;
    let later = term.epoch + 1..=members.state.index();
    let is_ahead =
        |(_, member): (_, &Member)| member.report.as_ref().is_some_and(|report| later.contains(&report.epoch));
    match term.stage {
        _ if members.all().any(is_ahead) => {
            Some(Change::Depose { why: "the cluster was restored from a backup".into() })
        }
        Stage::Single => {
            let well = members.standbys().filter(|(_, member)| members.is_well(member));
            (well.count() >= members.row.layout.standbys()).then_some(Change::Secure)
        }
        Stage::Securing => protection::next(draft, members),
        Stage::Protected => depose(draft, members).or_else(|| protection::next(draft, members)),
        Stage::HandingOver => depose(draft, members),
        Stage::Electing => elect(draft, members),
    }
}

fn depose(draft: &mut Draft<'_>, members: Members<'_>) -> Option<Change> {
    why_depose(draft, members).map(|why| Change::Depose { why })
}

fn why_depose(draft: &mut Draft<'_>, members: Members<'_>) -> Option<String> {
    let (row, primary) = (members.row, members.row.primary()?);
    let host = &primary.host;
    let trouble = row.state_of(primary).and_then(MemberState::trouble);
    if trouble.is_some()
        || members.servo(primary).is_none()
        || (members.host_is(primary, HostState::Up) && !members.is_present(primary))
    {
        let failed = || format!("the primary on {host} went down: {}", trouble.unwrap_or("its servo ended"));
        return Some(row.why.clone().filter(|_| row.term.stage == Stage::HandingOver).unwrap_or_else(failed));
    }
    let is_unproven = members.has_unchecked_disk(primary) && row.state_of(primary) == Some(&MemberState::Isolated);
    if is_unproven && protection::is_without_standby(draft, members) {
        return Some(format!("the primary on {host} has restarted while its standby is away"));
    }
    // It may be serving, out of our sight. Only an election that can end is worth stopping that.
    let able = members.electors().filter(|(id, member)| *id != row.term.primary && members.can_report(member));
    if able.clone().count() < members.quorum() {
        return None;
    }
    let is_cut_off = able.clone().all(|(_, member)| row.state_of(member) == Some(&MemberState::Connecting));
    if members.host_is(primary, HostState::Lost) || (members.host_is(primary, HostState::Suspect) && is_cut_off) {
        return Some(format!("{host}, the host of the primary, went silent"));
    }
    let is_isolated = is_cut_off && row.state_of(primary) == Some(&MemberState::Isolated);
    let since = able.map(|(_, member)| member.reported_at).fold(primary.reported_at, Ord::max);
    (is_isolated && has_passed(draft, since, ISOLATION))
        .then(|| format!("the standbys could not reach the primary on {host}"))
}

fn elect(draft: &mut Draft<'_>, members: Members<'_>) -> Option<Change> {
    if !members.has_quorum() || !members.missing_votes().is_empty() {
        return None;
    }
    let is_awaited = |(id, member): (_, _)| {
        id != members.row.term.primary && members.can_report(member) && members.position(member).is_none()
    };
    if members.electors().any(is_awaited) && !has_passed(draft, members.row.since, STRAGGLERS) {
        return None;
    }
    let Vote { id: member, position: fork, .. } = members.newest_disk().or_else(|| furthest(members))?;
    let heard_of = members.all().filter_map(|(_, member)| match members.row.state_of(member)? {
        MemberState::Detached { newest_timeline, .. } => Some(*newest_timeline),
        _ => None,
    });
    Some(Change::Elect { member, fork, timeline: heard_of.fold(members.row.term.timeline, u32::max) + 1 })
}

/// A primary that is leaving wins only if that keeps a write. The switchover is then given up, and tried again later.
fn furthest(members: Members<'_>) -> Option<Vote<'_>> {
    let former = members.row.term.primary;
    let is_leaving = |member| servos::must_hand_over(members, member) || !servos::is_current(members, member);
    let eligible =
        members.votes().filter(|vote| vote.id != former || !is_leaving(vote.member) || members.is_indispensable(*vote));
    eligible.max_by_key(|Vote { id, member, position }| {
        let stays = member.standing == Standing::Voter && !servos::must_hand_over(members, member);
        (*position, stays, servos::is_current(members, member), *id != former)
    })
}
