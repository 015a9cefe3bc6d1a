//! What is kept of each minute and hour.

use std::collections::BTreeMap;

use pontoon_model::{AppName, CollectMap, CpuMillis, HostName, MemoryBytes};
use pontoon_proto::RequestCounts;
use serde::{Deserialize, Serialize};

/// A minute or an hour of the whole cluster. A line of JSON in a file.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Slot {
    /// Its number since 1970 in the cluster's time.
    pub(super) at: u64,
    pub(super) apps: BTreeMap<AppName, AppPoint>,
    pub(super) hosts: BTreeMap<HostName, HostPoint>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AppPoint {
    pub(crate) counts: RequestCounts,
    /// Of all its servos together, on average.
    pub(crate) cpu: CpuMillis,
    pub(super) memory: MemoryBytes,
    /// The most at any time.
    pub(super) servos: u32,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct HostPoint {
    /// On average.
    pub(super) cpu: CpuMillis,
    pub(super) memory: MemoryBytes,
    /// The least at any time.
    pub(super) disk_free: MemoryBytes,
}

/// Something that several minutes or hours can be summed up to.
pub(crate) trait Point: Copy {
    /// `all` is not empty.
    fn sum_up(all: &[Self]) -> Self;
}

fn mean(values: impl ExactSizeIterator<Item = u64>) -> u64 {
    let count = values.len().max(1) as u64;
    values.sum::<u64>() / count
}

fn mean_cpu(values: impl ExactSizeIterator<Item = CpuMillis>) -> CpuMillis {
    CpuMillis(mean(values.map(|cpu| cpu.0.into())) as u32)
}

impl Point for AppPoint {
    fn sum_up(all: &[Self]) -> Self {
        let mut counts = RequestCounts::default();
        all.iter().for_each(|point| counts.add(&point.counts));
        Self {
            counts,
            cpu: mean_cpu(all.iter().map(|point| point.cpu)),
            memory: MemoryBytes(mean(all.iter().map(|point| point.memory.0))),
            servos: all.iter().map(|point| point.servos).max().unwrap_or_default(),
        }
    }
}

impl Point for HostPoint {
    fn sum_up(all: &[Self]) -> Self {
        Self {
            cpu: mean_cpu(all.iter().map(|point| point.cpu)),
            memory: MemoryBytes(mean(all.iter().map(|point| point.memory.0))),
            disk_free: all.iter().map(|point| point.disk_free).min().unwrap_or_default(),
        }
    }
}

impl Slot {
    /// Sums up slots as one with the number `at`.
    pub(super) fn sum_up(at: u64, slots: &[Self]) -> Self {
        fn of_all<'a, K: Ord + Clone + 'a, P: Point + 'a>(
            maps: impl Iterator<Item = &'a BTreeMap<K, P>>,
        ) -> BTreeMap<K, P> {
            let mut points: BTreeMap<K, Vec<P>> = BTreeMap::new();
            for (key, point) in maps.flatten() {
                points.entry(key.clone()).or_default().push(*point);
            }
            points.into_iter().map(|(key, points)| (key, P::sum_up(&points))).collect_map()
        }
        Self {
            at,
            apps: of_all(slots.iter().map(|slot| &slot.apps)),
            hosts: of_all(slots.iter().map(|slot| &slot.hosts)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_has_the_sum_of_requests_and_the_mean_of_what_was_used() {
        let minute = |at, requests, cpu, servos| {
            let counts = RequestCounts { requests, ..RequestCounts::default() };
            let point = AppPoint { counts, cpu: CpuMillis(cpu), memory: MemoryBytes(10), servos };
            let host = HostPoint { cpu: CpuMillis(cpu), memory: MemoryBytes(4), disk_free: MemoryBytes(at) };
            let (app, host) = (("shop".parse().unwrap(), point), ("a".parse().unwrap(), host));
            Slot { at, apps: [app].into(), hosts: [host].into() }
        };
        let hour = Slot::sum_up(2, &[minute(120, 5, 100, 1), minute(125, 7, 300, 3)]);
        let (shop, a) = (hour.apps.values().next().unwrap(), hour.hosts.values().next().unwrap());
        assert_eq!(
            (shop.counts.requests, shop.cpu, shop.memory, shop.servos),
            (12, CpuMillis(200), MemoryBytes(10), 3)
        );
        assert_eq!((a.cpu, a.disk_free), (CpuMillis(200), MemoryBytes(120)));
    }
}
