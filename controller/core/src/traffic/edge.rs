//! The edge table: domains, traffic and access settings, certificates, and the keys of cookies and session tickets.
//!
//! A domain belongs to one app and never covers a name at which another app is reached. Creating an app and changing
//! the base domain are refused if they would break that.

use pontoon_model::{
    AccessRow, AppName, CertificateOrigin, Digest, Domain, DomainRow, EdgeKeys, Forwarding, ProcessName, ProjectName,
    ReleaseNumber, TrafficRow,
};

use super::commands::{
    AddDomain, ChangeSettings, PutCertificate, RemoveCertificate, RemoveDomain, RotateEdgeKeys, SetAccess, SetTraffic,
};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::host_names::{default_host_of, release_at};
use crate::state::{Settings, State};

/// An app with a host name for each customer should use a wildcard.
pub const MAX_DOMAINS_OF_APP: usize = 1_000;
/// Of all apps together. Every controller and balancer keeps them in memory.
pub const MAX_DOMAINS: usize = 100_000;
/// With 6 KB each for chain and key, this is 60 MB in the memory of every controller and balancer.
pub const MAX_CERTIFICATES: usize = 10_000;
/// Limit of a chain with its key: a dozen certificates with large keys.
pub const MAX_CERTIFICATE_BYTES: usize = 64 * 1024;
/// There is a new key each day, and cookies and session tickets are accepted for a week.
pub const MOST_KEYS: usize = 8;

fn changed_meanwhile(app: &AppName) -> Rejected {
    Rejected::conflict(format!("the settings of {app} were just changed by someone else; check them and try again"))
}

impl State {
    pub(crate) fn change_settings(&mut self, command: &ChangeSettings) -> Outcome {
        let label = |label: &str| {
            !label.is_empty() && label.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-')
        };
        if command.base_domain.len() > 200 || !command.base_domain.split('.').all(label) {
            return Err(Rejected::invalid(format!("{:?} is not a domain name in lower case", command.base_domain)));
        }
        if self.header.settings.base_domain != command.base_domain {
            self.check_base_domain(&command.base_domain)?;
            self.put_settings(Settings { base_domain: command.base_domain.clone() });
            self.touch_routes();
            self.rename_zone();
        }
        Ok(Reply::Done)
    }

    pub(crate) fn add_domain(&mut self, command: &AddDomain) -> Outcome {
        let AddDomain { app, domain, near } = command;
        self.app_or_reject(app)?;
        self.permit_domain(app, domain, near);
        self.check_not_dashboard(|host| host == domain.host())?;
        match self.edge.domain(domain) {
            Some(row) if row.app == *app => return Ok(Reply::Done),
            Some(row) => {
                return Err(Rejected::conflict(format!(
                    "{domain} belongs to app {}; `pontoon domain remove {domain} --app {}` frees it",
                    row.app, row.app
                )));
            }
            None => {}
        }
        if let Some(release) = self.preview_at(domain.host(), app) {
            return Err(Rejected::conflict(format!(
                "{} is the preview host name of {release} of {app}; choose another host name",
                domain.host()
            )));
        }
        let owner = self.owner_of_default_host(domain.host());
        if let Some(other) = owner.filter(|owner| self.intrudes_on(owner, app, domain)) {
            return Err(Rejected::conflict(format!(
                "{} is a host name of app {other}; choose another host name for {app}",
                domain.host()
            )));
        }
        if self.edge.count_domains_of(app) >= MAX_DOMAINS_OF_APP {
            return Err(Rejected::conflict(format!(
                "{app} has {MAX_DOMAINS_OF_APP} domains already; remove some, or use a wildcard like *.example.org"
            )));
        }
        if self.edge.domains.len() >= MAX_DOMAINS {
            return Err(Rejected::conflict(format!("there are {MAX_DOMAINS} domains already; remove some first")));
        }
        let (added_at, forwarding) = (self.header.time, Forwarding::default());
        let row = DomainRow { domain: domain.clone(), app: app.clone(), added_at, forwarding };
        self.put_domain_row(row);
        self.end_wait_for(app, domain);
        Ok(Reply::Done)
    }

