//! Coolify's mounts with `content` or `is_directory`: files and folders that exist only in the compose file.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::{Entry, Kind, Repository, Selection, Tree};

/// The content of each file, or `None` for a folder.
#[derive(Default)]
pub(super) struct Inline(BTreeMap<PathBuf, Option<String>>);

impl Inline {
    /// Leaves plain bind mounts in `service`, whose paths begin at `folder`.
    pub(super) fn take_from(&mut self, service: &mut Value, tree: &dyn Tree, folder: &Path) {
        let mounts = service.get_mut("volumes").and_then(Value::as_array_mut).into_iter().flatten();
        for mount in mounts.filter_map(Value::as_object_mut) {
            let is_folder = ["is_directory", "isDirectory"].map(|key| mount.remove(key)).contains(&Some(true.into()));
            let text = |content: Value| content.as_str().map_or_else(|| content.to_string(), str::to_owned);
            let content = mount.remove("content").map(text);
            let Some(source) = mount.get("source").and_then(Value::as_str) else { continue };
            if content.is_none() && (!is_folder || source.starts_with('/')) {
                continue;
            }
            // Its name only has to be the same in each mount.
            let source = format!("./{}", source.trim_start_matches(['/', '~']).replace('$', "_"));
            let path = tree.resolve(&folder.join(&source));
            for folder in path.ancestors().skip(1) {
                self.0.entry(folder.to_owned()).or_default();
            }
            self.0.insert(path, content);
            mount.extend([("type".into(), "bind".into()), ("source".into(), source.into())]);
        }
    }

    pub(super) fn over<'a>(&'a self, tree: &'a dyn Tree) -> impl Tree + 'a {
        Overlay { inline: &self.0, tree }
    }
}

struct Overlay<'a> {
    inline: &'a BTreeMap<PathBuf, Option<String>>,
    tree: &'a dyn Tree,
}

impl Tree for Overlay<'_> {
    fn entry(&self, path: &Path) -> Option<Entry> {
        match self.inline.get(path) {
            Some(Some(text)) => Some(Entry { size: text.len() as u64, is_executable: true, ..Entry::of(Kind::File) }),
            Some(None) => self.tree.entry(path).or(Some(Entry::of(Kind::Folder))),
            None => self.tree.entry(path),
        }
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn Read + '_>> {
        match self.inline.get(path) {
            Some(Some(text)) => Ok(Box::new(text.as_bytes())),
            _ => self.tree.open(path),
        }
    }

    /// A build does not see them.
    fn below(&self, folder: &Path, selection: Selection) -> anyhow::Result<Vec<PathBuf>> {
        let mut paths = self.tree.below(folder, selection)?;
        if selection == Selection::All {
            paths.extend(self.inline.keys().filter(|path| path.starts_with(folder) && *path != folder).cloned());
            paths.sort();
            paths.dedup();
        }
        Ok(paths)
    }

    fn checkout(&self, repository: &Repository) -> Option<PathBuf> {
        self.tree.checkout(repository)
    }
}
