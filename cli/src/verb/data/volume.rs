//! `pontoon volume`: folders of apps that outlive their servos.

mod adopt;
mod files;
pub(super) mod ranges;
pub(super) mod replica;
pub(super) mod task;

use anyhow::{Context, bail};
use clap::Subcommand;
use pontoon_api::call;
use pontoon_api::data::replication::SetReplicas;
use pontoon_api::data::volumes::{AppData, Prune, Repository, Volume};
use pontoon_model::{AppName, HostName, Leftover, Timestamp, VolumeAction, VolumeSnapshot};

use crate::args::AppArg;
use crate::confirm::YesArg;
use crate::output::{self, age, counted, table};
use crate::session::{Session, app_of};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the volumes of all apps, with their hosts and sizes
    List,
    /// Show the volumes of an app, its snapshots, and the files that were set aside
    Show(AppArg),
    /// Move what an app has written outside its volumes into volumes, at the same paths; the app restarts
    Adopt {
        /// Where a file has several versions, use those of this copy, as `pontoon status` names it
        #[arg(long, value_name = "COPY")]
        prefer: Option<String>,
        #[command(flatten)]
        app: AppArg,
    },
    /// Copy the volumes of an app to the backup target, or else to another host
    Snapshot(AppArg),
    /// Replace the volumes of an app with a snapshot, on another host if theirs is lost
    Restore {
        #[command(flatten)]
        restore: task::RestoreArgs,
        /// Use a snapshot of this app instead, which may have been destroyed
        #[arg(long, value_name = "APP")]
        from: Option<AppName>,
        #[command(flatten)]
        app: AppArg,
    },
    /// List the files in a snapshot
    Files(files::FilesArgs),
    /// Save a volume, or a part of it, as an archive or a folder
    Export(files::ExportArgs),
    /// Replace a volume with a folder, an archive or a Docker volume
    Import(files::ImportArgs),
    /// Print where the snapshots of an app are, and the passwords with which restic opens them
    Repositories(AppArg),
    /// Give the volumes of an app a replica in another site, or remove it; the app restarts
    Replicas {
        /// 2 for a replica, which stays through later deploys; or 1
        replicas: u32,
        /// With 2 replicas: auto, or manual by `pontoon volume failover` [default: as before, or manual]
        #[arg(long, value_name = "MODE")]
        failover: Option<pontoon_model::Failover>,
        #[command(flatten)]
        app: AppArg,
    },
    /// Continue on the replica of the volumes; without loss if their host is up
    Failover(replica::FailoverArgs),
    /// Copy the volumes of an app to another host, and restart it there
    Move {
        /// Destination host [default: one with enough capacity, in the same site if possible]
        #[arg(long, value_name = "HOST")]
        to: Option<HostName>,
        #[command(flatten)]
        app: AppArg,
    },
    /// Go on with volumes that have gone back in time, as after a return to a disk image
    Keep {
        #[command(flatten)]
        app: AppArg,
        #[command(flatten)]
        yes: YesArg,
    },
    /// Cancel a snapshot, move or restore; the volumes stay as they were
    Cancel(AppArg),
    /// Remove an unused or adopted volume; its files are set aside until `pontoon volume prune`
    Remove {
        /// Name of the volume, as in pontoon.toml
        name: String,
        #[command(flatten)]
        app: AppArg,
        #[command(flatten)]
        yes: YesArg,
    },
    /// Delete the files that were set aside; they stay in the trash for 48 hours
    Prune {
        /// Also delete all snapshots of the app
        #[arg(long)]
        snapshots: bool,
        #[command(flatten)]
        app: AppArg,
        #[command(flatten)]
        yes: YesArg,
    },
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (client, format) = (&session.client, session.format);
    match verb {
        Verb::List => {
            let all = client.send(call::list_data()).await?;
            let volumes: Vec<Volume> = all.iter().flat_map(|data| data.volumes.clone()).collect();
            output::print(format, &volumes[..], list)?;
            for AppData { app, .. } in all.iter().filter(|data| data.volumes.is_empty()) {
                output::note(&format!(
                    "{app} has no volumes, but snapshots or files of earlier ones: pontoon volume show --app {app}"
                ));
            }
        }
        Verb::Show(app) => output::print(format, &client.send(call::show_data(&app_of(&app)?)).await?, show)?,
        Verb::Adopt { prefer, app } => adopt::run(session, &app_of(&app)?, prefer).await?,
        Verb::Snapshot(app) => task::snapshot(session, &app_of(&app)?).await?,
        Verb::Restore { restore, from: None, app } => task::restore(session, &app_of(&app)?, restore).await?,
        Verb::Restore { restore, from: Some(from), app } => {
            restore_other(session, &app_of(&app)?, from, restore).await?
        }
        Verb::Files(args) => files::list(session, args).await?,
        Verb::Export(args) => files::export(session, args).await?,
        Verb::Import(args) => files::import(session, args).await?,
        Verb::Replicas { replicas, failover, app } => {
            let (app, wanted) = (app_of(&app)?, SetReplicas { replicas, strict: false, failover, stream: false });
            let done = super::service::replicas::change(session, &app, &wanted).await?;
            output::print(session.format, &session.client.send(call::show_data(&app)).await?, |_| done)?;
        }
        Verb::Failover(args) => replica::fail_over(session, args).await?,
        Verb::Repositories(app) => {
            let row = |Repository { location, password }: &Repository| {
                [location.place.to_string(), location.path.clone(), password.clone()]
            };
            let all = client.send(call::show_repositories(&app_of(&app)?)).await?;
            output::print(format, &all, |all| table(["WHERE", "FOLDER", "PASSWORD"], all.iter().map(row)))?;
        }
        Verb::Move { to, app } => {
            let app = app_of(&app)?;
            let apps = session.client.send(call::show_data(&app)).await?.apps;
            crate::wait::warn_before_restart(&session.client, &apps).await;
            let data = task::run(session, &app, VolumeAction::Move { to }).await?;
            output::print(format, &data, |data| format!("the volumes of {app} are now on {}", task::host(data)))?;
        }
        Verb::Cancel(app) => {
            let changed = client.send(call::cancel_volume_task(&app_of(&app)?)).await?;
            output::print(format, &changed, |_| "cancelled; the volumes are as they were".to_owned())?;
        }
        Verb::Keep { app, yes } => keep(session, &app_of(&app)?, &yes).await?,
        Verb::Remove { name, app, yes } => remove(session, &app_of(&app)?, &name, &yes).await?,
        Verb::Prune { snapshots, app, yes } => prune(session, &app_of(&app)?, snapshots, &yes).await?,
    }
    Ok(())
}

