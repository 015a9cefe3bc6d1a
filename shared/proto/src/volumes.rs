//! What travels in the tunnels of volumes: changes for a replica, and the files of a snapshot repository.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::net::SocketAddr;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;
use std::time::Duration;
use std::{fmt, io};

use bytes::{Buf, Bytes, BytesMut};
use pontoon_model::{AppName, Digest, HostName, Timestamp, wire};
use ring::digest;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::TunnelPart;
use crate::blobs::PART_BYTES;
use crate::tunnels::{TunnelReceiver, TunnelSender};

/// The folder of each volume, relative to the agent's `volumes/`.
pub type Folders = BTreeMap<String, String>;

/// A path, or a name or value of an extended attribute. It is written as text if it is UTF-8.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Raw(pub OsString);

impl Raw {
    pub fn path(&self) -> &Path {
        Path::new(&self.0)
    }
}

impl<T: AsRef<OsStr> + ?Sized> From<&T> for Raw {
    fn from(text: &T) -> Self {
        Self(text.as_ref().to_owned())
    }
}

impl Serialize for Raw {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0.to_str() {
            Some(text) => serializer.serialize_str(text),
            None => serializer.serialize_bytes(self.0.as_bytes()),
        }
    }
}

impl<'de> Deserialize<'de> for Raw {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(OsString::from_vec(Bytes::deserialize(deserializer)?.into())))
    }
}

/// What a copy keeps of a file, besides its content.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    /// The permissions, with setuid, setgid and the sticky bit.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// Unix seconds, and nanoseconds.
    pub modified: (i64, u32),
    /// Names and values, sorted.
    pub extended: Vec<(Raw, Raw)>,
}

/// A step of an update. Paths begin with the name of a volume. Applying an update again, after any part of it, has the same result.
#[wire(kind = 460, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// With all that is below it. The folder of a volume is emptied.
    Remove {
        path: Raw,
    },
    Folder {
        path: Raw,
        attributes: Attributes,
    },
    Symlink {
        path: Raw,
        target: Raw,
        attributes: Attributes,
    },
    HardLink {
        path: Raw,
        first: Raw,
    },
    /// Begins a file. With `patch` it keeps its content, and otherwise what is not written is a hole.
    Open {
        path: Raw,
        patch: bool,
    },
    /// The bytes follow.
    Write {
        offset: u64,
        length: u32,
    },
    Close {
        size: u64,
        attributes: Attributes,
    },
}

/// The serial that a host had on its disk (docs/decisions/0060).
#[wire(kind = 463, level = 7)]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundSerial {
    /// `None` if the folders are missing, and 0 if they have no serial.
    pub serial: Option<u64>,
    /// For a serial that is too low: whether a servo may have written to the folders since they went back in time.
    pub may_have_changed: bool,
}

/// The first answer of a host that is asked to take an update.
#[wire(kind = 461, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    Empty,
    Has {
        update: u64,
    },
    /// It takes no more updates.
    Unusable {
        why: String,
    },
    /// A stream has changed it since its last update. The list of its files follows, and ends with empty data.
    Streamed,
}

/// What the leader asks the host of the volumes about a stream (docs/decisions/0079).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StreamQuestion {
    /// Whether the update has begun it.
    Exists,
    /// Waits until the replica is close behind.
    CaughtUp,
    /// Waits until answers are held, and the replica has all changes so far.
    Confirm,
    /// The same once no servo of the app runs.
    ConfirmStopped,
    /// Is only ever answered with a failure.
    Watch,
}

#[wire(kind = 464, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StreamAnswer {
    Yes {
        /// As in [`pontoon_model::Hold`].
        is_strict: bool,
    },
    Failed {
        why: String,
        /// For [`StreamQuestion::Watch`]: how long after the question the replica still had every answered write.
        worked_for: Option<Duration>,
    },
    /// Another attempt would not help.
    Unavailable { why: String },
}

/// An update of the copy of an app's volumes on another host.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    pub app: AppName,
    /// Those of the source.
    pub folders: Folders,
    /// Identifies the copy.
    pub generation: u64,
    /// The update that the copy has.
    pub base: Option<u64>,
    pub id: u64,
    pub reading: Reading,
    /// Set if the copy is the replica.
    pub grantor: Option<Grantor>,
    /// In the place of a `base`: the caller sends the list of a [`CopyState::Streamed`] copy.
    #[since(8)]
    pub gets_list: bool,
}

/// How volumes are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reading {
    /// While the app writes. The result only saves time later.
    Rough,
    /// As they are at one instant.
    Instant,
    /// Once no servo of the app runs.
    Stopped,
}

/// The replica whose agent renews the lease of the volumes' host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grantor {
    pub host: HostName,
    pub agent: Option<SocketAddr>,
    pub folders: Folders,
}

/// Work on a restic repository, which an agent does through [`RepositoryMessage`]s.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RepositoryJob {
    Backup(Backup),
    Restore {
        snapshot: Digest,
        folders: Folders,
    },
    /// Puts out a tar.zst of what is at `path`. A folder is `.` in it, and a file has its name.
    Export {
        snapshot: Digest,
        path: String,
    },
    /// Puts out the JSON array of [`pontoon_model::SnapshotFile`] for the folder or file at `path`.
    List {
        snapshot: Digest,
        path: String,
    },
    /// Reports damage if a pack of the repository or a part of this snapshot is missing. From feature level 8 on.
    Check {
        snapshot: Digest,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    pub app: AppName,
    pub folders: Folders,
    /// The newest snapshot in the repository, and its time.
    pub parent: Option<(Digest, Timestamp)>,
    /// All others are deleted.
    pub keep: BTreeSet<Digest>,
    pub at: Timestamp,
}

