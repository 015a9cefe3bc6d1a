//! Converts between our entries and restic's nodes.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;

use data_encoding::BASE64;
use pontoon_proto::volumes::{Attributes, Raw};
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::{Metadata, Node, NodeType};
use serde_json::json;

use crate::data::volumes::capture::{Entry, Kind, Stamp};

/// restic stores the modes of Go. These are setuid, setgid and the sticky bit there, and in Unix.
const SPECIAL_BITS: [(u32, u32); 3] = [(1 << 23, 0o4000), (1 << 22, 0o2000), (1 << 20, 0o1000)];
const GO_FOLDER: u32 = 1 << 31;
const GO_SYMLINK: u32 = 1 << 27;
const NANOSECONDS: u64 = 1_000_000_000;

/// `volume` numbers the volumes, whose inodes may be equal.
pub(super) fn node(entry: &Entry, volume: u64) -> io::Result<Node> {
    let Attributes { mode, uid, gid, modified: (seconds, nanoseconds), extended } = &entry.attributes;
    let (node_type, type_bit, size, links) = match &entry.kind {
        Kind::Folder => (NodeType::Dir, GO_FOLDER, 0, 0),
        Kind::Symlink(target) => (NodeType::from_link(target.path()), GO_SYMLINK, 0, 1),
        Kind::File { size, links, .. } => (NodeType::File, 0, *size, *links),
    };
    let special: u32 = SPECIAL_BITS.iter().filter(|(_, unix)| mode & unix != 0).map(|(go, _)| go).sum();
    // The library does not export their type.
    let attribute = |(name, value): &(Raw, Raw)| {
        let name = name
            .0
            .to_str()
            .ok_or_else(|| io::Error::other(format!("{:?} has an attribute whose name is not UTF-8", entry.path.0)))?;
        Ok(serde_json::from_value(json!({ "name": name, "value": BASE64.encode(value.0.as_bytes()) }))?)
    };
    let limit = if *seconds < 0 { Timestamp::UNIX_EPOCH } else { Timestamp::MAX };
    let meta = Metadata {
        mode: Some(mode & 0o777 | special | type_bit),
        mtime: Some(Timestamp::new(*seconds, nanoseconds.cast_signed()).unwrap_or(limit)),
        ctime: Some(entry.stamp.and_then(change_time).unwrap_or_else(Timestamp::now)),
        uid: Some(*uid),
        gid: Some(*gid),
        inode: entry.inode,
        device_id: volume,
        size,
        links,
        extended_attributes: extended.iter().map(attribute).collect::<io::Result<_>>()?,
        ..Metadata::default()
    };
    Ok(Node::new_node(entry.path.path().file_name().unwrap_or_default(), node_type, meta))
}

/// The library takes a file to be unchanged if its times and size are, although swapping two folders can put another one there. So the
/// inode is mixed into this time, which no restore sets.
fn change_time(Stamp(inode, seconds, nanoseconds): Stamp) -> Option<Timestamp> {
    let mixed = (inode % NANOSECONDS * 999_999_937 % NANOSECONDS + nanoseconds.unsigned_abs()) % NANOSECONDS;
    Timestamp::new(seconds, mixed as i32).ok()
}

pub(super) fn attributes(Node { meta, .. }: &Node) -> Attributes {
    let (mode, time) = (meta.mode.unwrap_or(0o755), meta.mtime.unwrap_or_default().as_nanosecond());
    let special: u32 = SPECIAL_BITS.iter().filter(|(go, _)| mode & go != 0).map(|(_, unix)| unix).sum();
    let extended = meta.extended_attributes.iter();
    Attributes {
        mode: mode & 0o777 | special,
        uid: meta.uid.unwrap_or_default(),
        gid: meta.gid.unwrap_or_default(),
        modified: (time.div_euclid(NANOSECONDS.into()) as i64, time.rem_euclid(NANOSECONDS.into()) as u32),
        extended: extended
            .map(|one| ((&one.name).into(), OsStr::from_bytes(one.value.as_deref().unwrap_or_default()).into()))
            .collect(),
    }
}
