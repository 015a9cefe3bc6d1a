//! Finds databases and uploads that a servo has written into its container, where they last no longer than the servo.
//!
//! `docker diff` compares whole images and answers without a limit, so the container's writable layer is read instead.

use std::fs::{self, File, OpenOptions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use pontoon_model::ServoId;

use super::DockerRuntime;

const ENDINGS: [&str; 7] = [".aof", ".db", ".db3", ".duckdb", ".rdb", ".sqlite", ".sqlite3"];
/// Of PostgreSQL, MongoDB and MySQL.
const NAMES: [&str; 3] = ["PG_VERSION", "WiredTiger", "ibdata1"];
/// Folders that count once a file was written into them.
const UPLOADS: [&str; 3] = ["media", "upload", "uploads"];
/// Nobody means to keep what is in these.
const SKIPPED: [&str; 8] = [".cache", ".next", "staticfiles", "__pycache__", "cache", "node_modules", "run", "tmp"];
/// The search runs with every report, so it must stay cheap.
const MOST_ENTRIES: usize = 2_000;
const MOST_DEPTH: usize = 8;
const MOST_FOUND: usize = 3;

impl DockerRuntime {
    /// Their paths inside the servo. None if this agent may not read Docker's folder.
    pub(super) async fn unkept_data(&self, servo: ServoId) -> Vec<String> {
        let Ok(Some(container)) = self.inspect(servo).await else { return Vec::new() };
        let named = container.graph_driver.and_then(|mut driver| driver.data.remove("UpperDir"));
        let process = container.state.and_then(|state| state.pid);
        // Docker makes one for each `VOLUME` of the image without a mount, and removes it with the container.
        let anonymous = container.mounts.into_iter().flatten().filter(|mount| mount.typ.as_deref() == Some("volume"));
        let mut folders: Vec<_> = anonymous.filter_map(|mount| mount.source.zip(mount.destination)).collect();
        let search = move || {
            // Docker does not name the layer if containerd stores the images.
            let mounted = || writable_layer(&fs::read_to_string(format!("/proc/{}/mounts", process?)).ok()?);
            folders.extend(named.or_else(mounted).map(|layer| (layer, String::new())));
            data_in(&folders)
        };
        pontoon_kit::spawn_blocking(search).await.unwrap_or_default()
    }
}

/// From a line such as `overlay / overlay rw,lowerdir=…,upperdir=… 0 0`.
fn writable_layer(mounts: &str) -> Option<String> {
    let options = mounts.lines().find_map(|line| line.strip_prefix("overlay / overlay "))?;
    options.split([',', ' ']).find_map(|option| option.strip_prefix("upperdir=")).map(str::to_owned)
}

/// Each folder with its path on the host and inside the servo.
fn data_in(folders: &[(String, String)]) -> Vec<String> {
    let mut search = Search::default();
    for (folder, inside) in folders.iter().filter(|(_, inside)| !inside.split('/').any(|name| SKIPPED.contains(&name)))
    {
        search.visit(Path::new(folder), inside, 0);
    }
    search.found.sort();
    search.found
}

#[derive(Default)]
struct Search {
    seen: usize,
    found: Vec<String>,
}

impl Search {
    fn visit(&mut self, folder: &Path, inside: &str, depth: usize) {
        let Some((_held, folder)) = hold(folder) else { return };
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            self.seen += 1;
            if self.seen > MOST_ENTRIES || self.found.len() >= MOST_FOUND {
                return;
            }
            let (Ok(kind), Ok(name)) = (entry.file_type(), entry.file_name().into_string()) else { continue };
            if kind.is_dir() && depth < MOST_DEPTH && !SKIPPED.contains(&name.as_str()) {
                self.visit(&entry.path(), &format!("{inside}/{name}"), depth + 1);
            } else if kind.is_file()
                && (NAMES.contains(&name.as_str()) || ENDINGS.iter().any(|ending| name.ends_with(ending)))
            {
                self.found.push(format!("{inside}/{name}"));
            } else if let Some(uploads) = uploads_folder(inside).filter(|_| kind.is_file())
                && !self.found.iter().any(|found| found == uploads)
            {
                self.found.push(uploads.to_owned());
            }
        }
    }
}

/// `/app/uploads` for `/app/uploads/2026/12`.
fn uploads_folder(inside: &str) -> Option<&str> {
    let is_for_uploads = |folder: &&Path| UPLOADS.iter().any(|name| folder.ends_with(name));
    Path::new(inside).ancestors().find(is_for_uploads)?.to_str()
}

/// Opens a folder, and returns a path that stays that folder even if the servo replaces it with a link to the host's files.
fn hold(folder: &Path) -> Option<(File, PathBuf)> {
    let held = OpenOptions::new()
        .read(true)
        .custom_flags((OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW).bits())
        .open(folder)
        .ok()?;
    let path = PathBuf::from(format!("/proc/self/fd/{}", held.as_raw_fd()));
    Some((held, path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn databases_and_uploads_are_found_but_not_in_temporary_folders_or_behind_links() {
        let (layer, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for file in [
            "app/db/shop.sqlite3",
            "app/db/shop.sqlite3-wal",
            "app/log.txt",
            "app/static/uploads/2026/a.png",
            "app/static/uploads/b.png",
            "tmp/x.db",
            "var/cache/y.db",
            "srv/pg/PG_VERSION",
        ] {
            fs::create_dir_all(layer.path().join(file).parent().unwrap()).unwrap();
            fs::write(layer.path().join(file), "").unwrap();
        }
        fs::create_dir(layer.path().join("app/media")).unwrap();
        fs::write(outside.path().join("other.db"), "").unwrap();
        std::os::unix::fs::symlink(outside.path(), layer.path().join("link")).unwrap();
        let at = |folder: &tempfile::TempDir, inside: &str| (folder.path().display().to_string(), inside.to_owned());
        assert_eq!(
            data_in(&[at(&layer, ""), at(&outside, "/var/tmp")]),
            ["/app/db/shop.sqlite3", "/app/static/uploads", "/srv/pg/PG_VERSION"]
        );
        assert_eq!(data_in(&[at(&outside, "/data")]), ["/data/other.db"]);
        assert!(hold(&layer.path().join("link")).is_none());
    }

    #[test]
    fn the_writable_layer_is_that_of_the_root() {
        let mounts = "proc /proc proc rw 0 0\noverlay / overlay rw,lowerdir=/a:/b,upperdir=/snapshots/7/fs 0 0\n";
        assert_eq!(
            (writable_layer(mounts).as_deref(), writable_layer("/dev/sda / btrfs rw 0 0")),
            (Some("/snapshots/7/fs"), None)
        );
    }
}
