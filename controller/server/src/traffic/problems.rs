//! Problems of HTTPS certificates and of DNS failover.

use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_core::traffic::certificates;
use pontoon_kit::clock;
use pontoon_model::{Action, DnsTrouble, Timestamp, advice};

/// `by_dns`: whether the controllers can order certificates for wildcards.
pub(crate) fn all(state: &State, now: Timestamp, by_dns: bool) -> Vec<Problem> {
    let expiring = certificates::ending_soon(state, now, by_dns);
    let expiring = expiring.iter().map(|(host, certificate)| expiring_certificate(host, certificate.ends, now));
    let missing = certificates::missing(state, now, by_dns).into_iter().map(|one| missing_certificate(state, one));
    expiring.chain(missing).chain(state.dns_trouble().map(dns_failover)).chain(delegation(state)).collect()
}

fn missing_certificate(state: &State, (host, error): (String, String)) -> Problem {
    let message = format!("{host} has no HTTPS, since its certificate cannot be ordered: {error}");
    // If the account has failed instead, there is no order to retry.
    let step = match state.acme().orders().any(|order| order.host == host && order.trouble.is_some()) {
        true => advice!("fix that, then run {}", Action::RetryCertificate { host: host.clone() }),
        false => "correct the settings with `pontoon acme set`; the cluster keeps trying".into(),
    };
    Problem::new(Warning, Kind::CertificateMissing, host, message).next_step(step)
}

fn delegation(state: &State) -> Option<Problem> {
    let zone = state.edge().zone().filter(|zone| !zone.faults.is_empty())?;
    let message = format!("visitors may not find the apps below {}: {}", zone.name, zone.faults.join("; "));
    let problem = Problem::new(Warning, Kind::DelegationBroken, Problem::CLUSTER, message);
    Some(problem.next_step("`pontoon domain base` prints the records that it needs"))
}

fn dns_failover(trouble: &DnsTrouble) -> Problem {
    let (why, step) = match trouble {
        DnsTrouble::HookFailed { addresses, error } => {
            let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
            (
                format!("they could not be set to {}, as {error}", addresses.join(", ")),
                "fix the hook on every controller, or give a new token to `pontoon domain cloudflare`; the leader keeps trying",
            )
        }
        DnsTrouble::NoAddress => (
            "no healthy balancer has an address that may be published, so they were left as they are".to_owned(),
            "see `pontoon balancer list`; for private addresses, set `networks` under [dns_failover] on every controller",
        ),
    };
    let message = format!("the DNS records may point to balancers that are down: {why}");
    Problem::new(Warning, Kind::DnsFailoverFailing, Problem::CLUSTER, message).next_step(step)
}

fn expiring_certificate(host: &str, expires: Timestamp, now: Timestamp) -> Problem {
    let (severity, verb) = if expires <= now { (Critical, "expired") } else { (Warning, "expires") };
    let message = format!("the HTTPS certificate of {host} {verb} at {}", clock::rfc3339(expires.0 / 1000));
    Problem::new(severity, Kind::CertificateExpiring, host, message)
        .next_step("`pontoon acme show` says why it was not renewed")
}
