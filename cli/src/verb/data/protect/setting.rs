//! The setting that says whether data gets a second copy without asking.

use std::io::{self, IsTerminal};

use anyhow::ensure;
use pontoon_api::call;
use pontoon_api::data::protection::{SecondCopies, SetSecondCopies, cost_of_a_write};
use pontoon_model::{AppName, Failover, ProjectName};

use crate::confirm::{self, YesArg};
use crate::error::Usage;
use crate::output::{self, pairs};
use crate::session::Session;

pub(super) enum Scope {
    App(AppName),
    Project(ProjectName),
    Cluster,
}

impl Scope {
    fn describe(&self) -> String {
        match self {
            Self::App(app) => app.to_string(),
            Self::Project(project) => format!("the apps of {project} without a setting of their own"),
            Self::Cluster => "all apps and projects without a setting of their own".to_owned(),
        }
    }

    async fn set(&self, session: &Session, enabled: bool, done: String) -> anyhow::Result<()> {
        let body = SetSecondCopies { enabled };
        let call = match self {
            Self::App(app) => call::set_app_second_copies(app, &body),
            Self::Project(project) => call::set_project_second_copies(project, &body),
            Self::Cluster => call::set_second_copies(&body),
        };
        session.change(call, done).await
    }
}

pub(super) async fn turn_on(session: &Session, scope: &Scope) -> anyhow::Result<()> {
    let done = format!("second copies are on for {}; `pontoon protect` shows which are missing", scope.describe());
    scope.set(session, true, done).await
}

pub(super) async fn turn_off(session: &Session, scope: &Scope, yes: &YesArg) -> anyhow::Result<()> {
    let what = scope.describe();
    if !yes.yes && session.client.send(call::show_second_copies()).await?.failover.is_some() {
        let effect = format!(
            "The cluster removes the second copies that it has made for {what}. A database that has a standby restarts \
             for that. The loss of a host then costs all writes since the last backup"
        );
        ensure!(io::stdin().is_terminal(), Usage(format!("{effect}; add --yes to confirm without a terminal")));
        ensure!(confirm::agrees(&format!("{effect}. Go on?"))?, "nothing was changed");
    }
    scope.set(session, false, format!("second copies are off for {what}; replicas that you have asked for stay")).await
}

/// So that data which it gets later has a copy too.
pub(super) async fn undo_off(session: &Session, app: &AppName) -> anyhow::Result<()> {
    let copies = match session.client.send(call::show_second_copies()).await {
        Err(error) if error.is_not_found() => return Ok(()),
        copies => copies?,
    };
    if copies.apps.get(app) == Some(&false) && session.client.send(call::show_data(app)).await?.volumes.is_empty() {
        session.client.send(call::set_app_second_copies(app, &SetSecondCopies { enabled: true })).await?;
    }
    Ok(())
}

pub(super) async fn show(session: &Session) -> anyhow::Result<()> {
    let copies = session.client.send(call::show_second_copies()).await?;
    let now = session.client.send(call::show_status()).await?.second_copies;
    Ok(output::print(session.format, &copies, |copies| describe(copies, now))?)
}

fn describe(copies: &SecondCopies, now: Option<String>) -> String {
    let word = |is_on: bool| if is_on { "on" } else { "off" };
    let failover = match copies.failover {
        Some(Failover::Auto) => "automatic, to a copy that has every answered write",
        Some(Failover::Manual) => "manual; an automatic one needs controllers in three sites",
        None => "none: copies need hosts in two sites, and a finalized upgrade",
    };
    let mut lines = vec![("second copies", word(copies.enabled).to_owned()), ("failover", failover.to_owned())];
    lines.extend(copies.failover.map(|_| ("cost", cost_of_a_write(copies.round_trip_ms))));
    lines.extend(now.map(|text| ("now", text)));
    lines.extend(copies.projects.iter().map(|(name, is_on)| ("project", format!("{name}: {}", word(*is_on)))));
    lines.extend(copies.apps.iter().map(|(name, is_on)| ("app", format!("{name}: {}", word(*is_on)))));
    lines.extend(copies.missing.iter().map(|missing| ("no copy yet", missing.to_string())));
    pairs(lines)
}
