//! The machines of a cluster: setup, maintenance, upgrades and recovery.

mod balance;
mod balancer;
mod ca;
mod controller;
mod controllers;
#[cfg(feature = "server")]
pub(crate) mod fingerprint;
mod host;
mod hosts;
#[cfg(feature = "server")]
pub(crate) mod init;
mod install;
#[cfg(feature = "server")]
pub(crate) mod join;
mod machine;
pub(crate) mod maintenance;
mod network;
mod reboot;
#[cfg(feature = "server")]
mod reconnect;
#[cfg(feature = "server")]
mod recover;
#[cfg(feature = "server")]
mod roles;
mod ssh;
#[cfg(feature = "server")]
pub(crate) mod start;
mod support_bundle;
mod upgrade;

use clap::Subcommand;

use crate::args::GlobalArgs;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add machines to a cluster over SSH, list or remove them
    #[command(subcommand)]
    Machine(machine::Verb),
    /// Create a cluster on this machine, or join one, and start all roles
    #[cfg(feature = "server")]
    Setup(install::setup::SetupArgs),
    /// List, drain, reboot, label, rebalance or remove hosts
    #[command(subcommand)]
    Host(host::Verb),
    /// Run an agent, or join this machine to a cluster as a host
    #[cfg(feature = "server")]
    Agent(roles::AgentArgs),
    #[cfg_attr(feature = "server", doc = "Run a controller, or list, add, remove and recover controllers")]
    #[cfg_attr(not(feature = "server"), doc = "List or remove controllers, or transfer leadership")]
    Controller(controller::ControllerArgs),
    #[cfg_attr(feature = "server", doc = "List the balancers, run one, or join this machine to a cluster as one")]
    #[cfg_attr(not(feature = "server"), doc = "List the balancers")]
    Balancer(balancer::BalancerArgs),
    /// Show or rotate the cluster's certificate authority (CA)
    #[command(subcommand)]
    Ca(ca::Verb),
    /// Upgrade Pontoon on all machines, or check whether the cluster can be upgraded
    Upgrade(upgrade::UpgradeArgs),
    /// Show or set when apps are restarted for renewed base images
    #[command(subcommand)]
    MaintenanceWindow(maintenance::Verb),
    /// Rebuild a lost cluster on empty machines, from its backup target
    Rescue(Box<install::rescue::RescueArgs>),
    /// Collect versions, status, network and recent logs for a bug report, without secrets
    SupportBundle(support_bundle::SupportBundleArgs),
}

/// Returns the exit code.
pub fn run(command: Command, global: &GlobalArgs) -> anyhow::Result<u8> {
    match command {
        Command::Machine(verb) => machine::run(verb, global),
        #[cfg(feature = "server")]
        Command::Setup(args) => install::setup::run(&args, global.output),
        Command::Host(verb) => Session::run(global, async |session| host::run(session, verb).await),
        #[cfg(feature = "server")]
        Command::Agent(args) => roles::agent(args, global.output),
        Command::Controller(args) => controller::run(args, global),
        Command::Balancer(args) => balancer::run(args, global),
        Command::Ca(verb) => Session::run(global, async |session| ca::run(session, verb).await),
        Command::MaintenanceWindow(verb) => Session::run(global, async |session| maintenance::run(session, verb).await),
        Command::Rescue(args) => install::rescue::run(&args, global),
        Command::SupportBundle(args) => Session::run(global, async |session| support_bundle::run(session, args).await),
        Command::Upgrade(args) => return Session::run(global, async |session| upgrade::run(session, args).await),
    }
    .map(|()| 0)
}
