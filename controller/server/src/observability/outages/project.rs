//! The verdicts of one project. It names no app and no domain of another.

use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_core::State;
use pontoon_model::{AppName, ProjectName};

use super::verdict::Judge;
use super::{domains, gather, of_sites};
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::error::ApiResult;
use crate::rest::worker::on_worker;

/// In sentences; none if the caller can read no app of it that runs. `state` may be that of a dry run.
pub(crate) async fn site_loss(
    api: &Api,
    state: Arc<State>,
    caller: &Caller,
    project: &ProjectName,
) -> ApiResult<Vec<String>> {
    let live =
        Vec::from_iter(state.names_in(project).filter(|app| caller.can_read(app) && state.live_release(app).is_some()));
    if live.is_empty() {
        return Ok(Vec::new());
    }
    let subjects = BTreeSet::from_iter(live.iter().map(|app| state.data_owner(app).clone()));
    let hosts = live.iter().flat_map(|app| domains::names_of(&state, app)).collect();
    let readable = state.apps().map(|app| &app.name).filter(|app| caller.can_read(app));
    let visible = BTreeSet::<AppName>::from_iter(readable.flat_map(|app| [app, state.data_owner(app)]).cloned());
    let (reports, names) = tokio::join!(gather(api, &state), domains::resolve(hosts));
    let now = api.cluster.feed.now();
    on_worker(move || {
        let outages = of_sites(&state, &reports, &names, now);
        let judge = Judge::new(&state, &outages, &names, &|app| visible.contains(app));
        Ok(subjects.iter().map(|subject| judge.verdict(subject).to_string()).collect())
    })
    .await
}
