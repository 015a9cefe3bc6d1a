//! Images as `docker save` writes them, in parts: each large file of the archive, which mostly is a layer, is a blob of its own, or several. So images
//! share the blobs of their common layers. The bundle is the rest of the archive, with a list of the parts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Component, Path, PathBuf};

use pontoon_model::{BlobRef, Digest, MemoryBytes};
use serde::{Deserialize, Serialize};
use tar::{Archive, Builder, Header};

use super::archive::ZSTD_LEVEL;
use super::hashing::Hashing;

/// Smaller files stay in the bundle.
const PART_MIN: u64 = 64 * 1024;
/// The last file of a bundle. No file of an image has this name.
const LIST: &str = "pontoon-parts.json";
const MANIFEST: &str = "manifest.json";
const CHUNK: u64 = 256 * 1024;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Part {
    /// Its file in the archive.
    path: String,
    /// Of its content. The parts of one file follow each other.
    size: u64,
    /// Its content, compressed.
    blob: BlobRef,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// Of a bundle with its parts, compressed.
    pub(crate) whole: MemoryBytes,
    /// Of the content of a part. A larger file has several.
    pub(crate) part: MemoryBytes,
}

impl Limits {
    /// A part fits into a blob even if it cannot be compressed.
    pub(crate) const NOW: Self =
        Self { whole: MemoryBytes::mib(32 * 1024), part: MemoryBytes(BlobRef::MAX_SIZE.0 / 2) };
}

/// Writes the bundle of a saved image, and its parts to files in `folder`. Returns the digest of the bundle, or `None` if all of it together
/// is too large.
pub(crate) fn split(image: impl Read, bundle: &Path, folder: &Path, limits: Limits) -> io::Result<Option<Digest>> {
    let (mut writer, mut paths, mut manifest) = (Writer::new(bundle, folder, limits)?, BTreeSet::new(), Vec::new());
    for entry in Archive::new(image).entries()? {
        let mut entry = entry?;
        let (path, mut header) = (clean(&entry.path()?), entry.header().clone());
        paths.insert(path.clone());
        match entry.link_name()?.map(|target| target.into_owned()) {
            Some(target) => writer.rest.append_link(&mut header, path, target)?,
            None if path == Path::new(MANIFEST) => {
                entry.read_to_end(&mut manifest)?;
                writer.rest.append_data(&mut header, path, &manifest[..])?;
            }
            None if entry.size() >= PART_MIN => writer.add(&path.to_string_lossy(), entry.size(), &mut entry)?,
            None => writer.rest.append_data(&mut header, path, &mut entry)?,
        }
        if writer.is_too_large() {
            return Ok(None);
        }
    }
    check_whole(&manifest, &paths)?;
    writer.finish()
}

/// An image whose layers can be read one by one.
pub(crate) struct Layered<'a> {
    pub(crate) config: &'a [u8],
    /// Gets the ids of the lowest layers, and returns the tar of the last of them.
    pub(crate) layer: &'a dyn Fn(&[String]) -> io::Result<File>,
    /// The parts of this image are used again, as far as this host still has them.
    pub(crate) earlier: Option<SavedImage>,
    pub(crate) blob_file: &'a dyn Fn(Digest) -> PathBuf,
}

impl Layered<'_> {
    /// As [`split`]. The same image gives the same bundle, with or without an earlier one.
    pub(crate) fn split(&self, bundle: &Path, folder: &Path, limits: Limits) -> io::Result<Option<Digest>> {
        let ids = serde_json::from_slice::<Config>(self.config)?.rootfs.diff_ids;
        let layers = Vec::from_iter((0..ids.len()).map(|at| format!("{at}/layer.tar")));
        let mut writer = Writer::new(bundle, folder, limits)?;
        for (at, path) in layers.iter().enumerate() {
            if let Some(parts) = self.link_earlier_parts(&ids[at], folder) {
                parts.into_iter().for_each(|part| writer.list(Part { path: path.clone(), ..*part }));
            } else {
                let mut tar = (self.layer)(&ids[..=at])?;
                writer.add(path, tar.metadata()?.len(), &mut tar)?;
            }
            if writer.is_too_large() {
                return Ok(None);
            }
        }
        let config = format!("{}.json", Digest::of(self.config));
        writer.add_to_bundle(&config, self.config)?;
        writer.add_to_bundle(MANIFEST, &serde_json::to_vec(&[Manifest { config, layers }])?)?;
        writer.finish()
    }

    /// Puts the parts of the layer `id` into `folder`; `None` if one is missing, or the layer is too small for parts.
    fn link_earlier_parts(&self, id: &str, folder: &Path) -> Option<Vec<&Part>> {
        let earlier = self.earlier.as_ref()?;
        let (path, _) = earlier.layers.iter().find(|(_, other)| other == id)?;
        let parts = Vec::from_iter(earlier.parts.iter().filter(|part| part.path == *path));
        if parts.is_empty() {
            return None;
        }
        for digest in parts.iter().map(|part| part.blob.digest) {
            let link = folder.join(digest.to_string());
            if !link.exists() {
                fs::hard_link((self.blob_file)(digest), link).ok()?;
            }
        }
        Some(parts)
    }
}

