//! Commands for domains, certificates, ports and the settings of balancers.

use std::collections::BTreeSet;

use pontoon_model::{
    Access, AcmeAccount, AcmeSettings, AppName, Certificate, Challenge, Digest, DnsTrouble, Domain, OrderRow,
    PortSettings, ProcessName, ProjectId, Secret, Traffic, Trouble, Zone, wire,
};
use serde::{Deserialize, Serialize};

/// Adds a domain to an app. Succeeds if the app has it already.
#[wire(kind = 170, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddDomain {
    pub app: AppName,
    pub domain: Domain,
    /// The other projects that may have the same host name, or one above or below it. The sender may allow that.
    #[since(7)]
    pub near: BTreeSet<ProjectId>,
}

impl AddDomain {
    pub fn new(app: AppName, domain: Domain) -> Self {
        Self { app, domain, near: BTreeSet::new() }
    }
}

#[wire(kind = 171, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveDomain {
    pub app: AppName,
    pub domain: Domain,
}

/// Gives a domain to another app of the same project, with its certificate. Refused if that would cause an outage.
#[wire(kind = 121, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveDomain {
    pub domain: Domain,
    pub from: AppName,
    pub to: AppName,
}

/// Has an app built and started for a domain that it gets later. It gets no requests for it yet.
#[wire(kind = 122, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitDomain {
    pub app: AppName,
    pub domain: Domain,
}

/// Replaces the traffic settings of an app.
#[wire(kind = 172, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTraffic {
    pub app: AppName,
    pub traffic: Traffic,
    /// Refused unless the settings have this version; for clients that read, change and write back.
    pub after: Option<u64>,
}

/// Replaces the access settings of an app: which of its host names answer, and who may see them.
#[wire(kind = 190, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAccess {
    pub app: AppName,
    #[legacy_json]
    pub access: Access,
    /// Refused unless the settings have this version; for clients that read, change and write back.
    pub after: Option<u64>,
}

/// Stores a certificate for balancers to serve. Succeeds if it is stored already.
#[wire(kind = 173, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutCertificate {
    /// Validated before it is proposed.
    pub certificate: Certificate,
}

#[wire(kind = 174, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveCertificate {
    pub fingerprint: Digest,
}

/// Replaces the key of cookies and TLS session tickets. Balancers still accept those made with earlier keys.
#[wire(kind = 175, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateEdgeKeys {
    /// sha256 of the newest key so far; `None` if there is none yet.
    pub follows: Option<Digest>,
    pub key: Secret,
}

/// Sets where certificates are ordered by ACME.
#[wire(kind = 176, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAcme {
    /// `None` turns ordering off.
    pub settings: Option<AcmeSettings>,
}

/// Records the state of the cluster's ACME account.
#[wire(kind = 177, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteAcmeAccount {
    /// Version of the settings that the account belongs to; refused if they have changed.
    pub of: u64,
    /// `None`: there is no account (any more).
    pub account: Option<AcmeAccount>,
    pub trouble: Option<Trouble>,
}

/// Records the state of a certificate order.
#[wire(kind = 178, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteOrder {
    pub host: String,
    /// `None` forgets earlier failures: the next order begins when it is due.
    pub order: Option<OrderRow>,
}

/// Sets the ACME challenge that balancers answer for a host name.
#[wire(kind = 179, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetChallenge {
    pub host: String,
    /// `None` removes it.
    pub challenge: Option<Challenge>,
}

/// Exposes a process type of an app on a port of every balancer. If it has a port, it keeps that and gets the new settings.
#[wire(kind = 180, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddPort {
    pub app: AppName,
    pub process: ProcessName,
    /// Absent: the first free port of `range`.
    pub port: Option<u16>,
    pub range: (u16, u16),
    pub settings: PortSettings,
}

#[wire(kind = 181, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovePort {
    pub app: AppName,
    pub port: u16,
}

/// Records why the DNS records do not follow the balancers, or that they do (`None`).
#[wire(kind = 270, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteDnsFailover {
    pub trouble: Option<DnsTrouble>,
}

/// Has the records of `name` at Cloudflare follow the balancers, or ends that.
#[wire(kind = 292, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetCloudflare {
    pub name: String,
    pub token: Option<Secret>,
}

/// Makes the balancers the name servers of the base domain, or ends that.
#[wire(kind = 288, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServeZone {
    pub is_on: bool,
}

/// Records what the leader has found out about the zone.
#[wire(kind = 289, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteZone {
    pub zone: Zone,
}

#[wire(kind = 115, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSettings {
    /// Default host names are `APP.BASE_DOMAIN`.
    pub base_domain: String,
}

/// Records when the authority wants a certificate renewed. It is dropped if that has been replaced meanwhile.
#[wire(kind = 156, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuggestRenewal {
    pub certificate: Digest,
    pub at: pontoon_model::Timestamp,
}
