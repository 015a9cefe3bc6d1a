//! `pontoon app`: create, list, show, remove.

use std::io::{self, IsTerminal};

use anyhow::bail;
use clap::{Args, Subcommand};
use pontoon_api::apps::Lock;
use pontoon_api::{App, CreateApp, call};
use pontoon_model::{AppLimits, AppName, MemoryBytes};

use super::label;
use crate::args::{AppArg, Format};
use crate::client::Client;
use crate::error::Usage;
use crate::output::{self, age, or_none, pairs, table};
use crate::session::{Session, app_of};
use crate::{confirm, findings, labels, scale};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create an app
    Create {
        /// Name of the app; its default host name is NAME.BASE_DOMAIN
        name: AppName,
        /// Project of the app [default: `default`, or a project admin's only one]
        #[arg(long)]
        project: Option<pontoon_model::ProjectName>,
    },
    /// Move an app, a database, or the data of a removed one into another project
    Move {
        #[command(flatten)]
        which: Which,
        /// Project that gets it
        #[arg(long, value_name = "PROJECT")]
        to: pontoon_model::ProjectName,
        /// Take the shared variables and the links of its present project along
        #[arg(long)]
        keep: bool,
    },
    /// List the apps
    List,
    /// Show an app
    Show(Which),
    /// Show or set an app's quota of servos and memory
    Limit(LimitArgs),
    /// List or change an app's labels
    Label(label::LabelArgs),
    /// Lock an app, with its volumes and snapshots, against deletion
    Lock(Which),
    /// Allow an app to be deleted again
    Unlock(Which),
    /// Remove an app with its releases, environment and servos
    Remove {
        #[command(flatten)]
        which: Which,
        /// Do not ask for confirmation
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub struct LimitArgs {
    #[command(flatten)]
    pub which: Which,
    /// Maximum number of servos, including previews and one-off commands
    #[arg(long, value_name = "N", conflicts_with = "none")]
    pub servos: Option<u32>,
    /// Maximum total memory of all servos, e.g. 4G
    #[arg(long, conflicts_with = "none", value_parser = MemoryBytes::typed)]
    pub memory: Option<MemoryBytes>,
    /// Remove the quota
    #[arg(long)]
    pub none: bool,
}

/// An app's name, as an argument or with `--app`.
#[derive(Debug, Args)]
pub struct Which {
    /// Name of the app [default: the name in ./pontoon.toml]
    pub name: Option<AppName>,
    #[command(flatten)]
    pub app: AppArg,
}

impl Which {
    fn name(self) -> anyhow::Result<AppName> {
        match (self.name, &self.app.app) {
            (Some(name), Some(other)) if name != *other => {
                Err(Usage(format!("the argument {name} and --app {other} name different apps; give only one")).into())
            }
            (Some(name), _) => Ok(name),
            (None, _) => app_of(&self.app),
        }
    }
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let client = &session.client;
    match verb {
        Verb::Label(args) => label::run(session, args).await?,
        Verb::Move { which, to, keep } => {
            let name = which.name()?;
            let body = pontoon_api::projects::MoveApp { project: to.clone(), keep };
            let changed = client.send(call::move_app(&name, &body)).await?;
            let failed = format!("{name} is in {to}, but keeps its former network until `pontoon restart` succeeds");
            crate::wait::restarts(client, &changed, &failed).await?;
            output::print(session.format, &changed, |_| {
                format!("{name} is in the project {to}; that project's variables take effect with its next release")
            })?;
        }
        Verb::Create { name, project } => {
            let app = client.send(call::create_app(&CreateApp { name: name.clone(), project })).await?;
            output::print(session.format, &app, |app| format!("created {}", app.name))?;
            if let Some(note) = inherited_data(client, &name).await {
                output::note(&note);
            }
        }
        Verb::List => list_with_problems(session).await?,
        Verb::Show(which) => {
            let app = client.send(call::show_app(&which.name()?)).await?;
            let found = findings::soon(client, &app.name).await;
            let text = format!("{}\n{}", show(&app), findings::paragraphs(&app.name, &found));
            output::print(session.format, &findings::added_to(&app, &found), |_| text.trim_end().to_owned())?;
        }
        Verb::Limit(args) => {
            let (name, wanted) = (args.which.name()?, AppLimits { servos: args.servos, memory: args.memory });
            if args.none || wanted != AppLimits::default() {
                client.send(call::set_limits(&name, &wanted)).await?;
            }
            output::print(session.format, &client.send(call::show_limits(&name)).await?, limits)?;
        }
        Verb::Lock(which) => lock(session, &which.name()?, true).await?,
        Verb::Unlock(which) => lock(session, &which.name()?, false).await?,
        Verb::Remove { which, yes } => {
            let name = which.name()?;
            findings::note_files_outside_volumes(client, &name, name.as_str()).await;
            if !yes {
                client.send(call::show_app(&name)).await?;
                confirm(&name)?;
            }
            let changed = client.send(call::destroy_app(&name)).await?;
            output::print(session.format, &changed, |_| format!("destroyed {name}"))?;
            output::note(&format!("for 48 hours, `pontoon trash restore {name}` brings it back"));
        }
    }
    Ok(())
}

pub(crate) async fn lock(session: &Session, name: &AppName, locked: bool) -> anyhow::Result<()> {
    let client = &session.client;
    let changed = client.send(call::lock_app(name, &Lock { locked })).await?;
    if !locked
        && let App { locked: true, project: Some(project), .. } = client.send(call::show_app(name)).await?
        && client.send(call::show_project(&project)).await?.locked
    {
        bail!("{name} has no lock of its own now, but its project is locked; run `pontoon project unlock {project}`");
    }
    let state = if locked { "locked against deletion" } else { "unlocked" };
    Ok(output::print(session.format, &changed, |_| format!("{name} is {state}"))?)
}

/// A note if a new app has taken over the data of a destroyed one, which its deploy tokens can then read.
pub(crate) async fn inherited_data(client: &Client, app: &AppName) -> Option<String> {
    // Not fatal: the app exists already.
    let data = client
        .send(call::show_data(app))
        .await
        .ok()
        .filter(|data| !data.volumes.is_empty() || !data.snapshots.is_empty())?;
    Some(format!(
        "note: {app} inherits {} and {} from a destroyed app with the same name, and anyone who can deploy it can read them. To \
         start empty, run `pontoon volume remove NAME --app {app}` and `pontoon volume prune --snapshots --app {app}`",
        output::counted(data.volumes.len() as u64, "volume"),
        output::counted(data.snapshots.len() as u64, "snapshot"),
    ))
}

/// Fails unless the user types the app's name.
fn confirm(name: &AppName) -> anyhow::Result<()> {
    if !io::stdin().is_terminal() {
        return Err(Usage(format!("this destroys {name}; add --yes to confirm without a terminal")).into());
    }
    let prompt = format!(
        "This destroys {name} with its releases, environment and servos; it stays in the trash for 48 hours.\nType its name to confirm: "
    );
    if !confirm::types_name(name, &prompt)? {
        bail!("the name does not match {name}; nothing was destroyed");
    }
    Ok(())
}

async fn list_with_problems(session: &Session) -> anyhow::Result<()> {
    let client = &session.client;
    let status = async {
        match session.format {
            Format::Table => client.send(call::show_status()).await.map(|status| status.problem_details),
            _ => Ok(Vec::new()),
        }
    };
    let (apps, problems) = tokio::join!(client.send(call::list_apps()), status);
    output::print(session.format, &apps?, |apps| list(apps))?;
    match problems {
        Ok(problems) => {
            let of_apps = problems.iter().filter(|problem| problem.app.is_some());
            of_apps.for_each(|problem| output::note(&output::one_line(&format!("problem: {problem}"))));
        }
        Err(error) => output::note(&format!("warning: cannot tell whether these apps have problems: {error}")),
    }
    Ok(())
}

fn list(apps: &[App]) -> String {
    let row = |app: &App| {
        let has_web = app.live.is_none() || app.scale.keys().any(|process| process.as_str() == "web");
        let url = app.urls.first().filter(|_| has_web).cloned().unwrap_or_default();
        [app.name.to_string(), or_none(app.live), format!("{}/{}", app.ready, app.wanted()), age(app.created_at), url]
    };
    table(["NAME", "LIVE", "READY", "AGE", "URL"], apps.iter().map(row))
}

fn limits(limits: &AppLimits) -> String {
    let text = |limit: Option<String>| limit.unwrap_or_else(|| "no limit".to_owned());
    pairs([
        ("servos", text(limits.servos.map(|servos| servos.to_string()))),
        ("memory", text(limits.memory.map(|memory| memory.to_string()))),
    ])
}

fn show(app: &App) -> String {
    let mut lines = vec![
        ("name", app.name.to_string()),
        ("live", or_none(app.live)),
        ("deployment", or_none(app.deployment)),
        ("ready", app.ready.to_string()),
        ("age", age(app.created_at)),
        ("domains", app.domains.join(", ")),
        ("urls", app.urls.join(", ")),
    ];
    lines.extend(app.project.iter().map(|project| ("project", project.to_string())));
    if app.locked || app.protected {
        lines.push(("locked", if app.protected { "yes" } else { "with its project" }.to_owned()));
    }
    if !app.labels.is_empty() {
        lines.push(("labels", labels::words(&app.labels)));
    }
    lines.extend(app.waiting.iter().map(|waiting| ("waiting", waiting.clone())));
    format!("{}\n\n{}", pairs(lines), scale::list(&app.scale))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use expect_test::expect;
    use pontoon_api::AppScale;
    use pontoon_kit::clock;
    use pontoon_model::CpuMillis;

    use super::*;

    fn guestbook() -> App {
        let scale = AppScale {
            count: 1,
            sites: BTreeMap::from([("home.attic".parse().unwrap(), 2)]),
            memory: MemoryBytes::mib(256),
            cpu: CpuMillis(500),
        };
        App {
            name: "guestbook".parse().unwrap(),
            created_at: clock::unix_millis() - 3 * 3_600_000,
            domains: vec!["guestbook.localhost".into()],
            urls: vec!["http://guestbook.localhost:8000/".into(), "http://guestbook.localhost:8001/".into()],
            live: Some("v3".parse().unwrap()),
            deployment: None,
            labels: [("team".into(), "blue".into())].into_iter().collect(),
            scale: BTreeMap::from([("web".parse().unwrap(), scale)]),
            ready: 2,
            waiting: vec!["0 of 2 hosts in home.attic fit: 2 lack 256M".into()],
            project: None,
            locked: false,
            protected: false,
            members: None,
            released_at: None,
            newest: None,
            failed_build: None,
            commit: None,
        }
    }

    #[test]
    fn apps_are_listed_one_a_line() {
        expect![[r#"
            NAME        LIVE   READY   AGE   URL
            guestbook   v3     2/3     3h    http://guestbook.localhost:8000/"#]]
        .assert_eq(&list(&[guestbook()]));
    }

    #[test]
    fn a_replicated_service_wants_all_its_members() {
        let mut service = App { ready: 3, members: Some(3), ..guestbook() };
        service.scale.values_mut().for_each(|scale| scale.sites.clear());
        assert!(list(&[service]).contains(" 3/3 "));
    }

    #[test]
    fn an_app_is_shown_with_what_it_waits_for() {
        expect![[r#"
            name:        guestbook
            live:        v3
            deployment:  -
            ready:       2
            age:         3h
            domains:     guestbook.localhost
            urls:        http://guestbook.localhost:8000/, http://guestbook.localhost:8001/
            labels:      team=blue
            waiting:     0 of 2 hosts in home.attic fit: 2 lack 256M

            PROCESS   ANYWHERE   SITES          MEMORY   CPU
            web       1          home.attic=2   256M     0.5"#]]
        .assert_eq(&show(&guestbook()));
    }

    #[test]
    fn json_is_what_the_api_answers() {
        let json = serde_json::to_value(guestbook()).unwrap();
        assert_eq!((&json["name"], &json["live"], &json["ready"]), (&"guestbook".into(), &3.into(), &2.into()));
    }

    #[test]
    fn two_different_names_are_refused() {
        let which = Which { name: "a".parse().ok(), app: AppArg { app: "b".parse().ok() } };
        assert!(which.name().unwrap_err().is::<Usage>());
    }
}
