//! The gRPC headers that extend some calls. Nothing is added here: a new fact is a field with `#[since]`.

/// Request header of `Agents.GetBlob`: asks for hosts of the same site that have the blob, and not for its content. The answer has
/// their addresses in the same header, separated by commas.
pub const NEIGHBOURS: &str = "pontoon-neighbours";

/// Request header of `Agents.GetBlob`: asks whether the host with this name may have the blob, and not for its content. The answer
/// has the same header if it may, and is an error if not.
pub const FOR_HOST: &str = "pontoon-for-host";

/// Response header of `Peers.Inspect`: how many bytes the files of all releases may have on this controller.
pub const RELEASE_STORAGE: &str = "pontoon-release-storage";

/// Response header of `Enrolment.Revoked`: the IP address that the request came from.
pub const SEEN_AT: &str = "pontoon-seen-at";

/// Request header of `Peers.Audit`: only records up to this time (Unix milliseconds).
pub const AUDIT_UNTIL: &str = "pontoon-audit-until";

/// Request header of `Peers.Audit`: return the oldest records within the limit, not the newest.
pub const AUDIT_OLDEST: &str = "pontoon-audit-oldest";

/// Response header of `Peers.Audit`: version 1.1 accepts an answer for a span of time only with this.
pub const AUDIT_SPAN: &str = "pontoon-audit-span";
