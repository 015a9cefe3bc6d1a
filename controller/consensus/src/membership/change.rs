//! Changes of the membership, and the checks that need only the membership itself: pure functions.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;

use pontoon_model::{ControllerId, ControllerName};

use super::super::types::Membership;

/// A controller whose store was replaced and that has a new id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replacement {
    /// The id of the new store.
    pub new: ControllerId,
    /// From its certificate. All other ids of this name are replaced.
    pub name: ControllerName,
    pub grpc: SocketAddr,
}

/// A controller that wants to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joining {
    /// Its Raft id, which no other controller ever had.
    pub id: ControllerId,
    /// From its certificate.
    pub name: ControllerName,
    pub grpc: SocketAddr,
    /// Whether it is to become a voter or stay a learner.
    pub voter: bool,
    /// Whether its store is empty.
    pub empty: bool,
}

/// A member with a new address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moved {
    pub id: ControllerId,
    /// From its certificate.
    pub name: ControllerName,
    /// Its new address.
    pub grpc: SocketAddr,
}

/// A change of the membership or of the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// A controller's new id replaces its old ones, as a voter if one of them was one.
    Replace(Replacement),
    Join(Joining),
    Move(Moved),
    /// A learner becomes a voter.
    Promote {
        name: ControllerName,
    },
    /// One of two voters becomes a learner.
    Demote {
        name: ControllerName,
    },
    Remove {
        name: ControllerName,
        /// Even if the remaining voters have no living majority.
        force: bool,
    },
    /// Hands leadership to another voter.
    Transfer {
        /// The new leader; if none is given, the voter with the most complete log.
        to: Option<ControllerName>,
    },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replace(Replacement { new, name, .. }) => write!(f, "{name} rejoins as {new}"),
            Self::Join(Joining { id, name, grpc, voter: true, .. }) => {
                write!(f, "{name} ({id}, {grpc}) joins as a voter")
            }
            Self::Join(Joining { id, name, grpc, .. }) => write!(f, "{name} ({id}, {grpc}) joins as a learner"),
            Self::Move(Moved { id, name, grpc }) => write!(f, "{name} ({id}) moves to {grpc}"),
            Self::Promote { name } => write!(f, "{name} becomes a voter"),
            Self::Demote { name } => write!(f, "{name} becomes a learner"),
            Self::Remove { name, force: true } => write!(f, "{name} is removed by force"),
            Self::Remove { name, .. } => write!(f, "{name} is removed"),
            Self::Transfer { to: Some(name) } => write!(f, "{name} becomes the leader"),
            Self::Transfer { to: None } => f.write_str("another controller becomes the leader"),
        }
    }
}

/// The state of a requested change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// Another controller leads; nothing was done.
    NotLeader(Option<ControllerId>),
    Done,
    /// In progress, or waiting for the given reason.
    Wait(String),
    /// The change is impossible.
    Refused(String),
    /// There is no such member.
    Unknown(String),
}

impl Change {
    /// The result, if the membership alone decides it; none if the change still has to be made.
    pub(super) fn check(&self, membership: &Membership) -> Option<Progress> {
        match self {
            Self::Replace(replacement) => replacement.check(membership),
            Self::Join(joining) => joining.check(membership),
            Self::Move(moved) => moved.check(membership),
            Self::Promote { name } => {
                let Some(id) = ids_of(membership, name).first().copied() else { return Some(unknown(name)) };
                (is_uniform(membership) && votes(membership, id)).then_some(Progress::Done)
            }
            Self::Demote { name } => {
                let ids = ids_of(membership, name);
                let voters = membership.voter_ids().count();
                if ids.is_empty() {
                    Some(unknown(name))
                } else if !membership.voter_ids().any(|id| ids.contains(&id)) {
                    Some(Progress::Done)
                } else if voters == 1 {
                    Some(Progress::Refused(format!("{name} is the only voter, so it must stay one")))
                } else if voters > 2 {
                    Some(Progress::Refused(format!(
                        "{voters} controllers vote, and only one of two can be demoted; `pontoon controller remove {name}` removes it"
                    )))
                } else {
                    None
                }
            }
            Self::Remove { name, .. } => {
                let ids = ids_of(membership, name);
                if ids.is_empty() {
                    return Some(unknown(name));
                }
                let stays = |id: u64| !ids.contains(&id);
                (!membership.voter_ids().any(stays)).then(|| {
                    Progress::Refused(format!(
                        "{name} is the only voter and has the only copy of the cluster's state; let another join \
                         first, or stop this one to shut the cluster down"
                    ))
                })
            }
            Self::Transfer { to: None } => None,
            Self::Transfer { to: Some(name) } => {
                let ids = ids_of(membership, name);
                if ids.is_empty() {
                    return Some(unknown(name));
                }
                (!ids.iter().any(|id| votes(membership, *id))).then(|| {
                    Progress::Refused(format!(
                        "{name} is not a voter, so it cannot become the leader; `pontoon controller make-voter {name}` \
                         makes it a voter"
                    ))
                })
            }
        }
    }
}

