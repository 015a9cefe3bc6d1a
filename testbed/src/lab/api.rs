//! Calls of the REST API, with one attempt for each controller.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use pontoon_api::endpoint::client::Request;
use serde::de::DeserializeOwned;
use tokio::runtime::{Builder, Runtime};

use super::Site;
use crate::{api, http};

/// Then the next controller is asked.
const TIMEOUT: Duration = Duration::from_secs(4);

pub struct Api {
    controllers: BTreeMap<Site, (String, reqwest::Client)>,
    /// The controllers in the order in which they are tried. One that fails goes to the end.
    order: Mutex<Vec<Site>>,
    token: String,
    runtime: Runtime,
}

impl Api {
    pub(super) fn new(addresses: BTreeMap<Site, SocketAddr>, authority: &str, token: &str) -> Result<Self> {
        let mut controllers = BTreeMap::new();
        for (site, address) in addresses {
            let client = http::trusting(authority, http::CONTROLLER_NAME, address)?.timeout(TIMEOUT).build()?;
            controllers.insert(site, (format!("https://{}:{}", http::CONTROLLER_NAME, address.port()), client));
        }
        let order = Mutex::new(controllers.keys().copied().collect());
        Ok(Self {
            controllers,
            order,
            token: token.to_owned(),
            runtime: Builder::new_current_thread().enable_all().build()?,
        })
    }

    /// The answer of the first controller that has one.
    pub fn send<T: DeserializeOwned>(&self, call: impl Into<Request>) -> Result<T> {
        self.send_among(&Site::FIVE, call)
    }

    pub(super) fn send_among<T: DeserializeOwned>(&self, allowed: &[Site], call: impl Into<Request>) -> Result<T> {
        let call: Request = call.into();
        let (sites, mut last) = (self.order.lock().unwrap().clone(), anyhow!("there is no controller"));
        for site in sites.into_iter().filter(|site| allowed.contains(site)) {
            match self.send_to(site, call.clone()) {
                Ok(answer) => return Ok(answer),
                Err(error) => last = error,
            }
            self.order.lock().unwrap().sort_by_key(|other| *other == site);
        }
        Err(last)
    }

    pub fn send_to<T: DeserializeOwned>(&self, site: Site, call: impl Into<Request>) -> Result<T> {
        let (url, client) = self.controllers.get(&site).with_context(|| format!("{site} has no controller"))?;
        let request = api::request(client, url, call).bearer_auth(&self.token);
        self.runtime.block_on(async {
            let answer = request.send().await?;
            let (status, body) = (answer.status(), answer.text().await?);
            ensure!(status.is_success(), "controller {site} answers {status}: {body:.300}");
            Ok(serde_json::from_str(&body)?)
        })
    }
}
