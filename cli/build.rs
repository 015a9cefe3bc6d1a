//! Packs the image recipes into the binary, so that `pontoon image build` needs no checkout.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

use flate2::Compression;
use flate2::write::GzEncoder;

fn main() -> io::Result<()> {
    let root = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it")).join("../images");
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it")).join("images.tar.gz");
    println!("cargo::rerun-if-changed={}", root.display());

    let mut archive = tar::Builder::new(GzEncoder::new(fs::File::create(out)?, Compression::best()));
    append(&mut archive, &root, Path::new(""))?;
    archive.into_inner()?.finish().map(drop)
}

/// Adds the files in `root/below`, sorted and without times, so that the same recipes give the same bytes.
fn append(archive: &mut tar::Builder<impl io::Write>, root: &Path, below: &Path) -> io::Result<()> {
    let mut entries = fs::read_dir(root.join(below))?.collect::<Result<Vec<_>, _>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let name = below.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            append(archive, root, &name)?;
            continue;
        }
        let bytes = fs::read(entry.path())?;
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o644);
        archive.append_data(&mut header, name, &bytes[..])?;
    }
    Ok(())
}
