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
    /// For agents before feature level 6, which take each part for a file.
    pub(crate) const RELEASED: Self = Self { whole: BlobRef::MAX_SIZE, part: MemoryBytes(u64::MAX) };
}

/// Writes the bundle of a saved image, and its parts to files in `folder`. Returns the digest of the bundle, or `None` if all of it together
/// is too large.
pub(crate) fn split(image: impl Read, bundle: &Path, folder: &Path, limits: Limits) -> io::Result<Option<Digest>> {
    let mut rest = Builder::new(zstd::Encoder::new(Hashing::new(File::create(bundle)?), ZSTD_LEVEL)?);
    let (mut parts, mut left, mut paths, mut manifest) = (Vec::new(), limits.whole.0, BTreeSet::new(), Vec::new());
    for entry in Archive::new(image).entries()? {
        let mut entry = entry?;
        let (path, mut header) = (clean(&entry.path()?), entry.header().clone());
        paths.insert(path.clone());
        match entry.link_name()?.map(|target| target.into_owned()) {
            Some(target) => rest.append_link(&mut header, path, target)?,
            None if path == Path::new(MANIFEST) => {
                entry.read_to_end(&mut manifest)?;
                rest.append_data(&mut header, path, &manifest[..])?;
            }
            None if entry.size() >= PART_MIN => {
                let mut unread = entry.size();
                while unread > 0 {
                    let size = unread.min(limits.part.0);
                    let Some(blob) = compress(&mut entry.by_ref().take(size), folder, left)? else { return Ok(None) };
                    (unread, left) = (unread - size, left - blob.size.0);
                    parts.push(Part { path: path.to_string_lossy().into_owned(), size, blob });
                }
            }
            None => rest.append_data(&mut header, path, &mut entry)?,
        }
    }
    check_whole(&manifest, &paths)?;
    let list = serde_json::to_vec(&parts)?;
    let mut header = Header::new_gnu();
    header.set_mode(0o644);
    header.set_size(list.len() as u64);
    rest.append_data(&mut header, LIST, &list[..])?;
    let (file, digest, size) = rest.into_inner()?.finish()?.finish()?;
    file.sync_all()?;
    Ok((size <= left).then_some(digest))
}

