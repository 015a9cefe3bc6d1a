//! Controllers with their names and addresses. Raft membership itself is kept by openraft.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{ControllerId, ControllerName, SiteName, wire};

/// A controller that has announced itself.
#[wire(kind = 6, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Controller {
    pub id: ControllerId,
    pub name: ControllerName,
    pub site: SiteName,
    /// For controllers, agents and balancers.
    pub grpc: SocketAddr,
    /// For API clients.
    pub rest: SocketAddr,
    /// Raft index of the last change of this row.
    pub version: u64,
    /// A host name that leads to `grpc`, also when that changes.
    #[since(5)]
    pub dns_name: Option<String>,
}
