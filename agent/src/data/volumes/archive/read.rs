//! Unpacks tar archives.

use std::ffi::OsStr;
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

use data_encoding::BASE64_NOPAD;
use flate2::read::MultiGzDecoder;
use pontoon_proto::volumes::Attributes;
use tar::{Archive, Entry, EntryType};

use super::{ENCODED, EXTENDED, REMOVED};
use crate::data::volumes::Roots;
use crate::data::volumes::tree::{Tree, is_zero};

/// Unpacks what a `Packer` wrote into empty folders. Reads `from` to its end, where a decompressor verifies its checksum.
pub(in crate::data::volumes) fn unpack(from: impl Read, roots: Roots) -> io::Result<()> {
    let (mut tree, mut archive) = (Tree::new(roots), Archive::new(from));
    archive.set_ignore_zeros(true);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let (path, target) = (entry.path()?.into_owned(), entry.link_name()?.unwrap_or_default().into_owned());
        if path != Path::new(REMOVED) {
            let attributes = attributes(&mut entry)?;
            add(&mut tree, entry, &path, &target, attributes)?;
            continue;
        }
        for path in BufReader::new(entry).split(0) {
            let path = PathBuf::from(OsStr::from_bytes(&path?));
            // Its parent may be gone, too.
            if tree.has(&path) {
                tree.remove(&path)?;
            }
        }
    }
    if let Some(name) = tree.untouched().next() {
        return Err(io::Error::other(format!("the archive lacks the volume {name}")));
    }
    tree.finish()
}

fn add(
    tree: &mut Tree,
    entry: Entry<'_, impl Read>,
    path: &Path,
    target: &Path,
    attributes: Attributes,
) -> io::Result<()> {
    match entry.header().entry_type() {
        EntryType::Directory => tree.folder(path, attributes),
        EntryType::Link => tree.hard_link(path, target),
        EntryType::Symlink => tree.symlink(path, target, &attributes),
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
            tree.file(path, entry, &attributes).map(drop)
        }
        _ => Err(io::Error::other(format!("{path:?} is a device or a pipe, which volumes cannot have"))),
    }
}

fn attributes(entry: &mut Entry<'_, impl Read>) -> io::Result<Attributes> {
    let mut extended = Vec::new();
    for record in entry.pax_extensions()?.into_iter().flatten() {
        let record = record.map_err(|_| {
            io::Error::other("a name or an attribute in its PAX headers has a line break; create it with --format=gnu")
        })?;
        let (key, value) = (record.key_bytes(), record.value_bytes());
        if key.starts_with(b"GNU.sparse.") {
            return Err(io::Error::other("it has sparse files in the PAX format; create it with --format=gnu"));
        }
        let (name, value) = match (key.strip_prefix(EXTENDED.as_bytes()), key.strip_prefix(ENCODED.as_bytes())) {
            (Some(name), _) => (name, value.to_vec()),
            (_, Some(name)) => (
                name,
                BASE64_NOPAD
                    .decode(value.split(|byte| *byte == b'=').next().unwrap_or_default())
                    .map_err(io::Error::other)?,
            ),
            _ => continue,
        };
        // macOS adds attributes that Linux has no place for.
        if !name.starts_with(b"com.apple.") && name != b"security.selinux" {
            extended.push((OsStr::from_bytes(name).into(), OsStr::from_bytes(&value).into()));
        }
    }
    let header = entry.header();
    Ok(Attributes {
        mode: header.mode()? & 0o7777,
        uid: header.uid()?.try_into().map_err(io::Error::other)?,
        gid: header.gid()?.try_into().map_err(io::Error::other)?,
        modified: (header.mtime()?.cast_signed(), 0),
        extended,
    })
}

/// How a user's archive becomes a volume.
pub(in crate::data::volumes) struct Import {
    /// The user and group that get all files.
    pub owner: Option<u32>,
    /// Allows symbolic links that lead out of the volume.
    pub outside_links: bool,
}

/// The volume's name in the tree, and so in messages.
const ROOT: &str = ".";

