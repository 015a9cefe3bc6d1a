//! The balancers as the name servers of the base domain (docs/decisions/0057). The leader tells them each other's addresses, and checks
//! the [`delegation`].

mod delegation;
pub(crate) mod query;

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::traffic::dns::{BaseDomain, SetNameServers};
use pontoon_core::command::{NoteZone, ServeZone};
use pontoon_kit::next_tick;
use pontoon_model::Zone;
use tokio::time::Instant;

pub(super) use self::delegation::is_apex;
use super::records;
use crate::leader::{LeaderTask, Term};
use crate::machines::balancers;
use crate::rest::change::Applied;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Json, Key, Snapshot};
use crate::rest::{Api, Cluster};

const ADDRESSES_EVERY: Duration = Duration::from_secs(2);
/// Between two checks of the delegation: while something is wrong, and otherwise.
const RECHECK_AFTER: Duration = Duration::from_secs(15);
const CHECK_EVERY: Duration = Duration::from_secs(60);

pub(crate) async fn show(Context(api): Context<Api>, Snapshot(state): Snapshot) -> Json<BaseDomain> {
    let (name, cloudflare) = (state.settings().base_domain.clone(), state.cloudflare_tokens().into_keys().collect());
    let Some(mut zone) = state.edge().zone().map(|zone| Zone::clone(zone)) else {
        let records = records::of_host(&state, &records::dialable(&api).await, &format!("*.{name}"), None);
        return Json(BaseDomain {
            name,
            name_servers: false,
            records,
            cloudflare,
            faults: Vec::new(),
            notes: Vec::new(),
        });
    };
    if zone.balancers.is_empty() {
        // It has just been turned on.
        zone.balancers = records::balancers(&state, &records::dialable(&api).await);
    }
    let found = delegation::check(&zone, &balancers::sessions(&api).await).await;
    let homes = zone.balancers.iter().filter(|(_, balancer)| !balancer.is_name_server).map(|(name, balancer)| {
        format!("{name} cannot be dialled, so it is no name server; it gets visitors if its router forwards ports {} and 443", balancer.port)
    });
    let notes = found.notes.into_iter().chain(homes).collect();
    Json(BaseDomain {
        name,
        name_servers: true,
        records: records::of_zone(&zone),
        cloudflare,
        faults: found.faults,
        notes,
    })
}

pub(crate) async fn set(
    Context(cluster): Context<Cluster>,
    key: Key,
    Json(SetNameServers { on }): Json<SetNameServers>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, ServeZone { is_on: on }).await
}

pub(super) struct ZoneKeeper(pub(super) Api);

impl LeaderTask for ZoneKeeper {
    const NAME: &'static str = "keeping the zone";

    async fn lead(&mut self, _: &Term) {
        let (api, mut dialable, mut checked) = (&self.0, BTreeMap::new(), None::<(Instant, String)>);
        loop {
            next_tick(ADDRESSES_EVERY).await;
            let state = api.cluster.feed.snapshot();
            let Some(known) = state.edge().zone() else {
                checked = None;
                continue;
            };
            // While nobody reaches a balancer, its last result stays.
            for (name, balancer) in known.balancers.iter().filter(|(_, balancer)| !balancer.is_name_server) {
                dialable.entry(name.to_string()).or_insert(balancer.is_name_server);
            }
            dialable.extend(records::dialable(api).await);
            let mut zone = Zone { balancers: records::balancers(&state, &dialable), ..Zone::clone(known) };
            let pause = if zone.faults.is_empty() { CHECK_EVERY } else { RECHECK_AFTER };
            // New addresses do not wait for a check.
            if zone.balancers != known.balancers {
                checked = None;
            } else if checked.as_ref().is_none_or(|(at, name)| at.elapsed() > pause || *name != zone.name) {
                let found = delegation::check(&zone, &balancers::sessions(api).await).await;
                zone.delegation = Some(found.leads_to).filter(|all| !all.is_empty()).unwrap_or(zone.delegation);
                (zone.faults, checked) = (found.faults, Some((Instant::now(), zone.name.clone())));
            }
            if zone != **known
                && let Err(error) = api.cluster.proposer.propose(NoteZone { zone }.into()).await
            {
                tracing::debug!(%error, "could not record the zone");
                checked = None;
            }
        }
    }
}
