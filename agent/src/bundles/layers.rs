//! Keeps installed dependencies in layers of their own, so that a change of the source stores and ships only the source (decision 0045).
//!
//! A layer has the format of a bundle. The same files give the same layer, whenever they were installed.

use std::collections::btree_map::{BTreeMap, Entry as Slot};
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};

use pontoon_model::{BlobRef, MemoryBytes, Runtime};
use tar::{Archive, Builder, Header};
use tempfile::NamedTempFile;

use super::archive::{self, APP_FOLDER, APP_ID, ArchiveError, Budget, LAYER_LIST, LIMITS};
use super::hashing::Hashing;

/// 2 January 1980, which zip can store in every time zone.
const DATE: u64 = 315_619_200;
/// Within the folders of dependencies, what is made from the app's source.
const VOLATILE: [&str; 4] = ["node_modules/.cache", "node_modules/.vite", "vendor/composer", "vendor/autoload.php"];
/// A build may leave a folder of dependencies as a link to a folder here, whose name then stands for its content.
const CACHE: &str = "/cache";

/// Where a runtime installs dependencies.
pub(crate) fn folders(runtime: &Runtime) -> &'static [&'static str] {
    match runtime.name().split('-').next() {
        Some("python") => &[".venv", "node_modules"],
        Some("node") => &["node_modules"],
        Some("php") => &["vendor"],
        Some("ruby") => &["vendor/bundle"],
        _ => &[],
    }
}

/// The layers below a bundle, lowest first.
pub(crate) fn of(bundle: &Path) -> io::Result<Vec<BlobRef>> {
    let mut archive = Archive::new(zstd::Decoder::new(File::open(bundle)?)?);
    match archive.entries()?.next().transpose()? {
        Some(first) if first.path()? == Path::new(LAYER_LIST) => Ok(serde_json::from_reader(first)?),
        _ => Ok(Vec::new()),
    }
}

