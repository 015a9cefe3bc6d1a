//! Resource usage of processes, from /proc.

use std::time::Duration;

use anyhow::{Context, Result};

/// Clock ticks per second in /proc, which is the same on all current Linux systems.
const TICKS: f64 = 100.0;

/// Processor time that a process has used so far.
pub(crate) fn cpu(pid: u32) -> Result<Duration> {
    Ok(times_in(&std::fs::read_to_string(format!("/proc/{pid}/stat"))?)?.0)
}

/// From the text of /proc/PID/stat: the processor time of the process, and that of its children that have ended.
pub(crate) fn times_in(stat: &str) -> Result<(Duration, Duration)> {
    // The name in parentheses may contain spaces; after it, the times are the 12th to 15th fields.
    let fields: Vec<&str> = stat.rsplit_once(')').context("no name in stat")?.1.split_whitespace().collect();
    let ticks = |at: usize| -> Result<f64> { Ok(fields.get(at).context("stat is short")?.parse()?) };
    let pair = |at: usize| -> Result<Duration> { Ok(Duration::from_secs_f64((ticks(at)? + ticks(at + 1)?) / TICKS)) };
    Ok((pair(11)?, pair(13)?))
}

/// Total processor time of several processes.
pub(crate) fn cpu_of(pids: &[u32]) -> Result<Duration> {
    pids.iter().map(|pid| cpu(*pid)).sum()
}

/// A field of /proc/PID/status in MB (10^6 bytes), e.g. `VmRSS` or `VmHWM`.
pub(crate) fn memory_mb(pid: u32, field: &str) -> Result<f64> {
    mb_in(&std::fs::read_to_string(format!("/proc/{pid}/status"))?, field)
}

/// The same from the text of `status` or `smaps_rollup`.
pub(crate) fn mb_in(text: &str, field: &str) -> Result<f64> {
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))
        .with_context(|| format!("no {field}"))?;
    let kib: f64 = line.trim().trim_end_matches("kB").trim().parse()?;
    Ok(kib * 1024.0 / 1e6)
}
