//! `pontoon image`: keeps the images of apps, compose services and templates current.

use anyhow::ensure;
use clap::{Args, Subcommand, ValueEnum};
use pontoon_api::builds::images::{AppImage, SetAutoUpdate};
use pontoon_api::call;
use pontoon_api::query::AppQuery;
use pontoon_model::{AppName, ProjectName};

use crate::args::{AppArg, GlobalArgs};
use crate::output::{age, or_none, table};
use crate::session::{Session, app_of};
use crate::{operation, output, wait};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the apps that run a tag from a registry, and whether it has a newer image
    List,
    /// Pull the newest image of the tag, take a snapshot, and deploy; go back if it does not become healthy
    Update(Target),
    /// Do that in the maintenance window, whenever there is a newer image
    AutoUpdate {
        /// Whether to update automatically
        state: Switch,
        #[command(flatten)]
        target: Target,
    },
    /// Build missing or outdated base images with this machine's Docker engine
    #[cfg(feature = "server")]
    Build(super::base_images::BuildArgs),
    /// Needs the full Pontoon; this binary is only the client
    #[cfg(not(feature = "server"))]
    #[command(hide = true, disable_help_flag = true)]
    Build(crate::args::ServerOnly),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Switch {
    On,
    Off,
}

#[derive(Debug, Args)]
pub struct Target {
    /// All apps of this project that run a tag, in the order of their dependencies, instead of one app
    #[arg(long, value_name = "NAME")]
    project: Option<ProjectName>,
    #[command(flatten)]
    app: AppArg,
}

pub fn run(global: &GlobalArgs, verb: Verb) -> anyhow::Result<()> {
    #[cfg(feature = "server")]
    if let Verb::Build(args) = &verb {
        return super::base_images::run(args);
    }
    #[cfg(not(feature = "server"))]
    if let Verb::Build(_) = verb {
        return Err(crate::error::only_the_client());
    }
    Session::run(global, async |session| match &verb {
        Verb::Update(target) => update(session, target).await,
        Verb::AutoUpdate { state, target } => set_auto_update(session, target, *state).await,
        _ => Ok(output::print(session.format, &all(session).await?, |images| list(images))?),
    })
}

async fn all(session: &Session) -> anyhow::Result<Vec<AppImage>> {
    Ok(session.client.send(call::list_images(&AppQuery::default())).await?)
}

impl Target {
    async fn apps(&self, session: &Session) -> anyhow::Result<Vec<AppName>> {
        let Some(project) = &self.project else { return Ok(vec![app_of(&self.app)?]) };
        let mut own = Vec::from_iter(all(session).await?.into_iter().filter(|image| image.project == *project));
        own.sort_by_key(|image| image.update_order);
        let apps: Vec<_> = own.into_iter().map(|image| image.app).collect();
        ensure!(!apps.is_empty(), "no app of a project {project} runs a tag from a registry; see `pontoon image list`");
        Ok(apps)
    }
}

async fn update(session: &Session, target: &Target) -> anyhow::Result<()> {
    let (client, mut lines, mut ended) = (&session.client, Vec::new(), Vec::new());
    let apps = target.apps(session).await?;
    wait::warn_before_restart(client, &apps).await;
    for app in apps {
        let started = client.send(call::update_image(&app)).await?;
        let done = operation::until_done(client, operation::started(started.operation)?).await;
        let done = done.inspect_err(|_| lines.iter().for_each(|line: &String| output::note(line)))?;
        lines.push(done.left.clone().unwrap_or_else(|| format!("{app} now runs the newest image of its tag")));
        ended.push(done);
    }
    Ok(output::print(session.format, &ended, |_| lines.join("\n"))?)
}

async fn set_auto_update(session: &Session, target: &Target, state: Switch) -> anyhow::Result<()> {
    let (client, apps) = (&session.client, target.apps(session).await?);
    for app in &apps {
        client.send(call::set_auto_update(app, &SetAutoUpdate { auto_update: state == Switch::On })).await?;
    }
    let names = Vec::from_iter(apps.iter().map(AppName::as_str)).join(", ");
    let mut done = format!("automatic updates are off for {names}");
    if state == Switch::On {
        done = format!("automatic updates are on for {names}");
        // A member of a project may not read it.
        if let Ok(window) = client.send(call::show_maintenance()).await {
            done.push_str(&format!("\n{}", crate::verb::machines::maintenance::show(&window)));
        }
    }
    Ok(output::print(session.format, &apps, |_| done)?)
}

fn list(images: &[AppImage]) -> String {
    if images.is_empty() {
        return "no app runs a tag from a registry".to_owned();
    }
    let row = |image: &AppImage| {
        let checked = or_none(image.checked_at.map(|at| format!("{} ago", age(at))));
        let auto_update = if image.auto_update { "on" } else { "off" }.to_owned();
        [image.app.to_string(), image.tag.clone(), image.state_text().to_owned(), checked, auto_update]
    };
    let mut text = table(["APP", "TAG", "STATE", "CHECKED", "AUTO-UPDATE"], images.iter().map(row));
    for image in images {
        text.extend(image.error.iter().map(|error| format!("\n{}: {}", image.app, output::one_line(error))));
    }
    text
}
