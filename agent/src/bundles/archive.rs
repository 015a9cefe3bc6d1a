//! Archives of users' files. Every entry is checked before it is unpacked or passed on.

use std::fs;
use std::io::{self, Read, Write};
use std::path::{Component, Path, PathBuf};

use pontoon_kit::clock;
use tar::{Archive, Builder, Entry, EntryType, Header};

/// User and group id of all files in a servo or build.
pub const APP_ID: u64 = 10_001;
/// Limits of an archive: more is a mistake or an attack, and would fill the host's disk.
pub const LIMITS: Limits = Limits { files: 200_000, bytes: 2 * 1024 * 1024 * 1024 };
/// Prefix of OCI whiteouts: files in an image layer that delete others. No user's file has such a name.
const WHITEOUT: &str = ".wh.";
/// The first bytes of Linux programs and libraries.
const ELF: &[u8] = b"\x7fELF";
/// The folder inside a bundle that holds the app.
pub const APP_FOLDER: &str = "app";
/// The first file of a bundle that has layers. It is outside of the app's folder, so released agents refuse such a bundle.
pub const LAYER_LIST: &str = "pontoon-layers.json";

/// Limits of an archive's contents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    pub files: u64,
    /// Uncompressed size of all files together.
    pub bytes: u64,
}

/// Why an archive was refused.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("cannot read or write the archive")]
    Io(#[from] io::Error),
    #[error("the archive's entry {0:?} is outside of the app's folder")]
    Outside(String),
    #[error("the archive holds more than {} files or {} MiB", .0.files, .0.bytes / (1024 * 1024))]
    TooLarge(Limits),
}

/// Copies the source that a user has uploaded, as [`rewrite`] does. Its files have no dates, so that the same source has the same
/// digest; they get the current one. Otherwise browsers would keep a file that was replaced by one of the same length.
pub fn rewrite_source(from: impl Read, to: impl Write) -> Result<(), ArchiveError> {
    copy(from, to, None, APP_FOLDER, LIMITS, clock::unix_millis() / 1000)
}

/// Like [`rewrite_source`], but owned by root and not below a folder: as `docker build` expects it.
pub fn rewrite_context(from: impl Read, to: impl Write) -> Result<(), ArchiveError> {
    copy(from, to, None, "", LIMITS, clock::unix_millis() / 1000)
}

/// Copies the entries of `from` to `to`, below [`APP_FOLDER`] and owned by the app's user. If the entries of `from` are
/// already below a folder, `strip` is its name. Devices, sockets and whiteouts are left out.
pub fn rewrite(from: impl Read, to: impl Write, strip: Option<&str>, limits: Limits) -> Result<(), ArchiveError> {
    copy(from, to, strip, APP_FOLDER, limits, 0)
}

/// If `below` is a name, puts all entries below that folder, for the app's user. `undated` is the date of files without one, in Unix seconds.
fn copy(
    from: impl Read,
    to: impl Write,
    strip: Option<&str>,
    below: &str,
    limits: Limits,
    undated: u64,
) -> Result<(), ArchiveError> {
    let mut archive = Archive::new(from);
    let mut builder = Builder::new(to);
    let mut budget = Budget::new(limits);
    let owner = if below.is_empty() { 0 } else { APP_ID };
    if !below.is_empty() {
        folder_entry(&mut builder)?;
    }
    for entry in archive.entries()? {
        let mut entry = entry?;
        let Some(name) = inner_name(&entry.path()?, strip)? else { continue };
        let path = Path::new(below).join(&name);
        budget.spend(entry.size())?;
        let date = entry.header().mtime().ok().filter(|date| *date != 0).unwrap_or(undated);
        let original = hard_link(&entry, strip)?.map(|target| Path::new(below).join(target));
        append(&mut builder, &mut entry, &path, original, owner, date)?;
    }
    builder.into_inner()?.flush()?;
    Ok(())
}

/// The file that an entry is a hard link to, below the folder `strip`.
pub(crate) fn hard_link(entry: &Entry<'_, impl Read>, strip: Option<&str>) -> Result<Option<PathBuf>, ArchiveError> {
    let target = entry.link_name()?.filter(|_| entry.header().entry_type().is_hard_link());
    target.map_or(Ok(None), |target| inner_name(&target, strip))
}

