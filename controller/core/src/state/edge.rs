//! The edge part of the state: everything that balancers know besides the routes. Versions of the state share it as one
//! pointer, so a single comparison shows whether it changed.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use pontoon_model::accounts::DashboardAddress;
use pontoon_model::{
    Access, AccessRow, AppName, BalancerName, Certificate, CertificateOrigin, Challenge, Digest, Domain, DomainRow,
    EdgeKeys, PeerRow, PortRow, ProcessName, ReleaseNumber, RouteVersion, SideRelease, SideReleasesRow, SiteName,
    Traffic, TrafficRow, Zone,
};

/// Domains, traffic and access settings, certificates, challenges, keys, addresses of balancers for each other, ports and side
/// releases.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Edge {
    /// Raft index of the last change.
    pub(crate) version: RouteVersion,
    pub(crate) domains: OrdMap<Domain, Arc<DomainRow>>,
    /// Index of `domains` by app; [`Edge::violations`] checks it.
    pub(crate) domains_by_app: OrdMap<AppName, OrdSet<Domain>>,
    /// Index of `domains` by [`zone_key`], so that the names below one are next to each other.
    pub(crate) domains_by_zone: OrdMap<String, Arc<DomainRow>>,
    /// Only of apps whose settings differ from the defaults.
    pub(crate) traffic: OrdMap<AppName, Arc<TrafficRow>>,
    /// Only of apps that have access settings.
    pub(crate) access: OrdMap<AppName, Arc<AccessRow>>,
    /// By fingerprint.
    pub(crate) certificates: OrdMap<Digest, Arc<Certificate>>,
    /// Index of `certificates` by each of their names.
    pub(crate) certificates_by_name: OrdMap<String, OrdSet<Digest>>,
    pub(crate) keys: Option<Arc<EdgeKeys>>,
    /// By host name.
    pub(crate) challenges: OrdMap<String, Arc<Challenge>>,
    /// The registered balancers that other balancers can reach.
    pub(crate) peers: OrdMap<BalancerName, Arc<PeerRow>>,
    /// By the process type that they lead to.
    pub(crate) ports: OrdMap<(AppName, ProcessName), Arc<PortRow>>,
    /// Side releases, of apps that have any.
    pub(crate) beside: OrdMap<AppName, Arc<SideReleasesRow>>,
    pub(crate) dashboard: Option<DashboardAddress>,
    pub(crate) zone: Option<Arc<Zone>>,
}

impl Edge {
    /// Raft index of the last change of anything here.
    pub fn version(&self) -> RouteVersion {
        self.version
    }

    /// All domains, by name.
    pub fn domains(&self) -> impl Iterator<Item = &Arc<DomainRow>> {
        self.domains.values()
    }

    /// An app's domains, by name.
    pub fn domains_of<'a>(&'a self, app: &'a AppName) -> impl Iterator<Item = &'a Arc<DomainRow>> {
        let own = self.domains_by_app.get(app).into_iter().flatten();
        own.filter_map(|domain| self.domains.get(domain))
    }

    /// How many domains an app has.
    /// Without those for its other ports.
    pub fn main_domains_of<'a>(&'a self, app: &'a AppName) -> impl Iterator<Item = &'a Arc<DomainRow>> {
        self.domains_of(app).filter(|row| row.forwarding.port.is_none())
    }

    pub(crate) fn count_domains_of(&self, app: &AppName) -> usize {
        self.domains_by_app.get(app).map_or(0, OrdSet::len)
    }

    /// Adds a domain or replaces its row.
    pub(crate) fn put_domain(&mut self, row: Arc<DomainRow>) {
        self.remove_domain_and_index(&row.domain);
        self.domains_by_app.entry(row.app.clone()).or_default().insert(row.domain.clone());
        self.domains_by_zone.insert(zone_key(&row.domain), row.clone());
        self.domains.insert(row.domain.clone(), row);
    }

    pub(crate) fn remove_domain_and_index(&mut self, domain: &Domain) {
        let Some(row) = self.domains.remove(domain) else { return };
        self.domains_by_zone.remove(&zone_key(domain));
        if let Some(own) = self.domains_by_app.get_mut(&row.app) {
            own.remove(domain);
            if own.is_empty() {
                self.domains_by_app.remove(&row.app);
            }
        }
    }

