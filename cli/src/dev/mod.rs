//! `pontoon dev`: three controllers, two hosts and two balancers in this process, on loopback.

mod answers;
mod current;
mod https;
mod ports;
pub mod provision;
mod ready;
mod roles;
mod summary;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use pontoon_api::{App, call};
use pontoon_kit::{CancellationToken, FolderLock, LockError, Network, file, telemetry};
use pontoon_model::MemoryBytes;

use crate::args::Format;
use crate::client::Client;
use crate::context::{self, Contexts};
use crate::error::{Interrupted, report};
use crate::progress::Progress;
use crate::runtime::block_on;
use crate::session::Session;
use crate::verb::builds::{deploy, deploy_args};
use crate::verb::observability::dashboard;
use crate::{output, role};

use current::Current;
use https::Https;
use ports::Ports;
use provision::{AgentLayout, BalancerLayout, ClusterFiles, ControllerLayout, Layout};
use roles::Roles;
use summary::Places;

/// Default log filter; `PONTOON_LOG` overrides it. Without warnings of lost connections between the roles: in one
/// process they happen only during start and stop.
const LOG_FILTER: &str = "warn,openraft=off,sled=error,rustic_core=error,pontoon_agent::session=error,pontoon_balancer::session=error,\
                   pontoon_consensus=error,pontoon_consensus::joining=warn";

#[derive(Debug, Args)]
pub struct DevArgs {
    /// Folder for all data of the cluster [default: ~/.local/share/pontoon/dev]
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Runtime of servos
    #[arg(long, value_enum, default_value_t = RuntimeArg::Auto)]
    pub runtime: RuntimeArg,
    /// HTTP port of the first balancer; the second one uses the next port
    #[arg(long, default_value_t = ports::BALANCER)]
    pub port: u16,
    /// HTTPS port of the first balancer, e.g. 8443; the second one uses the next port [default: no HTTPS]
    #[arg(long, value_name = "PORT")]
    pub tls_port: Option<u16>,
    /// REST port of the first controller; the others use the next ports
    #[arg(long, default_value_t = ports::REST)]
    pub rest_port: u16,
    /// gRPC port of the first controller; the others use the next ports [default: 7710, or the port of the first start]
    #[arg(long)]
    pub grpc_port: Option<u16>,
    /// Let the cluster fetch sources and templates from this private network, e.g. 127.0.0.1; can be repeated
    #[arg(long, value_name = "NETWORK")]
    pub source_network: Vec<Network>,
    /// Deploy this directory once the cluster is up
    #[arg(long, value_name = "PATH")]
    pub deploy: Option<PathBuf>,
}

/// Runtime of servos.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RuntimeArg {
    /// In Docker if available, else as processes
    Auto,
    /// In Docker
    Docker,
    /// As processes of this machine, without isolation
    Process,
}

impl RuntimeArg {
    fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Docker => "docker",
            Self::Process => "process",
        }
    }
}

/// Runs the cluster until Ctrl-C.
pub fn run(args: DevArgs, format: Format) -> anyhow::Result<()> {
    telemetry::init(LOG_FILTER);
    if let Some(path) = &args.deploy {
        deploy::check(path)?;
    }
    check_runtime(args.runtime)?;
    let data_dir = data_dir(args.data_dir.as_deref())?;
    // Held until the end: two processes on the same data would destroy it.
    let _lock = lock(&data_dir)?;
    let ports = Ports::choose(&args, provision::kept_grpc(&data_dir)?.as_deref())?;
    ports.check_free()?;
    let files = provision::provision(&layout(&data_dir, &args, &ports))?;
    let https = ports.tls.map(|addresses| Https::open(&data_dir, addresses)).transpose()?;
    let current = Current::begin(Contexts::default_path()?, files.context.clone())?;

    let stop = role::cancelled_by_signals()?;
    let roles = Roles::start(&files)?;
    let places = Places { context: &current, data_dir: &data_dir, https: https.as_ref() };
    let served = block_on(serve(&args, format, &files, &places, &roles, &stop));
    let interrupted = stop.is_cancelled() || served.as_ref().is_err_and(anyhow::Error::is::<Interrupted>);
    stop.cancel();
    let stopped = roles.stop();
    if interrupted { stopped } else { served.and(stopped) }
}

/// Reports that Docker cannot be used before anything is created.
fn check_runtime(runtime: RuntimeArg) -> anyhow::Result<()> {
    match runtime {
        RuntimeArg::Process => Ok(()),
        RuntimeArg::Docker => role::check_docker(),
        RuntimeArg::Auto => {
            if let Err(why) = role::check_docker() {
                output::note(&format!("warning: apps run as processes of this machine, without isolation: {why}"));
            }
            Ok(())
        }
    }
}

