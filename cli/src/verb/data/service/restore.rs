//! `pontoon db restore` and `pontoon db fork`.

use anyhow::{Context, bail};
use clap::Args;
use pontoon_api::call;
use pontoon_api::data::services::{CreateService, ForkedData, Kind, Service};
use pontoon_api::data::volumes::AppData;
use pontoon_api::states::ServiceState;
use pontoon_kit::clock;
use pontoon_model::{
    AppName, BaseReason, HostName, RecoveryTarget, RestorableRange, ServiceSetup, Timestamp, VolumeAction,
};

use super::moment::{self, Moment};
use super::{NameArg, create, find};
use crate::output;
use crate::session::Session;
use crate::verb::data::volume::ranges::{utc, utc_start};
use crate::verb::data::volume::task::{self, Source};

#[derive(Debug, Args)]
pub struct RestoreServiceArgs {
    #[command(flatten)]
    pub service: NameArg,
    #[command(flatten)]
    pub restore: task::RestoreArgs,
    /// PostgreSQL: restore the state at this time, e.g. "10 minutes ago", "2026-01-31 14:30" (local) or 2026-01-31T13:30:00Z
    #[arg(long, value_name = "TIME", value_parser = moment::parse)]
    pub at: Option<Moment>,
    /// PostgreSQL: restore the last archived state, not that of the backup [default if its host is lost]
    #[arg(long, conflicts_with = "at")]
    pub latest: bool,
    /// Restore into a new service with this name, and leave the original as it is
    #[arg(long, value_name = "NEW")]
    pub into: Option<AppName>,
}

#[derive(Debug, Args)]
pub struct ForkArgs {
    #[command(flatten)]
    pub service: NameArg,
    /// Name of the copy
    pub new: AppName,
    /// Host that stores the copy
    #[arg(long)]
    pub host: Option<HostName>,
}

pub(super) async fn restore(session: &Session, args: RestoreServiceArgs) -> anyhow::Result<()> {
    let RestoreServiceArgs { service: NameArg { name }, restore, at, latest, into } = args;
    let data = session.client.send(call::show_data(&name)).await?;
    let service = session.client.send(call::list_services()).await?.into_iter().find(|service| service.name == name);
    // Nobody wants to go back in time just because a host is lost.
    let is_lost = service.as_ref().is_some_and(|one| matches!(one.state, ServiceState::Lost | ServiceState::Waiting));
    let wants_all = is_lost && restore.snapshot.is_none() && !data.restorable.is_empty();
    let source = match at {
        Some(Moment { time, assumed_zone }) => {
            if let Some(zone) = assumed_zone {
                output::note(&format!("assuming the time zone of {zone}: the time is {}", utc(time)));
            }
            if time.0 > clock::unix_millis() {
                bail!("{} is in the future; --latest restores the last archived state", utc(time));
            }
            at_time(&data, restore.snapshot, time, service.as_ref().is_some_and(Service::is_running))?
        }
        None if latest || wants_all => last_archived(&data, restore.snapshot)?,
        None => Source::snapshot(&data, restore.snapshot)?,
    };
    match into {
        Some(new) => copy(session, &data, service.is_some(), source, &new, restore.to).await,
        None => task::restore_from(session, &data, source, restore).await,
    }
}

pub(super) async fn fork(session: &Session, ForkArgs { service, new, host }: ForkArgs) -> anyhow::Result<()> {
    let name = service.name;
    let data = ForkedData { from: name.clone(), snapshot: None, until: None };
    let service =
        CreateService { like: Some(name.clone()), host, data: Some(data), ..CreateService::named(new.clone()) };
    let began = Timestamp(clock::unix_millis());
    create_copy(session, service, &name, None).await?;
    let snapshots = session.client.send(call::show_data(&name)).await?.snapshots;
    let ended = session.client.send(call::show_data(&new)).await?.ended;
    let time_of_snapshot = ended.iter().rev().find_map(|task| match &task.action {
        VolumeAction::Restore { snapshot, until: None, .. } => {
            Some(snapshots.iter().find(|one| one.number == *snapshot).map(|one| one.at))
        }
        VolumeAction::Restore { .. } => Some(None),
        _ => None,
    });
    print_copy(session, &new, &name, time_of_snapshot.flatten().unwrap_or(began)).await
}

