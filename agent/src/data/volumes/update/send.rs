//! Finds what a copy lacks. The sender remembers what it has sent, so it asks the other host nothing.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use data_encoding::BASE64;
use pontoon_proto::volumes::{Change, Raw};
use tempfile::NamedTempFile;

use super::list::{self, HASH_BYTES, LIST, Sent, Shape};
use super::write_change;
use crate::data::volumes::archive::compressor;
use crate::data::volumes::capture::{Content, Entry, Kind, View};
use crate::data::volumes::records::{self, Records};
use crate::data::volumes::tree::is_zero;

pub(in crate::data::volumes) struct Sender<W: Write> {
    folder: PathBuf,
    out: BufWriter<zstd::Encoder<'static, W>>,
    /// What the copy has after all that was sent.
    list: Option<File>,
    new_list: Option<NamedTempFile>,
    /// Whether the first path of each file with hard links was written in this pass; absent if it was left out.
    firsts: HashMap<Raw, bool>,
}

impl<W: Write> Sender<W> {
    /// `folder` is for this copy alone, which has the update `base`.
    pub(in crate::data::volumes) fn new(folder: &Path, base: Option<u64>, out: W) -> io::Result<Self> {
        let wanted = base.map(|base| folder.join(format!("{LIST}{base}")));
        for found in fs::read_dir(folder)? {
            let path = found?.path();
            if path.is_file() && Some(&path) != wanted.as_ref() {
                fs::remove_file(path)?;
            }
        }
        let (list, out) = (wanted.and_then(|path| File::open(path).ok()), BufWriter::new(compressor(out)?));
        Ok(Self { folder: folder.to_owned(), out, list, new_list: None, firsts: HashMap::new() })
    }

    /// Sends what makes the copy equal to `view`.
    pub(in crate::data::volumes) fn send(&mut self, view: View) -> io::Result<()> {
        let ((entries, content), file) = (view.open(), NamedTempFile::new_in(&self.folder)?);
        let is_known = self.list.is_some();
        let mut before = self.list.take().into_iter().flat_map(records::read::<Sent>).peekable();
        let (mut after, mut removed) = (Records::new(file.reopen()?), None);
        self.firsts.clear();
        for entry in entries {
            let entry = entry?;
            let path = entry.path.path();
            while let Some(gone) = before.next_if(|sent| !sent.as_ref().is_ok_and(|sent| sent.path.path() >= path)) {
                self.remove(gone?.path, &mut removed)?;
            }
            let old = before.next_if(|sent| sent.as_ref().is_ok_and(|sent| sent.path == entry.path)).transpose()?;
            if !is_known && path.iter().count() == 1 {
                write_change(&mut self.out, &Change::Remove { path: entry.path.clone() })?;
            }
            if !matches!(entry.kind, Kind::Folder) && old.as_ref().is_some_and(|old| old.shape == Shape::Folder) {
                self.remove(entry.path.clone(), &mut removed)?;
            }
            let was_there = old.is_some();
            match self.entry(&entry, old, &content)? {
                Some(shape) => after.add(&Sent::new(&entry, shape)?)?,
                None if was_there => self.remove(entry.path, &mut removed)?,
                None => {}
            }
        }
        before.try_for_each(|gone| self.remove(gone?.path, &mut removed))?;
        (self.list, self.new_list) = (Some(after.finish()?), Some(file));
        Ok(())
    }

    /// Skips what is below the `last` path that was removed.
    fn remove(&mut self, path: Raw, last: &mut Option<Raw>) -> io::Result<()> {
        if last.as_ref().is_some_and(|last| path.path().starts_with(last.path())) {
            return Ok(());
        }
        *last = Some(path.clone());
        write_change(&mut self.out, &Change::Remove { path })
    }

    /// `None` if the file is gone.
    fn entry(&mut self, entry: &Entry, old: Option<Sent>, content: &Content) -> io::Result<Option<Shape>> {
        let is_same = entry.stamp.is_some() && old.as_ref().is_some_and(|old| old.stamp == entry.stamp);
        let (old, path, attributes) = (old.map(|old| old.shape), entry.path.clone(), entry.attributes.clone());
        let (shape, change) = match &entry.kind {
            Kind::Folder | Kind::Symlink(_) if is_same => return Ok(old),
            Kind::Folder => (Shape::Folder, Change::Folder { path, attributes }),
            Kind::Symlink(target) => (Shape::Symlink, Change::Symlink { path, target: target.clone(), attributes }),
            Kind::File { first: Some(first), .. } => {
                let (Some(is_new), shape) = (self.firsts.get(first), Shape::HardLink(first.clone())) else {
                    return Ok(None);
                };
                if is_same && !is_new && old.as_ref() == Some(&shape) {
                    return Ok(old);
                }
                (shape, Change::HardLink { path, first: first.clone() })
            }
            Kind::File { links: 1, .. } => {
                return match old {
                    Some(Shape::File(..)) if is_same => Ok(old),
                    Some(Shape::File(size, hashes)) => self.file(entry, content, Some((size, hashes))),
                    _ => self.file(entry, content, None),
                };
            }
            Kind::File { .. } => {
                let is_new = !is_same || old != Some(Shape::Linked);
                if is_new && self.file(entry, content, None)?.is_none() {
                    return Ok(None);
                }
                self.firsts.insert(path, is_new);
                return Ok(Some(Shape::Linked));
            }
        };
        write_change(&mut self.out, &change).map(|()| Some(shape))
    }

    fn file(&mut self, entry: &Entry, content: &Content, old: Option<(u64, String)>) -> io::Result<Option<Shape>> {
        let Some(reader) = content.read(entry)? else { return Ok(None) };
        write_change(&mut self.out, &Change::Open { path: entry.path.clone(), patch: old.is_some() })?;
        let (old_size, old_hashes) = old.unwrap_or_default();
        let old_hashes = BASE64.decode(old_hashes.as_bytes()).map_err(io::Error::other)?;
        let mut old_hashes = old_hashes.chunks(HASH_BYTES);
        let (size, hashes) = list::hash_blocks(reader, |offset, block, hash| {
            let is_hole = offset >= old_size && is_zero(block);
            if old_hashes.next() == Some(hash) || is_hole {
                return Ok(());
            }
            write_change(&mut self.out, &Change::Write { offset, length: block.len() as u32 })?;
            self.out.write_all(block)
        })?;
        write_change(&mut self.out, &Change::Close { size, attributes: entry.attributes.clone() })?;
        Ok(Some(Shape::File(size, hashes)))
    }

    /// The list before stays until the next update, since the copy may not get this one.
    pub(in crate::data::volumes) fn finish(self, id: u64) -> io::Result<()> {
        if let Some(list) = self.new_list {
            list.as_file().sync_all()?;
            list.persist(self.folder.join(format!("{LIST}{id}")))?;
        }
        self.out.into_inner().map_err(io::IntoInnerError::into_error)?.finish()?.flush()
    }
}
