//! Names of versions, such as `1.1.0`. Each belongs to one bundle of an app, so releases with the same files may share it.

use pontoon_model::{App, BuildState, Digest, Release, check_version_name};

use super::commands::NameRelease;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn name_release(&mut self, command: &NameRelease) -> Outcome {
        let NameRelease { app, release, version } = command;
        let app = self.app_or_reject(app)?;
        let row = self.release(&app.name, *release).cloned().ok_or_else(|| {
            Rejected::not_found(format!(
                "{} has no release {release}; `pontoon release list` lists its releases",
                app.name
            ))
        })?;
        self.check_version_name(&app, version, Some(row.bundle.digest))?;
        let mut named = Release::clone(&row);
        named.settings.version = Some(version.clone());
        self.put_release(named);
        Ok(Reply::Done)
    }

    /// Refuses an invalid name, and one that belongs to other files than `bundle`, or to those of an open build.
    pub(crate) fn check_version_name(&self, app: &App, version: &str, bundle: Option<Digest>) -> Result<(), Rejected> {
        check_version_name(version).map_err(|why| Rejected::invalid(format!("{version:?} {why}")))?;
        let taken = |other: &Option<String>| other.as_deref() == Some(version);
        let release =
            self.releases(&app.name).find(|row| taken(&row.settings.version) && Some(row.bundle.digest) != bundle);
        if let Some(release) = release {
            return Err(Rejected::conflict(format!(
                "{} of {} is version {version} already; choose another name",
                release.number, app.name
            )));
        }
        let is_open = |state: &BuildState| !matches!(state, BuildState::Ended { .. });
        match self.builds().find(|row| row.app == app.name && is_open(&row.state) && taken(&row.settings.version)) {
            Some(build) => Err(Rejected::conflict(format!(
                "build {} of {} makes version {version} already; choose another name",
                build.id, app.name
            ))),
            None => Ok(()),
        }
    }
}
