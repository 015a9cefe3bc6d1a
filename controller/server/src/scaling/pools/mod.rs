//! Machines that the cluster rents: what to do with each ([`decide`]), and the providers.

mod check;
pub(crate) mod decide;
mod digital_ocean;
mod ec2;
pub(crate) mod handlers;
mod hetzner;
pub(crate) mod problems;
mod setup;
mod signature;
pub(crate) mod task;

use std::time::Duration;

use pontoon_model::{HostName, PoolRow, Provider};
use reqwest::{Client, RequestBuilder, StatusCode};
use serde::de::DeserializeOwned;

use crate::causes::with_causes;
use crate::web;
pub(crate) use setup::{Setup, script};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const TIMEOUT: Duration = Duration::from_secs(60);

/// A machine that a provider has, with our tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Listed {
    pub(crate) id: String,
    pub(crate) name: String,
}

/// Why a provider has not done something.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ProviderError {
    /// It has answered that it did not.
    #[error("{0}")]
    Refused(String),
    /// The key lacks a permission.
    #[error("{0}")]
    Forbidden(String),
    /// It has no such machine at the moment.
    #[error("{0}")]
    SoldOut(String),
    /// It knows no machine with this id.
    #[error("{0}")]
    UnknownMachine(String),
    /// Nobody knows whether it did.
    #[error("{0}")]
    Unclear(String),
}

/// Calls a pool's provider.
pub(crate) struct Machines<'p> {
    pub(crate) pool: &'p PoolRow,
    /// The cluster's name: machines of others are never touched.
    pub(crate) cluster: &'p str,
    /// The opened secret.
    pub(crate) secret: &'p str,
    /// Only with a temporary key of EC2.
    pub(crate) session_token: Option<&'p str>,
    pub(crate) client: Client,
}

pub(crate) fn client() -> Result<Client, String> {
    web::client(CONNECT_TIMEOUT, TIMEOUT)
}

impl Machines<'_> {
    /// The pool's machines that the provider has. All pages are read.
    pub(crate) async fn list(&self) -> Result<Vec<Listed>, ProviderError> {
        match self.pool.settings.template.provider {
            Provider::Ec2 => ec2::list(self).await,
            Provider::DigitalOcean => digital_ocean::list(self).await,
            Provider::Hetzner => hetzner::list(self).await,
        }
    }

    /// Checks that the provider has the type and the image in the region, and returns whether such a machine has an ARM processor.
    async fn is_arm(&self) -> Result<bool, ProviderError> {
        match self.pool.settings.template.provider {
            Provider::Ec2 => ec2::is_arm(self).await,
            Provider::DigitalOcean => digital_ocean::check(self).await.map(|()| false),
            Provider::Hetzner => hetzner::is_arm(self).await,
        }
    }

    /// Asks for a machine once, and returns its id.
    pub(crate) async fn create(&self, name: &HostName, script: &str) -> Result<String, ProviderError> {
        match self.pool.settings.template.provider {
            Provider::Ec2 => ec2::create(self, name, script).await,
            Provider::DigitalOcean => digital_ocean::create(self, name, script).await,
            Provider::Hetzner => hetzner::create(self, name, script).await,
        }
    }

    /// Gives a machine back. Succeeds if it is gone already.
    pub(crate) async fn end(&self, id: &str) -> Result<(), ProviderError> {
        match self.pool.settings.template.provider {
            Provider::Ec2 => ec2::end(self, id).await,
            Provider::DigitalOcean => digital_ocean::end(self, id).await,
            Provider::Hetzner => hetzner::end(self, id).await,
        }
    }

    fn option(&self, name: &str) -> Option<&str> {
        self.pool.settings.template.options.get(name).map(String::as_str)
    }

    /// The API's URL, or the one in the settings.
    fn endpoint(&self, usual: &str) -> String {
        let given = self.pool.settings.template.endpoint.as_deref();
        given.unwrap_or(usual).trim_end_matches('/').to_owned()
    }

    /// The tag of the pool's machines. Providers accept letters, digits, `-`, `_` and `:`.
    fn tag(&self) -> String {
        format!("pontoon:{}:{}", self.cluster, self.pool.name)
    }
}

/// Sends a request, and returns the status and text of the answer.
async fn send(request: RequestBuilder) -> Result<(StatusCode, String), ProviderError> {
    let unclear = |error: reqwest::Error| match error.is_connect() {
        true => ProviderError::Refused(with_causes(&error.without_url())),
        false => ProviderError::Unclear(with_causes(&error.without_url())),
    };
    let answer = request.send().await.map_err(unclear)?;
    Ok((answer.status(), answer.text().await.map_err(unclear)?))
}

/// Sends a request whose answer is JSON. `message` finds what an error says.
async fn json<T: DeserializeOwned>(request: RequestBuilder, message: &[&str]) -> Result<T, ProviderError> {
    let (status, text) = send(request).await?;
    if !status.is_success() {
        return Err(refusal(status, &text, message));
    }
    serde_json::from_str(&text)
        .map_err(|error| ProviderError::Unclear(format!("its response cannot be parsed: {error}")))
}

/// Deletes something, which may be gone already.
async fn delete(request: RequestBuilder, message: &[&str]) -> Result<(), ProviderError> {
    let (status, text) = send(request).await?;
    if status.is_success() || status == StatusCode::NOT_FOUND { Ok(()) } else { Err(refusal(status, &text, message)) }
}

fn refusal(status: StatusCode, text: &str, message: &[&str]) -> ProviderError {
    let body: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
    let said = message.iter().try_fold(&body, |body, key| body.get(key)).and_then(|said| said.as_str());
    let why = format!("it answered {status}{}", said.map(|said| format!(": {said}")).unwrap_or_default());
    let code = body["error"]["code"].as_str();
    match status {
        // Hetzner's. DigitalOcean has no code for it.
        _ if matches!(code, Some("resource_unavailable" | "placement_error")) => ProviderError::SoldOut(why),
        StatusCode::FORBIDDEN => ProviderError::Forbidden(why),
        // After a fault of its own, the machine may be there.
        _ if status.is_server_error() => ProviderError::Unclear(why),
        _ => ProviderError::Refused(why),
    }
}

/// `known` has what it has instead.
fn lacks(what: String, known: impl IntoIterator<Item = String>) -> ProviderError {
    const MOST: usize = 30;
    let known: Vec<String> = known.into_iter().collect();
    let more = if known.len() > MOST { " and more" } else { "" };
    ProviderError::Refused(format!("it has no {what}; it has {}{more}", known[..known.len().min(MOST)].join(", ")))
}

/// An id is sent as a number, and a name as text.
fn id_or_name(text: &str) -> serde_json::Value {
    text.parse::<u64>().map_or_else(|_| text.into(), Into::into)
}