impl Replacement {
    fn check(&self, membership: &Membership) -> Option<Progress> {
        let is_in = membership.get_node(&self.new.0).is_some();
        if is_uniform(membership) && is_in && self.old_ids(membership).is_empty() {
            return Some(Progress::Done);
        }
        ids_of(membership, &self.name).is_empty().then(|| Progress::Refused(no_member(&self.name)))
    }

    /// All ids of this name except the new one.
    pub(super) fn old_ids(&self, membership: &Membership) -> BTreeSet<u64> {
        ids_of(membership, &self.name).into_iter().filter(|id| *id != self.new.0).collect()
    }
}

impl Moved {
    fn check(&self, membership: &Membership) -> Option<Progress> {
        match membership.get_node(&self.id.0) {
            Some(peer) if peer.name != self.name => {
                Some(Progress::Refused(format!("{} is the id of {}, not of {}", self.id, peer.name, self.name)))
            }
            Some(peer) => (peer.grpc == self.grpc).then_some(Progress::Done),
            None => Some(unknown(&self.name)),
        }
    }
}

impl Joining {
    fn check(&self, membership: &Membership) -> Option<Progress> {
        let refuse = |why: String| Some(Progress::Refused(why));
        let (id, name) = (self.id, &self.name);
        if let Some(other) = ids_of(membership, name).into_iter().find(|known| *known != id.0) {
            return refuse(format!(
                "{name} is already a member, with the id {other} and not {id}, and names must be unique. If this \
                 machine takes its place, first `pontoon controller remove {name}`; if it is the same one, restore \
                 its data folder"
            ));
        }
        if let Some(peer) = membership.get_node(&id.0).filter(|peer| peer.name != *name) {
            return refuse(format!(
                "the id {id} belongs to {}: set another one in the configuration of {name}",
                peer.name
            ));
        }
        if let Some((_, peer)) = membership.nodes().find(|(known, peer)| **known != id.0 && peer.grpc == self.grpc) {
            return refuse(format!("{} is the address of {}: give {name} its own", self.grpc, peer.name));
        }
        let is_voter = membership.voter_ids().any(|voter| voter == id.0);
        if is_voter && self.empty {
            return refuse(format!(
                "{name} votes with the id {id}, and its store is empty: what it had acknowledged is lost, so that id must \
                 not vote again. `pontoon controller remove {name}`, then let it join with a new id"
            ));
        }
        let is_in = membership.get_node(&id.0).is_some();
        let wanted = if self.voter { votes(membership, id.0) } else { is_in };
        (is_uniform(membership) && wanted).then_some(Progress::Done)
    }
}

/// The ids of a name; during a replacement there are two.
pub(super) fn ids_of(membership: &Membership, name: &ControllerName) -> BTreeSet<u64> {
    membership.nodes().filter(|(_, peer)| peer.name == *name).map(|(id, _)| *id).collect()
}

/// Whether no change is half done.
pub(super) fn is_uniform(membership: &Membership) -> bool {
    membership.get_joint_config().len() == 1
}

/// Whether `id` is a voter, and stays one. During a change it must be in both sets of voters, since the change is not
/// committed yet, and a failure may still cost the majority of the old set.
pub(in super::super) fn votes(membership: &Membership, id: u64) -> bool {
    let sets = membership.get_joint_config();
    // An empty store has no voters.
    !sets.is_empty() && sets.iter().all(|voters| voters.contains(&id))
}

fn no_member(name: &ControllerName) -> String {
    format!("{name} is not a member of this cluster; `pontoon controller list` lists them")
}

