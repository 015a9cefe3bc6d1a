//! Starts a snapshot, move, restore or failover, and waits for it.

use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use clap::Args;
use pontoon_api::call;
use pontoon_api::data::volumes::AppData;
use pontoon_api::states::ServoState;
use pontoon_model::{
    AppName, Architecture, BaseReason, Downgrade, HostName, Place, RecoveryTarget, Replaced, RestorableRange,
    Timestamp, VolumeAction, VolumeSnapshot,
};

use super::ranges::utc;
use crate::confirm::YesArg;
use crate::output::{self, or_none};
use crate::progress::{Progress, size};
use crate::session::Session;
use crate::{scale, wait};

/// The new host may have to build the image first.
const START_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// How long the task may be unknown to a controller that lags behind.
const APPEAR_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a compose service may keep crashing because another one is still starting.
const DEPENDENCY_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Number of the snapshot or of replaced files, as in `pontoon volume show` [default: the newest]
    pub snapshot: Option<u32>,
    /// Host to restore on [default: the current one, if it is up]
    #[arg(long, value_name = "HOST")]
    pub to: Option<HostName>,
    #[command(flatten)]
    pub yes: YesArg,
}

pub(crate) async fn snapshot(session: &Session, app: &AppName) -> anyhow::Result<()> {
    let data = run(session, app, VolumeAction::Snapshot).await?;
    let made = data.snapshots.last().context("the snapshot has already been deleted")?;
    let done = format!(
        "stored snapshot {} of {app} ({}) at {}: {}",
        made.number,
        stored_size(made),
        made.location.place,
        made.describe()
    );
    if made.unverified.is_some() {
        bail!("{done}");
    }
    output::print(session.format, made, |_| done)?;
    if data.volumes.iter().any(|volume| made.location.place == Place::Host(volume.host.clone())) {
        output::note(
            "warning: the snapshot is on the same host as the volumes, so both can be lost together; add a host, or \
             run `pontoon backup set`",
        );
    }
    Ok(())
}

pub(super) fn stored_size(snapshot: &VolumeSnapshot) -> String {
    let added = snapshot.added.map(|added| format!(", {} new", size(added))).unwrap_or_default();
    format!("{}{added}", size(snapshot.size))
}

/// What is restored.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Source {
    pub(crate) snapshot: u32,
    pub(crate) until: Option<RecoveryTarget>,
    /// It has every write from before this time.
    pub(crate) time: Timestamp,
}

impl Source {
    /// A snapshot as it is, by default the newest. The first base backup of a service that was created again is empty, and is not meant.
    pub(crate) fn snapshot(data: &AppData, number: Option<u32>) -> anyhow::Result<Self> {
        let app = &data.app;
        if let Some(snapshot) = number
            && let Some(replaced) = Replaced::find(&data.leftovers, snapshot)
        {
            return Ok(Self { snapshot, until: None, time: replaced.at });
        }
        let meant = data.snapshots.iter().filter(|snapshot| number.is_none_or(|number| number == snapshot.number));
        let chosen = meant.max_by_key(|snapshot| {
            (!snapshot.is_missing(), snapshot.reason() != BaseReason::NewService, snapshot.number)
        });
        let chosen =
            chosen.with_context(|| format!("{app} has no such snapshot; see `pontoon volume show --app {app}`"))?;
        let later = data.restorable.iter().find(|range| range.snapshot == chosen.number && range.until > range.from);
        if let Some(RestorableRange { snapshot, until, .. }) = later {
            output::note(&format!(
                "note: the archived WAL continues this backup up to {}; `pontoon db restore {app} {snapshot} --latest` restores that state",
                utc(*until)
            ));
        }
        Ok(Self { snapshot: chosen.number, until: None, time: chosen.at })
    }
}

pub(crate) async fn restore(session: &Session, app: &AppName, args: RestoreArgs) -> anyhow::Result<()> {
    let data = session.client.send(call::show_data(app)).await?;
    restore_from(session, &data, Source::snapshot(&data, args.snapshot)?, args).await
}

