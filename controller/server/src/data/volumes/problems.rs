//! Problems of volumes and services.

use pontoon_api::data::volumes::StreamState;
use pontoon_api::data::volumes::Volume;
use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_api::states::ServiceState;
use pontoon_core::State;
use pontoon_core::data::{protection, recovery, restorable, volume_replica, volumes};
use pontoon_kit::clock;
use pontoon_model::{
    Action, Advice, App, AppName, Failover, HostState, Leftover, Loss, Place, Replica, RestoreTo, SavedAs, Takeover,
    Timestamp, VolumeAction, VolumeSnapshot, VolumesRow, advice,
};

use crate::data::services;

/// In percent of the volume's size.
const NEARLY_FULL: u128 = 90;
use crate::data::services::problems::{changed_collations, end_of_life};

pub(crate) fn all(state: &State, app: &App, reported: &[Volume], now: Timestamp) -> Vec<Problem> {
    // One service of a group has the problems of its volumes.
    let owner = state.data_owner(&app.name);
    let first = state.releases_with_volumes(owner).next().map_or(owner, |release| &release.app);
    let Some(row) = state.volumes_of(owner).filter(|_| *first == app.name) else { return Vec::new() };
    let full = reported.iter().filter(|volume| volume.app == *owner).map(full);
    // A replicated service depends on no single host, and has problems of its own.
    let single = [host_lost(state, app, row), blocks_drain(state, row), service_not_ready(state, owner)];
    let single = single.into_iter().filter(|_| state.replicated(owner).is_none());
    let others = [
        super::older::problems::of_volumes(state, row),
        snapshot_failed(state, owner),
        snapshot_damaged(state, owner),
        snapshot_missing(state, owner),
        replica_behind(state, owner, now),
        replica_unusable(state, row, now),
        state.copies_of(owner).and_then(|copies| writes_lost(state, &copies.leftovers, owner)),
        no_remote_snapshot(state, row),
        test_restore_failed(state, owner),
        archive_failing(state, owner),
        archive_gap(state, owner),
        state.postgres_version(owner).and_then(|version| end_of_life(owner, version, now)),
        changed_collations(state, owner),
    ];
    full.chain(single).chain(others).flatten().collect()
}

fn full(volume: &Volume) -> Option<Problem> {
    let Volume { app, name, host, .. } = volume;
    (u128::from(volume.used?.0) * 100 >= u128::from(volume.size?.0) * NEARLY_FULL).then(|| {
        let message = format!("volume {name} uses {}, and can grow until the disk of {host} is full", volume.usage());
        Problem { subject: format!("{app}/{name}"), ..Problem::of_app(Warning, Kind::VolumeFull, app, message) }
            .next_step("delete files, or raise its size in pontoon.toml")
    })
}

fn host_lost(state: &State, row: &App, volumes: &VolumesRow) -> Option<Problem> {
    let VolumesRow { app, host, .. } = volumes;
    let release = state.live_release(&row.name)?;
    let is_wanted = release.processes.keys().any(|process| row.scale_of(process).count.total() > 0);
    (is_wanted && !release.settings.volumes.is_empty() && state.host_is(host, HostState::Lost)).then_some(())?;
    let which = recovery::newest_copy(state, volumes).and_then(|copy| match copy.is_in_sync(state, app) {
        true => Some(", which was in sync".to_owned()),
        false => Some(format!(", of {}", clock::rfc3339(copy.time()?.0 / 1000))),
    });
    let next = recovery::advice(state, app).and(which.unwrap_or_default());
    let problem =
        Problem::of_app(Critical, Kind::VolumeHostLost, app, format!("its volumes are on {host}, which is lost"));
    Some(problem.next_step(match state.volume_task(app).map(|task| &task.action) {
        Some(action @ (VolumeAction::UseReplica { .. } | VolumeAction::Restore { .. })) => {
            format!("it is {action}").into()
        }
        _ => next.within(|next| format!("if the host does not return, {next}")),
    }))
}

