//! Data that apps have written outside their volumes (decision 0072). The core decides; this asks hosts and moves files.

mod attempt;
pub(crate) mod checks;
pub(crate) mod guards;
pub(crate) mod problems;

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use axum::extract::State as Context;
use futures_util::TryStreamExt as _;
use pontoon_api::Changed;
use pontoon_api::data::volumes::Adopt;
use pontoon_core::data::adoption;
use pontoon_core::level;
use pontoon_model::{Adoption, App, AppName, HostName, VolumeAction, WrittenOnHost};
use pontoon_proto::Transfer;

use super::owner::Owner;
use super::{Copier, task};
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Json, Key, Path};

/// For a host to search the containers of an app.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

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

impl Copier {
    /// With `copies`, the host first copies the data of the servos that run there.
    async fn find_written(&self, app: &App, host: &HostName, copies: bool) -> io::Result<WrittenOnHost> {
        let disposable = adoption::disposable(app).map(str::to_owned).collect();
        let answer = self.tunnels.open(host, Transfer::FindWritten { app: app.id, disposable, copies }).await?;
        Ok(serde_json::from_slice(&answer.into_bytes().map_ok(Vec::from).try_concat().await?)?)
    }
}
