//! Problems of HTTPS certificates.

use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::{State, certificates};
use pontoon_kit::clock;
use pontoon_model::Timestamp;

/// `by_dns`: whether the controllers can order certificates for wildcards.
pub(crate) fn all(state: &State, now: Timestamp, by_dns: bool) -> Vec<Problem> {
    let expiring = certificates::ending_soon(state, now, by_dns);
    expiring.iter().map(|(host, certificate)| expiring_certificate(host, certificate.ends, now)).collect()
}

fn expiring_certificate(host: &str, expires: Timestamp, now: Timestamp) -> Problem {
    let (severity, verb) = if expires <= now { (Critical, "expired") } else { (Warning, "expires") };
    let message = format!("the HTTPS certificate of {host} {verb} at {}", clock::rfc3339(expires.0 / 1000));
    Problem::new(severity, Kind::CertificateExpiring, host, message)
        .next_step("`pontoon acme show` says why it was not renewed")
}
