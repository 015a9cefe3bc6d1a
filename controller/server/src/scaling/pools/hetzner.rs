//! Servers of Hetzner Cloud.

use pontoon_model::HostName;
use serde::Deserialize;
use serde_json::json;

use super::{Listed, Machines, ProviderError, delete, json};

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

fn label(machines: &Machines<'_>) -> String {
    format!("{}.{}", machines.cluster, machines.pool.name)
}

pub(super) async fn list(machines: &Machines<'_>) -> Result<Vec<Listed>, ProviderError> {
    let (mut found, mut page) = (Vec::new(), Some(1));
    while let Some(number) = page {
        let url = format!("{}/v1/servers", machines.endpoint(URL));
        let selector = format!("{LABEL}={}", label(machines));
        let query = [("label_selector", selector), ("per_page", "50".to_owned()), ("page", number.to_string())];
        let request = machines.client.get(url).query(&query).bearer_auth(machines.secret);
        let answer: Page = json(request, MESSAGE).await?;
        found.extend(answer.servers.into_iter().map(|server| Listed { id: server.id.to_string(), name: server.name }));
        page = answer.meta.pagination.next_page;
    }
    Ok(found)
}

/// Names are unique in a project, so a repeated request makes no second machine.
pub(super) async fn create(machines: &Machines<'_>, name: &HostName, script: &str) -> Result<String, ProviderError> {
    let template = &machines.pool.settings.template;
    let keys: Vec<&str> = machines.option("ssh_key").into_iter().collect();
    let body = json!({
        "name": name, "location": template.region, "server_type": template.kind, "image": template.image,
        "user_data": script, "labels": { LABEL: label(machines) }, "ssh_keys": keys,
    });
    let url = format!("{}/v1/servers", machines.endpoint(URL));
    let request = machines.client.post(url).json(&body).bearer_auth(machines.secret);
    let created: Created = json(request, MESSAGE).await?;
    Ok(created.server.id.to_string())
}

pub(super) async fn end(machines: &Machines<'_>, id: &str) -> Result<(), ProviderError> {
    let url = format!("{}/v1/servers/{id}", machines.endpoint(URL));
    delete(machines.client.delete(url).bearer_auth(machines.secret), MESSAGE).await
}
