//! Lets the controllers tell this agent from a copy on another machine, and remembers if it is such a copy (docs/decisions/0036).

use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use pontoon_kit::{CancellationToken, file};
use pontoon_model::{Digest, HostName};

#[derive(Clone)]
pub(crate) struct Instance {
    /// The same only for agents that would compete for the lock of one data folder. `None` if the kernel does not tell its boot id.
    pub(crate) id: Option<Digest>,
    /// Cancelled when a controller refuses this agent as a clone for the first time.
    pub(crate) refused: CancellationToken,
    /// Exists in the data folder of a clone, so that it stays refused while the real host reboots.
    marker: PathBuf,
}

impl Instance {
    /// The address tells apart virtual machines that were cloned with their memory.
    pub(crate) fn new(data: &Path, address: IpAddr) -> Self {
        let boot = crate::host::boot_id().ok();
        let id = boot
            .zip(fs::metadata(data).ok())
            .map(|(boot, folder)| Digest::of(format!("{boot} {} {} {address}", folder.dev(), folder.ino()).as_bytes()));
        Self { id, refused: CancellationToken::new(), marker: data.join("refused-as-clone") }
    }

    pub(crate) fn is_clone(&self) -> bool {
        self.marker.exists()
    }

    /// Call it after the servos have stopped: a marked agent does not stop them again.
    pub(crate) fn mark_as_clone(&self, host: &HostName) -> io::Result<()> {
        file::replace(&self.marker, format!("{}\n", self.advice(host)).as_bytes(), 0o644)
    }

    pub(crate) fn advice(&self, host: &HostName) -> String {
        format!(
            "this machine is a clone of host {host}: another machine with the same name and key was running, so this one is refused \
             and runs no servos. To add it as a new host, delete the agent's data folder with its copy of the \
             volumes, and run `pontoon agent join`. To move the host here, stop the agent on both machines and copy \
             the data folder again. To use the volumes as they are here, switch \
             the other machine off and delete {}",
            self.marker.display()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_keeps_the_id_and_a_copy_has_another() {
        let (original, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let id = |folder: &Path, address: u8| Instance::new(folder, [10, 0, 0, address].into()).id.unwrap();
        assert_eq!(id(original.path(), 1), id(original.path(), 1));
        assert_ne!(id(original.path(), 1), id(copy.path(), 1));
        assert_ne!(id(original.path(), 1), id(original.path(), 2));
    }
}
