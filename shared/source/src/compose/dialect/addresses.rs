//! Gives the routes of a compose file their host names on this cluster.
//!
//! Routes with the same host name in the file share one here, too. It belongs to the route with the shortest path, and
//! is the one that somebody has chosen for that service, or else the file's, or else the service's own.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{bail, ensure};
use pontoon_model::{AddressChoices, ContainerSettings, Digest, Domain, Forwarding, PublicService};

use super::example::is_placeholder_host;
use super::exposure::{Address, Exposure};
use super::front::{self, Listener};
use super::labels::Labels;
use super::route::{Route, owner_of, stand_in_within};
use crate::compose::document::Source;
use crate::compose::{Node, Options, app_name, check_choices, ports, service};

pub(super) const CHOSEN: &str = "that was chosen";

pub(super) struct Assigned {
    pub(super) exposures: BTreeMap<String, Exposure>,
    pub(super) withheld: BTreeMap<String, String>,
    pub(super) is_declared: bool,
    /// With what was proposed.
    pub(super) choices: AddressChoices,
}

pub(super) struct Hosts<'a> {
    options: &'a Options,
    is_for_platform: bool,
    routes: Vec<Route>,
    /// By stand-in: the default of its variable.
    preferred: BTreeMap<String, String>,
    /// By the name in the file.
    assigned: BTreeMap<String, String>,
    /// By service: its first one.
    addresses: Vec<(String, Address)>,
}

impl<'a> Hosts<'a> {
    pub(super) fn new(source: &Source<'a>) -> Self {
        let (options, is_for_platform) = (source.options, source.is_for_platform());
        let routes = options.template.iter().flat_map(|template| template.routes.clone()).collect();
        let (preferred, assigned, addresses) = Default::default();
        Self { options, is_for_platform, routes, preferred, assigned, addresses }
    }

    /// A host name that takes the place of one that is not known yet.
    pub(super) fn stand_in(key: &str) -> String {
        format!("{}.invalid", Digest::of(key.as_bytes()).short())
    }

    pub(super) fn add_routes(&mut self, routes: Vec<Route>) {
        self.routes.extend(routes);
    }

    pub(super) fn prefer(&mut self, stand_in: &str, host: &str) {
        self.preferred.insert(stand_in.to_owned(), host.to_ascii_lowercase());
    }

    /// The stand-in itself, until [`Self::assign`] has run.
    pub(super) fn host_for(&self, stand_in: &str) -> String {
        self.assigned.get(stand_in).map_or(stand_in, String::as_str).to_owned()
    }

    pub(super) fn url_of(&self, host: &str) -> String {
        self.options.hosts.url_of(host)
    }

    pub(super) fn address_of(&self, service: &str) -> Option<&Address> {
        self.addresses.iter().find(|(own, _)| own == service).map(|(_, address)| address)
    }

    /// Where visitors arrive.
    pub(super) fn main_address(&self) -> Option<&Address> {
        let rank = |(service, address): &&(String, Address)| self.rank(service, address.domain.path());
        self.addresses.iter().min_by_key(rank).map(|(_, address)| address)
    }

    /// A template has its main service first.
    fn rank(&self, service: &str, path: &str) -> (bool, usize) {
        let by_name = self.options.template.is_none().then(|| front::nearness(service, self.options.name.as_str()));
        (path.len() > 1, by_name.unwrap_or_default())
    }

