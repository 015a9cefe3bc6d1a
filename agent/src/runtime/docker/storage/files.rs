//! Files of servos that hold secrets. They are in memory, and mounted into the container: nobody sees their content in
//! `docker inspect`, in an image or on a disk.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, chown};
use std::path::{Path, PathBuf};

use bollard::models::{Mount, MountType};
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use pontoon_model::ServoId;

use crate::runtime::docker::{DockerSettings, UID};

/// Writes the files of a servo, unless they exist, and returns their mounts. `own_image`: the image of the app says who runs its
/// programs, so everybody in the container must be able to read them.
pub(in crate::runtime::docker) fn provide(
    settings: &DockerSettings,
    servo: ServoId,
    files: &BTreeMap<String, String>,
    own_image: bool,
) -> io::Result<Vec<Mount>> {
    if files.is_empty() {
        return Ok(Vec::new());
    }
    let folder = folder(settings)?.join(servo.to_string());
    make_private(&folder)?;
    let write = |(number, (inside, content)): (usize, (&String, &String))| {
        let path = folder.join(number.to_string());
        if !path.exists() {
            write(&path, content, own_image)?;
        }
        Ok(Mount {
            typ: Some(MountType::BIND),
            source: Some(path.display().to_string()),
            target: Some(inside.clone()),
            read_only: Some(true),
            ..Mount::default()
        })
    };
    files.iter().enumerate().map(write).collect()
}

/// Removes the files of a servo, if it had any.
pub(in crate::runtime::docker) fn remove(settings: &DockerSettings, servo: ServoId) {
    if let Ok(folder) = folder(settings) {
        // Fails only if there are none.
        let _ = fs::remove_dir_all(folder.join(servo.to_string()));
    }
}

fn write(path: &Path, content: &str, own_image: bool) -> io::Result<()> {
    // Programs such as ssh refuse a key that others can read.
    let temporary = path.with_extension("new");
    let _ = fs::remove_file(&temporary);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o400).open(&temporary)?;
    file.write_all(content.as_bytes())?;
    if own_image || chown(&temporary, Some(UID), Some(UID)).is_err() {
        let mode = if content.starts_with("#!") { 0o555 } else { 0o444 };
        fs::set_permissions(&temporary, std::os::unix::fs::PermissionsExt::from_mode(mode))?;
    }
    fs::rename(&temporary, path)
}

/// The folder in memory for the files of this agent's servos: below `/run`, that of the user if the agent is not root, or
/// `/dev/shm`, as `/run` is on a disk in some containers.
pub(in crate::runtime::docker) fn folder(settings: &DockerSettings) -> io::Result<PathBuf> {
    let own = format!("{}-{}", settings.cluster, settings.host);
    let of_user = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    let parents = [Some(PathBuf::from("/run")), of_user, Some(PathBuf::from("/dev/shm"))];
    let mut refused = None;
    for parent in parents.into_iter().flatten() {
        let folder = parent.join("pontoon");
        if !is_in_memory(&parent) {
            refused = Some(io::Error::other(format!("{} is not in memory (tmpfs)", parent.display())));
            continue;
        }
        match make_private(&folder).and_then(|()| make_private(&folder.join(&own))) {
            Ok(()) => return Ok(folder.join(own)),
            Err(error) => refused = Some(io::Error::new(error.kind(), format!("{}: {error}", folder.display()))),
        }
    }
    Err(refused.unwrap_or_else(|| io::Error::other("there is no in-memory (tmpfs) folder")))
}

/// Makes a folder that only this user can enter. Containers do not pass through it: their mounts begin at the files.
fn make_private(folder: &Path) -> io::Result<()> {
    match fs::DirBuilder::new().mode(0o700).create(folder) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let found = fs::symlink_metadata(folder)?;
    match found.is_dir() && found.uid() == nix::unistd::geteuid().as_raw() {
        true => Ok(()),
        false => Err(io::Error::new(io::ErrorKind::PermissionDenied, "it belongs to another user")),
    }
}

fn is_in_memory(folder: &Path) -> bool {
    statfs(folder).is_ok_and(|found| found.filesystem_type() == TMPFS_MAGIC)
}