/// Writes a bundle, and its parts to files in `folder`.
struct Writer<'a> {
    rest: Builder<zstd::Encoder<'static, Hashing<File>>>,
    parts: Vec<Part>,
    folder: &'a Path,
    part_size: u64,
    /// Compressed bytes up to the limit; `None` beyond it.
    left: Option<u64>,
}

impl<'a> Writer<'a> {
    fn new(bundle: &Path, folder: &'a Path, limits: Limits) -> io::Result<Self> {
        let rest = Builder::new(zstd::Encoder::new(Hashing::new(File::create(bundle)?), ZSTD_LEVEL)?);
        Ok(Self { rest, parts: Vec::new(), folder, part_size: limits.part.0, left: Some(limits.whole.0) })
    }

    fn is_too_large(&self) -> bool {
        self.left.is_none()
    }

    fn add(&mut self, path: &str, size: u64, content: &mut dyn Read) -> io::Result<()> {
        if size < PART_MIN {
            let mut bytes = Vec::new();
            content.read_to_end(&mut bytes)?;
            return self.add_to_bundle(path, &bytes);
        }
        let mut unread = size;
        while unread > 0
            && let Some(left) = self.left
        {
            let size = unread.min(self.part_size);
            match compress(&mut content.take(size), self.folder, left)? {
                Some(blob) => self.list(Part { path: path.to_owned(), size, blob }),
                None => self.left = None,
            }
            unread -= size;
        }
        Ok(())
    }

    fn list(&mut self, part: Part) {
        self.left = self.left.and_then(|left| left.checked_sub(part.blob.size.0));
        self.parts.push(part);
    }

    fn add_to_bundle(&mut self, path: &str, content: &[u8]) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(content.len() as u64);
        self.rest.append_data(&mut header, path, content)
    }

    fn finish(mut self) -> io::Result<Option<Digest>> {
        self.add_to_bundle(LIST, &serde_json::to_vec(&self.parts)?)?;
        let (file, digest, size) = self.rest.into_inner()?.finish()?.finish()?;
        file.sync_all()?;
        Ok(self.left.is_some_and(|left| size <= left).then_some(digest))
    }
}

/// With containerd's image store, a pull skips a layer that Docker has in another compression, and `docker save` then leaves it out
/// (moby issue 49473).
fn check_whole(manifest: &[u8], paths: &BTreeSet<PathBuf>) -> io::Result<()> {
    let images: Vec<Manifest> = serde_json::from_slice(manifest)?;
    match images.iter().flat_map(|image| &image.layers).find(|layer| !paths.contains(&clean(layer.as_ref()))) {
        None => Ok(()),
        Some(layer) => Err(io::Error::other(format!(
            "Docker has left out its layer {layer}, so no other host could run it. That is a fault of containerd's \
             image store; upgrade Docker on this host, or switch it to the classic store (docs/cluster/install.md)"
        ))),
    }
}

/// Compresses a part into a file that is named after its digest; `None` if that has more than `limit` bytes.
fn compress(from: &mut impl Read, folder: &Path, limit: u64) -> io::Result<Option<BlobRef>> {
    let file = tempfile::NamedTempFile::new_in(folder)?;
    let mut encoder = zstd::Encoder::new(Hashing::new(file), ZSTD_LEVEL)?;
    while io::copy(&mut from.by_ref().take(CHUNK), &mut encoder)? > 0 {
        if encoder.get_ref().len() > limit {
            return Ok(None);
        }
    }
    let (file, digest, size) = encoder.finish()?.finish()?;
    file.persist(folder.join(digest.to_string()))?;
    Ok((size <= limit).then_some(BlobRef { digest, size: MemoryBytes(size) }))
}

