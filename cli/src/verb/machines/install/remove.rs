//! `pontoon machine remove`: undoes `machine add`.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Args;
use pontoon_api::call;
use pontoon_api::query::RemoveControllerQuery;
use pontoon_api::states::HostState;
use pontoon_model::{HostName, MachineRole};
use serde_json::json;

use super::layout::{Layout, votes};
use super::preflight::Flag;
use super::remote::Remote;
use super::{Roles, WILDCARD_DNS, listed};
use crate::args::{GlobalArgs, parse_duration};
use crate::client::Client;
use crate::context::{Contexts, variables_set};
use crate::error::Usage;
use crate::progress::Progress;
use crate::session::Session;
use crate::verb::machines::controller::until_done;
use crate::verb::machines::host::{DrainArgs, Purpose, check_drain, drain};
use crate::verb::machines::ssh::{Destination, Input, Ssh};
use crate::{output, wait};

#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// Name of the machine, as in `pontoon machine list`
    name: HostName,
    /// SSH address of the machine [default: the one given to `machine add`]
    #[arg(long, value_name = "[USER@]HOST[:PORT]")]
    address: Option<Destination>,
    /// Only remove it from the cluster, and leave the machine as it is; for one that is gone
    #[arg(long, conflicts_with_all = ["address", "destroy_cluster"])]
    no_ssh: bool,
    /// Remove the last machine, and with it the cluster, which must have no apps
    #[arg(long)]
    destroy_cluster: bool,
    #[command(flatten)]
    ssh: Ssh,
    /// Timeout for the drain, and for each other step
    #[arg(long, value_name = "TIME", default_value = "20m", value_parser = parse_duration)]
    timeout: Duration,
}

pub(super) async fn run(session: &Session, args: &RemoveArgs, global: &GlobalArgs) -> anyhow::Result<()> {
    let (client, name) = (&session.client, &args.name);
    let roles = roles_to_remove(client, args).await?;
    let drains = needs_drain(client, args, &roles).await?;
    if drains {
        check_drain(client, name, "Add a host or make room first").await?;
    }
    let remote = if args.no_ssh { None } else { Some(inspect(client, args).await?) };
    let base_domain = client.send(call::show_status()).await?.base_domain;
    let mut notes = Vec::new();
    if roles.contains(&MachineRole::Balancer) && !args.destroy_cluster {
        notes.push(match base_domain.ends_with(WILDCARD_DNS) {
            true => {
                format!("If {base_domain} leads to this machine, choose another with `pontoon domain base DOMAIN`.")
            }
            false => "Remove its address from your DNS records.".to_owned(),
        });
    }

    // The address is stored with the host, and goes with it.
    let option =
        remote.as_ref().map_or_else(|| "--no-ssh".to_owned(), |remote| format!("--address {}", remote.address));
    let undo = if drains {
        format!(". If it is only drained so far, `pontoon host undrain {name}` undoes that")
    } else {
        String::new()
    };
    let unfinished = format!("{name} is only partly removed; to continue, repeat this command with {option}{undo}");
    let removed = async {
        if drains {
            drain(session, &DrainArgs { host: name.clone(), timeout: args.timeout, force: true }, Purpose::Removal)
                .await?;
        }
        leave(session, args, &roles).await?;
        let Some(remote) = &remote else { return Ok(String::new()) };
        let progress = Progress::start();
        progress.now(&format!("uninstalling Pontoon from {name}"));
        remote.step(&["uninstall"], Input::None).await
    };
    let said = wait::unless_interrupted(async { removed.await.context(unfinished.clone()) }, &unfinished).await?;
    let left: Vec<_> = said.lines().filter_map(|line| line.strip_prefix("left: ")).collect();
    let uninstalled = remote.as_ref().is_some_and(|Remote { facts, .. }| {
        facts.has(Flag::Pontoon) || facts.has(Flag::Key) || !facts.roles().is_empty()
    });
    if remote.is_some() && !uninstalled {
        notes.push("Pontoon was not set up on it.".to_owned());
    } else if uninstalled {
        let all = left.iter().copied().chain(["Docker and its images"]);
        notes.push(format!("Pontoon is uninstalled from it. Left there: {}.", all.collect::<Vec<_>>().join("; ")));
    }
    notes.push(match args.destroy_cluster {
        true => forget_cluster(global)?,
        false => Layout::fetch(client).await?.summary(),
    });
    let done = match roles.is_empty() {
        true => format!("{name} has no role in the cluster"),
        false => format!("removed {name} from the cluster: {}", listed(&roles, ", ")),
    };
    let report = json!({ "name": name, "roles": roles, "uninstalled": uninstalled, "left": left });
    Ok(output::print(session.format, &report, |_| format!("{done}\n\n{}", notes.join("\n")))?)
}

