//! The parts of Cloudflare's API that are used, with the rules of its documentation. It has the zone `example.org`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use axum::body::Bytes;
use axum::extract::State as Context;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use serde_json::{Value, json};

pub(super) const TOKEN: &str = "right-token";
/// Far less than the real one's, so that the last page matters.
const PER_PAGE: usize = 2;

type Refusal = (u16, &'static str);

#[derive(Default)]
pub(super) struct Zone {
    pub(super) records: Vec<Value>,
    pub(super) is_rate_limited: bool,
    /// Whether a batch has left the zone without any record for a moment.
    pub(super) was_empty: bool,
    made: u32,
}

/// Returns its URL. Each record is `TYPE NAME CONTENT`.
pub(super) async fn start(records: &[&str]) -> (String, Arc<Mutex<Zone>>) {
    let mut zone = Zone::default();
    for record in records {
        let [kind, name, content] = Vec::from_iter(record.split(' '))[..] else { panic!("{record}") };
        zone.add(json!({ "type": kind, "name": name, "content": content, "ttl": 300, "proxied": false })).unwrap();
    }
    let (zone, listener) = (Arc::new(Mutex::new(zone)), tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap());
    let url = format!("http://{}/client/v4", listener.local_addr().unwrap());
    let router = axum::Router::new().fallback(answer).with_state(zone.clone());
    pontoon_kit::spawn(async { axum::serve(listener, router).await.unwrap() });
    (url, zone)
}

async fn answer(
    Context(zone): Context<Arc<Mutex<Zone>>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> (StatusCode, String) {
    let mut zone = zone.lock().unwrap();
    let has = |name: &str, value: &str| headers.get(name).is_some_and(|given| given == value);
    let url = reqwest::Url::parse(&format!("http://fake{uri}")).unwrap();
    let query = BTreeMap::from_iter(url.query_pairs().into_owned());
    let result = match (method.as_str(), uri.path().strip_prefix("/client/v4/")) {
        _ if !has("authorization", &format!("Bearer {TOKEN}")) => Err((403, "Authentication error")),
        _ if zone.is_rate_limited => Err((429, "Please wait and consider throttling your request speed")),
        ("GET", Some("zones")) => {
            Ok(page(Vec::from_iter((query["name"] == "example.org").then(|| json!({ "id": "z1" }))), 1))
        }
        ("GET", Some("zones/z1/dns_records")) => {
            let named = zone.records.iter().filter(|record| record["name"] == query["name.exact"]);
            Ok(page(named.cloned().collect(), query["page"].parse().unwrap()))
        }
        ("POST", Some("zones/z1/dns_records/batch")) if has("content-type", "application/json") => zone
            .batch(&serde_json::from_slice(&body).unwrap())
            .map(|()| json!({ "success": true, "errors": [], "result": {} })),
        _ => Err((400, "Could not route to that")),
    };
    let refusal = |(status, message): Refusal| {
        (status, json!({ "success": false, "errors": [{ "message": message }], "result": null }))
    };
    let (status, body) = result.map_or_else(refusal, |body| (200, body));
    (status.try_into().unwrap(), body.to_string())
}

fn page(all: Vec<Value>, number: usize) -> Value {
    let result = all.chunks(PER_PAGE).nth(number - 1).unwrap_or_default();
    json!({ "success": true, "errors": [], "result": result, "result_info": { "page": number, "total_pages": all.len().div_ceil(PER_PAGE) } })
}

impl Zone {
    /// `TYPE CONTENT` of all records.
    pub(super) fn listed(&self) -> String {
        let line =
            |record: &Value| format!("{} {}", record["type"].as_str().unwrap(), record["content"].as_str().unwrap());
        Vec::from_iter(self.records.iter().map(line)).join(", ")
    }

    /// All or nothing, and deletions first.
    fn batch(&mut self, changes: &Value) -> Result<(), Refusal> {
        let mut next = Self { records: self.records.clone(), ..*self };
        changes["deletes"].as_array().unwrap().iter().try_for_each(|gone| next.remove(gone))?;
        next.was_empty |= next.records.is_empty();
        for changed in changes["patches"].as_array().into_iter().flatten() {
            next.remove(changed).and_then(|()| next.add(changed.clone()))?;
        }
        changes["posts"].as_array().unwrap().iter().try_for_each(|record| next.add(record.clone()))?;
        *self = next;
        Ok(())
    }

    fn remove(&mut self, gone: &Value) -> Result<(), Refusal> {
        let position = self.records.iter().position(|record| record["id"] == gone["id"]);
        self.records.remove(position.ok_or((404, "Record does not exist."))?);
        Ok(())
    }

    fn add(&mut self, mut record: Value) -> Result<(), Refusal> {
        let ip = record["content"].as_str().and_then(|content| content.parse::<IpAddr>().ok());
        let fits = match record["type"].as_str() {
            Some("A") => ip.is_some_and(|ip| ip.is_ipv4()),
            Some("AAAA") => ip.is_some_and(|ip| ip.is_ipv6()),
            other => other.is_some(),
        };
        let mut same_name = self.records.iter().filter(|other| other["name"] == record["name"]);
        if !fits || !matches!(record["ttl"].as_u64(), Some(1 | 60..=86_400)) {
            return Err((400, "DNS Validation Error"));
        } else if same_name.clone().any(|other| other["type"] == "CNAME") {
            return Err((400, "A CNAME record with that host already exists."));
        } else if same_name.any(|other| other["content"] == record["content"]) {
            return Err((400, "An identical record already exists."));
        }
        self.made += 1;
        record["id"] = format!("r{}", self.made).into();
        self.records.push(record);
        Ok(())
    }
}