async fn restore_other(session: &Session, app: &AppName, from: AppName, args: task::RestoreArgs) -> anyhow::Result<()> {
    let theirs = session.client.send(call::show_data(&from)).await?;
    let source = task::Source::snapshot(&theirs, args.snapshot)?;
    let what = format!("snapshot {} of {from} ({})", source.snapshot, ago(Some(source.time)));
    let ours = session.client.send(call::show_data(app)).await?;
    crate::wait::warn_before_restart(&session.client, &ours.apps).await;
    let (effect, downgrade) =
        (format!("replaces the volumes of {app} with {what}"), ours.downgrade(&theirs, source.snapshot));
    args.yes.confirm(app, &pontoon_model::Downgrade::added_to(effect, &downgrade))?;
    let action = VolumeAction::Restore { snapshot: source.snapshot, to: args.to, until: None, from: Some(from) };
    let data = task::run(session, app, action).await?;
    Ok(output::print(session.format, &data, |data| format!("restored {what} into {app} on {}", task::host(data)))?)
}

async fn keep(session: &Session, app: &AppName, yes: &YesArg) -> anyhow::Result<()> {
    let data = session.client.send(call::show_data(app)).await?;
    yes.confirm(app, &format!("lets {app} go on with its older files, without the writes that only its copies have"))?;
    let changed = session.client.send(call::keep_volumes(app)).await?;
    let mut done = format!("{app} goes on with its older files, and is copied again. Its snapshots expire as usual");
    if let Some(host) = data.replica.and_then(|replica| replica.host) {
        done += &format!("; the former replica stays on {host} until `pontoon volume prune --app {app}`");
    }
    Ok(output::print(session.format, &changed, |_| done)?)
}

async fn remove(session: &Session, app: &AppName, name: &str, yes: &YesArg) -> anyhow::Result<()> {
    let volume =
        session.client.send(call::show_data(app)).await?.volumes.into_iter().find(|volume| volume.name == name);
    let volume = volume.with_context(|| format!("{app} has no volume {name}; see `pontoon volume list`"))?;
    let effect = match &volume.adopted[..] {
        [] => "starts with an empty one".to_owned(),
        paths => {
            let paths = pontoon_model::list_paths(paths);
            format!("restarts without {}, and no longer keeps what it writes there", output::one_line(&paths))
        }
    };
    yes.confirm(app, &format!("removes the volume {name}, so that {app} {effect}"))?;
    let changed = session.client.send(call::remove_volume(app, name)).await?;
    adopt::until_running(session, app).await?;
    if !volume.adopted.is_empty() {
        output::note(&format!("{app} {effect}. For 48 hours, `pontoon trash restore {app}` undoes that"));
    }
    let done = format!(
        "removed the volume {name}; its files stay on {} until `pontoon volume prune --app {app}`",
        volume.host
    );
    Ok(output::print(session.format, &changed, |_| done)?)
}

