//! Coolify's `SERVICE_…` variables, which stand for addresses and generated values.

use std::collections::BTreeSet;

use serde_json::json;

use super::addresses::Hosts;
use super::random;
use super::route::Route;
use super::survey::{Given, Survey, entries};
use super::values::{Fill, Fills};
use crate::compose::references::Rule;
use crate::compose::variable_part;

/// It signs the tokens of Supabase.
const JWT_SECRET: &str = "SERVICE_PASSWORD_JWT";

/// `SERVICE_URL_NAME` or `SERVICE_FQDN_NAME`, with or without `_PORT`.
#[derive(Clone, Copy)]
struct Address<'a> {
    name: &'a str,
    port: Option<u16>,
    is_url: bool,
}

impl<'a> Address<'a> {
    fn named(variable: &'a str) -> Option<Self> {
        let rest = variable.strip_prefix("SERVICE_URL_").or(variable.strip_prefix("SERVICE_FQDN_"))?;
        let with_port = rest.rsplit_once('_').and_then(|(name, port)| Some((name, Some(port.parse().ok()?))));
        let (name, port) = with_port.unwrap_or((rest, None));
        Some(Self { name, port, is_url: variable.starts_with("SERVICE_URL_") })
    }
}

/// A key of `environment` that asks for an address.
struct Declaration {
    service: String,
    variable: String,
    path: String,
}

/// Whether Coolify gives it an address or the name of a service.
pub(crate) fn is_provided(variable: &str) -> bool {
    Address::named(variable).is_some() || variable.starts_with("SERVICE_NAME_")
}

pub(crate) fn is_generated(variable: &str) -> bool {
    generate(variable, "").is_some()
}

/// Returns the declarations of addresses, each as a service and a key.
pub(super) fn read(survey: &Survey, fills: &mut Fills, hosts: &mut Hosts) -> BTreeSet<(String, String)> {
    let is_open = |name: &str| survey.given(name) != Given::Value;
    // In other files, `${SERVICE_URL_AUTH:-http://auth}` must not make that service public.
    let is_meant = |name: &str| {
        let has_default = |rule: &Rule| matches!(rule, Rule::Default(word) if !word.is_empty());
        let uses = survey.uses.get(name).into_iter().flatten();
        survey.is_of_coolify() || is_open(name) && !uses.map(|one| &one.rule).any(has_default)
    };
    let in_file = survey.uses.iter().filter(|(_, uses)| uses.iter().any(|one| !one.is_of_env_file));
    let used = Vec::from_iter(in_file.map(|(name, _)| name.as_str()).filter(|name| is_meant(name)));
    let declared = Vec::from_iter(declarations(survey).filter(|one| is_meant(&one.variable)));
    for name in used.iter().copied().filter(|name| is_open(name)) {
        let service = survey.services.iter().find(|(own, _)| name == format!("SERVICE_NAME_{}", variable_part(own)));
        if let Some((service, _)) = service {
            fills.add(name, || Fill::Text { text: service.clone(), example: None });
        } else if let Some(rest) = name.strip_prefix("COOLIFY_").filter(|rest| ["URL", "FQDN"].contains(rest)) {
            fills.add(name, || Fill::Main { is_url: rest == "URL" });
        } else if !survey.source.options.local_variables.contains(name) {
            add_generated(name, survey, fills);
        }
    }
    let variables = used.iter().copied().chain(declared.iter().map(|one| one.variable.as_str()));
    let claims = claims(survey, &declared, &used);
    add_routes(survey, &claims, hosts);
    for (name, address) in variables.filter(|name| is_open(name)).filter_map(|name| Some((name, Address::named(name)?)))
    {
        let first = claims.iter().find(|claim| claim.address.name == address.name);
        let path = first.map_or("", |claim| claim.path.trim_end_matches('/')).to_owned();
        fills.add(name, || Fill::Host { stand_in: stand_in(address, &claims), is_url: address.is_url, path });
    }
    declared.iter().map(|one| (one.service.clone(), one.variable.clone())).collect()
}

fn declarations<'a>(survey: &'a Survey) -> impl Iterator<Item = Declaration> + 'a {
    survey.services.iter().flat_map(|(service, node)| {
        entries(node.clone().take("environment")).into_iter().filter_map(|(variable, value)| {
            let text = value.text().ok()?.unwrap_or_default();
            let asks = text.is_empty() || text.starts_with('/') || text.contains(&variable);
            let path = if text.starts_with('/') { text } else { String::new() };
            (asks && Address::named(&variable).is_some()).then(|| Declaration {
                service: service.clone(),
                variable,
                path,
            })
        })
    })
}

/// A service that wants an address.
struct Claim<'a> {
    service: &'a str,
    address: Address<'a>,
    path: &'a str,
}