/// The roles that the machine has in the cluster; refuses to leave a cluster without a controller.
async fn roles_to_remove(client: &Client, args: &RemoveArgs) -> anyhow::Result<Roles> {
    let name = args.name.as_str();
    let (own, others): (Vec<_>, Vec<_>) =
        client.send(call::list_machines()).await?.into_iter().partition(|one| one.name == name);
    ensure!(!own.is_empty() || args.address.is_some(), "there is no machine {name}; `pontoon machine list` lists them");
    if args.destroy_cluster {
        ensure!(
            others.is_empty(),
            "{name} is not the last machine: remove the others first, or leave out --destroy-cluster"
        );
        let apps = client.send(call::show_status()).await?.apps;
        ensure!(apps == 0, "the cluster still has {}: destroy them first", output::counted(apps.into(), "app"));
    } else {
        let last = format!("{name} is the last machine: add --destroy-cluster to delete the cluster with it");
        ensure!(!others.is_empty(), Usage(last));
        ensure!(
            client
                .send(call::list_controllers())
                .await?
                .iter()
                .any(|one| one.name != name && (votes(one) || one.wants_vote)),
            "{name} has the only controller: give another machine one with `pontoon machine add ADDRESS --roles controller`, or \
             remove the other machines first"
        );
        if own.iter().any(|one| one.role == MachineRole::Controller) {
            check_not_needed(client, name).await?;
        }
    }
    Ok(own.iter().map(|one| one.role).collect())
}

/// Refuses to remove the last controller that another machine, or this client, reaches.
async fn check_not_needed(client: &Client, name: &str) -> anyhow::Result<()> {
    const NEXT: &str = "first add a machine that can be reached, with `pontoon machine add ADDRESS --roles controller`";
    let needed = client.send(call::show_network()).await?.needed_controllers;
    let needed_by = needed.iter().filter(|one| one.name == name).flat_map(|one| &one.needed_by);
    let cut_off = Vec::from_iter(needed_by.map(|machine| machine.name.as_str()).collect::<BTreeSet<_>>()).join(", ");
    ensure!(
        cut_off.is_empty(),
        "removing {name} would cut off {cut_off} from the cluster, so nothing was changed: {NEXT}"
    );
    ensure!(
        client.reachable_controllers().await.iter().any(|other| other != name),
        "{name} has the only controller that this computer reaches, so nothing was changed: log in to another one, or {NEXT}"
    );
    Ok(())
}

/// Makes sure that SSH works, and leads to the machine that is meant.
async fn inspect(client: &Client, args: &RemoveArgs) -> anyhow::Result<Remote> {
    let name = &args.name;
    let address = match &args.address {
        Some(address) => address.clone(),
        None => Destination::stored(name.as_str(), &client.send(call::list_hosts()).await?)?.ok_or_else(|| {
            Usage(format!(
                "the SSH address of {name} is not known: give it with --address, or add --no-ssh to leave the machine as it is"
            ))
        })?,
    };
    let remote = Remote::inspect(&args.ssh, &address, &[], args.timeout).await;
    let remote = remote
        .with_context(|| format!("cannot inspect {name}, so nothing was changed; if it is gone, add --no-ssh"))?;
    remote.check_cluster(client).await?;
    let found = remote.facts.machine(remote.facts.roles().is_empty().then_some(name), None)?.name;
    ensure!(found == *name, "{address} is machine {found}, not {name}: give the right address with --address");
    Ok(remote)
}

/// The last machine has nowhere to send anything. The files of its volumes stay on it.
async fn needs_drain(client: &Client, args: &RemoveArgs, roles: &Roles) -> anyhow::Result<bool> {
    if args.destroy_cluster || !roles.contains(&MachineRole::Agent) {
        return Ok(false);
    }
    Ok(client
        .send(call::list_hosts())
        .await?
        .iter()
        .any(|host| host.name == args.name && host.state != HostState::Revoked))
}

/// Takes the roles out of the cluster: the controller last, since the client may be talking to it.
async fn leave(session: &Session, args: &RemoveArgs, roles: &Roles) -> anyhow::Result<()> {
    let (client, name) = (&session.client, &args.name);
    for role in [MachineRole::Balancer, MachineRole::Agent].into_iter().filter(|role| roles.contains(role)) {
        client.send(call::revoke_machine(role, name.as_str())).await?;
    }
    if roles.contains(&MachineRole::Controller) && !args.destroy_cluster {
        let (name, query) = (name.as_str().parse()?, RemoveControllerQuery { force: false, keep_trust: false });
        until_done(true, async || client.send(call::remove_controller(&name, &query)).await).await?;
        // A leader that has removed itself may not have got to revoke its key.
        let is_it = |one: &pontoon_api::machines::trust::Machine| {
            one.role == MachineRole::Controller && one.name == name.as_str()
        };
        if client.send(call::list_machines()).await?.iter().any(is_it) {
            client.send(call::revoke_machine(MachineRole::Controller, name.as_str())).await?;
        }
    }
    Ok(())
}

/// Removes the context of a destroyed cluster, so that the next `machine add` creates a new one.
fn forget_cluster(global: &GlobalArgs) -> anyhow::Result<String> {
    if variables_set().is_empty() {
        let path = Contexts::default_path()?;
        let mut contexts = Contexts::load(&path)?;
        if let Some(name) = global.context.as_deref().or(contexts.current()).map(str::to_owned) {
            contexts.remove(&name)?;
            contexts.save(&path)?;
            return Ok(format!("The cluster is destroyed, and its context {name} is removed."));
        }
    }
    Ok("The cluster is destroyed.".to_owned())
}
