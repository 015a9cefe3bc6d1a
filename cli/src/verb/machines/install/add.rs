//! `pontoon machine add`: checks a machine over SSH, installs Pontoon and Docker, and runs `pontoon setup` there.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use pontoon_api::call;
use pontoon_api::observability::outages::Gap;
use pontoon_api::states::GapKind;
use pontoon_kit::IpOrName;
use pontoon_kit::network::is_public;
use pontoon_model::MachineRole;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::layout::Layout;
use super::package::PackageArgs;
use super::ports::{self, WebPorts};
use super::preflight::{Facts, Flag};
use super::remote::Remote;
use super::safety::{Safety, SafetyArgs};
use super::token::{SetupToken, TOKEN_LIFE, contacts};
use super::{
    CONTINUES, Login, Machine, MachineArgs, Roles, about_base_domain, about_dashboard, costs, listed, ready,
    save_context,
};
use crate::args::{Format, GlobalArgs};
use crate::client::{Client, REST_PORT};
use crate::context::{self, Context, ContextError};
use crate::error::Usage;
use crate::progress::Progress;
use crate::runtime::block_on;
use crate::session::Session;
use crate::verb::machines::ssh::{ADDRESS_LABEL, Destination, Input, Ssh};
use crate::{labels, output, wait};

#[derive(Debug, Args)]
pub struct AddArgs {
    /// SSH address of root, or of a user who may run sudo; names from ~/.ssh/config work too
    #[arg(value_name = "[USER@]HOST[:PORT]")]
    pub(super) address: Destination,
    #[command(flatten)]
    pub(super) package: PackageArgs,
    #[command(flatten)]
    pub(super) machine: MachineArgs,
    /// Create a new cluster even though you are logged in to one; --context names the login
    #[arg(long)]
    pub(super) new_cluster: bool,
    /// Do not turn on the distribution's automatic security updates
    #[arg(long)]
    pub(super) no_security_updates: bool,
    #[command(flatten)]
    pub(super) ssh: Ssh,
}

#[derive(Debug, Args)]
pub struct AddCommand {
    #[command(flatten)]
    add: AddArgs,
    #[command(flatten)]
    safety: SafetyArgs,
}

pub(super) fn run(AddCommand { add: args, safety }: &AddCommand, global: &GlobalArgs) -> anyhow::Result<()> {
    let (context, safety) = (global.context.as_deref(), safety.checked()?);
    if args.new_cluster || matches!(Context::choose(context), Err(ContextError::Missing { .. })) {
        context.map(context::check_name).transpose().map_err(|error| Usage(error.to_string()))?;
        return block_on(wait::unless_interrupted(create_cluster(args, &safety, context, global.output), CONTINUES));
    }
    Session::run(global, async |session| {
        wait::unless_interrupted(join_cluster(session, args, &safety), CONTINUES).await
    })
}

async fn create_cluster(
    args: &AddArgs,
    safety: &Safety,
    context_name: Option<&str>,
    format: Format,
) -> anyhow::Result<()> {
    let options = &args.machine;
    let roles = options.roles_of_first()?;
    // Before there is a token to lose.
    context::Contexts::load(&context::Contexts::default_path()?)?;
    let mut remote = Remote::inspect(&args.ssh, &args.address, &[], options.timeout).await?;
    remote.wants_security_updates = !args.no_security_updates;
    let facts = &remote.facts;
    facts.check_system()?;
    let mut machine = facts.machine(options.name.as_ref(), options.site.as_ref())?;
    ensure!(
        machine.roles.is_empty() || (facts.has(Flag::Founding) && facts.has(Flag::AwaitsLogin)),
        "{0} already belongs to a cluster, as {1}: log in to that cluster with `pontoon login`, and use it, or free the machine \
         with `pontoon machine remove {1}`",
        args.address,
        machine.name
    );
    machine.roles.extend(roles);
    facts.check_new_roles(&machine.roles, options.ports)?;
    let package = args.package.choose(&args.address.to_string(), facts, None)?;

    let progress = Progress::start();
    let advertise = options.advertise.clone().or(remote.dialled_ip().await.map(IpOrName::Ip));
    remote.install(package.as_ref(), &machine, &progress).await?;
    let created = async {
        let mut arguments = setup_options(&machine, advertise, options.timeout);
        arguments.extend(options.base_domain.iter().map(|domain| format!("--base-domain={domain}")));
        arguments.extend(options.ports.options());
        let Created { login } = read_report(&setup(&remote, "found", &arguments, Input::None).await?)?;
        let name = context_name.unwrap_or(&login.cluster);
        save_context(name, login.context())?;
        remote.step(&["logged-in"], Input::None).await?;
        progress.step(&format!("created cluster {}, and logged in as context {name}", login.cluster));
        Ok::<_, anyhow::Error>(login)
    };
    let login = created.await.with_context(|| machine.unfinished_message())?;
    let client = Client::new(&login.context())?;
    let status = client.send(call::show_status()).await.with_context(|| {
        format!(
            "the cluster runs, but cannot be reached from here: open port {REST_PORT} of {}, then repeat this command{}",
            machine.name,
            if args.new_cluster { " without --new-cluster" } else { "" }
        )
    })?;
    store_address(&client, &machine, &args.address).await?;
    drop(progress);
    let session = Session::with_client(client, format);
    safety.set_up(&session).await?;
    safety.ask_for_the_rest(&session).await?;
    let client = session.client;
    let dashboard = match format {
        Format::Json => None,
        _ => Some(about_dashboard(&client, &login.url).await?),
    };
    report(&client, &machine, options.ports.or(facts.web_ports()), &status.base_domain, dashboard, format).await
}

