//! Single sign-on by the authorization code flow with PKCE.
//!
//! No controller remembers a flow. The browser keeps one secret, from which `state`, `nonce` and the PKCE verifier are derived, so it
//! can come back to any controller.

mod github;
mod jwt;
mod oidc;

use std::collections::BTreeSet;
use std::time::Duration;

use axum::extract::State as Context;
use bytes::Bytes;
use data_encoding::BASE64URL_NOPAD;
use http::Response;
use http_body_util::{BodyExt, Limited};
use pontoon_api::accounts::sign_in::{CALLBACK_PAGE, SsoFlow};
use pontoon_core::State;
use pontoon_core::command::Proof;
use pontoon_model::accounts::{Email, IdentityProvider, ProviderKind};
use pontoon_model::{Digest, Secret, SecretPlace};
use reqwest::{RequestBuilder, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;

use super::new_secret;
use crate::causes::with_causes;
use crate::rest::Cluster;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::Json;
use crate::web;

/// For all requests of one step together; less than clients wait.
const TIMEOUT: Duration = Duration::from_secs(12);
/// A page of a hundred teams of GitHub has 300 kB.
const MAX_ANSWER: usize = 1024 * 1024;
/// Anybody can make a controller ask the provider.
static AT_ONCE: Semaphore = Semaphore::const_new(8);

/// What the provider says about a person.
struct Identity {
    subject: String,
    /// `None` without a verified one.
    email: Option<String>,
    groups: BTreeSet<String>,
}

struct Flow<'a> {
    /// With its secret in plain text.
    provider: &'a IdentityProvider,
    redirect_url: String,
    secret: &'a str,
    http: reqwest::Client,
}

fn derived(secret: &str, purpose: &str) -> String {
    Digest::of(format!("{purpose} {secret}").as_bytes()).to_string()
}

impl<'a> Flow<'a> {
    async fn new(state: &State, provider: &'a IdentityProvider, secret: &'a str) -> ApiResult<Self> {
        /// Making one reads the trusted roots from the disk.
        static CLIENT: tokio::sync::OnceCell<reqwest::Client> = tokio::sync::OnceCell::const_new();
        let no_address = || {
            ApiError::conflict("single sign-on needs an address for the dashboard; run `pontoon dashboard on` first")
        };
        let http =
            CLIENT.get_or_try_init(async || web::client(TIMEOUT, TIMEOUT)).await.map_err(ApiError::conflict)?.clone();
        Ok(Self { provider, redirect_url: redirect_url(state).ok_or_else(no_address)?, secret, http })
    }

    fn state(&self) -> String {
        derived(self.secret, "state")
    }

    fn verifier(&self) -> String {
        derived(self.secret, "verifier")
    }

    /// By PKCE's method S256.
    fn challenge(&self) -> String {
        BASE64URL_NOPAD.encode(&Digest::of(self.verifier().as_bytes()).0)
    }

    async fn authorization_url(&self) -> Result<Url, String> {
        let url = match self.provider.kind {
            ProviderKind::Oidc => oidc::authorization_url(self).await?,
            ProviderKind::Github => github::authorization_url(self)?,
        };
        check_encrypted(&url).map(|()| url)
    }

    async fn identify(&self, code: String) -> Result<Identity, String> {
        match self.provider.kind {
            ProviderKind::Oidc => oidc::identify(self, &code).await,
            ProviderKind::Github => github::identify(self, &code).await,
        }
    }

    /// Limits a step that talks to the provider. `next` says what to do if it fails.
    async fn bounded<T>(&self, step: impl Future<Output = Result<T, String>>, next: &str) -> ApiResult<T> {
        let done = tokio::time::timeout(TIMEOUT, async { (AT_ONCE.acquire().await, step.await).1 }).await;
        let done = done.unwrap_or_else(|_| Err(format!("no answer within {} s", TIMEOUT.as_secs())));
        done.map_err(|why| {
            ApiError::conflict(format!("single sign-on through {} failed: {why:.500}. {next}", self.provider.url))
        })
    }
}

fn failed(error: impl std::error::Error + 'static) -> String {
    with_causes(&error)
}

