//! The subcommands, one file each.

pub mod access;
pub mod acme;
pub mod app;
pub mod audit;
pub mod autoscale;
pub mod backup;
pub mod backups;
mod balance;
pub mod balancers;
pub mod builds;
pub mod ca;
pub mod canary;
pub mod cert;
pub mod completions;
mod compose;
mod confirm;
pub mod context;
pub mod controller;
pub mod controllers;
pub mod cron;
pub mod dashboard;
pub mod deploy;
pub mod deployments;
pub mod domain;
mod dry_run;
pub mod env;
pub mod events;
pub mod exec;
#[cfg(feature = "server")]
pub mod fingerprint;
mod follow;
pub mod git;
pub mod history;
pub mod host;
pub mod hosts;
pub mod http;
#[cfg(feature = "server")]
pub mod images;
#[cfg(feature = "server")]
pub mod init;
#[cfg(feature = "server")]
pub mod join;
pub mod label;
pub mod link;
pub mod log_drain;
pub mod login;
pub mod logs;
pub mod machines;
pub mod pool;
pub mod port;
pub mod ps;
mod reboot;
#[cfg(feature = "server")]
pub mod reconnect;
#[cfg(feature = "server")]
pub mod recover;
pub mod registry;
pub mod releases;
pub mod requests;
pub mod restart;
#[cfg(feature = "server")]
pub mod restore;
pub mod rollback;
pub mod routes;
pub mod run;
pub mod scale;
mod secrets;
pub mod service;
mod staged;
#[cfg(feature = "server")]
mod start;
pub mod status;
mod terminal;
pub mod token;
pub mod top;
pub mod upgrade;
pub mod volume;
mod wait;
pub mod webhook;
mod which_app;

use std::future::Future;

use anyhow::Context as _;

use self::controller::ControllerArgs;
#[cfg(not(feature = "server"))]
use crate::Usage;
use crate::args::{Cli, Command};
use crate::output;
#[cfg(feature = "server")]
use crate::server;
use crate::session::Session;

/// Runs the command and returns the process's exit code.
pub fn dispatch(cli: Cli) -> anyhow::Result<u8> {
    let (format, context) = (cli.output, cli.context.as_deref());
    match cli.command {
        #[cfg(feature = "server")]
        Command::Server(command) => server::dispatch(command, format),
        #[cfg(feature = "server")]
        Command::Controller(ControllerArgs { verb: None, role }) => server::controller(&role),
        #[cfg(feature = "server")]
        Command::Controller(ControllerArgs { verb: Some(controller::Verb::Server(verb)), .. }) => {
            server::controller_verb(verb, format)
        }
        #[cfg(not(feature = "server"))]
        Command::ServerOnly(_) => Err(Usage(
            "this binary is only the client; to run a cluster, install the full Pontoon on Linux (docs/operating.md)"
                .into(),
        )
        .into()),
        Command::Completions(args) => completions::run(&args).map(|()| 0),
        Command::Version => {
            let version = serde_json::json!({ "version": pontoon_model::VERSION });
            output::print(format, &version, |_| format!("pontoon {}", pontoon_model::VERSION))?;
            Ok(0)
        }
        Command::Login(args) => block_on(login::run(args, context, format)).map(|()| 0),
        Command::Logout(args) => login::logout(args, context, format).map(|()| 0),
        Command::Context(verb) => context::run(verb, format).map(|()| 0),
        command => block_on(async {
            let session = Session::open(format, context)?;
            let done = client_verb(command, &session).await;
            // Also after an error: a refusal comes from an authenticated controller too.
            session.save_ca();
            session.save_controllers();
            done
        }),
    }
}

