//! `pontoon setup` without `--join`: creates a cluster on this machine.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use anyhow::{Context as _, ensure};
use pontoon_api::call;
use pontoon_controller::Config;
use pontoon_controller::access::admin_token::create_admin_token;
use pontoon_kit::network::is_public;
use pontoon_kit::pki::new_api_token;
use pontoon_model::MachineRole;
use serde_json::json;

use super::super::layout::Layout;
use super::super::preflight::{Facts, Flag};
use super::super::token::{SetupToken, TOKEN_LIFE};
use super::super::{Login, Machine, about_base_domain, about_dashboard, ready, save_context, wildcard_domain};
use super::{SetupArgs, install_docker, roles};
use crate::args::Format;
use crate::client::{Client, REST_PORT};
use crate::context::{Context, Contexts, read_ca};
use crate::output;
use crate::progress::Progress;
use crate::runtime::block_on;
use crate::verb::machines::fingerprint::authorities;
use crate::verb::machines::init::{self, InitArgs, ListenArgs, advertised_ip, own_address};

pub(super) fn run(args: &SetupArgs, facts: &Facts, progress: Progress, format: Format) -> anyhow::Result<()> {
    let options = &args.machine;
    let mut machine = facts.machine(options.name.as_ref(), options.site.as_ref())?;
    ensure!(
        machine.roles.is_empty() || facts.has(Flag::Founding),
        "this machine has already joined a cluster, as {0}: to finish that, add --join; to create a new cluster here, run \
         `pontoon machine remove {0}` first",
        machine.name
    );
    machine.roles.extend(options.roles_of_first()?);
    facts.check_new_roles(&machine.roles, options.ports)?;
    if !args.no_login {
        // Before there is a token to lose.
        Contexts::load(&Contexts::default_path()?)?;
    }

    install_docker(facts, &machine, options.timeout, &progress)?;
    let (login, base_domain, here) =
        create(args, facts, &machine, &progress).with_context(|| machine.unfinished_message())?;
    drop(progress);
    options.check_base_domain(&base_domain)?;
    let ca = roles::folder(MachineRole::Controller)?.join("tls/ca.pem");
    let fingerprint = authorities(&ca)?.pop().with_context(|| format!("{} contains no certificate", ca.display()))?;
    let Machine { name, site, roles } = &machine;
    let report = json!({
        "name": name, "site": site, "roles": roles, "base_domain": base_domain, "fingerprint": fingerprint, "login": login,
    });
    let Login { cluster, url, token, .. } = &login;
    let as_root = if args.no_login { "" } else { "Root is logged in on this machine: try `sudo pontoon status`. " };
    let [http, https, _] = options.ports.or(facts.web_ports()).all();
    let mut text = format!(
        "{}\n\n{as_root}To log in to cluster {cluster} from elsewhere:\n\n    pontoon login {url} --fingerprint {fingerprint}\n    \
         admin token: {token}\n\nTo add a machine, run `pontoon machine add` or `pontoon machine token`.\n{} Open the \
         ports {http}, {https} and {REST_PORT} in the provider's firewall and the machine's own: they cannot be tried from here.",
        machine.up_message(),
        about_base_domain(&base_domain, http)
    );
    if format != Format::Json {
        let about = block_on(async {
            let client = Client::new(&here)?;
            Ok(format!("\n{}\n\n{}", Layout::fetch(&client).await?.summary(), about_dashboard(&client, url).await?))
        });
        // The token must be printed in any case.
        text.push_str(&about.unwrap_or_else(|error| {
            format!("\n\nThere is no link to the dashboard ({error:#}); run `pontoon dashboard`.")
        }));
    }
    if options.advertise.is_none() && !is_public(own_address()) {
        output::note(&format!(
            "warning: this machine is known by its private address {}, which works only in its own network. If users reach it at \
             another, as at EC2, run `pontoon domain base` with a name that leads there, and use it for the login and the dashboard; \
             `pontoon setup --advertise` sets it from the start",
            own_address()
        ));
    }
    Ok(output::print(format, &report, |_| text)?)
}