/// Creates `new` from a backup in `data`. `exists` is false if its service was destroyed.
async fn copy(
    session: &Session,
    data: &AppData,
    exists: bool,
    source: Source,
    new: &AppName,
    host: Option<HostName>,
) -> anyhow::Result<()> {
    let name = &data.app;
    let mut service = CreateService { host, ..CreateService::named(new.clone()) };
    let snapshot = data.snapshots.iter().find(|snapshot| snapshot.number == source.snapshot);
    let setup = snapshot.and_then(|snapshot| snapshot.service.as_ref());
    if exists {
        service.like = Some(name.clone());
    } else {
        let built_in = setup.and_then(|setup| Kind::named(&setup.kind).ok());
        let kind = built_in.map(|kind| kind.name.to_owned()).or_else(|| snapshot?.dump_of.clone());
        service.kind =
            Some(kind.with_context(|| format!("{name} is not a service; create it again, and restore it in place"))?);
    }
    service.data = Some(ForkedData { from: name.clone(), snapshot: Some(source.snapshot), until: source.until });
    create_copy(session, service, name, Some(source.snapshot)).await?;
    match setup {
        _ if exists => {}
        Some(setup) => note_differences(setup, name, new),
        None => output::note(&format!(
            "note: this backup does not record the size of {name}, so {new} is a single server with the default \
             memory; `pontoon scale --memory SIZE --app {new}` changes that"
        )),
    }
    print_copy(session, new, name, source.time).await
}

fn note_differences(setup: &ServiceSetup, original: &AppName, new: &AppName) {
    if setup.has_replicas {
        output::note(&format!("note: unlike {original}, {new} has no replicas; `pontoon protect {new}` adds them"));
    }
    if !setup.variables.is_empty() {
        let names = Vec::from_iter(setup.variables.iter().map(String::as_str)).join(", ");
        output::note(&format!(
            "note: backups lack the variables of {original} ({names}); set them with `pontoon env set --app {new}`"
        ));
    }
}

async fn create_copy(
    session: &Session,
    service: CreateService,
    original: &AppName,
    snapshot: Option<u32>,
) -> anyhow::Result<()> {
    let new = service.name.clone();
    // Without a host, the cluster keeps to the architecture.
    let written_on = match service.host {
        Some(_) => task::architecture_of(session, original, snapshot).await?,
        None => None,
    };
    create::create(session, service, None).await?;
    if written_on.is_some() {
        task::warn_of_other_architecture(written_on, &session.client.send(call::show_data(&new)).await?);
    }
    Ok(())
}

async fn print_copy(session: &Session, new: &AppName, original: &AppName, time: Timestamp) -> anyhow::Result<()> {
    let done = format!(
        "{new} is a copy of {original} as of {}, with its own password; attach it with `pontoon db attach {new} --app APP`",
        utc(time)
    );
    Ok(output::print(session.format, &find(session, new).await?, |_| done)?)
}

/// The ranges of snapshot `number`, or all; at least one.
fn ranges(data: &AppData, number: Option<u32>) -> anyhow::Result<Vec<&RestorableRange>> {
    let app = &data.app;
    let ranges: Vec<_> =
        data.restorable.iter().filter(|range| number.is_none_or(|number| number == range.snapshot)).collect();
    match number {
        _ if !ranges.is_empty() => Ok(ranges),
        Some(number) => {
            bail!("{app} has no snapshot {number} with archived WAL; see `pontoon volume show --app {app}`")
        }
        None => bail!(
            "{app} has no base backup with archived WAL; restore it without --at and --latest. Only PostgreSQL has these; a \
             PostgreSQL service of an earlier version needs `pontoon db update {app}`"
        ),
    }
}