/// Writes a file, a folder or a link as `path`, and nothing for other entries. `original` is what a hard link leads to.
pub(crate) fn append(
    builder: &mut Builder<impl Write>,
    entry: &mut Entry<'_, impl Read>,
    path: &Path,
    original: Option<PathBuf>,
    owner: u64,
    date: u64,
) -> io::Result<()> {
    let (kind, mut header) = (entry.header().entry_type(), Header::new_gnu());
    header.set_uid(owner);
    header.set_gid(owner);
    // Without setuid and sticky bits.
    header.set_mode(entry.header().mode()? & 0o777);
    header.set_mtime(date);
    header.set_entry_type(kind);
    header.set_size(0);
    match kind {
        EntryType::Directory => builder.append_data(&mut header, path, io::empty()),
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
            header.set_entry_type(EntryType::Regular);
            header.set_size(entry.size());
            builder.append_data(&mut header, path, entry)
        }
        EntryType::Symlink => {
            entry.link_name()?.map_or(Ok(()), |target| builder.append_link(&mut header, path, target))
        }
        EntryType::Link => original.map_or(Ok(()), |target| builder.append_link(&mut header, path, target)),
        _ => Ok(()),
    }
}

/// Unpacks the app of a bundle into `folder`, which is created. The tar library refuses links that lead out of it.
pub fn unpack(from: impl Read, folder: &Path, limits: Limits) -> Result<(), ArchiveError> {
    fs::create_dir_all(folder)?;
    let mut archive = Archive::new(from);
    let mut budget = Budget::new(limits);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let name = entry.path()?.into_owned();
        let inner = inner_name(&name, Some(APP_FOLDER))?;
        budget.spend(entry.size())?;
        if inner.is_some() && !entry.unpack_in(folder)? {
            return Err(ArchiveError::Outside(name.display().to_string()));
        }
    }
    Ok(())
}

/// Whether a bundle has no programs and libraries of a certain architecture.
pub fn is_portable(bundle: &Path) -> Result<bool, ArchiveError> {
    let mut archive = Archive::new(zstd::Decoder::new(fs::File::open(bundle)?)?);
    for entry in archive.entries()? {
        let mut start = Vec::new();
        entry?.take(ELF.len() as u64).read_to_end(&mut start)?;
        if start == ELF {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(crate) fn folder_entry(builder: &mut Builder<impl Write>) -> Result<(), ArchiveError> {
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::Directory);
    header.set_uid(APP_ID);
    header.set_gid(APP_ID);
    header.set_mode(0o755);
    header.set_size(0);
    builder.append_data(&mut header, APP_FOLDER, io::empty())?;
    Ok(())
}

/// The entry's path below the folder; `None` for the folder itself, for whiteouts and for the list of layers.
pub(crate) fn inner_name(path: &Path, strip: Option<&str>) -> Result<Option<PathBuf>, ArchiveError> {
    let outside = || ArchiveError::Outside(path.display().to_string());
    let mut clean = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) if name.as_encoded_bytes().starts_with(WHITEOUT.as_bytes()) => return Ok(None),
            Component::Normal(name) => clean.push(name),
            Component::CurDir => {}
            Component::ParentDir | Component::RootDir | Component::Prefix(_) => return Err(outside()),
        }
    }
    let inner = match strip {
        Some(_) if clean == Path::new(LAYER_LIST) => return Ok(None),
        Some(folder) => clean.strip_prefix(folder).map_err(|_| outside())?.to_owned(),
        None => clean,
    };
    Ok(Some(inner).filter(|inner| !inner.as_os_str().is_empty()))
}

pub(crate) struct Budget {
    limits: Limits,
    files: u64,
    bytes: u64,
}

impl Budget {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { limits, files: 0, bytes: 0 }
    }

    pub(crate) fn spend(&mut self, bytes: u64) -> Result<(), ArchiveError> {
        self.files += 1;
        self.bytes = self.bytes.saturating_add(bytes);
        if self.files > self.limits.files || self.bytes > self.limits.bytes {
            return Err(ArchiveError::TooLarge(self.limits));
        }
        Ok(())
    }
}

