//! The newest report of what each host uses, from the agents that are connected to this controller: in memory only.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use pontoon_consensus::Peers;
use pontoon_model::{ControllerId, HostName, MemoryBytes, VolumesRow};
use pontoon_proto::{HostUsage, ReportedUsage, USAGE_EVERY, UsageReply};
use tokio::time::Instant;

use crate::peers::usage_all;

/// Clones share the reports.
#[derive(Debug, Clone, Default)]
pub struct UsageReports {
    hosts: Arc<Mutex<BTreeMap<HostName, (Instant, HostUsage)>>>,
}

impl UsageReports {
    pub(crate) fn record(&self, host: &HostName, usage: HostUsage) {
        let mut hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        hosts.insert(host.clone(), (Instant::now(), usage));
    }

    /// The reports that still say something.
    pub(crate) fn answer(&self) -> UsageReply {
        let mut hosts = self.hosts.lock().unwrap_or_else(PoisonError::into_inner);
        hosts.retain(|_, (at, _)| at.elapsed() < USAGE_EVERY * 3);
        let reported = |(host, (at, usage)): (&HostName, &(Instant, HostUsage))| ReportedUsage {
            host: host.clone(),
            heard_ms_ago: at.elapsed().as_millis() as u64,
            usage: usage.clone(),
        };
        UsageReply { hosts: hosts.iter().map(reported).collect() }
    }

    /// The newest reports of all hosts, whichever controller has them.
    pub(crate) async fn of_all(&self, own: ControllerId, peers: &Peers) -> Vec<ReportedUsage> {
        let mut newest: BTreeMap<HostName, ReportedUsage> = BTreeMap::new();
        let answers = usage_all(own, &peers.others()).await;
        for report in answers.into_iter().chain([self.answer()]).flat_map(|reply| reply.hosts) {
            if newest.get(&report.host).is_none_or(|known| known.heard_ms_ago > report.heard_ms_ago) {
                newest.insert(report.host.clone(), report);
            }
        }
        newest.into_values().collect()
    }
}

/// The disk space of a volume, as its host has reported it.
pub(crate) fn volume_size(reports: &[ReportedUsage], row: &VolumesRow, name: &str) -> Option<MemoryBytes> {
    reports.iter().find(|report| report.host == row.host)?.usage.volumes.get(&row.folder(name)?).copied()
}
