//! The autoscaler's latest evaluations. They change every ten seconds, so they stay in the leader's memory, and other
//! controllers ask for them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use arc_swap::ArcSwap;
use pontoon_api::scaling::autoscale::ScalingStatus;
use pontoon_consensus::Peer;
use pontoon_model::{AppName, ControllerId, ProcessName};
use pontoon_proto::ScalingReply;

use crate::peers::scaling_of;

pub(crate) type ByProcess = BTreeMap<ProcessName, ScalingStatus>;

/// Empty unless this controller leads. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct ScalingStatuses(Arc<ArcSwap<HashMap<AppName, ByProcess>>>);

impl ScalingStatuses {
    pub(crate) fn set(&self, all: HashMap<AppName, ByProcess>) {
        self.0.store(Arc::new(all));
    }

    pub(crate) fn of(&self, app: &AppName) -> ByProcess {
        self.0.load().get(app).cloned().unwrap_or_default()
    }

    /// The answer to another controller.
    pub(crate) fn answer(&self, app: &AppName) -> ScalingReply {
        ScalingReply { json: serde_json::json!(self.of(app)).to_string() }
    }

    /// `None` if the leader does not answer in time, or runs a version that cannot.
    pub(crate) async fn at_leader(own: ControllerId, leader: Peer, app: &AppName) -> Option<ByProcess> {
        serde_json::from_str(&scaling_of(own, leader, app).await?.json).ok()
    }
}
