//! Raft messages. Only `controller/consensus` decodes them.

use bytes::Bytes;
use pontoon_model::wire;
use serde::{Deserialize, Serialize};

/// A request or reply of openraft, in an envelope of its own (kinds 600–649).
#[wire(kind = 350, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftMessage {
    pub body: Bytes,
}
