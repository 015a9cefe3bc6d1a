//! Commands for accounts and for signing in.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use pontoon_model::accounts::{DashboardAddress, Email, IdentityProvider, Role, Roles, Totp};
use pontoon_model::{Digest, ProjectName, Secret, TokenId, wire};
use serde::{Deserialize, Serialize};

use crate::access::commands::CreateApiToken;

/// The next commands of the entry come from the owner of this token. They are refused if it is gone.
#[wire(kind = 260, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActAs {
    pub token: TokenId,
    pub commands: usize,
}

#[wire(kind = 261, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeUser {
    pub email: Email,
    pub change: UserChange,
}

/// `force` allows it for the last admin. `keep` is the session that does not end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserChange {
    Invite {
        invitation: Digest,
        ttl: Duration,
        roles: Roles,
    },
    /// Replaces the password and the link to the identity provider with an invitation.
    Reset {
        invitation: Digest,
        ttl: Duration,
        totp: bool,
    },
    SetAdmin(bool),
    SetRole {
        project: ProjectName,
        role: Option<Role>,
        force: bool,
    },
    Remove {
        force: bool,
    },
    SetPassword {
        hash: Secret,
        keep: TokenId,
    },
    EnableTotp {
        totp: Totp,
        keep: TokenId,
    },
    DisableTotp(Code),
    /// `None` takes the approval back.
    ApproveDevice(Option<Digest>),
    CreateToken(CreateApiToken),
}

/// A second factor that a controller has verified. The state makes sure that it is used once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Code {
    Step(u64),
    Recovery(Digest),
}

/// Begins a session.
#[wire(kind = 262, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignIn {
    pub email: Email,
    pub proof: Proof,
    /// The hash of the session's token.
    pub token: Digest,
    /// Its browser or machine, as the name of a token.
    pub client: String,
    pub from: IpAddr,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proof {
    /// The hash that the password was verified against.
    Password(Secret),
    Invitation {
        hash: Digest,
        password: Secret,
    },
    Sso {
        provider: String,
        subject: String,
        groups: BTreeSet<String>,
    },
    /// Replaces a session that waits for it.
    Code {
        session: TokenId,
        code: Code,
    },
    Device(Digest),
}

#[wire(kind = 263, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSignIn {
    pub change: SignInChange,
}

#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignInChange {
    Address(Option<DashboardAddress>),
    Provider(Option<IdentityProvider>),
    /// A group without roles is removed.
    Rules {
        groups: BTreeMap<String, Roles>,
        require_sso: Option<bool>,
        require_totp: Option<bool>,
        #[since(6)]
        allow_from: Option<Vec<pontoon_model::AddressRange>>,
    },
}
