//! `pontoon db`: databases and other apps that apps attach.

mod create;
mod moment;
mod password;
mod proxy;
pub(crate) mod replicas;
mod restore;
mod transfer;
mod update;
mod upgrade;

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use pontoon_api::call;
use pontoon_api::data::services::{ChangeLinks, Service, ServiceUrl, lacks_reader};
use pontoon_api::states::ServiceState;
use pontoon_kit::shell::quoted;
use pontoon_model::{AppName, Link, ReplicationRow, ServiceSettings, VolumeAction};

use super::link;
use super::volume::{self, task};
use crate::args::{AppArg, WaitArg};
use crate::confirm::YesArg;
use crate::output::{self, or_none, table};
use crate::session::{Session, app_of};
use crate::verb::apps::app::lock;
use crate::verb::apps::exec::{self, ExecArgs};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create a database: postgres, mariadb, valkey (redis), mongodb, or your own
    Create(create::CreateArgs),
    /// List the databases
    List,
    /// Show a database with its backups
    Show(NameArg),
    /// Give an app access to a database and a variable with its URL, and restart the app
    Attach {
        #[command(flatten)]
        service: NameArg,
        #[command(flatten)]
        app: AppArg,
        #[command(flatten)]
        how: AttachArgs,
        /// Give it the URL that reads from the nearest standby, by default as DATABASE_READ_URL
        #[arg(long)]
        read: bool,
        /// Give it an account that can only read, also the tables that are created later
        #[arg(long)]
        read_only: bool,
        #[command(flatten)]
        wait: WaitArg,
    },
    /// Remove an app's access to a database, and its variable
    Detach {
        #[command(flatten)]
        service: NameArg,
        #[command(flatten)]
        app: AppArg,
        #[command(flatten)]
        wait: WaitArg,
    },
    /// Print the URL of a database, with its password
    Url {
        #[command(flatten)]
        service: NameArg,
        /// Print the URL that reads from the nearest standby of a replicated database
        #[arg(long)]
        read: bool,
        /// Print the URL with an account that can only read
        #[arg(long)]
        read_only: bool,
    },
    /// Open the shell of a database as its superuser, such as psql; it also reads piped input
    Connect {
        #[command(flatten)]
        service: NameArg,
        /// Arguments for the shell
        #[arg(last = true)]
        arguments: Vec<String>,
    },
    /// Forward a local port to a database, for the tools on this machine
    Proxy(proxy::ProxyArgs),
    /// Write a dump of a PostgreSQL, MariaDB or Valkey database
    Export(transfer::ExportArgs),
    /// Load a dump, or copy a running database; a failed import changes nothing
    Import(transfer::ImportArgs),
    /// Change the password of a database and of its attached apps, which keep working meanwhile
    RotatePassword(password::RotateArgs),
    /// Install the newest minor version and Pontoon's current scripts, or add an extension, and restart the database
    Update(update::UpdateArgs),
    /// Take PostgreSQL to a later major version, with a short pause; or rehearse that, or go back
    Upgrade(upgrade::UpgradeArgs),
    /// Enable an extension of PostgreSQL, such as pg_cron; the database restarts if it must install or preload it
    Extension(update::ExtensionArgs),
    /// Back up a database, and verify the backup with a test restore
    Backup(NameArg),
    /// Restore a database from a backup or to a point in time, on another host if the current one is lost
    Restore(restore::RestoreServiceArgs),
    /// Copy a database with its current data into a new one, for example for staging
    Fork(restore::ForkArgs),
    /// Give a database replicas on other hosts, or make it a single server again
    Replicas(replicas::ReplicasArgs),
    /// Add an asynchronous standby of a PostgreSQL database in another site
    Standby(create::StandbyArgs),
    /// Fail over: promote a standby to primary, and switch all attached apps to it
    #[command(visible_alias = "promote")]
    Failover {
        #[command(flatten)]
        service: NameArg,
        /// For a replicated database with only one member left: go on with that one, although commits may be lost
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        yes: YesArg,
    },
    /// Lock a database, with its backups, against deletion
    Lock(NameArg),
    /// Allow a database to be deleted again
    Unlock(NameArg),
    /// Make a final backup, and remove the database
    Remove {
        #[command(flatten)]
        service: NameArg,
        /// Skip the final backup, for example if the host is lost
        #[arg(long)]
        no_backup: bool,
        #[command(flatten)]
        yes: YesArg,
    },
}

#[derive(Debug, Args)]
pub struct NameArg {
    /// Name of the service
    #[arg(value_name = "SERVICE")]
    pub name: AppName,
}

#[derive(Debug, Args)]
pub struct AttachArgs {
    /// Environment variable for the URL [default: DATABASE_URL, REDIS_URL or MONGODB_URI]
    #[arg(long = "as", value_name = "NAME")]
    pub variable: Option<String>,
    /// Overwrite the variable if the app already has it
    #[arg(long)]
    pub replace: bool,
}

