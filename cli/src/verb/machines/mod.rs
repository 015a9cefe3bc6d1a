//! The machines of a cluster: setup, maintenance, upgrades and recovery.

mod balance;
mod balancers;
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
mod upgrade;

use clap::Subcommand;

use crate::args::GlobalArgs;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add machines to a cluster over SSH, or remove them
    #[command(subcommand)]
    Machine(install::Verb),
    /// Create a cluster on this machine, or join one, and start all roles
    #[cfg(feature = "server")]
    Setup(install::setup::SetupArgs),
    /// List the hosts
    Hosts,
    /// Drain, reboot, label, rebalance or remove hosts
    #[command(subcommand)]
    Host(host::Verb),
    /// Run an agent, or join this machine to a cluster as a host
    #[cfg(feature = "server")]
    Agent(roles::AgentArgs),
    /// List the controllers
    Controllers(controllers::ControllersArgs),
    #[cfg_attr(feature = "server", doc = "Run a controller, or add, remove and recover controllers")]
    #[cfg_attr(not(feature = "server"), doc = "Remove or promote controllers, or transfer leadership")]
    Controller(controller::ControllerArgs),
    /// List the balancers
    Balancers,
    /// Run a balancer, or join this machine to a cluster as a balancer
    #[cfg(feature = "server")]
    Balancer(roles::BalancerArgs),
    /// Show which machines reach each other, directly or through a relay, with round trips
    Network,
    /// List all machines of the cluster and their certificates
    Machines,
    /// Revoke a machine's certificate, which removes it from the cluster
    Revoke(machine::RevokeArgs),
    /// Show or rotate the cluster's certificate authority (CA)
    #[command(subcommand)]
    Ca(ca::Verb),
    /// Upgrade Pontoon on all machines, or check whether the cluster can be upgraded
    Upgrade(upgrade::UpgradeArgs),
}

/// Returns the exit code.
pub fn run(command: Command, global: &GlobalArgs) -> anyhow::Result<u8> {
    match command {
        Command::Machine(verb) => install::run(verb, global),
        #[cfg(feature = "server")]
        Command::Setup(args) => install::setup::run(&args, global.output),
        Command::Hosts => Session::run(global, async |session| hosts::run(session).await),
        Command::Host(verb) => Session::run(global, async |session| host::run(session, verb).await),
        #[cfg(feature = "server")]
        Command::Agent(args) => roles::agent(args, global.output),
        Command::Controllers(args) => Session::run(global, async |session| controllers::run(session, &args).await),
        Command::Controller(args) => controller::run(args, global),
        Command::Balancers => Session::run(global, async |session| balancers::run(session).await),
        #[cfg(feature = "server")]
        Command::Balancer(args) => roles::balancer(args, global.output),
        Command::Network => Session::run(global, async |session| network::run(session).await),
        Command::Machines => Session::run(global, async |session| machine::list(session).await),
        Command::Revoke(args) => Session::run(global, async |session| machine::revoke(session, &args).await),
        Command::Ca(verb) => Session::run(global, async |session| ca::run(session, verb).await),
        Command::Upgrade(args) => return Session::run(global, async |session| upgrade::run(session, args).await),
    }
    .map(|()| 0)
}
