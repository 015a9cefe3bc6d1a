//! Every gRPC method and who may call it. Generated from the same table as the services, so that no method can lack a row.

/// Who may call a method, by the role in the caller's certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MayCall {
    /// Also callers without a certificate.
    Anybody,
    /// An agent. The handler checks that it is the one named in the first message.
    Agent,
    /// A balancer; checked in the same way.
    Balancer,
    Controller,
}

pub use crate::services::METHODS;

/// Who may call the method at `path`; `None` if there is no such method.
pub fn may_call(path: &str) -> Option<MayCall> {
    METHODS.iter().find(|row| row.0 == path).map(|row| row.1)
}