fn check_encrypted(url: &Url) -> Result<(), String> {
    let is_local = matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"));
    match url.scheme() == "https" || (url.scheme() == "http" && is_local) {
        true => Ok(()),
        false => Err("its URLs must begin with https://".into()),
    }
}

/// An error of OAuth (RFC 6749, section 5.2).
#[derive(Deserialize)]
struct Refusal {
    error: String,
    error_description: Option<String>,
}

/// Sends a request to the provider. A status other than success is an error.
async fn send(request: RequestBuilder) -> Result<Response<Bytes>, String> {
    let (http, request) = request.header("accept", "application/json").build_split();
    let request = request.map_err(failed)?;
    check_encrypted(request.url())?;
    let (parts, body) = Response::from(http.execute(request).await.map_err(failed)?).into_parts();
    let body = Limited::new(body, MAX_ANSWER).collect().await.map_err(|error| with_causes(&*error))?;
    let response = Response::from_parts(parts, body.to_bytes());
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    Err(match parse(&response) {
        Ok(Refusal { error, error_description: Some(why) }) => format!("it answered {status}, {error}: {why}"),
        Ok(Refusal { error, error_description: None }) => format!("it answered {status}, {error}"),
        Err(_) => format!("it answered {status}"),
    })
}

fn parse<T: DeserializeOwned>(response: &Response<Bytes>) -> Result<T, String> {
    serde_json::from_slice(response.body()).map_err(|error| format!("its answer is not the expected JSON ({error})"))
}

async fn read<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, String> {
    parse(&send(request).await?)
}

pub(super) fn redirect_url(state: &State) -> Option<String> {
    state.edge().dashboard().map(|address| format!("{address}{CALLBACK_PAGE}"))
}

fn provider(cluster: &Cluster, state: &State) -> ApiResult<IdentityProvider> {
    let provider = state.sign_in_settings().provider.clone();
    let provider =
        provider.ok_or_else(|| ApiError::conflict("this cluster has no single sign-on; sign in with your password"))?;
    let client_secret = Secret(cluster.sealing.open_one(&SecretPlace::IdentityProvider, &provider.client_secret)?);
    Ok(IdentityProvider { client_secret, ..provider })
}

/// Checks what can be checked without a person.
pub(super) async fn check(state: &State, provider: &IdentityProvider) -> ApiResult<()> {
    let flow = Flow::new(state, provider, "").await?;
    flow.bounded(flow.authorization_url(), "Check the URL; nothing was changed").await.map(drop)
}

const TRY_AGAIN: &str = "Try again, or tell an admin";

pub(crate) async fn begin(Context(cluster): Context<Cluster>) -> ApiResult<Json<SsoFlow>> {
    let state = cluster.newest_state().await?;
    let (provider, secret) = (provider(&cluster, &state)?, new_secret());
    let flow = Flow::new(&state, &provider, &secret).await?;
    let url = flow.bounded(flow.authorization_url(), TRY_AGAIN).await?.into();
    Ok(Json(SsoFlow { url, flow: secret }))
}

pub(super) async fn finish(
    cluster: &Cluster,
    state: &State,
    secret: &str,
    echoed: &str,
    code: String,
) -> ApiResult<(Email, Proof)> {
    let provider = provider(cluster, state)?;
    let flow = Flow::new(state, &provider, secret).await?;
    // Without its cookie, a browser has the empty secret, which anybody knows.
    if secret.is_empty() || flow.state() != echoed {
        return Err(ApiError::invalid(
            "this sign-in was not begun in this browser, or over ten minutes ago; start again",
        ));
    }
    let Identity { subject, email, mut groups } = flow.bounded(flow.identify(code), TRY_AGAIN).await?;
    let unverified = "the identity provider does not confirm your e-mail address; verify it there, or ask an admin to run \
                      `pontoon sign-in connect` with --trust-emails";
    let email = email.ok_or_else(|| ApiError::forbidden(unverified))?;
    let email = email.parse().map_err(|_| {
        ApiError::forbidden("your e-mail address at the identity provider is not plain ASCII; use another")
    })?;
    groups.retain(|group| state.sign_in_settings().groups.contains_key(group));
    Ok((email, Proof::Sso { provider: provider.url, subject, groups }))
}