/// Waits until the cluster is ready, prints a summary, deploys if asked to, and then waits for a signal.
async fn serve(
    args: &DevArgs,
    format: Format,
    files: &ClusterFiles,
    places: &Places<'_>,
    roles: &Roles,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let (client, https_client) = (Client::new(&files.context)?, Client::new(&files.context)?);
    let work = async {
        let progress = Progress::start();
        let mut state = ready::until_ready(files, &progress).await?;
        state.starting = answers::not_answering(&state.apps, &files.listen, answers::ANSWER_TIMEOUT, &progress).await?;
        drop(progress);
        let token = dashboard::link_token(&client).await?;
        let link = dashboard::link(client.current_url(), &token);
        summary::print_cluster(&state, files, places, &link)?;
        let deployed = match &args.deploy {
            Some(path) => try_deploy(&Session::with_client(client, format), path).await?,
            None => None,
        };
        summary::print_next(deployed.as_ref(), args.deploy.as_deref())?;
        std::future::pending::<anyhow::Result<()>>().await
    };
    let certificates = async {
        match places.https {
            Some(https) => https.maintain(&https_client).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        () = stop.cancelled() => Ok(()),
        error = roles.first_failure() => Err(error),
        result = work => result,
        never = certificates => match never {},
    }
}

/// Deploys `path` and returns the app. After a failure the cluster keeps running, so that the user can fix the source
/// and deploy again.
async fn try_deploy(session: &Session, path: &Path) -> anyhow::Result<Option<App>> {
    match deploy::run(session, deploy_args::DeployArgs::for_dev(path.to_owned())).await {
        Ok(name) => Ok(Some(session.client.send(call::show_app(&name)).await?)),
        Err(error) if error.is::<Interrupted>() => Err(error),
        Err(error) => {
            report(&error);
            output::note("the cluster was not stopped; fix the problem and deploy again");
            Ok(None)
        }
    }
}

fn data_dir(given: Option<&Path>) -> anyhow::Result<PathBuf> {
    let folder = match given {
        Some(folder) => folder.to_owned(),
        None => context::home("XDG_DATA_HOME", ".local/share")?.join("pontoon/dev"),
    };
    file::make_private_folder(&folder)
        .with_context(|| format!("cannot create the data directory {}", folder.display()))?;
    // The roles' configurations hold absolute paths.
    fs::canonicalize(&folder).with_context(|| format!("cannot use the data directory {}", folder.display()))
}

fn lock(data_dir: &Path) -> anyhow::Result<FolderLock> {
    FolderLock::try_take(data_dir).map_err(|error| match error {
        LockError::Held { .. } => anyhow::Error::from(error)
            .context("another `pontoon dev` uses this data directory: stop it, or start this one with its own --data-dir and ports"),
        error => error.into(),
    })
}

fn layout(data_dir: &Path, args: &DevArgs, ports: &Ports) -> Layout {
    let site = |name: &str| format!("dev.{name}").parse().expect("a valid site name");
    let controllers = ["north", "east", "west"].into_iter().zip(ports.rest.iter().zip(&ports.grpc));
    let hosts = ["east", "west"];
    let agent = |(at, name): (usize, &str)| AgentLayout {
        name: format!("host-{name}").parse().expect("a valid host name"),
        site: site(name),
        // 1,000 ports for each, so that the agents never choose the same one.
        ports: {
            let first = 20_000 + 1_000 * at;
            format!("{first}-{}", first + 999)
        },
        memory: Some(memory_share(hosts.len() as u64)),
    };
    Layout {
        data_dir: data_dir.to_owned(),
        cluster_prefix: "dev".into(),
        controllers: controllers
            .map(|(name, (rest, grpc))| ControllerLayout {
                name: name.parse().expect("a valid controller name"),
                site: site(name),
                rest: *rest,
                grpc: *grpc,
            })
            .collect(),
        agents: hosts.into_iter().enumerate().map(agent).collect(),
        balancers: hosts
            .into_iter()
            .zip(ports.balancers.iter().zip(&ports.balancers_tls()))
            .map(|(name, (listen, listen_tls))| BalancerLayout {
                name: format!("balancer-{name}").parse().expect("a valid balancer name"),
                site: site(name),
                listen: *listen,
                listen_tls: *listen_tls,
                // Any free port: the balancer reports it to the controllers.
                peer_listen: Some(std::net::SocketAddr::from(([127, 0, 0, 1], 0))),
            })
            .collect(),
        runtime: args.runtime.as_str().into(),
        base_domain: provision::BASE_DOMAIN.into(),
        stop_servos_on_exit: true,
        source_networks: args.source_network.clone(),
    }
}

/// The memory that each of `hosts` agents offers, as by default each would offer all memory of this machine. A quarter
/// of it, at most 2 GiB, is reserved for other programs.
fn memory_share(hosts: u64) -> MemoryBytes {
    let total = pontoon_agent::usable_memory().0;
    let offered = total - (total / 4).min(MemoryBytes::mib(2048).0);
    MemoryBytes::mib(offered / hosts / MemoryBytes::mib(1).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_directory_has_one_holder_at_a_time() {
        let folder = tempfile::tempdir().unwrap();
        let first = lock(folder.path()).unwrap();
        let error = format!("{:#}", lock(folder.path()).unwrap_err());
        assert!(error.contains(&std::process::id().to_string()) && error.contains("--data-dir"), "{error}");
        drop(first);
        lock(folder.path()).unwrap();
    }

    #[test]
    fn hosts_of_one_machine_share_its_memory() {
        let (one, two) = (memory_share(1), memory_share(2));
        assert!(two.0 * 2 <= one.0 && two > MemoryBytes::mib(16), "{one} {two}");
    }
}