    pub(crate) fn remove_domain(&mut self, command: &RemoveDomain) -> Outcome {
        let RemoveDomain { app, domain } = command;
        self.app_or_reject(app)?;
        if self.edge.domain(domain).is_none_or(|row| row.app != *app) {
            return Err(Rejected::not_found(format!(
                "{app} has no domain {domain}; `pontoon domain list --app {app}` lists its domains"
            )));
        }
        self.remove_domain_row(domain);
        self.forget_permits_of_former_hosts(app);
        self.remove_unserved(&[domain.host().to_owned()]);
        Ok(Reply::Done)
    }

    pub(crate) fn set_traffic(&mut self, command: &SetTraffic) -> Outcome {
        let SetTraffic { app, traffic, after } = command;
        self.app_or_reject(app)?;
        traffic.check().map_err(Rejected::invalid)?;
        let (now, version) = self.edge.traffic_of(app);
        if after.is_some_and(|after| after != version) {
            return Err(changed_meanwhile(app));
        }
        if now == *traffic {
            return Ok(Reply::Done);
        }
        let row = TrafficRow { app: app.clone(), traffic: traffic.clone(), version: self.header.index };
        self.put_traffic_row(row);
        Ok(Reply::Done)
    }

    pub(crate) fn set_access(&mut self, command: &SetAccess) -> Outcome {
        let SetAccess { app, access, after } = command;
        self.app_or_reject(app)?;
        let (now, version) = self.edge.access_of(app);
        if after.is_some_and(|after| after != version) {
            return Err(changed_meanwhile(app));
        }
        if access.members {
            self.check_has_dashboard("sign-in for members")?;
        }
        if now != *access {
            self.put_access_row(AccessRow { app: app.clone(), access: access.clone(), version: self.header.index });
        }
        Ok(Reply::Done)
    }

    pub(crate) fn put_certificate(&mut self, command: &PutCertificate) -> Outcome {
        let certificate = &command.certificate;
        self.check_secret(&certificate.key)?;
        let bytes = certificate.chain.len() + certificate.key.value_len();
        if certificate.names.is_empty() || bytes > MAX_CERTIFICATE_BYTES {
            return Err(Rejected::invalid(format!(
                "a certificate needs a name, and at most {MAX_CERTIFICATE_BYTES} bytes with its chain and key; this one has \
                 {} names and {bytes} bytes",
                certificate.names.len()
            )));
        }
        let is_ordered = certificate.origin == CertificateOrigin::Ordered;
        if is_ordered {
            self.check_ordered_certificate(&certificate.names)?;
        }
        let before = if is_ordered { self.replaced_by(certificate) } else { Vec::new() };
        match self.edge.certificate(&certificate.fingerprint) {
            Some(known) if **known == *certificate => return Ok(Reply::Done),
            None if self.edge.certificates.len() - before.len() >= MAX_CERTIFICATES => {
                return Err(Rejected::conflict(format!(
                    "there are {MAX_CERTIFICATES} certificates already; remove some with `pontoon cert remove`"
                )));
            }
            _ => {}
        }
        self.put_certificate_row(certificate.clone());
        if is_ordered {
            self.end_order(&certificate.names, &before);
        }
        Ok(Reply::Done)
    }

    pub(crate) fn remove_certificate(&mut self, command: &RemoveCertificate) -> Outcome {
        let fingerprint = &command.fingerprint;
        let Some(certificate) = self.edge.certificate(fingerprint) else {
            return Err(Rejected::not_found(format!(
                "there is no certificate {}; `pontoon cert list` lists the certificates",
                fingerprint.short()
            )));
        };
        super::https::check_not_dashboards_last(self, certificate)?;
        self.remove_certificate_row(fingerprint);
        Ok(Reply::Done)
    }

    /// If two leaders both propose a new key, only the first is added: the second does not follow the newest key.
    pub(crate) fn rotate_edge_keys(&mut self, command: &RotateEdgeKeys) -> Outcome {
        let known = self.edge.keys().map(|row| row.keys.as_slice()).unwrap_or_default();
        let newest = known.first().map(|key| Digest::of(key.0.as_bytes()));
        if newest != command.follows {
            return Err(Rejected::conflict("there is a newer key already"));
        }
        self.check_secret(&command.key)?;
        let keys = std::iter::once(&command.key).chain(known).take(MOST_KEYS).cloned().collect();
        let row = EdgeKeys { keys, made_at: self.header.time };
        self.change_edge(|edge| edge.keys = Some(row.into()));
        Ok(Reply::Done)
    }

