//! A cluster that is rebuilt from its backup target (docs/decisions/0053).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{AppName, Architecture, MemoryBytes, Timestamp};

/// What a cluster knows of the rescue that has made it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rescue {
    /// The first Raft index of the new cluster. Volumes of an earlier generation have not been restored.
    pub index: u64,
    /// Nothing reaches the outside, and the backup target is only read.
    pub is_rehearsal: bool,
    /// Until all machines have joined, nothing is placed.
    pub has_begun: bool,
}

/// What a rescue would bring back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    pub cluster: String,
    /// When the state was stored.
    pub stored_at: Timestamp,
    pub accounts: usize,
    pub certificates: usize,
    /// The names whose DNS records must lead to the new balancers.
    pub host_names: BTreeSet<String>,
    /// Apps, services and groups.
    pub parts: Vec<Part>,
    /// What will not come back as it was, in sentences.
    pub gaps: Vec<String>,
    /// What will be different, in sentences.
    pub notes: Vec<String>,
    /// The former cluster's last write, by its own clock, if the target was watched and no other has followed.
    pub silent_since: Option<Timestamp>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    pub name: AppName,
    /// Such as "app" or "postgres".
    pub kind: String,
    /// The time up to which its data has every write; `None` if it has no data, or that has no copy.
    pub data_at: Option<Timestamp>,
    /// Of its bundles, the copy of its data, which may be compressed, and the WAL after that.
    pub disk: MemoryBytes,
    /// Of all its servos.
    pub memory: MemoryBytes,
    /// What one host must have for it.
    pub memory_on_one_host: MemoryBytes,
    /// `None` if it runs on all.
    pub architectures: Option<BTreeSet<Architecture>>,
}

/// What a new machine offers.
#[derive(Debug, Clone)]
pub struct Room {
    pub architecture: Architecture,
    pub memory: MemoryBytes,
    pub disk: MemoryBytes,
}

impl Inventory {
    pub fn memory(&self) -> MemoryBytes {
        self.parts.iter().map(|part| part.memory).sum()
    }

    pub fn disk(&self) -> MemoryBytes {
        self.parts.iter().map(|part| part.disk).sum()
    }

    /// Why these machines cannot take the cluster, in sentences.
    pub fn misfits(&self, machines: &[Room]) -> Vec<String> {
        let mut found = Vec::from_iter(self.parts.iter().filter_map(|part| part.misfit(machines)));
        let (memory, disk): (MemoryBytes, MemoryBytes) =
            (machines.iter().map(|room| room.memory).sum(), machines.iter().map(|room| room.disk).sum());
        if self.memory() > memory {
            found.push(format!("the servos need {} of memory, and the machines offer {memory}", self.memory()));
        }
        if self.disk() > disk {
            found.push(format!(
                "the apps and their data need at least {} of disk space, and the machines offer {disk}",
                self.disk()
            ));
        }
        found
    }
}

impl Part {
    fn misfit(&self, machines: &[Room]) -> Option<String> {
        let Self { name, architectures, memory_on_one_host: memory, disk, .. } = self;
        let runs = |room: &&Room| architectures.as_ref().is_none_or(|all| all.contains(&room.architecture));
        if !machines.iter().any(|room| runs(&room)) {
            let needed = Vec::from_iter(architectures.iter().flatten().map(Architecture::as_str)).join(" or ");
            return Some(format!("{name} needs a machine with the architecture {needed}"));
        }
        let fits = |room: &Room| room.memory >= *memory && room.disk >= *disk;
        (!machines.iter().filter(runs).any(fits)).then(|| {
            format!("{name} needs one machine with {memory} of memory and at least {disk} of disk space for it")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machines_must_suit_each_part_and_the_sum() {
        let part = |name: &str, architecture: Option<&str>| Part {
            name: name.parse().unwrap(),
            kind: "app".into(),
            data_at: None,
            disk: MemoryBytes::mib(1024),
            memory: MemoryBytes::mib(512),
            memory_on_one_host: MemoryBytes::mib(512),
            architectures: architecture.map(|name| [name.parse().unwrap()].into()),
        };
        let inventory = Inventory {
            cluster: "home".into(),
            stored_at: Timestamp(0),
            accounts: 0,
            certificates: 0,
            host_names: [].into(),
            parts: vec![part("db", Some("amd64")), part("shop", None)],
            gaps: Vec::new(),
            notes: Vec::new(),
            silent_since: None,
        };
        let room = |architecture: &str, memory, disk| Room {
            architecture: architecture.parse().unwrap(),
            memory: MemoryBytes::mib(memory),
            disk: MemoryBytes::mib(disk),
        };
        for (machines, misfit) in [
            (vec![room("amd64", 1024, 2048)], None),
            (vec![room("amd64", 512, 1024), room("arm64", 512, 1024)], None),
            (vec![room("arm64", 8192, 8192)], Some("db needs a machine with the architecture amd64")),
            (vec![room("amd64", 256, 8192), room("arm64", 8192, 8192)], Some("db needs one machine with")),
            (vec![room("amd64", 768, 8192)], Some("the servos need")),
            (vec![room("amd64", 8192, 1536)], Some("the apps and their data need")),
        ] {
            let found = inventory.misfits(&machines);
            assert!(
                found.len() == usize::from(misfit.is_some()) && found.concat().starts_with(misfit.unwrap_or("")),
                "{found:?}"
            );
        }
    }
}
