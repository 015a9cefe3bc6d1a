//! The stored record of the process of a servo.

use std::fs;
use std::io;
use std::path::Path;

use pontoon_kit::file;
use pontoon_model::wire;
use pontoon_model::{AppName, DeploymentId, Digest, ReleaseNumber, ServoId};
use serde::{Deserialize, Serialize};

use crate::runtime::Launch;

const NAME: &str = "record";

/// A process and what it was started from.
#[wire(kind = 701, level = 1, legacy_duplicate)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) servo: ServoId,
    pub(super) app: AppName,
    pub(super) release: ReleaseNumber,
    pub(super) deployment: DeploymentId,
    pub(super) bundle: Digest,
    pub(super) port: Option<u16>,
    pub(super) one_off: bool,
    /// The process id, which is also the id of its process group.
    pub(super) pid: u32,
    /// The start time in kernel ticks since boot. It distinguishes processes that have the same id one after the other.
    began: Option<u64>,
    /// The boot id of the machine when it was started.
    boot: String,
    /// The exit code, once it is known.
    pub(super) ended: Option<i32>,
}

impl Record {
    pub(super) fn of(launch: &Launch, pid: u32) -> Self {
        let spec = &launch.spec;
        Self {
            servo: spec.id,
            app: spec.app.clone(),
            release: spec.release,
            deployment: spec.deployment,
            bundle: spec.bundle.digest,
            port: launch.port,
            one_off: spec.one_off,
            pid,
            began: stat(pid).map(|stat| stat.began),
            boot: boot(),
            ended: None,
        }
    }

    /// Reads the record in `folder`; `None` if it does not exist or is damaged.
    pub(super) fn read(folder: &Path) -> io::Result<Option<Self>> {
        let Some(bytes) = file::read_if_there(&folder.join(NAME))? else { return Ok(None) };
        match wire::decode(&bytes) {
            Ok(record) => Ok(Some(record)),
            Err(error) => {
                tracing::warn!(folder = %folder.display(), %error, "ignoring the damaged record of a servo");
                Ok(None)
            }
        }
    }

    pub(super) fn write(&self, folder: &Path) -> io::Result<()> {
        let bytes = wire::encode(self).map_err(io::Error::other)?;
        file::replace(&folder.join(NAME), &bytes, 0o600)
    }

    /// Whether this process is running, and not another one with the same id.
    pub(super) fn is_alive(&self) -> bool {
        let same = |stat: &Stat| Some(stat.began) == self.began && !stat.is_zombie;
        self.ended.is_none() && self.boot == boot() && stat(self.pid).as_ref().is_some_and(same)
    }
}

struct Stat {
    began: u64,
    is_zombie: bool,
}

fn stat(pid: u32) -> Option<Stat> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The second field is the name in parentheses. It can contain any character, so look for the last parenthesis.
    let rest: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
    Some(Stat { is_zombie: matches!(*rest.first()?, "Z" | "X"), began: rest.get(19)?.parse().ok()? })
}

fn boot() -> String {
    crate::host::boot_id().map(|id| id.trim().to_owned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::spec;

    fn own() -> Record {
        let launch = Launch { spec: spec(1), bundle: "/".into(), port: Some(20_000), blobs: None };
        Record::of(&launch, std::process::id())
    }

    #[test]
    fn only_the_recorded_process_is_recognized() {
        let folder = tempfile::tempdir().unwrap();
        own().write(folder.path()).unwrap();
        let read = Record::read(folder.path()).unwrap().unwrap();
        assert_eq!(read, own());
        assert!(read.is_alive());
        assert!(!Record { began: Some(1), ..own() }.is_alive(), "another process with the same id");
        assert!(!Record { boot: "earlier".into(), ..own() }.is_alive());
        assert!(!Record { ended: Some(0), ..own() }.is_alive());
    }

    #[test]
    fn golden_bytes_of_a_record() {
        let record = Record { pid: 77, began: Some(9), boot: "boot".into(), ended: Some(3), ..own() };
        let bytes = wire::encode(&record).unwrap();
        assert_eq!(wire::decode::<Record>(&bytes).unwrap(), record);
        expect_test::expect_file!["../../../tests/golden/record.txt"].assert_eq(&crate::testing::hex(&bytes));
    }

    #[test]
    fn damaged_records_are_ignored() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(NAME), b"x").unwrap();
        assert_eq!(Record::read(folder.path()).unwrap(), None);
    }
}
