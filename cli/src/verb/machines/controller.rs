//! `pontoon controller`: runs a controller, or changes the membership.

#[cfg(feature = "server")]
pub mod admin_token;

use std::time::{Duration, Instant};

use anyhow::bail;
use clap::{Args, Subcommand};
use pontoon_api::machines::trust::Machine;
use pontoon_api::query::RemoveControllerQuery;
use pontoon_api::{MembershipChanged, TransferLeader, call};
use pontoon_model::{ControllerName, MachineRole};

use super::controllers;
use crate::args::{Format, GlobalArgs};
use crate::client::ClientError;
use crate::output;
use crate::session::Session;

#[cfg(feature = "server")]
use super::{fingerprint, init, reconnect, recover, roles};
#[cfg(not(feature = "server"))]
use crate::args::ServerOnly;
#[cfg(feature = "server")]
use crate::role::RoleArgs;
#[cfg(feature = "server")]
use crate::runtime::block_on;

/// How long to wait for a change of the membership. Long, as a new member may have to fetch the whole state and all
/// bundles over a slow link.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(600);

/// Either the options to run a controller, or a subcommand.
#[derive(Debug, Args)]
#[cfg_attr(feature = "server", command(args_conflicts_with_subcommands = true))]
#[cfg_attr(not(feature = "server"), command(arg_required_else_help = true))]
pub struct ControllerArgs {
    #[cfg(feature = "server")]
    #[command(flatten)]
    pub role: RoleArgs,
    /// Only accepted to be refused with an explanation.
    #[cfg(not(feature = "server"))]
    #[arg(long, hide = true)]
    pub config: Option<String>,
    #[command(subcommand)]
    pub verb: Option<Verb>,
}

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// List the controllers
    List(controllers::ControllersArgs),
    /// Commands for the controller's own machine.
    #[cfg(feature = "server")]
    #[command(flatten)]
    Server(ServerVerb),
    /// Needs the full Pontoon; this binary is only the client
    #[cfg(not(feature = "server"))]
    #[command(name = "init", aliases = ["join", "reconnect", "recover", "fingerprint", "admin-token"], hide = true)]
    ServerOnly(ServerOnly),
    #[command(flatten)]
    Membership(MembershipVerb),
}

#[derive(Debug, Subcommand)]
pub enum MembershipVerb {
    /// Permanently remove a controller: revokes its certificate, and drops its records from `pontoon audit`
    Remove {
        /// Name of the controller
        name: ControllerName,
        /// Remove it even if the remaining controllers have no quorum; data that only this one has is lost
        #[arg(long)]
        force: bool,
        /// Do not revoke its certificate, so that the machine can join again with it
        #[arg(long)]
        keep_trust: bool,
    },
    /// Make a learner a voter
    MakeVoter {
        /// Name of the controller
        name: ControllerName,
    },
    /// Make one of two voters a learner, so that changes no longer need both; it votes again with a third
    MakeLearner {
        /// Name of the controller
        name: ControllerName,
    },
    /// Transfer leadership to another controller
    TransferLeader {
        /// The new leader [default: the controller with the most complete log]
        name: Option<ControllerName>,
    },
}

/// Subcommands for the controller's own machine.
#[cfg(feature = "server")]
#[derive(Debug, Subcommand)]
pub enum ServerVerb {
    /// Create a new cluster, with this machine as its first controller
    Init(init::InitArgs),
    /// Join this machine to a cluster as a controller
    Join(init::ControllerJoin),
    /// Announce this controller's new address to the others, after all their addresses have changed
    Reconnect(reconnect::ReconnectArgs),
    /// Recover the cluster from this controller's data, after permanent loss of quorum
    Recover(recover::RecoverArgs),
    /// Print the CA fingerprint for `pontoon login`, from this controller's files
    Fingerprint(fingerprint::FingerprintArgs),
    /// Create a new admin token if yours is lost; run it as root on any running controller
    AdminToken(admin_token::AdminTokenArgs),
}

pub fn run(args: ControllerArgs, global: &GlobalArgs) -> anyhow::Result<()> {
    #[cfg(not(feature = "server"))]
    if args.config.is_some() {
        return Err(crate::error::only_the_client());
    }
    match args.verb {
        Some(Verb::List(args)) => Session::run(global, async |session| controllers::run(session, &args).await),
        Some(Verb::Membership(verb)) => Session::run(global, async |session| change_membership(session, verb).await),
        #[cfg(feature = "server")]
        Some(Verb::Server(verb)) => run_here(verb, global.output),
        #[cfg(feature = "server")]
        None => roles::controller(&args.role),
        #[cfg(not(feature = "server"))]
        Some(Verb::ServerOnly(_)) | None => Err(crate::error::only_the_client()),
    }
}

