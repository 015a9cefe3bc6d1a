//! What servos use that run as processes: everything in the process group of each, as the kernel counts it.

use std::collections::HashMap;
use std::fs;
use std::time::Duration;

use pontoon_model::{MemoryBytes, ServoId};

use crate::runtime::Used;

/// Measures the process groups with these ids.
pub(super) fn of_groups(groups: &HashMap<u32, ServoId>) -> Vec<Used> {
    let mut used: HashMap<ServoId, Used> = HashMap::new();
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    for pid in processes.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok()) {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        let Some((group, cpu)) = parse(&stat) else { continue };
        let Some(servo) = groups.get(&group).copied() else { continue };
        let empty =
            Used { servo, base_image: None, cpu: Duration::ZERO, memory: MemoryBytes(0), received: None, sent: None };
        let sum = used.entry(servo).or_insert(empty);
        sum.cpu += cpu;
        sum.memory = sum.memory + resident(&fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default());
    }
    used.into_values().collect()
}

/// The process group and the CPU time, with that of children that have ended, from `/proc/PID/stat`.
fn parse(stat: &str) -> Option<(u32, Duration)> {
    // The name before it may contain anything, also spaces and parentheses.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks: u64 = fields.get(11..15)?.iter().filter_map(|ticks| ticks.parse::<u64>().ok()).sum();
    // A tick is a hundredth of a second on every Linux.
    Some((fields.get(2)?.parse().ok()?, Duration::from_millis(ticks * 10)))
}

fn resident(status: &str) -> MemoryBytes {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kilobytes = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    MemoryBytes(kilobytes.unwrap_or_default() * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_files_are_read() {
        let stat = "42 (my (odd) app) S 1 41 41 0 -1 4194560 1 0 0 0 150 50 7 3 20 0 4 0 99 1000 20 1";
        assert_eq!(parse(stat), Some((41, Duration::from_millis(2_100))));
        assert_eq!(parse("42 (x) S 1"), None);
        assert_eq!(resident("Name:\tx\nVmRSS:\t    2048 kB\n"), MemoryBytes::mib(2));
        // This process is in some group.
        let group = nix::unistd::getpgrp().as_raw().cast_unsigned();
        let used = of_groups(&[(group, ServoId(1))].into());
        assert!(used.len() == 1 && used[0].memory > MemoryBytes::mib(1), "{used:?}");
    }
}
