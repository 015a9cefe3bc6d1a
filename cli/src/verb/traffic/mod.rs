//! How requests reach apps: domains, certificates, traffic settings, basic auth and TCP ports.

mod access;
mod acme;
mod base_domain;
mod cert;
mod domain;
mod http;
mod port;
mod routes;

use clap::Subcommand;

use crate::args::GlobalArgs;
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, list or remove the domains of apps
    #[command(subcommand)]
    Domain(domain::Verb),
    /// Upload, list or remove certificates for HTTPS
    #[command(subcommand)]
    Cert(cert::Verb),
    /// Order and renew certificates automatically (ACME, e.g. Let's Encrypt)
    #[command(subcommand)]
    Acme(acme::Verb),
    /// Watch requests and routes, require a password, or set timeouts and limits
    #[command(subcommand)]
    Http(http::Verb),
    /// Turn an app's maintenance page on or off
    Maintenance(http::MaintenanceArgs),
    /// Expose TCP processes on balancer ports
    #[command(subcommand)]
    Port(port::Verb),
}

/// Returns the exit code.
pub fn run(command: Command, global: &GlobalArgs) -> anyhow::Result<u8> {
    Session::run(global, async |session| {
        match command {
            Command::Domain(verb) => domain::run(session, verb).await,
            Command::Cert(verb) => cert::run(session, verb).await,
            Command::Acme(verb) => acme::run(session, verb).await,
            Command::Http(verb) => http::run(session, verb).await,
            Command::Maintenance(args) => http::maintenance(session, args).await,
            Command::Port(verb) => port::run(session, verb).await,
        }
        .map(|()| 0)
    })
}