/// Once all roles are up, returns the login, the base domain, and the context that works on this machine.
fn create(
    args: &SetupArgs,
    facts: &Facts,
    machine: &Machine,
    progress: &Progress,
) -> anyhow::Result<(Login, String, Context)> {
    let folder = roles::folder(MachineRole::Controller)?;
    progress.now("starting the controller");
    let first_token = match facts.has(Flag::Founding) {
        true => None,
        false => Some(init::found(&init_args(args, machine)?, &folder)?.token),
    };
    let founding = Config::load(&folder.join("config.toml"))?.founding;
    let cluster = founding.context("this controller has not created its cluster")?.cluster;
    start(args, machine, &cluster, first_token, progress)
}

/// Like [`create`], for a controller whose folder is ready.
pub(super) fn start(
    args: &SetupArgs,
    machine: &Machine,
    cluster: &str,
    first_token: Option<String>,
    progress: &Progress,
) -> anyhow::Result<(Login, String, Context)> {
    let (options, folder) = (&args.machine, roles::folder(MachineRole::Controller)?);
    let config = Config::load(&folder.join("config.toml"))?;
    roles::start(MachineRole::Controller, false, options.timeout)?;
    let login = log_in(args, &config, cluster, first_token, progress)?;

    // Behind NAT, a machine may not reach its own public address.
    let advertised = config.rest_advertised.unwrap_or(config.rest).ip();
    let own_ip = if UdpSocket::bind((advertised, 0)).is_ok() { advertised } else { own_address() };
    let context = Context { url: vec![url(&config, own_ip)], ..login.context() };
    if !args.no_login {
        save_context(&login.cluster, context.clone())?;
    }
    // One for each runtime, which owns its connections.
    let client = || Client::new(&context).map(Client::without_retries);
    let controller = SocketAddr::new(own_ip, config.grpc.port());
    let mut others = machine.clone();
    others.roles.remove(&MachineRole::Controller);
    if !others.roles.is_empty() {
        let client = client()?;
        // Fails until the new controller has committed its token and its authority.
        let create = async || SetupToken::create(&client, Vec::new(), &machine.site, &others.roles, TOKEN_LIFE).await;
        let token = block_on(ready::until(options.timeout, progress, create))?;
        roles::join_and_start(&others, &token, controller, options, progress)?;
    }
    let client = client()?;
    block_on(async {
        ready::wait(&client, machine, false, options.timeout, progress).await?;
        Ok((login, client.send(call::show_status()).await?.base_domain, context))
    })
}

fn init_args(args: &SetupArgs, machine: &Machine) -> anyhow::Result<InitArgs> {
    let ip = advertised_ip(args.machine.advertise.as_ref(), own_address())?;
    Ok(InitArgs {
        name: Some(machine.name.to_string()),
        site: machine.site.clone(),
        cluster: None,
        base_domain: args.machine.base_domain.clone().unwrap_or_else(|| wildcard_domain(ip)),
        data_dir: None,
        listen: ListenArgs::new(args.machine.advertise.clone()),
    })
}

/// With the cluster's first token; in a later run with the saved one, or else with a new one.
fn log_in(
    args: &SetupArgs,
    config: &Config,
    cluster: &str,
    first_token: Option<String>,
    progress: &Progress,
) -> anyhow::Result<Login> {
    let saved = || Some(Contexts::load(&Contexts::default_path().ok()?).ok()?.find(cluster)?.token.clone());
    let token = match first_token.or_else(saved) {
        Some(token) => token,
        None => {
            let token = new_api_token();
            let create = async || Ok(create_admin_token(config, &token).await?);
            block_on(ready::until(args.machine.timeout, progress, create))?;
            token
        }
    };
    let url = url(config, config.rest_advertised.unwrap_or(config.rest).ip());
    Ok(Login { cluster: cluster.to_owned(), url, ca: read_ca(&config.tls_dir.join("ca.pem"))?, token })
}

fn url(config: &Config, ip: IpAddr) -> String {
    let scheme = if config.rest_tls.is_some() { "https" } else { "http" };
    format!("{scheme}://{}", SocketAddr::new(ip, config.rest.port()))
}
