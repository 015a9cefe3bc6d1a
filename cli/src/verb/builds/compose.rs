//! `pontoon deploy compose.yaml`

pub(crate) mod follow;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use pontoon_api::call;
use pontoon_api::query::DeployProjectQuery;
use pontoon_model::{Grant, ProjectName};
use pontoon_source::compose::{self, Options, Service, Values};
use pontoon_source::secrets::secret_warning;
use serde_json::json;

use super::deploy_args::DeployArgs;
use crate::args::Format;
use crate::compose::Disk;
use crate::error::Usage;
use crate::output::{self, table};
use crate::progress::Progress;
use crate::session::Session;

/// A compose file on this machine.
struct Local {
    disk: Disk,
    path: PathBuf,
    name: ProjectName,
    shell: Values,
}

impl Local {
    fn open(args: &DeployArgs) -> anyhow::Result<Self> {
        if args.image.is_some()
            || args.preview
            || args.canary.is_some()
            || args.version.is_some()
            || args.watch
            || args.force
            || !args.set.is_empty()
            || args.manifest.is_some()
        {
            return Err(Usage(
                "a compose file supports only --app (the project name), --file, --pull and --dry-run".into(),
            )
            .into());
        }
        let mut shell: Values = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
            .collect();
        let (disk, path) = (Disk::default(), std::path::absolute(&args.path)?);
        if !args.file.is_empty() {
            let relative = |file: &PathBuf| {
                let whole = std::path::absolute(file)?;
                anyhow::Ok(
                    path.parent()
                        .and_then(|folder| whole.strip_prefix(folder).ok())
                        .unwrap_or(&whole)
                        .display()
                        .to_string(),
                )
            };
            let files = args.file.iter().map(relative).collect::<anyhow::Result<Vec<_>>>()?;
            // So a controller finds the same ones. Paths on Windows have the usual separator.
            shell.insert(compose::FILE_LIST.into(), files.join("\n"));
            shell.insert(compose::FILE_SEPARATOR.into(), "\n".into());
        }
        let name =
            args.app.app.as_ref().map_or_else(|| compose::name_of(&disk, &path, shell.clone()), |app| Ok(app.into()));
        Ok(Self { name: name.with_context(|| refused(&args.path))?, disk, path, shell })
    }

    /// `stored` has the variables of the project.
    fn load(&self, stored: Values, is_group: bool) -> anyhow::Result<compose::Project> {
        let variables = stored.into_iter().chain(self.shell.clone()).collect();
        compose::load(&self.disk, &self.path, &Options { is_group, ..Options::new(self.name.clone(), variables) })
    }
}

fn refused(path: &Path) -> String {
    format!("{} cannot be deployed, and nothing was changed", path.display())
}

pub(super) async fn run(session: &Session, args: DeployArgs) -> anyhow::Result<()> {
    let local = Local::open(&args)?;
    let stored = session.client.send(call::show_project_env(&local.name)).await;
    let is_new = stored.as_ref().is_err_and(|error| error.is_not_found());
    let stored = match stored {
        // A token that only deploys cannot read them. The controller fills them in all the same.
        Err(error) if error.is_not_found() || error.code() == Some(pontoon_api::ErrorCode::Forbidden) => Values::new(),
        found => found?,
    };
    // Only the controller knows whether it is a group, and it refuses what a group cannot have.
    let project = local.load(stored.clone(), true).or_else(|error| local.load(stored, false).map_err(|_| error));
    let gets_default_copy = |project: &compose::Project| {
        let has_volumes = project.services.iter().any(|service| !service.volumes.is_empty());
        has_volumes && project.copies.replica.is_none() && !project.copies.declines_replica
    };
    if is_new && project.as_ref().is_ok_and(gets_default_copy) {
        let cost = crate::second_copies::cost_of_new_app(&session.client, Some(&local.name), 0).await;
        cost.inspect(|cost| output::note(&format!("note: {cost}")));
    }
    let packing = project.and_then(|project| local.disk.pack(&local.path, &project, local.shell.clone()));
    let archive = packing.with_context(|| refused(&args.path))?;
    archive.secrets.iter().for_each(|path| output::note(&secret_warning(path)));
    upload(session, &local.name, archive.file.path(), archive.size, args.pull).await.map(drop)
}

/// Deploys the compose file in an archive, and returns the id of the deploy once it has succeeded.
pub(super) async fn upload(
    session: &Session,
    name: &ProjectName,
    archive: &Path,
    total: u64,
    pull: bool,
) -> anyhow::Result<u64> {
    let progress = Arc::new(Progress::start());
    let call = call::deploy_project(name, &DeployProjectQuery { pull, ..DeployProjectQuery::default() });
    let plan = session.client.upload_shown(call, archive, total, &progress).await;
    drop(progress);
    let plan = plan.map_err(|error| match error.code() {
        Some(_) => anyhow::Error::from(error).context(format!("{name} was not deployed")),
        None => anyhow::Error::from(error)
            .context(format!("`pontoon project show {name}` says whether its deploy has begun")),
    })?;
    follow::print_changes(&plan);
    follow::to_its_end(session, &plan).await
}

pub(super) fn dry_run(format: Format, args: DeployArgs) -> anyhow::Result<()> {
    let project = Local::open(&args)?.load(Values::new(), true).with_context(|| refused(&args.path))?;
    project.notes.iter().for_each(|note| output::note(&format!("note: {note}")));
    for service in &project.services {
        let privileges = Grant::lacking(None, &service.host);
        if !privileges.is_empty() {
            let command = compose::grant_command(&project.name, &service.name, "HOST", &privileges);
            output::note(&format!("note: {} needs a grant: {command}", service.name));
        }
    }
    let plan = |service @ Service { name, app, image, manifest, .. }: &Service| {
        let variables: Vec<_> = service.variables().keys().collect();
        json!({ "service": name, "app": app, "dockerfile": image.dockerfile, "manifest": manifest, "variables": variables })
    };
    let row = |service: &Service| {
        let volumes: Vec<String> =
            service.volumes.iter().map(|(name, volume)| format!("{name}:{}", volume.path)).collect();
        let memory = service.scale.memory.unwrap_or(Service::MEMORY);
        let memory = if service.has_memory_limit() { memory.to_string() } else { format!("{memory} or more") };
        [service.name.clone(), service.app.to_string(), service.process.to_string(), memory, volumes.join(" ")]
    };
    let text = table(["SERVICE", "APP", "PROCESS", "MEMORY", "VOLUMES"], project.services.iter().map(row));
    Ok(output::print(format, &project.services.iter().map(plan).collect::<Vec<_>>(), |_| text)?)
}