/// The files of a build, split up.
pub(crate) struct Split {
    /// Files that are named after their digests.
    pub(crate) layers: Vec<BlobRef>,
    /// The folders that are still in the cache, and where.
    pub(crate) cached: Vec<(&'static str, String)>,
    rest: NamedTempFile,
}

type Packer = Builder<zstd::Encoder<'static, Hashing<NamedTempFile>>>;

fn packer(to: &Path) -> Result<Packer, ArchiveError> {
    let mut builder =
        Builder::new(zstd::Encoder::new(Hashing::new(NamedTempFile::new_in(to)?), zstd::DEFAULT_COMPRESSION_LEVEL)?);
    archive::folder_entry(&mut builder)?;
    Ok(builder)
}

/// Splits the archive of a folder, perhaps named `top`, which belongs at `within` in the app, into files in `to`.
/// `None` if a hard link would lead from one layer to another, which Docker cannot load.
pub(crate) fn split(
    from: impl Read,
    top: Option<&str>,
    within: &str,
    folders: &[&'static str],
    to: &Path,
) -> Result<Option<Split>, ArchiveError> {
    let layer_of = |name: &Path| {
        folders
            .iter()
            .copied()
            .find(|folder| name.starts_with(folder))
            .filter(|_| !VOLATILE.iter().any(|path| name.starts_with(path)))
    };
    let (mut rest, mut packers, mut cached, mut budget) =
        (packer(to)?, BTreeMap::new(), Vec::new(), Budget::new(LIMITS));
    for entry in Archive::new(from).entries()? {
        let mut entry = entry?;
        let is_top = !within.is_empty() && Some(&*entry.path()?) == top.map(Path::new);
        let inner = archive::inner_name(&entry.path()?, top)?.map(|name| Path::new(within).join(name));
        let Some(name) = inner.or(is_top.then(|| PathBuf::from(within))) else { continue };
        budget.spend(entry.size())?;
        let (path, date, layer) =
            (Path::new(APP_FOLDER).join(&name), entry.header().mtime().unwrap_or(0), layer_of(&name));
        let original = archive::hard_link(&entry, top)?.map(|target| Path::new(within).join(target));
        if original.as_ref().is_some_and(|target| layer_of(target) != layer) {
            return Ok(None);
        }
        let original = original.map(|target| Path::new(APP_FOLDER).join(target));
        let Some(folder) = layer else {
            archive::append(&mut rest, &mut entry, &path, original, APP_ID, date)?;
            continue;
        };
        if name == Path::new(folder) {
            if let Some(target) = entry.link_name()?.filter(|target| target.parent() == Some(Path::new(CACHE))) {
                cached.push((folder, target.to_string_lossy().into_owned()));
                continue;
            }
            // The volatile files would otherwise give it to root.
            if entry.header().entry_type().is_dir() {
                archive::append(&mut rest, &mut entry, &path, None, APP_ID, DATE)?;
            }
        }
        let packer = match packers.entry(folder) {
            Slot::Occupied(known) => known.into_mut(),
            Slot::Vacant(new) => new.insert(packer(to)?),
        };
        // Python compares it with the date in the compiled file.
        let date = if name.extension().is_some_and(|ending| ending == "py") && folder == ".venv" { date } else { DATE };
        archive::append(packer, &mut entry, &path, original, APP_ID, date)?;
    }
    let layers = packers.into_values().map(|packer| keep(packer, to)).collect::<io::Result<_>>()?;
    Ok(Some(Split { layers, cached, rest: rest.into_inner()?.finish()?.finish()?.0 }))
}

/// Makes one layer of an archive whose paths begin in the app's folder.
pub(crate) fn pack(from: impl Read, to: &Path) -> Result<BlobRef, ArchiveError> {
    let (mut layer, mut budget) = (packer(to)?, Budget::new(LIMITS));
    for entry in Archive::new(from).entries()? {
        let mut entry = entry?;
        let Some(name) = archive::inner_name(&entry.path()?, None)? else { continue };
        budget.spend(entry.size())?;
        let original = archive::hard_link(&entry, None)?.map(|target| Path::new(APP_FOLDER).join(target));
        archive::append(&mut layer, &mut entry, &Path::new(APP_FOLDER).join(name), original, APP_ID, DATE)?;
    }
    Ok(keep(layer, to)?)
}

fn keep(packer: Packer, to: &Path) -> io::Result<BlobRef> {
    let (file, digest, size) = packer.into_inner()?.finish()?.finish()?;
    file.persist(to.join(digest.to_string()))?.sync_all()?;
    Ok(BlobRef { digest, size: MemoryBytes(size) })
}

impl Split {
    /// Writes the list of the layers and the remaining files, as two frames of zstd that read as one archive.
    pub(crate) fn write_bundle(mut self, path: &Path) -> io::Result<()> {
        let mut file = File::create(path)?;
        if !self.layers.is_empty() {
            let (list, mut header, mut start) =
                (serde_json::to_vec(&self.layers)?, Header::new_gnu(), Builder::new(Vec::new()));
            header.set_size(list.len() as u64);
            start.append_data(&mut header, LAYER_LIST, &list[..])?;
            file.write_all(&zstd::encode_all(&start.get_ref()[..], 0)?)?;
        }
        self.rest.rewind()?;
        io::copy(&mut self.rest, &mut file)?;
        file.sync_all()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use tar::EntryType::{self, Directory, Link, Regular, Symlink};

    use super::*;

    const FOLDERS: &[&str] = &[".venv", "node_modules"];

    pub(crate) fn built(date: u64, entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
        let mut builder = Builder::new(Vec::new());
        for (name, kind, text) in entries {
            let mut header = Header::new_gnu();
            header.set_entry_type(*kind);
            header.set_mode(0o755);
            header.set_mtime(date);
            header.set_size(if *kind == Regular { text.len() as u64 } else { 0 });
            match kind {
                Link | Symlink => builder.append_link(&mut header, name, text).unwrap(),
                _ => builder.append_data(&mut header, name, text.as_bytes()).unwrap(),
            }
        }
        builder.into_inner().unwrap()
    }

    #[test]
    fn builds_with_the_same_dependencies_share_a_layer_and_unpack_whole() {
        let folder = tempfile::tempdir().unwrap();
        let (to, bundle) = (folder.path(), folder.path().join("bundle"));
        let build = |date, source, package| {
            let files = [
                ("app/main.js", Regular, source),
                ("app/node_modules/", Directory, ""),
                ("app/node_modules/.cache/main", Regular, source),
                ("app/node_modules/a.js", Regular, package),
                ("app/node_modules/b.js", Link, "app/node_modules/a.js"),
            ];
            split(&built(date, &files)[..], Some("app"), "", FOLDERS, to)
                .unwrap()
                .unwrap()
                .write_bundle(&bundle)
                .unwrap();
            of(&bundle).unwrap()
        };
        let (other, first) = (build(1, "one", "v0"), build(1, "one", "v1"));
        assert!(build(2, "two", "v1") == first && other != first);
        for file in [to.join(first[0].digest.to_string()), bundle] {
            archive::unpack(zstd::Decoder::new(File::open(file).unwrap()).unwrap(), to, LIMITS).unwrap();
        }
        let read = |name| std::fs::read_to_string(to.join("app").join(name)).unwrap();
        assert_eq!(["main.js", "node_modules/.cache/main", "node_modules/b.js"].map(read), ["two", "two", "v1"]);
    }

    #[test]
    fn a_folder_in_the_cache_gives_the_layer_that_it_would_in_the_app() {
        let folder = tempfile::tempdir().unwrap();
        let split =
            |top, within, files: &[_]| split(&built(7, files)[..], Some(top), within, FOLDERS, folder.path()).unwrap();
        let linked = split("app", "", &[("app/.venv", Symlink, "/cache/k")]).unwrap();
        assert_eq!((linked.layers, linked.cached), (Vec::new(), vec![(".venv", "/cache/k".to_owned())]));
        let cached = split("k", ".venv", &[("k/", Directory, ""), ("k/a.py", Regular, "a")]).unwrap();
        let own = split("app", "", &[("app/.venv/", Directory, ""), ("app/.venv/a.py", Regular, "a")]).unwrap();
        assert!(cached.layers == own.layers && own.layers.len() == 1);
        assert!(split("app", "", &[("app/a", Regular, ""), ("app/node_modules/a", Link, "app/a")]).is_none());
    }
}
