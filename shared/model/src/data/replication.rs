//! Replicated services: their members, what each is ordered to do, and what it reports (docs/decisions/0037).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{AppName, HostName, Link, MemberId, ServoId, Timestamp, wire};

/// The members of a replicated service, and which one is the primary.
#[wire(kind = 77, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicationRow {
    pub app: AppName,
    /// Raft index of the last change of this row.
    pub version: u64,
    pub term: Term,
    /// When the stage began.
    pub since: Timestamp,
    /// Why the last epoch began.
    pub why: Option<String>,
    /// Empty until the service runs as a single server, which becomes the first member.
    pub members: BTreeMap<MemberId, Member>,
    pub last_member: MemberId,
    #[since(6)]
    pub layout: Layout,
    /// The cluster has added the standby by itself, and so disturbs the primary as little as it can.
    #[since(8)]
    pub is_default: bool,
    /// The member that takes over again, after a switchover whose only purpose was to restart it.
    #[since(8)]
    pub returns_to: Option<MemberId>,
}

/// How many members a service has, and what it does without a standby.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Layout {
    #[default]
    Three,
    /// The primary commits alone.
    Two,
    /// Commits wait for the standby.
    StrictTwo,
}

/// What all members must agree on.
#[wire]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Term {
    /// The Raft index at which it began. It has at most one primary.
    pub epoch: u64,
    pub stage: Stage,
    /// During an election, the former one.
    pub primary: MemberId,
    /// The timeline that the primary is promoted to, which no other promotion gets; 0 before the first one.
    pub timeline: u32,
    /// Where the primary's WAL ended when it was elected. What others have beyond that was never acknowledged.
    pub fork: Option<WalPosition>,
    /// Counts the changes of members and their standing.
    pub revision: u32,
    #[since(6)]
    pub protection: Protection,
}

/// Whether the standbys count: for commits, and in elections. `since` is the Raft index at which they stopped counting.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Protection {
    #[default]
    Full,
    /// The primary commits alone, so no other member may be elected.
    Suspended { since: u64 },
    /// It is told to wait for a standby again, but may still have commits that none has.
    Resuming { since: u64 },
    /// This state is from a backup, after which any member may have committed alone; or a member has gone back in time.
    /// An election needs them all.
    Unknown,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The primary commits by itself, while the other members copy it.
    #[default]
    Single,
    /// It is told to wait for a standby, but may still have commits that none has.
    Securing,
    /// Every acknowledged commit is in two voters.
    Protected,
    /// Like `Protected`, while the primary shuts down for a switchover.
    HandingOver,
    /// There is no primary. Members stop replicating, and report their positions.
    Electing,
}

/// The end of a member's WAL. The order is that of elections: first the timeline of the last record, then its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WalPosition {
    pub timeline: u32,
    pub lsn: u64,
}

/// One copy of the data. A copy that must be made again is another member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub host: HostName,
    /// Of its volume's folder.
    pub generation: u64,
    pub standing: Standing,
    /// The last one that was placed for it.
    pub servo: Option<ServoId>,
    /// Whether that servo runs PostgreSQL by itself, as a single server does, instead of waiting for its agent.
    pub standalone: bool,
    /// The last report of that servo.
    pub report: Option<MemberReport>,
    /// When the state in the report last changed.
    pub reported_at: Timestamp,
    pub away_since: Option<Timestamp>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Standing {
    /// It counts neither for commits nor in elections.
    Joining,
    Voter,
    /// It may have the only second copy of a commit, so elections count it until the primary has confirmed this revision.
    Leaving {
        revision: u32,
    },
}

/// What the agent of a member is to do.
#[wire]
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberOrders {
    pub member: MemberId,
    pub term: Term,
    /// Whether commits may count on it.
    pub votes: bool,
    pub standalone: bool,
    /// The members that may replicate from the primary.
    pub standbys: BTreeSet<MemberId>,
    /// Of [`ServiceSettings::REPLICATION_ROLE`](crate::ServiceSettings::REPLICATION_ROLE).
    pub password: String,
    /// Whether [`Protection::Suspended`] may be ordered.
    #[since(6)]
    pub may_commit_alone: bool,
    #[since(7)]
    pub engine: Engine,
}

/// The servers that can be members.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Engine {
    #[default]
    Postgres,
    /// Its standby may lack the last second of writes, and serves no reads.
    Valkey,
}

#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    /// The newest one that it has stored.
    pub epoch: u64,
    pub state: MemberState,
    /// The hosts of other members that its agent cannot reach directly.
    pub unreachable: BTreeSet<HostName>,
    #[since(6)]
    pub notes: MemberNotes,
    #[since(8)]
    pub disk: MemberDisk,
}

/// How a member's disk may differ from the others. It may have lost power, or have been put back to an earlier state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberDisk {
    /// Since its container started, it has neither caught up with a primary nor won an election.
    pub is_unchecked: bool,
    /// Of Valkey, which forgets its offset when it stops: an offset in its timeline that the primary's disk has too.
    /// A standby has a higher one than its primary only if that has gone back in time.
    pub progress: Option<u64>,
    /// Of the primary of PostgreSQL: it has unlogged tables or logical replication slots, which no standby gets.
    pub has_unreplicated_data: bool,
}

