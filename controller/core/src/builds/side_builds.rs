//! Builds whose release runs beside the live one.

use pontoon_model::{App, AppName, BuildId, ProcessName, SideRelease, SideReleaseOrigin};

use super::commands::{BuildSource, RunSideRelease};
use crate::apps::lifecycle::check_env_name;
use crate::apps::side_release::{check_web, refuse_beside};
use crate::outcome::Rejected;
use crate::state::State;

impl State {
    /// Checks that the result of a build may become a side release.
    pub(crate) fn check_side_build(
        &self,
        app: &App,
        wanted: RunSideRelease,
        build: &BuildSource,
    ) -> Result<(), Rejected> {
        check_web(&app.name, build.processes.keys())?;
        refuse_beside(&app.name, &build.settings)?;
        // Once promoted, it would run without the volume.
        if let Some(live) =
            self.live_release(&app.name).filter(|live| crate::apps::data_folders::has_volume(&live.settings))
        {
            refuse_beside(&app.name, &live.settings)?;
        }
        if let Some(plan) = &build.settings.preview {
            plan.env.keys().try_for_each(|name| check_env_name(name))?;
            plan.env.values().try_for_each(|value| self.check_secret(value))?;
            plan.processes.keys().try_for_each(|process| check_known(&app.name, build, process))?;
        }
        self.check_share(app, wanted.share, wanted.count, |_| false)?;
        self.check_room(&app.name, self.edge.beside_of(&app.name).len())
    }

    /// Notes that the result of `build` becomes a side release.
    pub(crate) fn expect_side_release(&mut self, app: &AppName, build: BuildId, wanted: RunSideRelease) {
        let mut all = self.edge.beside_of(app).to_vec();
        let RunSideRelease { share, count } = wanted;
        all.push(SideRelease {
            what: SideReleaseOrigin::Build(build),
            share,
            count,
            since: self.header.time,
            key: None,
        });
        self.put_side_releases(app, all);
    }
}

fn check_known(app: &AppName, build: &BuildSource, process: &ProcessName) -> Result<(), Rejected> {
    if build.processes.contains_key(process) {
        return Ok(());
    }
    let known: Vec<_> = build.processes.keys().map(ProcessName::as_str).collect();
    Err(Rejected::invalid(format!("this version of {app} has no process {process}; it has: {}", known.join(", "))))
}
