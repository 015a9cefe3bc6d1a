//! Webhooks: list, add, remove, test.

use std::time::Duration;

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::Changed;
use pontoon_api::observability::webhooks::{PutWebhook, Webhook, WebhookAdded};
use pontoon_core::{State, command};
use pontoon_model::{self as model, Notice, SecretPlace};

use super::{check_url, deliver, new_key, origin};
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot, state_at};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::check_name;
use crate::rest::{Api, Cluster};

/// A test must end before the CLI stops waiting, after 15 s.
const TEST_TIMEOUT: Duration = Duration::from_secs(12);

pub(crate) async fn list(
    Context(cluster): Context<Cluster>,
    paging: Paging<Webhook>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<Webhook>> {
    let Some(row) = state.webhooks() else { return Ok(paging.page(Vec::new())) };
    let to_response = |(name, hook): (&String, &model::Webhook)| {
        let waits = |notice: &&Notice| notice.id > hook.upto && hook.wants(&notice.event, notice.app.as_ref());
        Ok(Webhook {
            name: name.clone(),
            url: origin(&cluster.sealing.open_one(&place(name), &hook.url)?),
            events: hook.events.clone(),
            app: hook.app.clone(),
            waiting: u32::try_from(row.notices.iter().filter(waits).count()).unwrap_or(u32::MAX),
            error: hook.trouble.as_ref().map(|trouble| trouble.error.clone()),
        })
    };
    Ok(paging.page(row.hooks.iter().map(to_response).collect::<ApiResult<Vec<_>>>()?))
}

pub(crate) async fn put(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(name): Path<String>,
    Json(body): Json<PutWebhook>,
) -> ApiResult<impl IntoResponse> {
    check_name("webhook", &name)?;
    check_url(&body.url).map_err(ApiError::invalid)?;
    let known = model::Webhook::EVENTS;
    if let Some(event) = body.events.iter().find(|event| !known.contains(&event.as_str())) {
        return Err(ApiError::invalid(format!("there is no event {event:?}; the events are {}", known.join(", "))));
    }
    let signed_with = new_key();
    let add = |state: &State| {
        let seal = |value: &str| cluster.sealing.seal(state.trust(), &place(&name), value);
        let hook = model::Webhook {
            url: seal(&body.url)?,
            key: seal(&signed_with)?,
            events: body.events.clone(),
            app: body.app.clone(),
            upto: 0,
            trouble: None,
        };
        Ok(command::PutWebhook { name: name.clone(), hook })
    };
    let (_, index) = cluster.propose_sealed(key, add).await?;
    // A retry gets the key that its first attempt has stored.
    let state = state_at(&cluster.feed, index).await?;
    let hook = state.webhooks().and_then(|row| row.hooks.get(&name));
    let hook = hook.ok_or_else(|| ApiError::conflict(format!("the webhook {name} was added, but removed since")))?;
    let key = cluster.sealing.open_one(&place(&name), &hook.key)?;
    Ok(Applied { index, body: WebhookAdded { name, key } })
}

pub(crate) async fn remove(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(name): Path<String>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::RemoveWebhook { name }).await
}

/// Sends a test event now, and fails if the webhook does not accept it. Success ends the pause after earlier failures.
pub(crate) async fn test(
    Context(api): Context<Api>,
    key: Key,
    Path(name): Path<String>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<()>> {
    let hook = state.webhooks().and_then(|row| row.hooks.get(&name)).ok_or_else(|| {
        ApiError::not_found(format!("there is no webhook {name}; `pontoon webhook list` lists the webhooks"))
    })?;
    let notice = Notice {
        id: 0,
        at: api.cluster.feed.now(),
        event: "test".to_owned(),
        app: hook.app.clone(),
        text: format!("Pontoon can reach the webhook {name}"),
        details: Default::default(),
    };
    let timed_out =
        |_| Err(format!("it did not accept the event within {} s; check its host and port", TEST_TIMEOUT.as_secs()));
    let delivered = tokio::time::timeout(TEST_TIMEOUT, deliver(&api.cluster.sealing, &name, hook, &notice)).await;
    delivered
        .unwrap_or_else(timed_out)
        .map_err(|why| ApiError::conflict(format!("the webhook {name} does not work: {why}")))?;
    // A test must also work without a leader.
    if hook.trouble.is_some() && api.leadership.borrow().leader.is_some() {
        api.cluster.propose(key, command::NoteDelivery { name, upto: 0, trouble: None }).await?;
    }
    Ok(Json(()))
}

fn place(name: &str) -> SecretPlace {
    SecretPlace::Webhook { name: name.to_owned() }
}
