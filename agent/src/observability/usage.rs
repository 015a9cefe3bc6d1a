//! Measures what the host and its servos use.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::sys::statvfs::statvfs;
use pontoon_model::{CollectMap, CpuMillis, MemoryBytes, Pressure, ServoId};
use pontoon_proto::{HostUsage, ServoUsage, TagCheck, USAGE_EVERY};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::observer::Observations;
use crate::data::replication::Lag;
use crate::data::volumes::Sizes;
use crate::host::machine::{self, Machine};
use crate::runtime::set_aside::Shelf;
use crate::runtime::{Runtime, Used};

/// Between two reports for new observations, so that many servos that start share one.
const LEAST_PAUSE: Duration = Duration::from_millis(100);

/// Measures every ten seconds and sends the result. New observations are sent at once, since a deploy waits for them.
pub(crate) struct Meter {
    pub(crate) runtime: Arc<dyn Runtime>,
    /// A folder on each disk that servos and builds write to.
    pub(crate) disks: Vec<PathBuf>,
    pub(crate) volumes: watch::Receiver<Sizes>,
    pub(crate) lag: watch::Receiver<Lag>,
    pub(crate) tag_checks: watch::Receiver<Vec<TagCheck>>,
    pub(crate) observations: watch::Receiver<Observations>,
    pub(crate) shelf: Arc<Shelf>,
}

/// Counters at one time, which only grow.
struct Counters {
    at: Instant,
    servos: BTreeMap<ServoId, Used>,
}

impl Meter {
    pub(crate) async fn run(self, usage: watch::Sender<HostUsage>, shutdown: CancellationToken) {
        shutdown.run_until_cancelled(async { tokio::join!(self.measure(&usage), self.pass_on(&usage)) }).await;
    }

    async fn measure(&self, usage: &watch::Sender<HostUsage>) {
        let mut machine = Machine::new();
        // Begins the first interval.
        machine.cpu();
        // Only sent if there are observations before the first measurement.
        usage.send_if_modified(|usage| {
            *usage = self.of_host(&mut machine);
            false
        });
        let mut before = self.read().await;
        loop {
            tokio::time::sleep(USAGE_EVERY).await;
            let now = self.read().await;
            let mut measured = HostUsage {
                cpu: machine.cpu(),
                servos: servos(&before, &now),
                old_base_images: (now.servos.values())
                    .filter_map(|used| Some((used.servo, used.base_image?)))
                    .filter(|(_, age)| age.is_replaced || age.is_stale())
                    .collect(),
                ..self.of_host(&mut machine)
            };
            self.add_observations(&mut measured);
            usage.send_replace(measured);
            before = now;
        }
    }

    fn of_host(&self, machine: &mut Machine) -> HostUsage {
        let ((disk_free, disk_total), memory) = (fullest(&self.disks), machine.memory());
        HostUsage {
            cores: machine::cores(),
            memory: memory.total.saturating_sub(memory.available),
            memory_total: memory.total,
            disk_free,
            disk_total,
            pressure: pressure(),
            needs_reboot: needs_reboot(),
            volumes: self.volumes.borrow().clone(),
            lag: self.lag.borrow().clone(),
            tag_checks: self.tag_checks.borrow().clone(),
            ..HostUsage::default()
        }
    }

    async fn pass_on(&self, usage: &watch::Sender<HostUsage>) {
        let mut observations = self.observations.clone();
        while observations.changed().await.is_ok() {
            usage.send_modify(|usage| self.add_observations(usage));
            tokio::time::sleep(LEAST_PAUSE).await;
        }
    }

    fn add_observations(&self, usage: &mut HostUsage) {
        usage.observed = self.observations.borrow().clone();
        usage.set_aside = self.shelf.list();
    }

    async fn read(&self) -> Counters {
        // What the machine uses is known even if the runtime does not answer.
        let servos = tokio::time::timeout(USAGE_EVERY, self.runtime.usage()).await;
        let servos = servos.unwrap_or_default().into_iter().map(|used| (used.servo, used)).collect_map();
        Counters { at: Instant::now(), servos }
    }
}

