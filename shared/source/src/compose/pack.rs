//! Writes the source of a service's app. The same files give the same bytes, so an unchanged service is recognized.

use std::io::{self, Write};
use std::path::Path;

use anyhow::Context;
use flate2::Compression;
use flate2::write::GzEncoder;
use pontoon_model::Runtime;
use tar::{Builder, EntryType};

use super::{Kind, Project, Selection, Service, Tree, shown};
use crate::packed::header;

impl Project {
    /// Writes a tar.gz for the service at this position. `tree` is what the project was loaded from.
    pub fn pack(&self, at: usize, tree: &dyn Tree, to: impl Write) -> anyhow::Result<()> {
        self.services[at].pack(&self.inline.over(tree), to)
    }
}

impl Service {
    pub(super) fn pack(&self, tree: &dyn Tree, to: impl Write) -> anyhow::Result<()> {
        let texts = [(Runtime::COMPOSE_DOCKERFILE, &self.image.dockerfile), ("pontoon.toml", &self.manifest)];
        // The commands of a Procfile would replace those of the image.
        let is_replaced = |name: &Path| {
            [texts[0].0, texts[1].0, "Procfile"].iter().any(|own| name.as_os_str().eq_ignore_ascii_case(own))
        };
        let mut archive = Builder::new(GzEncoder::new(to, Compression::fast()));
        if let Some(folder) = &self.image.context {
            for path in tree.below(folder, Selection::Context)? {
                let name = path.strip_prefix(folder)?;
                if !is_replaced(name) {
                    append(&mut archive, tree, &path, name)?;
                }
            }
        }
        for (name, root) in &self.image.copies {
            append(&mut archive, tree, root, name.as_ref())?;
            for path in tree.below(root, Selection::All)? {
                append(&mut archive, tree, &path, &Path::new(name).join(path.strip_prefix(root)?))?;
            }
        }
        for (name, text) in texts {
            archive.append_data(&mut header(EntryType::Regular, false, text.len() as u64), name, text.as_bytes())?;
        }
        Ok(archive.into_inner()?.finish()?.flush()?)
    }
}

fn append(archive: &mut Builder<impl Write>, tree: &dyn Tree, path: &Path, name: &Path) -> anyhow::Result<()> {
    let entry = tree.entry(path).with_context(|| format!("{} is gone", shown(path)))?;
    let appended = match &entry.kind {
        Kind::Folder => archive.append_data(&mut header(EntryType::Directory, true, 0), name, io::empty()),
        Kind::Link(target) => archive.append_link(&mut header(EntryType::Symlink, true, 0), name, target),
        // Its content is mounted over it.
        Kind::File if entry.is_secret => {
            archive.append_data(&mut header(EntryType::Regular, false, 0), name, io::empty())
        }
        Kind::File => archive.append_data(
            &mut header(EntryType::Regular, entry.is_executable, entry.size),
            name,
            tree.open(path)?,
        ),
    };
    appended.with_context(|| format!("cannot pack {}", shown(path)))
}
