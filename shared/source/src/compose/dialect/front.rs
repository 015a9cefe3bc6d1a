//! Finds the service that visitors are meant to come to, in a file that leaves addresses to a platform's web page.

use std::collections::BTreeMap;

use pontoon_kit::dockerfile::Dockerfile;
use pontoon_model::NOT_HTTP;
use serde_json::Value;

use super::labels::Labels;
use super::survey::{Survey, entries};
use super::{is_among, product_of, words};
use crate::compose::{Node, ports, service};

/// Words in the names of services that take no requests, although their image may.
pub(super) const JOBS: &str = "worker workers queue cron scheduler beat celery horizon consumer migrate migration \
    migrations migrator init setup seed backup";
/// Images that pass requests on to other services.
const PROXIES: &str = "nginx caddy httpd haproxy openresty";
/// Of services with one of these words in their names, the earlier is nearer to the visitor.
const NEAREST: [&str; 4] = [
    "nginx proxy gateway caddy edge",
    "web frontend front client ui site www website landing",
    "app",
    "api backend server",
];
/// Places in that list.
const PROXY: usize = 0;
const FRONT_END: usize = 1;

/// A service that seems to serve HTTP.
pub(super) struct Listener {
    pub(super) service: String,
    /// `None` leaves it to the image.
    pub(super) port: Option<u16>,
    /// It is built from the project, or passes requests on. The others may be tools, such as Grafana.
    pub(super) is_own: bool,
    is_proxy: bool,
    runs_proxy: bool,
    pub(super) joins_proxy_network: bool,
    needs: Vec<String>,
}

pub(super) fn listeners(
    services: &[(String, Node)],
    labels: &BTreeMap<String, Labels>,
    survey: &Survey,
) -> Vec<Listener> {
    let awaited = Vec::from_iter(services.iter().flat_map(|(_, node)| service::awaited(node)));
    let may_serve = |(name, node): &&(String, Node)| {
        let is_store = survey.stores.iter().any(|store| store.service == *name);
        let is_job = awaited.contains(name) || words(name).iter().any(|word| is_among(word, JOBS));
        !is_store && !is_job && !labels[name].is_disabled && node.value["network_mode"] != "host"
    };
    services.iter().filter(may_serve).filter_map(|(name, node)| Listener::of(name, node, survey)).collect()
}

impl Listener {
    fn of(name: &str, node: &Node, survey: &Survey) -> Option<Self> {
        let networks = Vec::from_iter(entries(node.clone().take("networks")).into_iter().map(|(name, _)| name));
        let is_set =
            |network: &String, key: &str| !matches!(survey.networks[network][key], Value::Null | Value::Bool(false));
        if !networks.is_empty() && networks.iter().all(|network| is_set(network, "internal")) {
            return None;
        }
        let dockerfile = dockerfile_of(node, survey);
        let last = |name| dockerfile.as_ref().and_then(|file| file.all(name).last().map(|text| text.to_string()));
        let is_built = !node.value["build"].is_null();
        let image = if is_built { last("FROM") } else { node.value["image"].as_str().map(str::to_owned) };
        let image = image.unwrap_or_default();
        let runs_proxy = words(product_of(&image)).first().is_some_and(|word| is_among(word, PROXIES));
        let variable = entries(node.clone().take("environment")).into_iter().find(|(key, _)| key == "PORT");
        // For nginx it is that of the app behind it.
        let of_variable = variable.and_then(|(_, value)| value.parsed().ok()?).filter(|_| !runs_proxy);
        let port = ports::http_port(node).or_else(|| checked_port(node)).or(of_variable);
        let is_http = |port: &str| port.trim_end_matches("/tcp").parse().map_or(true, |port| !NOT_HTTP.contains(&port));
        let exposes = last("EXPOSE").is_some_and(|ports| ports.split_whitespace().any(is_http));
        let is_named = words(name).iter().any(|word| is_among(word, "web frontend www"));
        (port.is_some() || exposes || runs_proxy || is_named).then(|| Self {
            service: name.to_owned(),
            port,
            is_own: is_built || runs_proxy,
            is_proxy: runs_proxy && !is_built,
            runs_proxy,
            joins_proxy_network: networks.iter().any(|network| is_set(network, "external")),
            needs: service::needs(&mut node.clone()).unwrap_or_default().into_keys().collect(),
        })
    }
}

/// The one that visitors come to, or all web front ends. None if others are equally likely.
///
/// `has_builds`: some service of the file is built, so the others are its tools.
pub(super) fn fronts<'a>(listeners: &'a [Listener], project: &str, has_builds: bool) -> Vec<&'a Listener> {
    let candidates = Vec::from_iter(listeners.iter().filter(|listener| listener.is_own || !has_builds));
    let rank = |one: &Listener| {
        let is_behind = candidates.iter().any(|other| other.needs.contains(&one.service));
        let nearness = match nearness(&one.service, project) {
            // It passes requests on to something outside.
            PROXY if one.needs.is_empty() && !one.runs_proxy => NEAREST.len(),
            nearness => nearness,
        };
        // An admin tool may depend on the app.
        (!one.joins_proxy_network, !one.is_proxy, nearness == NEAREST.len(), is_behind, nearness)
    };
    let Some(best) = candidates.iter().map(|one| rank(one)).min() else { return Vec::new() };
    let all = Vec::from_iter(candidates.iter().copied().filter(|one| rank(one) == best));
    if all.len() == 1 || best.4 == FRONT_END { all } else { Vec::new() }
}

/// Whether the names say that `service` is the web front end, and `other` its backend.
pub(super) fn is_front_end_of(service: &str, other: &Listener) -> bool {
    (nearness(service, ""), nearness(&other.service, "")) == (FRONT_END, NEAREST.len() - 1)
}

/// Lower is nearer to the visitor.
pub(super) fn nearness(service: &str, project: &str) -> usize {
    let words = if service == project { vec!["app".to_owned()] } else { words(service) };
    let is_tool = words.iter().any(|word| is_among(word, "admin docs"));
    let found = NEAREST.iter().position(|list| words.iter().any(|word| is_among(word, list)));
    found.filter(|_| !is_tool).unwrap_or(NEAREST.len())
}

/// The port of the URL that its health check asks for.
fn checked_port(service: &Node) -> Option<u16> {
    let test = service.value["healthcheck"]["test"].to_string();
    let rest = ["http://localhost", "http://127.0.0.1"].iter().find_map(|start| Some(test.split_once(start)?.1))?;
    let Some(rest) = rest.strip_prefix(':') else { return Some(80) };
    rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// Up to the stage that is built. What is wrong with it is reported when the service is translated.
fn dockerfile_of(service: &Node, survey: &Survey) -> Option<Dockerfile> {
    let mut build = Some(service.clone().take("build")).filter(Node::is_set)?;
    let context = survey.source.folder.join(build.take_or_self("context").text().ok()?.unwrap_or_default());
    let file = context.join(build.value["dockerfile"].as_str().unwrap_or("Dockerfile"));
    let inline = build.value["dockerfile_inline"].as_str().map(str::to_owned);
    let mut parsed = Dockerfile::parse(&inline.or_else(|| survey.source.tree.read(&file).ok())?).ok()?;
    build.value["target"].as_str().is_none_or(|target| parsed.end_at(target)).then_some(parsed)
}
