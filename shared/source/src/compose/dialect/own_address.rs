//! Variables whose names say that they hold an address of the project itself, such as `APP_URL`.

use super::addresses::Hosts;
use super::example::{is_placeholder, port_of_machine};
use super::front::Listener;
use super::survey::{Survey, Use, entries};
use super::{is_among, words};
use crate::compose::Node;

/// A build puts variables with one of these into the code that browsers run.
const FOR_BROWSERS: &str = "public vite react vue";
/// They say nothing about which service is meant.
const NEUTRAL: &str = "app base next nuxt expo root external canonical django nextauth better auth primary main rp";
/// They mean the service that visitors come to.
const OF_FRONT: &str = "site web frontend front client cors allowed allow trusted csrf origin";
/// Names for the service behind it.
const BACKENDS: &str = "api backend server";
/// In a variable, these mean that service, too.
const SOCKETS: &str = "ws websocket socket";

pub(super) struct OwnAddress {
    is_url: bool,
    /// The service that the name means; `None` for the one that visitors come to.
    service: Option<String>,
    /// Without an address of `service`, the variable has no value.
    is_named: bool,
    is_for_browsers: bool,
    /// What follows the host in its example.
    path: String,
    is_json: bool,
    is_websocket: bool,
    /// Django refuses requests for other names, also those of health checks and of other services.
    is_allowed_hosts: bool,
}

impl OwnAddress {
    /// `sample` is its default, or its value in the example.
    pub(super) fn named(variable: &str, sample: Option<&str>, uses: &[Use], survey: &Survey) -> Option<Self> {
        let mut before = words(variable);
        let last = before.pop()?;
        let is_url = is_among(&last, "url origin origins") || variable.ends_with("_API_BASE");
        let is_allowed_hosts = variable.ends_with("ALLOWED_HOSTS");
        let is_host = is_among(&last, "domain fqdn") && !variable.contains("ALLOWED") || variable.ends_with("RP_ID");
        if !(is_url || is_host || is_allowed_hosts) || sample.is_some_and(|sample| sample.starts_with(['/', '*'])) {
            return None;
        }
        let project = words(survey.source.options.name.as_str());
        let is_built_in = uses.iter().any(|one| one.is_of_build) && sample.and_then(port_of_machine).is_some();
        let is_for_browsers = is_built_in || before.iter().any(|word| is_among(word, FOR_BROWSERS));
        let is_front = last.starts_with("ORIGIN") || before.iter().any(|word| is_among(word, OF_FRONT));
        let is_plain = |word: &String| [FOR_BROWSERS, NEUTRAL, OF_FRONT].iter().any(|list| is_among(word, list));
        before.retain(|word| !is_plain(word) && !project.contains(word));
        let is_app = |name: &String| survey.stores.iter().all(|store| store.service != *name);
        let user = uses.iter().filter_map(|one| one.service.clone()).find(is_app);
        let at_port = sample.and_then(port_of_machine).and_then(|port| service_at(port, survey));
        let at_port = at_port.filter(|_| is_for_browsers || is_front);
        let is_named = at_port.is_some() && !is_front || !before.is_empty();
        let is_inside = sample.is_some_and(|url| !is_placeholder(url) && !url.starts_with("https://"));
        let service = match &before[..] {
            _ if at_port.is_some() => at_port,
            [] if variable == "AUTH_URL" && survey.service("auth").is_some() => return None,
            [] => user.filter(|_| is_allowed_hosts || !is_front && !is_for_browsers && !is_host),
            // Otherwise it may be the address at which another service reaches it.
            [word] if is_for_browsers || is_host || !is_inside => Some(service_called(word, survey)?),
            _ => return None,
        };
        let path = sample.and_then(|sample| sample.split([',', '"']).find_map(|url| url.split_once("://")));
        let path = path.and_then(|(_, rest)| rest.find('/').map(|at| rest[at..].trim_end_matches('/')));
        Some(Self {
            is_url,
            service,
            is_named,
            is_for_browsers,
            path: path.unwrap_or_default().to_owned(),
            is_json: sample.is_some_and(|sample| sample.starts_with('[')),
            is_websocket: sample.is_some_and(|sample| sample.starts_with("ws")),
            is_allowed_hosts,
        })
    }

    /// The service that browsers call at this address.
    pub(super) fn called<'a>(&self, listeners: &'a [Listener]) -> Option<&'a Listener> {
        let named = self.service.as_ref().filter(|_| self.is_named && self.is_for_browsers)?;
        // The platform's proxy reaches only those in its network.
        let is_reached =
            |one: &&Listener| one.joins_proxy_network || !listeners.iter().any(|one| one.joins_proxy_network);
        listeners.iter().find(|listener| listener.service == *named).filter(is_reached)
    }

    pub(super) fn value(&self, hosts: &Hosts) -> Option<String> {
        let own = self.service.as_ref().and_then(|service| hosts.address_of(service));
        let domain = &if self.is_named { own } else { own.or(hosts.main_address()) }?.domain;
        let host = domain.host();
        let path = Some(domain.path()).filter(|path| self.is_named && *path != "/").unwrap_or(&self.path);
        let url = format!("{}{path}", hosts.url_of(host));
        let url = if self.is_websocket { url.replacen("http", "ws", 1) } else { url };
        let mut all = vec![if self.is_url { url } else { host.to_owned() }];
        if self.is_allowed_hosts {
            all.extend(self.service.iter().cloned().chain(["localhost".into(), "127.0.0.1".into()]));
        }
        Some(if self.is_json { serde_json::json!(all).to_string() } else { all.join(",") })
    }
}

/// The only one with this word in its name; a backend also goes by the other names for that.
fn service_called(word: &str, survey: &Survey) -> Option<String> {
    let only = |fits: &dyn Fn(&String) -> bool| {
        let mut found =
            survey.services.iter().map(|(name, _)| name).filter(|name| words(name).last().is_some_and(fits));
        found.next().filter(|_| found.next().is_none()).cloned()
    };
    let means_backend = is_among(word, BACKENDS) || is_among(word, SOCKETS);
    only(&|own| own == word).or_else(|| only(&|own| means_backend && is_among(own, BACKENDS)))
}

/// The only one that listens on this port, or publishes it.
fn service_at(port: u16, survey: &Survey) -> Option<String> {
    let has_port = |(_, node): &&(String, Node)| {
        let mut texts = vec![node.value["ports"].to_string(), node.value["expose"].to_string()];
        let variables = entries(node.clone().take("environment")).into_iter();
        texts.extend(variables.filter(|(key, _)| key == "PORT").map(|(_, value)| value.value.to_string()));
        words(&texts.concat()).contains(&port.to_string())
    };
    let mut found = survey.services.iter().filter(has_port);
    found.next().filter(|_| found.next().is_none()).map(|(name, _)| name.clone())
}
