//! `pontoon host`: the machines that run servos, and how one is emptied before somebody works on it.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use pontoon_api::problems::ProblemKind;
use pontoon_api::states::HostState;
use pontoon_api::{Host, call};
use pontoon_model::{HostName, MachineRole};
use tokio::time::Instant;

use super::machine::revoked_message;
use super::{balance, reboot};
use crate::args::parse_duration;
use crate::client::Client;
use crate::progress::Progress;
use crate::session::Session;
use crate::{labels, output, wait};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the hosts
    List,
    /// Move a host's servos and volumes to other hosts, and wait until it is empty
    Drain(DrainArgs),
    /// Allow servos on a drained host again
    Undrain {
        /// Name of the host, as in `pontoon host list`
        host: HostName,
    },
    /// Set or remove host labels, for placement constraints in pontoon.toml
    Label {
        /// Name of the host, as in `pontoon host list`
        host: HostName,
        /// Labels to set (KEY=VALUE) or remove (KEY-)
        #[arg(required = true, value_name = "CHANGE", value_parser = labels::parse)]
        changes: Vec<labels::Change>,
    },
    /// Rebalance servos across all hosts, by restarting one app at a time
    Balance,
    /// Drain and reboot hosts one at a time, over SSH
    Reboot(reboot::RebootArgs),
    /// Drain a host, then remove it from the cluster
    Remove(DrainArgs),
}

#[derive(Debug, Args)]
pub struct DrainArgs {
    /// Name of the host, as in `pontoon host list`
    pub host: HostName,
    /// How long to wait for the drain; in-flight requests may take up to 15 minutes
    #[arg(long, value_name = "TIME", default_value = "20m", value_parser = parse_duration)]
    pub timeout: Duration,
    /// Begin even if something has nowhere to go yet, and wait for that to change
    #[arg(long)]
    pub force: bool,
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::List => super::hosts::run(session).await?,
        Verb::Drain(args) => {
            drain(session, &args, Purpose::Maintenance).await?;
            let host = args.host;
            let done = format!("{host} is drained; to use it again, run `pontoon host undrain {host}`");
            output::print(session.format, &serde_json::json!({ "host": host, "state": "drained" }), |_| done)?;
        }
        Verb::Undrain { host } => {
            let changed = session.client.send(call::undrain_host(&host)).await?;
            output::print(session.format, &changed, |_| format!("{host} accepts servos again"))?;
        }
        Verb::Label { host, changes } => {
            let changed = session.client.send(call::label_host(&host, &labels::change(changes)?)).await?;
            output::print(session.format, &changed, |_| format!("labels of {host} changed"))?;
        }
        Verb::Balance => balance::run(session).await?,
        Verb::Reboot(args) => reboot::run(session, args).await?,
        Verb::Remove(args) => {
            drain(session, &args, Purpose::Removal).await?;
            let changed = session.client.send(call::revoke_machine(MachineRole::Agent, args.host.as_str())).await?;
            output::print(session.format, &changed, |_| revoked_message(MachineRole::Agent, args.host.as_str()))?;
        }
    }
    Ok(())
}

/// Refuses a drain that could not end. `instead` is the way out.
pub(super) async fn check_drain(client: &Client, name: &HostName, instead: &str) -> anyhow::Result<()> {
    let obstacles = client.send(call::check_drain(name)).await?.obstacles;
    ensure!(
        obstacles.is_empty(),
        "{name} cannot be emptied, and was not changed:\n  {}\n{instead}",
        obstacles.join("\n  ")
    );
    Ok(())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Maintenance,
    /// A host that is lost from the start is given up with its volumes.
    Removal,
}

