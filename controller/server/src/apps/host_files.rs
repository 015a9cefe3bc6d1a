//! Asks hosts for the data that an app has outside volumes, where their reports, which are seconds old, will not do.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use futures_util::future::try_join_all;
use pontoon_core::State;
use pontoon_core::data::adoption;
use pontoon_model::{Adoption, App, HostName, HostState, ServoId, Written, WrittenOnHost};
use pontoon_proto::Transfer;
use tokio::time::timeout;

use crate::sessions::Tunnels;

/// For a host to search the containers of an app.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a request that goes on without the answer.
pub(crate) const SHORT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
#[error("host {host} does not say whether the app has files outside volumes ({cause})")]
pub(crate) struct NoAnswer {
    host: HostName,
    cause: io::Error,
}

/// With `copies`, the host first copies the data of the servos that run there.
pub(crate) async fn find(tunnels: &Tunnels, app: &App, host: &HostName, copies: bool) -> io::Result<WrittenOnHost> {
    let disposable = adoption::disposable(app).map(str::to_owned).collect();
    let answer = tunnels.open(host, Transfer::FindWritten { app: app.id, disposable, copies }).await?;
    Ok(serde_json::from_slice(&answer.into_bytes().map_ok(Vec::from).try_concat().await?)?)
}

/// The hosts that may have such data.
pub(crate) fn hosts(state: &State, app: &App) -> BTreeSet<HostName> {
    adoption::hosts_to_ask(state, app, &Adoption::automatic(app.name.clone()))
}

/// The same without those that are silent or lost.
pub(crate) fn hosts_that_are_up(state: &State, app: &App) -> BTreeSet<HostName> {
    let is_up = |host: &HostName| state.host(host).is_some_and(|host| host.state == HostState::Up);
    hosts(state, app).into_iter().filter(is_up).collect()
}

/// What is still in the containers on these hosts.
pub(crate) async fn in_servos(
    tunnels: &Tunnels,
    app: &App,
    hosts: BTreeSet<HostName>,
    limit: Duration,
) -> Result<BTreeMap<ServoId, Vec<Written>>, NoAnswer> {
    let ask = async |host: HostName| {
        let answer = timeout(limit, find(tunnels, app, &host, false)).await;
        answer.unwrap_or_else(|late| Err(late.into())).map_err(|cause| NoAnswer { host, cause })
    };
    let answers = try_join_all(hosts.into_iter().map(ask)).await?;
    Ok(answers.into_iter().flat_map(|found| found.in_servos).collect())
}

/// The data of its live servos.
pub(crate) async fn of_live_servos(tunnels: &Tunnels, state: &State, app: &App) -> Result<Vec<Written>, NoAnswer> {
    let found = in_servos(tunnels, app, hosts_that_are_up(state, app), SHORT_TIMEOUT).await?;
    let is_live = |id: &ServoId| state.servo(*id).is_some_and(|servo| servo.one_off.is_none() && state.is_live(servo));
    Ok(found.into_iter().filter(|(id, _)| is_live(id)).flat_map(|(_, places)| places).collect())
}
