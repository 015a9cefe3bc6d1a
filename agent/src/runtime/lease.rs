//! The files from which `pontoon-init` learns how long an app may run. Each has the end of a lease, in milliseconds of `CLOCK_BOOTTIME`. They
//! are in memory, so none outlives a boot or waits for a disk.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use pontoon_model::AppName;
use rustix::time::{ClockId, clock_gettime};

pub(crate) const FILE: &str = "until";

/// The time since the boot, including suspension.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BootTime(Duration);

impl BootTime {
    pub(crate) fn now() -> Self {
        Self(clock_gettime(ClockId::Boottime).try_into().unwrap_or_default())
    }

    pub(crate) fn plus(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

/// Creates the folder that the servos of an app mount. `leases` has those of all apps.
pub(crate) fn provide(leases: &Path, app: &AppName) -> io::Result<PathBuf> {
    let folder = leases.join(app.as_str());
    fs::create_dir_all(&folder)?;
    fs::set_permissions(&folder, Permissions::from_mode(0o755))?;
    Ok(folder)
}

/// The apps that have needed a lease since the boot.
pub(crate) fn apps(leases: &Path) -> BTreeSet<AppName> {
    fs::read_dir(leases)
        .into_iter()
        .flatten()
        .filter_map(|found| found.ok()?.file_name().to_str()?.parse().ok())
        .collect()
}

pub(crate) fn end(leases: &Path, app: &AppName) -> Option<BootTime> {
    let text = fs::read_to_string(leases.join(app.as_str()).join(FILE)).ok()?;
    Some(BootTime(Duration::from_millis(text.parse().ok()?)))
}

/// Never shortens it.
pub(crate) fn extend(leases: &Path, app: &AppName, until: BootTime) -> io::Result<()> {
    static WRITING: Mutex<()> = Mutex::new(());
    let _alone = WRITING.lock().unwrap_or_else(PoisonError::into_inner);
    if end(leases, app) >= Some(until) {
        return Ok(());
    }
    pontoon_kit::file::replace(&provide(leases, app)?.join(FILE), until.0.as_millis().to_string().as_bytes(), 0o644)
}
