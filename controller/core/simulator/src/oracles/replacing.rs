//! What may replace an app's data, and what the cluster may do unattended.

use std::collections::BTreeSet;

use pontoon_core::State;
use pontoon_core::command::*;
use pontoon_model::operations::{Author, Kind, Plan, Step};
use pontoon_model::*;

use crate::cluster::Cluster;
use crate::coverage::Depth;

fn replaced_by(plan: &Plan) -> BTreeSet<&AppName> {
    let replaces = |step: &&Step| match step {
        Step::Volumes { action, .. } => matches!(action, VolumeAction::Restore { .. } | VolumeAction::Import { .. }),
        _ => matches!(step, Step::Restore { .. } | Step::Import { .. }),
    };
    plan.steps.iter().filter(replaces).filter_map(Step::app).collect()
}

pub fn may_replace_data(plan: &Plan) -> bool {
    plan.kind == Kind::UpdateImage || !replaced_by(plan).is_empty()
}

pub fn after_command(cluster: &mut Cluster, before: &State, command: &Command) {
    match command {
        Command::StartOperation(StartOperation { plan, .. }) => {
            for other in before.running_operations().filter(|other| other.interrupted.is_none()) {
                if !replaced_by(plan).is_disjoint(&replaced_by(&other.plan)) {
                    let both = format!("{}, and {}", other.plan.title(), plan.title());
                    cluster.breaks("one operation at a time replaces the same data", both);
                }
            }
        }
        Command::AdvanceVolumeTask(AdvanceVolumeTask { app, step: TaskStep::Copied(_), .. }) => {
            check_switch(cluster, before, app);
        }
        Command::RenewBaseImage(RenewBaseImage { app }) => check_unattended_restart(cluster, app),
        Command::AdvanceOperation(AdvanceOperation { operation, advance: Advance::Begin(_), .. }) => {
            let operation = before.operation(*operation).unwrap();
            if let (Some(Step::DeployImage { app }), Author::Cluster) = (operation.current(), &operation.plan.author) {
                check_unattended_restart(cluster, app);
            }
        }
        _ => {}
    }
}

fn check_switch(cluster: &mut Cluster, before: &State, owner: &AppName) {
    let task = before.volume_task(owner).unwrap();
    let discarded = cluster.disks.live(before, owner).relative_complement(cluster.disks.live(&cluster.state, owner));
    super::live_data::note_replaced(cluster, &discarded);
    let is_move =
        matches!(task.action, VolumeAction::Move { .. } | VolumeAction::UseReplica { how: Takeover::Planned, .. });
    if is_move && !discarded.is_empty() {
        cluster.breaks("a move keeps every write", owner.to_string());
    }
    if let VolumeAction::UseReplica { how: Takeover::Automatic | Takeover::Forced, synced_at: None } = task.action {
        cluster.coverage.reached(&Depth::FailoverInSync);
        if !discarded.is_empty() {
            cluster.breaks("a replica that is in sync has every answered write", owner.to_string());
        }
    }
    if let VolumeAction::Upgrade { version, .. } = task.action
        && (!discarded.is_empty() || cluster.state.postgres_version(owner) != Some(version))
    {
        cluster.breaks("an upgrade keeps every write, and ends with the new version", owner.to_string());
    }
    let number = cluster.state.copies_of(owner).map_or(0, |copies| copies.snapshots_made);
    let saved = cluster.state.replaced_volumes(owner, number).map(|replaced| cluster.disks.replaced(&replaced));
    if !discarded.is_subset(saved.unwrap_or_default()) {
        cluster.breaks("one command brings back all that was replaced", format!("{owner}, after {}", task.action));
    }
    if let VolumeAction::Restore { snapshot, .. } = task.action
        && before.replaced_volumes(owner, snapshot).is_some()
    {
        cluster.coverage.reached(&Depth::UndoneRestore);
    }
    let update = before.running_operations().find(|row| row.begun.iter().any(|begun| begun.reverted == Some(task.id)));
    let Some(updated) = update.and_then(|operation| operation.current()?.app()) else { return };
    cluster.coverage.reached(&Depth::RevertedImageUpdate);
    let writers = BTreeSet::from_iter(discarded.iter().map(|token| cluster.disks.writes[*token].by.clone()));
    for other in writers.iter().filter(|writer| *writer != updated) {
        let rule = match before.data_owner(other) == owner {
            true => "a failed update rewinds no writes of its project's other services",
            false => "a failed update rewinds no writes of a linked app",
        };
        cluster.breaks(rule, format!("that of {updated} has discarded writes of {other}"));
    }
}

/// The volume in which the program of a release keeps its files. `Err` has the folder if that is in the container.
fn data_volume(cluster: &Cluster, release: &Release) -> Option<Result<String, &'static str>> {
    let folder = cluster.programs.get(release.bundle).data_folder?;
    let mounted = release.settings.volumes.iter().find(|(_, volume)| volume.path == folder);
    Some(mounted.map(|(name, _)| name.clone()).ok_or(folder))
}

fn check_unattended_restart(cluster: &mut Cluster, app: &AppName) {
    let is_running = cluster.containers().any(|(_, spec)| spec.app == *app);
    if is_running && let Some(Err(folder)) = cluster.state.live_release(app).and_then(|live| data_volume(cluster, live))
    {
        cluster.breaks("no unattended restart deletes known files", format!("{folder} of {app}"));
    }
}

pub fn check_updated_image(cluster: &mut Cluster, plan: &Plan) {
    let (Kind::UpdateImage, Some(app), Author::Cluster) = (plan.kind, &plan.app, &plan.author) else { return };
    let state = &cluster.state;
    let previous = state.app(app).and_then(|row| state.release(app, row.rolls_back_to()?));
    let [old, new] = [previous, state.live_release(app)].map(|release| data_volume(cluster, release?));
    if matches!(old, Some(Ok(_))) && old != new {
        cluster.breaks("an app has its files after an unattended update", format!("{app}: {old:?}, now {new:?}"));
    }
}
