//! What a mirror streams to the replica, and what its agent asks it (docs/decisions/0079). A mirror outlives an upgrade
//! of its agent, so both are formats like any other.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_model::{Hold, wire};
use serde::{Deserialize, Serialize};

use crate::volumes::{Folders, Raw};

/// Unix seconds, and nanoseconds.
pub type FileTime = (i64, u32);

/// One operation on the volumes. Paths begin with the name of a volume. Unlike the changes of an update, it must be
/// applied exactly once.
#[wire(kind = 465, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    Create {
        path: Raw,
        new: NewFile,
    },
    Link {
        path: Raw,
        first: Raw,
    },
    Remove {
        path: Raw,
        is_folder: bool,
    },
    Rename {
        from: Raw,
        to: Raw,
        exchanges: bool,
    },
    Edit {
        path: Raw,
        edit: Edit,
        /// The time that the file has afterwards.
        modified: FileTime,
    },
    /// Changes nothing. The stream ends if the replica finds another fingerprint.
    Compare {
        path: Raw,
        offset: u64,
        fingerprint: u32,
    },
    /// The replica reports this position once all before it is on its disk.
    Checkpoint,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewFile {
    pub kind: NewKind,
    pub mode: u32,
    pub umask: u32,
    pub uid: u32,
    pub gid: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NewKind {
    File,
    Folder,
    Symlink(Raw),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Edit {
    /// The bytes follow.
    Write {
        offset: u64,
        length: u32,
    },
    Resize(u64),
    /// `mode` as for fallocate(2).
    Allocate {
        offset: u64,
        length: u64,
        mode: u32,
    },
    Owner {
        uid: Option<u32>,
        gid: Option<u32>,
    },
    Mode(u32),
    SetAttribute {
        name: Raw,
        value: Raw,
    },
    RemoveAttribute(Raw),
    /// Only its time has changed.
    Touch,
    /// The app has synced the file. So does the replica, whose copy then survives a power cut as the original would.
    Sync {
        only_data: bool,
    },
}

/// The first answer of a replica.
#[wire(kind = 466, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resume {
    /// It has applied this many bytes of the stream.
    From(u64),
    /// It needs an update first.
    Refused { why: String },
}

/// Each is answered with a [`MirrorAnswer`].
#[wire(kind = 467, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorRequest {
    Status,
    /// Mounts these folders, and unmounts all others. Any difference ends the stream.
    Mount(Folders),
    /// Takes the packets that iptables queues in the network namespace of this process, until it exits.
    Gate {
        pid: u32,
    },
    /// A new mirror holds all answers until it gets this.
    Hold(Option<Hold>),
    /// Begins a stream with the next change.
    Begin {
        stream: u64,
    },
    End {
        stream: u64,
        why: String,
    },
    /// After the answer, this connection carries the stream from that position on, and the replica's positions.
    Connect {
        stream: u64,
        from: u64,
    },
    /// Waits until an answer that left now would be released.
    Settle,
    /// Waits until the replica has all changes so far.
    Confirm {
        stream: u64,
    },
    /// Unmounts all folders, and exits.
    Exit,
}

#[wire(kind = 468, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorAnswer {
    Done(MirrorStatus),
    Failed { why: String },
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorStatus {
    pub mounted: Folders,
    /// The processes of [`MirrorRequest::Gate`] that still run.
    pub gated: BTreeSet<u32>,
    pub hold: Option<Hold>,
    pub stream: Option<StreamStatus>,
    /// Why the last stream has ended.
    pub ended: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamStatus {
    pub id: u64,
    pub has_changes: bool,
    /// Whether the replica has reported any position.
    pub has_replica: bool,
    /// The age of the oldest checkpoint that is not on both disks.
    pub lag: Duration,
}
