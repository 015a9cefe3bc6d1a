//! `pontoon link`: the internal names at which an app reaches others.

use std::collections::BTreeMap;

use clap::Subcommand;
use pontoon_api::call;
use pontoon_api::data::services::ChangeLinks;
use pontoon_model::{AppName, Link, ProcessName};

use crate::args::{AppArg, WaitArg};
use crate::output::{self, or_none, table};
use crate::session::{Session, app_of};
use crate::wait;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the links of an app
    List(AppArg),
    /// Let the app connect to TARGET.internal, and restart it
    #[command(visible_alias = "add")]
    Create {
        /// App to connect to
        target: AppName,
        /// Internal host name [default: the target's name]
        #[arg(long = "as", value_name = "NAME")]
        name: Option<String>,
        /// Process type of the target [default: web, or else its first one]
        #[arg(long, value_name = "TYPE")]
        process: Option<ProcessName>,
        #[command(flatten)]
        app: AppArg,
        #[command(flatten)]
        wait: WaitArg,
    },
    /// Remove a link, and close its connections
    Remove {
        /// Internal host name of the link
        name: String,
        #[command(flatten)]
        app: AppArg,
        #[command(flatten)]
        wait: WaitArg,
    },
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::List(app) => {
            Ok(output::print(session.format, &session.client.send(call::list_links(&app_of(&app)?)).await?, list)?)
        }
        Verb::Create { target, name, process, app, wait } => {
            let (app, name) = (app_of(&app)?, short(name.as_deref().unwrap_or(target.as_str())));
            let done = format!("{app} reaches {target} at {name}{}", Link::SUFFIX);
            let set = [(name, Link { process, ..Link::to(target) })].into();
            change(session, &app, &ChangeLinks { set, ..ChangeLinks::default() }, &wait, &done).await
        }
        Verb::Remove { name, app, wait } => {
            let unset = ChangeLinks { unset: vec![short(&name)], ..ChangeLinks::default() };
            change(session, &app_of(&app)?, &unset, &wait, &format!("removed the link {name}")).await
        }
    }
}

fn short(name: &str) -> String {
    name.strip_suffix(Link::SUFFIX).unwrap_or(name).to_owned()
}

/// Changes links, and waits for the app's new servos.
pub(super) async fn change(
    session: &Session,
    app: &AppName,
    links: &ChangeLinks,
    wait: &WaitArg,
    done: &str,
) -> anyhow::Result<()> {
    crate::staged_env::note(&session.client, app, |_| false).await;
    let changed = session.client.send(call::change_links(app, links)).await?;
    let waits = changed.deployment.is_some() && !wait.no_wait;
    wait::change(session, app, changed, wait, done).await?;
    if waits {
        output::note(done);
    }
    Ok(())
}

fn list(links: &BTreeMap<String, Link>) -> String {
    let row = |(name, link): (&String, &Link)| {
        [
            format!("{name}{}", Link::SUFFIX),
            link.app.to_string(),
            or_none(link.process.as_ref()),
            or_none(link.variable.as_ref()),
        ]
    };
    table(["NAME", "APP", "PROCESS", "VARIABLE"], links.iter().map(row))
}
