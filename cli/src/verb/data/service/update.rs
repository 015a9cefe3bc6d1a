//! `pontoon db update` and `pontoon db extension`.

use anyhow::bail;
use clap::Args;
use pontoon_api::call;
use pontoon_api::data::services::{EnableExtension, Kind, Service, UpdateService};
use pontoon_model::AppName;
use serde::Serialize;

use super::{NameArg, find};
use crate::client::Client;
use crate::session::Session;
use crate::verb::apps::exec;
use crate::{operation, output};

#[derive(Debug, Args)]
pub struct UpdateArgs {
    #[command(flatten)]
    pub service: NameArg,
    /// Also install this PostgreSQL extension: postgis, or NAME for postgresql-VERSION-NAME; can be repeated
    #[arg(long, value_name = "NAME")]
    pub extension: Vec<String>,
    /// Update only Pontoon's scripts, and use the packages that the hosts have installed already
    #[arg(long)]
    pub scripts_only: bool,
    /// Replace a source of your own with the built-in one
    #[arg(long)]
    pub replace: bool,
}

#[derive(Debug, Args)]
pub struct ExtensionArgs {
    #[command(flatten)]
    pub service: NameArg,
    /// Its name, as in CREATE EXTENSION
    pub extension: String,
    /// Also add it to shared_preload_libraries; the common extensions that need this get it by default
    #[arg(long)]
    pub preload: bool,
}

#[derive(Serialize)]
struct Updated {
    name: AppName,
    /// Unknown if it was not running.
    before: Option<String>,
    after: Option<String>,
}

pub(super) async fn run(session: &Session, args: UpdateArgs) -> anyhow::Result<()> {
    let service = find(session, &args.service.name).await?;
    if let Some(primary) = &service.standby_of {
        bail!("{} is a standby; `pontoon db update {primary}` updates both", service.name);
    }
    let mut servers = vec![service.clone()];
    if let Some(standby) = &service.standby {
        servers.push(find(session, standby).await?);
    }
    let mut updated = Vec::new();
    for server in &servers {
        updated.push(Updated { name: server.name.clone(), before: version(session, server).await, after: None });
    }
    let how = UpdateService {
        refresh: !args.scripts_only,
        extensions: args.extension,
        replace: args.replace,
        with_standby: service.standby.is_some(),
    };
    update(&session.client, &service.name, &how).await?;
    for (server, updated) in servers.iter().zip(&mut updated) {
        updated.after = version(session, server).await;
    }
    let describe = |Updated { name, before, after }: &Updated| match (before, after) {
        (_, None) => format!("{name} is updated, and is not running"),
        (Some(before), Some(after)) if before != after => format!("{name} is updated from {before} to {after}"),
        (_, Some(after)) if how.refresh => format!("{name} is updated and runs {after}, the newest available version"),
        (_, Some(after)) => format!("{name} is updated and runs {after}"),
    };
    Ok(output::print(session.format, &updated, |all| all.iter().map(describe).collect::<Vec<_>>().join("\n"))?)
}

pub(super) async fn enable_extension(session: &Session, args: ExtensionArgs) -> anyhow::Result<()> {
    let (name, wanted) = (&args.service.name, EnableExtension { name: args.extension, preload: args.preload });
    let started = session.client.send(call::enable_extension(name, &wanted)).await?;
    let ended = operation::until_done(&session.client, operation::started(started.operation)?).await?;
    Ok(output::print(session.format, &ended, |_| format!("{} is enabled in {name}", wanted.name))?)
}

async fn update(client: &Client, name: &AppName, how: &UpdateService) -> anyhow::Result<()> {
    let started = client.send(call::update_service(name, how)).await?;
    operation::until_done(client, operation::started(started.operation)?).await.map(drop)
}

/// Asks the image, so that it also works with the scripts of earlier versions.
async fn version(session: &Session, service: &Service) -> Option<String> {
    let command = match Kind::named(&service.kind).ok()?.name {
        "postgres" => {
            "v=$(cat /data/postgres/PG_VERSION); dpkg-query -W -f '${Version}' postgresql-$v 2>/dev/null || \
             /usr/lib/postgresql/$v/bin/postgres --version | cut -d' ' -f3"
        }
        "mariadb" => "dpkg-query -W -f '${Version}' mariadb-server",
        "valkey" => "dpkg-query -W -f '${Version}' valkey-server",
        _ => "mongod --version | sed -n 's/^db version v//p'",
    };
    let printed = exec::output_of(session, &service.name, command).await.ok()?;
    // Without Debian's epoch, as in 1:11.8.3-0+deb13u1.
    Some(format!("{} {}", service.kind, printed.trim().rsplit(':').next()?))
}