/// With containerd's image store, a pull skips a layer that Docker has in another compression, and `docker save` then leaves it out
/// (moby issue 49473).
fn check_whole(manifest: &[u8], paths: &BTreeSet<PathBuf>) -> io::Result<()> {
    let images: Vec<Manifest> = serde_json::from_slice(manifest)?;
    match images.iter().flat_map(|image| &image.layers).find(|layer| !paths.contains(&clean(layer.as_ref()))) {
        None => Ok(()),
        Some(layer) => Err(io::Error::other(format!(
            "Docker has left out its layer {layer}, so no other host could run it; upgrade Docker on this host"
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
#[derive(Deserialize)]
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
mod tests {
    use super::*;

    fn saved(layers: &[&[u8]]) -> Vec<u8> {
        let mut builder = Builder::new(Vec::new());
        let mut add = |name: &str, bytes: &[u8]| {
            let mut header = Header::new_gnu();
            header.set_size(bytes.len() as u64);
            builder.append_data(&mut header, name, bytes).unwrap();
        };
        let names: Vec<String> = (0..layers.len()).map(|at| format!("{at}/layer.tar")).collect();
        layers.iter().zip(&names).for_each(|(layer, name)| add(name, layer));
        let ids: Vec<String> = layers.iter().map(|layer| format!("sha256:{}", Digest::of(layer))).collect();
        add("c.json", serde_json::json!({ "rootfs": { "diff_ids": ids } }).to_string().as_bytes());
        add("manifest.json", serde_json::json!([{ "Config": "c.json", "Layers": names }]).to_string().as_bytes());
        builder.into_inner().unwrap()
    }

    fn files(archive: &[u8]) -> BTreeMap<String, Vec<u8>> {
        let read = |entry: io::Result<tar::Entry<'_, &[u8]>>| {
            let (mut entry, mut bytes) = (entry.unwrap(), Vec::new());
            entry.read_to_end(&mut bytes).unwrap();
            (entry.path().unwrap().display().to_string(), bytes)
        };
        Archive::new(archive).entries().unwrap().map(read).collect()
    }

    /// Incompressible.
    fn noise(seed: u32, len: u32) -> Vec<u8> {
        (0..len).flat_map(|n| (n ^ seed).wrapping_mul(2_654_435_761).to_le_bytes()).collect()
    }

    #[test]
    fn images_share_the_parts_of_their_common_layers() {
        let folder = tempfile::tempdir().unwrap();
        let (base, small) = (noise(1, 50_000), b"small layer".to_vec());
        let split_one = |name: &str, top: &[u8]| {
            let (bundle, parts) = (folder.path().join(name), folder.path().join(format!("{name}-parts")));
            fs::create_dir(&parts).unwrap();
            let image = saved(&[&base, top, &small]);
            let digest = split(&image[..], &bundle, &parts, Limits::NOW).unwrap().unwrap();
            assert_eq!(digest, Digest::of(&fs::read(&bundle).unwrap()));
            let there = parts_in(&parts).unwrap().into_iter();
            let there = there.map(|path| (path.file_name().unwrap().to_str().unwrap().parse().unwrap(), path));
            (SavedImage::read(&bundle).unwrap(), there.collect::<BTreeMap<Digest, PathBuf>>(), image)
        };
        let (one, one_parts, image) = split_one("one", &noise(2, 20_000));
        let (_, two_parts, _) = split_one("two", &noise(3, 20_000));
        let common: Vec<_> = one_parts.keys().filter(|digest| two_parts.contains_key(digest)).collect();
        assert_eq!((one_parts.len(), common.len()), (2, 1));
        let listed = parts_of(&folder.path().join("one")).unwrap();
        assert_eq!(listed.iter().map(|part| part.digest).collect::<BTreeSet<_>>(), one_parts.keys().copied().collect());

        let mut whole = Vec::new();
        one.write(&mut whole, &one_parts).unwrap();
        let mut restored = files(&whole);
        assert!(restored.remove(LIST).is_some());
        assert_eq!(restored, files(&image));

        assert_eq!(one.layers().count(), 3);
        let [above] = one.parts_above(1)[..] else { panic!("{:?}", one.parts) };
        let mut partly = Vec::new();
        one.write(&mut partly, &[(above.digest, one_parts[&above.digest].clone())].into()).unwrap();
        let partly = files(&partly);
        assert_eq!((partly["0/layer.tar"].len(), partly["1/layer.tar"].len()), (0, 80_000));
    }

    #[test]
    fn a_large_layer_is_stored_in_pieces_and_written_whole() {
        let (folder, parts) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (bundle, image) = (folder.path().join("bundle"), saved(&[&noise(1, 62_501), &vec![0; 200_000]]));
        split(&image[..], &bundle, parts.path(), Limits { part: MemoryBytes(100_000), ..Limits::NOW })
            .unwrap()
            .unwrap();
        let read = SavedImage::read(&bundle).unwrap();
        assert_eq!(
            Vec::from_iter(read.parts.iter().map(|part| part.size)),
            [100_000, 100_000, 50_004, 100_000, 100_000]
        );
        let there =
            read.parts_above(0).into_iter().map(|part| (part.digest, parts.path().join(part.digest.to_string())));
        let mut whole = Vec::new();
        read.write(&mut whole, &there.collect()).unwrap();
        assert!(files(&image).iter().all(|(name, bytes)| files(&whole)[name] == *bytes));
    }

    #[test]
    fn an_image_that_lacks_a_layer_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        // Without the header and the one block of the first layer.
        let image = &saved(&[b"lost", b"kept"])[1024..];
        let error = split(image, &folder.path().join("bundle"), folder.path(), Limits::NOW).unwrap_err();
        assert!(error.to_string().contains("left out its layer 0/layer.tar"), "{error}");
    }

    #[test]
    fn an_image_beyond_the_limit_is_not_split() {
        let folder = tempfile::tempdir().unwrap();
        let image = saved(&[&noise(1, 50_000), &noise(2, 50_000)]);
        let split = |whole| {
            split(&image[..], &folder.path().join("bundle"), folder.path(), Limits { whole, ..Limits::NOW }).unwrap()
        };
        for limit in [0, 150_000, 300_000] {
            assert_eq!(split(MemoryBytes(limit)), None);
        }
        assert!(split(MemoryBytes::mib(1)).is_some());
    }
}
