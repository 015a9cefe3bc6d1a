//! `pontoon deploy compose.yaml`

pub(crate) mod follow;
pub(super) mod plan;
pub(super) mod which_file;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use pontoon_api::projects::{ChangeProject, PlannedService, ProjectPlan};
use pontoon_api::query::DeployProjectQuery;
use pontoon_api::{ErrorCode, call};
use pontoon_model::{AddressChoices, Grant, ProjectName};
use pontoon_source::compose::{self, Options, Service, Values};
use pontoon_source::secrets::secret_warning;
use serde_json::json;

use super::deploy_args::DeployArgs;
use crate::args::Format;
use crate::client::{Client, ClientError};
use crate::compose::{Archive, Disk, identity_of};
use crate::error::Usage;
use crate::output::{self, table};
use crate::progress::Progress;
use crate::session::Session;

/// A compose file on this machine.
struct Local {
    disk: Disk,
    path: PathBuf,
    name: ProjectName,
    is_named_after_folder: bool,
    shell: Values,
    choices: AddressChoices,
}

/// Stands for the cluster's, which a dry run does not know.
const BASE_DOMAIN: &str = "base-domain";

fn shell_variables() -> Values {
    std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())).collect()
}

/// `None` if it does not exist, or the caller may not read it.
fn visible<T>(answer: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match answer {
        Err(error) if error.is_not_found() || error.code() == Some(ErrorCode::Forbidden) => Ok(None),
        answer => answer.map(Some),
    }
}

impl Local {
    fn open(args: &DeployArgs) -> anyhow::Result<Self> {
        if args.is_for_one_app() || args.no_compose {
            let supported =
                "--app (the project name), --file, --domain, --public, --private, --pull, --yes and --dry-run";
            return Err(Usage(format!("a compose file supports only {supported}")).into());
        }
        let mut shell = shell_variables();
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
        let given = args.app.app.as_ref().map(|app| Ok((app.into(), false)));
        let name = given.unwrap_or_else(|| compose::name_of(&disk, &path, shell.clone()));
        let (name, is_named_after_folder) = name.with_context(|| refused(&args.path))?;
        Ok(Self { name, is_named_after_folder, disk, path, shell, choices: args.addresses.choices()? })
    }

    /// As for a new project, since that needs the most files. `stored` has the variables of the project.
    fn load(&self, stored: Values, is_group: bool) -> anyhow::Result<compose::Project> {
        let mut options = Options::of_new_project(self.name.clone(), self.shell.clone());
        (options.stored, options.is_group, options.choices) = (stored, is_group, self.choices.clone());
        options.hosts = Arc::new(BASE_DOMAIN.to_owned());
        compose::load(&self.disk, &self.path, &options)
    }

    fn pack(&self, stored: &Values) -> anyhow::Result<(compose::Project, Archive)> {
        // Only the controller knows whether it is a group, and it refuses what a group cannot have.
        let project = self.load(stored.clone(), true);
        let project = project.or_else(|error| self.load(stored.clone(), false).map_err(|_| error))?;
        let archive = self.disk.pack(&self.path, &project, self.shell.clone())?;
        Ok((project, archive))
    }
}

fn refused(path: &Path) -> String {
    format!("{} cannot be deployed, and nothing was changed", path.display())
}

