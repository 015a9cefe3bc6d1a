//! What containers use, as Docker counts it.

use std::time::Duration;

use bollard::models::{ContainerMemoryStats, ContainerStatsResponse, ContainerSummary};
use bollard::query_parameters::{ListContainersOptionsBuilder, StatsOptionsBuilder};
use futures_util::StreamExt;
use pontoon_model::{MemoryBytes, ServoId};

use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::containers::labels;
use crate::runtime::docker::engine::unreachable;
use crate::runtime::docker::images::base_image::RunImages;
use crate::runtime::{RuntimeError, Used};

impl DockerRuntime {
    /// The memory used by running containers without the label of a Pontoon cluster.
    pub(in crate::runtime::docker) async fn used_by_others(&self) -> Result<MemoryBytes, RuntimeError> {
        let options = ListContainersOptionsBuilder::default().all(false).build();
        let containers = self.engine.list_containers(Some(options)).await.map_err(unreachable)?;
        let mut sum = MemoryBytes::default();
        for container in containers {
            let ours = container.labels.as_ref().is_some_and(|found| found.contains_key(labels::CLUSTER));
            let Some(id) = container.id.filter(|_| !ours) else { continue };
            let memory = self.stats(&id).await.and_then(|stats| stats.memory_stats);
            sum = sum + memory.as_ref().map(used).unwrap_or_default();
        }
        Ok(sum)
    }

    async fn stats(&self, container: &str) -> Option<ContainerStatsResponse> {
        let once = StatsOptionsBuilder::default().stream(false).one_shot(true).build();
        self.engine.stats(container, Some(once)).next().await?.ok()
    }

    /// The running servos; with `size`, Docker measures what they have written, which takes time.
    async fn running_servos(&self, size: bool) -> Vec<ContainerSummary> {
        let options = ListContainersOptionsBuilder::default().filters(&self.servo_filter()).size(size).build();
        self.engine.list_containers(Some(options)).await.unwrap_or_default()
    }

    pub(in crate::runtime::docker) async fn written_by_servos(&self) -> Vec<(ServoId, MemoryBytes)> {
        let written = |container: ContainerSummary| {
            let bytes = container.size_rw.and_then(|bytes| u64::try_from(bytes).ok())?;
            Some((labels::servo(&container.labels?)?, MemoryBytes(bytes)))
        };
        self.running_servos(true).await.into_iter().filter_map(written).collect()
    }

    pub(in crate::runtime::docker) async fn used_by_servos(&self) -> Vec<Used> {
        let containers = self.running_servos(false).await;
        let mut found = Vec::with_capacity(containers.len());
        let mut run_images = RunImages::new(&self.engine);
        for container in containers {
            let (Some(id), Some(servo)) = (&container.id, container.labels.as_ref().and_then(labels::servo)) else {
                continue;
            };
            if let Some(stats) = self.stats(id).await {
                let base_image = run_images.age_in(&container).await;
                found.push(Used { base_image, ..of_servo(servo, &stats) });
            }
        }
        found
    }
}

fn of_servo(servo: ServoId, stats: &ContainerStatsResponse) -> Used {
    let cpu = stats.cpu_stats.as_ref().and_then(|cpu| cpu.cpu_usage.as_ref()?.total_usage);
    let networks = stats.networks.as_ref().map(|networks| networks.values());
    Used {
        servo,
        cpu: Duration::from_nanos(cpu.unwrap_or_default()),
        memory: stats.memory_stats.as_ref().map(used).unwrap_or_default(),
        received: networks.clone().map(|all| all.filter_map(|network| network.rx_bytes).sum()),
        sent: networks.map(|all| all.filter_map(|network| network.tx_bytes).sum()),
        base_image: None,
    }
}

/// The memory of a container without its file cache, which the kernel frees when others need memory.
fn used(memory: &ContainerMemoryStats) -> MemoryBytes {
    let stat = |name: &str| memory.stats.as_ref().and_then(|stats| stats.get(name)).copied();
    // Include nested cgroups: cgroup v1 has separate fields `total_…` for this, cgroup v2 always includes them.
    let files = |name: &str| stat(&format!("total_{name}")).or_else(|| stat(name)).unwrap_or(0);
    let usage = memory.usage.unwrap_or(0);
    MemoryBytes(usage.saturating_sub(files("active_file") + files("inactive_file")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_file_cache_does_not_count_as_used_memory() {
        for (stats, expected) in [
            (
                json!({ "usage": 100, "stats": { "active_file": 1, "total_active_file": 30, "total_inactive_file": 50 } }),
                20,
            ),
            (json!({ "usage": 100, "stats": { "active_file": 30, "inactive_file": 50, "file": 85, "shmem": 5 } }), 20),
            (json!({ "usage": 100 }), 100),
            (json!({}), 0),
        ] {
            let memory: ContainerMemoryStats = serde_json::from_value(stats.clone()).unwrap();
            assert_eq!(used(&memory), MemoryBytes(expected), "{stats}");
        }
    }

    #[test]
    fn the_counters_of_all_networks_are_added_up() {
        let stats = json!({
            "cpu_stats": { "cpu_usage": { "total_usage": 2_500_000_000u64 } },
            "memory_stats": { "usage": 100, "stats": { "inactive_file": 40 } },
            "networks": { "eth0": { "rx_bytes": 5, "tx_bytes": 1 }, "eth1": { "rx_bytes": 6, "tx_bytes": 2 } },
        });
        let found = of_servo(ServoId(1), &serde_json::from_value(stats).unwrap());
        assert_eq!((found.cpu.as_millis(), found.memory), (2_500, MemoryBytes(60)));
        assert_eq!((found.received, found.sent), (Some(11), Some(3)));
        // Without a network of its own.
        assert_eq!(of_servo(ServoId(1), &ContainerStatsResponse::default()).received, None);
    }
}
