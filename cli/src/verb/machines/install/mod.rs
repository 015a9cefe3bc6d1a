//! From empty machines to a cluster: `pontoon setup` on a machine, and `pontoon machine`, which runs it over SSH.
//!
//! Every step looks at what the machine has already, so the same command continues after an interruption.

mod add;
mod costs;
#[cfg(feature = "server")]
mod itself;
mod layout;
mod package;
mod ports;
mod preflight;
mod ready;
mod remote;
mod remove;
pub(super) mod rescue;
mod safety;
#[cfg(feature = "server")]
pub(super) mod setup;
mod token;

use std::collections::BTreeSet;
#[cfg(feature = "server")]
use std::net::IpAddr;
use std::time::Duration;

use anyhow::bail;
use clap::{Args, Subcommand};
use pontoon_kit::IpOrName;
use pontoon_model::WILDCARD_DNS;
use pontoon_model::{HostName, MachineRole, SiteName};
use serde::{Deserialize, Serialize};

use crate::args::{GlobalArgs, parse_advertised, parse_base_domain, parse_duration};
use crate::client::Client;
use crate::context::{Context, Contexts};
use crate::error::Usage;
use crate::session::Session;
use crate::verb::observability::dashboard;
use ports::WebPorts;

/// Installs Pontoon or Docker; releases have the same file.
const INSTALL: &str = include_str!("../../../../../packaging/install.sh");
/// The site of machines that were given none.
const DEFAULT_SITE: &str = "main";
const CONTINUES: &str = "the same command continues where it has stopped";
const ALL_ROLES: [MachineRole; 3] = [MachineRole::Controller, MachineRole::Agent, MachineRole::Balancer];

/// In the order in which they start.
type Roles = BTreeSet<MachineRole>;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Install Pontoon on a machine over SSH and add it to the cluster; the first one creates the cluster
    Add(Box<add::AddCommand>),
    /// Drain a machine, remove all its roles from the cluster, and uninstall Pontoon from it
    Remove(remove::RemoveArgs),
    /// Create a token for `pontoon setup --join`, for a machine that you do not reach over SSH
    Token(token::TokenArgs),
}

pub fn run(verb: Verb, global: &GlobalArgs) -> anyhow::Result<()> {
    match verb {
        Verb::Add(args) => add::run(&args, global),
        Verb::Remove(args) => Session::run(global, async |session| remove::run(session, &args, global).await),
        Verb::Token(args) => Session::run(global, async |session| token::run(session, &args).await),
    }
}

/// The options that `setup` and `machine add` share.
#[derive(Debug, Args)]
struct MachineArgs {
    /// Site of the machine; a site is a failure domain, such as a data centre [default: main]
    #[arg(long)]
    site: Option<SiteName>,
    /// Name of the machine in the cluster [default: its host name]
    #[arg(long)]
    name: Option<HostName>,
    /// IP address or host name at which other machines and users reach the machine [default: detected]
    #[arg(long, value_name = "HOST", value_parser = parse_advertised)]
    advertise: Option<IpOrName>,
    /// Roles of the machine, separated by commas: controller, agent, balancer [default: those that the cluster needs]
    #[arg(long, value_name = "ROLES", value_delimiter = ',')]
    roles: Vec<MachineRole>,
    /// Base domain of a new cluster: each app is served at APP.DOMAIN [default: this machine's address at sslip.io]
    #[arg(long, value_name = "DOMAIN", value_parser = parse_base_domain)]
    base_domain: Option<String>,
    #[command(flatten)]
    ports: WebPorts,
    /// Timeout for each step
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    timeout: Duration,
}

impl MachineArgs {
    /// With the roles that the cluster needs.
    fn of(machine: &Machine, timeout: Duration) -> Self {
        let (site, name) = (Some(machine.site.clone()), Some(machine.name.clone()));
        Self { site, name, advertise: None, roles: Vec::new(), base_domain: None, ports: WebPorts::default(), timeout }
    }

    fn roles(&self) -> Option<Roles> {
        (!self.roles.is_empty()).then(|| self.roles.iter().copied().collect())
    }

    fn roles_of_first(&self) -> Result<Roles, Usage> {
        let roles = self.roles().unwrap_or_else(|| ALL_ROLES.into());
        match roles.contains(&MachineRole::Controller) {
            true => Ok(roles),
            false => Err(Usage("the first machine of a cluster must be a controller: add that to --roles".into())),
        }
    }

