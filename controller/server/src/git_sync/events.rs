//! The webhook of a connected repository.

use std::time::Duration;

use axum::body::Body;
use axum::extract::State as Context;
use data_encoding::HEXLOWER_PERMISSIVE;
use futures_util::StreamExt;
use http::HeaderMap;
use http_body_util::{BodyExt, Limited};
use pontoon_api::ErrorCode;
use pontoon_core::command::{ChangeGit, GitChange};
use pontoon_model::{AppName, Digest};
use ring::hmac;

use super::open;
use crate::rest::Api;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Key, Path, discard_body};

/// GitHub's limit, in bytes. An event is hashed as it arrives, and never kept.
const MAX_EVENT: usize = 25 * 1024 * 1024;
/// No forge waits longer.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn receive(
    Context(api): Context<Api>,
    Path(app): Path<AppName>,
    headers: HeaderMap,
    body: Body,
) -> ApiResult<String> {
    // The same for every cause, so that strangers learn nothing about apps.
    let refused = || {
        let message = "the event is not signed with the secret of a connected repository; `pontoon git connect` sets up the webhook";
        ApiError::new(ErrorCode::Unauthorized, message)
    };
    let row = api.cluster.feed.look(|state| state.git_of(&app).cloned());
    let Some((row, remote)) = row.as_ref().and_then(|row| Some((row, row.remote.as_ref()?))) else {
        discard_body(body).await;
        return Err(refused());
    };
    let secret = open(&api.cluster, &app, &remote.webhook_secret)?;
    let signature = tokio::time::timeout(READ_TIMEOUT, sign(&secret, body)).await.ok().flatten().ok_or_else(refused)?;
    if !is_signed(&headers, &secret, signature.as_ref()) {
        return Err(refused());
    }
    let digest = Digest::of(signature.as_ref());
    if row.deliveries.iter().any(|(_, known)| *known == digest) {
        return Ok("ignored: this event was received before\n".to_owned());
    }
    api.cluster.propose(Key::none(), ChangeGit { app: app.clone(), change: GitChange::Delivery(digest) }).await?;
    Ok(format!("checking the repository; `pontoon git show --app {app}` shows the result\n"))
}

async fn sign(secret: &str, body: Body) -> Option<hmac::Tag> {
    let mut signing = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()));
    let mut parts = Limited::new(body, MAX_EVENT).into_data_stream();
    while let Some(part) = parts.next().await {
        signing.update(&part.ok()?);
    }
    Some(signing.sign())
}

/// Compares hashes, so that the time it takes reveals nothing. GitLab sends the secret itself.
fn is_signed(headers: &HeaderMap, secret: &str, signature: &[u8]) -> bool {
    let signed = ["x-hub-signature-256", "x-hub-signature"].iter().filter_map(|name| headers.get(*name));
    let mut signed =
        signed.filter_map(|given| HEXLOWER_PERMISSIVE.decode(given.as_bytes().strip_prefix(b"sha256=")?).ok());
    signed.any(|given| Digest::of(&given) == Digest::of(signature))
        || headers
            .get("x-gitlab-token")
            .is_some_and(|given| Digest::of(given.as_bytes()) == Digest::of(secret.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_secret_signs_an_event() {
        // Test case 2 of RFC 4231.
        let (secret, body) = ("Jefe", "what do ya want for nothing?");
        let right = "sha256=5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
        for (name, value, body, expected) in [
            ("x-hub-signature-256", right, body, true),
            ("x-hub-signature-256", right, "another event", false),
            ("x-hub-signature-256", "sha256=", body, false),
            ("x-gitlab-token", secret, body, true),
            ("x-gitlab-token", "", body, false),
            ("authorization", secret, body, false),
        ] {
            let headers = HeaderMap::from_iter([(name.parse().unwrap(), value.parse().unwrap())]);
            let signature = sign(secret, body.into()).await.unwrap();
            assert_eq!(is_signed(&headers, secret, signature.as_ref()), expected, "{name}: {value}");
        }
    }
}