/// A CPU time over `time` in thousandths of a core.
fn rate(cpu: Duration, time: Duration) -> CpuMillis {
    CpuMillis((cpu.as_secs_f64() * 1000.0 / time.as_secs_f64().max(0.001)).round() as u32)
}

/// Servos that were not there before have no rate yet, and come with the next report.
fn servos(before: &Counters, now: &Counters) -> Vec<ServoUsage> {
    let time = now.at - before.at;
    let per_second = |now: Option<u64>, before: Option<u64>| {
        Some((now?.saturating_sub(before?) as f64 / time.as_secs_f64().max(0.001)) as u64)
    };
    let used = |used: &Used| {
        let earlier = before.servos.get(&used.servo)?;
        Some(ServoUsage {
            servo: used.servo,
            cpu: rate(used.cpu.saturating_sub(earlier.cpu), time),
            memory: used.memory,
            received: per_second(used.received, earlier.received),
            sent: per_second(used.sent, earlier.sent),
        })
    };
    now.servos.values().filter_map(used).collect()
}

/// Debian's and Ubuntu's packages leave this file. The machine of `pontoon dev` is not ours to reboot.
fn needs_reboot() -> bool {
    let is_service = || fs::read_to_string("/proc/self/cgroup").is_ok_and(|group| group.contains("pontoon-agent"));
    fs::exists("/run/reboot-required").unwrap_or(false) && is_service()
}

fn pressure() -> Option<Pressure> {
    let of = |resource: &str| some_waited(&fs::read_to_string(format!("/proc/pressure/{resource}")).ok()?);
    Some(Pressure { cpu: of("cpu")?, memory: of("memory")?, io: of("io")? })
}

/// The percentage of `some avg10=1.23 avg60=…`: how much of the last ten seconds at least one program has waited.
fn some_waited(text: &str) -> Option<u8> {
    let figure = text.strip_prefix("some avg10=")?.split_whitespace().next()?;
    figure.parse::<f64>().ok().map(|percent| percent.round().clamp(0.0, 100.0) as u8)
}

/// Free and whole space of the disk with the least free part. sysinfo would list every mount, of which each
/// container adds some, and leave out NFS and tmpfs.
fn fullest(folders: &[PathBuf]) -> (MemoryBytes, MemoryBytes) {
    let disks = folders.iter().filter_map(|folder| statvfs(folder).ok()).filter(|disk| disk.blocks() > 0);
    let bytes = |blocks: u64, size: u64| MemoryBytes(blocks.saturating_mul(size));
    let sizes = disks
        .map(|disk| (bytes(disk.blocks_available(), disk.fragment_size()), bytes(disk.blocks(), disk.fragment_size())));
    let free_part = |(free, whole): &(MemoryBytes, MemoryBytes)| free.0 as f64 / whole.0 as f64;
    sizes.min_by(|one, other| free_part(one).total_cmp(&free_part(other))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pressure_is_that_of_the_last_ten_seconds() {
        let text =
            "some avg10=12.51 avg60=3.00 avg300=0.10 total=123\nfull avg10=9.99 avg60=0.00 avg300=0.00 total=4\n";
        assert_eq!((some_waited(text), some_waited("")), (Some(13), None));
    }

    #[test]
    fn rates_are_the_difference_of_two_measurements() {
        let used = |servo, cpu, received| Used {
            servo: ServoId(servo),
            cpu: Duration::from_secs(cpu),
            memory: MemoryBytes(7),
            received: Some(received),
            sent: None,
            base_image: None,
        };
        let counters = |at, servos: &[Used]| Counters {
            at,
            servos: servos.iter().map(|used| (used.servo, used.clone())).collect(),
        };
        let at = Instant::now();
        let before = counters(at, &[used(1, 5, 1000), used(2, 9, 0)]);
        // Servo 2 was started again, and 3 is new.
        let now = counters(at + Duration::from_secs(10), &[used(1, 10, 21_000), used(2, 1, 0), used(3, 1, 0)]);
        let found = servos(&before, &now);
        assert_eq!(found.len(), 2);
        assert_eq!((found[0].cpu, found[0].received, found[0].sent), (CpuMillis(500), Some(2_000), None));
        assert_eq!((found[1].cpu, found[1].memory), (CpuMillis(0), MemoryBytes(7)));
    }
}