/// Why the volumes are still on a host that is being drained.
fn blocks_drain(state: &State, VolumesRow { app, host, volumes }: &VolumesRow) -> Option<Problem> {
    (!volumes.is_empty()
        && state.host_is(host, HostState::Up)
        && state.is_left(host)
        && state.volume_task(app).is_none())
    .then_some(())?;
    let problem = |why: &str| {
        Problem::of_app(Warning, Kind::VolumeBlocksDrain, app, format!("its volumes cannot leave {host}: {why}"))
    };
    let action = VolumeAction::Move { to: None };
    Some(match state.checked_action(app, &action) {
        Err(rejected) => problem(&rejected.message),
        Ok(_) => problem(last_failure(state, app, &action)?)
            .next_step(advice!("{} retries now", Action::MoveVolumes { app: app.clone() })),
    })
}

fn last_failure<'a>(state: &'a State, app: &AppName, action: &VolumeAction) -> Option<&'a str> {
    Some(state.copies_of(app)?.failures(action).next()?.error.as_ref()?.as_str())
}

fn snapshot_failed(state: &State, app: &AppName) -> Option<Problem> {
    let why = last_failure(state, app, &VolumeAction::Snapshot)?;
    let problem = Problem::of_app(Warning, Kind::SnapshotFailed, app, format!("its last snapshot failed: {why}"));
    Some(problem.next_step(advice!("{} retries now", state.snapshot_action(app))))
}

/// Until enough newer ones are intact.
fn snapshot_damaged(state: &State, app: &AppName) -> Option<Problem> {
    let recent = state.copies_of(app)?.snapshots.iter().rev().take(volumes::schedule(state, app).keep as usize + 1);
    let mut incremental = recent.filter(|snapshot| snapshot.added.is_some());
    let (newest, why) =
        incremental.find(|one| one.unverified.is_some()).and_then(|one| Some((one, one.unverified.as_ref()?)))?;
    let message = format!(
        "its snapshots up to {} may not restore, as a check found their repository damaged: {why}",
        newest.number
    );
    let problem = Problem::of_app(Warning, Kind::SnapshotDamaged, app, message);
    Some(
        problem.next_step(format!("check the disk of {}; new snapshots go to a new repository", newest.location.place)),
    )
}

/// Until enough newer ones are whole.
pub(crate) fn snapshot_missing(state: &State, app: &AppName) -> Option<Problem> {
    let snapshots = &state.copies_of(app)?.snapshots;
    let mut recent = snapshots.iter().rev().take(volumes::schedule(state, app).keep as usize + 1);
    // No check could find the files of a former target again.
    let is_within_reach = |snapshot: &VolumeSnapshot| restorable::obstacle(state, &snapshot.location.place).is_none();
    let newest = recent.find(|snapshot| snapshot.loss.is_some() && is_within_reach(snapshot))?;
    let place = newest.location.place.describe();
    let what = match newest.loss? {
        Loss::Files => {
            let missing = snapshots.iter().filter(|snapshot| snapshot.is_missing());
            let numbers: Vec<String> = missing.map(|snapshot| snapshot.number.to_string()).collect();
            format!("{place} has lost snapshot {}", numbers.join(" and snapshot "))
        }
        Loss::WalAfter(time) => format!(
            "WAL is missing from {place}, so snapshot {} can only be restored up to {}",
            newest.number,
            clock::rfc3339(time.0 / 1000)
        ),
    };
    let severity = if snapshots.last() == Some(newest) { Critical } else { Warning };
    let check = match newest.location.place {
        Place::Storage(_) => advice!("run {}", Action::CheckBackups),
        Place::Host(_) => "restart its agent".into(),
    };
    let step = Advice::from("check that its drive is mounted and that nothing else deletes there, then ").and(check);
    Some(Problem::of_app(severity, Kind::SnapshotMissing, app, what).next_step(step))
}

