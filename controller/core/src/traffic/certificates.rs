//! Which certificate each host name of an app has, and when the cluster orders a new one.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{Certificate, CertificateOrigin, Digest, DomainRow, OrderRow, Timestamp};

use crate::state::State;

/// An uploaded certificate that expires within this time is taken as one that nobody renews, and another is ordered in time.
pub const UPLOADED_ENDS_SOON: Duration = Duration::from_secs(24 * 3600);

/// How long before its end people are told of a certificate that is not renewed.
const WARNED_BEFORE: Duration = Duration::from_secs(14 * 24 * 3600);

/// Let's Encrypt dates its certificates back by an hour.
const YOUNGEST_RENEWED: Duration = Duration::from_hours(2);

/// Backoff after the first two failures. The first is often a DNS change that has not spread yet. Let's Encrypt allows five
/// failed validations of a name per hour, and one attempt may fail two (HTTP-01 and TLS-ALPN-01): these waits allow at most two
/// attempts in any hour.
const FIRST_WAITS: [Duration; 2] = [Duration::from_secs(10 * 60), Duration::from_secs(50 * 60)];
/// After that the backoff doubles up to this limit, so that a repaired host name gets its certificate the same day.
const LONGEST_WAIT: Duration = Duration::from_secs(12 * 3600);

/// A host name of an app with its certificate and order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostCertificate {
    pub host: String,
    /// The certificate that balancers serve for it; it may have expired.
    pub shown: Option<Arc<Certificate>>,
    pub ordering: Ordering,
    /// The order, if one is in progress or has failed.
    pub order: Option<Arc<OrderRow>>,
}

/// Whether and when a certificate is ordered for a host name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ordering {
    /// Not ordered: no ACME directory is configured.
    Off,
    /// Not ordered: a wildcard needs a DNS-01 challenge, and the controllers have no program that sets DNS records.
    Wildcard,
    /// Not ordered: the settings exclude this host name.
    Excepted,
    /// Not ordered yet: an uploaded certificate is still valid for long enough.
    Covered,
    /// Ordered at this time, or as soon as possible if it has passed.
    At(Timestamp),
}

/// What the leader has to do about certificates.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Due {
    /// Host names to order a certificate for now, the longest overdue first.
    pub hosts: Vec<String>,
    /// Certificates to remove: ordered, never to be renewed, and expired or not needed.
    pub ended: Vec<Digest>,
    /// When there will be something to do; `None` if not before the state changes.
    pub next: Option<Timestamp>,
}

/// When an ordered certificate is renewed: at the time that its authority has `suggested`, or else after two thirds of
/// its validity. No suggestion makes the cluster renew without pause, or too late for a second try.
pub fn renewed_at(certificate: &Certificate, suggested: Option<Timestamp>) -> Timestamp {
    let (begins, life) = (certificate.begins, certificate.ends.since(certificate.begins));
    match suggested {
        Some(at) => at.clamp(begins.plus((life / 10).min(YOUNGEST_RENEWED)), begins.plus(life * 4 / 5)),
        None => begins.plus(life * 2 / 3),
    }
}

/// The backoff after this many failed orders in a row.
pub fn wait_after(failures: u32) -> Duration {
    let [first, second] = FIRST_WAITS;
    match failures {
        0 | 1 => first,
        more => pontoon_model::backoff(more - 1, second, LONGEST_WAIT),
    }
}

