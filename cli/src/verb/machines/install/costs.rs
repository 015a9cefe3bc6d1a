//! Says beforehand what second copies will cost, once a machine brings another site.

use std::collections::BTreeSet;

use pontoon_api::call;
use pontoon_api::data::protection::{MissingCopy, SecondCopies, cost_of_a_write};
use pontoon_model::{Failover, MemoryBytes, SiteName};

use crate::client::Client;
use crate::output;

/// `round_trip_ms` is that from the new machine to a controller.
pub(super) async fn announce(client: &Client, site: &SiteName, round_trip_ms: Option<u32>) -> anyhow::Result<()> {
    let copies = match client.send(call::show_second_copies()).await {
        // The previous version makes none.
        Err(error) if error.is_not_found() => return Ok(()),
        copies => copies?,
    };
    let sites = BTreeSet::from_iter(client.send(call::list_hosts()).await?.into_iter().map(|host| host.site));
    if !sites.is_empty() && !sites.contains(site) {
        describe(&copies, sites.len() + 1, round_trip_ms).inspect(|text| output::note(text));
    }
    Ok(())
}

fn describe(copies: &SecondCopies, sites: usize, round_trip_ms: Option<u32>) -> Option<String> {
    if copies.failover == Some(Failover::Auto) || (!copies.enabled && copies.missing.is_empty()) {
        return None;
    }
    let (when, are_replicas) = match sites {
        2 => ("Existing data follows in ten minutes, or at once with a third site:", true),
        _ => ("Existing data follows one app at a time:", false),
    };
    let line = |missing: &MissingCopy| match are_replicas {
        true => format!("\n  {}", MissingCopy { memory: MemoryBytes(0), restarts: true, ..missing.clone() }),
        false => format!("\n  {missing}"),
    };
    let existing = String::from_iter(copies.missing.iter().map(line));
    let existing = if existing.is_empty() { existing } else { format!(" {when}{existing}") };
    Some(format!(
        "With {sites} sites, all data gets a second copy in another one, and {}.{existing}\n\
         `pontoon protect APP --off` or `pontoon protect --cluster --off` turns that off.",
        cost_of_a_write(round_trip_ms)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_third_site_names_memory_disk_and_time_and_later_ones_change_nothing() {
        let missing = |app: &str, memory, restarts| MissingCopy {
            app: app.parse().unwrap(),
            memory: MemoryBytes::mib(memory),
            disk: Some(MemoryBytes::mib(40)),
            restarts,
        };
        let missing = vec![missing("shop", 0, true), missing("shop-db", 256, false)];
        let copies = SecondCopies { enabled: true, missing, ..SecondCopies::default() };
        let third = describe(&copies, 3, Some(12)).unwrap();
        let lines = ["shop: 40M of disk space; it restarts once\n", "shop-db: 256M of memory and 40M of disk space\n"];
        assert!(third.contains("about 12 ms") && lines.iter().all(|line| third.contains(line)), "{third}");
        assert!(describe(&copies, 2, None).unwrap().contains("shop-db: 40M of disk space; it restarts once"));
        assert_eq!(describe(&SecondCopies { failover: Some(Failover::Auto), ..copies }, 4, None), None);
    }
}
