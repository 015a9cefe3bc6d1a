//! Removing things, and bringing them back.

use pontoon_core::Rejected;
use pontoon_core::command::*;
use pontoon_core::operations::steps;

use super::*;
use pontoon_simulator::cluster::{person, services};
use pontoon_simulator::oracles;

fn remove(cluster: &mut Cluster, name: AppName) -> Option<()> {
    cluster.request(format!("app remove {name}"), DestroyApp { name })
}

pub fn remove_app(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    remove(cluster, any_app(cluster, dice)?)
}

pub fn remove_attached_app(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    remove(cluster, app_where(cluster, dice, is_attached)?)
}

/// As a person must before they rename it.
pub fn remove_compose_database(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let has_data = |state: &State, app: &AppName| {
        state.live_release(app).is_some_and(|live| live.settings.volumes.contains_key("data"))
    };
    remove(cluster, app_where(cluster, dice, |state, app| state.project_of(app).is_some() && has_data(state, app))?)
}

pub fn remove_database(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let service = app_where(cluster, dice, is_database)?;
    detach_all(cluster, &service);
    if dice.one_in(2) { remove(cluster, service) } else { start_task(cluster, service, VolumeAction::Destroy) }
}

/// First the apps that are not in its compose file, as its refusal advises.
pub fn remove_project(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (project, state) = (any_project(cluster, dice)?, cluster.state.clone());
    let mut others = Vec::from_iter(state.apps_in(&project).filter(|app| state.project_of(&app.name).is_none()));
    others.sort_by_key(|app| state.service(&app.name).is_some());
    for app in others {
        remove(cluster, app.name.clone());
    }
    let group = state.project(&project)?.group.clone();
    cluster.send(DestroyProject { project, volumes: !dice.one_in(3) });
    if let (Some(group), true) = (group, dice.one_in(3)) {
        cluster.send(PruneVolumes { app: group.name, snapshots: dice.one_in(2) });
    }
    Some(())
}

/// Another customer gets its name.
pub fn replace_project(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    remove_project(cluster, dice);
    cluster.settle();
    create_project(cluster, dice);
    new_app(cluster, dice);
    Some(())
}

pub fn remove_volume(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (app, state) = (volume_owner(cluster, dice)?, cluster.state.clone());
    let volume = dice.named(state.volumes_of(&app)?.volumes.keys())?.clone();
    let users = state.apps_of_owner(&app);
    for user in &users {
        scale_to(cluster, user, 0);
    }
    cluster.settle();
    cluster.send(RemoveVolume { app: app.clone(), volume });
    if dice.one_in(2) {
        scale_to(cluster, users.first()?, 1);
    }
    Some(())
}

pub fn prune(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    cluster.send(PruneVolumes { app: data_owner(cluster, dice)?, snapshots: dice.one_in(2) })
}

pub fn purge(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let deletion = dice.recent(cluster.state.trash())?.id;
    cluster.send(Purge { deletion, reason: dice.of(&[PurgeReason::OnController, PurgeReason::Expired]) })
}

pub fn restore(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let deletion = dice.recent(cluster.state.trash())?.clone();
    undelete(cluster, &deletion)
}

pub fn restore_project(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let deletion = dice.recent(cluster.state.trash().filter(|one| matches!(one.what, Deleted::Project(_))))?.clone();
    undelete(cluster, &deletion);
    // Its other apps are items of their own.
    let is_its_app = |one: &&Deletion| one.project == deletion.project && matches!(one.what, Deleted::App(_));
    if let Some(app) = dice.recent(cluster.state.trash().filter(is_its_app)).cloned() {
        undelete(cluster, &app);
    }
    Some(())
}

fn undelete(cluster: &mut Cluster, deletion: &Deletion) -> Option<()> {
    let what = format!("trash restore {} ({})", deletion.id, deletion.what);
    match restoring(cluster, deletion) {
        Ok(start) => cluster.request(what, start),
        Err(refusal) => {
            oracles::check_refusal(cluster, deletion, &refusal);
            cluster.tell(format!("{what} is refused: {refusal}"));
            Some(())
        }
    }
}

/// As in `controller/server/src/data/trash.rs`.
fn restoring(cluster: &Cluster, deletion: &Deletion) -> Result<StartOperation, Rejected> {
    let (state, mut undelete) = (&cluster.state, Undelete::new(deletion.id));
    let (returning, restored) = state.returning(deletion.id)?;
    let trial = Cluster::around(restored);
    for app in returning.apps.iter().filter_map(|app| trial.state.app(app)) {
        undelete.variables.entry(app.name.clone()).or_default().shared = shared_variables(&trial, &app.project_name());
    }
    for one in returning.links.iter().filter(|one| !one.is_replaced(&trial.state)) {
        undelete
            .variables
            .entry(one.from.clone())
            .or_default()
            .urls
            .extend(services::url(&trial, &one.name, &one.link));
    }
    state.preview_undelete(&undelete)?;
    let commands = vec![undelete.into()];
    let plan = steps::undelete(&state.after(&commands)?, deletion, returning.apps, person());
    Ok(StartOperation { plan, commands: Some(commands) })
}
