//! Connected repositories (decision 0044). The leader compares each with the last commits that it has tried, regularly and when a
//! webhook arrives. A webhook only says when to look, so its order, number and content do not matter.

mod address;
mod attempt;
mod branch;
mod checkout;
mod compose;
pub(crate) mod connect;
pub(crate) mod events;
mod forge;
pub(crate) mod handlers;
mod lfs;
mod previews;
pub(crate) mod problems;
mod push_event;
pub(crate) mod push_webhook;
mod referred;
mod task;

use pontoon_model::{AppName, Secret, SecretPlace};

use crate::builds::download::Downloads;
use crate::builds::git::Repositories;
use crate::rest::error::ApiResult;
use crate::rest::{Api, Cluster};

/// What the handlers and the leader's task need.
#[derive(Clone)]
pub(crate) struct GitSync {
    pub(crate) api: Api,
    pub(crate) downloads: Downloads,
    pub(crate) repositories: Repositories,
}

fn open(cluster: &Cluster, app: &AppName, secret: &Secret) -> ApiResult<String> {
    Ok(cluster.sealing.open_one(&SecretPlace::Git { app: app.clone() }, secret)?)
}

fn seal(cluster: &Cluster, state: &pontoon_core::State, app: &AppName, text: &str) -> ApiResult<Secret> {
    Ok(cluster.sealing.seal(state.trust(), &SecretPlace::Git { app: app.clone() }, text)?)
}

/// For text that another machine has chosen, and that enters the state.
fn shortened(text: &str, characters: usize) -> String {
    text.trim().chars().map(|c| if c.is_control() && c != '\n' { ' ' } else { c }).take(characters).collect()
}
