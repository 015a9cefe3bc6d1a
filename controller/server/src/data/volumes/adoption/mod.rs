//! Data that apps have written outside their volumes (decision 0072). The core decides; this asks hosts and moves files.

mod attempt;
pub(crate) mod checks;
pub(crate) mod guards;
pub(crate) mod problems;

use std::collections::BTreeMap;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::data::volumes::Adopt;
use pontoon_core::level;
use pontoon_model::{Adoption, AppName, HostName, VolumeAction, WrittenOnHost};

use super::owner::Owner;
use super::{Copier, task};
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Json, Key, Path};

type Listings = BTreeMap<HostName, WrittenOnHost>;

pub(crate) async fn adopt(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Owner(owner): Owner,
    Path(app): Path<AppName>,
    Json(Adopt { prefer }): Json<Adopt>,
) -> ApiResult<Applied<Changed>> {
    cluster.require_level(level::ADOPTION, "adopting files").await?;
    let adoption = Adoption { app, to: None, takes_undecided: true, prefer };
    task::start(&cluster, &caller, key, owner, VolumeAction::Adopt(adoption)).await
}
