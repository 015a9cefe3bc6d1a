//! The state that the reconciler publishes for the session and for log readers. Only the reconciler writes it.

use std::collections::BTreeMap;
use std::sync::Arc;

use pontoon_model::{AppName, BuildId, BuildOutcome, MemberOrders, ServoId, ServoReport};
use tokio::sync::watch;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Board {
    /// Generation of the current assignment.
    pub(crate) generation: u64,
    pub(crate) servos: BTreeMap<ServoId, Arc<ServoReport>>,
    /// The log of a one-off ends with its process; other servos are restarted.
    pub(crate) one_offs: std::collections::BTreeSet<ServoId>,
    /// The members of replicated services that should run. Their orders are in the journal.
    pub(crate) members: BTreeMap<ServoId, (AppName, MemberOrders)>,
    /// Every assigned build, with its outcome once it has ended.
    pub(crate) builds: BTreeMap<BuildId, Option<BuildOutcome>>,
    pub(crate) openings: crate::runtime::Openings,
}

pub(crate) type BoardFeed = watch::Receiver<Arc<Board>>;