    /// Removes everything about an app from the edge table, so that a later app of the same name does not inherit it.
    pub(crate) fn remove_edge_rows_of(&mut self, app: &AppName) {
        let domains: Vec<Domain> = self.edge.domains_of(app).map(|row| row.domain.clone()).collect();
        let ports: Vec<ProcessName> = self.edge.ports_of(app).map(|row| row.process.clone()).collect();
        self.write_side_releases(app, None);
        ports.iter().for_each(|process| self.remove_port_row(app, process));
        domains.iter().for_each(|domain| self.remove_domain_row(domain));
        if self.edge.traffic.contains_key(app) {
            self.remove_traffic_row(app);
        }
        if self.edge.access.contains_key(app) {
            self.remove_access_row(app);
        }
        let hosts: Vec<String> = domains.iter().map(|domain| domain.host().to_owned()).collect();
        self.remove_unserved(&hosts);
    }

    /// The app that owns `host` by default: as its own default host name or that of one of its side releases.
    pub fn owner_of_default_host(&self, host: &str) -> Option<AppName> {
        self.owner_of_host_below(host, &self.header.settings.base_domain)
    }

    fn owner_of_host_below(&self, host: &str, base: &str) -> Option<AppName> {
        let label = host.strip_suffix(base)?.strip_suffix('.')?;
        let name = label.parse().ok().filter(|name| self.apps.contains_key(name));
        // Reserved for every release number, not only for current side releases.
        name.or_else(|| release_at(self, label).map(|(app, _)| app).filter(|app| self.apps.contains_key(app)))
    }

    /// The release of `app` that would have the host name `host` as a side release.
    fn preview_at(&self, host: &str, app: &AppName) -> Option<ReleaseNumber> {
        let label = host.strip_suffix(self.header.settings.base_domain.as_str())?.strip_suffix('.')?;
        release_at(self, label).filter(|(of, _)| of == app).map(|(_, release)| release)
    }

    /// Refuses a new app whose default host names are domains of another app.
    pub(crate) fn check_default_host(&self, project: &ProjectName, name: &AppName) -> Result<(), Rejected> {
        let host = default_host_of(self, name);
        self.check_not_dashboard(|own| own == host || self.preview_at(own, name).is_some())?;
        let Ok(first) = host.parse::<Domain>() else { return Ok(()) };
        // `/` sorts before all other paths.
        let mut on_host = self.edge.domains.range(first..).take_while(|(domain, _)| domain.host() == host);
        let own = on_host.find(|(domain, row)| !self.may_share_default_host(&row.app, domain, Some(project)));
        let previews = format!("{name}--v");
        let of_previews = || {
            let from = self.edge.domains.range(previews.parse::<Domain>().ok()?..);
            let mut near = from.take_while(|(domain, _)| domain.host().starts_with(&previews));
            near.find(|(domain, _)| self.preview_at(domain.host(), name).is_some())
        };
        match own.or_else(of_previews) {
            // That app may be of another project.
            Some((domain, _)) => Err(Rejected::conflict(format!(
                "{} is a domain of another app and would be a host name of {name}; choose another name, or remove that domain first",
                domain.host()
            ))),
            None => Ok(()),
        }
    }

    /// Refuses a base domain that would turn a domain of one app into the default host name of another.
    pub(crate) fn check_base_domain(&self, base: &str) -> Result<(), Rejected> {
        self.check_not_dashboard(|host| self.owner_of_host_below(host, base).is_some())?;
        let clash = self.edge.domains().find_map(|row| {
            let other = self.owner_of_host_below(row.domain.host(), base)?;
            self.intrudes_on(&other, &row.app, &row.domain).then_some((row, other))
        });
        match clash {
            Some((row, other)) => Err(Rejected::conflict(format!(
                "{} belongs to app {} and would be a host name of app {other}; remove that domain first",
                row.domain, row.app
            ))),
            None => Ok(()),
        }
    }
}