async fn prune(session: &Session, app: &AppName, snapshots: bool, yes: &YesArg) -> anyhow::Result<()> {
    let data = session.client.send(call::show_data(app)).await?;
    let (folders, copies) = (data.leftovers.len() as u64, if snapshots { data.snapshots.len() as u64 } else { 0 });
    if folders + copies == 0 {
        bail!("{app} has nothing to prune; see `pontoon volume show --app {app}`");
    }
    let what = format!("{} and {} of {app}", counted(folders, "unused folder"), counted(copies, "snapshot"));
    if folders > 0 {
        output::note(&leftovers(&data.leftovers));
    }
    yes.confirm(app, &format!("deletes {what}, after 48 hours in the trash"))?;
    // A failover may have set more aside while the question was open.
    let now = session.client.send(call::show_data(app)).await?.leftovers;
    let is_named = |new: &Leftover| data.leftovers.iter().any(|named| named.location == new.location);
    if now.iter().any(|leftover| leftover.delete_at.is_none() && !is_named(leftover)) {
        bail!(
            "more files of {app} were set aside meanwhile, and nothing was deleted; run the command again to see them"
        );
    }
    let changed = session.client.send(call::prune_volumes(app, &Prune { snapshots })).await?;
    output::print(session.format, &changed, |_| {
        format!("deleting {what}; their space is free after 48 hours in the trash, see `pontoon trash list`")
    })?;
    // Only those who may read the whole cluster are told.
    if let Ok(Some(backups)) = session.client.send(call::show_backups()).await
        && backups.protects_predecessor
    {
        output::note(
            "note: files of the cluster that this one was restored from stay in the backup target until `pontoon backup take-over`",
        );
    }
    Ok(())
}

fn leftovers(all: &[Leftover]) -> String {
    let row = |Leftover { location, since, why, delete_at, has_writes_after, saved_as, .. }: &Leftover| {
        let deleted = if delete_at.is_some() { "automatically" } else { "by `pontoon volume prune`" };
        let why = match has_writes_after {
            Some(time) => format!("{why}; it may have writes that the app lacks, after {}", ranges::utc(*time)),
            None => why.clone(),
        };
        let number = output::or_none(saved_as.as_ref().map(|saved| saved.number));
        [location.path.clone(), location.place.to_string(), ago(Some(*since)), why, deleted.to_owned(), number]
    };
    table(["SET ASIDE", "WHERE", "WHEN", "WHY", "DELETED", "RESTORE AS"], all.iter().map(row))
}

pub(super) fn ago(at: Option<Timestamp>) -> String {
    at.map_or_else(|| "never".to_owned(), |at| format!("{} ago", age(at.0)))
}

fn list(volumes: &[Volume]) -> String {
    let row = |volume: &Volume| {
        let in_use = if volume.in_use { "yes" } else { "no" }.to_owned();
        [
            volume.app.to_string(),
            volume.name.clone(),
            volume.host.to_string(),
            volume.usage(),
            ago(volume.last_snapshot),
            in_use,
        ]
    };
    table(["APP", "VOLUME", "HOST", "USED", "LAST SNAPSHOT", "IN USE"], volumes.iter().map(row))
}

pub(super) fn show(data: &AppData) -> String {
    let snapshot = |snapshot: &VolumeSnapshot| {
        let VolumeSnapshot { number, at, location, .. } = snapshot;
        [
            number.to_string(),
            ago(Some(*at)),
            task::stored_size(snapshot),
            location.place.to_string(),
            data.describe(snapshot),
        ]
    };
    let mut parts =
        vec![if data.volumes.is_empty() { format!("{} has no volumes", data.app) } else { list(&data.volumes) }];
    parts.extend(replica::summary(data));
    if !data.snapshots.is_empty() {
        parts.push(table(["SNAPSHOT", "TAKEN", "SIZE", "WHERE", "CONTENT"], data.snapshots.iter().map(snapshot)));
    }
    parts.extend(ranges::show(data));
    if !data.leftovers.is_empty() {
        parts.push(leftovers(&data.leftovers));
    }
    parts.extend(data.task.as_ref().map(|task| format!("{} for {}", task.action, age(task.started_at.0))));
    parts.extend(
        data.ended
            .last()
            .and_then(|task| Some(format!("{} failed {}: {}", task.action, ago(Some(task.at)), task.error.as_ref()?))),
    );
    parts.join("\n\n")
}