fn replica_behind(state: &State, app: &AppName, now: Timestamp) -> Option<Problem> {
    let replica = super::replica::describe(state, app).filter(|replica| replica.source_up)?;
    let (age, usual) = (replica.synced_at.map(|at| now.since(at)), Replica::INTERVAL);
    let minutes = age.unwrap_or_default().as_secs() / 60;
    let message = match (replica.error, age) {
        (Some(why), None) => format!("its volumes have no replica: {why}"),
        (down, Some(_)) if replica.stream == StreamState::Alone => {
            let why = down.or(replica.stream_error).unwrap_or_default();
            format!("it goes on without its replica, which lacks new writes and cannot take over by itself: {why}")
        }
        (None, Some(_)) if let Some(why) = replica.stream_error => {
            format!("its replica is only updated every {} s, so a failover loses writes: {why}", replica.interval_secs)
        }
        (Some(why), Some(age)) if age > 2 * usual => format!("its replica is {minutes} minutes old: {why}"),
        (None, Some(_)) if replica.interval_secs > usual.as_secs() => {
            format!("its volumes change so much that their replica is only updated every {} s", replica.interval_secs)
        }
        (None, Some(age)) if age > 3 * usual => {
            format!("its replica is {minutes} minutes old, as an update takes long")
        }
        _ => return None,
    };
    Some(
        Problem::of_app(Warning, Kind::ReplicaBehind, app, message)
            .next_step(format!("see `pontoon volume show --app {app}`")),
    )
}

/// The replica is there, but the app could not run on its host.
fn replica_unusable(state: &State, VolumesRow { app, host, .. }: &VolumesRow, now: Timestamp) -> Option<Problem> {
    volume_replica::current(state, app)
        .filter(|replica| replica.synced_at.is_some() && state.host_is(&replica.host, HostState::Up))?;
    let is_due = state.host_is(host, HostState::Lost) && volume_replica::wanted(state, app) == Some(Failover::Auto);
    let how = if is_due && state.volume_task(app).is_none() { Takeover::Automatic } else { Takeover::Forced };
    let why = volume_replica::usable(state, app, how, now).err()?.message;
    let by_itself = if how == Takeover::Automatic { " by itself" } else { "" };
    Some(Problem::of_app(Warning, Kind::ReplicaUnusable, app, format!("it cannot fail over{by_itself}: {why}")))
}

/// Until somebody has pruned the files that have them.
fn writes_lost(state: &State, leftovers: &[Leftover], app: &AppName) -> Option<Problem> {
    let kept = leftovers.iter().filter(|one| one.delete_at.is_none());
    let lacking = Vec::from_iter(kept.filter_map(|one| Some((one.has_writes_after?, one))));
    let (_, newest) = lacking.last()?;
    let describe = |failover: &[(Timestamp, &Leftover)]| {
        let (from, first) = failover[0];
        let [from, to] = [from, first.since].map(|time| clock::rfc3339(time.0 / 1000));
        let folders = Vec::from_iter(failover.iter().map(|(_, one)| format!("volumes/{}", one.location.path)));
        format!("between {from} and {to}, which {} has in {}", first.location.place, folders.join(" and "))
    };
    let failovers = lacking.chunk_by(|(from, one), (other_from, other)| {
        (from, one.since, &one.location.place) == (other_from, other.since, &other.location.place)
    });
    let message = format!("it may lack what it wrote {}", Vec::from_iter(failovers.map(describe)).join(", and "));
    let problem = Problem::of_app(Warning, Kind::WritesLost, app, message);
    if let Place::Host(host) = &newest.location.place
        && state.is_lost_or_removed(host)
    {
        let prune = Action::Prune { app: app.clone() };
        return Some(
            problem.next_step(advice!("bring {host} back to get those files, or else give them up with {}", prune)),
        );
    }
    let mut step = advice!(
        "those folders are in the agent's data folder: fetch what you need with `scp`, and then run {}",
        Action::Prune { app: app.clone() }
    );
    if let Some(SavedAs { number, .. }) = newest.saved_as {
        let restore =
            Action::Restore { app: app.clone(), snapshot: number, to: RestoreTo::Snapshot, time: newest.since };
        step = step.and(advice!(". To go on with the newest of them instead, run {}", restore));
    }
    Some(problem.next_step(step))
}

