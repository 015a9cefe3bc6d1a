//! Droplets of DigitalOcean.

use pontoon_model::HostName;
use serde::Deserialize;
use serde_json::json;

use super::{Listed, Machines, ProviderError, delete, json};

const URL: &str = "https://api.digitalocean.com";
const MESSAGE: &[&str] = &["message"];

#[derive(Deserialize)]
struct Droplet {
    id: u64,
    name: String,
}

#[derive(Deserialize)]
struct Page {
    droplets: Vec<Droplet>,
    #[serde(default)]
    links: Links,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Links {
    pages: Pages,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Pages {
    next: Option<String>,
}

#[derive(Deserialize)]
struct Created {
    droplet: Droplet,
}

pub(super) async fn list(machines: &Machines<'_>) -> Result<Vec<Listed>, ProviderError> {
    let mut found = Vec::new();
    for page in 1.. {
        let url = format!("{}/v2/droplets", machines.endpoint(URL));
        let query = [("tag_name", machines.tag()), ("per_page", "200".to_owned()), ("page", page.to_string())];
        let request = machines.client.get(url).query(&query).bearer_auth(machines.secret);
        let answer: Page = json(request, MESSAGE).await?;
        found.extend(
            answer.droplets.into_iter().map(|droplet| Listed { id: droplet.id.to_string(), name: droplet.name }),
        );
        if answer.links.pages.next.is_none() {
            break;
        }
    }
    Ok(found)
}

pub(super) async fn create(machines: &Machines<'_>, name: &HostName, script: &str) -> Result<String, ProviderError> {
    let template = &machines.pool.settings.template;
    let keys: Vec<&str> = machines.option("ssh_key").into_iter().collect();
    let body = json!({
        "name": name, "region": template.region, "size": template.kind, "image": template.image,
        "user_data": script, "tags": [machines.tag()], "ssh_keys": keys,
    });
    let url = format!("{}/v2/droplets", machines.endpoint(URL));
    let request = machines.client.post(url).json(&body).bearer_auth(machines.secret);
    let created: Created = json(request, MESSAGE).await?;
    Ok(created.droplet.id.to_string())
}

/// By its id. Deleting by tag would end all machines of the pool.
pub(super) async fn end(machines: &Machines<'_>, id: &str) -> Result<(), ProviderError> {
    let url = format!("{}/v2/droplets/{id}", machines.endpoint(URL));
    delete(machines.client.delete(url).bearer_auth(machines.secret), MESSAGE).await
}