/// An address that is only used belongs to the service of its name, or else to the first that uses it.
fn claims<'a>(survey: &'a Survey, declared: &'a [Declaration], used: &[&'a str]) -> Vec<Claim<'a>> {
    let named = |address: &Address| {
        let mut names = survey.services.iter().map(|(name, _)| name.as_str());
        names.find(|service| variable_part(service) == variable_part(address.name))
    };
    let claim = |one: &'a Declaration| {
        Some(Claim { service: &one.service, address: Address::named(&one.variable)?, path: &one.path })
    };
    let mut all = Vec::from_iter(declared.iter().filter_map(claim));
    for (variable, address) in used.iter().filter_map(|name| Some((*name, Address::named(name)?))) {
        let user = survey.uses[variable].iter().find_map(|one| one.service.as_deref());
        let same = all.iter().find(|known| known.address.name == address.name);
        // Only a use names the port, or the address as a whole.
        let names_port = address.port.is_some() && declared.is_empty();
        if let Some(service) = named(&address).or(user).filter(|_| same.is_none() || names_port) {
            all.push(Claim { service: same.map_or(service, |known| known.service), address, path: "" });
        }
    }
    // The service with the port of the template is its main one, and the shortest path owns a shared host name.
    let port = survey.source.options.template.as_ref().and_then(|template| template.port);
    all.sort_by_key(|Claim { service, address, path }| {
        (path.len() > 1, address.port.is_some() && address.port != port, named(address) != Some(*service))
    });
    all
}

/// A name that one service has with two ports stands for two host names.
fn stand_in(address: Address, claims: &[Claim]) -> String {
    let mut of_name = claims.iter().filter(|claim| claim.address.name == address.name && claim.path.len() <= 1);
    let owner = of_name.clone().next().map(|claim| claim.service);
    let first = of_name.clone().find(|claim| Some(claim.service) == owner && claim.address.port.is_some());
    let is_own = of_name.any(|claim| Some(claim.service) == owner && claim.address.port == address.port);
    let port = address.port.filter(|port| is_own && first.is_some_and(|first| first.address.port != Some(*port)));
    Hosts::stand_in(&format!("coolify {} {port:?}", address.name))
}

fn add_routes(survey: &Survey, claims: &[Claim], hosts: &mut Hosts) {
    let port = survey.source.options.template.as_ref().and_then(|template| template.port);
    let mut routes: Vec<Route> = Vec::new();
    for Claim { service, address, path } in claims {
        let host = stand_in(*address, claims);
        let has_other = routes.iter().any(|route| route.host == host && route.service != *service);
        // Another service that merely repeats the variable wants its value.
        if has_other && path.len() <= 1 {
            continue;
        }
        let is_alone = claims.iter().all(|other| other.service == *service && other.address.port.is_none());
        let (port, path) = (address.port.or(port.filter(|_| is_alone)), if has_other { *path } else { "" });
        routes.push(Route { port, ..Route::new(service, &host, path) });
    }
    hosts.add_routes(routes);
}

fn add_generated(name: &str, survey: &Survey, fills: &mut Fills) {
    let mut secret = survey.variables.peek(JWT_SECRET).unwrap_or_default().to_owned();
    if name.starts_with("SERVICE_SUPABASE")
        && secret.is_empty()
        && let Fill::Generated(new) = fills.add(JWT_SECRET, || Fill::Generated(random::text(random::LETTERS, 32)))
    {
        secret.clone_from(new);
    }
    if let Some(value) = generate(name, &secret).filter(|_| survey.given(name) != Given::StoredEmpty) {
        fills.add(name, || Fill::Generated(value));
    }
}

/// A new value for `SERVICE_KIND_ID` or `SERVICE_KIND_LENGTH_ID`. `secret` signs tokens.
fn generate(variable: &str, secret: &str) -> Option<String> {
    let (kind, rest) = variable.strip_prefix("SERVICE_")?.split_once('_')?;
    let length = rest
        .split_once('_')
        .and_then(|(length, _)| length.parse().ok())
        .filter(|length| [32, 64, 128].contains(length));
    let length = length.unwrap_or(32);
    Some(match kind {
        // Despite its name, BASE64 is only random characters.
        "PASSWORD" | "BASE64" => random::text(random::LETTERS, length),
        "PASSWORDWITHSYMBOLS" => random::with_symbols(length),
        "REALBASE64" => random::base64(length),
        "HEX" => random::text(random::HEX, length),
        "USER" => random::name(random::LETTERS, 16),
        "LOWERCASEUSER" => random::name(random::LOWERCASE, 16),
        "SUPABASEANON" => random::jwt(secret, "supabase", json!({ "role": "anon" })),
        "SUPABASESERVICE" => random::jwt(secret, "supabase", json!({ "role": "service_role" })),
        _ => return None,
    })
}