/// The default of zstd.
pub(crate) const ZSTD_LEVEL: i32 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    fn archive(entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
        let mut builder = Builder::new(Vec::new());
        for (name, kind, body) in entries {
            let mut header = Header::new_gnu();
            header.set_entry_type(*kind);
            header.set_mode(0o4755);
            let link = matches!(kind, EntryType::Symlink | EntryType::Link);
            header.set_size(if link { 0 } else { body.len() as u64 });
            // Written directly, as the builder refuses the invalid names that are tested here.
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            if link {
                header.as_old_mut().linkname[..body.len()].copy_from_slice(body.as_bytes());
            }
            header.set_cksum();
            builder.append(&header, if link { &b""[..] } else { body.as_bytes() }).unwrap();
        }
        builder.into_inner().unwrap()
    }

    fn names(bytes: &[u8]) -> Vec<String> {
        let mut archive = Archive::new(bytes);
        let entries = archive.entries().unwrap().map(Result::unwrap);
        entries.map(|entry| entry.path().unwrap().display().to_string()).collect()
    }

    fn rewritten(entries: &[(&str, EntryType, &str)], strip: Option<&str>) -> Result<Vec<u8>, ArchiveError> {
        let mut out = Vec::new();
        rewrite(&archive(entries)[..], &mut out, strip, Limits { files: 10, bytes: 100 })?;
        Ok(out)
    }

    #[test]
    fn a_bundle_with_a_program_runs_on_one_architecture_only() {
        let is_portable = |files: &[(&str, EntryType, &str)]| {
            let file = tempfile::NamedTempFile::new().unwrap();
            fs::write(file.path(), zstd::encode_all(&archive(files)[..], 0).unwrap()).unwrap();
            super::is_portable(file.path()).unwrap()
        };
        let text = ("app/main.py", EntryType::Regular, "print(1)");
        let link = ("app/python", EntryType::Symlink, "/usr/bin/python3");
        assert!(is_portable(&[text, link]));
        assert!(!is_portable(&[text, ("app/x.so", EntryType::Regular, "\x7fELF\u{2}\u{1}")]));
    }

    #[test]
    fn all_entries_are_moved_below_app_and_belong_to_its_user() {
        let out =
            rewritten(&[("./a.py", EntryType::Regular, "x"), ("b", EntryType::Symlink, "/usr/bin/b")], None).unwrap();
        assert_eq!(names(&out), ["app", "app/a.py", "app/b"]);
        let mut archive = Archive::new(&out[..]);
        for entry in archive.entries().unwrap() {
            let entry = entry.unwrap();
            let header = entry.header();
            assert_eq!((header.uid().unwrap(), header.gid().unwrap()), (APP_ID, APP_ID));
            assert_eq!(header.mode().unwrap() & 0o7000, 0, "no setuid");
        }
    }

    #[test]
    fn files_of_a_source_get_the_current_date() {
        let dates = |bytes: &[u8]| {
            let mut archive = Archive::new(bytes);
            let entries = archive.entries().unwrap().skip(1);
            entries.map(|entry| entry.unwrap().header().mtime().unwrap()).collect::<Vec<_>>()
        };
        let source = archive(&[("a.css", EntryType::Regular, "x")]);
        let before = clock::unix_millis() / 1000;
        let mut out = Vec::new();
        rewrite_source(&source[..], &mut out).unwrap();
        assert!(dates(&out)[0] >= before);
        let mut again = Vec::new();
        rewrite(&out[..], &mut again, Some(APP_FOLDER), LIMITS).unwrap();
        assert_eq!(dates(&again), dates(&out), "what has a date keeps it");
    }

    #[test]
    fn a_folder_can_be_stripped_also_from_hard_links() {
        let entries = [
            ("app/a", EntryType::Regular, "x"),
            ("app/b", EntryType::Link, "app/a"),
            ("app/", EntryType::Directory, ""),
        ];
        assert_eq!(names(&rewritten(&entries, Some("app")).unwrap()), ["app", "app/a", "app/b"]);
    }

    #[test]
    fn devices_and_whiteouts_are_left_out() {
        let entries = [
            ("null", EntryType::Char, ""),
            (".wh..wh..opq", EntryType::Regular, ""),
            ("d/.wh.x", EntryType::Regular, ""),
        ];
        assert_eq!(names(&rewritten(&entries, None).unwrap()), ["app"]);
    }

    #[test]
    fn paths_outside_of_the_folder_are_refused() {
        for name in ["../x", "/etc/passwd", "a/../../x"] {
            let error = rewritten(&[(name, EntryType::Regular, "x")], None).unwrap_err();
            assert!(matches!(&error, ArchiveError::Outside(entry) if entry == name), "{name}: {error}");
        }
        let hard = rewritten(&[("x", EntryType::Link, "../../etc/shadow")], None);
        assert!(matches!(hard, Err(ArchiveError::Outside(_))));
    }

    #[test]
    fn an_archive_beyond_the_limits_is_refused() {
        let big = "x".repeat(101);
        assert!(matches!(rewritten(&[("a", EntryType::Regular, &big)], None), Err(ArchiveError::TooLarge(_))));
        let many: Vec<(&str, EntryType, &str)> = vec![("a", EntryType::Regular, ""); 11];
        assert!(matches!(rewritten(&many, None), Err(ArchiveError::TooLarge(_))));
    }

    #[test]
    fn unpacking_stays_in_its_folder() {
        let folder = tempfile::tempdir().unwrap();
        let good = archive(&[("app/", EntryType::Directory, ""), ("app/x", EntryType::Regular, "1")]);
        unpack(&good[..], folder.path(), LIMITS).unwrap();
        assert_eq!(fs::read(folder.path().join("app/x")).unwrap(), b"1");
        let bad = archive(&[("app/l", EntryType::Symlink, "/"), ("app/l/evil", EntryType::Regular, "1")]);
        assert!(unpack(&bad[..], &folder.path().join("2"), LIMITS).is_err());
    }
}