    /// `called` are the services whose addresses a variable gives to browsers.
    pub(super) fn assign(
        &mut self,
        services: &[(String, Node)],
        mut labels: BTreeMap<String, Labels>,
        (listeners, called): (&[Listener], &BTreeSet<String>),
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Assigned> {
        let options = self.options;
        let of_labels = labels.values_mut().flat_map(|own| std::mem::take(&mut own.routes));
        self.routes.extend(of_labels.filter(|_| options.reads_routes()));
        self.check_routes(&mut labels);
        let declared = BTreeSet::from_iter(self.routes.iter().map(|route| route.service.clone()));
        let is_declared = !declared.is_empty();
        if options.template.is_none() || !is_declared {
            self.add_published(services);
        }
        let choices = self.choices(services, listeners, called, &declared, notes)?;
        let ports = self.main_ports(services, listeners, &choices);
        self.routes
            .iter_mut()
            .for_each(|route| route.port = route.port.filter(|_| route.port != ports[&route.service]));
        let chosen = self.add_chosen(&choices, &ports);
        let withheld = self.withheld(&labels, &choices);
        // Variables name a host also if its service gets no address.
        let all = self.routes.clone();
        let unknown = self.routes.iter().filter(|route| !labels.contains_key(&route.service));
        notes.extend(
            unknown.map(|route| format!("the template has an address for {}, but no such service", route.service)),
        );
        let can_serve = can_serve(services);
        self.routes.retain(|route| can_serve.contains(&route.service) && !withheld.contains_key(&route.service));
        if !options.has_level_8 {
            self.keep_plain_routes(notes);
        }
        for routes in [self.routes.clone(), all] {
            self.assign_hosts(&routes, &chosen, notes)?;
        }
        let mut exposures = self.exposures(&ports, notes)?;
        for (service, labels) in labels {
            let obstacle = withheld.get(&service).filter(|why| *why != CHOSEN);
            notes.extend(obstacle.map(|why| stays_private(&service, why, options)));
            let Some(exposure) = exposures.get_mut(&service) else { continue };
            if labels.is_guarded() && labels.has_open_routes {
                notes.push(format!("{service}: what protects some of its routes now protects all of them"));
            }
            notes.extend(labels.notes.iter().map(|note| format!("{service}: {note}")));
            if options.has_level_8 {
                (exposure.admission.login, exposure.admission.allow_from) = (labels.login, labels.allow_from);
            }
        }
        Ok(Assigned { exposures, withheld, is_declared, choices })
    }

    /// Settles routes for any host name, and notes what cannot be routed as the file says.
    fn check_routes(&mut self, labels: &mut BTreeMap<String, Labels>) {
        let main = self.routes.iter().find(|route| route.path.is_empty() && !route.host.is_empty());
        let main = main.map_or_else(|| Self::stand_in("any"), |route| route.host.clone());
        let owner = self.routes.iter().find(|route| route.path.is_empty() && route.host == main).cloned();
        for route in self.routes.iter_mut().filter(|route| route.host.is_empty()) {
            let is_rival = route.path.is_empty() && owner.as_ref().is_some_and(|owner| owner.service != route.service);
            route.host = if is_rival { Route::own(&route.service).host } else { main.clone() };
        }
        for route in &self.routes {
            let Some(own) = labels.get_mut(&route.service) else { continue };
            let is_routed = |path: &&String| {
                let path = path.trim_end_matches('/');
                self.routes.iter().any(|other| other.host == route.host && other.path == path)
            };
            if let Some(path) = route.excluded.iter().find(|path| !is_routed(path)) {
                own.refuse(format!("its Traefik rule excludes requests for {path}, which Pontoon cannot do"));
            }
            if format!("a.org{}", route.path).parse::<Domain>().is_err() || route.path.contains('{') {
                own.refuse(format!("its route for {:.60} is no plain path", route.path));
            }
        }
        for own in labels.values_mut().filter(|own| own.is_guarded() && !self.options.has_level_8) {
            own.refuse("a password or an allowlist in labels needs feature level 8".into());
        }
    }

    /// Docker opens the ports under `ports` to all, whatever the proxy does.
    fn add_published(&mut self, services: &[(String, Node)]) {
        for (name, node) in services {
            let Some(port) = ports::published(node) else { continue };
            let mut declared = self.routes.iter().filter(|route| route.service == *name).peekable();
            if declared.peek().is_none() || declared.any(|route| route.port.is_none_or(|own| own == port)) {
                self.routes.push(Route { port: Some(port), ..Route::own(name) });
            }
        }
    }

    /// Those of earlier deploys, the proposed ones, and those of this deploy.
    fn choices(
        &self,
        services: &[(String, Node)],
        listeners: &[Listener],
        called: &BTreeSet<String>,
        declared: &BTreeSet<String>,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<AddressChoices> {
        let (options, names) = (self.options, Vec::from_iter(services.iter().map(|(name, _)| name.as_str())));
        let has_route = |service: &str| self.routes.iter().any(|route| route.service == service);
        let has_builds = services.iter().any(|(_, node)| !node.value["build"].is_null());
        let fronts = front::fronts(listeners, options.name.as_str(), has_builds).into_iter().map(|one| &one.service);
        let published = listeners.iter().filter(|one| has_route(&one.service) && (one.is_own || !has_builds));
        let is_in_front_of_all = |front: &&String| published.clone().all(|one| front::is_front_end_of(front, one));
        let fronts = Vec::from_iter(fronts.filter(|_| declared.is_empty()).filter(is_in_front_of_all));
        let first = self.routes.iter().min_by_key(|route| self.rank(&route.service, &route.path));
        let main = fronts.first().copied().or(first.map(|route| &route.service));

        let (mut all, mut new) = (options.compose.addresses.clone(), options.choices.clone());
        for choice in all.public.iter_mut().chain(&mut new.public).filter(|choice| choice.service.is_empty()) {
            let Some(main) = main else { bail!("no service has an address yet; write the domain as SERVICE=HOST") };
            choice.service.clone_from(main);
        }
        check_choices(&new)?;
        let known = Vec::from_iter(names.iter().copied().filter(|name| options.template.is_none() || has_route(name)));
        let mut named = new.public.iter().map(|choice| &choice.service).chain(&new.private);
        if let Some(name) = named.find(|name| !known.contains(&name.as_str())) {
            match options.template {
                Some(_) => bail!("there is no service {name:?} with an address; these have one: {}", known.join(", ")),
                None => bail!("there is no service {name:?}; the file has {}", known.join(", ")),
            }
        }
        let unknown = all.private.iter().filter(|name| !names.contains(&name.as_str()));
        notes.extend(unknown.map(|name| format!("{name} is to stay private, but the file has no such service")));
        let proposed = fronts.iter().copied().chain(called).filter(|_| options.proposes);
        let proposed = proposed.filter(|name| !has_route(name) && !all.private.contains(*name));
        let public = proposed.map(|name| PublicService::named(name)).collect();
        // Such a file has said what visitors get. Its tools have `ports` for those who develop or run the app.
        let has_own_front = listeners.iter().any(|one| one.is_own && has_route(&one.service)) || !fronts.is_empty();
        let has_said = !declared.is_empty() || self.is_for_platform && has_builds && has_own_front;
        let is_tool = |(name, node): &&(String, Node)| {
            let is_own =
                !node.value["build"].is_null() || listeners.iter().any(|one| one.is_own && one.service == *name);
            let is_chosen = all.public.iter().any(|choice| choice.service == *name);
            has_route(name) && !is_own && !is_chosen && !declared.contains(name) && !called.contains(name)
        };
        let tools = services.iter().filter(is_tool).filter(|_| options.proposes && has_said);
        let private = tools.map(|(name, _)| name.clone()).collect();
        all.merge(&AddressChoices { public, private });
        all.merge(&new);
        all.public.retain(|choice| names.contains(&choice.service.as_str()));
        Ok(all)
    }

    /// Of each service: the first that a route names, or else the one on which it seems to listen.
    fn main_ports(
        &self,
        services: &[(String, Node)],
        listeners: &[Listener],
        choices: &AddressChoices,
    ) -> BTreeMap<String, Option<u16>> {
        let port_of = |name: &String, node: &Node| {
            let mut routes = Vec::from_iter(self.routes.iter().filter(|route| route.service == *name));
            routes.sort_by_key(|route| route.path.len().min(1));
            let mut chosen = choices.public.iter().filter(|choice| choice.service == *name);
            let only_ports = routes.is_empty() && chosen.clone().all(|choice| choice.port.is_some());
            let listener = listeners.iter().find(|one| one.service == *name && self.options.template.is_none());
            (routes.iter().find_map(|route| route.port))
                .or(chosen.next().and_then(|choice| choice.port).filter(|_| only_ports))
                .or(listener.and_then(|listener| listener.port))
                .or(ports::listed(node))
        };
        let mut ports = BTreeMap::from_iter(self.routes.iter().map(|route| (route.service.clone(), None)));
        ports.extend(services.iter().map(|(name, node)| (name.clone(), port_of(name, node))));
        ports
    }

    /// Returns the chosen host names, by those in the file.
    fn add_chosen(
        &mut self,
        choices: &AddressChoices,
        ports: &BTreeMap<String, Option<u16>>,
    ) -> BTreeMap<String, String> {
        let mut chosen = BTreeMap::new();
        for PublicService { service, port, host } in &choices.public {
            let port = port.filter(|_| *port != ports[service]);
            let is_its = |route: &&Route| route.service == *service && route.port == port;
            let owned = self.routes.iter().filter(is_its).find(|route| is_its(&owner_of(&self.routes, &route.host)));
            let key = match owned {
                Some(route) => route.host.clone(),
                None if host.is_none() && self.routes.iter().any(|route| is_its(&route)) => continue,
                None => {
                    let key = Self::stand_in(&format!("choice {service} {port:?}"));
                    self.routes.push(Route { port, ..Route::new(service, &key, "") });
                    key
                }
            };
            chosen.extend(host.clone().map(|host| (key, host)));
        }
        chosen
    }

    fn withheld(&self, labels: &BTreeMap<String, Labels>, choices: &AddressChoices) -> BTreeMap<String, String> {
        let why = |(name, own): (&String, &Labels)| {
            let obstacle = own.obstacle.clone().filter(|_| !self.options.guarded.contains(name));
            Some((name.clone(), choices.private.contains(name).then(|| CHOSEN.to_owned()).or(obstacle)?))
        };
        labels.iter().filter_map(why).collect()
    }

    /// Below feature level 8.
    fn keep_plain_routes(&mut self, notes: &mut Vec<String>) {
        for Route { service, port, path, strips_prefix, .. } in &mut self.routes {
            notes.extend(port.map(|port| format!("port {port} of {service} gets no address before feature level 8")));
            if std::mem::take(strips_prefix) {
                notes.push(format!("{path} is not removed from the requests to {service} before feature level 8"));
            }
        }
        self.routes.retain(|route| route.port.is_none());
    }

    /// Leaves the names that are assigned already.
    fn assign_hosts(
        &mut self,
        routes: &[Route],
        chosen: &BTreeMap<String, String>,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<()> {
        // One such as `api.${DOMAIN}` follows its variable.
        let (composite, plain): (Vec<&Route>, _) = routes.iter().partition(|route| stand_in_within(route).is_some());
        for route in plain.into_iter().chain(composite) {
            if self.assigned.contains_key(&route.host) {
                continue;
            }
            let owner = owner_of(routes, &route.host);
            let host = match (chosen.get(&route.host), stand_in_within(route)) {
                _ if route.is_final => route.host.clone(),
                (Some(host), _) => host.clone(),
                (None, Some((start, stand_in))) => {
                    let whole = format!("{}.{}", self.options.name, self.options.hosts.base_domain());
                    let whole = self.usable(stand_in, notes).unwrap_or(whole);
                    format!("{start}{}", self.assigned.entry(stand_in.to_owned()).or_insert(whole))
                }
                (None, None) => self.usable(&route.host, notes).map_or_else(|| self.own_host(owner), Ok)?,
            };
            self.assigned.insert(route.host.clone(), host);
        }
        Ok(())
    }

    /// The host name that the file has, unless it is only an example or belongs to others.
    fn usable(&self, name: &str, notes: &mut Vec<String>) -> Option<String> {
        let domain: Domain = self.preferred.get(name).map_or(name, String::as_str).parse().ok()?;
        let (host, is_stored) = (domain.host(), self.options.stored.values().any(|value| value == domain.host()));
        let is_example = is_placeholder_host(host) && !is_stored;
        if is_example || domain.wildcard().is_some() || domain.check_reachable().is_err() {
            return None;
        }
        let is_free = self.options.hosts.is_free(host);
        notes.extend((!is_free).then(|| format!("{host} is not for this project, so another name takes its place")));
        is_free.then(|| host.to_owned())
    }

    fn own_host(&self, Route { service, port, .. }: &Route) -> anyhow::Result<String> {
        let port = port.filter(|_| self.options.has_level_8);
        let given = self.options.hosts.domain_of(&app_name(&self.options.name, service)?).filter(|_| port.is_none());
        given.map_or_else(|| self.options.default_host(service, port), Ok)
    }

    fn exposures(
        &mut self,
        ports: &BTreeMap<String, Option<u16>>,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<BTreeMap<String, Exposure>> {
        let (options, mut all) = (self.options, BTreeMap::<String, Exposure>::new());
        let mut taken = BTreeMap::new();
        for Route { service, host, path, port, strips_prefix, .. } in &self.routes {
            let (host, exposure) = (&self.assigned[host], all.entry(service.clone()).or_default());
            let domain: Domain = format!("{host}{path}").parse()?;
            exposure.port = ports[service];
            if let Some(first) = taken.get(&domain) {
                notes.extend((*first != service).then(|| format!("{domain} leads to {first}, not to {service}")));
                continue;
            }
            let is_default_of = |service: &str| options.default_host(service, None).is_ok_and(|own| own == *host);
            if let Some(owner) = ports.keys().find(|other| *other != service && is_default_of(other)) {
                ensure!(
                    options.has_level_8 && !path.is_empty(),
                    "{service} and {owner} share one host name, which must be one of your own; \
                     add --domain {owner}=HOST"
                );
            }
            let forwarding = Forwarding { port: *port, strips_prefix: *strips_prefix && !path.is_empty() };
            let url = format!("{}{}", options.hosts.url_of(host), domain.path());
            let is_default = is_default_of(service) && forwarding == Forwarding::default();
            taken.insert(domain.clone(), service);
            exposure.addresses.push(Address { domain, forwarding, url, is_default });
        }
        for (service, exposure) in &mut all {
            let most = ContainerSettings::MOST_OTHER_PORTS.into();
            ensure!(
                exposure.other_ports().len() <= most,
                "{service} has addresses for too many ports; route at most {} of them",
                most + 1
            );
            let routes = self.routes.iter().filter(|route| route.service == *service);
            // Its default name must not open what the file's proxy would not have passed on.
            if options.reads_routes() && routes.clone().all(|route| !route.path.is_empty() && !route.strips_prefix) {
                exposure.admission.paths = Vec::from_iter(BTreeSet::from_iter(routes.map(|route| route.path.clone())));
            }
            exposure.addresses.sort_by_key(|one| one.forwarding.port.is_some());
        }
        let first = |route: &Route| Some((route.service.clone(), all[&route.service].addresses.first()?.clone()));
        self.addresses = self.routes.iter().filter_map(first).collect();
        Ok(all)
    }
}

/// Neither jobs, nor the services that have the network of their host.
fn can_serve(services: &[(String, Node)]) -> BTreeSet<String> {
    let awaited = Vec::from_iter(services.iter().flat_map(|(_, node)| service::awaited(node)));
    let serving =
        services.iter().filter(|(name, node)| !awaited.contains(name) && node.value["network_mode"] != "host");
    serving.map(|(name, _)| name.clone()).collect()
}

fn stays_private(service: &str, why: &str, options: &Options) -> String {
    let app = app_name(&options.name, service).map(|app| app.to_string()).unwrap_or_default();
    format!(
        "{service} stays private, because {why}. To give it an address, correct its labels, or protect it with \
         `pontoon http auth password USER --app {app}` after this deploy and deploy again. If the app trusts \
         headers that name its user, turn that off first"
    )
}
