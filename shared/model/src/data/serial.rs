//! Serials: counters that show when a disk has gone back in time (docs/decisions/0060).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{HostName, Place};

/// What the state knows about the places that keep its snapshots and WAL.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceSerials {
    /// One for all URLs, since the files of a target may be copied to another.
    pub target: PlaceSerial,
    pub hosts: BTreeMap<HostName, PlaceSerial>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceSerial {
    /// The highest serial that this state may have written there.
    pub issued: u64,
    /// The place has seen a newer state than this one, which therefore changes nothing there.
    pub is_newer: bool,
}

impl PlaceSerials {
    pub fn of(&self, place: &Place) -> PlaceSerial {
        match place {
            Place::Storage(_) => self.target,
            Place::Host(host) => self.hosts.get(host).copied().unwrap_or_default(),
        }
    }

    pub fn of_mut(&mut self, place: &Place) -> &mut PlaceSerial {
        match place {
            Place::Storage(_) => &mut self.target,
            Place::Host(host) => self.hosts.entry(host.clone()).or_default(),
        }
    }
}

/// The last copy that was made of a folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastCopy {
    pub kind: CopyKind,
    /// The copy has all that the folder had while its serial was below this one.
    pub began: u64,
    /// A folder with a lower serial has gone back in time.
    pub serial: u64,
}

impl LastCopy {
    pub fn at(serial: u64, kind: CopyKind) -> Self {
        Self { kind, began: serial, serial }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyKind {
    Replica,
    Snapshot,
    Wal { history: u64 },
}

/// Volumes that have gone back in time. Nothing is copied from them until they are replaced, or a person keeps them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OlderVolumes {
    pub folders: Vec<String>,
    /// The copy that has what they lack.
    pub newer: CopyKind,
}
