//! `pontoon project`: apps and databases with their members, and the services of a compose file or a template.

mod env;
mod network;
mod team;

use anyhow::ensure;
use clap::{Args, Subcommand};
use pontoon_api::apps::Lock;
use pontoon_api::call;
use pontoon_api::projects::{ChangeProject, Project, ProjectChanged, ProjectService};
use pontoon_api::query::DestroyProjectQuery;
use pontoon_api::states::StepState;
use pontoon_model::{Grant, HostName, Privilege, ProjectName};

use crate::client::Client;
use crate::confirm::YesArg;
use crate::output::{self, or_none, pairs, table};
use crate::session::Session;
use crate::verb::observability::logs::{self, Lines};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the projects
    List,
    /// Show a project's services, grants and last deploy
    Show(Name),
    /// Print the output of all its services
    Logs(LogsArgs),
    #[command(flatten)]
    Team(team::Verb),
    /// List and set the variables for its apps, and for ${NAME} in its compose file
    #[command(subcommand)]
    Env(env::Verb),
    /// Show or change what its apps and builds may reach of their hosts and of private networks
    Network(network::NetworkArgs),
    /// Let a service use paths, devices or privileges of a host
    Grant(GrantArgs),
    /// Take grants back; services that use them stop
    Revoke(RevokeArgs),
    /// Stop a deploy; services that have gone live stay so
    Cancel(Name),
    /// Lock a project, with all its present and future apps and data, against deletion
    Lock(Name),
    /// Remove the lock of a project; its apps keep their own locks
    Unlock(Name),
    /// Remove a project with all its apps; its volumes and variables are kept by default
    Remove(DestroyArgs),
}

#[derive(Debug, Args)]
pub struct Name {
    /// Name of the project
    project: ProjectName,
}

#[derive(Debug, Args)]
pub struct LogsArgs {
    #[command(flatten)]
    name: Name,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    lines: Lines,
}

#[derive(Debug, Args)]
#[command(
    after_help = "A deploy that lacks a grant prints this command. The project then runs on that host. If a grant amounts to root \
                        there, only admins can change the project's apps."
)]
pub struct GrantArgs {
    #[command(flatten)]
    name: Name,
    /// Name of the service in the compose file
    service: String,
    /// The host on which it may use them
    #[arg(long)]
    host: HostName,
    /// path:/FOLDER, path:/FOLDER:ro, device:/dev/NAME, gpu, cap:NAME, udp:PORT, host-network, host-pid, unconfined:KIND or privileged
    #[arg(required = true, value_name = "PRIVILEGE")]
    privileges: Vec<Privilege>,
}

#[derive(Debug, Args)]
pub struct RevokeArgs {
    #[command(flatten)]
    name: Name,
    /// The services that lose their grants [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct DestroyArgs {
    #[command(flatten)]
    name: Name,
    /// Also set its volumes aside, so that the next project of this name starts empty
    #[arg(long)]
    volumes: bool,
    #[command(flatten)]
    yes: YesArg,
}

pub(crate) async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (client, format) = (&session.client, session.format);
    match verb {
        Verb::List => Ok(output::print(format, &client.send(call::list_projects()).await?, |all| list(all))?),
        Verb::Show(Name { project }) => {
            Ok(output::print(format, &client.send(call::show_project(&project)).await?, show)?)
        }
        Verb::Logs(args) => print_logs(session, args).await,
        Verb::Team(verb) => team::run(session, verb).await,
        Verb::Env(verb) => env::run(session, verb).await,
        Verb::Network(args) => network::run(session, args).await,
        Verb::Grant(args) => grant(session, args).await,
        Verb::Revoke(RevokeArgs { name: Name { project }, mut services }) => {
            if services.is_empty() {
                services.extend(client.send(call::show_project(&project)).await?.grants.into_keys());
            }
            ensure!(!services.is_empty(), "{project} has no grants");
            let change = ChangeProject { revoke: services.iter().cloned().collect(), ..ChangeProject::default() };
            let changed = client.send(call::change_project(&project, &change)).await?;
            Ok(output::print(format, &changed, |_| {
                format!("revoked the grants of {}; servos that use them stop", services.join(", "))
            })?)
        }
        Verb::Cancel(Name { project }) => {
            let changed = client.send(call::cancel_project_deploy(&project)).await?;
            Ok(output::print(format, &changed, |_| {
                format!("cancelled; `pontoon project show {project}` shows what is live")
            })?)
        }
        Verb::Lock(Name { project }) => {
            let done = format!("{project} is locked against deletion, with its apps and their data");
            session.change(call::lock_project(&project, &Lock { locked: true }), done).await
        }
        Verb::Unlock(Name { project }) => {
            let done = format!("{project} is unlocked; its apps keep their own locks");
            session.change(call::lock_project(&project, &Lock { locked: false }), done).await
        }
        Verb::Remove(args) => destroy(session, args).await,
    }
}

/// Says so if that creates the project, whose name may be misspelled.
async fn change(client: &Client, project: &ProjectName, change: &ChangeProject) -> anyhow::Result<ProjectChanged> {
    let is_new = client.send(call::show_project(project)).await.is_err_and(|error| error.is_not_found());
    let changed = client.send(call::change_project(project, change)).await?;
    if is_new {
        output::note(&format!("created the project {project}, which has no services yet"));
    }
    Ok(changed)
}

