//! Writes a browser's folder to a temporary one, so that the CLI's code can pack it. It has only plain files.

use std::collections::BTreeSet;
use std::error::Error as _;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use multer::Field;
use pontoon_api::builds::source::MAX_TEXT;
use pontoon_source::pack::{IGNORE_FILE, PackError, Packed};

use super::{MAX_FILES, append, too_large};
use crate::failure::{Answer, Failure};

/// In bytes, as for the entries of an archive.
const MAX_PATH: usize = 1024;

pub(super) type Packer = fn(&Path) -> Result<Packed, PackError>;

pub(super) struct Folder {
    top: PathBuf,
    files: usize,
    folders: BTreeSet<PathBuf>,
    /// Bytes of all ignore files, whose rules take far more memory than that.
    rules: u64,
}

impl Folder {
    pub(super) fn new() -> Answer<Self> {
        let private = Permissions::from_mode(0o700);
        let top = tempfile::Builder::new().prefix("pontoon-upload-").permissions(private).tempdir();
        Ok(Self { top: top.map_err(Failure::internal)?.keep(), files: 0, folders: BTreeSet::new(), rules: 0 })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files == 0
    }

    pub(super) async fn add(&mut self, field: &mut Field<'_>) -> Answer<()> {
        // That is how a browser sends a quote.
        let name = field.file_name().map(|name| name.replace("%22", "\""));
        let Some(path) = name.as_deref().and_then(inside) else { return Ok(()) };
        let name = path.display();
        if path.as_os_str().len() > MAX_PATH {
            return Err(Failure::of_field("files", format!("A path may have {MAX_PATH} bytes. Shorten {name:.80}…")));
        }
        let unwritable = |error| Failure::of_field("files", format!("The controller cannot store {name}: {error}."));
        if let Some(parent) = path.parent().filter(|parent| !self.folders.contains(*parent)) {
            self.folders.extend(parent.ancestors().map(Path::to_owned));
            tokio::fs::create_dir_all(self.top.join(parent)).await.map_err(unwritable)?;
        }
        self.files += 1;
        if self.files.max(self.folders.len()) > MAX_FILES {
            return Err(too_large("files"));
        }
        let mut file = tokio::fs::File::create(self.top.join(&path)).await.map_err(unwritable)?;
        let length = append(field, &mut file).await?;
        if path.ends_with(".gitignore") || path.ends_with(IGNORE_FILE) {
            self.rules += length;
        }
        if self.rules > MAX_TEXT.0 {
            let why = format!("The ignore files have more than {MAX_TEXT} together. Use `$ pontoon deploy`.");
            return Err(Failure::of_field("files", why));
        }
        Ok(())
    }

    /// Blocks the thread.
    pub(super) fn has_compose_file(&self) -> bool {
        let mut entries = std::fs::read_dir(&self.top).into_iter().flatten().flatten();
        entries.any(|entry| pontoon_source::compose::is_compose_name(&entry.file_name().to_string_lossy()))
    }

    pub(super) fn pack(&self, pack: Packer) -> Answer<super::Archive> {
        let top = self.top.display().to_string();
        let for_user = |text: &str| text.replace(&format!("{top}/"), "").replace(&top, "the folder");
        let mut packed = pack(&self.top).map_err(|error| {
            let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
            Failure::of_field("files", for_user(&format!("{error}{cause}")))
        })?;
        packed.warnings = packed.warnings.iter().map(|warning| for_user(warning)).collect();
        Ok(super::Archive::Folder(Box::new(packed)))
    }
}

impl Drop for Folder {
    /// Removing many files takes seconds, which other requests must not wait for.
    fn drop(&mut self) {
        let top = std::mem::take(&mut self.top);
        drop(pontoon_kit::spawn_blocking(move || std::fs::remove_dir_all(top)));
    }
}

/// The path below the chosen folder, whose own name comes first; `None` if the file is left out.
fn inside(path: &str) -> Option<PathBuf> {
    let (_, below) = path.split_once('/')?;
    below.split('/').all(|part| !["", ".", "..", ".git"].contains(&part)).then(|| below.into())
}
