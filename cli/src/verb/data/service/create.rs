//! `pontoon service create` and `pontoon service standby`.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::Args;
use pontoon_api::builds::source::MAX_TEXT;
use pontoon_api::call;
use pontoon_api::data::services::{CreateService, Kind};
use pontoon_api::manifest::Manifest;
use pontoon_model::{AppName, Failover, HostName, MemoryBytes};

use super::{AttachArgs, NameArg, attach, find, replicas};
use crate::args::WaitArg;
use crate::error::Usage;
use crate::output::{self, or_none};
use crate::pack::{self, Limits, Packed};
use crate::session::Session;
use crate::verb::builds::deploy;
use crate::verb::data::volume::replica;
use crate::{manifest, small_file, wait};

#[derive(Debug, Args)]
pub struct CreateArgs {
    /// postgres, mariadb, valkey or mongodb; or the path of a folder with your own service, such as ./search
    pub kind: String,
    #[command(flatten)]
    pub service: NameArg,
    /// Attach it to this app once it is ready
    #[arg(long, value_name = "APP")]
    pub attach: Option<AppName>,
    #[command(flatten)]
    pub how: AttachArgs,
    /// Memory of the service, e.g. 1G; `pontoon scale` changes it later
    #[arg(long, value_name = "SIZE")]
    pub memory: Option<MemoryBytes>,
    /// Host that stores its data
    #[arg(long)]
    pub host: Option<HostName>,
    /// 3 gives PostgreSQL a member on each of three hosts, with automatic failover; 2 gives other kinds a replica in another site
    #[arg(long, value_name = "COUNT")]
    pub replicas: Option<u32>,
    /// With 2 replicas: auto, or manual by `pontoon volume failover` [default: manual]
    #[arg(long, value_name = "MODE")]
    pub failover: Option<Failover>,
    /// Read its password from this file, or - for standard input [default: a random password]
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// Also install this PostgreSQL extension: postgis, or NAME for Debian's postgresql-17-NAME; can be repeated
    #[arg(long = "extension", value_name = "NAME")]
    pub extensions: Vec<String>,
    /// Project of the service [default: that of --attach, or as for a new app]
    #[arg(long)]
    pub project: Option<pontoon_model::ProjectName>,
}

#[derive(Debug, Args)]
pub struct StandbyArgs {
    /// Service to replicate
    pub primary: AppName,
    /// Name of the standby [default: PRIMARY-standby]
    pub name: Option<AppName>,
    /// Host of the standby [default: one in another site, if possible]
    #[arg(long)]
    pub host: Option<HostName>,
}

pub(super) async fn run(session: &Session, args: CreateArgs) -> anyhow::Result<()> {
    let CreateArgs {
        project,
        kind,
        service: NameArg { name },
        attach: app,
        how,
        memory,
        host,
        replicas,
        failover,
        password_file,
        extensions,
    } = args;
    if app.is_none() && (how.variable.is_some() || how.replace) {
        return Err(Usage("--as and --replace need --attach APP".into()).into());
    }
    let (kind, variable, packed) = if kind.contains(['/', '\\', '.']) {
        let folder = Path::new(&kind);
        (None, variable_in(folder)?, Some(pack::pack(folder, Limits::default())?))
    } else {
        let known = Kind::named(&kind).map_err(Usage)?;
        (Some(kind), known.variable.to_owned(), None)
    };
    let variable = how.variable.clone().unwrap_or(variable);
    if let Some(app) = &app
        && session.client.send(call::show_env(app)).await?.contains_key(&variable)
        && !how.replace
    {
        bail!(
            "{app} already has the variable {variable}; choose another name (--as NAME), or overwrite it (--replace). Nothing was created"
        );
    }
    let project = match (project, &app) {
        (None, Some(app)) => session.client.send(call::show_app(app)).await?.project,
        (project, _) => project,
    };
    let password = password_file.as_deref().map(read_password).transpose()?;
    create(
        session,
        &CreateService {
            project,
            kind,
            password,
            memory,
            host,
            replicas,
            failover,
            extensions,
            ..CreateService::named(name.clone())
        },
        packed,
    )
    .await?;
    if replicas == Some(2) {
        replica::summary(&replica::until_synced(session, &name).await?).iter().for_each(|text| output::note(text));
    } else if replicas.is_some_and(|replicas| replicas > 1) {
        let service = replicas::until_replicated(session, &name).await?;
        replicas::summary(&service).iter().flat_map(|text| text.lines()).for_each(output::note);
    }
    if let Some(app) = app {
        return attach(session, &name, &app, how, &WaitArg { no_wait: false }).await;
    }
    let done = format!("{name} is ready; attach it with `pontoon service attach {name} --app APP`");
    Ok(output::print(session.format, &find(session, &name).await?, |_| done)?)
}

pub(super) async fn standby(session: &Session, StandbyArgs { primary, name, host }: StandbyArgs) -> anyhow::Result<()> {
    let name = name.map_or_else(|| format!("{primary}-standby").parse(), Ok).context("give the standby a name")?;
    create(
        session,
        &CreateService { standby_of: Some(primary.clone()), host, ..CreateService::named(name.clone()) },
        None,
    )
    .await?;
    let standby = find(session, &name).await?;
    let done = format!(
        "{name} on {} follows {primary}; `pontoon service promote {name}` makes it the primary",
        or_none(standby.host.as_ref())
    );
    Ok(output::print(session.format, &standby, |_| done)?)
}

/// The variable of the service that a folder defines.
fn variable_in(folder: &Path) -> anyhow::Result<String> {
    let path = folder.join(manifest::FILE);
    let text = small_file::read(&path, MAX_TEXT.0).with_context(|| format!("cannot read {}", path.display()))?;
    let service = Manifest::parse(text.trim_start_matches('\u{feff}')).map_err(anyhow::Error::msg)?.service;
    Ok(service
        .with_context(|| {
            format!("{} has no [service]; add that section (docs/data/custom-services.md)", path.display())
        })?
        .variable)
}

fn read_password(path: &Path) -> anyhow::Result<String> {
    let text =
        small_file::read_or_stdin(path, MAX_TEXT.0).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']).to_owned())
}

/// Returns when the service is ready.
pub(super) async fn create(session: &Session, service: &CreateService, own: Option<Packed>) -> anyhow::Result<()> {
    let (client, name) = (&session.client, &service.name);
    let created = client.send(call::create_service(service)).await?;
    let starting = async {
        let build = match (created.build, own) {
            (Some(id), _) => wait::appeared(async || client.send(call::show_build(name, id)).await).await?,
            (None, own) => {
                deploy::start_build(client, name, &own.context("the cluster did not start a build")?).await?
            }
        };
        deploy::until_live(client, name, build).await.map(drop)
    };
    let starting = async {
        starting
            .await
            .with_context(|| format!("{name} did not start; run `pontoon app destroy {name}` before you try again"))
    };
    wait::unless_interrupted(starting, &format!("the cluster continues to create {name}; see `pontoon service list`"))
        .await
}
