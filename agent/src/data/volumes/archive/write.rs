//! Writes tar archives.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use data_encoding::BASE64_NOPAD;
use pontoon_proto::volumes::{Attributes, Raw};
use tar::{Builder, EntryType, Header};

use super::{ENCODED, EXTENDED, REMOVED};
use crate::data::volumes::capture::{Kind, Stamp, View};

/// Compresses fast, and with a checksum that the reader verifies.
pub(in crate::data::volumes) fn compressor<W: Write>(to: W) -> io::Result<zstd::Encoder<'static, W>> {
    let mut encoder = zstd::Encoder::new(to, 1)?;
    encoder.include_checksum(true)?;
    Ok(encoder)
}

/// A tar.zst. Without [`Archive::finish`], its reader finds it cut off.
pub(in crate::data::volumes) struct Archive<W: Write>(Builder<zstd::Encoder<'static, W>>);

impl<W: Write> Archive<W> {
    pub(in crate::data::volumes) fn new(to: W) -> io::Result<Self> {
        Ok(Self(Builder::new(compressor(to)?)))
    }

    /// `content` is only read for a file, and must have its size.
    pub(in crate::data::volumes) fn add(
        &mut self,
        path: &Path,
        kind: &Kind,
        attributes: &Attributes,
        content: impl Read,
    ) -> io::Result<()> {
        if !attributes.extended.is_empty() {
            let keyed = |(name, value): &'_ (Raw, Raw)| match value.0.as_bytes() {
                value if value.contains(&b'\n') => {
                    (format!("{ENCODED}{}", name.0.display()), BASE64_NOPAD.encode(value).into_bytes())
                }
                value => (format!("{EXTENDED}{}", name.0.display()), value.to_vec()),
            };
            let extended: Vec<_> = attributes.extended.iter().map(keyed).collect();
            self.0.append_pax_extensions(extended.iter().map(|(key, value)| (key.as_str(), &value[..])))?;
        }
        let mut header = Header::new_gnu();
        header.set_mode(attributes.mode);
        header.set_uid(attributes.uid.into());
        header.set_gid(attributes.gid.into());
        header.set_mtime(attributes.modified.0.try_into().unwrap_or_default());
        let (entry_type, size, target) = match kind {
            Kind::Folder => (EntryType::Directory, 0, None),
            Kind::Symlink(target) => (EntryType::Symlink, 0, Some(target)),
            Kind::File { first: Some(first), .. } => (EntryType::Link, 0, Some(first)),
            Kind::File { size, .. } => (EntryType::Regular, *size, None),
        };
        header.set_entry_type(entry_type);
        header.set_size(size);
        match target {
            Some(target) => self.0.append_link(&mut header, path, target.path()),
            None => self.0.append_data(&mut header, path, content.take(size)),
        }
    }

    pub(in crate::data::volumes) fn finish(self) -> io::Result<()> {
        self.0.into_inner()?.finish()?.flush()
    }
}

/// Writes the archives in which files go from one host to another.
#[derive(Default)]
pub(in crate::data::volumes) struct Packer {
    written: HashMap<Raw, Option<Stamp>>,
}

impl Packer {
    /// Writes what differs from the view before.
    pub(in crate::data::volumes) fn write(&mut self, view: View, to: impl Write) -> io::Result<()> {
        let ((entries, content), mut archive) = (view.open(), Archive::new(to)?);
        let mut before = std::mem::take(&mut self.written);
        for entry in entries {
            let entry = entry?;
            if entry.stamp.is_none() || before.get(&entry.path) != Some(&entry.stamp) {
                let reader = content.read(&entry)?;
                if let Kind::File { first, .. } = &entry.kind
                    && (reader.is_none() || first.as_ref().is_some_and(|first| !self.written.contains_key(first)))
                {
                    continue;
                }
                // A file that shrinks meanwhile is padded. The next view has it again.
                let content: Box<dyn Read> = reader.map_or(Box::new(io::empty()), |reader| Box::new(reader));
                archive.add(entry.path.path(), &entry.kind, &entry.attributes, content.chain(io::repeat(0)))?;
            }
            before.remove(&entry.path);
            self.written.insert(entry.path, entry.stamp);
        }
        let removed = before.keys().map(|path| path.0.as_bytes()).collect::<Vec<_>>().join(&0);
        let kind = Kind::File { size: removed.len() as u64, links: 1, first: None, copy: None };
        archive.add(REMOVED.as_ref(), &kind, &Attributes { mode: 0o600, ..Attributes::default() }, &removed[..])?;
        archive.finish()
    }
}
