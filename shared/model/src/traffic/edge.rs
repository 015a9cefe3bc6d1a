//! The edge table: everything balancers know besides the routes.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    Access, AppName, BalancerName, Certificate, Challenge, Digest, Domain, PeerRow, PortSettings, RouteVersion, Secret,
    Timestamp, Traffic, wire,
};

/// The edge table at one version. Entries are ordered by [`EdgeEntry::key`], and each key occurs at most once.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeTable {
    /// Raft index of the last change of any entry.
    pub version: RouteVersion,
    pub entries: Vec<Arc<EdgeEntry>>,
}

/// An entry of the edge table. New variants must be added at the end.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EdgeEntry {
    /// A domain of an app.
    Domain {
        domain: Domain,
        /// The host name of the route that answers for it.
        route: String,
        /// As in [`crate::Forwarding`].
        #[since(8)]
        strips_prefix: bool,
    },
    /// The traffic settings of an app. Apps without an entry have the defaults.
    App {
        app: AppName,
        traffic: Traffic,
    },
    /// A certificate to serve for its names.
    Certificate(Certificate),
    /// The keys of cookies and TLS session tickets, newest first. The first creates them, all of them verify.
    Keys(Vec<Secret>),
    /// An ACME challenge to answer.
    Challenge(Challenge),
    /// Another balancer, which forwards requests to the servos of its site.
    Peer(PeerRow),
    /// A TCP port whose connections go to an app.
    Port {
        port: u16,
        app: AppName,
        /// The name of the route that answers for it.
        route: String,
        settings: PortSettings,
    },
    /// A canary: a share of an app's requests goes to a side release.
    Split {
        app: AppName,
        /// The host name of the app's route.
        route: String,
        /// The host name of the side release's route.
        beside: String,
        /// In percent.
        share: u8,
    },
    /// The access settings of an app: redirects between its host names, and a login.
    Access {
        app: AppName,
        #[legacy_json]
        access: Access,
    },
    Dashboard(crate::accounts::DashboardEntry),
    Zone(crate::Zone),
    /// Plain HTTP is redirected for names with a certificate. Only for balancers of level 8.
    Https {
        /// By the default host name of an app: its domain with a certificate.
        main_hosts: BTreeMap<String, String>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum EdgeKey {
    Domain(Domain),
    /// Traffic settings of an app.
    App(AppName),
    Certificate(Digest),
    Keys,
    /// By host name.
    Challenge(String),
    Peer(BalancerName),
    Port(u16),
    /// Canary of an app.
    Split(AppName),
    /// Access settings of an app.
    Access(AppName),
    Dashboard,
    Zone,
    Https,
}

impl EdgeEntry {
    pub fn key(&self) -> EdgeKey {
        match self {
            Self::Domain { domain, .. } => EdgeKey::Domain(domain.clone()),
            Self::App { app, .. } => EdgeKey::App(app.clone()),
            Self::Certificate(certificate) => EdgeKey::Certificate(certificate.fingerprint),
            Self::Keys(_) => EdgeKey::Keys,
            Self::Challenge(challenge) => EdgeKey::Challenge(challenge.host.clone()),
            Self::Peer(peer) => EdgeKey::Peer(peer.name.clone()),
            Self::Port { port, .. } => EdgeKey::Port(*port),
            Self::Split { app, .. } => EdgeKey::Split(app.clone()),
            Self::Access { app, .. } => EdgeKey::Access(app.clone()),
            Self::Dashboard(_) => EdgeKey::Dashboard,
            Self::Zone(_) => EdgeKey::Zone,
            Self::Https { .. } => EdgeKey::Https,
        }
    }
}

/// The keys of cookies and TLS session tickets, as the controllers store them.
#[wire(kind = 53, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeKeys {
    /// Newest first.
    pub keys: Vec<Secret>,
    /// When the newest was made.
    pub made_at: Timestamp,
}

/// The version of the edge table, as the controllers store it.
#[wire(kind = 54, level = 3)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeStamp {
    /// Raft index of the last change.
    pub version: RouteVersion,
}
