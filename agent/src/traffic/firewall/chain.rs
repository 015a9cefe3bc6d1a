//! The agent's iptables chain. It is in the table `mangle`, which is evaluated before Docker rewrites the destination,
//! so its rules can match the published ports, however Docker forwards them. Docker's chain `DOCKER-USER` would not do:
//! it comes later, misses connections to the userland proxy, and does not exist with the nftables backend.

use std::fmt::Write;
use std::net::IpAddr;
use std::process::Stdio;

use pontoon_kit::Network;
use pontoon_model::Digest;

use crate::config::{Config, PortRange};
use crate::host::iptables::restore;
use crate::host::iptables::{LOCK_WAIT, check_output, command, with_timeout};

/// Drops new connections to the servos of one agent, except from the admitted networks and from this machine.
pub(super) struct Chain {
    name: String,
    listen_ip: IpAddr,
    ports: PortRange,
}

impl Chain {
    pub(super) fn new(config: &Config) -> Self {
        // A hash, as several agents may run on one machine, and a chain's name can have at most 28 characters.
        let agent = Digest::of(format!("{}/{}", config.cluster, config.name).as_bytes());
        let name = format!("PONTOON-{}", agent.short());
        Self { name, listen_ip: config.listen_ip.to_canonical(), ports: config.ports.clone() }
    }

    fn program(&self) -> &'static str {
        if self.listen_ip.is_ipv6() { "ip6tables" } else { "iptables" }
    }

    /// The rule that sends the first packet of each TCP connection through the chain.
    fn jump(&self) -> String {
        format!("PREROUTING -p tcp --syn -j {}", self.name)
    }

    /// Whether the chain exists and is in use. The error says why iptables does not work here.
    pub(super) async fn is_in_place(&self) -> Result<bool, String> {
        let rules = self.list().await?;
        let drops = format!("-A {} -j DROP", self.name);
        Ok(self.has_jump(&rules) && rules.lines().any(|rule| rule == drops))
    }

    /// Replaces all rules in one step, to admit only these networks.
    pub(super) async fn admit(&self, sources: impl Iterator<Item = Network>) -> Result<(), String> {
        let jumps = self.has_jump(&self.list().await?);
        self.restore(&self.rules(sources, jumps)).await
    }

    /// Removes the chain, if it is there.
    pub(super) async fn remove(&self) -> Result<(), String> {
        let remove_jump =
            if self.has_jump(&self.list().await?) { format!("-D {}\n", self.jump()) } else { String::new() };
        let name = &self.name;
        self.restore(&format!("*mangle\n:{name} - [0:0]\n{remove_jump}-F {name}\n-X {name}\nCOMMIT\n")).await
    }

    fn has_jump(&self, rules: &str) -> bool {
        let target = format!("-j {}", self.name);
        rules.lines().any(|rule| rule.ends_with(&target))
    }

    pub(super) fn rules(&self, sources: impl Iterator<Item = Network>, jumps: bool) -> String {
        let Self { name, listen_ip, ports } = self;
        let (first, last) = (ports.0.start(), ports.0.end());
        let mut text = format!(
            "*mangle\n:{name} - [0:0]\n-F {name}\n-A {name} ! -d {} -j RETURN\n-A {name} -p tcp ! --dport {first}:{last} -j RETURN\n\
             -A {name} -i lo -j RETURN\n",
            Network::from(*listen_ip)
        );
        for source in sources.filter(|source| source.is_ipv6() == listen_ip.is_ipv6()) {
            writeln!(text, "-A {name} -s {source} -j RETURN").expect("writing to a string cannot fail");
        }
        writeln!(text, "-A {name} -j DROP").expect("writing to a string cannot fail");
        if !jumps {
            // At the beginning, as other rules there may accept all packets.
            writeln!(text, "-I {}", self.jump()).expect("writing to a string cannot fail");
        }
        text + "COMMIT\n"
    }

    /// The rules of the table, in the syntax of iptables.
    async fn list(&self) -> Result<String, String> {
        let program = self.program();
        let mut command = command(program);
        command.args(["--wait", LOCK_WAIT, "-t", "mangle", "-S"]).stdin(Stdio::null());
        let output = with_timeout(command.output()).await;
        check_output(program, output)
    }

    async fn restore(&self, rules: &str) -> Result<(), String> {
        restore(&format!("{}-restore", self.program()), rules).await
    }
}
