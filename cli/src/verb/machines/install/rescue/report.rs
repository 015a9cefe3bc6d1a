//! What a rescue says before it begins, and when it has ended.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_api::call;
use pontoon_model::MemoryBytes;
use pontoon_model::operations::rescue::{Inventory, Part, Room};
use serde::Serialize;

use super::Candidate;
use super::dns::DnsChanges;
use crate::client::Client;
use crate::output::{self, age, counted, exactly, table};
use crate::progress::size;

pub(super) fn list(sentences: &[String]) -> String {
    sentences.iter().map(|sentence| format!("\n  - {}", output::one_line(sentence))).collect()
}

pub(super) fn preview(inventory: &Inventory, rooms: &[Room]) -> String {
    let Inventory { cluster, stored_at, accounts, certificates, parts, notes, .. } = inventory;
    let row = |part: &Part| {
        let data = part.data_at.map_or_else(|| "-".to_owned(), |at| format!("{} ago", age(at.0)));
        [part.name.to_string(), part.kind.clone(), data, size(part.disk.0), part.memory.to_string()]
    };
    let offered = |of: fn(&Room) -> MemoryBytes| size(rooms.iter().map(of).sum::<MemoryBytes>().0);
    format!(
        "The target has the cluster {cluster} as of {} ago, with {} and {}.\n\n{}\n\nThat needs {} of memory and at least {} of disk \
         space. The machines offer {} and {}.{}",
        age(stored_at.0),
        counted(*accounts as u64, "account"),
        counted(*certificates as u64, "certificate"),
        table(["NAME", "KIND", "DATA AS OF", "SIZE", "MEMORY"], parts.iter().map(row)),
        size(inventory.memory().0),
        size(inventory.disk().0),
        offered(|room| room.memory),
        offered(|room| room.disk),
        list(notes),
    )
}

#[derive(Serialize)]
pub(super) struct Outcome<'a> {
    inventory: &'a Inventory,
    context: String,
    seconds: u64,
    base_domain: String,
    #[serde(flatten)]
    dns: DnsChanges,
}

impl<'a> Outcome<'a> {
    pub(super) async fn gather(
        client: &Client,
        machines: &[Candidate],
        inventory: &'a Inventory,
        context: String,
        took: Duration,
    ) -> anyhow::Result<Self> {
        let balancers = client.send(call::list_balancers()).await?;
        let mut addresses = BTreeSet::new();
        for Candidate { remote, machine } in machines {
            if balancers.iter().any(|one| one.name.as_str() == machine.name.as_str() && !one.dials_out()) {
                addresses.extend(remote.dialled_ip().await);
            }
        }
        let dns = DnsChanges::find(client, &inventory.host_names, addresses).await?;
        let base_domain = client.send(call::show_status()).await?.base_domain;
        Ok(Self { inventory, context, seconds: took.as_secs(), base_domain, dns })
    }

    pub(super) fn text(&self, is_rehearsal: bool, has_succeeded: bool) -> String {
        let Self { inventory: Inventory { cluster, parts, gaps, .. }, context, base_domain, .. } = self;
        let names = Vec::from_iter(parts.iter().map(|part| part.name.as_str())).join(", ");
        let took = exactly(Duration::from_secs(self.seconds));
        let what = match has_succeeded && gaps.is_empty() {
            true => format!(
                "The cluster {cluster} is back after {took}, with {}.",
                if names.is_empty() { "no apps" } else { &names }
            ),
            false => format!("The cluster {cluster} is only partly back after {took}."),
        };
        let next = match is_rehearsal {
            true => format!(
                "This was a rehearsal: nothing was written to the target, and the apps do not reach the internet. Look at it with `pontoon \
                 status --context {context}`, then delete its machines, since they have a copy of all data."
            ),
            false => format!(
                "You are logged in as context {context}; earlier tokens and passwords work, too.\n\n{}",
                self.dns.text(base_domain)
            ),
        };
        let rest = match gaps.is_empty() {
            true => String::new(),
            false => format!("\n\nThis was missing when the rescue began:{}\n", list(gaps)),
        };
        format!("{what} Apps are served at http://APP.{base_domain}/.{rest}\n{next}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rescue_with_gaps_is_partial_although_all_apps_run() {
        let inventory = serde_json::json!({
            "cluster": "home", "stored_at": 0, "accounts": 0, "certificates": 0, "host_names": [], "parts": [],
            "gaps": ["blog gets older data; do this"], "notes": [],
        });
        let outcome = Outcome {
            inventory: &serde_json::from_value(inventory).unwrap(),
            context: "home".into(),
            seconds: 1,
            base_domain: "apps.test".into(),
            dns: DnsChanges::default(),
        };
        let text = outcome.text(false, true);
        assert!(text.contains("only partly back") && text.contains("- blog gets older data; do this"), "{text}");
    }
}
