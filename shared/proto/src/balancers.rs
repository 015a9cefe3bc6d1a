//! Messages of the session between a balancer and a controller.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use pontoon_model::{
    AppName, BalancerName, EdgeEntry, EdgeKey, EdgeTable, Reach, Route, RouteTable, RouteVersion, ServoId, SiteName,
    wire,
};
use serde::{Deserialize, Serialize};

use crate::network::KnownHosts;
use crate::{KnownController, RequestReport, TailChunk, TailRequest, TrustUpdate};

/// From a balancer. A session begins with `Hello`.
#[wire(kind = 310, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BalancerMessage {
    Hello(BalancerHello),
    /// Sent at once when either version grows, and every second as a heartbeat.
    Ack(BalancerAck),
    /// Request counts.
    Requests(RequestReport),
    /// Single requests, while a client watches them. Only sent to controllers that support it, too.
    Tail(TailChunk),
    /// The version of the edge table that it uses; sent at once when that grows. Only sent to controllers that have sent
    /// [`BalancerDirective::Edge`].
    EdgeApplied(RouteVersion),
    /// The state of all TCP ports that it should listen on; sent at every change, unless there are none.
    Ports(Vec<PortReport>),
    /// Removed servos that still have requests in flight. `None` if there are too many to list, or if a former process of the
    /// balancer still has some, too. Sent before the `Ack` of the version that removed them.
    Busy(Option<Vec<ServoId>>),
    /// The source addresses of its connections to servos; sent at every change.
    Sources(SourceReport),
    /// Sleeping apps that have requests.
    Wake {
        apps: BTreeSet<AppName>,
    },
}

/// The source addresses of a balancer's connections to servos.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceReport {
    /// The addresses of its machine, and those that controllers see.
    pub addresses: BTreeSet<IpAddr>,
    /// Whether every controller has answered which address it sees. If not, addresses reported earlier may still be in use.
    pub complete: bool,
}

/// The state of a TCP port that a balancer should listen on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortReport {
    pub port: u16,
    /// Why it does not listen; `None` if it does.
    pub problem: Option<String>,
}

/// Identifies a balancer.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancerHello {
    pub name: BalancerName,
    pub site: SiteName,
    /// Where it accepts requests of users.
    pub listen: SocketAddr,
    /// The version of the route table that it has in memory or on disk, or 0.
    pub have: RouteVersion,
    /// Its version of Pontoon, for display.
    #[since(5)]
    pub version: Option<String>,
    /// How the balancers of other sites reach it. `None`: they connect to its site's servos directly.
    #[since(5)]
    pub reach: Option<Reach>,
    /// As in [`pontoon_model::Balancer`].
    #[since(8)]
    pub https_port: Option<u16>,
}

/// Which route versions a balancer has applied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancerAck {
    /// The version that it uses for new requests.
    pub applied: RouteVersion,
    /// No request is in flight to a servo that was removed up to this version.
    pub drained: RouteVersion,
}

#[wire(kind = 311, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BalancerDirective {
    /// The whole route table.
    Table(RouteTable),
    /// Changes of the route table since version `from`. A balancer that does not have that version opens a new session.
    Delta(RouteDelta),
    /// This controller has lost contact to the others: connect to another one.
    Reconnect,
    /// The addresses of all controllers; sent after `Hello` and at every change.
    Controllers { known: Vec<KnownController> },
    /// Certificate authorities and revoked keys. Only sent to balancers that support it.
    Trust(TrustUpdate),
    /// The whole edge table, at the beginning of a session. Only sent to balancers that support it.
    Edge(EdgeTable),
    /// Changes of the edge table since version `from`. A balancer that does not have that version opens a new session.
    EdgeDelta(EdgeDelta),
    /// Report single requests as they are answered, until `TailUnwanted`. Only sent to balancers that support it.
    TailWanted {
        /// Goes into each [`TailChunk`].
        stream: u64,
        request: TailRequest,
    },
    /// Stop reporting requests for `stream`.
    TailUnwanted { stream: u64 },
    /// Part of a route table that is too large for one message.
    Piece(RoutePiece),
    /// All hosts; sent before the routes and at every change.
    Hosts(KnownHosts),
}

/// Some routes of a table. The pieces of a table are sent without other directives between them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoutePiece {
    pub version: RouteVersion,
    /// The first piece of a table. Discard earlier pieces.
    pub first: bool,
    /// The last piece of a table. Host names that were in no piece are removed.
    pub last: bool,
    pub routes: Vec<Arc<Route>>,
}

/// The difference of two route tables.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteDelta {
    /// The version it applies to.
    pub from: RouteVersion,
    /// The version it leads to.
    pub to: RouteVersion,
    /// New or changed routes.
    pub changed: Vec<Arc<Route>>,
    /// Removed host names.
    pub removed: Vec<String>,
}

/// The difference of two edge tables.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeDelta {
    /// The version it applies to.
    pub from: RouteVersion,
    /// The version it leads to.
    pub to: RouteVersion,
    /// New or changed entries.
    pub changed: Vec<Arc<EdgeEntry>>,
    /// Removed entries.
    pub removed: Vec<EdgeKey>,
}
