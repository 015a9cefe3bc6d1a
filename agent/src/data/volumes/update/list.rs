//! The list of all that a copy has. The sender keeps it from one update to the next. After a stream, only the copy
//! knows what it has, and sends its own.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::path::Path;

use data_encoding::BASE64;
use pontoon_proto::volumes::Raw;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;

use super::BLOCK;
use crate::data::volumes::archive::compressor;
use crate::data::volumes::capture::{Content, Entry, Kind, Stamp, View};
use crate::data::volumes::records::{self, Records};

pub(super) const HASH_BYTES: usize = 16;
/// Begins the name of the list of all that a copy has after an update. Without that list, everything is sent again.
pub(super) const LIST: &str = "sent-1.";

/// What the copy has at a path.
#[derive(Serialize, Deserialize)]
pub(super) struct Sent {
    pub(super) path: Raw,
    pub(super) stamp: Option<Stamp>,
    pub(super) shape: Shape,
    /// A hash of its attributes, and of the target of a symbolic link.
    #[serde(default)]
    attributes: String,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(super) enum Shape {
    Folder,
    Symlink,
    /// Of this path.
    HardLink(Raw),
    /// With hard links to it, so it is never patched.
    Linked,
    /// Its size, and the hashes of its blocks.
    File(u64, String),
}

impl Sent {
    pub(super) fn new(entry: &Entry, shape: Shape) -> io::Result<Self> {
        let target = if let Kind::Symlink(target) = &entry.kind { Some(target) } else { None };
        let attributes =
            BASE64.encode(&Sha256::digest(serde_json::to_vec(&(&entry.attributes, target))?)[..HASH_BYTES]);
        Ok(Self { path: entry.path.clone(), stamp: entry.stamp, shape, attributes })
    }

    /// The content of a file with hard links is not in the list, and a folder's time changes with what it gets.
    fn is_same_as(&self, other: &Self) -> bool {
        let is_comparable = !matches!(self.shape, Shape::Linked | Shape::Folder);
        is_comparable && self.shape == other.shape && self.attributes == other.attributes
    }
}

/// Calls `each` with the offset, the bytes and the hash of each block. Returns the size, and all hashes as text.
pub(super) fn hash_blocks(
    mut file: impl Read,
    mut each: impl FnMut(u64, &[u8], &[u8]) -> io::Result<()>,
) -> io::Result<(u64, String)> {
    let (mut block, mut hashes, mut size) = (Vec::with_capacity(BLOCK), Vec::new(), 0);
    while (&mut file).take(BLOCK as u64).read_to_end(&mut block)? > 0 {
        let hash = &Sha256::digest(&block)[..HASH_BYTES];
        each(size, &block, hash)?;
        hashes.extend_from_slice(hash);
        size += block.len() as u64;
        // It may have shrunk, and grow again.
        if block.len() < BLOCK {
            break;
        }
        block.clear();
    }
    Ok((size, BASE64.encode(&hashes)))
}

/// The list that was last made in a folder, which tells what need not be read again.
struct Known(std::iter::Peekable<Box<dyn Iterator<Item = io::Result<Sent>>>>);

impl Known {
    /// One from before the boot does not count: in a power cut, a file can change and keep its stamp.
    fn in_folder(folder: &Path) -> io::Result<Self> {
        let uptime = std::time::Duration::from_secs(sysinfo::System::uptime().map_err(io::Error::other)?);
        let mut lists = Vec::new();
        for found in fs::read_dir(folder)? {
            let found = found?;
            let age = found.metadata()?.modified()?.elapsed().ok().filter(|age| *age < uptime);
            let is_list = found.file_name().as_encoded_bytes().starts_with(LIST.as_bytes());
            lists.extend(age.filter(|_| is_list).map(|age| (age, found.path())));
        }
        let newest = lists.into_iter().min().map(|(_, path)| File::open(path)).transpose()?;
        let entries: Box<dyn Iterator<Item = _>> = Box::new(newest.into_iter().flat_map(records::read));
        Ok(Self(entries.peekable()))
    }

    /// Must be asked in the order of the paths.
    fn at(&mut self, path: &Raw) -> io::Result<Option<Sent>> {
        while self.0.next_if(|sent| sent.as_ref().is_ok_and(|sent| sent.path.path() < path.path())).is_some() {}
        self.0.next_if(|sent| !sent.as_ref().is_ok_and(|sent| sent.path != *path)).transpose()
    }
}

/// Sends the list of the copy that `view` shows, and keeps it in `folder` for the next time.
pub(in crate::data::volumes) fn send(folder: &Path, view: View, to: impl Write) -> io::Result<()> {
    let ((entries, content), mut known) = (view.open(), Known::in_folder(folder)?);
    let mut out = BufWriter::new(compressor(to)?);
    keep(folder, |kept| {
        for entry in entries {
            let entry = entry?;
            let unchanged = known.at(&entry.path)?.filter(|old| old.stamp.is_some() && old.stamp == entry.stamp);
            let sent = Sent::new(&entry, shape_of(&entry, unchanged, &content)?)?;
            kept.add(&sent)?;
            records::write(&mut out, &sent)?;
        }
        Ok(())
    })?;
    out.into_inner().map_err(io::IntoInnerError::into_error)?.finish()?.flush()
}

fn shape_of(entry: &Entry, unchanged: Option<Sent>, content: &Content) -> io::Result<Shape> {
    Ok(match (&entry.kind, unchanged.map(|old| old.shape)) {
        (Kind::Folder, _) => Shape::Folder,
        (Kind::Symlink(_), _) => Shape::Symlink,
        (Kind::File { first: Some(first), .. }, _) => Shape::HardLink(first.clone()),
        (Kind::File { links: 1, .. }, Some(known @ Shape::File(..))) => known,
        (Kind::File { links: 1, .. }, _) => {
            let file = content.read(entry)?.ok_or_else(|| io::Error::other("something writes to the replica"))?;
            let (size, hashes) = hash_blocks(file, |_, _, _| Ok(()))?;
            Shape::File(size, hashes)
        }
        (Kind::File { .. }, _) => Shape::Linked,
    })
}

/// Takes the list that a copy has sent, and returns the base under which a sender in `folder` finds it.
pub(in crate::data::volumes) fn take(folder: &Path, from: impl Read + Send) -> io::Result<u64> {
    let mut known = Known::in_folder(folder)?;
    keep(folder, |kept| {
        for theirs in records::read::<Sent>(zstd::Decoder::new(from)?) {
            let theirs = theirs?;
            // Their stamps mean nothing here.
            let stamp = known.at(&theirs.path)?.filter(|own| own.is_same_as(&theirs)).and_then(|own| own.stamp);
            kept.add(&Sent { stamp, ..theirs })?;
        }
        Ok(())
    })?;
    Ok(OF_COPY)
}

/// Stands for the id of an update in the name of a list that a copy has made.
const OF_COPY: u64 = 0;

fn keep(folder: &Path, fill: impl FnOnce(&mut Records) -> io::Result<()>) -> io::Result<()> {
    let file = NamedTempFile::new_in(folder)?;
    let mut list = Records::new(file.reopen()?);
    fill(&mut list)?;
    list.finish()?;
    file.persist(folder.join(format!("{LIST}{OF_COPY}")))?;
    Ok(())
}
