//! What one project would lose with each site. It names no app and no domain of another.

use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_core::State;
use pontoon_model::{AppName, ProjectName};

use super::{Failure, domains, gaps, gather, machines};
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
    let own: BTreeSet<AppName> = state.names_in(project).filter(|app| caller.can_read(app)).cloned().collect();
    let live = Vec::from_iter(own.iter().filter(|app| state.live_release(app).is_some()));
    if live.is_empty() {
        return Ok(Vec::new());
    }
    let hosts = live.iter().flat_map(|app| state.edge().domains_of(app)).map(|row| row.domain.host().to_owned());
    let hosts = hosts.chain([format!("*.{}", state.settings().base_domain)]).collect();
    let (reports, names) = tokio::join!(gather(api, &state), domains::resolve_names(hosts));
    let now = api.cluster.feed.now();
    on_worker(move || {
        let mut lines = Vec::new();
        for site in BTreeSet::from_iter(machines(&state, &reports).into_iter().map(|(site, _)| site)) {
            let failure = Failure { site, host: None, concerns: &|app| own.contains(app) };
            let found = gaps(&state, &reports, &names, &failure, now);
            if found.is_empty() {
                lines.push(format!("{site}: only the requests in flight are lost"));
            }
            lines.extend(found.iter().map(|gap| format!("{site}: {}", gap.message)));
        }
        lines.extend(names.unchecked(&state).iter().map(|why| format!("not examined: {why}")));
        Ok(lines)
    })
    .await
}
