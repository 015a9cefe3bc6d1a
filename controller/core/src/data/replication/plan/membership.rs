//! Keeps all members, in as many sites as possible.
//!
//! Adding a voter is always safe, because the quorum grows with it. Removing one is safe once the primary has shut it out, and another
//! voter has caught up since.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_model::{HostState, Member, MemberId, MemberState, Protection, Stage, Standing};

use super::{Draft, ReplicationChange as Change, has_passed, servos};
use crate::data::replication::{Members, is_home};

/// How long a member may be away before it is replaced: longer than a reboot or a usual outage, as a new one copies all data.
const REPLACED_AFTER: Duration = Duration::from_secs(30 * 60);

pub(super) fn next(draft: &mut Draft<'_>, members: Members<'_>) -> Option<Change> {
    let changed = members.all().find(|(_, member)| is_away(members, member) != member.away_since.is_some());
    if let Some((id, member)) = changed {
        return Some(Change::NoteAway { member: id, away: member.away_since.is_none() });
    }
    members
        .row
        .primary()
        .filter(|primary| members.is_present(primary) && members.row.term.stage != Stage::HandingOver)?;
    let mut given_up = BTreeSet::new();
    for (id, member) in members.all().filter(|(id, _)| *id != members.row.term.primary) {
        let is_gone = members.is_broken(member) || members.host(member).is_none_or(|host| host.is_shut_out());
        let is_overdue = member.away_since.is_some_and(|since| has_passed(draft, since, REPLACED_AFTER));
        if is_gone || is_overdue || matches!(member.standing, Standing::Leaving { .. }) {
            given_up.insert(id);
        }
    }
    advance(members, &given_up).or_else(|| add(draft, members, &given_up)).or_else(|| leave_home(members))
}

fn is_away(members: Members<'_>, member: &Member) -> bool {
    members.is_down(member)
        || members.host_is(member, HostState::Lost)
        || members.servo(member).is_none_or(|servo| servo.could_not_start())
}

/// Admits, retires or removes a member.
fn advance(members: Members<'_>, given_up: &BTreeSet<MemberId>) -> Option<Change> {
    let stays = |(id, member): &(MemberId, &Member)| !given_up.contains(id) && !members.is_drained(member);
    let staying = members.voters().filter(stays);
    let (wanted, term) = (members.row.layout.members(), members.row.term);
    let commits_alone = term.stage == Stage::Single || matches!(term.protection, Protection::Suspended { .. });
    let is_complete = staying.clone().count() >= wanted;
    for (id, member) in members.all().filter(|(id, _)| *id != members.row.term.primary) {
        let change = match member.standing {
            Standing::Joining if !stays(&(id, member)) => Change::Remove { member: id },
            Standing::Joining if members.state_of(member) == Some(&MemberState::Streaming) => {
                Change::Admit { member: id }
            }
            Standing::Voter if members.is_broken(member) || (is_complete && !stays(&(id, member))) => {
                Change::Retire { member: id }
            }
            Standing::Leaving { revision } if commits_alone || members.confirmed() >= Some(revision) => {
                Change::Remove { member: id }
            }
            _ => continue,
        };
        return Some(change);
    }
    // A member came back after its successor was added, or a better site was found.
    (staying.clone().count() > wanted).then_some(())?;
    let sites_without = |gone: MemberId| members.sites(staying.clone().filter(|(id, _)| *id != gone)).len();
    let surplus = members
        .standbys()
        .filter(stays)
        .max_by_key(|(id, member)| (!members.is_well(member), sites_without(*id), is_in_home(members, member), *id));
    surplus.map(|(member, _)| Change::Retire { member })
}

/// Adds a member if one is missing. For a drain, or as one too many, only if the service then has no fewer sites, or more.
fn add(draft: &mut Draft<'_>, members: Members<'_>, given_up: &BTreeSet<MemberId>) -> Option<Change> {
    let kept = members.all().filter(|(id, _)| !given_up.contains(id));
    let staying = kept.clone().filter(|(_, member)| !members.is_drained(member));
    let (count, wanted, sites) = (staying.clone().count(), members.row.layout.members(), members.sites(staying));
    if count > wanted || sites.len() >= wanted || !servos::can_run_members(members) {
        return None;
    }
    let is_missing = kept.clone().count() < wanted;
    let host = match members.host_for_another(&sites, given_up) {
        Ok(host) => host,
        Err(why) => {
            if is_missing {
                draft.explain_wait(&members.row.app, format!("a member is missing: {why}"));
            }
            return None;
        }
    };
    let sites_then = sites.len() + usize::from(!sites.contains(&host.site));
    let is_worthwhile = match count < wanted {
        true => is_missing || sites_then >= members.sites(kept).len(),
        false => sites_then > sites.len() && members.all().all(|(_, member)| members.is_well(member)),
    };
    is_worthwhile.then(|| Change::Add { host: host.name.clone() })
}

fn is_in_home(members: Members<'_>, member: &Member) -> bool {
    members.host(member).is_some_and(|host| is_home(members.state, host))
}

/// Adds a successor for a standby behind NAT, whose replication depends on a controller, once another site has room.
fn leave_home(members: Members<'_>) -> Option<Change> {
    let has_standby_in_home = members.standbys().any(|(_, member)| is_in_home(members, member));
    if !has_standby_in_home || !members.is_settled() || !servos::can_run_members(members) {
        return None;
    }
    let homes = members.state.hosts().filter(|host| is_home(members.state, host));
    let mut avoided = members.sites(members.all());
    avoided.extend(homes.map(|host| &host.site));
    let host = members.host_for_another(&avoided, &BTreeSet::new()).ok()?;
    (!avoided.contains(&host.site)).then(|| Change::Add { host: host.name.clone() })
}
