//! The names whose records at Cloudflare follow the balancers.

use std::collections::BTreeSet;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::traffic::dns::SetCloudflare;
use pontoon_core::{State, command};
use pontoon_kit::network::is_public;
use pontoon_model::{Domain, InvalidDomain, SecretPlace};

use super::cloudflare::{self, Cloudflare};
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::{Api, Cluster};
use crate::traffic::records;

/// The token is kept only once it has changed the records. The leader then leaves out the balancers that are down.
pub(crate) async fn set(
    Context(api): Context<Api>,
    key: Key,
    Path(name): Path<String>,
    Snapshot(state): Snapshot,
    Json(SetCloudflare { token }): Json<SetCloudflare>,
) -> ApiResult<Applied<Changed>> {
    let (name, token) = (host_name(&name)?, token.trim());
    if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(ApiError::invalid(
            "that is no API token of Cloudflare; create one from the template \"Edit zone DNS\"",
        ));
    }
    let (cluster, dialable) = (&api.cluster, records::dialable(&api).await);
    let addresses = BTreeSet::from_iter(records::addresses(&state, &dialable).into_iter().filter(|ip| is_public(*ip)));
    if addresses.is_empty() || state.is_rehearsal() {
        return Err(ApiError::conflict("no balancer has a public address for visitors; see `pontoon balancer list`"));
    }
    let place = SecretPlace::Cloudflare { name: name.clone() };
    let command = |state: &State| {
        let token = Some(cluster.sealing.seal(state.trust(), &place, token)?);
        Ok(command::SetCloudflare { name: name.clone(), token })
    };
    let setting = async { Cloudflare::new(cloudflare::URL, token.to_owned())?.set(&name, &addresses).await };
    let removed =
        setting.await.map_err(|why| ApiError::conflict(format!("the records of {name} were not set: {why}")))?;
    let stored = cluster.propose_sealed(key, command).await;
    let mut applied: Applied<Changed> =
        stored.map_err(|error| error.within("the records were set, but will not follow the balancers"))?.into();
    applied.body.notes.extend(removed.iter().map(|ip| format!("{name} no longer points to {ip}")));
    Ok(applied)
}

pub(crate) async fn end(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(name): Path<String>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::SetCloudflare { name: host_name(&name)?, token: None }).await
}

fn host_name(text: &str) -> ApiResult<String> {
    let domain: Domain = text.parse().map_err(|error: InvalidDomain| ApiError::invalid(error.to_string()))?;
    Ok(domain.host().to_owned())
}