/// What people should know about a member. No decision depends on it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberNotes {
    /// Why it cannot connect to the primary, while it waits for that.
    pub cannot_connect: Option<String>,
    /// Whether the kernel has killed one of its processes for lack of memory, within the last hour.
    pub ran_out_of_memory: bool,
    /// The settings with which it would not have started, each with PostgreSQL's reason.
    pub ignored_settings: BTreeMap<String, String>,
    /// Of the primary: whether a database or a role has turned `synchronous_commit` off.
    pub has_asynchronous_commits: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    Starting,
    Copying,
    /// It replicates from nobody, and has replayed all of its WAL.
    Detached {
        position: WalPosition,
        /// The highest timeline that it has heard of.
        newest_timeline: u32,
    },
    Rewinding,
    /// A standby without a connection to the primary.
    Connecting,
    CatchingUp,
    Streaming,
    /// A primary that takes no clients, because no standby has caught up with it.
    Isolated,
    Serving {
        /// The newest revision since which a voter has caught up with it.
        confirmed: Option<u32>,
    },
    Down {
        why: String,
    },
    /// Its data is missing or cannot follow the primary.
    Broken {
        why: String,
    },
}

impl ReplicationRow {
    /// PostgreSQL's, and that of the URL.
    pub const PORT: u16 = 5432;
    /// That of the read URL.
    pub const READ_PORT: u16 = 5433;
    /// The name at which members reach each other, each at its own port.
    pub const MEMBERS_NAME: &str = "server.internal";
    /// The variable of a servo that starts PostgreSQL only when its agent says so.
    pub const MEMBER_VARIABLE: &str = "PONTOON_MEMBER";

    pub fn port_of(member: MemberId) -> u16 {
        10_000 + (member.0 % 50_000) as u16
    }

    /// The read URL that belongs to the URL of a service. A password in it is escaped, so it cannot contain the port.
    pub fn read_url(url: &str) -> String {
        url.replace(&format!("{}:{}", Link::SUFFIX, Self::PORT), &format!("{}:{}", Link::SUFFIX, Self::READ_PORT))
    }

    /// Whether it takes writes without a standby, now or when the controllers have noticed.
    pub fn may_commit_alone(&self) -> bool {
        match self.term.protection {
            Protection::Suspended { .. } => true,
            Protection::Unknown => false,
            Protection::Full | Protection::Resuming { .. } => self.layout == Layout::Two,
        }
    }

    /// `None` during an election.
    pub fn primary(&self) -> Option<&Member> {
        self.members.get(&self.term.primary).filter(|_| self.term.stage != Stage::Electing)
    }

    pub fn member_with(&self, servo: ServoId) -> Option<(MemberId, &Member)> {
        self.members.iter().find(|(_, member)| member.servo == Some(servo)).map(|(id, member)| (*id, member))
    }

    /// What a member has reported in this epoch.
    pub fn state_of<'a>(&self, member: &'a Member) -> Option<&'a MemberState> {
        member.report.as_ref().filter(|report| report.epoch == self.term.epoch).map(|report| &report.state)
    }
}

impl MemberOrders {
    /// Whether there is a primary that lets this member replicate.
    pub fn has_primary(&self) -> bool {
        self.term.stage != Stage::Electing && self.standbys.contains(&self.member)
    }
}

impl Engine {
    pub fn port(self) -> u16 {
        match self {
            Self::Postgres => ReplicationRow::PORT,
            Self::Valkey => 6379,
        }
    }
}

impl Layout {
    pub fn members(self) -> usize {
        match self {
            Self::Three => 3,
            Self::Two | Self::StrictTwo => 2,
        }
    }

    pub fn standbys(self) -> usize {
        self.members() - 1
    }
}

impl Protection {
    /// Whether the primary may have acknowledged commits that no standby has.
    pub fn has_single_copy(self) -> bool {
        matches!(self, Self::Suspended { .. } | Self::Resuming { .. })
    }
}

impl Term {
    /// Whether a member whose WAL ends at `position` has nothing that the primary lacks.
    pub fn is_continuation_of(&self, position: WalPosition) -> bool {
        let is_before = |fork: WalPosition| position.timeline == fork.timeline && position.lsn <= fork.lsn;
        position.timeline == self.timeline || self.fork.is_none_or(is_before)
    }
}

impl WalPosition {
    /// What a former primary of Valkey reports after a restart. A standby that has restarted reports less, and a server
    /// that has kept running more.
    pub const RESTARTED_PRIMARY: u64 = 2;
}

impl MemberState {
    const HANDED_OVER: &str = "it has handed over";

    /// A primary takes no more writes, because of a switchover. That does not say that a standby has them all.
    pub fn handed_over() -> Self {
        Self::Down { why: Self::HANDED_OVER.into() }
    }

    pub fn has_handed_over(&self) -> bool {
        self.trouble() == Some(Self::HANDED_OVER)
    }

    pub fn is_replicating(&self) -> bool {
        matches!(self, Self::CatchingUp | Self::Streaming)
    }

    /// Why it does not run.
    pub fn trouble(&self) -> Option<&str> {
        match self {
            Self::Down { why } | Self::Broken { why } => Some(why),
            _ => None,
        }
    }
}

/// Without the password.
impl fmt::Debug for MemberOrders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberOrders").field("member", &self.member).field("term", &self.term).finish_non_exhaustive()
    }
}