/// Returns the exit code.
pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<u8> {
    let (client, format) = (&session.client, session.format);
    match verb {
        Verb::Create(args) => create::run(session, args).await?,
        Verb::Standby(args) => create::standby(session, args).await?,
        Verb::List => output::print(format, &client.send(call::list_services()).await?[..], list)?,
        Verb::Show(NameArg { name }) => {
            let (service, data) = (find(session, &name).await?, client.send(call::show_data(&name)).await?);
            let both = serde_json::json!({ "service": service, "data": data });
            let members = service
                .replication
                .as_ref()
                .map(|replication| replicas::show(replication) + "\n\n")
                .unwrap_or_default();
            output::print(format, &both, |_| format!("{}\n\n{members}{}", list(&[service]), volume::show(&data)))?;
        }
        Verb::Attach { service, app, how, read, read_only, wait } => {
            attach(session, Link { read, read_only, ..Link::to(service.name) }, &app_of(&app)?, how, &wait).await?
        }
        Verb::Detach { service, app, wait } => detach(session, &service.name, &app_of(&app)?, &wait).await?,
        Verb::Url { service, read, read_only } => url(session, &service.name, read, read_only).await?,
        Verb::Replicas(args) => replicas::set(session, args).await?,
        Verb::Connect { service: NameArg { name }, arguments } => {
            let service = find(session, &name).await?;
            if arguments.is_empty() && transfer::has_binary_dump(&service) {
                return transfer::import(session, transfer::ImportArgs::from_stdin(name)).await.map(|()| 0);
            }
            let command = service.connect;
            let command =
                command.with_context(|| format!("{name} has no connect command; use `pontoon exec --app {name}`"))?;
            let line = arguments.iter().fold(command, |line, argument| format!("{line} {}", quoted(argument)));
            return exec::run(session, ExecArgs { app: AppArg { app: Some(name) }, words: vec![line] }).await;
        }
        Verb::Proxy(args) => proxy::run(session, args).await?,
        Verb::Export(args) => transfer::export(session, args).await?,
        Verb::Import(args) => transfer::import(session, args).await?,
        Verb::RotatePassword(args) => password::run(session, args).await?,
        Verb::Update(args) => update::run(session, args).await?,
        Verb::Upgrade(args) => upgrade::run(session, args).await?,
        Verb::Extension(args) => update::enable_extension(session, args).await?,
        Verb::Backup(service) => task::snapshot(session, &find(session, &service.name).await?.name).await?,
        Verb::Restore(args) => restore::restore(session, args).await?,
        Verb::Fork(args) => restore::fork(session, args).await?,
        Verb::Failover { service, force: true, yes } => {
            replicas::force(session, &find(session, &service.name).await?, &yes).await?
        }
        Verb::Failover { service, force: false, yes } => promote(session, &service.name, &yes).await?,
        Verb::Lock(service) => lock(session, &find(session, &service.name).await?.name, true).await?,
        Verb::Unlock(service) => lock(session, &find(session, &service.name).await?.name, false).await?,
        Verb::Remove { service, no_backup, yes } => destroy(session, &service.name, no_backup, &yes).await?,
    }
    Ok(0)
}

async fn find(session: &Session, name: &AppName) -> anyhow::Result<Service> {
    let found = session.client.send(call::list_services()).await?.into_iter().find(|service| service.name == *name);
    found.with_context(|| format!("there is no service {name}; see `pontoon db list`"))
}

/// With `read_only`, they have only that account.
async fn urls(session: &Session, name: &AppName, read_only: bool) -> anyhow::Result<ServiceUrl> {
    let found = session.client.send(call::show_service_url(name)).await?;
    if !read_only {
        return Ok(found);
    }
    let url = found.read_only_url.clone().with_context(|| lacks_reader(name))?;
    Ok(ServiceUrl { read_url: found.read_url.map(|_| ReplicationRow::read_url(&url)), url, ..found })
}

async fn url(session: &Session, name: &AppName, read: bool, read_only: bool) -> anyhow::Result<()> {
    let found = urls(session, name, read_only).await?;
    let url = if read { found.read_url.clone() } else { Some(found.url.clone()) };
    let url = url.with_context(|| {
        format!("{name} has no standbys to read from; PostgreSQL gets them with `pontoon db replicas {name} 2`")
    })?;
    Ok(output::print(session.format, &found, |_| url)?)
}

async fn attach(session: &Session, link: Link, app: &AppName, how: AttachArgs, wait: &WaitArg) -> anyhow::Result<()> {
    let name = link.app.clone();
    let (host, usual, what) = match link.read {
        // The read URL gets a link of its own, because a link has one variable.
        true => (format!("{name}-read"), "DATABASE_READ_URL".to_owned(), format!("the standbys of {name}")),
        false => (name.to_string(), find(session, &name).await?.variable, name.to_string()),
    };
    let variable = how.variable.unwrap_or(usual);
    let done = format!("attached {what} to {app} as {variable}{}", if link.read_only { ", read-only" } else { "" });
    let set = [(host, Link { variable: Some(variable), ..link })].into();
    link::change(session, app, &ChangeLinks { set, replace: how.replace, ..ChangeLinks::default() }, wait, &done).await
}

