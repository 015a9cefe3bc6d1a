//! Traefik's labels: routers, their services and their middlewares.

use std::collections::{BTreeMap, BTreeSet};

use super::labels::Labels;
use super::route::Route;
use super::{is_among, rule};
use crate::compose::Values;

/// Any other one may be a private address of the proxy.
const PUBLIC_ENTRY_POINTS: &str = "web websecure web-secure http https http3";
/// Coolify and Dokploy define these.
const KNOWN_MIDDLEWARES: &str = "gzip redirect-to-https";
/// Balancers do this themselves, or it makes no difference to who gets in.
const HARMLESS: &str = "compress redirectscheme retry errors contenttype circuitbreaker grpcweb";
/// Of chains within chains.
const MAX_DEPTH: usize = 8;

/// The settings of a router, a service or a middleware, by their keys in lower case.
type Settings = BTreeMap<String, String>;

/// `kind` is `routers`, `services` or `middlewares`. Returns them by name.
fn defined(labels: &Values, kind: &str) -> BTreeMap<String, Settings> {
    let (prefix, mut all) = (format!("traefik.http.{kind}."), BTreeMap::<_, Settings>::new());
    for (key, value) in labels {
        let key = key.to_ascii_lowercase();
        if let Some((name, setting)) = key.strip_prefix(&prefix).and_then(|rest| rest.split_once('.')) {
            all.entry(name.to_owned()).or_default().insert(setting.to_owned(), value.clone());
        }
    }
    all
}

/// The items of `key`, and of `key[0]` and so on.
fn list<'a>(settings: &'a Settings, key: &'a str) -> impl Iterator<Item = &'a str> {
    let own = settings.iter().filter(move |(name, _)| name.split('[').next() == Some(key));
    own.flat_map(|(_, value)| value.split(',')).map(str::trim).filter(|item| !item.is_empty())
}

/// As it is defined in a label.
fn plain(name: &str) -> String {
    name.to_ascii_lowercase().trim_end_matches("@docker").trim_end_matches("@swarm").to_owned()
}

/// `all` has the labels of each service, since one may use a middleware of another.
pub(super) fn read(service: &str, all: &BTreeMap<String, Values>, out: &mut Labels) {
    let own = &all[service];
    out.is_disabled = own.get("traefik.enable").is_some_and(|value| value.eq_ignore_ascii_case("false"));
    if out.is_disabled {
        return;
    }
    let everywhere = |kind| BTreeMap::from_iter(all.values().flat_map(|labels| defined(labels, kind)));
    let (middlewares, routers) = (everywhere("middlewares"), defined(own, "routers"));
    let mut reader = Reader { service, middlewares: &middlewares, services: defined(own, "services"), out };
    let foreign = BTreeSet::from_iter(everywhere("services").into_keys());
    let dropped = routers.iter().filter(|(name, router)| !reader.add_router(name, router, &foreign)).count();
    if dropped > 0 && reader.out.routes.is_empty() {
        reader.out.refuse("its routers match requests by more than their host names and paths".into());
    }
    // Coolify adds these to the routers that it makes.
    let (all_routers, mut named) = (everywhere("routers"), BTreeSet::new());
    named.extend(all_routers.values().flat_map(|router| list(router, "middlewares")).map(plain));
    named.extend(middlewares.values().flat_map(|chain| list(chain, "chain.middlewares")).map(plain));
    let unused = defined(own, "middlewares").into_keys().filter(|name| !named.contains(name));
    let listed = list(own, "coolify.traefik.middlewares").map(str::to_owned);
    for name in Vec::from_iter(unused.chain(listed)) {
        reader.add_middleware(&name, 0, &mut Effects::default());
    }
    let port = reader.port_of(None);
    if routers.is_empty() && port.is_some() {
        out.routes.push(Route { port, ..Route::own(service) });
    }
    if own.keys().any(|key| key.starts_with("traefik.tcp.") || key.starts_with("traefik.udp.")) {
        out.notes.push("its TCP and UDP routers are ignored; `pontoon port create` publishes a TCP port".into());
    }
}

struct Reader<'a> {
    service: &'a str,
    middlewares: &'a BTreeMap<String, Settings>,
    services: BTreeMap<String, Settings>,
    out: &'a mut Labels,
}

/// What the middlewares of one router do.
#[derive(Default)]
struct Effects {
    stripped: Vec<String>,
    is_guarded: bool,
    redirects_to_https: bool,
    redirects: bool,
}