pub(crate) async fn restore_from(
    session: &Session,
    before: &AppData,
    source: Source,
    args: RestoreArgs,
) -> anyhow::Result<()> {
    let app = &before.app;
    let (Source { snapshot, until, .. }, time) = (source, utc(source.time));
    let effect = format!("restores {app} to {time} ({}) and discards later writes", super::ago(Some(source.time)));
    let replica = before.replica.as_ref().filter(|replica| !replica.source_up);
    if let Some(at) = replica.and_then(|replica| replica.synced_at).filter(|at| *at > source.time) {
        let newer =
            format!("the replica of {} is newer; `pontoon volume failover --app {app}` switches to it", utc(at));
        let is_chosen = args.snapshot.is_some() || until.is_some();
        anyhow::ensure!(
            is_chosen,
            "{newer}. To restore snapshot {snapshot} instead, give its number. Nothing was changed"
        );
        output::note(&format!("warning: {newer}"));
    }
    if let Some(files) = before.snapshots.iter().find(|one| one.number == snapshot && one.dump_of.is_none()) {
        for volume in before.volumes.iter().filter(|volume| !files.volumes.contains(&volume.name)) {
            output::note(&format!("note: snapshot {snapshot} does not have the volume {}", volume.name));
        }
    }
    wait::warn_before_restart(&session.client, &before.apps).await;
    args.yes.confirm(app, &Downgrade::added_to(effect, &before.downgrade(before, snapshot)))?;
    let data = run(session, app, VolumeAction::Restore { snapshot, to: args.to, until, from: None }).await?;
    let done = format!(
        "restored snapshot {snapshot} of {app}{} on {}. Writes after {time} {}; the previous files were set aside \
         (`pontoon volume show --app {app}`)",
        if until.is_some() { " and its archived WAL" } else { "" },
        host(&data),
        if matches!(until, Some(RecoveryTarget::Time(_))) { "are undone" } else { "may be missing" },
    );
    output::print(session.format, &data, |_| done)?;
    let service = session.client.send(call::list_services()).await?.into_iter().find(|service| service.name == *app);
    if let Some(version) = service.as_ref().and_then(|service| service.version) {
        output::note(&format!("{app} runs PostgreSQL {version}, the version of that data"));
    }
    if let Some(standby) = service.and_then(|service| service.standby) {
        output::note(&format!(
            "warning: {standby} cannot follow the restored data; run `pontoon db remove {standby}` and `pontoon db standby {app}`"
        ));
    }
    Ok(())
}

pub(crate) fn host(data: &AppData) -> String {
    or_none(data.volumes.first().map(|volume| &volume.host))
}

/// Returns when the task has succeeded, and the app runs again if it was stopped for it.
pub(crate) async fn run(session: &Session, app: &AppName, action: VolumeAction) -> anyhow::Result<AppData> {
    // Without a named host, the cluster keeps to the architecture.
    let written_on = match &action {
        VolumeAction::Move { to: Some(_) } => architecture_of(session, app, None).await?,
        VolumeAction::Restore { to: Some(_), from, snapshot, .. } => {
            architecture_of(session, from.as_ref().unwrap_or(app), Some(*snapshot)).await?
        }
        _ => None,
    };
    let id = session.client.send(call::start_volume_task(app, &action)).await?.index;
    let data = follow(session, app, &action, id).await?;
    warn_of_other_architecture(written_on, &data);
    Ok(data)
}

/// That of the PostgreSQL files in a snapshot, or else in the volumes.
pub(crate) async fn architecture_of(
    session: &Session,
    app: &AppName,
    number: Option<u32>,
) -> anyhow::Result<Option<Architecture>> {
    let data = session.client.send(call::show_data(app)).await?;
    let snapshot = data.snapshots.into_iter().find(|snapshot| Some(snapshot.number) == number);
    Ok(snapshot.and_then(|snapshot| snapshot.architecture).or(data.architecture))
}

pub(crate) fn warn_of_other_architecture(written_on: Option<Architecture>, now: &AppData) {
    if let Some((from, to)) = written_on.zip(now.architecture.as_ref()).filter(|(from, to)| from != *to) {
        output::note(&format!(
            "warning: these PostgreSQL files went from {from} to {to}, so their pg_trgm indexes miss rows until they are rebuilt. A \
             service of this version has done that; otherwise run REINDEX on them"
        ));
    }
}

