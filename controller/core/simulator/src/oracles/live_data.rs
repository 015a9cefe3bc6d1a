//! An app keeps the writes that it has had, also through the trash, until somebody replaces or removes them.

use std::collections::BTreeMap;

use pontoon_core::State;
use pontoon_core::command::*;
use pontoon_model::*;

use super::Identity;
use crate::cluster::Cluster;
use crate::cluster::disks::{Tokens, folders};

/// By app and volume.
pub type Expected = BTreeMap<(Identity, String), Tokens>;

/// `replacing` judges whether that was right.
pub fn note_replaced(cluster: &mut Cluster, replaced: &Tokens) {
    for tokens in cluster.records.expected.values_mut() {
        *tokens = tokens.iter().copied().filter(|token| !replaced.contains(token)).collect();
    }
}

/// Its apps expect nothing of this volume any more. Those in the trash still do.
fn release(cluster: &mut Cluster, owner: &AppName, volume: &str) {
    for app in cluster.state.apps_of_owner(owner).into_iter().filter_map(|app| cluster.records.identities.apps.get(app))
    {
        cluster.records.expected.remove(&(*app, volume.to_owned()));
    }
}

pub fn after_command(cluster: &mut Cluster, before: &State, command: &Command) {
    match command {
        Command::RemoveVolume(RemoveVolume { app, volume }) => release(cluster, app, volume),
        Command::ForcePrimary(ForcePrimary { app, .. }) => release(cluster, app, "data"),
        Command::Undelete(undelete) => {
            let notes = before.preview_undelete(undelete).unwrap();
            let present = Vec::from_iter(cluster.records.identities.apps.values());
            let is_noted = |volume| notes.iter().any(|note| note.contains(&format!("volume {volume}")));
            cluster.records.expected.retain(|(app, volume), _| !present.contains(&app) || !is_noted(volume.clone()));
        }
        _ => {}
    }
}

pub fn check(cluster: &mut Cluster, state: &State) {
    for live in state.apps().filter_map(|app| state.live_release(&app.name)) {
        let (app, folders) = (cluster.records.identities.apps[&live.app], folders(state, state.data_owner(&live.app)));
        cluster.records.expected.retain(|(of, volume), _| *of != app || live.settings.volumes.contains_key(volume));
        for volume in live.settings.volumes.keys() {
            let now = folders.get(volume).map(|folder| cluster.disks.read(folder)).unwrap_or_default();
            let had = cluster.records.expected.insert((app, volume.clone()), now.clone()).unwrap_or_default();
            if !had.is_subset(&now) {
                cluster.breaks("no writes leave an app unasked and unnamed", format!("{volume} of {}", live.app));
            }
        }
    }
}
