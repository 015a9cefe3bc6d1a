//! Servers of Hetzner Cloud.

use jiff::Timestamp;
use pontoon_model::HostName;
use reqwest::{Method, RequestBuilder};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::{Listed, Machines, ProviderError, delete, id_or_name, json, lacks};

const URL: &str = "https://api.hetzner.cloud";
const MESSAGE: &[&str] = &["error", "message"];
/// The label of our machines. Its value may have no colon.
const LABEL: &str = "pontoon";

#[derive(Deserialize)]
struct Server {
    id: u64,
    name: String,
}

#[derive(Deserialize)]
struct Page {
    servers: Vec<Server>,
    #[serde(default)]
    meta: Meta,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Meta {
    pagination: Pagination,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Pagination {
    next_page: Option<u32>,
}

#[derive(Deserialize)]
struct Created {
    server: Server,
}

#[derive(Deserialize)]
struct Types {
    server_types: Vec<Type>,
    #[serde(default)]
    meta: Meta,
}

#[derive(Deserialize)]
struct Type {
    id: u64,
    name: String,
    /// `x86` or `arm`.
    architecture: String,
    locations: Vec<Location>,
}

#[derive(Deserialize)]
struct Location {
    id: u64,
    name: String,
    deprecation: Option<Deprecation>,
}

#[derive(Deserialize)]
struct Deprecation {
    unavailable_after: String,
}

#[derive(Deserialize)]
struct Images {
    images: Vec<IgnoredAny>,
}

impl Location {
    fn is_withdrawn(&self) -> bool {
        let end = self.deprecation.as_ref().and_then(|one| one.unavailable_after.parse::<Timestamp>().ok());
        end.is_some_and(|end| end < Timestamp::now())
    }
}

fn request(machines: &Machines<'_>, method: Method, path: &str) -> RequestBuilder {
    machines.client.request(method, format!("{}/v1/{path}", machines.endpoint(URL))).bearer_auth(machines.secret)
}

pub(super) async fn is_arm(machines: &Machines<'_>) -> Result<bool, ProviderError> {
    let (template, mut types, mut page) = (&machines.pool.settings.template, Vec::new(), Some(1));
    let get = |path: &str| request(machines, Method::GET, path);
    while let Some(number) = page {
        let answer: Types = json(get("server_types").query(&[("per_page", 50), ("page", number)]), MESSAGE).await?;
        types.extend(answer.server_types);
        page = answer.meta.pagination.next_page;
    }
    types.iter_mut().for_each(|one| one.locations.retain(|location| !location.is_withdrawn()));
    types.retain(|one| !one.locations.is_empty());
    let is = |wanted: &str, id: u64, name: &str| wanted == name || wanted == id.to_string();
    let Some(kind) = types.iter().find(|one| is(&template.kind, one.id, &one.name)) else {
        return Err(lacks(format!("type {}", template.kind), types.into_iter().map(|one| one.name)));
    };
    if !kind.locations.iter().any(|one| is(&template.region, one.id, &one.name)) {
        let known = kind.locations.iter().map(|one| one.name.clone());
        return Err(lacks(format!("region {} for {}", template.region, kind.name), known));
    }
    // A snapshot has no name.
    if let Ok(id) = template.image.parse::<u64>() {
        json::<IgnoredAny>(get(&format!("images/{id}")), MESSAGE).await?;
    } else {
        let query = [("name", &*template.image), ("architecture", &kind.architecture), ("include_deprecated", "true")];
        if json::<Images>(get("images").query(&query), MESSAGE).await?.images.is_empty() {
            return Err(ProviderError::Refused(format!(
                "it has no image {}; write one such as debian-13",
                template.image
            )));
        }
    }
    Ok(kind.architecture == "arm")
}

fn label(machines: &Machines<'_>) -> String {
    format!("{}.{}", machines.cluster, machines.pool.name)
}

pub(super) async fn list(machines: &Machines<'_>) -> Result<Vec<Listed>, ProviderError> {
    let (mut found, mut page) = (Vec::new(), Some(1));
    while let Some(number) = page {
        let selector = format!("{LABEL}={}", label(machines));
        let query = [("label_selector", selector), ("per_page", "50".to_owned()), ("page", number.to_string())];
        let answer: Page = json(request(machines, Method::GET, "servers").query(&query), MESSAGE).await?;
        found.extend(answer.servers.into_iter().map(|server| Listed { id: server.id.to_string(), name: server.name }));
        page = answer.meta.pagination.next_page;
    }
    Ok(found)
}

/// Names are unique in a project, so a repeated request makes no second machine.
pub(super) async fn create(machines: &Machines<'_>, name: &HostName, script: &str) -> Result<String, ProviderError> {
    let template = &machines.pool.settings.template;
    let listed = |option| Vec::from_iter(machines.option(option).map(id_or_name));
    let firewalls = Vec::from_iter(listed("firewall").into_iter().map(|id| json!({ "firewall": id })));
    let body = json!({
        "name": name, "location": template.region, "server_type": template.kind, "image": template.image,
        "user_data": script, "labels": { LABEL: label(machines) }, "ssh_keys": listed("ssh_key"),
        "networks": listed("network"), "firewalls": firewalls,
    });
    let created: Created = json(request(machines, Method::POST, "servers").json(&body), MESSAGE).await?;
    Ok(created.server.id.to_string())
}

pub(super) async fn end(machines: &Machines<'_>, id: &str) -> Result<(), ProviderError> {
    delete(request(machines, Method::DELETE, &format!("servers/{id}")), MESSAGE).await
}