    /// The command that has created a cluster can be repeated, but does not change the base domain.
    fn check_base_domain(&self, actual: &str) -> anyhow::Result<()> {
        match &self.base_domain {
            Some(given) if given != actual => bail!(
                "the cluster has the base domain {actual} already: leave out --base-domain, or change it with `pontoon domain \
                 base {given}`"
            ),
            _ => Ok(()),
        }
    }
}

/// A machine with all its roles.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Machine {
    name: HostName,
    site: SiteName,
    roles: Roles,
}

impl Machine {
    fn has(&self, role: MachineRole) -> bool {
        self.roles.contains(&role)
    }

    fn unfinished_message(&self) -> String {
        format!("{} is only partly set up: {CONTINUES}", self.name)
    }

    fn up_message(&self) -> String {
        format!("{} is up in site {}: {}", self.name, self.site, listed(&self.roles, ", "))
    }
}

fn listed(roles: &Roles, separator: &str) -> String {
    roles.iter().map(|role| role.label()).collect::<Vec<_>>().join(separator)
}

fn default_site() -> SiteName {
    DEFAULT_SITE.parse().expect("the default site has a valid name")
}

/// How to use a new cluster: a part of the output of `setup`, which `machine add` reads.
#[derive(Clone, Serialize, Deserialize)]
struct Login {
    cluster: String,
    url: String,
    /// PEM.
    ca: String,
    /// With the scope `admin`.
    token: String,
}

impl Login {
    fn context(&self) -> Context {
        Context { url: vec![self.url.clone()], token: self.token.clone(), ca: Some(self.ca.clone()), known: Vec::new() }
    }
}

/// Saves a context as the current one, and keeps another one of that name.
fn save_context(name: &str, context: Context) -> anyhow::Result<()> {
    let path = Contexts::default_path()?;
    let mut contexts = Contexts::load(&path)?;
    contexts.put_and_rename_old(name, context);
    Ok(contexts.save(&path)?)
}

/// The base domain that leads to `ip` without any DNS record.
#[cfg(feature = "server")]
fn wildcard_domain(ip: IpAddr) -> String {
    let label = match ip.to_canonical() {
        ip if ip.is_loopback() => return "localhost".to_owned(),
        IpAddr::V4(ip) => ip.to_string().replace('.', "-"),
        // Not the short form: a label cannot end with `-`.
        IpAddr::V6(ip) => ip.segments().map(|segment| format!("{segment:x}")).join("-"),
    };
    format!("{label}.{WILDCARD_DNS}")
}

/// Where apps are served, and what the user must know about it.
fn about_base_domain(domain: &str, http_port: u16) -> String {
    let advice = match domain.ends_with(WILDCARD_DNS) {
        true => format!(
            "The public service {WILDCARD_DNS} points these names to one machine, so they fail with its site. Its users share one \
             quota of certificates, which sometimes runs out. For names of your own, run `pontoon domain base DOMAIN`."
        ),
        false => {
            format!("Point *.{domain} to the addresses in `pontoon balancer list`, except those that only dial out.")
        }
    };
    let port = if http_port == 80 { String::new() } else { format!(":{http_port}") };
    format!("Apps are served at http://APP.{domain}{port}/. {advice}")
}

/// A link that signs a browser in at the controller with this `url`.
async fn about_dashboard(client: &Client, url: &str) -> anyhow::Result<String> {
    let link = dashboard::link(url, &dashboard::link_token(client).await?);
    Ok(format!(
        "Open the dashboard; this link works once, and your browser warns of the cluster's own certificate authority:\n\n    {link}\n\n\
         `pontoon dashboard` prints another that needs no such exception."
    ))
}

#[cfg(all(test, feature = "server"))]
mod tests {
    use super::*;

    #[test]
    fn every_address_has_a_valid_wildcard_domain() {
        for (ip, domain) in [
            ("203.0.113.5", "203-0-113-5.sslip.io"),
            ("::ffff:203.0.113.5", "203-0-113-5.sslip.io"),
            ("2001:db8::", "2001-db8-0-0-0-0-0-0.sslip.io"),
            ("127.0.0.1", "localhost"),
        ] {
            assert_eq!(parse_base_domain(&wildcard_domain(ip.parse().unwrap())).as_deref(), Ok(domain));
        }
    }
}
