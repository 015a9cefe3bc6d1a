//! Each set of files has one writer. Two database servers on the same files destroy them.

use std::collections::BTreeSet;

use pontoon_model::{AppName, Phase, Project, ReleaseSettings, SideRelease, StepState};

use super::{Change, Conflict};
use crate::outcome::Rejected;
use crate::state::State;

pub(super) fn check(Change { before, after, apps }: &Change<'_>) -> Result<(), Rejected> {
    for &app in apps {
        if has_two_servers(after, app) && !has_two_servers(before, app) {
            return Err(Rejected::conflict(format!(
                "{app} is a service, and two of its servos would write to the same files; give it more memory, or \
                 try things on a copy from `pontoon db fork`"
            )));
        }
        let is_new = |(volume, other): &(&String, &AppName)| {
            !written_volumes(before, app).contains(volume) && !takes_over(after, app, other, volume)
        };
        if let Some((volume, other)) = rivals(after, app).into_iter().find(is_new) {
            return Err(Rejected::conflict(format!(
                "{app} would write to the volume {volume} beside {other}, and no compose file shares it between \
                 them; run `pontoon app remove {other}` first, which keeps the volume, or deploy a file that has both"
            )));
        }
    }
    Ok(())
}

pub(super) fn conflicts(state: &State, app: &AppName) -> Vec<Conflict> {
    let mut found = Vec::from_iter(has_two_servers(state, app).then(|| Conflict::TwoServers { service: app.clone() }));
    for (volume, other) in rivals(state, app).into_iter().filter(|(_, other)| app < *other) {
        if takes_over(state, app, other, volume) || takes_over(state, other, app, volume) {
            continue;
        }
        found.push(Conflict::TwoWriters { volume: volume.clone(), apps: [app.clone(), other.clone()] });
    }
    found
}

/// Whether the running deploy of a compose file moves the volume from `other` to `app`, which then has to wait.
fn takes_over(state: &State, app: &AppName, other: &AppName, volume: &String) -> bool {
    let wants_it = |service: &AppName| {
        let (_, step) = state.step_of(service)?;
        Some(state.build(step.build?)?.settings.volumes.contains_key(volume))
    };
    wants_it(app) == Some(true) && wants_it(other) == Some(false)
}

/// A volume that the app takes over in this way, and the service that still writes to it.
pub(crate) fn awaited_volume<'a>(state: &'a State, app: &AppName) -> Option<(&'a String, &'a AppName)> {
    rivals(state, app).into_iter().find(|(volume, other)| takes_over(state, app, other, volume))
}

fn has_two_servers(state: &State, name: &AppName) -> bool {
    let Some(app) = state.app(name) else { return false };
    if state.service(name).is_none() || written_volumes(state, name).is_empty() {
        return false;
    }
    let mut rules = state.autoscale_of(name).into_iter().flat_map(|row| row.rules.values());
    app.scale.values().any(|scale| scale.count.total() > 1)
        || rules.any(|rules| rules.max > 1)
        || !state.edge.beside_of(name).is_empty()
}

/// The volumes that other members of the app's group also write to without a permit, each with that member.
fn rivals<'a>(state: &'a State, app: &AppName) -> Vec<(&'a String, &'a AppName)> {
    let Some((project, _)) = state.group_of(app) else { return Vec::new() };
    let has_permit = |one: &AppName, volume: &String, other: &AppName| {
        state.app(one).is_some_and(|row| row.permits.volumes.contains(&(volume.clone(), other.clone())))
    };
    let may_share = |volume: &String, other: &AppName| has_permit(app, volume, other) || has_permit(other, volume, app);
    let mut shared = shared_volumes(state, app, project.members());
    shared.retain(|(volume, other)| !may_share(volume, other));
    shared
}

/// Stands in for a permit below the level that has them: the last file had both apps, or the one that it lacked was
/// built while the other existed. Each app comes with the state that has its rows.
pub(crate) fn were_deployed_together(project: &Project, [one, other]: [(&State, &AppName); 2]) -> bool {
    let Some(deploy) = &project.deploy else { return true };
    let has_known = |(rows, app): (&State, &AppName), (other_rows, other): (&State, &AppName)| {
        let built_at = rows.newest_build(app).map(|build| build.created_at);
        deploy.steps.values().any(|step| step.app == *app)
            || built_at >= other_rows.app(other).map(|row| row.created_at)
    };
    has_known(one, other) && has_known(other, one)
}

fn shared_volumes<'a>(
    state: &'a State,
    app: &AppName,
    others: impl Iterator<Item = &'a AppName>,
) -> Vec<(&'a String, &'a AppName)> {
    let (own, mut shared) = (written_volumes(state, app), Vec::new());
    for other in others.filter(|other| *other != app) {
        shared.extend(written_volumes(state, other).intersection(&own).map(|volume| (*volume, other)));
    }
    shared
}

/// Those that the app writes to, or may once its builds and deployments have succeeded or failed.
pub(crate) fn written_volumes<'a>(state: &'a State, name: &AppName) -> BTreeSet<&'a String> {
    let Some(app) = state.app(name) else { return BTreeSet::new() };
    let mut releases = Vec::from_iter(state.edge.beside_of(name).iter().filter_map(SideRelease::release));
    releases.extend(app.deployment.and_then(|id| state.deployment(id)).map(|row| row.release));
    releases.extend(app.live.map(|live| live.release));
    let live_phase = app.live.and_then(|live| state.deployment(live.deployment)).map(|row| &row.phase);
    if let Some(Phase::Watched { before, .. }) = live_phase {
        releases.push(*before);
    }
    if let Some(StepState::Built(number)) = state.step_of(name).map(|(_, step)| &step.state) {
        releases.push(*number);
    }
    let of_releases = releases.into_iter().filter_map(|number| state.release(name, number)).map(|row| &row.settings);
    let builds = state.unsettled.builds.iter().filter_map(|id| state.build(*id));
    let builds = builds.filter(|build| build.app == *name && build.settings.rebuilds.is_none());
    of_releases.chain(builds.map(|build| &build.settings)).flat_map(writable_volumes).collect()
}

fn writable_volumes(settings: &ReleaseSettings) -> impl Iterator<Item = &String> {
    let mounts = &settings.container.volume_mounts;
    let plain = settings.volumes.iter().filter(|(_, volume)| !mounts.contains_key(&volume.path));
    plain.map(|(name, _)| name).chain(mounts.values().filter(|mount| !mount.read_only).map(|mount| &mount.volume))
}

impl State {
    /// For the services of a compose file, each with the settings that the file gives it.
    pub(crate) fn permit_shared_volumes(&mut self, services: &[(&AppName, ReleaseSettings)]) {
        for (app, settings) in services {
            let mut permitted = self.app(app).map(|row| row.permits.volumes.clone()).unwrap_or_default();
            permitted.retain(|(_, other)| self.app(other).is_some());
            for (other, theirs) in services.iter().filter(|(other, _)| other != app) {
                let shared = settings.volumes.keys().filter(|volume| theirs.volumes.contains_key(*volume));
                permitted.extend(shared.map(|volume| (volume.clone(), AppName::clone(other))));
            }
            self.change_permits(app, |permits| permits.volumes = permitted);
        }
    }
}