fn at_time(data: &AppData, number: Option<u32>, time: Timestamp, is_running: bool) -> anyhow::Result<Source> {
    let (app, ranges) = (&data.app, ranges(data, number)?);
    let covers = |range: &&RestorableRange| range.from <= time && (time <= range.until || range.is_open && is_running);
    if let Some(range) = data.best(ranges.iter().copied().filter(covers)) {
        return Ok(Source { snapshot: range.snapshot, until: Some(RecoveryTarget::Time(time)), time });
    }
    let before = ranges.iter().map(|range| range.until).filter(|until| *until < time).max().map(utc);
    let after = ranges.iter().map(|range| range.from).filter(|from| *from > time).min().map(utc_start);
    let why = match (before, after) {
        (Some(before), Some(after)) => {
            format!("that is in a gap of its archive; choose a time up to {before}, or from {after} on")
        }
        (Some(before), None) if is_running && !data.restorable.iter().any(|range| range.is_open) => format!(
            "its archive ends at {before}, and its current data has no base backup yet. That usually takes a minute or two; `pontoon \
             db show {app}` then shows which times can be restored"
        ),
        (Some(before), None) => format!("its archive ends at {before}; --latest restores that state"),
        (None, after) => {
            format!("that is before its oldest backup; the earliest time is {}", after.unwrap_or_default())
        }
    };
    let earlier = data.snapshots.iter().rfind(|one| one.at <= time);
    let obstacle = earlier.and_then(|one| Some((one.number, data.out_of_reach.get(&one.number)?)));
    let obstacle = obstacle.map(|(number, why)| format!(" Its backup {number} is out of reach: {why}."));
    bail!("{app} cannot be restored to {}: {why}.{} Nothing was changed", utc(time), obstacle.unwrap_or_default())
}

fn last_archived(data: &AppData, number: Option<u32>) -> anyhow::Result<Source> {
    let (app, ranges) = (&data.app, ranges(data, number)?);
    let time = ranges.iter().map(|range| range.until).max().unwrap_or_default();
    let range =
        data.best(ranges.iter().copied().filter(|range| range.until == time)).context("there is no base backup")?;
    let snapshot = range.snapshot;
    let is_new =
        data.snapshots.iter().any(|found| found.number == snapshot && found.reason() == BaseReason::NewService);
    if let Some(earlier) = ranges.iter().rfind(|earlier| is_new && earlier.snapshot < snapshot) {
        bail!(
            "{app} was destroyed and created again. `pontoon db restore {app} {} --latest` restores the destroyed service, and \
             `pontoon db restore {app} {snapshot} --latest` the new one",
            earlier.snapshot
        );
    }
    let is_restore = |action: &VolumeAction| matches!(action, VolumeAction::Restore { .. });
    let newest = data.snapshots.last().map_or(time, |newest| newest.at.max(time));
    if number.is_none()
        && data.ended.iter().any(|task| is_restore(&task.action) && task.error.is_none() && task.at > newest)
    {
        bail!(
            "{app} has no backup since it was restored; one follows within a minute while it runs. \
             `pontoon db restore {app} {snapshot} --latest` brings back what was archived before that restore"
        );
    }
    let newest = data.snapshots.iter().rfind(|one| !one.is_missing());
    if let Some(newer) = newest.filter(|newest| number.is_none() && newest.at > time) {
        return Source::snapshot(data, Some(newer.number));
    }
    // The archive has later WAL, which cannot be read.
    let is_cut_short = data.snapshots.iter().any(|one| one.number == snapshot && one.loss.is_some());
    let until = if is_cut_short { RecoveryTarget::Time(time) } else { RecoveryTarget::Latest };
    Ok(Source { snapshot, until: Some(until), time })
}
