//! An app keeps what it writes outside its volumes.

use std::collections::BTreeSet;

use pontoon_core::command::*;
use pontoon_core::data::adoption;
use pontoon_core::{State, level};
use pontoon_model::*;

use crate::cluster::Cluster;

#[derive(Clone, Default)]
pub struct Adopted {
    /// Each with its app, until it is removed or a source names it.
    volumes: BTreeSet<(AppId, String)>,
    /// The folders of the copies that somebody has pruned, or whose files somebody has called disposable.
    given_up: BTreeSet<String>,
}

pub fn check_move(cluster: &mut Cluster, app: &App, one: &Move) {
    let (row, live) =
        (cluster.state.volumes_of(cluster.state.data_owner(&app.name)), cluster.state.live_release(&app.name));
    let is_target =
        |(name, _): &(&String, &VolumeSettings)| row.and_then(|row| row.folder(name)).as_ref() == Some(&one.folder);
    let path =
        live.and_then(|live| live.settings.volumes.iter().find(is_target)).map(|(_, volume)| volume.path.clone());
    if !path.is_some_and(|path| path == Written::LOOSE_FILES || one.path.starts_with(&path)) {
        cluster.breaks("files only enter the volume at their own path", format!("{one:?}"));
    }
}

pub fn after_command(cluster: &mut Cluster, before: &State, command: &Command) {
    let mut give_up = |owner: &AppName| {
        let leftovers = before.copies_of(before.data_owner(owner)).into_iter().flat_map(|copies| &copies.leftovers);
        cluster.records.adopted.given_up.extend(leftovers.map(|leftover| leftover.location.path.clone()));
    };
    match command {
        Command::PruneVolumes(PruneVolumes { app, .. }) | Command::DismissFinding(DismissFinding { app, .. }) => {
            give_up(app)
        }
        Command::RemoveVolume(RemoveVolume { app, volume }) => {
            give_up(app);
            let ids = Vec::from_iter(before.apps_of_owner(app).into_iter().filter_map(|app| Some(before.app(app)?.id)));
            cluster.records.adopted.volumes.retain(|(id, name)| !ids.contains(id) || name != volume);
        }
        Command::ForgetLeftover(ForgetLeftover { location: Location { place: Place::Host(host), path }, .. }) => {
            let Some((copy, _)) = cluster.outside.copies.remove(&(host.clone(), path.clone())) else { return };
            let keeps_all =
                cluster.state.apps().any(|app| app.id == copy.app && adoption::disposable(app).next().is_none());
            if keeps_all && !cluster.records.adopted.given_up.contains(path) {
                cluster.breaks("what an app has written is only deleted on request", path.clone());
            }
        }
        _ => {}
    }
}

pub fn check(cluster: &mut Cluster, state: &State) {
    for (app, live) in state.apps().filter_map(|app| Some((app, state.live_release(&app.name)?))) {
        let had = Vec::from_iter(cluster.records.adopted.volumes.extract_if(.., |(id, _)| *id == app.id));
        let exists = |name: &String| {
            state.volumes_of(state.data_owner(&app.name)).is_some_and(|row| row.volumes.contains_key(name))
        };
        if let Some((_, name)) = had.iter().find(|(_, name)| exists(name) && !live.settings.volumes.contains_key(name))
        {
            cluster.breaks("an adopted volume stays until it is removed", format!("{name} of {}", app.name));
        }
        cluster.records.adopted.volumes.extend(live.settings.adopted.keys().map(|name| (app.id, name.clone())));
    }
}

/// Each copy on a host that is up has been adopted, or the state says why not.
pub fn check_at_rest(cluster: &mut Cluster) {
    let state = cluster.state.clone();
    for app in state.apps().filter(|_| state.feature_level() >= level::ADOPTION && state.rescue().is_none()) {
        let mut copies = adoption::set_aside_of(&state, app).filter(|(host, _)| cluster.agents.contains_key(*host));
        let is_single = state.servos_of(&app.name).filter(|servo| servo.one_off.is_none()).count() == 1;
        let is_explained =
            !adoption::is_automatic(&state, app) || adoption::failure(&state, app, cluster.now).is_some();
        if is_single && !is_explained && app.deployment.is_none() && copies.any(|(_, copy)| copy.fate == Fate::Waiting)
        {
            drop(copies);
            cluster.breaks("the only servo of an app has what earlier ones wrote", app.name.to_string());
        }
    }
}
