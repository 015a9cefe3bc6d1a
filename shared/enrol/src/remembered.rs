//! Stores the addresses of the controllers on disk, so that a machine can start even if those in its configuration no longer
//! exist. Agents and balancers get the list in their sessions, controllers from the state.

use std::io;
use std::path::{Path, PathBuf};

use pontoon_kit::file;
use pontoon_model::wire;
use pontoon_proto::KnownControllers;

/// The file with the addresses.
#[derive(Debug, Clone)]
pub struct ControllersFile {
    path: PathBuf,
}

impl ControllersFile {
    /// The file in the data folder of a role.
    pub fn in_folder(folder: &Path) -> Self {
        Self { path: folder.join("controllers") }
    }

    /// The stored list. If it cannot be read, it is empty: the configuration has addresses, too, and these controllers send it
    /// again.
    pub fn load(&self) -> KnownControllers {
        let read = file::read_if_there(&self.path).and_then(|bytes| match bytes {
            Some(bytes) => wire::decode(&bytes).map_err(io::Error::other),
            None => Ok(KnownControllers::default()),
        });
        read.unwrap_or_else(|error| {
            tracing::warn!(%error, file = %self.path.display(), "cannot read the stored list of controllers; using the configured ones");
            KnownControllers::default()
        })
    }

    /// Stores the list, unless it has not changed.
    pub async fn save(&self, told: KnownControllers) {
        let this = self.clone();
        let written = pontoon_kit::spawn_blocking(move || {
            if this.load() == told {
                return Ok(());
            }
            let bytes = wire::encode(&told).map_err(io::Error::other)?;
            file::replace(&this.path, &bytes, 0o600)
        });
        if let Err(error) = written.await.unwrap_or_else(|error| Err(io::Error::other(error))) {
            tracing::warn!(%error, file = %self.path.display(), "cannot store the list of controllers; the next start will use the previous one");
        }
    }
}

#[cfg(test)]
mod tests {
    use pontoon_proto::KnownController;

    use super::*;

    #[tokio::test]
    async fn the_list_survives_a_restart_and_a_damaged_one_counts_as_empty() {
        let folder = tempfile::tempdir().unwrap();
        let remembered = ControllersFile::in_folder(folder.path());
        assert_eq!(remembered.load(), KnownControllers::default());
        let told = KnownControllers {
            known: vec![KnownController {
                site: "east".parse().unwrap(),
                grpc: "127.0.0.1:1".parse().unwrap(),
                dns_name: None,
            }],
        };
        remembered.save(told.clone()).await;
        assert_eq!(ControllersFile::in_folder(folder.path()).load(), told);
        std::fs::write(folder.path().join("controllers"), b"no list").unwrap();
        assert_eq!(remembered.load(), KnownControllers::default());
    }
}
