//! How many servos and machines there are: manual scaling, autoscaling and cloud pools.

mod autoscale;
mod pool;
pub(crate) mod scale;

use clap::Subcommand;

use crate::args::GlobalArgs;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show or change the number, sites and size of an app's servos
    Scale(scale::ScaleArgs),
    /// Set up autoscaling and scale to zero for an app
    #[command(subcommand)]
    Autoscale(autoscale::Verb),
    /// Autoscale hosts with cloud pools at EC2, DigitalOcean or Hetzner
    #[command(subcommand)]
    Pool(pool::Verb),
}

/// Returns the exit code.
pub fn run(command: Command, global: &GlobalArgs) -> anyhow::Result<u8> {
    Session::run(global, async |session| {
        match command {
            Command::Scale(args) => scale::run(session, args).await,
            Command::Autoscale(verb) => autoscale::run(session, verb).await,
            Command::Pool(verb) => pool::run(session, verb).await,
        }
        .map(|()| 0)
    })
}