pub(super) async fn run(session: &Session, args: DeployArgs) -> anyhow::Result<()> {
    let local = Local::open(&args)?;
    let (client, name) = (&session.client, &local.name);
    let known = visible(client.send(call::show_project(name)).await)?;
    // A token that only deploys cannot read them. The controller fills them in all the same.
    let mut stored = visible(client.send(call::show_project_env(name)).await)?.unwrap_or_default();
    let (project, mut archive) = local.pack(&stored).with_context(|| refused(&args.path))?;
    let has_volumes = project.services.iter().any(|service| !service.volumes.is_empty());
    let is_new = known.is_none_or(|known| known.services.iter().all(|one| !one.composed || one.live.is_none()));
    if is_new && has_volumes && project.copies.replica.is_none() && !project.copies.declines_replica {
        let cost = crate::second_copies::cost_of_new_app(client, Some(name), 0).await;
        cost.inspect(|cost| output::note(&format!("note: {cost}")));
    }
    archive.secrets.iter().for_each(|path| output::note(&secret_warning(path)));
    let query = DeployProjectQuery {
        pull: args.pull,
        propose: args.shows_plan(),
        folder: local.path.parent().map(identity_of),
        named_after_folder: local.is_named_after_folder,
        ..DeployProjectQuery::default().with_choices(&local.choices)
    };
    let asks = !args.yes && args.shows_plan() && (is_new || project.check_values().is_err());
    if asks || !local.choices.is_empty() {
        let dry_run = DeployProjectQuery { dry_run: true, ..query.clone() };
        let plan = send(client, name, (archive.file.path(), archive.size), &dry_run).await?;
        let is_ignored = plan.file.is_none() && !local.choices.is_empty();
        anyhow::ensure!(!is_ignored, "the cluster cannot choose addresses yet; run `pontoon upgrade` first");
        let set = if asks { plan::agree(&plan, false)? } else { Values::new() };
        if !set.is_empty() {
            stored.extend(set.clone());
            (_, archive) = local.pack(&stored).with_context(|| refused(&args.path))?;
            plan::store(client, name, ChangeProject { set, ..ChangeProject::default() }).await?;
        }
    }
    let plan = send(client, name, (archive.file.path(), archive.size), &query).await?;
    if !asks {
        follow::print_changes(&plan);
    }
    follow::to_its_end(session, &plan).await.map(drop)
}

/// Deploys the compose file in an archive, and returns the id of the deploy once it has succeeded.
pub(super) async fn upload(
    session: &Session,
    name: &ProjectName,
    archive: (&Path, u64),
    query: &DeployProjectQuery,
) -> anyhow::Result<u64> {
    let plan = send(&session.client, name, archive, query).await?;
    follow::print_changes(&plan);
    follow::to_its_end(session, &plan).await
}

async fn send(
    client: &Client,
    name: &ProjectName,
    (archive, size): (&Path, u64),
    query: &DeployProjectQuery,
) -> anyhow::Result<ProjectPlan> {
    let progress = Arc::new(Progress::start());
    let plan = client.upload_shown(call::deploy_project(name, query), archive, size, &progress).await;
    plan.map_err(|error| match error.code().is_some() || query.dry_run {
        true => anyhow::Error::from(error).context(format!("{name} was not deployed")),
        false => anyhow::Error::from(error)
            .context(format!("`pontoon project show {name}` says whether its deploy has begun")),
    })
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
    let whole = ProjectPlan { file: Some(args.path.display().to_string()), ..project.plan() };
    plan::show(&whole);
    ProjectPlan::how_to_store(&project.name, &project.values).inspect(|advice| output::note(advice));
    let plan = |(service @ Service { name, app, image, manifest, .. }, planned): (&Service, &PlannedService)| {
        let variables: Vec<_> = service.variables().keys().collect();
        let urls = Vec::from_iter(planned.url.iter().chain(&planned.other_urls));
        json!({
            "service": name, "app": app, "dockerfile": image.dockerfile, "manifest": manifest, "variables": variables,
            "urls": urls, "access": planned.access,
        })
    };
    let row = |service: &Service| {
        let volumes: Vec<String> =
            service.volumes.iter().map(|(name, volume)| format!("{name}:{}", volume.path)).collect();
        let memory = service.scale.memory.unwrap_or(Service::MEMORY);
        let memory = if service.has_memory_limit() { memory.to_string() } else { format!("{memory} or more") };
        [service.name.clone(), service.app.to_string(), service.process.to_string(), memory, volumes.join(" ")]
    };
    let text = table(["SERVICE", "APP", "PROCESS", "MEMORY", "VOLUMES"], project.services.iter().map(row));
    Ok(output::print(format, &project.services.iter().zip(&whole.services).map(plan).collect::<Vec<_>>(), |_| text)?)
}
