//! Which certificate each host name of an app has, and when the cluster orders a new one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{Certificate, CertificateOrigin, Digest, OrderRow, Timestamp};

use crate::state::State;

/// An uploaded certificate that expires within this time is taken as one that nobody renews, and another is ordered in time.
pub const UPLOADED_ENDS_SOON: Duration = Duration::from_secs(24 * 3600);

/// How long before its end people are told of a certificate that is not renewed.
const WARNED_BEFORE: Duration = Duration::from_secs(14 * 24 * 3600);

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

/// When an ordered certificate is renewed: after two thirds of its validity.
pub fn renewed_at(certificate: &Certificate) -> Timestamp {
    certificate.begins.plus(certificate.ends.since(certificate.begins) * 2 / 3)
}

/// The backoff after this many failed orders in a row.
pub fn wait_after(failures: u32) -> Duration {
    let [first, second] = FIRST_WAITS;
    match failures {
        0 | 1 => first,
        2 => second,
        more => second.saturating_mul(2u32.saturating_pow(more - 2)).min(LONGEST_WAIT),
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

fn earliest(next: &mut Option<Timestamp>, at: Timestamp) {
    *next = Some(next.map_or(at, |known| known.min(at)));
}

/// Every host name of the apps and the dashboard once, sorted; `by_dns` as in [`due`].
pub fn hosts(state: &State, now: Timestamp, by_dns: bool) -> Vec<HostCertificate> {
    let shown = CertificatesByName::of(state);
    let dashboard = state.edge().dashboard().map(|address| address.host.as_str());
    let wildcard = state.edge().zone().map(|zone| zone.wildcard()).filter(|wildcard| is_covered(state, wildcard));
    let domains = state.edge().domains().map(|row| row.domain.host());
    let hosts: BTreeSet<&str> = domains.chain(dashboard).chain(wildcard.as_deref()).collect();
    hosts.into_iter().map(|host| of_host(state, &shown, host, (now, by_dns))).collect()
}

/// As in [`hosts`], also for a name that nothing has yet.
pub fn host(state: &State, host: &str, now: Timestamp, by_dns: bool) -> HostCertificate {
    of_host(state, &CertificatesByName::of(state), host, (now, by_dns))
}

/// Whether `host` has a certificate, or gets one once it is added. Default host names only get that of the zone.
pub fn is_expected(state: &State, host: &str) -> bool {
    let is_default = host.split_once('.').is_some_and(|(_, parent)| parent == state.settings().base_domain);
    let is_ordered = (!is_default || is_covered(state, host))
        && state.acme().row().is_some_and(|row| !row.settings.except.contains(host));
    is_ordered || CertificatesByName::of(state).best(host).is_some()
}

/// Whether `host` uses the certificate of the zone's wildcard.
fn is_covered(state: &State, host: &str) -> bool {
    state.edge().zone().is_some_and(|zone| zone.covers(host))
}

fn of_host(
    state: &State,
    shown: &CertificatesByName<'_>,
    host: &str,
    (now, by_dns): (Timestamp, bool),
) -> HostCertificate {
    let zone = state.edge().zone().filter(|zone| zone.answers_for(host));
    if let Some(wildcard) =
        zone.filter(|zone| zone.covers(host)).map(|zone| zone.wildcard()).filter(|name| name != host)
    {
        let of_wildcard = of_host(state, shown, &wildcard, (now, by_dns));
        return HostCertificate { host: host.to_owned(), shown: shown.best(host).cloned(), ..of_wildcard };
    }
    let (order, by_dns) = (state.acme().order(host).cloned(), by_dns || zone.is_some());
    let uploaded = shown.find(host, CertificateOrigin::Uploaded);
    let ordered = shown.find(host, CertificateOrigin::Ordered);
    let ordering = match state.acme().row() {
        _ if host.starts_with('*') && !by_dns => Ordering::Wildcard,
        None => Ordering::Off,
        Some(row) if row.settings.except.contains(host) => Ordering::Excepted,
        Some(_) if uploaded.is_some_and(|row| row.ends > now.plus(UPLOADED_ENDS_SOON)) => Ordering::Covered,
        Some(_) => {
            let due = ordered.map_or(Timestamp(0), |row| renewed_at(row));
            Ordering::At(order.as_ref().map_or(due, |order| due.max(order.next_try)))
        }
    };
    HostCertificate { host: host.to_owned(), shown: shown.best(host).cloned(), ordering, order }
}

/// Certificates by host name. Like the balancers, it prefers the one that expires last.
struct CertificatesByName<'a> {
    by_name: BTreeMap<&'a str, Vec<&'a Arc<Certificate>>>,
}

impl<'a> CertificatesByName<'a> {
    fn of(state: &'a State) -> Self {
        let mut by_name: BTreeMap<&str, Vec<&Arc<Certificate>>> = BTreeMap::new();
        for row in state.edge().certificates() {
            row.names.iter().for_each(|name| by_name.entry(name).or_default().push(row));
        }
        Self { by_name }
    }

    /// The certificate that balancers serve for `host`: one with exactly this name, else one for the wildcard that covers it.
    fn best(&self, host: &str) -> Option<&'a Arc<Certificate>> {
        let wild = || self.best_named(&self.wildcard(host)?, |_| true);
        self.best_named(host, |_| true).or_else(wild)
    }

    /// The certificate of this origin that covers `host` and expires last.
    fn find(&self, host: &str, origin: CertificateOrigin) -> Option<&'a Arc<Certificate>> {
        let exact = self.best_named(host, |row| row.origin == origin);
        let wild = self.wildcard(host).and_then(|name| self.best_named(&name, |row| row.origin == origin));
        exact.into_iter().chain(wild).max_by_key(|row| row.ends)
    }

    fn best_named(&self, name: &str, fits: impl Fn(&Certificate) -> bool) -> Option<&'a Arc<Certificate>> {
        let named = self.by_name.get(name).into_iter().flatten();
        named.filter(|row| fits(row)).max_by_key(|row| (row.ends, row.fingerprint)).copied()
    }

    fn wildcard(&self, host: &str) -> Option<String> {
        (!host.starts_with('*')).then(|| Some(format!("*{}", &host[host.find('.')?..]))).flatten()
    }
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
