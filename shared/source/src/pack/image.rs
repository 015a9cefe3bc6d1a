//! Packs an image instead of a source: an archive of `docker save`, or a Dockerfile of one line that names it.

use std::io::BufRead;

use crate::compose::is_image_name;
use flate2::read::MultiGzDecoder;
use pontoon_api::builds::source::{MAX_IMAGE_PACKED, MAX_TEXT};
use tar::{Archive, Builder, Header};

use super::*;

/// The first bytes of a gzip file.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// Packs `image`, a file or a name, with the settings of the pontoon.toml in `folder`.
pub fn pack_image(folder: &Path, image: &str) -> Result<Packed, PackError> {
    let saved = Path::new(image);
    let is_path = image.starts_with(['.', '/']) || [".tar", ".gz", ".tgz"].iter().any(|end| image.ends_with(end));
    if !saved.is_file() && (is_path || !is_image_name(image)) {
        return Err(PackError::NoImage { image: image.to_owned() });
    }
    let write = |source| PackError::Write { path: std::env::temp_dir(), source };
    let file = tempfile::Builder::new().prefix("pontoon-image-").suffix(".tar.gz").tempfile().map_err(write)?;
    let written = Rc::new(Cell::new(0));
    let limited = Limited { inner: BufWriter::new(file.as_file()), written: written.clone(), most: MAX_IMAGE_PACKED.0 };
    let mut archive = Builder::new(GzEncoder::new(limited, Compression::fast()));
    let runtime = if saved.is_file() { "image" } else { "dockerfile" };
    add(&mut archive, MANIFEST, &settings(folder, runtime)?).map_err(write)?;
    let copied = match saved.is_file() {
        true => copy(saved, &mut archive),
        false => add(&mut archive, "Dockerfile", &format!("FROM {image}\n")),
    };
    if written.get() > MAX_IMAGE_PACKED.0 {
        return Err(PackError::ImageTooLarge { path: saved.to_owned() });
    }
    copied.map_err(|source| PackError::BadImage { path: saved.to_owned(), source })?;
    archive.into_inner().and_then(GzEncoder::finish).and_then(|mut out| out.flush()).map_err(write)?;
    Ok(Packed::new(file, written.get(), vec![saved.to_owned()]))
}

pub(super) fn add<W: Write>(archive: &mut Builder<W>, name: &str, text: &str) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_mode(0o644);
    header.set_size(text.len() as u64);
    archive.append_data(&mut header, name, text.as_bytes())
}

/// The app's pontoon.toml, but with another way to build it.
fn settings(folder: &Path, runtime: &str) -> Result<String, PackError> {
    let path = folder.join(MANIFEST);
    let read = |source| PackError::Read { path: path.clone(), source };
    let text = match read_text(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        text => text.map_err(read)?,
    };
    let mut table: toml::Table =
        text.trim_start_matches('\u{feff}').parse().map_err(|error| read(io::Error::other(error)))?;
    table.remove("static");
    table.insert("build".into(), toml::Table::from_iter([("runtime".to_owned(), runtime.into())]).into());
    Ok(table.to_string())
}

fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_TEXT.0 + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_TEXT.0 {
        return Err(io::Error::other(format!("it is larger than {MAX_TEXT}")));
    }
    pontoon_kit::text::decode(&bytes)
}

/// Copies the archive of an image, packed or not.
fn copy<W: Write>(from: &Path, to: &mut Builder<W>) -> io::Result<()> {
    let mut from = io::BufReader::new(File::open(from)?);
    let from: Box<dyn Read> = match from.fill_buf()?.starts_with(&GZIP) {
        true => Box::new(MultiGzDecoder::new(from)),
        false => Box::new(from),
    };
    let mut is_image = false;
    for entry in Archive::new(from).entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let mut header = entry.header().clone();
        is_image |= path == Path::new("manifest.json");
        match entry.link_name()?.map(std::borrow::Cow::into_owned) {
            Some(target) => to.append_link(&mut header, path, target)?,
            None => to.append_data(&mut header, path, &mut entry)?,
        }
    }
    match is_image {
        true => Ok(()),
        false => Err(io::Error::other("it has no manifest.json: save it with `docker save`, not with `docker export`")),
    }
}