fn list(projects: &[Project]) -> String {
    let row = |project: &Project| {
        let up = project
            .services
            .iter()
            .filter(|service| service.completed || service.live.is_some() && service.ready >= service.wanted);
        [
            project.name.to_string(),
            format!("{}/{}", up.count(), project.services.len()),
            or_none(project.host.as_ref()),
            or_none(project.deploy.as_ref().map(|deploy| &deploy.state)),
            or_none(project.services.iter().find_map(|service| service.url.as_ref())),
        ]
    };
    table(["NAME", "READY", "HOST", "DEPLOY", "URL"], projects.iter().map(row))
}

fn show(project: &Project) -> String {
    let mut facts = vec![("name", project.name.to_string()), ("host", or_none(project.host.as_ref()))];
    facts
        .extend(project.template.iter().map(|template| ("template", format!("{}/{}", template.source, template.name))));
    let owner = project.data_owner.iter().filter(|_| project.has_volumes);
    facts.extend(owner.map(|owner| ("volumes", format!("see `pontoon volume show --app {owner}`"))));
    facts.extend((!project.variables.is_empty()).then(|| ("variables", project.variables.join(", "))));
    facts.extend((project.quota != pontoon_model::Quota::default()).then(|| ("quota", team::quota(project))));
    facts.extend(project.locked.then(|| ("locked", "yes".to_owned())));
    facts.push(("reaches", network::describe(project)));
    for (service, Grant { host, privileges }) in &project.grants {
        facts.push((
            "grant",
            format!("{service} on {host}: {}", Vec::from_iter(privileges.iter().map(Privilege::to_string)).join(" ")),
        ));
    }
    if let Some(deploy) = &project.deploy {
        facts.push(("deploy", format!("{}, started {} ago", deploy.state, output::age(deploy.started_at))));
        for step in deploy.steps.iter().filter(|step| !matches!(step.state, StepState::Done | StepState::Unchanged)) {
            let why = step.reason.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
            facts.push(("step", format!("{} {}{why}", step.service, step.state)));
        }
    }
    let row = |service: &ProjectService| {
        let ready =
            if service.completed { "completed".into() } else { format!("{}/{}", service.ready, service.wanted) };
        let (image, url) = (or_none(service.image.as_ref()), or_none(service.url.as_ref()));
        [service.name.clone(), service.app.to_string(), or_none(service.live), ready, image, url]
    };
    format!(
        "{}\n\n{}",
        pairs(facts),
        table(["SERVICE", "APP", "LIVE", "READY", "IMAGE", "URL"], project.services.iter().map(row))
    )
}

async fn print_logs(
    session: &Session,
    LogsArgs { name: Name { project }, services, lines }: LogsArgs,
) -> anyhow::Result<()> {
    let mut all = session.client.send(call::show_project(&project)).await?.services;
    for name in &services {
        ensure!(
            all.iter().any(|service| service.name == *name),
            "{project} has no service {name}; see `pontoon project show {project}`"
        );
    }
    all.retain(|service| services.is_empty() || services.contains(&service.name));
    logs::print(session, all.into_iter().map(|service| (service.app, Some(service.name))), &lines).await
}

async fn grant(
    session: &Session,
    GrantArgs { name: Name { project }, service, host, privileges }: GrantArgs,
) -> anyhow::Result<()> {
    let warning = match privileges.iter().find(|privilege| privilege.is_root()) {
        Some(privilege) => format!("\n{privilege} amounts to root on {host}, so only admins can now change {project}"),
        None => String::new(),
    };
    let done = format!("granted; {project} runs on {host}. Deploy it to use the grant{warning}");
    let grant = [(service, Grant { host, privileges: privileges.into_iter().collect() })].into();
    let changed = change(&session.client, &project, &ChangeProject { grant, ..ChangeProject::default() }).await?;
    Ok(output::print(session.format, &changed, |_| done)?)
}

async fn destroy(
    session: &Session,
    DestroyArgs { name: Name { project }, volumes, yes }: DestroyArgs,
) -> anyhow::Result<()> {
    let known = session.client.send(call::show_project(&project)).await?;
    let apps = output::counted(known.services.len() as u64, "app");
    let data = match (known.has_volumes, volumes) {
        (false, _) if known.variables.is_empty() => "",
        (false, _) => "; its variables are deleted, with any passwords that its old files need",
        (true, false) => "; its volumes and variables are kept for its next deploy, unless you add --volumes",
        (true, true) => "; its volumes are set aside until `pontoon volume prune`, and its variables are kept",
    };
    let note = |one: &ProjectService| {
        let (client, app, project) = (&session.client, one.app.clone(), project.as_str());
        async move { crate::findings::note_files_outside_volumes(client, &app, project).await }
    };
    futures_util::future::join_all(known.services.iter().map(note)).await;
    yes.confirm(&project, &format!("destroys the project {project} with {apps}{data}"))?;
    let changed = session.client.send(call::destroy_project(&project, &DestroyProjectQuery { volumes })).await?;
    Ok(output::print(session.format, &changed, |_| {
        format!("destroyed {project} with {apps}{data}. For 48 hours, `pontoon trash restore {project}` brings it back")
    })?)
}