async fn client_verb(command: Command, session: &Session) -> anyhow::Result<u8> {
    match command {
        Command::App(verb) => app::run(session, verb).await,
        Command::Deploy(args) if crate::compose::is_compose_file(&args.path) => compose::run(session, *args).await,
        Command::Deploy(args) => deploy::run(session, *args).await.map(drop),
        Command::Git(verb) => git::run(session, verb).await,
        Command::Registry(verb) => registry::run(session, verb).await,
        Command::Deployments(args) => deployments::run(session, args).await,
        Command::Cron(verb) => cron::run(session, verb).await,
        Command::Builds(args) => builds::run(session, args).await,
        Command::Releases(app) => releases::run(session, &app).await,
        Command::Rollback(args) => rollback::run(session, args).await,
        Command::Ps(args) => ps::run(session, &args).await,
        Command::Logs(args) => logs::run(session, args).await,
        Command::Scale(args) => scale::run(session, args).await,
        Command::Env(verb) => env::run(session, verb).await,
        Command::History(args) => history::run(session, args).await,
        Command::Top(args) => top::run(session, args).await,
        Command::LogDrain(verb) => log_drain::run(session, verb).await,
        Command::Autoscale(verb) => autoscale::run(session, verb).await,
        Command::Pool(verb) => pool::run(session, verb).await,
        Command::Volume(verb) => volume::run(session, verb).await,
        Command::Service(verb) => return service::run(session, verb).await,
        Command::Link(verb) => link::run(session, verb).await,
        Command::Webhook(verb) => webhook::run(session, verb).await,
        Command::Events(args) => events::run(session, args).await,
        Command::Label(args) => label::run(session, args).await,
        Command::Domain(verb) => domain::run(session, verb).await,
        Command::Http(verb) => http::run(session, verb).await,
        Command::Access(verb) => access::run(session, verb).await,
        Command::Maintenance(args) => http::maintenance(session, args).await,
        Command::Canary(verb) => canary::canary(session, verb).await,
        Command::Preview(verb) => canary::preview(session, verb).await,
        Command::Promote(args) => canary::promote(session, args).await,
        Command::Port(verb) => port::run(session, verb).await,
        Command::Cert(verb) => cert::run(session, verb).await,
        Command::Acme(verb) => acme::run(session, verb).await,
        Command::Restart(args) => restart::run(session, args).await,
        Command::Machines => machines::list(session).await,
        Command::Revoke(args) => machines::revoke(session, &args).await,
        Command::Ca(verb) => ca::run(session, verb).await,
        Command::Token(verb) => token::run(session, verb).await,
        Command::Audit(args) => audit::run(session, args).await,
        Command::Backup(args) => backup::run(session, &args).await,
        Command::Backups(verb) => backups::run(session, verb).await,
        Command::Host(verb) => host::run(session, verb).await,
        Command::Hosts => hosts::run(session).await,
        Command::Controller(ControllerArgs { verb: Some(verb), .. }) => controller::run(session, verb).await,
        Command::Controllers(args) => controllers::run(session, &args).await,
        Command::Balancers => balancers::run(session).await,
        Command::Routes => routes::run(session).await,
        Command::Requests(args) => requests::show(session, &args).await,
        Command::TailRequests(args) => requests::tail(session, &args).await,
        Command::Status => status::run(session).await,
        Command::Dashboard(args) => dashboard::run(session, args).await,
        // These choose their exit code: that of the remote command, and whether there are obstacles.
        Command::Run(args) => return run::run(session, args).await,
        Command::Exec(args) => return exec::run(session, args).await,
        Command::Upgrade(args) => return upgrade::run(session, args).await,
        #[cfg(feature = "server")]
        Command::Server(_) => unreachable!("dispatched before a client is made"),
        #[cfg(not(feature = "server"))]
        Command::ServerOnly(_) => unreachable!("dispatched before a client is made"),
        Command::Controller(ControllerArgs { verb: None, .. })
        | Command::Login(_)
        | Command::Logout(_)
        | Command::Context(_)
        | Command::Completions(_)
        | Command::Version => unreachable!("dispatched before a client is made"),
    }
    .map(|()| 0)
}

/// Runs a client command on the current thread.
pub(crate) fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the asynchronous runtime")?;
    runtime.block_on(work)
}