pub(super) fn unknown(name: &ControllerName) -> Progress {
    Progress::Unknown(no_member(name))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::super::super::types::Peer;
    use super::*;

    /// Nodes `c1`, `c2`…, each with its number as the port.
    fn membership(voters: &[&[u64]], nodes: impl Iterator<Item = u64>) -> Membership {
        let sets = voters.iter().map(|set| set.iter().copied().collect()).collect();
        let nodes: BTreeMap<u64, Peer> = nodes.map(|id| (id, peer(id))).collect();
        Membership::new(sets, nodes).unwrap()
    }

    fn peer(id: u64) -> Peer {
        Peer { name: name(id), grpc: address(id) }
    }

    fn address(id: u64) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], id as u16))
    }

    fn name(id: u64) -> ControllerName {
        format!("c{id}").parse().unwrap()
    }

    #[test]
    fn during_a_change_only_members_of_both_sets_count_as_voters() {
        let joint = membership(&[&[1, 2, 3], &[1, 2, 4]], 1..=5);
        assert_eq!((1..=5).filter(|id| votes(&joint, *id)).collect::<Vec<_>>(), [1, 2]);
        assert!(!votes(&Membership::default(), 1), "nobody votes in an empty store");
        let done = membership(&[&[1, 2, 4]], 1..=5);
        assert_eq!((1..=5).filter(|id| votes(&done, *id)).collect::<Vec<_>>(), [1, 2, 4]);
    }

    fn refusal(change: &Change, membership: &Membership) -> String {
        match change.check(membership) {
            Some(Progress::Refused(why) | Progress::Unknown(why)) => why,
            other => panic!("{change:?} in {membership:?}: {other:?}"),
        }
    }

    #[test]
    fn a_refused_controller_is_told_why_and_what_to_do() {
        let three = membership(&[&[1, 2, 3]], 1..=4);
        let joining = |id, named, at, empty| {
            let (id, name, grpc) = (ControllerId(id), name(named), address(at));
            Change::Join(Joining { id, name, grpc, voter: true, empty })
        };
        for (change, why) in [
            (joining(9, 1, 9, true), "controller remove c1"),
            (joining(1, 9, 9, true), "another one"),
            (joining(9, 9, 2, true), "address of c2"),
            (joining(1, 1, 1, true), "must not vote again"),
        ] {
            let said = refusal(&change, &three);
            assert!(said.contains(why), "{said}");
        }
        assert_eq!(joining(9, 9, 9, true).check(&three), None);
        assert_eq!(joining(4, 4, 4, true).check(&three), None, "a learner goes on where it was");
        assert_eq!(joining(1, 1, 1, false).check(&three), Some(Progress::Done), "asked again after a crash");
    }

    #[test]
    fn only_a_member_can_change_its_address() {
        let three = membership(&[&[1, 2, 3]], 1..=3);
        let moved = |id, named, at| Change::Move(Moved { id: ControllerId(id), name: name(named), grpc: address(at) });
        assert_eq!(moved(1, 1, 9).check(&three), None);
        assert_eq!(moved(1, 1, 2).check(&three), None, "the one who was there may have moved too");
        assert_eq!(moved(1, 1, 1).check(&three), Some(Progress::Done));
        assert!(refusal(&moved(1, 2, 9), &three).contains("id of c1"));
        assert!(
            refusal(&moved(9, 1, 9), &three).contains("not a member"),
            "a store that was replaced does not come back"
        );
    }

    #[test]
    fn finished_changes_are_not_repeated_and_impossible_ones_are_refused() {
        let (three, joint) = (membership(&[&[1, 2, 3]], 1..=4), membership(&[&[1], &[1, 2]], 1..=2));
        assert_eq!(Change::Promote { name: name(1) }.check(&three), Some(Progress::Done));
        assert_eq!(Change::Promote { name: name(4) }.check(&three), None);
        assert_eq!(Change::Promote { name: name(1) }.check(&joint), None, "a change that is half done comes first");
        assert!(refusal(&Change::Promote { name: name(9) }, &three).contains("not a member"));
        let remove = |id| Change::Remove { name: name(id), force: true };
        assert!(refusal(&remove(9), &three).contains("not a member"));
        assert!(refusal(&remove(1), &membership(&[&[1]], 1..=4)).contains("is the only voter"));
        assert_eq!(remove(4).check(&membership(&[&[1]], 1..=4)), None, "a learner may always go");
        assert!(refusal(&Change::Transfer { to: Some(name(4)) }, &three).contains("make-voter c4"));
        assert_eq!(Change::Transfer { to: Some(name(2)) }.check(&three), None);
        let (demote, two) = (|id| Change::Demote { name: name(id) }, membership(&[&[1, 2]], 1..=3));
        assert_eq!([demote(2).check(&two), demote(3).check(&two)], [None, Some(Progress::Done)]);
        assert!(refusal(&demote(1), &three).contains("only one of two"));
        assert!(refusal(&demote(1), &membership(&[&[1]], 1..=2)).contains("is the only voter"));
    }
}
