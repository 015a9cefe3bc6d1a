//! The DNS records that must change after a rescue.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use pontoon_api::call;
use pontoon_api::traffic::dns::{BaseDomain, DnsRecord, RecordKind};
use serde::Serialize;
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

use crate::client::Client;
use crate::output::dns_records;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
const LOOKUPS_AT_ONCE: usize = 16;
/// For the leader to add the last balancer to the zone. One behind NAT never becomes a name server.
const ZONE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_secs(1);

type Addresses = BTreeSet<IpAddr>;

#[derive(Default, Serialize)]
pub(super) struct DnsChanges {
    /// Of the balancers, as SSH has dialled them.
    addresses: Addresses,
    /// The names that do not lead to those yet.
    #[serde(rename = "dns_changes")]
    names: Vec<String>,
    /// The records for the parent zone, if the balancers are name servers and it does not lead to all of them yet.
    delegation: Option<Vec<DnsRecord>>,
}

impl DnsChanges {
    pub(super) async fn find(client: &Client, names: &BTreeSet<String>, addresses: Addresses) -> anyhow::Result<Self> {
        let base = base_domain(client, addresses.len()).await?;
        let of_zone = match base.name_servers {
            true => Some(resolve(&format!("*.{}", base.name)).await),
            false => None,
        };
        let lookups = stream::iter(names).map(async |name| (name.clone(), resolve(name).await));
        let resolved = lookups.buffered(LOOKUPS_AT_ONCE).collect().await;
        Ok(Self::new(base, of_zone.as_ref(), resolved, addresses))
    }

    /// `of_zone` is where the names below the base domain lead now, if it has name servers.
    fn new(
        base: BaseDomain,
        of_zone: Option<&Addresses>,
        resolved: Vec<(String, Addresses)>,
        addresses: Addresses,
    ) -> Self {
        let must_change = |(name, found): &(String, Addresses)| {
            let leads_here = !found.is_empty() && found.is_subset(&addresses);
            // The system's resolver does not show CNAMEs. An apex cannot be one.
            let is_alias = of_zone == Some(found) && name.matches('.').count() > 1;
            !leads_here && !is_alias
        };
        let names = resolved.into_iter().filter(must_change).map(|(name, _)| name).collect();
        let is_delegated = base.faults.is_empty() && base.notes.is_empty();
        Self { addresses, names, delegation: (base.name_servers && !is_delegated).then_some(base.records) }
    }

    pub(super) fn text(&self, base_domain: &str) -> String {
        let parts = Vec::from_iter([self.of_delegation(base_domain), self.of_names()].into_iter().flatten());
        if parts.is_empty() { "No DNS record needs to change.".to_owned() } else { parts.join("\n\n") }
    }

    fn of_delegation(&self, base_domain: &str) -> Option<String> {
        let delegation = self.delegation.as_ref()?;
        if delegation.is_empty() {
            return Some(format!("No balancer is a name server of {base_domain} yet; `pontoon domain base` says why."));
        }
        Some(format!(
            "Replace the NS records of {base_domain}, and the addresses of its name servers, with these:\n\n{}\n\n\
             `pontoon domain base` checks them. Domains that are a CNAME to a name below it need no change; \
             `pontoon domain check NAME` confirms that.",
            dns_records(delegation)
        ))
    }

    fn of_names(&self) -> Option<String> {
        if self.names.is_empty() {
            return None;
        }
        if self.addresses.is_empty() {
            let names = self.names.join(", ");
            return Some(format!("Point these names to the addresses in `pontoon balancer list`: {names}"));
        }
        let all = self.names.iter().flat_map(|name| self.addresses.iter().map(|ip| DnsRecord::address(name, *ip)));
        Some(format!("Replace the A and AAAA records of these names:\n\n{}", dns_records(&Vec::from_iter(all))))
    }
}

async fn base_domain(client: &Client, balancers: usize) -> anyhow::Result<BaseDomain> {
    let started = Instant::now();
    loop {
        let is_last_try = started.elapsed() > ZONE_TIMEOUT;
        let base = client.send(call::show_base_domain()).await?;
        let servers = base.records.iter().filter(|record| record.kind == RecordKind::Ns).count();
        if !base.name_servers || servers >= balancers.max(1) || is_last_try {
            return Ok(base);
        }
        sleep(POLL).await;
    }
}

/// Empty if the lookup fails.
async fn resolve(name: &str) -> Addresses {
    let found = timeout(LOOKUP_TIMEOUT, lookup_host((name.replace('*', "any"), 0))).await;
    found.into_iter().flatten().flatten().map(|address| address.ip()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_name_servers_the_delegation_changes_and_aliases_do_not() {
        let (old, new) = (IpAddr::from([192, 0, 2, 1]), IpAddr::from([192, 0, 2, 2]));
        let (zone, server) = ("apps.example.org", "b.ns.apps.example.org");
        let base = BaseDomain {
            name: zone.into(),
            name_servers: true,
            records: vec![DnsRecord { name: zone.into(), kind: RecordKind::Ns, value: server.into() }],
            faults: vec!["it leads elsewhere".into()],
            cloudflare: Vec::new(),
            notes: Vec::new(),
        };
        let resolved = vec![
            ("alias.example.org".into(), [].into()),
            ("direct.example.org".into(), [old].into()),
            ("done.example.org".into(), [new].into()),
            ("example.org".into(), [].into()),
        ];
        let changes = DnsChanges::new(base.clone(), Some(&[].into()), resolved, [new].into());
        assert_eq!(changes.names, ["direct.example.org", "example.org"]);

        let text = |base| DnsChanges::new(base, Some(&[].into()), Vec::new(), [new].into()).text(zone);
        assert!(text(base.clone()).contains(server));
        assert_eq!(text(BaseDomain { faults: Vec::new(), ..base }), "No DNS record needs to change.");
    }
}