#[derive(Deserialize)]
pub(super) struct Created {
    pub(super) login: Login,
}

/// From the output of `pontoon setup`, which may follow that of a shell's profile.
pub(super) fn read_report<T: DeserializeOwned>(said: &str) -> anyhow::Result<T> {
    let json = said.rfind("\n{").map_or(said, |at| &said[at..]);
    serde_json::from_str(json).context("cannot read the output of `pontoon setup`")
}

async fn join_cluster(session: &Session, args: &AddArgs, safety: &Safety) -> anyhow::Result<()> {
    let (client, options) = (&session.client, &args.machine);
    let base_domain = client.send(call::show_status()).await?.base_domain;
    options.check_base_domain(&base_domain)?;
    let (machine, ports) = join(client, args, &args.address, Some(options)).await?;
    if options.roles.is_empty()
        && machine.has(MachineRole::Controller)
        && let Some(fifth) = Layout::fetch(client).await?.fifth()
    {
        output::note(&format!("the cluster now has five sites, so {fifth} gets a controller too"));
        let (fifth, _) = join(client, args, fifth, None).await.context("the cluster is left with four controllers")?;
        output::note(&fifth.up_message());
    }
    safety.set_up(session).await?;
    // The command that has created the cluster is being repeated.
    if client.send(call::list_hosts()).await?.len() == 1 {
        safety.ask_for_the_rest(session).await?;
    }
    report(client, &machine, ports, &base_domain, None, session.format).await
}

/// Gives a machine the roles that it lacks. `options` are absent for a machine that the user has not named. Also
/// returns the ports of its balancer.
pub(super) async fn join(
    client: &Client,
    args: &AddArgs,
    address: &Destination,
    options: Option<&MachineArgs>,
) -> anyhow::Result<(Machine, WebPorts)> {
    let timeout = args.machine.timeout;
    let grpc: Vec<String> = contacts(client).await?.into_iter().map(|one| one.grpc).collect();
    let mut remote = Remote::inspect(&args.ssh, address, &grpc, timeout).await?;
    remote.wants_security_updates = !args.no_security_updates;
    let facts = &remote.facts;
    facts.check_system()?;
    remote.check_cluster(client).await?;
    let mut machine = options.map_or_else(
        || facts.machine(None, None),
        |options| facts.machine(options.name.as_ref(), options.site.as_ref()),
    )?;
    let known = check_membership(client, &machine, facts, address).await?;
    ensure!(
        !facts.has(Flag::NoRoute) || machine.has(MachineRole::Controller),
        "{address} reaches no controller at {}: open that port in their firewalls, or forward it in their router",
        grpc.join(" or ")
    );
    let roles: Roles = match options.and_then(MachineArgs::roles) {
        Some(roles) => roles,
        None => Layout::fetch(client).await?.roles(&machine.site),
    };
    machine.roles.extend(roles);
    let ports = options.map(|options| options.ports).unwrap_or_default();
    facts.check_new_roles(&machine.roles, ports)?;
    let package = args.package.choose(&address.to_string(), facts, Some(&client.send(call::check_upgrade()).await?))?;

    // A cloud machine often has only a private address of its own. In a private network, that is the right one.
    let is_private = |grpc: &String| grpc.parse::<SocketAddr>().is_ok_and(|address| !is_public(address.ip()));
    let public = remote.dialled_ip().await.filter(|ip| is_public(*ip) && !grpc.iter().all(is_private));
    let mut arguments = setup_options(
        &machine,
        options.and_then(|options| options.advertise.clone()).or(public.map(IpOrName::Ip)),
        timeout,
    );
    arguments.extend(ports.options());
    if known.is_empty() && machine.has(MachineRole::Agent) {
        costs::announce(client, &machine.site, facts.round_trip_ms()).await?;
    }
    let progress = Progress::start();
    remote.install(package.as_ref(), &machine, &progress).await?;
    let joined = async {
        let token = SetupToken::create(client, grpc, &machine.site, &machine.roles, TOKEN_LIFE).await?;
        setup(&remote, "join", &arguments, Input::Text(&token.to_string())).await?;
        ready::wait(client, &machine, remote.is_learner(), timeout, &progress).await?;
        if machine.has(MachineRole::Agent) && !known.contains(&MachineRole::Agent) {
            // The cluster remembers the drain of a removed host with this name.
            client.send(call::undrain_host(&machine.name)).await?;
        }
        ready::warn_if_drained(client, &machine, &progress).await?;
        store_address(client, &machine, address).await
    };
    joined.await.with_context(|| {
        format!(
            "{}, and `pontoon machine remove {} --address {address}` undoes it",
            machine.unfinished_message(),
            machine.name
        )
    })?;
    Ok((machine, ports.or(facts.web_ports())))
}