async fn detach(session: &Session, name: &AppName, app: &AppName, wait: &WaitArg) -> anyhow::Result<()> {
    let links = session.client.send(call::list_links(app)).await?.into_iter().filter(|(_, link)| link.app == *name);
    let unset: Vec<String> = links.map(|(name, _)| name).collect();
    if unset.is_empty() {
        bail!("{name} is not attached to {app}; see `pontoon db list`");
    }
    link::change(
        session,
        app,
        &ChangeLinks { unset, ..ChangeLinks::default() },
        wait,
        &format!("detached {name} from {app}"),
    )
    .await
}

async fn promote(session: &Session, name: &AppName, yes: &YesArg) -> anyhow::Result<()> {
    let standby = find(session, name).await?;
    if standby.replication.is_some() {
        bail!(
            "{name} fails over by itself, and `pontoon restart --app {name}` switches over; if it has only one member left, add --force"
        );
    }
    let primary = standby.standby_of.with_context(|| {
        format!("{name} is not a standby; for a replica of its volume, run `pontoon volume failover --app {name}`")
    })?;
    let running = find(session, &primary).await?;
    let lossless = matches!(running.state, ServiceState::Ready | ServiceState::Unhealthy)
        && running.kind == ServiceSettings::POSTGRES;
    let loss = |lossless| match lossless {
        true => String::new(),
        false => format!(", without the writes that {name} has not received"),
    };
    yes.confirm(name, &format!("stops {primary} and switches its apps to {name}{}", loss(lossless)))?;
    let ended = task::run(session, &primary, VolumeAction::Failover { lossless }).await?.ended;
    let loss = loss(ended.last().is_some_and(|task| task.action == VolumeAction::Failover { lossless: true }));
    let mut done = format!(
        "{name} is now the primary{loss}. {primary} stays stopped with its old data; `pontoon db remove {primary}` removes it"
    );
    if session.client.send(call::show_app(&primary)).await?.locked {
        done += &match session.client.send(call::show_app(name)).await?.locked {
            true => " once it is unlocked. Both are locked now".to_owned(),
            false => format!(" once it is unlocked. {name} is not locked yet; run `pontoon db lock {name}`"),
        };
    }
    Ok(output::print(session.format, &find(session, name).await?, |_| done)?)
}

async fn destroy(session: &Session, name: &AppName, no_backup: bool, yes: &YesArg) -> anyhow::Result<()> {
    let service = find(session, name).await?;
    let has_data =
        service.standby_of.is_none() && !session.client.send(call::show_data(name)).await?.volumes.is_empty();
    let backs_up = has_data && !no_backup;
    yes.confirm(name, &format!("destroys {name} {} a final backup", if backs_up { "after" } else { "without" }))?;
    let mut done = format!("destroyed {name}");
    if backs_up {
        let ended = task::run(session, name, VolumeAction::Destroy).await;
        let is_in_use = !service.attached.is_empty() || service.standby.is_some();
        let is_locked = ended.is_err() && session.client.send(call::show_app(name)).await.is_ok_and(|app| app.locked);
        let data = ended.context(if is_in_use || is_locked {
            "nothing was destroyed"
        } else {
            "nothing was destroyed (--no-backup skips the backup)"
        })?;
        done.extend(data.snapshots.last().map(|last| format!(" after snapshot {} ({})", last.number, last.describe())));
    } else {
        session.client.send(call::destroy_app(name)).await?;
    }
    let done = format!(
        "{done}. For 48 hours, `pontoon trash restore {name}` brings it back. Its files and snapshots stay until `pontoon volume prune --snapshots --app {name}`"
    );
    Ok(output::print(session.format, &service, |_| done)?)
}

fn list(services: &[Service]) -> String {
    let row = |service: &Service| {
        let note = |read_only| if read_only { " (read-only)" } else { "" };
        let mut apps = Vec::from_iter(service.attached.iter().map(|one| format!("{}{}", one.app, note(one.read_only))));
        // The read URL is a second attachment.
        apps.dedup();
        let role = service.standby_of.as_ref().map(|primary| format!(" (standby of {primary})")).unwrap_or_default();
        let role =
            service.replication.as_ref().map_or(role, |replication| format!(" ({} replicas)", replication.replicas));
        [
            service.name.to_string(),
            format!("{}{role}", service.kind),
            service.state.to_string(),
            or_none(service.host.as_ref()),
            volume::ago(service.last_backup),
            apps.join(", "),
            or_none(service.version),
        ]
    };
    table(["NAME", "KIND", "STATE", "HOST", "LAST BACKUP", "ATTACHED TO", "VERSION"], services.iter().map(row))
}
