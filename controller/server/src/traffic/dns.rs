//! `GET /v1/dns/{host}`: whether a host name leads to the balancers.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use axum::extract::State as Context;
use pontoon_api::traffic::dns::{DnsCheck, DnsRecord};
use pontoon_core::State;
use pontoon_kit::network::is_public;
use pontoon_model::Domain;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::records;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Path, Snapshot};

const TIMEOUT: Duration = Duration::from_secs(5);
/// Stands for all names of a wildcard.
const ANY_NAME: &str = "pontoon-check";

pub(crate) async fn check(
    Context(api): Context<Api>,
    caller: Caller,
    Path(host): Path<String>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<DnsCheck>> {
    let domain: Domain =
        host.parse().map_err(|error: pontoon_model::InvalidDomain| ApiError::invalid(error.to_string()))?;
    let host = domain.host().replacen('*', ANY_NAME, 1);
    let found = match timeout(TIMEOUT, lookup_host((host.as_str(), 80))).await {
        Ok(found) => found.map(|found| found.map(|address| address.ip().to_canonical()).collect()),
        Err(_) => Err(io::Error::other("the name server did not answer")),
    };
    let app = state.edge().domains().find(|row| row.domain.host() == domain.host()).map(|row| &row.app);
    let records = records::of_domain(&api, &state, domain.host(), app.filter(|app| caller.can_read(app))).await;
    Ok(Json(judge(domain.host(), found, balancers(&state), &records)))
}

/// The addresses that balancers listen on, and the public ones that they connect from.
fn balancers(state: &State) -> BTreeSet<IpAddr> {
    let listening = state.balancers().map(|row| row.listen.ip()).filter(|ip| !ip.is_unspecified());
    let sources = state.balancers().filter_map(|row| state.firewall().sources_of(&row.name));
    let sources = sources.flat_map(|row| row.addresses.iter().copied()).filter(|ip| is_public(*ip));
    listening.chain(sources).map(|ip| ip.to_canonical()).collect()
}

fn judge(
    host: &str,
    found: io::Result<BTreeSet<IpAddr>>,
    balancers: BTreeSet<IpAddr>,
    records: &[DnsRecord],
) -> DnsCheck {
    let list = |all: &BTreeSet<IpAddr>| all.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let step = match records {
        [] => "see `pontoon domain base`".to_owned(),
        _ => format!("it needs {}", Vec::from_iter(records.iter().map(|record| format!("`{record}`"))).join(", ")),
    };
    let addresses = match found {
        Ok(addresses) => addresses,
        Err(error) => {
            let text = format!("{host} has no address yet ({error}); {step}");
            return DnsCheck { addresses: BTreeSet::new(), balancers, leads_here: false, text };
        }
    };
    let others: BTreeSet<IpAddr> = addresses.difference(&balancers).copied().collect();
    let text = match others.is_empty() {
        true => format!("{host} points to the balancers: {}", list(&addresses)),
        false => format!(
            "{host} points to {}, which the cluster does not know as a balancer. That is right for a router or CDN \
             that forwards to one; otherwise {step}",
            list(&others)
        ),
    };
    DnsCheck { leads_here: others.is_empty(), addresses, balancers, text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_leads_to_balancers_elsewhere_or_nowhere() {
        let ips = |all: &[&str]| all.iter().map(|ip| ip.parse().unwrap()).collect::<BTreeSet<IpAddr>>();
        let judged = |found: io::Result<BTreeSet<IpAddr>>| {
            let record = DnsRecord::address("a.example", [192, 0, 2, 1].into());
            let check = judge("a.example", found, ips(&["192.0.2.1", "192.0.2.2"]), &[record]);
            (check.leads_here, check.text)
        };
        assert_eq!(judged(Ok(ips(&["192.0.2.2"]))), (true, "a.example points to the balancers: 192.0.2.2".into()));
        let (leads_here, text) = judged(Ok(ips(&["192.0.2.1", "198.51.100.7"])));
        assert!(
            !leads_here && text.contains("points to 198.51.100.7, which") && text.ends_with("`a.example A 192.0.2.1`")
        );
        let (leads_here, text) = judged(Err(io::Error::other("no such name")));
        assert!(!leads_here && text.contains("has no address yet (no such name)"), "{text}");
    }
}
