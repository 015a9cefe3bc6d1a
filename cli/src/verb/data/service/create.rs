//! `pontoon db create` and `pontoon db standby`.

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use pontoon_api::builds::source::MAX_TEXT;
use pontoon_api::data::services::{AttachTo, CreateService, Kind};
use pontoon_api::manifest::Manifest;
use pontoon_api::operations::{Operation, OperationStep};
use pontoon_api::{Changed, call};
use pontoon_model::{AppName, Failover, HostName, MemoryBytes, PostgresVersion, ServiceSettings};

use super::{AttachArgs, NameArg, find, replicas};
use crate::error::Usage;
use crate::output::{self, or_none};
use crate::pack::{self, Limits, Packed};
use crate::progress::Progress;
use crate::session::Session;
use crate::verb::builds::deploy;
use crate::verb::data::volume::replica;
use crate::{manifest, operation, small_file, wait};

#[derive(Debug, Args)]
pub struct CreateArgs {
    /// postgres, mariadb, valkey or mongodb; or the path of a folder with your own service, such as ./search
    pub kind: String,
    #[command(flatten)]
    pub service: NameArg,
    /// Major version of PostgreSQL, 15 to 18 [default: 17]
    #[arg(long, value_name = "NUMBER")]
    pub version: Option<PostgresVersion>,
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
    /// 2 or 3 give PostgreSQL members on as many hosts, with automatic failover; 2 gives other kinds a replica in another site
    #[arg(long, value_name = "COUNT")]
    pub replicas: Option<u32>,
    /// For PostgreSQL with 2 replicas: let commits wait while one is away, instead of going on with one copy
    #[arg(long)]
    pub strict: bool,
    /// For other kinds with 2 replicas: auto, or manual by `pontoon volume failover` [default: manual]
    #[arg(long, value_name = "MODE")]
    pub failover: Option<Failover>,
    /// For Valkey with 2 replicas: a standby that takes over by itself, and loses at most a second of writes
    #[arg(long, conflicts_with_all = ["strict", "failover"])]
    pub stream: bool,
    /// Read its password from this file, or - for standard input [default: a random password]
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// Also install this PostgreSQL extension: postgis, or NAME for postgresql-VERSION-NAME; can be repeated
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
        version,
        attach: app,
        how,
        memory,
        host,
        replicas,
        strict,
        failover,
        stream,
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
    let variable = how.variable.unwrap_or(variable);
    let service = CreateService {
        project,
        kind,
        version,
        password: password_file.as_deref().map(read_password).transpose()?,
        memory,
        host,
        replicas,
        strict,
        failover,
        stream,
        extensions,
        attach: app.clone().map(|app| AttachTo { app, variable: variable.clone(), replace: how.replace }),
        ..CreateService::named(name.clone())
    };
    announce_second_copy(session, &service).await;
    let replicas = service.replicas;
    if let Some(app) = &app {
        wait::warn_of_unkept_files(&session.client, app, &Progress::start()).await;
    }
    let operation = create(session, service, packed).await?;
    let summary = match replicas::summary(&find(session, &name).await?) {
        None if replicas == Some(2) => replica::summary(&session.client.send(call::show_data(&name)).await?),
        of_members => of_members,
    };
    summary.iter().flat_map(|text| text.lines()).for_each(output::note);
    if let Some((app, step)) = app.zip(operation.steps.last()) {
        return print_attached(session, &app, step, format!("attached {name} to {app} as {variable}")).await;
    }
    let done = format!("{name} is ready; attach it with `pontoon db attach {name} --app APP`");
    Ok(output::print(session.format, &find(session, &name).await?, |_| done)?)
}

/// Unless the command has chosen its replicas.
async fn announce_second_copy(session: &Session, service: &CreateService) {
    if service.replicas.is_some() {
        return;
    }
    let standbys = u64::from(service.kind.as_deref() == Some(ServiceSettings::POSTGRES) && service.memory.is_none());
    let cost = crate::second_copies::cost_of_new_app(&session.client, service.project.as_ref(), standbys).await;
    cost.inspect(|cost| output::note(&format!("note: {cost}")));
}

/// As `pontoon db attach` does.
async fn print_attached(session: &Session, app: &AppName, step: &OperationStep, done: String) -> anyhow::Result<()> {
    let Some(id) = step.deployments.first() else {
        let changed = Changed {
            notes: Vec::new(),
            index: step.index.unwrap_or_default(),
            release: None,
            deployment: None,
            operation: None,
        };
        return Ok(output::print(session.format, &changed, |_| done)?);
    };
    output::note(&done);
    let deployment = session.client.send(call::show_deployment(app, *id)).await?;
    wait::live(session, app, &deployment, Progress::start()).await
}

pub(super) async fn standby(session: &Session, StandbyArgs { primary, name, host }: StandbyArgs) -> anyhow::Result<()> {
    let name = name.map_or_else(|| format!("{primary}-standby").parse(), Ok).context("give the standby a name")?;
    create(
        session,
        CreateService { standby_of: Some(primary.clone()), host, ..CreateService::named(name.clone()) },
        None,
    )
    .await?;
    let standby = find(session, &name).await?;
    let done = format!(
        "{name} on {} follows {primary}; `pontoon db failover {name}` makes it the primary",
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

/// Returns when the service is ready. One that does not get that far is removed again.
pub(super) async fn create(
    session: &Session,
    service: CreateService,
    own: Option<Packed>,
) -> anyhow::Result<Operation> {
    let client = &session.client;
    let service = CreateService { remove_if_failed: true, ..service };
    let id = operation::started(client.send(call::create_service(&service)).await?.operation)?;
    if let Some(own) = own {
        let uploading = deploy::start_build(client, &service.name, &own);
        if let Err(error) =
            wait::unless_interrupted(uploading, "its source was not uploaded, so it was not created").await
        {
            // Otherwise the cluster removes it when no source has come for two hours.
            client
                .send(call::cancel_operation(id))
                .await
                .with_context(|| format!("{error:#}; {}", operation::goes_on(id)))?;
            return Err(error);
        }
    }
    operation::until_done(client, id).await
}
