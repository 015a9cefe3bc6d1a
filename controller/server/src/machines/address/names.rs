//! Finds other controllers by the host names that they advertise. One whose address has changed tells the others itself, but
//! cannot tell those behind NAT.

use std::sync::Arc;

use pontoon_consensus::Consensus;
use pontoon_kit::HostPort;
use pontoon_kit::address::{RESOLVE_INTERVAL, preferred};

/// Never returns.
pub(crate) async fn follow_names(consensus: Arc<Consensus>) {
    loop {
        let state = consensus.feed().snapshot();
        let others = state.controllers().filter(|row| row.id != consensus.id());
        let named: Vec<_> =
            others.filter_map(|row| Some((row.id, row.grpc, row.dns_name.as_ref()?.parse().ok()?))).collect();
        drop(state);
        for (id, known, host) in named {
            match (HostPort { host, port: known.port() }).lookup().await {
                Ok(found) => {
                    if let Some(ip) = preferred(found.iter().map(|address| address.ip()), known.ip()) {
                        consensus.peers().note_resolved(id, (ip, known.port()).into());
                    }
                }
                Err(error) => tracing::debug!(%error, "a controller keeps its last address"),
            }
        }
        tokio::time::sleep(RESOLVE_INTERVAL).await;
    }
}
