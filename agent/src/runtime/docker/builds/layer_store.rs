//! Reads single layers from the files of Docker's classic image store, since its API exports only whole images
//! (decision 0065). Nothing is written there. Docker does not promise this layout, so all is checked by its digest.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use data_encoding::BASE64;
use flate2::read::GzDecoder;
use pontoon_model::Digest;
use serde::Deserialize;

use crate::bundles::hashing::Hashing;

/// The [`Record::kind`] of the headers and padding between the contents of files.
const SEGMENT: u8 = 2;
const BUFFER: usize = 256 * 1024;

pub(super) struct LayerStore {
    metadata: PathBuf,
    /// Has a folder for each unpacked layer.
    unpacked: PathBuf,
}

/// A line of `tar-split.json.gz`, with which Docker itself puts the tar of a layer together again.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Record {
    #[serde(rename = "type")]
    kind: u8,
    /// The bytes of a segment, in Base64.
    payload: Option<String>,
    name: String,
    /// In Base64, for a name that is not UTF-8.
    name_raw: Option<String>,
    size: u64,
}

impl LayerStore {
    pub(super) fn new(root: &Path, driver: &str) -> Self {
        Self { metadata: root.join("image").join(driver), unpacked: root.join(driver) }
    }

    pub(super) fn config(&self, image: &str) -> io::Result<Vec<u8>> {
        let config = fs::read(self.metadata.join(format!("imagedb/content/sha256/{}", digest(image)?)))?;
        verify(image, Digest::of(&config))?;
        Ok(config)
    }

    /// The tar of the last of `ids`, which are the lowest layers of an image, as a file in `temporary`.
    pub(super) fn layer(&self, ids: &[String], temporary: &Path) -> io::Result<File> {
        // The chain id of the OCI image specification.
        let chained = |below, id| format!("sha256:{}", Digest::of(format!("{below} {id}").as_bytes()));
        let (chain, id) = ids.iter().cloned().reduce(chained).zip(ids.last()).ok_or(io::ErrorKind::InvalidInput)?;
        let metadata = self.metadata.join(format!("layerdb/sha256/{}", digest(&chain)?));
        let files = self.unpacked.join(fs::read_to_string(metadata.join("cache-id"))?).join("diff").canonicalize()?;
        let mut tar = Hashing::new(BufWriter::with_capacity(BUFFER, tempfile::tempfile_in(temporary)?));
        for line in BufReader::new(GzDecoder::new(File::open(metadata.join("tar-split.json.gz"))?)).lines() {
            let record: Record = serde_json::from_str(&line?)?;
            if record.kind == SEGMENT {
                tar.write_all(&decode(&record.payload.unwrap_or_default())?)?;
            } else if record.size > 0 {
                io::copy(&mut record.open(&files)?.take(record.size), &mut tar)?;
            }
        }
        let (tar, found, _) = tar.finish()?;
        verify(id, found)?;
        let mut tar = tar.into_inner()?;
        tar.rewind()?;
        Ok(tar)
    }
}

impl Record {
    /// The author of the image chose the name, which may lead out of the layer's `files`, or to a device.
    fn open(&self, files: &Path) -> io::Result<File> {
        let name = match &self.name_raw {
            Some(raw) => PathBuf::from(OsString::from_vec(decode(raw)?)),
            None => PathBuf::from(&self.name),
        };
        let path = files.join(name.strip_prefix("/").unwrap_or(&name)).canonicalize()?;
        if !path.starts_with(files) || !path.is_file() {
            return Err(io::Error::other(format!("{} is not a file of its layer", name.display())));
        }
        File::open(path)
    }
}

fn decode(text: &str) -> io::Result<Vec<u8>> {
    BASE64.decode(text.as_bytes()).map_err(io::Error::other)
}

fn digest(id: &str) -> io::Result<Digest> {
    let digest = id.strip_prefix("sha256:").and_then(|digits| digits.parse().ok());
    digest.ok_or_else(|| io::Error::other(format!("{id} is not a SHA-256")))
}

fn verify(id: &str, found: Digest) -> io::Result<()> {
    if digest(id)? != found {
        return Err(io::Error::other(format!("the files of {id} have another digest")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use flate2::write::GzEncoder;
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_layer_is_made_only_of_its_own_unchanged_files() {
        let (root, id) = (tempfile::tempdir().unwrap(), Digest::of(b"head:body"));
        let root = root.path();
        let metadata = root.join(format!("image/overlay2/layerdb/sha256/{id}"));
        let files = root.join("overlay2/one/diff");
        fs::create_dir_all(&metadata).and_then(|()| fs::create_dir_all(&files)).unwrap();
        fs::write(metadata.join("cache-id"), "one").unwrap();
        for (name, text) in [("own", "body"), ("changed", "BODY"), ("../outside", "body")] {
            fs::write(files.join(name), text).unwrap();
        }
        std::os::unix::fs::symlink("../outside", files.join("link")).unwrap();
        let read = |key: &str, name: &str| {
            let records: [Value; 3] = [
                json!({ "type": 2, "payload": BASE64.encode(b"head:") }),
                json!({ "type": 1, "name": ".wh.deleted", "payload": null }),
                json!({ "type": 1, key: name, "size": 4 }),
            ];
            let mut file = GzEncoder::new(File::create(metadata.join("tar-split.json.gz"))?, Default::default());
            records.iter().try_for_each(|record| writeln!(file, "{record}"))?;
            file.finish()?;
            io::read_to_string(LayerStore::new(root, "overlay2").layer(&[format!("sha256:{id}")], root)?)
        };
        for (key, name) in [("name", "./own"), ("name", "/own"), ("name_raw", &BASE64.encode(b"own"))] {
            assert_eq!(read(key, name).unwrap(), "head:body");
        }
        for (name, why) in [("changed", "another digest"), ("../outside", "not a file"), ("link", "not a file")] {
            assert!(read("name", name).unwrap_err().to_string().contains(why), "{name}");
        }
    }
}
