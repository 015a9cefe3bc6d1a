//! What the labels of a service say to a reverse proxy.
//!
//! A label that may keep somebody out is either carried over, or keeps the service private.

use std::collections::BTreeMap;

use pontoon_kit::password::Htpasswd;
use pontoon_model::{AddressRange, Login};
use serde_json::Value;

use super::addresses::Hosts;
use super::route::Route;
use super::survey::{Given, Survey, entries};
use super::values::{Fill, Fills};
use super::{caddy, traefik};
use crate::compose::document::Source;
use crate::compose::references::in_text;
use crate::compose::{Node, Values, env_file};

/// Of one login. A balancer gets them all.
const MOST_USERS: usize = 100;

#[derive(Default)]
pub(super) struct Labels {
    pub(super) routes: Vec<Route>,
    pub(super) login: Option<Login>,
    pub(super) allow_from: Vec<AddressRange>,
    /// Some of its routes were open to all.
    pub(super) has_open_routes: bool,
    /// Why it must stay private.
    pub(super) obstacle: Option<String>,
    /// `traefik.enable=false`
    pub(super) is_disabled: bool,
    pub(super) notes: Vec<String>,
}

impl Labels {
    /// `why` continues "it stays private, because".
    pub(super) fn refuse(&mut self, why: String) {
        self.obstacle.get_or_insert(why);
    }

    /// Each user has a name and a hash.
    pub(super) fn add_login(&mut self, users: Vec<(String, String)>) {
        if let Some((user, _)) = users.iter().find(|(_, hash)| Htpasswd::of(hash).is_none()) {
            return self.refuse(format!(
                "the password of {user:.40} is no hash of bcrypt (up to cost 14), APR1 or SHA-1; in a compose file, \
                 write each $ of a hash as $$"
            ));
        }
        let Some(((user, hash), others)) = users.split_first().filter(|_| users.len() <= MOST_USERS) else {
            return self.refuse(format!("its basic auth must list 1 to {MOST_USERS} users in the labels"));
        };
        let login = Login { others: others.iter().cloned().collect(), ..Login::new(user, hash) };
        if self.login.replace(login.clone()).is_some_and(|before| before != login) {
            self.refuse("it has different passwords for different routes".into());
        }
    }

    pub(super) fn add_allowlist<'a>(&mut self, ranges: impl Iterator<Item = &'a str>) {
        let ranges = match ranges.map(str::parse).collect::<Result<Vec<AddressRange>, _>>() {
            Ok(ranges) if (1..=AddressRange::MOST).contains(&ranges.len()) => ranges,
            Ok(_) => return self.refuse(format!("its allowlist must have 1 to {} networks", AddressRange::MOST)),
            Err(why) => return self.refuse(format!("in its allowlist, {why}")),
        };
        if !self.allow_from.is_empty() && self.allow_from != ranges {
            self.refuse("it has different allowlists for different routes".into());
        }
        self.allow_from = ranges;
    }

    pub(super) fn is_guarded(&self) -> bool {
        self.login.is_some() || !self.allow_from.is_empty()
    }
}

/// Some files note in it which domain they have in Dokploy's web page.
const DOKPLOY_DOMAIN: &str = "dokploy.domain";

/// By service.
pub(super) fn read(services: &[(String, Node)], source: &Source) -> anyhow::Result<BTreeMap<String, Labels>> {
    let texts = services.iter().map(|(name, node)| Ok((name.clone(), texts_of(node, source)?)));
    let texts = texts.collect::<anyhow::Result<BTreeMap<String, Values>>>()?;
    let mut all = BTreeMap::new();
    for (service, own) in &texts {
        let mut labels = Labels::default();
        traefik::read(service, &texts, &mut labels);
        caddy::read(service, own, &mut labels);
        if let Some(host) = own.get(DOKPLOY_DOMAIN).filter(|_| labels.routes.is_empty() && !labels.is_disabled) {
            let port = own.get("dokploy.port").and_then(|port| port.parse().ok()).filter(|port| *port > 0);
            labels.routes.push(Route { port, ..Route::new(service, &host.to_ascii_lowercase(), "") });
        }
        all.insert(service.clone(), labels);
    }
    Ok(all)
}

/// Swarm, which Dokploy can use, has them under `deploy`.
fn texts_of(service: &Node, source: &Source) -> anyhow::Result<Values> {
    let (mut service, mut all) = (service.clone(), Values::new());
    for file in service.take("label_file").texts()? {
        all.extend(env_file::raw(&source.tree.read(&source.folder.join(file))?, |_| None));
    }
    for labels in [service.take("deploy").take("labels"), service.take("labels")] {
        for (key, value) in labels.entries()? {
            all.insert(key.trim().to_owned(), value.text()?.unwrap_or_default().trim().to_owned());
        }
    }
    Ok(all)
}

/// Takes the labels that are read here out of a service, so that only others count as ignored.
pub(in crate::compose) fn take_labels(service: &mut Node) {
    let is_read = |key: &str| ["traefik.", "caddy", "coolify.", "dokploy."].iter().any(|start| key.starts_with(start));
    let take = |parent: Option<&mut Value>| {
        let Some(keys) = parent.and_then(Value::as_object_mut) else { return };
        let labels = Node { path: String::new(), value: keys.get("labels").cloned().unwrap_or_default() };
        if entries(labels).iter().all(|(key, _)| is_read(key)) {
            keys.remove("labels");
        }
    };
    take(service.value.get_mut("deploy"));
    take(Some(&mut service.value));
    service.take("label_file");
}

/// With an empty value, such a label would let everybody in.
pub(super) fn says_who_gets_in(key: &str) -> bool {
    let key = key.to_ascii_lowercase();
    let parts = ["basicauth", "basic_auth", "sourcerange", "remote_ip", "client_ip"];
    key.ends_with(".middlewares") || parts.iter().any(|part| key.contains(part))
}

/// A variable without a value at the end of a host name gets the one that its service is given.
pub(super) fn find_host_variables(survey: &Survey, fills: &mut Fills, hosts: &mut Hosts) {
    let options = survey.source.options;
    if !options.reads_routes() || !options.compose.fills_variables {
        return;
    }
    let of_service = |(_, node): &(String, Node)| {
        let mut node = node.clone();
        [node.take("labels"), node.take("deploy").take("labels")].into_iter().flat_map(entries)
    };
    for (key, value) in survey.services.iter().flat_map(of_service) {
        let text = value.value.as_str().unwrap_or_default();
        for (reference, place) in in_text(text) {
            let (before, after) = (&text[..place.start], &text[place.end..]);
            let in_rule = before.rsplit_once('(').is_some_and(|(matcher, _)| matcher.ends_with("Host"))
                && after.starts_with(['`', '"', '\'']);
            let is_site = caddy::is_site(&key) || key == DOKPLOY_DOMAIN;
            let in_site = is_site && (after.is_empty() || after.starts_with([',', ' ']));
            let (name, default) = (&reference.name, reference.default());
            let is_open = survey.given(name) != Given::Value && !options.local_variables.contains(name);
            if !(in_rule || in_site) || !is_open || fills.has(name) || default.is_some_and(|word| word.contains('$')) {
                continue;
            }
            let stand_in = Hosts::stand_in(&format!("variable {name}"));
            default.into_iter().for_each(|host| hosts.prefer(&stand_in, host));
            fills.add(name, || Fill::Host { stand_in, is_url: false, path: String::new() });
        }
    }
}
