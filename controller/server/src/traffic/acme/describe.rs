//! The certificate of each host name, as the REST API shows it.

use pontoon_api::traffic::edge::{CertificateState, NamedCertificate};
use pontoon_core::State;
use pontoon_core::traffic::certificates::{self, HostCertificate, Ordering};
use pontoon_kit::clock;
use pontoon_model::{CertificateOrigin, Timestamp};

/// The certificate of every host name, for lists of domains and certificates.
pub(crate) fn by_host(state: &State, by_dns: bool) -> Vec<(String, NamedCertificate)> {
    certificates::hosts(state, now(), by_dns).into_iter().map(|host| (host.host.clone(), named(&host))).collect()
}

pub(crate) fn now() -> Timestamp {
    Timestamp(clock::unix_millis())
}

pub(crate) fn named(host: &HostCertificate) -> NamedCertificate {
    let origin = host.shown.as_ref().filter(|shown| shown.ends > now()).map(|shown| shown.origin);
    let state = match (origin, host.ordering) {
        (Some(CertificateOrigin::Uploaded), _) => CertificateState::Uploaded,
        (Some(CertificateOrigin::Ordered), _) => CertificateState::Ordered,
        (None, Ordering::Wildcard) => CertificateState::Wildcard,
        (None, Ordering::At(_)) => CertificateState::Waits,
        (None, Ordering::Off | Ordering::Excepted | Ordering::Covered) => CertificateState::None,
    };
    let next = match host.ordering {
        Ordering::At(at) => Some(at.0),
        _ => None,
    };
    NamedCertificate {
        certificate: state,
        fingerprint: host.shown.as_ref().map(|shown| shown.fingerprint),
        ends: host.shown.as_ref().map(|shown| shown.ends.0),
        next,
        error: host.order.as_ref().and_then(|order| order.trouble.as_ref()).map(|trouble| trouble.error.clone()),
    }
}