    /// The domains with the same host name, or one above or below it. A wildcard counts as the name after its `*.`.
    pub fn domains_around(&self, domain: &Domain) -> impl Iterator<Item = &Arc<DomainRow>> + use<'_> {
        let own = reversed_zone(domain);
        let above = own.match_indices('.').filter(|(at, _)| at + 1 < own.len());
        let mut prefixes = Vec::from_iter(above.map(|(at, _)| format!("{} ", &own[..=at])));
        prefixes.push(own);
        prefixes.into_iter().flat_map(|prefix| {
            let from = self.domains_by_zone.range(prefix.clone()..);
            from.take_while(move |(key, _)| key.starts_with(&prefix)).map(|(_, row)| row)
        })
    }

    pub fn domain(&self, domain: &Domain) -> Option<&Arc<DomainRow>> {
        self.domains.get(domain)
    }

    /// An app's traffic settings and their version, which is 0 for the defaults.
    pub fn traffic_of(&self, app: &AppName) -> (Traffic, u64) {
        self.traffic.get(app).map_or_else(Default::default, |row| (row.traffic.clone(), row.version))
    }

    /// The traffic settings of all apps where they differ from the defaults.
    pub fn traffic(&self) -> impl Iterator<Item = &Arc<TrafficRow>> {
        self.traffic.values()
    }

    /// An app's access settings and their version, which is 0 for the defaults.
    pub fn access_of(&self, app: &AppName) -> (Access, u64) {
        self.access.get(app).map_or_else(Default::default, |row| (row.access.clone(), row.version))
    }

    /// The access settings of all apps that have some.
    pub fn access(&self) -> impl Iterator<Item = &Arc<AccessRow>> {
        self.access.values()
    }

    /// The domains with this host name, whatever their path.
    pub fn domains_at<'a>(&'a self, host: &'a str) -> impl Iterator<Item = &'a Arc<DomainRow>> {
        // `/` sorts before all other paths. If `host` is not a host name there are no domains.
        let first: Option<Domain> = host.parse().ok();
        let from = first.into_iter().flat_map(|first| self.domains.range(first..));
        from.map(|(_, row)| row).take_while(move |row| row.domain.host() == host)
    }

    pub fn dashboard(&self) -> Option<&DashboardAddress> {
        self.dashboard.as_ref()
    }

    /// Whether an app or the dashboard has this host name, so that it may have a certificate.
    pub(crate) fn serves(&self, host: &str) -> bool {
        self.domains_at(host).next().is_some()
            || self.dashboard().is_some_and(|address| address.host == host)
            || self.zone().is_some_and(|zone| zone.wildcard() == host)
    }

    /// Set if the balancers are the name servers of the base domain.
    pub fn zone(&self) -> Option<&Arc<Zone>> {
        self.zone.as_ref()
    }

    /// The ACME challenge that balancers answer for a host name.
    pub fn challenge(&self, host: &str) -> Option<&Arc<Challenge>> {
        self.challenges.get(host)
    }

    /// All certificates, by fingerprint.
    pub fn certificates(&self) -> impl Iterator<Item = &Arc<Certificate>> {
        self.certificates.values()
    }

    pub(crate) fn put_certificate(&mut self, row: Arc<Certificate>) {
        self.remove_certificate(&row.fingerprint);
        for name in &row.names {
            self.certificates_by_name.entry(name.clone()).or_default().insert(row.fingerprint);
        }
        self.certificates.insert(row.fingerprint, row);
    }

    pub(crate) fn remove_certificate(&mut self, fingerprint: &Digest) {
        let Some(row) = self.certificates.remove(fingerprint) else { return };
        for name in &row.names {
            let others = self.certificates_by_name.remove(name).unwrap_or_default().without(fingerprint);
            self.certificates_by_name.extend((!others.is_empty()).then(|| (name.clone(), others)));
        }
    }

    /// The certificates with exactly this name, which may be a wildcard.
    pub(crate) fn certificates_named(&self, name: &str) -> impl Iterator<Item = &Arc<Certificate>> + use<'_> {
        self.certificates_by_name.get(name).into_iter().flatten().filter_map(|one| self.certificates.get(one))
    }

    pub fn certificate(&self, fingerprint: &Digest) -> Option<&Arc<Certificate>> {
        self.certificates.get(fingerprint)
    }

    /// The keys of cookies and TLS session tickets; `None` before the first was made.
    pub fn keys(&self) -> Option<&Arc<EdgeKeys>> {
        self.keys.as_ref()
    }

    /// How other balancers reach this one, if they can.
    pub fn peer(&self, name: &BalancerName) -> Option<&Arc<PeerRow>> {
        self.peers.get(name)
    }

    /// All ports, by app and process.
    pub fn ports(&self) -> impl Iterator<Item = &Arc<PortRow>> {
        self.ports.values()
    }

    /// An app's ports, by process.
    pub fn ports_of<'a>(&'a self, app: &'a AppName) -> impl Iterator<Item = &'a Arc<PortRow>> {
        let from = self.ports.range((app.clone(), ProcessName::tcp())..);
        from.map(|(_, row)| row).take_while(move |row| row.app == *app)
    }

    /// The port of a process type.
    pub fn port_of(&self, app: &AppName, process: &ProcessName) -> Option<&Arc<PortRow>> {
        self.ports.get(&(app.clone(), process.clone()))
    }

    /// The side releases of all apps that have any.
    pub fn beside(&self) -> impl Iterator<Item = &Arc<SideReleasesRow>> {
        self.beside.values()
    }

    /// An app's side releases, also those still being built, in the order in which they were requested.
    pub fn beside_of(&self, app: &AppName) -> &[SideRelease] {
        self.beside.get(app).map_or(&[], |row| row.all.as_slice())
    }

    /// An app's canary: the side release that gets a share of the requests, and that share in percent.
    pub fn split_of(&self, app: &AppName) -> Option<(ReleaseNumber, u8)> {
        let canary = self.beside_of(app).iter().find(|beside| beside.share > 0)?;
        canary.release().map(|number| (number, canary.share))
    }

    /// Broken invariants. `has_app` tells which apps exist, `site_of` the site of a balancer.
    pub(crate) fn violations<'a>(
        &self,
        index: u64,
        has_app: impl Fn(&AppName) -> bool,
        site_of: impl Fn(&BalancerName) -> Option<&'a SiteName>,
    ) -> Vec<String> {
        let mut found = Vec::new();
        if self.version.0 > index {
            found.push(format!("edge version {} is ahead of index {index}", self.version));
        }
        let is_empty = self.domains.is_empty() && self.traffic.is_empty() && self.certificates.is_empty();
        let is_empty = is_empty && self.challenges.is_empty() && self.peers.is_empty() && self.ports.is_empty();
        if self.version.0 == 0 && !(is_empty && self.keys.is_none()) {
            found.push("the edge table has entries but no version".to_owned());
        }
        let gone = self.domains.values().filter(|row| !has_app(&row.app));
        found.extend(gone.map(|row| format!("{}: there is no app {}", row.domain, row.app)));
        let mut scanned: OrdMap<AppName, OrdSet<Domain>> = OrdMap::new();
        for row in self.domains.values() {
            scanned.entry(row.app.clone()).or_default().insert(row.domain.clone());
        }
        if scanned != self.domains_by_app {
            found.push(format!("domains by app are {:?}, and the rows say {scanned:?}", self.domains_by_app));
        }
        let is_indexed = |row: &Arc<DomainRow>| self.domains_by_zone.get(&zone_key(&row.domain)) == Some(row);
        if self.domains_by_zone.len() != self.domains.len() || !self.domains.values().all(is_indexed) {
            found.push(format!("domains by zone are {:?}, which differs from the rows", self.domains_by_zone));
        }
        let served = |host: &String| self.serves(host);
        let of_nobody = self.challenges.keys().filter(|host| !served(host));
        found.extend(of_nobody.map(|host| format!("there is a challenge for {host}, which no app has")));
        let ordered = self.certificates.values().filter(|row| row.origin == CertificateOrigin::Ordered);
        for row in ordered.filter(|row| !row.names.iter().any(served)) {
            found.push(format!("{} was ordered for {:?}, which no app has", row.fingerprint.short(), row.names));
        }
        for row in self.traffic.values() {
            if !has_app(&row.app) || row.traffic == Traffic::default() || row.version > self.version.0 {
                found.push(format!("settings of {}: no such app, the defaults, or newer than all", row.app));
            }
            found.extend(row.traffic.check().err().map(|why| format!("settings of {}: {why}", row.app)));
        }
        for row in self.access.values() {
            if !has_app(&row.app) || row.access == Access::default() || row.version > self.version.0 {
                found.push(format!("access settings of {}: no such app, the defaults, or newer than all", row.app));
            }
        }
        for (app, row) in &self.beside {
            let (all, mut different) = (&row.all, BTreeSet::new());
            let fits = *app == row.app && has_app(app) && !all.is_empty() && all.len() <= SideRelease::MOST;
            let canaries = all.iter().filter(|beside| beside.share > 0).count();
            let shares = canaries <= 1 && all.iter().all(|beside| beside.share <= SideRelease::MOST_SHARE);
            let once = all.iter().filter_map(SideRelease::release).all(|number| different.insert(number));
            if !fits || !shares || !once || row.version > index {
                found.push(format!("{app}: its side releases are not valid: {row:?}"));
            }
        }
        let mut ports = BTreeSet::new();
        for ((app, process), row) in &self.ports {
            if (app, process) != (&row.app, &row.process) || !has_app(app) || !process.is_tcp() {
                found.push(format!("port {}: there is no app {app}, or {process} takes no connections", row.port));
            }
            if row.port == 0 || !ports.insert(row.port) {
                found.push(format!("port {} leads to two processes, or is 0", row.port));
            }
            found.extend(row.settings.check().err().map(|why| format!("port {}: {why}", row.port)));
        }
        if self.keys.as_ref().is_some_and(|row| row.keys.is_empty()) {
            found.push("the row with the keys of balancers is empty".to_owned());
        }
        let stray = self.peers.values().filter(|row| site_of(&row.name) != Some(&row.site));
        found.extend(stray.map(|row| format!("peer {}: there is no such balancer in site {}", row.name, row.site)));
        found
    }
}

/// `org.example.` for `example.org` and `*.example.org`.
fn reversed_zone(domain: &Domain) -> String {
    domain.host().trim_start_matches("*.").rsplit('.').flat_map(|label| [label, "."]).collect()
}

fn zone_key(domain: &Domain) -> String {
    format!("{} {domain}", reversed_zone(domain))
}
