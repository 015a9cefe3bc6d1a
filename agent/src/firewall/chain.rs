//! The agent's iptables chain. It is in the table `mangle`, which is evaluated before Docker rewrites the destination,
//! so its rules can match the published ports, however Docker forwards them. Docker's chain `DOCKER-USER` would not do:
//! it comes later, misses connections to the userland proxy, and does not exist with the nftables backend.

use std::fmt::Write;
use std::io;
use std::net::IpAddr;
use std::process::{Output, Stdio};
use std::time::Duration;

use pontoon_kit::Network;
use pontoon_model::Digest;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::config::{Config, PortRange};

/// How long iptables waits for the lock that other programs may hold: seconds, for its option `--wait`.
const LOCK_WAIT: &str = "5";
/// Timeout of a whole iptables command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);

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

/// Applies `rules` and leaves all others alone.
pub(super) async fn restore(program: &str, rules: &str) -> Result<(), String> {
    let mut command = command(program);
    command.args(["--noflush", "--wait", LOCK_WAIT]).stdin(Stdio::piped());
    let output = with_timeout(async {
        let mut child = command.spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(rules.as_bytes()).await?;
        }
        child.wait_with_output().await
    });
    check_output(program, output.await).map(drop)
}

pub(super) async fn iptables(arguments: &str) -> Result<String, String> {
    let mut command = command("iptables");
    command.args(["--wait", LOCK_WAIT]).args(arguments.split(' ')).stdin(Stdio::null());
    check_output("iptables", with_timeout(command.output()).await)
}

fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

async fn with_timeout(output: impl Future<Output = io::Result<Output>>) -> io::Result<Output> {
    tokio::time::timeout(COMMAND_TIMEOUT, output).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Returns what the program has printed, or why it failed and what to do.
fn check_output(program: &str, output: io::Result<Output>) -> Result<String, String> {
    match output {
        Ok(output) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        Ok(output) => {
            let text = String::from_utf8_lossy(&output.stderr);
            let first = text.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or("without a message");
            Err(format!(
                "{program} failed ({first}); the agent must run as root, and the kernel must have the table mangle"
            ))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(format!("{program} is not installed; install the package iptables"))
        }
        Err(error) => Err(format!("cannot run {program}: {error}")),
    }
}
