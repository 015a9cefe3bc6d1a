//! `pontoon agent`, `pontoon balancer` and `pontoon controller`: run a role on this machine, or check its configuration.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};

use super::join::{self, AgentJoin, BalancerJoin};
use crate::args::Format;
use crate::error::Usage;
use crate::output;
use crate::role::{self, RoleArgs, parse_config};

/// Arguments of `balancer reload`.
#[derive(Debug, Args)]
pub struct ReloadArgs {
    /// Configuration file (TOML) of the running balancer
    #[arg(long, value_name = "FILE", value_parser = parse_config)]
    pub config: PathBuf,
}

/// `pontoon agent`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct AgentArgs {
    #[command(flatten)]
    role: RoleArgs,
    #[command(subcommand)]
    verb: Option<AgentVerb>,
}

#[derive(Debug, Subcommand)]
pub enum AgentVerb {
    /// Join this machine to a cluster as a host, which runs apps
    Join(AgentJoin),
}

#[derive(Debug, Subcommand)]
pub enum BalancerVerb {
    /// Join this machine to a cluster as a balancer, which receives requests
    Join(Box<BalancerJoin>),
    /// Reload the balancer with the current binary and configuration, without downtime
    Reload(ReloadArgs),
}

pub(super) fn agent(args: AgentArgs, format: Format) -> anyhow::Result<()> {
    match args.verb {
        Some(AgentVerb::Join(join)) => join::agent(&join)?.print(format),
        None => run_or_check("agent", &args.role, role::agent, role::check_agent_with_files),
    }
}

pub(super) fn change_balancer(verb: BalancerVerb, format: Format) -> anyhow::Result<()> {
    match verb {
        BalancerVerb::Join(join) => join::balancer(&join)?.print(format),
        BalancerVerb::Reload(reload) => {
            let process = role::reload_balancer(&reload.config)?;
            Ok(output::print(format, &serde_json::json!({ "process": process }), |_| {
                format!("process {process} has taken over; the old one finishes its in-flight requests and exits")
            })?)
        }
    }
}

pub(super) fn balancer(args: &RoleArgs) -> anyhow::Result<()> {
    run_or_check("balancer", args, role::balancer, role::check_balancer_with_files)
}

pub(super) fn controller(args: &RoleArgs) -> anyhow::Result<()> {
    run_or_check("controller", args, role::controller, role::check_controller_with_files)
}

/// Runs a role until a signal stops it; with `--check`, only checks its configuration.
fn run_or_check(
    role: &str,
    RoleArgs { config, check: only_check }: &RoleArgs,
    run: fn(&Path) -> anyhow::Result<()>,
    check: fn(&Path) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let Some(config) = config else {
        let init = if role == "controller" { "`pontoon controller init` creates a cluster, " } else { "" };
        return Err(Usage(format!(
            "{init}`pontoon {role} join` adds this machine to a cluster, and `pontoon {role} --config FILE` starts the \
             {role}; see --help"
        ))
        .into());
    };
    match only_check {
        true => {
            check(config)?;
            output::line(&format!("{} is valid", config.display()))?;
        }
        false => run(config)?,
    }
    Ok(())
}
