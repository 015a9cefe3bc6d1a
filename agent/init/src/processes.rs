//! The tree of processes, from `/proc`.

use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Process {
    pub pid: Pid,
    pub parent: Pid,
    pub group: Pid,
}

impl Process {
    pub fn signal(&self, signal: Signal) {
        // It may have exited already.
        let _ = kill(self.pid, signal);
    }
}

/// All descendants of this process, including zombies that are not reaped yet. Parents come before their children.
pub fn descendants() -> Vec<Process> {
    below(Pid::this(), &Vec::from_iter(visible()))
}

/// The descendants of `top` among `all`.
pub fn below(top: Pid, all: &[Process]) -> Vec<Process> {
    let (mut found, mut to_visit) = (Vec::new(), vec![top]);
    while let Some(parent) = to_visit.pop() {
        for child in all.iter().filter(|process| process.parent == parent) {
            found.push(*child);
            to_visit.push(child.pid);
        }
    }
    found
}

/// All visible processes, except those that exit while this reads them.
fn visible() -> impl Iterator<Item = Process> {
    fs::read_dir("/proc").into_iter().flatten().filter_map(|entry| {
        let pid = Pid::from_raw(entry.ok()?.file_name().to_str()?.parse().ok()?);
        parse_stat(pid, &String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/stat")).ok()?))
    })
}

/// Parses `/proc/PID/stat`: `pid (name) state parent group ...`. The name can contain any character.
fn parse_stat(pid: Pid, stat: &str) -> Option<Process> {
    let (_, fields) = stat.rsplit_once(')')?;
    let id = |at| fields.split_ascii_whitespace().nth(at)?.parse().ok().map(Pid::from_raw);
    Some(Process { pid, parent: id(1)?, group: id(2)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_is_parsed_for_any_process_name() {
        let [pid, parent, group] = [7, 3, 5].map(Pid::from_raw);
        for stat in ["7 (web) S 3 5 7 0", "7 (a) R 1 (b) R 3 5 9 0"] {
            assert_eq!(parse_stat(pid, stat), Some(Process { pid, parent, group }));
        }
        assert_eq!(parse_stat(pid, "7 (web"), None);
    }
}