/// The kinds of files in a restic repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileKind {
    Config,
    Key,
    Snapshot,
    Index,
    Pack,
}

impl FileKind {
    /// The name of its folder, or of the only file of the kind `Config`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Config => "config",
            Self::Key => "keys",
            Self::Snapshot => "snapshots",
            Self::Index => "index",
            Self::Pack => "data",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepositoryFile {
    pub kind: FileKind,
    /// The digest of its content, except for the configuration.
    pub id: Digest,
}

impl RepositoryFile {
    pub const CONFIG: Self = Self { kind: FileKind::Config, id: Digest([0; 32]) };

    /// Whether `parts` are its content, as far as its name tells.
    pub fn matches(&self, parts: &[Bytes]) -> bool {
        // On processors without SHA instructions, ring's assembly takes half the time of the crate sha2.
        let mut digest = digest::Context::new(&digest::SHA256);
        parts.iter().for_each(|part| digest.update(part));
        self.kind == FileKind::Config || self.id.0 == digest.finish().as_ref()
    }
}

/// Its path in the repository.
impl fmt::Display for RepositoryFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (folder, id) = (self.kind.name(), self.id);
        match self.kind {
            FileKind::Config => f.write_str(folder),
            FileKind::Pack => write!(f, "{folder}/{:02x}/{id}", id.0[0]),
            _ => write!(f, "{folder}/{id}"),
        }
    }
}

/// A message of the agent that works on a repository, or an answer to it. Each can have a body.
#[wire(kind = 462, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RepositoryMessage {
    /// The store answers with `Done`, `Missing` or `Corrupt`. The body of `Write` is the content.
    Request(StoreRequest),
    /// Its body is a part of what the job puts out. It gets no answer.
    Output,
    /// Ends a backup, with the sizes of its files and of what it has added to the repository.
    Stored {
        id: Digest,
        size: u64,
        added: u64,
    },
    /// Ends a backup that has found the repository to be damaged.
    Damaged {
        why: String,
    },
    Done,
    Missing,
    Corrupt,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoreRequest {
    /// The body of the answer is a [`listing`].
    List(FileKind),
    /// With the offset and the length, or all of it.
    Read(RepositoryFile, Option<(u64, u64)>),
    /// The store reads it back before it answers.
    Write(RepositoryFile),
    Remove(RepositoryFile),
    /// Compares its content with its name.
    Verify(RepositoryFile),
}

impl StoreRequest {
    pub fn file(self) -> Option<RepositoryFile> {
        match self {
            Self::List(_) => None,
            Self::Read(file, _) | Self::Write(file) | Self::Remove(file) | Self::Verify(file) => Some(file),
        }
    }
}

/// Each file is its id, and its size in eight bytes.
pub fn listing(files: impl IntoIterator<Item = (Digest, u64)>) -> Bytes {
    files.into_iter().flat_map(|(id, size)| id.0.into_iter().chain(size.to_be_bytes())).collect()
}

pub fn parse_listing(bytes: &[u8]) -> impl Iterator<Item = (Digest, u64)> {
    let file = |record: &[u8; 40]| Some((Digest(*record.first_chunk()?), u64::from_be_bytes(*record.last_chunk()?)));
    bytes.as_chunks().0.iter().filter_map(file)
}

/// In bytes. Packs have 8 MiB, but the list of one folder is not split, and takes about 100 bytes for each file.
const MAX_BODY: usize = 256 << 20;

impl TunnelSender {
    /// The first part has the length of the body and the message. The body follows in parts of its own.
    pub async fn send_message(&self, message: &RepositoryMessage, body: &[Bytes]) -> io::Result<()> {
        let length = body.iter().map(Bytes::len).sum::<usize>() as u64;
        let head = wire::encode_after(length.to_be_bytes().to_vec(), message).map_err(io::Error::other)?;
        self.send(TunnelPart::Data(head.into())).await?;
        let mut part = BytesMut::new();
        for mut rest in body.iter().map(|bytes| &bytes[..]) {
            while !rest.is_empty() {
                let now;
                (now, rest) = rest.split_at(rest.len().min(PART_BYTES - part.len()));
                part.extend_from_slice(now);
                if part.len() == PART_BYTES {
                    self.send(TunnelPart::Data(std::mem::take(&mut part).freeze())).await?;
                }
            }
        }
        if part.is_empty() { Ok(()) } else { self.send(TunnelPart::Data(part.freeze())).await }
    }
}

impl TunnelReceiver {
    /// `None` at the regular end.
    pub async fn message(&mut self) -> io::Result<Option<(RepositoryMessage, Vec<Bytes>)>> {
        let Some(mut head) = self.data().await? else { return Ok(None) };
        let length = head.try_get_u64().ok().and_then(|length| usize::try_from(length).ok());
        let mut left = length.filter(|length| *length <= MAX_BODY).ok_or_else(|| {
            io::Error::other(format!("a file of the repository has more than {} MiB", MAX_BODY >> 20))
        })?;
        let (message, mut body) = (wire::decode(&head).map_err(io::Error::other)?, Vec::new());
        while left > 0 {
            let part = self.data().await?.filter(|part| part.len() <= left);
            let part = part.ok_or_else(|| io::Error::other("a message does not have its length"))?;
            left -= part.len();
            body.push(part);
        }
        Ok(Some((message, body)))
    }
}
