//! Commands that exist only with the feature `server`: they run a role, or make this machine part of a cluster.

use std::path::Path;

use clap::Subcommand;

use crate::args::Format;
use crate::role::{self, RoleArgs};
use crate::verb::{block_on, controller, fingerprint, images, init, join, reconnect, recover, restore};
use crate::{Usage, dev, output};

/// All of them but `pontoon controller`, which the client-only binary has too (to remove or promote controllers).
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a whole cluster on this machine, in one process
    Dev(dev::DevArgs),
    /// Run an agent, or join this machine to a cluster as a host
    Agent(role::AgentArgs),
    /// Run a balancer, or join this machine to a cluster as one
    Balancer(role::BalancerArgs),
    /// Restore a cluster from a backup, on a new first controller
    Restore(restore::RestoreArgs),
    /// Build the base images for builds and servos
    #[command(subcommand)]
    Images(images::Verb),
}

/// Runs `command` and returns the process's exit code.
pub fn dispatch(command: Command, format: Format) -> anyhow::Result<u8> {
    match command {
        Command::Dev(args) => dev::run(args, format)?,
        Command::Agent(args) => match args.verb {
            Some(role::AgentVerb::Join(join)) => join::agent(&join, format)?,
            None => run_or_check("agent", &args.role, role::agent, role::check_agent_with_files)?,
        },
        Command::Balancer(args) => match args.verb {
            Some(role::BalancerVerb::Join(join)) => join::balancer(&join, format)?,
            Some(role::BalancerVerb::Reload(role)) => {
                let process = role::reload_balancer(&role.config)?;
                let done = serde_json::json!({ "process": process });
                output::print(format, &done, |_| {
                    format!("process {process} serves now; the old one finishes its in-flight requests and exits")
                })?;
            }
            None => run_or_check("balancer", &args.role, role::balancer, role::check_balancer_with_files)?,
        },
        Command::Restore(args) => restore::run(&args, format)?,
        Command::Images(verb) => images::run(&verb)?,
    }
    Ok(0)
}

/// `pontoon controller` without a subcommand: runs a controller, or checks its configuration.
pub fn controller(args: &RoleArgs) -> anyhow::Result<u8> {
    run_or_check("controller", args, role::controller, role::check_controller_with_files).map(|()| 0)
}

/// The subcommands of `pontoon controller` that work on this machine.
pub fn controller_verb(verb: controller::ServerVerb, format: Format) -> anyhow::Result<u8> {
    match verb {
        controller::ServerVerb::Init(args) => init::init(&args, format)?,
        controller::ServerVerb::Join(args) => init::join(&args, format)?,
        controller::ServerVerb::Reconnect(args) => block_on(reconnect::run(&args, format))?,
        controller::ServerVerb::Recover(args) => block_on(recover::run(&args))?,
        controller::ServerVerb::Fingerprint(args) => fingerprint::run(&args, format)?,
        controller::ServerVerb::AdminToken(args) => block_on(controller::admin_token::run(&args, format))?,
    }
    Ok(0)
}

/// Runs a role until a signal stops it; with `--check`, only checks its configuration.
fn run_or_check(
    role: &str,
    RoleArgs { config, check: only_check }: &RoleArgs,
    run: fn(&Path) -> anyhow::Result<()>,
    check: fn(&Path) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let Some(config) = config else {
        let init = if role == "controller" { "`pontoon controller init` begins a cluster, " } else { "" };
        return Err(Usage(format!(
            "{init}`pontoon {role} join` makes this machine one of a cluster, and `pontoon {role} --config FILE` runs what they \
             wrote; --help lists the rest"
        ))
        .into());
    };
    match only_check {
        true => {
            check(config)?;
            output::line(&format!("{} can be used", config.display()))?;
        }
        false => run(config)?,
    }
    Ok(())
}
