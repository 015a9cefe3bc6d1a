//! Enrolment of machines of all roles: joining a cluster, and renewing certificates.
//!
//! Both use the `Enrolment` service of the controllers: [`join()`] once, with a token, and [`Renewal`] as long as the machine
//! runs, with its own key.

mod controllers;
mod join;
mod remembered;
mod renewal;
mod revoked;

pub use controllers::ControllerList;
pub use join::{JoinError, Who, check_controller, is_revoked, join};
pub use pontoon_proto::{Admitted, Contact};
pub use remembered::ControllersFile;
pub use renewal::{Renewal, RenewalRequests, apply_trust};
pub use revoked::{ASK_EVERY, watch_revocations};

use pontoon_kit::Role;
use pontoon_kit::guard::Needs;
use pontoon_model::MachineRole;
use pontoon_proto::{MayCall, may_call};

/// The table of [`pontoon_kit::guard`]: who may call the method at `path`.
pub fn needs(path: &str) -> Option<Needs> {
    Some(match may_call(path)? {
        MayCall::Anybody => Needs::Nothing,
        MayCall::Agent => Needs::Role(Role::Agent),
        MayCall::Balancer => Needs::Role(Role::Balancer),
        MayCall::Controller => Needs::Role(Role::Controller),
    })
}

/// Converts the role of a certificate into that of the state.
pub fn machine_role(role: Role) -> MachineRole {
    match role {
        Role::Controller => MachineRole::Controller,
        Role::Agent => MachineRole::Agent,
        Role::Balancer => MachineRole::Balancer,
    }
}

/// Converts the role of the state into that of a certificate.
pub fn role_of(role: MachineRole) -> Role {
    match role {
        MachineRole::Controller => Role::Controller,
        MachineRole::Agent => Role::Agent,
        MachineRole::Balancer => Role::Balancer,
    }
}
