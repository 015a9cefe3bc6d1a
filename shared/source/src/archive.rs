//! Brings uploads into the form that everything else expects of a source: a tar.gz without a folder around it. What is in it is
//! checked afterwards, by [`inspect`](crate::inspect()).

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Component, Path, PathBuf};

use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use pontoon_api::builds::source::MAX_IMAGE_UNPACKED;
use tar::{EntryType, Header};
use tempfile::NamedTempFile;
use zip::read::{Config, ZipFile};
use zip::unstable::read::ZipIterable;
use zip::{System, ZipReadOptions};

use super::error::SourceError;
use super::inspect::excess;
use super::path::inside;

/// The folder with Finder's own data about the files in a zip.
const FINDER: &str = "__MACOSX/";
/// How much of a link's target is read, in bytes: more than is accepted.
const MAX_TARGET: u64 = 4096;

/// Converts a zip, tar or tar.zst to a tar.gz. `None` for anything else, which is a tar.gz or will be refused as none.
pub(crate) fn convert(upload: &Path) -> Result<Option<NamedTempFile>, SourceError> {
    let mut start = Vec::new();
    let read = open(upload).and_then(|file| file.take(512).read_to_end(&mut start));
    read.map_err(|error| unreadable("", error))?;
    let converted = match &start[..] {
        [b'P', b'K', 3, 4, ..] => write_beside(upload, "zip", |output| unzip(upload, output)),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => write_beside(upload, "tar.zst", |output| {
            io::copy(&mut zstd::Decoder::with_buffer(open(upload)?)?, output).map(drop)
        }),
        start if start.get(257..262) == Some(b"ustar") => {
            write_beside(upload, "tar", |output| io::copy(&mut open(upload)?, output).map(drop))
        }
        _ => return Ok(None),
    };
    converted.map(Some)
}

/// A copy of the tar.gz `archive` without the folder that is around all its files. It is written beside `upload`.
pub(crate) fn without_top_folder(upload: &Path, archive: &Path) -> Result<NamedTempFile, SourceError> {
    write_beside(upload, "tar.gz", |output| leave_out_folder(archive, output))
}

fn open(path: &Path) -> io::Result<BufReader<File>> {
    File::open(path).map(BufReader::new)
}

/// An error that is not about the source's content is one of the `kind` of file.
fn unreadable(kind: &str, error: io::Error) -> SourceError {
    let damaged = |error| SourceError::Bad(format!("the uploaded {kind} file cannot be read: {error}"));
    error.downcast().unwrap_or_else(damaged)
}

/// Writes a tar.gz into the folder of `upload`.
fn write_beside(
    upload: &Path,
    kind: &str,
    write: impl FnOnce(&mut Output) -> io::Result<()>,
) -> Result<NamedTempFile, SourceError> {
    let written: io::Result<NamedTempFile> = (|| {
        let file = NamedTempFile::new_in(upload.parent().unwrap_or(Path::new(".")))?;
        let gzip = GzEncoder::new(BufWriter::new(file.reopen()?), Compression::default());
        let mut output = Output { gzip, expanded: 0, uploaded: fs::metadata(upload)?.len() };
        write(&mut output)?;
        output.gzip.finish()?.flush()?;
        Ok(file)
    })();
    written.map_err(|error| unreadable(kind, error))
}

/// Compresses a tar, up to the limits of a source.
struct Output {
    gzip: GzEncoder<BufWriter<File>>,
    /// Bytes of the tar.
    expanded: u64,
    /// Bytes of the upload.
    uploaded: u64,
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.gzip.write(bytes)?;
        self.expanded += written as u64;
        let excess = excess(self.expanded, self.uploaded, MAX_IMAGE_UNPACKED);
        excess.map_or(Ok(written), |why| Err(io::Error::other(SourceError::TooLarge(why))))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.gzip.flush()
    }
}

type Tar<'a> = tar::Builder<&'a mut Output>;

fn unzip(upload: &Path, output: &mut Output) -> io::Result<()> {
    let mut zip = ZipIterable::try_new(open(upload)?, Config::default())?;
    let mut entries = zip.files_with_reader(open(upload)?, ZipReadOptions::new())?;
    let mut tar = Tar::new(output);
    while let Some(entry) = entries.next() {
        append(&mut tar, entry?)?;
    }
    tar.finish()
}

fn append<R: Read>(tar: &mut Tar<'_>, mut entry: ZipFile<'_, R>) -> io::Result<()> {
    let is_unix = entry.system() == System::Unix;
    // Some programs write the separators of Windows, whichever system they claim. On Unix, a name may have one.
    let name = entry.name()?.into_owned();
    let name = if is_unix && name.contains('/') { name } else { name.replace('\\', "/") };
    let refused =
        |why| io::Error::other(SourceError::Bad(format!("the entry {name:?} {why}; the archive is rejected")));
    let path = inside(name.as_bytes()).map_err(refused)?.join("/");
    if path.is_empty() || name.starts_with(FINDER) {
        return Ok(());
    }
    let mut header = Header::new_gnu();
    header.set_mode(0o755);
    header.set_size(0);
    if entry.is_dir() {
        header.set_entry_type(EntryType::Directory);
        return tar.append_data(&mut header, path, io::empty());
    }
    if entry.is_symlink() {
        header.set_entry_type(EntryType::Symlink);
        let mut target = String::new();
        entry.take(MAX_TARGET).read_to_string(&mut target)?;
        return tar.append_link(&mut header, path, target);
    }
    let (size, mode) = (entry.size(), entry.external_attributes() >> 16);
    let mut start = Vec::new();
    (&mut entry).take(4).read_to_end(&mut start)?;
    // Windows has no such mode, so there programs are recognized by their content.
    let is_program = mode & 0o111 != 0 || !is_unix && (start.starts_with(b"#!") || start == b"\x7fELF");
    header.set_mode(if is_program { 0o755 } else { 0o644 });
    header.set_size(size);
    let mut content = start.as_slice().chain(&mut entry).take(size);
    tar.append_data(&mut header, path, &mut content)?;
    // The checksum is compared at the end of the entry.
    if content.limit() > 0 || entry.read(&mut [0])? > 0 {
        return Err(refused("does not have the size given in its header".to_owned()));
    }
    Ok(())
}

/// Copies the tar.gz at `archive` without the only folder at its top.
fn leave_out_folder(archive: &Path, output: &mut Output) -> io::Result<()> {
    let below = |path: &Path| -> PathBuf {
        path.components().filter(|part| matches!(part, Component::Normal(_))).skip(1).collect()
    };
    let mut tar = Tar::new(output);
    for entry in tar::Archive::new(MultiGzDecoder::new(open(archive)?)).entries()? {
        let mut entry = entry?;
        let (mut header, path) = (entry.header().clone(), below(&entry.path()?));
        let target = entry.link_name()?.map(|target| target.into_owned());
        match (header.entry_type(), target) {
            // Comments, and the folder itself.
            (EntryType::XGlobalHeader, _) => {}
            _ if path.as_os_str().is_empty() => {}
            (EntryType::Link, Some(target)) => tar.append_link(&mut header, path, below(&target))?,
            (EntryType::Symlink, Some(target)) => tar.append_link(&mut header, path, target)?,
            _ => tar.append_data(&mut header, path, &mut entry)?,
        }
    }
    tar.finish()
}

#[cfg(test)]
mod tests;