fn clean(path: &Path) -> PathBuf {
    path.components().filter(|part| *part != Component::CurDir).collect()
}

/// A bundle that was read.
pub(crate) struct SavedImage {
    /// The small files, uncompressed.
    rest: Vec<u8>,
    parts: Vec<Part>,
    /// The files of the layers and their ids, beginning with the lowest.
    layers: Vec<(String, String)>,
}

impl SavedImage {
    pub(crate) fn read(bundle: &Path) -> io::Result<Self> {
        let rest = zstd::decode_all(File::open(bundle)?)?;
        let mut small = BTreeMap::new();
        for entry in Archive::new(&rest[..]).entries()? {
            let mut entry = entry?;
            let path = entry.path()?.to_string_lossy().into_owned();
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes)?;
            small.insert(path, bytes);
        }
        let file = |name: &str| small.get(name).ok_or_else(|| io::Error::other(format!("the bundle has no {name}")));
        let parts = serde_json::from_slice(file(LIST)?)?;
        let manifest: Vec<Manifest> = serde_json::from_slice(file(MANIFEST)?)?;
        let manifest = manifest.into_iter().next().ok_or_else(|| io::Error::other("the bundle has no image"))?;
        // The configuration of an image with a long history is a part. Then all layers are loaded.
        let config = small.get(&manifest.config).map(|bytes| serde_json::from_slice::<Config>(bytes)).transpose()?;
        let ids = config.map(|config| config.rootfs.diff_ids).unwrap_or_default();
        Ok(Self { rest, parts, layers: manifest.layers.into_iter().zip(ids).collect() })
    }

    /// The ids of the layers, beginning with the lowest.
    pub(crate) fn layers(&self) -> impl Iterator<Item = &str> {
        self.layers.iter().map(|(_, id)| id.as_str())
    }

    /// The parts of the image without those of its `known` lowest layers.
    pub(crate) fn parts_above(&self, known: usize) -> Vec<BlobRef> {
        let is_known = |part: &Part| self.layers.iter().take(known).any(|(path, _)| *path == part.path);
        self.parts.iter().filter(|part| !is_known(part)).map(|part| part.blob).collect()
    }

    /// Writes the archive. Files whose parts are not among `files` are left empty.
    pub(crate) fn write(&self, to: impl Write, files: &BTreeMap<Digest, PathBuf>) -> io::Result<()> {
        let mut builder = Builder::new(to);
        for parts in self.parts.chunk_by(|one, next| one.path == next.path) {
            let (mut header, mut size, mut content) = (Header::new_gnu(), 0, Box::new(io::empty()) as Box<dyn Read>);
            // Another layer may have the same part.
            if parts.iter().all(|part| files.contains_key(&part.blob.digest)) {
                for part in parts {
                    size += part.size;
                    content = Box::new(content.chain(File::open(&files[&part.blob.digest])?));
                }
                // Compressed parts in a row are one compressed stream.
                content = Box::new(zstd::Decoder::new(content)?);
            }
            header.set_mode(0o644);
            header.set_size(size);
            builder.append_data(&mut header, &parts[0].path, content)?;
        }
        // The small files come last, as they end the archive.
        builder.get_mut().write_all(&self.rest)?;
        builder.get_mut().flush()
    }
}

/// Part of `manifest.json`, which every version of Docker writes.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Manifest {
    config: String,
    layers: Vec<String>,
}

#[derive(Deserialize)]
struct Config {
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Vec<String>,
}

/// The parts of an image, from its bundle. Bundles of other apps have none.
pub(crate) fn parts_of(bundle: &Path) -> io::Result<Vec<BlobRef>> {
    for entry in Archive::new(zstd::Decoder::new(File::open(bundle)?)?).entries()? {
        let entry = entry?;
        if entry.path()? == Path::new(LIST) {
            let parts: Vec<Part> = serde_json::from_reader(entry)?;
            return Ok(parts.into_iter().map(|part| part.blob).collect());
        }
    }
    Ok(Vec::new())
}

/// The parts that [`split`] has written to a folder.
pub(crate) fn parts_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(folder)?.map(|entry| entry.map(|entry| entry.path())).collect()
}

#[cfg(test)]
mod tests;