/// What there is to do at `now`. `by_dns`: whether the controllers can answer DNS-01 challenges.
pub fn due(state: &State, now: Timestamp, by_dns: bool) -> Due {
    let mut due = Due::default();
    let mut hosts = hosts(state, now, by_dns);
    hosts.retain(|one| one.host.starts_with('*') || !is_covered(state, &one.host));
    let mut waiting = Vec::new();
    for host in &hosts {
        match host.ordering {
            Ordering::At(at) if at <= now => waiting.push((at, &host.host)),
            Ordering::At(at) => earliest(&mut due.next, at),
            Ordering::Covered => {
                let ends = host.shown.as_ref().map_or(now, |shown| shown.ends);
                let again = Timestamp(ends.0.saturating_sub(UPLOADED_ENDS_SOON.as_millis() as u64));
                earliest(&mut due.next, again.max(Timestamp(now.0 + 1)));
            }
            Ordering::Off | Ordering::Wildcard | Ordering::Excepted => {}
        }
    }
    waiting.sort();
    due.hosts = waiting.into_iter().map(|(_, host)| host.clone()).collect();
    // An expired certificate whose renewal is ordered is removed when the new one is stored.
    let is_ordered = |host: &&HostCertificate| matches!(host.ordering, Ordering::At(_));
    let renewed: BTreeSet<&str> = hosts.iter().filter(is_ordered).map(|host| host.host.as_str()).collect();
    let ordered = state.edge().certificates().filter(|row| row.origin == CertificateOrigin::Ordered);
    let wildcard = hosts.iter().find(|one| is_covered(state, &one.host)).and_then(|one| one.shown.as_ref());
    let wildcard = wildcard.filter(|row| row.ends > now);
    for row in ordered.filter(|row| !row.names.iter().any(|name| renewed.contains(name.as_str()))) {
        // Balancers would prefer it to the wildcard's.
        let has_wildcard = |name: &String| !name.starts_with('*') && is_covered(state, name) && wildcard.is_some();
        match row.ends <= now || row.names.iter().all(has_wildcard) {
            true => due.ended.push(row.fingerprint),
            false => earliest(&mut due.next, row.ends),
        }
    }
    due
}

/// Host names whose certificate ends soon although nobody renews it, or its renewal fails. `by_dns` as in [`due`].
pub fn ending_soon(state: &State, now: Timestamp, by_dns: bool) -> Vec<(String, Arc<Certificate>)> {
    let ends_soon = |host: HostCertificate| {
        let shown = host.shown?;
        // An ordered one is renewed when a third of its life is left. Some are valid for a few days only.
        let early = WARNED_BEFORE.min(shown.ends.since(shown.begins) / 6);
        let is_replaced = shown.origin == CertificateOrigin::Uploaded
            && matches!(host.ordering, Ordering::Covered | Ordering::At(_))
            && host.order.is_none_or(|order| order.trouble.is_none());
        (shown.ends <= now.plus(early) && !is_replaced).then_some((host.host, shown))
    };
    hosts(state, now, by_dns).into_iter().filter_map(ends_soon).collect()
}

/// Host names that have no certificate although two orders were tried, with the last error. The first failure is often
/// a DNS record that has not spread yet. `by_dns` as in [`due`].
pub fn missing(state: &State, now: Timestamp, by_dns: bool) -> Vec<(String, String)> {
    let of_account = state.acme().row().and_then(|row| row.trouble.as_ref());
    let keeps_failing = |one: HostCertificate| {
        let trouble = one.order.as_ref().and_then(|order| order.trouble.as_ref()).or(of_account)?;
        let is_awaited = one.shown.is_none() && matches!(one.ordering, Ordering::At(_));
        (is_awaited && trouble.failures > 1).then(|| (one.host.clone(), trouble.error.clone()))
    };
    hosts(state, now, by_dns).into_iter().filter_map(keeps_failing).collect()
}

fn earliest(next: &mut Option<Timestamp>, at: Timestamp) {
    *next = Some(next.map_or(at, |known| known.min(at)));
}

/// Every host name of the apps and the dashboard once, sorted; `by_dns` as in [`due`].
pub fn hosts(state: &State, now: Timestamp, by_dns: bool) -> Vec<HostCertificate> {
    let dashboard = state.edge().dashboard().map(|address| address.host.as_str());
    let wildcard = state.edge().zone().map(|zone| zone.wildcard()).filter(|wildcard| is_covered(state, wildcard));
    let domains = state.edge().domains().map(|row| row.domain.host());
    let hosts: BTreeSet<&str> = domains.chain(dashboard).chain(wildcard.as_deref()).collect();
    hosts.into_iter().map(|name| host(state, name, now, by_dns)).collect()
}

/// Whether `host` has a certificate, or gets one once it is added. Default host names only get that of the zone.
pub fn is_expected(state: &State, host: &str) -> bool {
    let is_default = host.split_once('.').is_some_and(|(_, parent)| parent == state.settings().base_domain);
    let is_ordered = (!is_default || is_covered(state, host))
        && state.acme().row().is_some_and(|row| !row.settings.except.contains(host));
    is_ordered || shown(state, host).is_some()
}

