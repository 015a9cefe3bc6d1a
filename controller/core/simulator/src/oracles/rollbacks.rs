//! A rollback brings back code. With the data, it goes to just before the migration that it undoes.

use std::collections::BTreeSet;

use pontoon_core::State;
use pontoon_core::command::*;
use pontoon_model::operations::{Plan, Step};
use pontoon_model::*;

use crate::cluster::Cluster;
use crate::cluster::disks::Migration;
use crate::cluster::programs::number_of;
use crate::cluster::services::password_in;
use crate::coverage::Depth;

const NO_DETACHED_URL: &str = "a rollback brings back no detached database";

pub fn after_command(cluster: &mut Cluster, before: &State, command: &Command) {
    if let Command::EndSideRelease(EndSideRelease { app, release, promote: true }) = command {
        let promoted = number_of(before.release(app, *release).unwrap().bundle);
        let newest = before.releases(app).map(|release| number_of(release.bundle)).max().unwrap();
        cluster.records.promoted_after.insert(promoted, newest);
    }
    let (Command::Rollback(Rollback { app, .. }) | Command::RollbackFiles(RollbackFiles { app, .. })) = command else {
        return;
    };
    let new = cluster.state.releases(app).next_back().unwrap().clone();
    let Some(live) = before.live_release(app) else { return };
    if cluster.records.revoked_passwords.iter().any(|(service, _)| *service == cluster.records.identities.apps[app]) {
        cluster.coverage.reached(&Depth::RollbackAfterRotation);
    }
    if live.settings.volumes.keys().any(|name| !new.settings.volumes.contains_key(name)) {
        cluster.breaks("a rollback keeps the volumes", format!("{app} {}", new.number));
    }
    for found in detached_urls(before.app(app).unwrap(), &new) {
        cluster.breaks(NO_DETACHED_URL, found);
    }
}

fn detached_urls(app: &App, release: &Release) -> Vec<String> {
    let urls = release.env.iter().filter(|(_, value)| password_in(value).is_some());
    urls.filter(|(key, _)| !app.env.contains_key(*key)).map(|(key, _)| format!("{key} of {}", app.name)).collect()
}

/// What the person has said about how far to go back.
#[derive(Clone, Copy, PartialEq)]
pub enum Chosen {
    Nothing,
    Release,
    Moment,
}

/// For a plan that the cluster offers.
pub fn check_data_rollback(cluster: &mut Cluster, app: &AppName, plan: &Plan, chosen: Chosen) {
    let Some(live) = cluster.state.live_release(app).map(|live| number_of(live.bundle)) else { return };
    let target = plan.steps.iter().find_map(|step| match step {
        Step::RollBack { to, .. } => Some(number_of(cluster.state.release(app, *to)?.bundle)),
        _ => None,
    });
    let target = target.unwrap_or(live);
    let is_later = target > cluster.records.promoted_after.get(&live).copied().unwrap_or(live);
    if chosen == Chosen::Nothing && is_later {
        cluster.breaks("a data rollback never puts the bad build live", format!("program {target} replaces {live}"));
    }
    for step in &plan.steps {
        if let Step::Volumes { app: service, action } = step
            && let VolumeAction::Restore { until: Some(RecoveryTarget::Time(at)), .. } = action
        {
            let runs = migrations(cluster, app, service);
            check_moment(cluster, &runs, *at, target, chosen);
        }
    }
}

/// Those that the database has now, oldest first.
fn migrations(cluster: &Cluster, app: &AppName, service: &AppName) -> Vec<Migration> {
    let all = cluster.disks.live(&cluster.state, service).into_iter();
    let all = all.filter_map(|token| cluster.disks.writes[token].migration);
    all.filter(|run| run.app == cluster.records.identities.apps[app]).collect()
}

/// Only the first run of a program's release command changes the schema.
fn check_moment(cluster: &mut Cluster, runs: &[Migration], at: Timestamp, target: usize, chosen: Chosen) {
    let (kept, discarded): (Vec<&Migration>, Vec<_>) = runs.iter().partition(|run| run.placed_at < at);
    let kept = BTreeSet::from_iter(kept.iter().map(|run| run.program));
    let undone = &BTreeSet::from_iter(discarded.iter().map(|run| run.program)) - &kept;
    if !kept.is_empty() && !undone.is_empty() {
        cluster.coverage.reached(&Depth::DataRollbackAfterMigrations);
    }
    let found = format!("it keeps the migrations of {kept:?}, undoes those of {undone:?}, and runs {target}");
    // The release command of the restore point may not have reached this database.
    let first = discarded.first().filter(|run| run.placed_at == at);
    // Whoever chooses a moment or a release gets the program that was live then.
    let is_as_chosen = chosen != Chosen::Nothing && first.is_some_and(|run| run.was_live);
    // The cluster keeps only an app's last deployments. Data as the chosen release had it is right without them.
    let is_known = |run: &Migration| cluster.state.deployments().any(|row| row.restore_point == Some(run.placed_at));
    let original = first.and_then(|first| runs.iter().find(|run| run.program == first.program));
    let is_forgotten = chosen == Chosen::Release && original.is_some_and(|run| !is_known(run));
    if chosen != Chosen::Moment
        && !is_forgotten
        && first.is_some_and(|run| run.program != target && kept.contains(&run.program))
    {
        cluster.breaks("a data rollback goes to before the first run of a migration", found);
    } else if !is_as_chosen && first.is_some_and(|run| run.program == target && undone.contains(&target)) {
        cluster.breaks("a data rollback never puts the bad build live", found);
    } else if chosen == Chosen::Nothing && undone.iter().filter(|program| **program != target).count() > 1 {
        cluster.breaks("a data rollback undoes one migration, unless told otherwise", found);
    }
}
