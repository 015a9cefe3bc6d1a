//! Volumes and their copies, as the REST API shows them.

use pontoon_api::data::volumes::{AppData, RunningTask, Volume};
use pontoon_core::State;
use pontoon_core::data::{adoption, restorable};
use pontoon_model::{AppName, Copies, Timestamp, VolumeAction, VolumeSnapshot, VolumeTask, VolumesRow};
use pontoon_proto::ReportedUsage;

use crate::rest::Api;
use crate::sessions::usage::volume_size;

/// The volumes of all apps.
pub(crate) async fn all(api: &Api, state: &State) -> Vec<Volume> {
    if state.volumes().next().is_none() {
        return Vec::new();
    }
    let usage = api.usage.of_all(api.consensus.id(), &api.members.peers).await;
    state.volumes().flat_map(|row| volumes(state, row, &usage)).collect()
}

pub(crate) fn volumes(state: &State, row: &VolumesRow, usage: &[ReportedUsage]) -> Vec<Volume> {
    let volume = |(name, volume): (&String, &pontoon_model::Volume)| {
        let settings = state.releases_with_volumes(&row.app).find_map(|release| release.settings.volumes.get(name));
        let mut snapshots = usable_snapshots(state, &row.app);
        let adopted = state.releases_with_volumes(&row.app).find_map(|release| release.settings.adopted.get(name));
        Volume {
            app: row.app.clone(),
            name: name.clone(),
            host: row.host.clone(),
            created_at: volume.created_at,
            folder: format!("volumes/{}", row.folder(name).unwrap_or_default()),
            in_use: settings.is_some(),
            adopted: adopted.into_iter().flatten().cloned().collect(),
            used: volume_size(usage, row, name),
            size: settings.and_then(|settings| settings.size()),
            last_snapshot: snapshots.rfind(|one| one.dump_of.is_some() || one.volumes.contains(name)).map(|one| one.at),
        }
    };
    row.volumes.iter().map(volume).collect()
}

pub(crate) fn last_snapshot(state: &State, app: &AppName) -> Option<Timestamp> {
    Some(usable_snapshots(state, app).next_back()?.at)
}

fn usable_snapshots<'a>(state: &'a State, app: &AppName) -> impl DoubleEndedIterator<Item = &'a VolumeSnapshot> {
    let all = state.copies_of(app).into_iter().flat_map(|copies| &copies.snapshots);
    all.filter(|one| one.is_intact() && restorable::obstacle(state, &one.location.place).is_none())
}

pub(crate) fn data(state: &State, app: &AppName, volumes: &[Volume]) -> AppData {
    let copies = restorable::copies(state, app);
    // Times are given in whole seconds. Without the WAL after it, a base backup can only be restored as it is.
    let has_loss = |number| copies.snapshot(number).is_some_and(|snapshot| snapshot.loss.is_some());
    let restorable =
        copies.restorable().filter(|range| !has_loss(range.snapshot) || range.until.0 >= range.from.0 + 1000).collect();
    let Copies { snapshots, mut leftovers, task, mut ended, archive, .. } = copies;
    // Their number would offer a restore that is refused.
    let out_of_reach = leftovers.iter_mut().filter(|one| restorable::obstacle(state, &one.location.place).is_some());
    out_of_reach.for_each(|one| one.saved_as = None);
    // Clients of 1.1 could not read the whole answer.
    let is_known = |action: &VolumeAction| {
        !matches!(action, VolumeAction::Upgrade { .. } | VolumeAction::Adopt(_) | VolumeAction::Mirror)
    };
    ended.retain(|task| is_known(&task.action));
    let task = task.filter(|task| is_known(&task.action));
    let task =
        task.map(|VolumeTask { id, action, started_at, halted, .. }| RunningTask { id, action, started_at, halted });
    let volumes = volumes.iter().filter(|volume| volume.app == *app).cloned().collect();
    AppData {
        app: app.clone(),
        apps: state.apps_of_owner(app).into_iter().cloned().collect(),
        volumes,
        snapshots,
        leftovers,
        task,
        ended,
        restorable,
        out_of_reach: restorable::obstacles(state, app),
        went_back: state.older_volumes(app).is_some(),
        is_restarting: state.apps_of_owner(app).into_iter().any(|app| adoption::is_restarting(state, app)),
        archive_error: archive.error,
        replica: crate::data::volumes::replica::describe(state, app),
        architecture: pontoon_core::data::volumes::data_architecture(state, app).cloned(),
        postgres: state.postgres_version(app),
        postgres_of_backups: state.versions_of_backups(app),
        downgrades: state.past_downgrades(app),
    }
}