impl Import {
    pub(in crate::data::volumes) fn unpack(&self, from: impl Read, folder: &Path) -> io::Result<()> {
        let mut archive = Archive::new(Ending { from: decompressed(from)?, zeros: 0 });
        let mut tree = Tree::new([(ROOT.to_owned(), folder.to_owned())].into());
        let owner = self.owner.unwrap_or_default();
        let (mode, modified) = (if self.owner.is_some() { 0o755 } else { 0o777 }, (now(), 0));
        let implied = Attributes { mode, uid: owner, gid: owner, modified, extended: Vec::new() };
        tree.folder(ROOT.as_ref(), implied.clone())?;
        for entry in archive.entries()? {
            let mut entry =
                entry.map_err(|error| io::Error::other(format!("it is damaged, or no tar archive ({error})")))?;
            let (kind, path) = (entry.header().entry_type(), inside(&entry.path()?)?);
            if kind == EntryType::XGlobalHeader {
                continue;
            }
            let mut target = entry.link_name()?.unwrap_or_default().into_owned();
            if kind == EntryType::Link {
                target = inside(&target)?;
            } else if kind == EntryType::Symlink && !self.outside_links && leaves(&path, &target) {
                return Err(io::Error::other(format!(
                    "the link {path:?} can lead out of the volume, to {target:?}; remove it, or add --allow-outside-links"
                )));
            }
            let mut attributes = attributes(&mut entry)?;
            (attributes.uid, attributes.gid) = self.owner.map_or((attributes.uid, attributes.gid), |id| (id, id));
            let missing = path.ancestors().skip(1).take_while(|parent| *parent != Path::new("") && !tree.has(parent));
            for parent in missing.collect::<Vec<_>>().into_iter().rev() {
                tree.folder(parent, implied.clone())?;
            }
            add(&mut tree, entry, &path, &target, attributes)?;
        }
        archive.into_inner().check()?;
        tree.finish()
    }
}

fn now() -> i64 {
    (pontoon_kit::clock::unix_millis() / 1000).cast_signed()
}

/// Like tar, takes an absolute path as a relative one.
fn inside(path: &Path) -> io::Result<PathBuf> {
    if path.components().any(|part| part == Component::ParentDir) {
        return Err(io::Error::other(format!("{path:?} is outside the volume")));
    }
    let parts = path.components().filter(|part| matches!(part, Component::Normal(_)));
    Ok(Path::new(ROOT).components().chain(parts).collect())
}

/// Whether a link at `path` may lead out of the volume. A `..` after a name may, since that name can be another link.
fn leaves(path: &Path, target: &Path) -> bool {
    let parts = || target.components().filter(|part| *part != Component::CurDir);
    let up = parts().take_while(|part| *part == Component::ParentDir).count();
    up > path.components().count().saturating_sub(2)
        || parts().skip(up).any(|part| !matches!(part, Component::Normal(_)))
}

fn decompressed<'a>(mut from: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut start = Vec::new();
    (&mut from).take(8).read_to_end(&mut start)?;
    let whole = io::Cursor::new(start.clone()).chain(from);
    let refused = |format| Err(io::Error::other(format!("it is {format}; use tar, tar.gz or tar.zst, or a folder")));
    match start[..] {
        [] => Err(io::Error::other("it is empty")),
        [0x1f, 0x8b, ..] => Ok(Box::new(MultiGzDecoder::new(whole))),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Ok(Box::new(zstd::Decoder::new(whole)?)),
        [b'P', b'K', 3, 4, ..] => refused("a zip archive"),
        [0xfd, b'7', b'z', b'X', b'Z', ..] => refused("compressed with xz"),
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', ..] => refused("compressed with bzip2"),
        _ => Ok(Box::new(whole)),
    }
}

/// The tar library takes an archive that is cut off between two files for whole.
struct Ending<R> {
    from: R,
    /// How many have been read in a row; none once the stream has ended.
    zeros: usize,
}

impl<R: Read> Ending<R> {
    /// The library has read the first of the two empty blocks that end an archive.
    fn check(mut self) -> io::Result<()> {
        let had_end = self.zeros >= 512;
        let mut rest = vec![0; 64 * 1024];
        loop {
            match self.from.read(&mut rest)? {
                0 if had_end => return Ok(()),
                0 => return Err(io::Error::other("it is cut off")),
                count if is_zero(&rest[..count]) => {}
                _ => return Err(io::Error::other("it continues after its end; import one archive at a time")),
            }
        }
    }
}

impl<R: Read> Read for Ending<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.from.read(buffer)?;
        let is_end = count == 0 && !buffer.is_empty();
        self.zeros = if is_end || !is_zero(&buffer[..count]) { 0 } else { self.zeros + count };
        Ok(count)
    }
}
