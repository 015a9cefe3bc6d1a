//! Sets the A and AAAA records of a name through Cloudflare's API. Errors are for people.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use reqwest::{Client, RequestBuilder, Url};
use serde::Serialize;
use serde_json::{Value, json};

use crate::causes::with_causes;
use crate::web;

pub(super) const URL: &str = "https://api.cloudflare.com/client/v4";
const TIMEOUT: Duration = Duration::from_secs(10);
/// In seconds: the least that all plans allow. A proxied record must have 1, which means automatic.
const TTL: u32 = 60;
/// Of the records of one name.
const MAX_PAGES: u64 = 10;

/// One transaction, whose changes reach the name servers one by one.
#[derive(Default, PartialEq, Serialize)]
struct Batch {
    deletes: Vec<Value>,
    patches: Vec<Value>,
    posts: Vec<Value>,
}

impl Batch {
    /// Changes records in place where it can. A resolver that asks between a deletion and an addition would cache that
    /// the name has no address.
    fn between(name: &str, records: &[(IpAddr, Value)], wanted: &BTreeSet<IpAddr>) -> Self {
        let is_proxied = records.iter().any(|(_, record)| record["proxied"] == true);
        let mut outdated = Vec::from_iter(records.iter().filter(|(ip, _)| !wanted.contains(ip)));
        let mut batch = Self::default();
        for ip in wanted.iter().filter(|ip| records.iter().all(|(known, _)| known != *ip)) {
            let (kind, ttl) = (if ip.is_ipv4() { "A" } else { "AAAA" }, if is_proxied { 1 } else { TTL });
            let mut record = json!({ "type": kind, "name": name, "content": ip, "ttl": ttl, "proxied": is_proxied });
            match outdated.iter().position(|(_, former)| former["type"] == kind) {
                Some(at) => {
                    record["id"] = outdated.remove(at).1["id"].clone();
                    batch.patches.push(record);
                }
                None => batch.posts.push(record),
            }
        }
        batch.deletes.extend(outdated.iter().map(|(_, record)| json!({ "id": record["id"] })));
        batch
    }
}

pub(super) struct Cloudflare {
    client: Client,
    url: String,
    token: String,
}

impl Cloudflare {
    pub(super) fn new(url: &str, token: String) -> Result<Self, String> {
        Ok(Self { client: web::client(TIMEOUT, TIMEOUT)?, url: url.to_owned(), token })
    }

    /// Returns the addresses that the name no longer has.
    pub(super) async fn set(&self, name: &str, addresses: &BTreeSet<IpAddr>) -> Result<Vec<IpAddr>, String> {
        let path = format!("zones/{}/dns_records", self.zone_of(name).await?);
        let records = self.addresses_of(&path, name).await?;
        let batch = Batch::between(name, &records, addresses);
        if batch != Batch::default() {
            self.send(self.client.post(format!("{}/{path}/batch", self.url)).json(&batch)).await?;
        }
        Ok(records.iter().map(|(ip, _)| *ip).filter(|ip| !addresses.contains(ip)).collect())
    }

    /// The id of the nearest zone.
    async fn zone_of(&self, name: &str) -> Result<String, String> {
        let candidates = std::iter::successors(Some(name), |name| Some(name.split_once('.')?.1));
        for zone in Vec::from_iter(candidates.filter(|zone| zone.contains('.') && !zone.starts_with('*'))) {
            if let Some(id) = self.get("zones", &[("name", zone)]).await?["result"][0]["id"].as_str() {
                return Ok(id.to_owned());
            }
        }
        Err("the token has no zone with this name; give it the permission to edit the DNS of that zone".to_owned())
    }

    async fn addresses_of(&self, path: &str, name: &str) -> Result<Vec<(IpAddr, Value)>, String> {
        let mut found = Vec::new();
        for page in 1..=MAX_PAGES {
            let answer = self.get(path, &[("name.exact", name), ("page", &page.to_string())]).await?;
            let records = answer["result"].as_array().into_iter().flatten();
            let own = records.filter(|one| one["name"] == name && (one["type"] == "A" || one["type"] == "AAAA"));
            found.extend(own.filter_map(|one| Some((one["content"].as_str()?.parse().ok()?, one.clone()))));
            if answer["result_info"]["total_pages"].as_u64().is_none_or(|pages| page >= pages) {
                return Ok(found);
            }
        }
        Err(format!("it has more than {MAX_PAGES} pages of records"))
    }

    async fn get(&self, path: &str, query: &[(&str, &str)]) -> Result<Value, String> {
        let url = Url::parse_with_params(&format!("{}/{path}", self.url), query).map_err(|error| error.to_string())?;
        self.send(self.client.get(url)).await
    }

    async fn send(&self, request: RequestBuilder) -> Result<Value, String> {
        let unreachable =
            |error: reqwest::Error| format!("Cloudflare cannot be reached: {}", with_causes(&error.without_url()));
        let response = request.bearer_auth(&self.token).send().await.map_err(unreachable)?;
        let status = response.status();
        let answer: Value = serde_json::from_slice(&response.bytes().await.map_err(unreachable)?).unwrap_or_default();
        match answer["errors"][0]["message"].as_str() {
            _ if status.is_success() && answer["success"] == true => Ok(answer),
            Some(why) => Err(format!("Cloudflare answers {status}: {why:.300}")),
            None => Err(format!("Cloudflare answers {status}")),
        }
    }
}