/// Whether `host` is the default name of a service or of one of its other ports, and has only the domains of a compose
/// file.
fn is_default_name(state: &State, host: &str) -> bool {
    let is_in_base = host.split_once('.').is_some_and(|(_, parent)| parent == state.settings().base_domain);
    let is_of_app = is_in_base && state.owner_of_default_host(host).is_some();
    let mut rows = state.edge().domains_at(host).peekable();
    let is_of_file = |row: &Arc<DomainRow>| row.forwarding.port.is_some() || is_of_app && row.domain.path() != "/";
    is_in_base && rows.peek().is_some() && rows.all(is_of_file)
}

/// Whether `host` uses the certificate of the zone's wildcard.
fn is_covered(state: &State, host: &str) -> bool {
    state.edge().zone().is_some_and(|zone| zone.covers(host))
}

/// As in [`hosts`], also for a name that nothing has yet.
pub fn host(state: &State, host: &str, now: Timestamp, by_dns: bool) -> HostCertificate {
    let zone = state.edge().zone().filter(|zone| zone.answers_for(host));
    if let Some(wildcard) =
        zone.filter(|zone| zone.covers(host)).map(|zone| zone.wildcard()).filter(|name| name != host)
    {
        let of_wildcard = self::host(state, &wildcard, now, by_dns);
        return HostCertificate { host: host.to_owned(), shown: shown(state, host).cloned(), ..of_wildcard };
    }
    let (order, by_dns) = (state.acme().order(host).cloned(), by_dns || zone.is_some());
    let newest = |origin| covering(state, host).filter(|row| row.origin == origin).max_by_key(|row| row.ends);
    let (uploaded, ordered) = (newest(CertificateOrigin::Uploaded), newest(CertificateOrigin::Ordered));
    let ordering = match state.acme().row() {
        _ if host.starts_with('*') && !by_dns => Ordering::Wildcard,
        None => Ordering::Off,
        Some(row) if row.settings.except.contains(host) || is_default_name(state, host) => Ordering::Excepted,
        Some(_) if uploaded.is_some_and(|row| row.ends > now.plus(UPLOADED_ENDS_SOON)) => Ordering::Covered,
        Some(_) => {
            let suggested = order.as_ref().and_then(|order| order.suggested);
            let due = ordered.map_or(Timestamp(0), |row| renewed_at(row, suggested));
            Ordering::At(order.as_ref().map_or(due, |order| due.max(order.next_try)))
        }
    };
    HostCertificate { host: host.to_owned(), shown: shown(state, host).cloned(), ordering, order }
}

/// The certificate that balancers serve for `host`: one with exactly this name, else one for the wildcard that covers
/// it. Of several, they prefer the one that expires last.
pub fn shown<'a>(state: &'a State, host: &str) -> Option<&'a Arc<Certificate>> {
    let best = |name: &str| state.edge().certificates_named(name).max_by_key(|row| (row.ends, row.fingerprint));
    best(host).or_else(|| best(&wildcard_over(host)?))
}

/// All certificates that are valid for `host`, whatever their time.
pub(crate) fn covering<'a>(state: &'a State, host: &str) -> impl Iterator<Item = &'a Arc<Certificate>> + use<'a> {
    let names = [host.to_owned()].into_iter().chain(wildcard_over(host));
    names.flat_map(|name| state.edge().certificates_named(&name))
}

fn wildcard_over(host: &str) -> Option<String> {
    let parent = &host[host.find('.')?..];
    (!host.starts_with('*')).then(|| format!("*{parent}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_and_no_hour_has_more_tries_than_let_s_encrypt_allows() {
        let mut tries = vec![Duration::ZERO];
        for failures in 1..20 {
            let wait = wait_after(failures);
            assert!(wait >= wait_after(failures.saturating_sub(1)) && wait <= LONGEST_WAIT, "{failures}: {wait:?}");
            tries.push(tries[tries.len() - 1] + wait);
        }
        for from in &tries {
            let within = tries.iter().filter(|at| *at >= from && **at < *from + Duration::from_secs(3600)).count();
            assert!(within <= 2, "{within} tries, of two validations each, within the hour from {from:?}");
        }
        assert_eq!(wait_after(u32::MAX), LONGEST_WAIT);
    }
}