/// Refuses a name that another machine has, and a controller that the cluster has removed. Returns the
/// roles that the cluster knows by this name.
async fn check_membership(
    client: &Client,
    machine: &Machine,
    facts: &Facts,
    address: &Destination,
) -> anyhow::Result<Roles> {
    let (name, all) = (&machine.name, client.send(call::list_machines()).await?);
    let roles: Roles = all.iter().filter(|one| one.name == name.as_str()).map(|one| one.role).collect();
    if !roles.is_empty() && !facts.has(Flag::Key) {
        bail!(
            "the cluster already has a machine named {name}: choose another name for {address} with --name, or run `pontoon \
             machine remove {name} --no-ssh` if that one is gone or was reinstalled"
        );
    }
    if machine.has(MachineRole::Controller) && !roles.contains(&MachineRole::Controller) {
        bail!(
            "{address} still has the data of controller {name}, which was removed from the cluster: run `pontoon machine remove \
             {name} --address {address}` first"
        );
    }
    Ok(roles)
}

pub(super) fn setup_options(machine: &Machine, advertise: Option<IpOrName>, timeout: Duration) -> Vec<String> {
    let Machine { name, site, roles } = machine;
    let always = [
        format!("--name={name}"),
        format!("--site={site}"),
        format!("--roles={}", listed(roles, ",")),
        // Less than SSH waits, so that the error of `setup` arrives.
        format!("--timeout={}s", (timeout * 9 / 10).as_secs()),
    ];
    always.into_iter().chain(advertise.map(|host| format!("--advertise={host}"))).collect()
}

pub(super) async fn setup(remote: &Remote, step: &str, options: &[String], input: Input<'_>) -> anyhow::Result<String> {
    remote.step(&std::iter::once(step).chain(options.iter().map(String::as_str)).collect::<Vec<_>>(), input).await
}

/// For `upgrade`, `host reboot` and `machine remove`. Only hosts have labels.
pub(super) async fn store_address(client: &Client, machine: &Machine, address: &Destination) -> anyhow::Result<()> {
    if machine.has(MachineRole::Agent) {
        let change = labels::change(vec![labels::Change::Set(ADDRESS_LABEL.to_owned(), address.to_string())])?;
        client.send(call::label_host(&machine.name, &change)).await?;
    }
    Ok(())
}

/// A warning if users cannot reach the machine's balancer. One that dials out is behind NAT on purpose.
async fn try_ports(client: &Client, machine: &Machine, ports: &[u16]) -> anyhow::Result<Option<String>> {
    let balancers = client.send(call::list_balancers()).await?;
    let own = balancers.iter().find(|one| one.name.as_str() == machine.name.as_str() && !one.dials_out());
    let Some(listen) = own.and_then(|own| own.listen.parse::<SocketAddr>().ok()) else { return Ok(None) };
    Ok(ports::unreachable(&Vec::from_iter(ports.iter().map(|port| SocketAddr::new(listen.ip(), *port)))).await)
}

async fn report(
    client: &Client,
    machine: &Machine,
    ports: WebPorts,
    base_domain: &str,
    dashboard: Option<String>,
    format: Format,
) -> anyhow::Result<()> {
    let [http, https, _] = ports.all();
    let mut text = format!(
        "{}\n\n{}\n{}",
        machine.up_message(),
        Layout::fetch(client).await?.summary(),
        about_base_domain(base_domain, http)
    );
    text.extend(names_of_one_site(client).await);
    if matches!(client.send(call::show_dashboard()).await, Ok(None)) {
        text.push_str(&format!(
            "\nFor a dashboard at https://pontoon.{base_domain}, with accounts for your team, run \
             `pontoon acme set --agree-tos` and `pontoon dashboard on`."
        ));
    }
    text.extend(dashboard.map(|dashboard| format!("\n\n{dashboard}")));
    let warning = try_ports(client, machine, &[http, https]).await?;
    output::print(format, machine, |_| text)?;
    warning.iter().for_each(|warning| output::note(warning));
    Ok(())
}

/// A line for each, with the DNS records that it lacks.
async fn names_of_one_site(client: &Client) -> Vec<String> {
    let outages = match client.send(call::show_outages()).await {
        Ok(found) => found.outages,
        Err(error) => {
            return vec![format!("\nThe host names were not checked: {error}. Run `pontoon status --sites`.")];
        }
    };
    let gaps = outages.iter().filter(|outage| outage.host.is_none()).flat_map(|outage| &outage.gaps);
    let line =
        |gap: &Gap| Some(format!("\nVisitors of {} depend on one site: {}.", gap.subject, gap.next_step.as_ref()?));
    gaps.filter(|gap| gap.kind == GapKind::Domain).filter_map(line).collect()
}
