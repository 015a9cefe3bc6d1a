//! The steps of `machine add` and `machine remove` that run on the machine.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::Context as _;
use pontoon_api::call;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::package::Package;
use super::preflight::{Facts, Flag, INSPECT};
use super::{CONTINUES, INSTALL, Machine, listed};
use crate::client::Client;
use crate::progress::Progress;
use crate::verb::machines::ssh::{self, Destination, Input, Route, Ssh};

const SCRIPT: &str = include_str!("machine.sh");

/// A machine that was inspected over SSH.
pub(super) struct Remote {
    route: Route,
    pub(super) address: Destination,
    pub(super) facts: Facts,
    pub(super) wants_security_updates: bool,
    /// Of each step.
    timeout: Duration,
}

impl Remote {
    /// Also tries whether the machine reaches one of `controllers`.
    pub(super) async fn inspect(
        ssh: &Ssh,
        address: &Destination,
        controllers: &[String],
        timeout: Duration,
    ) -> anyhow::Result<Self> {
        let route = ssh.route(address).await?;
        let script = ssh::as_root(INSPECT, &controllers.iter().map(String::as_str).collect::<Vec<_>>());
        let facts =
            Facts::new(&address.to_string(), route.ssh.feed_script(address, &script, Input::None, timeout).await?);
        Ok(Self { route, address: address.clone(), facts, wants_security_updates: true, timeout })
    }

    /// Refuses a machine that belongs to another cluster than `client`'s.
    pub(super) async fn check_cluster(&self, client: &Client) -> anyhow::Result<()> {
        let authorities = client.send(call::show_ca()).await?.authorities;
        self.facts.check_cluster(&authorities.iter().map(|authority| authority.fingerprint).collect::<Vec<_>>())
    }

    /// The address that SSH has dialled, unless that is a proxy or a tunnel. IPv4 if there is a choice.
    pub(super) async fn dialled_ip(&self) -> Option<IpAddr> {
        let found = timeout(ssh::PATIENCE, lookup_host((self.route.host.as_deref()?, 0))).await.ok()?.ok()?;
        found.map(|address| address.ip()).filter(|ip| !ip.is_loopback()).min_by_key(IpAddr::is_ipv6)
    }

    async fn script(&self, script: &str, arguments: &[&str], input: Input<'_>) -> anyhow::Result<String> {
        self.route.ssh.feed_script(&self.address, &ssh::as_root(script, arguments), input, self.timeout).await
    }

    /// Runs a step of `machine.sh`, and returns what it prints.
    pub(super) async fn step(&self, arguments: &[&str], input: Input<'_>) -> anyhow::Result<String> {
        self.script(SCRIPT, arguments, input).await
    }

    /// Installs Pontoon, and Docker if an agent needs it.
    pub(super) async fn install(
        &self,
        package: Option<&Package>,
        machine: &Machine,
        progress: &Progress,
    ) -> anyhow::Result<()> {
        let name = &machine.name;
        if let Some(package) = package {
            progress.now(&format!("installing Pontoon for {} on {name}", self.facts.architecture()));
            let installed = match package {
                Package::File(path) => self.script(INSTALL, &["-"], Input::File(path)).await,
                #[cfg(feature = "server")]
                Package::Itself => self.script(INSTALL, &["-"], Input::File(super::itself::archive()?.path())).await,
                Package::Release { url, sha256, key } => {
                    let sha256 = sha256.map(|sha256| sha256.to_string()).unwrap_or_default();
                    let key = pontoon_kit::shell::line(&[key.clone().unwrap_or_default()]);
                    let version = env!("CARGO_PKG_VERSION");
                    let script = format!("PONTOON_RELEASE_KEY={key}\nPONTOON_RELEASE_VERSION={version}\n{INSTALL}");
                    self.script(&script, &[url, &sha256], Input::None).await
                }
            };
            installed.with_context(|| format!("cannot install Pontoon on {name}, so it got no role: {CONTINUES}"))?;
        }
        if self.facts.needs_docker(&machine.roles) {
            progress.now(&format!("installing Docker on {name}"));
            let installed = self.script(INSTALL, &["--docker"], Input::None).await;
            installed
                .with_context(|| format!("{name} has Pontoon, but no Docker, so it got no new role: {CONTINUES}"))?;
        }
        // Only once, so that an admin may remove them again.
        if self.wants_security_updates && !self.facts.has(Flag::Key) {
            progress.now(&format!("turning on security updates on {name}"));
            progress.step(&match self.script(INSTALL, &["--updates"], Input::None).await {
                Ok(said) => format!("{name}: {}", said.lines().last().unwrap_or_default()),
                Err(error) => {
                    format!("warning: {name} gets no automatic security updates; set them up there: {error:#}")
                }
            });
        }
        if !machine.roles.is_empty() {
            progress.now(&format!("starting {} on {name}", listed(&machine.roles, ", ")));
        }
        Ok(())
    }

    pub(super) fn is_learner(&self) -> bool {
        self.facts.has(Flag::Learner)
    }
}