impl Reader<'_> {
    /// Returns whether its rule could be read.
    fn add_router(&mut self, name: &str, router: &Settings, foreign: &BTreeSet<String>) -> bool {
        let mut effects = Effects::default();
        list(router, "middlewares").for_each(|middleware| self.add_middleware(middleware, 0, &mut effects));
        if let Some(other) = list(router, "entrypoints").find(|point| !is_among(point, PUBLIC_ENTRY_POINTS)) {
            self.out.refuse(format!("its router {name} is only at Traefik's entry point {other}"));
        }
        if router.get("tls.options").is_some_and(|options| !options.starts_with("default")) {
            self.out.refuse(format!("the TLS options of its router {name} may ask for client certificates"));
        }
        let text = router.get("rule").map_or("", String::as_str);
        let matches = if text.is_empty() { Some(vec![rule::Match::default()]) } else { rule::parse(text) };
        let is_whole_hosts = matches.iter().flatten().all(|one| one.path.is_none()) && matches.is_some();
        let target = router.get("service").map(|target| plain(target));
        let is_elsewhere =
            |target: &String| !self.services.contains_key(target) && (target.contains('@') || foreign.contains(target));
        let leads_elsewhere = target.as_ref().is_some_and(is_elsewhere);
        if text.contains("ClientIP") || !is_whole_hosts && (leads_elsewhere || effects.redirects) {
            self.out.refuse(format!("its router {name} keeps some requests from it"));
        }
        let Some(matches) = matches else {
            self.out.notes.push(format!("its router {name} is ignored, as it needs more than host names and paths"));
            return false;
        };
        if text.contains("HostRegexp") && !effects.redirects_to_https {
            let note = "gets one host name for its pattern; `pontoon domain create` adds others, and wildcards";
            self.out.notes.push(format!("its router {name} {note}"));
        }
        self.out.has_open_routes |= !effects.is_guarded && !effects.redirects_to_https && !leads_elsewhere;
        let port = self.port_of(target.as_ref());
        for rule::Match { host, path, excluded } in matches.into_iter().filter(|_| !leads_elsewhere) {
            let mut route = Route::new(self.service, &host.unwrap_or_default(), &path.unwrap_or_default());
            let stripped = || effects.stripped.iter().map(|prefix| prefix.trim_end_matches('/'));
            route.strips_prefix = stripped().any(|prefix| prefix == route.path);
            if !route.strips_prefix && stripped().any(|prefix| !prefix.is_empty() && route.path.starts_with(prefix)) {
                self.out.notes.push(format!("only a part of {} is to be removed, so all of it is kept", route.path));
            }
            // Its twin for HTTPS says where requests go.
            let at = if effects.redirects_to_https { self.out.routes.len() } else { self.firm() };
            self.out.routes.insert(at, Route { port, excluded, is_redirect: effects.redirects_to_https, ..route });
        }
        true
    }

    /// How many routes come before those that only redirect.
    fn firm(&self) -> usize {
        self.out.routes.iter().take_while(|route| !route.is_redirect).count()
    }

    /// A router that names no service has the only one.
    fn port_of(&mut self, target: Option<&String>) -> Option<u16> {
        let settings = match target {
            Some(name) => self.services.get(name)?,
            None => self.services.values().next().filter(|_| self.services.len() == 1)?,
        };
        if let Some(scheme) = settings.get("loadbalancer.server.scheme").filter(|scheme| *scheme != "http") {
            self.out.notes.push(format!("balancers speak HTTP/1.1 to it, not {scheme}; see `pontoon http set --help`"));
        }
        settings.get("loadbalancer.server.port")?.parse().ok().filter(|port| *port > 0)
    }

    fn add_middleware(&mut self, name: &str, depth: usize, effects: &mut Effects) {
        let (middlewares, first_part) = (self.middlewares, name.split('@').next().unwrap_or(name));
        let Some(settings) = middlewares.get(&plain(name)).filter(|_| depth <= MAX_DEPTH) else {
            effects.redirects_to_https |= first_part == "redirect-to-https";
            if !is_among(first_part, KNOWN_MIDDLEWARES) {
                self.out.refuse(format!("its middleware {name} is not defined in this file, and may protect it"));
            }
            return;
        };
        let has = |key: &str| settings.contains_key(key);
        let removes_header = settings.iter().any(|(key, value)| key.contains("requestheaders.") && value.is_empty());
        for kind in BTreeSet::from_iter(settings.keys().filter_map(|key| key.split('.').next())) {
            match kind {
                "basicauth" if !has("basicauth.usersfile") && !has("basicauth.headerfield") => {
                    let users = list(settings, "basicauth.users").map(|user| user.split_once(':').unwrap_or(("", "")));
                    self.out.add_login(users.map(|(user, hash)| (user.to_owned(), hash.to_owned())).collect());
                    effects.is_guarded = true;
                }
                "ipallowlist" | "ipwhitelist" => {
                    self.out.add_allowlist(list(settings, &format!("{kind}.sourcerange")));
                    effects.is_guarded = true;
                }
                "stripprefix" => effects.stripped.extend(list(settings, "stripprefix.prefixes").map(str::to_owned)),
                "chain" => {
                    // A chain that names itself must not take for ever.
                    for inner in list(settings, "chain.middlewares") {
                        if self.out.obstacle.is_none() {
                            self.add_middleware(inner, depth + 1, effects);
                        }
                    }
                }
                "ratelimit" | "inflightreq" | "buffering" => self.out.notes.push(format!(
                    "the limit {name} is not carried over; `pontoon http set` has limits for the whole service"
                )),
                "headers" if !removes_header => self.out.notes.push(format!("the headers of {name} are not set")),
                "redirectregex" => {
                    effects.redirects = true;
                    self.out.notes.push(format!("the redirect {name} is not carried over"));
                }
                _ if is_among(kind, HARMLESS) => effects.redirects_to_https |= kind == "redirectscheme",
                _ => self.out.refuse(format!("its middleware {name} ({kind}) cannot be carried over")),
            }
        }
    }
}