/// With a backup target, the problems of a rescue take its place.
fn no_remote_snapshot(state: &State, row: &VolumesRow) -> Option<Problem> {
    let VolumesRow { app, host, .. } = row;
    let has_other_place = volumes::is_apart(state, row, &volumes::snapshot_place(state, row));
    let mut snapshots = state.copies_of(app).into_iter().flat_map(|copies| &copies.snapshots);
    let has_copy = snapshots.any(|snapshot| volumes::is_apart(state, row, &snapshot.location.place));
    let gets_none = !has_other_place && !has_copy && !row.volumes.is_empty() && protection::is_on(state, app);
    (state.backups().is_none() && (gets_none || volumes::has_only_local_snapshots(state, row))).then(|| {
        let step = match has_other_place {
            true => advice!("run {}", state.snapshot_action(app)),
            false => "set a backup target with `pontoon backup set`, or add a host".into(),
        };
        let message =
            format!("it has no snapshot outside {host}, where its data is, so losing that host loses all of it");
        Problem::of_app(Warning, Kind::NoRemoteSnapshot, app, message).next_step(step)
    })
}

fn test_restore_failed(state: &State, app: &AppName) -> Option<Problem> {
    let why = state.copies_of(app)?.snapshots.last().filter(|last| last.dump_of.is_some())?.unverified.as_ref()?;
    let message = format!("the test restore of its last dump failed: {why}");
    let problem = Problem::of_app(Warning, Kind::TestRestoreFailed, app, message);
    Some(problem.next_step(advice!("{} makes a new dump", state.snapshot_action(app))))
}

/// Of a database that runs from an image.
pub(crate) fn dump_failed(state: &State, app: &AppName) -> Option<Problem> {
    let owner = state.data_owner(app);
    let (snapshot, dump) = volumes::dumps::last(state, owner, app)?;
    (dump.error.is_some() && !volumes::schedule(state, owner).without_dumps).then(|| {
        Problem::of_app(
            Warning,
            Kind::DumpFailed,
            app,
            format!("snapshot {} has no verified dump, only the database's files ({dump})", snapshot.number),
        )
        .next_step(advice!(
            "{} retries now; `dumps = false` under snapshots turns dumps off",
            state.snapshot_action(owner)
        ))
    })
}

fn archive_failing(state: &State, app: &AppName) -> Option<Problem> {
    let message = format!("its WAL cannot be archived: {}", state.copies_of(app)?.archive.error.as_ref()?);
    let problem = Problem::of_app(Warning, Kind::WalArchiveFailing, app, message);
    Some(problem.next_step(
        "fix that before the server has to discard WAL; archiving then continues by itself. If the target's key has \
         changed, enter the new one with `pontoon backup set`",
    ))
}

fn archive_gap(state: &State, app: &AppName) -> Option<Problem> {
    state.copies_of(app)?.history_without_base().filter(|history| history.follows_gap)?;
    let message = "it has discarded WAL that was not archived, so its recent writes are in no backup";
    let problem = Problem::of_app(Critical, Kind::WalArchiveGap, app, message.to_owned());
    Some(
        problem.next_step(format!("a base backup follows once archiving works; `pontoon db show {app}` shows the gap")),
    )
}

fn service_not_ready(state: &State, app: &AppName) -> Option<Problem> {
    state.live_release(app)?.settings.service.as_ref()?;
    let word = services::state_of(state, app);
    (!matches!(word, ServiceState::Ready | ServiceState::Stopped | ServiceState::Lost)).then(|| {
        Problem::of_app(Critical, Kind::ServiceNotReady, app, format!("the service is not ready ({word})"))
            .next_step(format!("see `pontoon logs --app {app}`"))
    })
}

#[cfg(test)]
mod tests {
    use pontoon_model::Location;

    use super::*;

    #[test]
    fn the_files_of_every_failover_are_named_before_a_prune_is_advised() {
        let leftover = |number: u64| Leftover {
            location: Location::on(&"east".parse().unwrap(), format!("shop/data.{number}")),
            since: Timestamp(number * 60_000),
            why: "it failed over".into(),
            delete_at: None,
            replaced_by_copy_of: None,
            saved_as: None,
            written: None,
            has_writes_after: Some(Timestamp(number * 60_000 - 30_000)),
        };
        let problem =
            writes_lost(&State::default(), &[leftover(1), leftover(2)], &"shop".parse().unwrap()).unwrap().to_string();
        assert!(problem.contains("volumes/shop/data.1") && problem.contains("volumes/shop/data.2"), "{problem}");
        assert!(!problem.contains("restore"), "they have no number: {problem}");
    }
}
