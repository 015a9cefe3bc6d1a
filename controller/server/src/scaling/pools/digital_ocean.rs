//! Droplets of DigitalOcean.

use pontoon_model::HostName;
use reqwest::{Method, RequestBuilder};
use serde::Deserialize;
use serde_json::json;

use super::{Listed, Machines, ProviderError, delete, id_or_name, json, lacks};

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

#[derive(Deserialize)]
struct Sizes {
    sizes: Vec<Size>,
    #[serde(default)]
    links: Links,
}

#[derive(Deserialize)]
struct Size {
    slug: String,
    available: bool,
    regions: Vec<String>,
}

#[derive(Deserialize)]
struct FoundImage {
    image: Image,
}

#[derive(Deserialize)]
struct Image {
    regions: Vec<String>,
}

fn request(machines: &Machines<'_>, method: Method, path: &str) -> RequestBuilder {
    machines.client.request(method, format!("{}/v2/{path}", machines.endpoint(URL))).bearer_auth(machines.secret)
}

pub(super) async fn check(machines: &Machines<'_>) -> Result<(), ProviderError> {
    let (template, mut sizes) = (&machines.pool.settings.template, Vec::new());
    let is_key = |key: &str| key.bytes().all(|c| c.is_ascii_digit()) || key.split(':').count() == 16;
    if let Some(key) = machines.option("ssh_key").filter(|key| !is_key(key)) {
        return Err(ProviderError::Refused(format!(
            "it takes the ID or the MD5 fingerprint of a key as ssh_key, not {key:?}"
        )));
    }
    let get = |path: &str| request(machines, Method::GET, path);
    for page in 1.. {
        let answer: Sizes = json(get("sizes").query(&[("per_page", 200), ("page", page)]), MESSAGE).await?;
        sizes.extend(answer.sizes.into_iter().filter(|size| size.available));
        if answer.links.pages.next.is_none() {
            break;
        }
    }
    let Some(size) = sizes.iter().find(|size| size.slug == template.kind) else {
        return Err(lacks(format!("type {}", template.kind), sizes.into_iter().map(|size| size.slug)));
    };
    if !size.regions.contains(&template.region) {
        return Err(lacks(format!("region {} for {}", template.region, size.slug), size.regions.clone()));
    }
    let name: String = form_urlencoded::byte_serialize(template.image.as_bytes()).collect();
    let found = json::<FoundImage>(get(&format!("images/{name}")), MESSAGE).await.map_err(|error| match error {
        ProviderError::Refused(why) => {
            ProviderError::Refused(format!("the image {} cannot be used: {why}", template.image))
        }
        other => other,
    })?;
    match found.image.regions.contains(&template.region) {
        true => Ok(()),
        false => Err(lacks(format!("region {} for the image", template.region), found.image.regions)),
    }
}

pub(super) async fn list(machines: &Machines<'_>) -> Result<Vec<Listed>, ProviderError> {
    let mut found = Vec::new();
    for page in 1.. {
        let query = [("tag_name", machines.tag()), ("per_page", "200".to_owned()), ("page", page.to_string())];
        let answer: Page = json(request(machines, Method::GET, "droplets").query(&query), MESSAGE).await?;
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
    let keys = Vec::from_iter(machines.option("ssh_key").map(id_or_name));
    let mut body = json!({
        "name": name, "region": template.region, "size": template.kind, "image": id_or_name(&template.image),
        "user_data": script, "tags": [machines.tag()], "ssh_keys": keys,
    });
    if let Some(vpc) = machines.option("vpc") {
        body["vpc_uuid"] = vpc.into();
    }
    let created: Created = json(request(machines, Method::POST, "droplets").json(&body), MESSAGE).await?;
    Ok(created.droplet.id.to_string())
}

/// By its id. Deleting by tag would end all machines of the pool.
pub(super) async fn end(machines: &Machines<'_>, id: &str) -> Result<(), ProviderError> {
    delete(request(machines, Method::DELETE, &format!("droplets/{id}")), MESSAGE).await
}