/// Drains a host and waits until nothing runs there.
pub(super) async fn drain(session: &Session, args: &DrainArgs, purpose: Purpose) -> anyhow::Result<()> {
    let (client, name) = (&session.client, &args.host);
    if !args.force {
        check_drain(
            client,
            name,
            "Add a host or make room first, or add --force to `pontoon host drain` to wait for that",
        )
        .await?;
    }
    wait::warn_before_drain(client, name).await;
    client.send(call::drain_host(name)).await?;
    let (progress, until) = (Progress::start(), Instant::now() + args.timeout);
    let empty = async {
        let mut may_be_given_up = purpose == Purpose::Removal;
        loop {
            let hosts = client.send(call::list_hosts()).await?;
            let Some(host) = hosts.iter().find(|host| host.name == *name) else { return Ok(()) };
            match host.state {
                HostState::Drained if purpose == Purpose::Removal => return check_nothing_set_aside(host),
                HostState::Drained | HostState::Revoked => return Ok(()),
                HostState::Lost if may_be_given_up => return name_volumes_that_stay(client, name).await,
                HostState::Lost => {
                    check_no_volumes(client, name, purpose).await?;
                    // It may only be cut off for a moment, so its servos count until others have replaced them.
                    if host.servos == 0 {
                        return Ok(());
                    }
                }
                _ => may_be_given_up = false,
            }
            let waits = why_it_waits(session).await;
            if Instant::now() >= until {
                bail!(
                    "{}; it stays drained and gets no new servos until you run `pontoon host undrain {name}`",
                    remains(host, waits.as_deref())
                );
            }
            progress.now(&remains(host, waits.as_deref()));
            tokio::time::sleep(wait::POLL * 5).await;
        }
    };
    wait::unless_interrupted(
        empty,
        &format!("{name} is still being drained, and gets no new servos until `pontoon host undrain {name}`"),
    )
    .await
}

fn check_nothing_set_aside(pontoon_api::Host { name, set_aside, .. }: &pontoon_api::Host) -> anyhow::Result<()> {
    let Some(app) = set_aside.first() else { return Ok(()) };
    bail!(
        "{name} is drained, but only it has files that servos of {app} have written. Keep them with `pontoon volume \
         adopt --app {app}`, or give them up with `pontoon volume prune --app {app}`. Then run this again"
    )
}

async fn name_volumes_that_stay(client: &Client, name: &HostName) -> anyhow::Result<()> {
    if let Some(apps) = apps_with_volumes(client, name).await? {
        output::note(&format!("warning: {name} is lost, and the volumes of {apps} stay on it"));
    }
    Ok(())
}

/// The servos of a lost host start elsewhere, but its volumes cannot be moved.
async fn check_no_volumes(client: &Client, name: &HostName, purpose: Purpose) -> anyhow::Result<()> {
    let Some(apps) = apps_with_volumes(client, name).await? else { return Ok(()) };
    let again = match purpose {
        Purpose::Removal => ". If you remove it while it is lost, they stay on it",
        Purpose::Maintenance => "",
    };
    bail!(
        "{name} is lost, and still has the volumes of {apps}; see `pontoon status`. The drain goes on when it returns, unless you run \
         `pontoon host undrain {name}`{again}"
    )
}

/// The names as a list, or `None` if the host has no volume.
async fn apps_with_volumes(client: &Client, name: &HostName) -> anyhow::Result<Option<String>> {
    let volumes = client.send(call::list_volumes()).await?;
    let apps: BTreeSet<_> =
        volumes.iter().filter(|volume| volume.host == *name).map(|volume| volume.app.as_str()).collect();
    Ok((!apps.is_empty()).then(|| Vec::from_iter(apps).join(", ")))
}

/// Why the servos of some app find no other host.
async fn why_it_waits(session: &Session) -> Option<String> {
    let problems = session.client.send(call::show_status()).await.ok()?.problem_details;
    if let Some(stuck) = problems.into_iter().find(|problem| problem.kind == ProblemKind::VolumeBlocksDrain) {
        return Some(stuck.to_string());
    }
    let apps = session.client.send(call::list_apps()).await.ok()?;
    apps.into_iter().find_map(|app| Some(format!("{}: {}", app.name, app.waiting.first()?)))
}

fn remains(host: &Host, waits: Option<&str>) -> String {
    let left = match host.servos {
        0 => "a build or volumes".to_owned(),
        servos => output::counted(servos.into(), "servo"),
    };
    let waits = waits.map(|why| format!(" ({why})")).unwrap_or_default();
    format!("{} still has {left}{waits}", host.name)
}