#[cfg(feature = "server")]
fn run_here(verb: ServerVerb, format: Format) -> anyhow::Result<()> {
    match verb {
        ServerVerb::Init(args) => init::init(&args, format),
        ServerVerb::Join(args) => init::join(&args)?.print(format),
        ServerVerb::Reconnect(args) => block_on(reconnect::run(&args, format)),
        ServerVerb::Recover(args) => block_on(recover::run(&args)),
        ServerVerb::Fingerprint(args) => fingerprint::run(&args, format),
        ServerVerb::AdminToken(args) => block_on(admin_token::run(&args, format)),
    }
}

async fn change_membership(session: &Session, verb: MembershipVerb) -> anyhow::Result<()> {
    let client = &session.client;
    match verb {
        MembershipVerb::Remove { name, force, keep_trust } => {
            // If it exists now and is not found later, an earlier try has removed it and only the response was lost.
            let known = client.send(call::list_controllers()).await?.iter().any(|one| one.name == name.as_str());
            let done = until_done(known, async || {
                client.send(call::remove_controller(&name, &RemoveControllerQuery { force, keep_trust })).await
            })
            .await?;
            // If the response was lost, the list of machines tells whether the key was revoked.
            let is_it = |machine: &Machine| machine.role == MachineRole::Controller && machine.name == name.as_str();
            let still = client.send(call::list_machines()).await.map_or(!done.revoked, |all| all.iter().any(is_it));
            let done = MembershipChanged { revoked: done.revoked || !(still || keep_trust), ..done };
            let next = match (keep_trust, still, done.revoked) {
                (true, ..) => format!(
                    "removed {name}; its certificate is still valid: `pontoon machine revoke controller {name}` revokes it"
                ),
                (false, true, _) => format!(
                    "removed {name}, but its certificate is still valid: `pontoon machine revoke controller {name}` revokes it"
                ),
                (false, false, _) => format!("removed {name} and revoked its certificate"),
            };
            // Each controller keeps its own records (docs/decisions/0013).
            let records =
                "`pontoon audit` no longer shows its records; they stay in the folder `audit` of its data folder";
            print(session.format, &done, &format!("{next}\n{records}"))
        }
        MembershipVerb::MakeVoter { name } => {
            let done = until_done(false, async || client.send(call::promote_controller(&name)).await).await?;
            print(session.format, &done, &format!("{name} is now a voter"))
        }
        MembershipVerb::MakeLearner { name } => {
            let done = until_done(false, async || client.send(call::demote_controller(&name)).await).await?;
            print(
                session.format,
                &done,
                &format!("{name} is now a learner, and votes again once there is a third controller"),
            )
        }
        MembershipVerb::TransferLeader { name } => {
            let done = until_done(false, async || {
                client.send(call::transfer_leader(&TransferLeader { to: name.clone() })).await
            })
            .await?;
            let leader = client.send(call::show_status()).await?.leader;
            print(
                session.format,
                &done,
                &format!("{} is now the leader", leader.as_deref().unwrap_or("another controller")),
            )
        }
    }
}

fn print(format: Format, done: &MembershipChanged, message: &str) -> anyhow::Result<()> {
    Ok(output::print(format, done, |_| message.to_owned())?)
}

/// Repeats a request until the change is done, and prints its progress. With `gone_is_done`, "not found" counts as
/// done.
pub(super) async fn until_done(
    gone_is_done: bool,
    request: impl AsyncFn() -> Result<MembershipChanged, ClientError>,
) -> anyhow::Result<MembershipChanged> {
    let started = Instant::now();
    let mut last_printed = None;
    loop {
        let changed = match request().await {
            Ok(changed) => changed,
            Err(error) if gone_is_done && error.is_not_found() => {
                return Ok(MembershipChanged { done: true, how_far: None, revoked: false });
            }
            Err(error) => return Err(error.into()),
        };
        if changed.done {
            return Ok(changed);
        }
        let how_far = changed.how_far.unwrap_or_default();
        if started.elapsed() > MEMBERSHIP_TIMEOUT {
            bail!(
                "timed out after {} s: {how_far}. The change continues in the cluster; run the same command again to see the progress",
                MEMBERSHIP_TIMEOUT.as_secs()
            );
        }
        if last_printed.as_ref() != Some(&how_far) {
            output::note(&format!("waiting: {how_far}"));
            last_printed = Some(how_far);
        }
    }
}