/// Like [`run`], for a task that has been started.
pub(super) async fn follow(
    session: &Session,
    app: &AppName,
    action: &VolumeAction,
    id: u64,
) -> anyhow::Result<AppData> {
    let progress = Progress::start();
    let waiting = async {
        let data = until_ended(session, app, id, &progress).await?;
        // Now, since the app may not start on the new data.
        let mut all_saved = data.leftovers.iter().filter_map(|one| Some((one.saved_as.as_ref()?, &one.location.place)));
        if let Some((saved, place)) = all_saved.find(|(saved, _)| saved.task == id) {
            let condition = match place {
                Place::Host(former) if former.as_str() != host(&data) => format!(", while host {former} is up"),
                _ => String::new(),
            };
            let number = saved.number;
            progress.line(&format!(
                "`pontoon volume restore {number} --app {app}` brings back the replaced data{condition}"
            ));
        }
        if let Some(downgrade) = data.downgrades.get(&id) {
            progress.line(&format!("warning: {}", downgrade.as_result()));
        }
        if !matches!(action, VolumeAction::Snapshot | VolumeAction::Destroy | VolumeAction::Failover { .. }) {
            progress.now(&format!("starting {app} on {}", host(&data)));
            let patience = if data.apps.len() > 1 { DEPENDENCY_TIMEOUT } else { Duration::ZERO };
            for app in &data.apps {
                until_running(session, app, patience).await?;
            }
        }
        Ok(data)
    };
    wait::unless_interrupted(
        waiting,
        &format!("the cluster continues {action}; `pontoon volume cancel --app {app}` stops that"),
    )
    .await
}

async fn until_ended(session: &Session, app: &AppName, id: u64, progress: &Progress) -> anyhow::Result<AppData> {
    let mut seen = Instant::now();
    while seen.elapsed() < APPEAR_TIMEOUT {
        let data = session.client.send(call::show_data(app)).await?;
        if let Some(ended) = data.ended.iter().find(|task| task.id == id) {
            let Some(error) = &ended.error else { return Ok(data) };
            bail!("{} failed: {error}. The data of {app} is unchanged", ended.action);
        }
        if let Some(task) = data.task.filter(|task| task.id == id) {
            progress.now(&format!(
                "{}{}",
                task.action,
                if task.halted { format!("; {app} is stopped") } else { String::new() }
            ));
            seen = Instant::now();
        }
        tokio::time::sleep(wait::POLL).await;
    }
    bail!(
        "the cluster has dropped this task, as it does with a snapshot if a failover begins; see `pontoon volume show --app {app}`"
    )
}

/// Servos may exit and start again during `patience`.
async fn until_running(session: &Session, name: &AppName, patience: Duration) -> anyhow::Result<()> {
    let started = Instant::now();
    loop {
        let app = match session.client.send(call::show_app(name)).await {
            Err(error) if error.is_not_found() => return Ok(()),
            found => found?,
        };
        let servos = session.client.send(call::list_servos(name)).await?;
        // A compose service may have done its job.
        let state_of = |servo: &pontoon_api::Servo| match &servo.exit {
            Some(exit) if exit.code == 0 && !patience.is_zero() => ServoState::Ready,
            _ => servo.state.clone(),
        };
        let count = |states: &[ServoState]| {
            servos.iter().filter(|servo| servo.one_off.is_none() && states.contains(&state_of(servo))).count()
        };
        if app.live.is_none()
            || count(&[ServoState::Ready, ServoState::Unhealthy])
                >= app.scale.values().map(scale::total).sum::<u32>() as usize
        {
            return Ok(());
        }
        let has_crashed = count(&[ServoState::Exited]) > 0 && started.elapsed() >= patience;
        if has_crashed || started.elapsed() > START_TIMEOUT {
            bail!(
                "the data is in place, but {name} does not start; `pontoon ps --app {name}` and `pontoon logs --app {name}` say why"
            );
        }
        tokio::time::sleep(wait::POLL).await;
    }
}
