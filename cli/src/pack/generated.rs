//! Packs a source that has generated files, for a service of a compose file.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use flate2::Compression;
use flate2::write::GzEncoder;
use ignore::WalkBuilder;
use tar::{Builder, HeaderMode};

use super::{Limited, Limits, PackError, Packed, append, below, check, image, list, too_large};

/// Packs `folder` with `texts` in the place of its own files of these names, and with `copies` of other files and folders. An empty text
/// only removes the file.
pub(crate) fn pack_generated(
    folder: Option<&Path>,
    texts: &[(&str, &str)],
    copies: &BTreeMap<String, PathBuf>,
) -> Result<Packed, PackError> {
    let (limits, write) = (Limits::default(), |source| PackError::Write { path: std::env::temp_dir(), source });
    let file = tempfile::Builder::new().prefix("pontoon-source-").suffix(".tar.gz").tempfile().map_err(write)?;
    let written = Rc::new(Cell::new(0));
    let limited = Limited { inner: BufWriter::new(file.as_file()), written: written.clone(), most: limits.packed };
    let mut archive = Builder::new(GzEncoder::new(limited, Compression::default()));
    archive.mode(HeaderMode::Deterministic);
    archive.follow_symlinks(false);
    let within_limit = |folder: &Path, entries: &[PathBuf], appended: Result<(), PackError>| match written.get()
        > limits.packed
    {
        true => Err(too_large(folder, entries, format!("the archive exceeds the limit of {} bytes", limits.packed))),
        false => appended,
    };
    let (mut secrets, mut installed) = (Vec::new(), Vec::new());
    if let Some(folder) = folder {
        let mut entries;
        (entries, installed) =
            list::list(folder).map_err(|source| PackError::Walk { path: folder.to_owned(), source })?;
        entries
            .retain(|entry| texts.iter().all(|(name, _)| !below(folder, entry).as_os_str().eq_ignore_ascii_case(name)));
        check(folder, &entries, limits)?;
        within_limit(
            folder,
            &entries,
            entries.iter().try_for_each(|entry| append(&mut archive, folder, entry).map(drop)),
        )?;
        secrets.extend(list::secrets(folder, &entries).into_iter().map(Path::to_owned));
    }
    for (name, root) in copies {
        // A mount shows all files, whatever is ignored.
        let walk = WalkBuilder::new(root).standard_filters(false).sort_by_file_name(Ord::cmp).build();
        let entries = walk.map(|entry| entry.map(ignore::DirEntry::into_path)).collect::<Result<Vec<_>, _>>();
        let entries = entries.map_err(|source| PackError::Walk { path: root.clone(), source })?;
        check(root, &entries, limits)?;
        let copy = |entry: &PathBuf| {
            let inside: PathBuf = Path::new(name).components().chain(below(root, entry).components()).collect();
            archive
                .append_path_with_name(entry, inside)
                .map_err(|source: io::Error| PackError::Read { path: entry.clone(), source })
        };
        within_limit(root, &entries, entries.iter().try_for_each(copy))?;
    }
    texts
        .iter()
        .filter(|(_, text)| !text.is_empty())
        .try_for_each(|(name, text)| image::add(&mut archive, name, text))
        .map_err(write)?;
    archive.into_inner().and_then(GzEncoder::finish).and_then(|mut out| out.flush()).map_err(write)?;
    Ok(Packed {
        file,
        size: written.get(),
        files: Vec::new(),
        left_out: Vec::new(),
        installed,
        ignored: Vec::new(),
        secrets,
    })
}
