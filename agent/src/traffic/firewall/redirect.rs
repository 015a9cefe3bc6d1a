//! The iptables rules for internal names. They send connections to the agent's listener on the bridge, or straight to a linked servo
//! of this host.
//!
//! The rules stay while the agent is down, and Docker gives the address of a stopped container to the next one. So each rule that lets a
//! container in also names its network interface, whose name Docker chooses at random for each start.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;

use pontoon_model::Digest;

use crate::host::iptables::iptables;
use crate::host::iptables::restore;

/// Marks our rules in chains that are not ours. Released agents use it too, so each version removes the rules of the other.
const MARK: &str = "-m comment --comment pontoon-internal";
const NAT: Hook = Hook { table: "nat", chain: "PREROUTING", prefix: "PONTOON-NAT-" };
const INPUT: Hook = Hook { table: "filter", chain: "INPUT", prefix: "PONTOON-IN-" };
/// Comes before Docker's rules that drop traffic between containers. Its nftables backend has no such chain.
const FORWARD: Hook = Hook { table: "filter", chain: "DOCKER-USER", prefix: "PONTOON-FWD-" };

/// A chain that jumps to one of ours, whose name begins with `prefix`.
#[derive(Clone, Copy)]
struct Hook {
    table: &'static str,
    chain: &'static str,
    prefix: &'static str,
}

/// One run of a container on the bridge.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BridgePort {
    pub(crate) ip: IpAddr,
    pub(crate) interface: String,
}

/// Allows the connections that `client` has opened to a virtual `address` and that were sent to `server`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pair {
    pub(crate) client: BridgePort,
    pub(crate) address: Ipv4Addr,
    pub(crate) server: BridgePort,
}

/// Sends each new connection from `client` to `address` to one of `servers`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) client: BridgePort,
    pub(crate) address: Ipv4Addr,
    pub(crate) servers: Vec<BridgePort>,
    /// TCP ports that are left to the agent.
    pub(crate) except: Vec<u16>,
}

impl Route {
    pub(crate) fn pairs(&self) -> impl Iterator<Item = Pair> {
        let pair =
            |server: &BridgePort| Pair { client: self.client.clone(), address: self.address, server: server.clone() };
        self.servers.iter().map(pair)
    }
}

/// What the kernel forwards without the agent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Forwarding {
    pub(crate) routes: Vec<Route>,
    /// Those of `routes`, and those that may still have open connections.
    pub(crate) pairs: BTreeSet<Pair>,
    /// If set, other containers cannot reach the listener. A program that connects before its routes exist then sends its SYN again,
    /// instead of keeping a connection through the agent for its whole life.
    pub(crate) known: Option<Vec<IpAddr>>,
}

/// The rules of one agent.
pub(crate) struct Redirect {
    pub(crate) bridge: String,
    /// A pattern for the bridges of groups and projects.
    pub(crate) group_bridges: Option<String>,
    /// The virtual addresses.
    pub(crate) block: String,
    pub(crate) listener: SocketAddr,
}

impl Redirect {
    fn chain(&self, hook: Hook) -> String {
        format!("{}{}", hook.prefix, Digest::of(format!("{}/{}", self.bridge, self.block).as_bytes()).short())
    }

    /// Adds the jumps that all connections need, if they are missing.
    pub(crate) async fn hook(&self) -> Result<(), String> {
        let block = &self.block;
        for bridge in self.bridges() {
            self.jump(INPUT, &format!("-i {bridge} -p tcp -m conntrack --ctstate DNAT --ctorigdst {block}")).await?;
            self.jump(NAT, &format!("-d {block} -i {bridge} -p tcp")).await?;
        }
        Ok(())
    }

    /// Adds the jump that forwarding needs, or says why the kernel cannot forward.
    pub(crate) async fn hook_forwarding(&self) -> Result<(), String> {
        // Otherwise answers cross the bridge without getting their virtual address back.
        let switch = std::fs::read_to_string("/proc/sys/net/bridge/bridge-nf-call-iptables");
        if !switch.is_ok_and(|text| text.trim() == "1") {
            return Err("iptables does not see bridged traffic; load the kernel module br_netfilter, and set \
                        net.bridge.bridge-nf-call-iptables to 1"
                .into());
        }
        let block = &self.block;
        for bridge in self.bridges() {
            let matching = format!("-i {bridge} -o {bridge} -p tcp -m conntrack --ctstate DNAT --ctorigdst {block}");
            self.jump(FORWARD, &matching).await?;
        }
        Ok(())
    }

    fn bridges(&self) -> impl Iterator<Item = &String> {
        [&self.bridge].into_iter().chain(&self.group_bridges)
    }

    /// Whether a network interface is on one of our bridges. False once its container has stopped.
    pub(crate) fn has_port(&self, interface: &str) -> bool {
        let master = Path::new("/sys/class/net").join(interface).join("master").read_link().unwrap_or_default();
        let name = master.file_name().unwrap_or_default().to_string_lossy();
        self.bridges().any(|bridge| name.starts_with(bridge.trim_end_matches('+')))
    }

    /// `matching` must be written as iptables prints it.
    async fn jump(&self, hook: Hook, matching: &str) -> Result<(), String> {
        let (Hook { table, chain, .. }, ours) = (hook, self.chain(hook));
        let wanted = format!("{matching} {MARK} -j {ours}");
        let is_outdated =
            |rule: &str| rule != wanted && value(rule, "-i") == value(matching, "-i") && rule.contains(&self.block);
        if !remove_stale(hook, is_outdated).await?.contains(&wanted) {
            // Fails if it exists.
            let _ = iptables(&format!("-t {table} -N {ours}")).await;
            iptables(&format!("-t {table} -I {chain} {wanted}")).await?;
        }
        Ok(())
    }

    /// Replaces the rules in our chains. Each table changes in one step.
    pub(crate) async fn apply(&self, forwarding: &Forwarding) -> Result<(), String> {
        restore("iptables-restore", &self.rules(forwarding)).await
    }

    fn rules(&self, Forwarding { routes, pairs, known }: &Forwarding) -> String {
        let [nat, input, forward] = [NAT, INPUT, FORWARD].map(|hook| self.chain(hook));
        let mut lines = vec![format!("*filter\n:{input} - [0:0]\n:{forward} - [0:0]\n-F {input}\n-F {forward}")];
        // Host firewalls such as ufw drop input by default.
        match known {
            None => lines.push(format!("-A {input} -j ACCEPT")),
            Some(known) => {
                lines.push(format!("-A {input} -p tcp ! --syn -j ACCEPT"));
                lines.extend(known.iter().map(|ip| format!("-A {input} -s {ip} -j ACCEPT")));
                lines.push(format!("-A {input} -j DROP"));
            }
        }
        // Holds connections to a server that does not listen yet: the client never sees the refusal, and sends its SYN again.
        lines.push(format!(
            "-A {forward} -p tcp --tcp-flags RST RST -m conntrack ! --ctstatus ASSURED --ctdir REPLY -j DROP"
        ));
        for Pair { client, address, server } in pairs {
            for (from, to, direction) in [(client, server, "ORIGINAL"), (server, client, "REPLY")] {
                lines.push(format!(
                    "-A {forward} -s {} -d {} -m physdev --physdev-in {} --physdev-out {} --physdev-is-bridged -m conntrack --ctorigdst \
                     {address} --ctdir {direction} -j ACCEPT",
                    from.ip, to.ip, from.interface, to.interface
                ));
            }
        }
        // Docker would accept the packets of established connections.
        lines.push(format!("-A {forward} -j DROP\nCOMMIT\n*nat\n:{nat} - [0:0]\n-F {nat}"));
        let to_agent = format!("-j DNAT --to-destination {}", self.listener);
        for Route { client, address, servers, except } in routes {
            let rule = format!("-A {nat} -s {} -d {address} -p tcp", client.ip);
            lines.extend(except.iter().map(|port| format!("{rule} --dport {port} {to_agent}")));
            for (server, left) in servers.iter().zip((1..=servers.len()).rev()) {
                let share = match left {
                    1 => String::new(),
                    _ => format!(" -m statistic --mode random --probability {:.5}", 1.0 / left as f64),
                };
                let interface = &client.interface;
                lines.push(format!(
                    "{rule} -m physdev --physdev-in {interface}{share} -j DNAT --to-destination {}",
                    server.ip
                ));
            }
        }
        lines.push(format!("-A {nat} -p tcp {to_agent}\nCOMMIT\n"));
        lines.join("\n")
    }

    /// The pairs that an earlier run of the agent has left.
    pub(crate) async fn pairs(&self) -> BTreeSet<Pair> {
        // Fails if there is no such chain.
        let listed = iptables(&format!("-S {}", self.chain(FORWARD))).await.unwrap_or_default();
        listed.lines().filter_map(parse_pair).collect()
    }
}

fn parse_pair(rule: &str) -> Option<Pair> {
    let port = |ip, interface| {
        let ip = value(rule, ip)?.trim_end_matches("/32").parse().ok()?;
        Some(BridgePort { ip, interface: value(rule, interface)?.to_owned() })
    };
    value(rule, "--ctdir").filter(|direction| *direction == "ORIGINAL")?;
    let address = value(rule, "--ctorigdst")?.trim_end_matches("/32").parse().ok()?;
    Some(Pair { client: port("-s", "--physdev-in")?, address, server: port("-d", "--physdev-out")? })
}

fn value<'a>(rule: &'a str, option: &str) -> Option<&'a str> {
    rule.split(' ').skip_while(|word| *word != option).nth(1)
}

/// Removes the rules of bridges that no longer exist.
pub(super) async fn clean_up() {
    for hook in [NAT, INPUT, FORWARD] {
        // An agent that cannot use iptables has added no rules.
        let _ = remove_stale(hook, |_| false).await;
    }
}

/// Removes our rules that are outdated or whose bridge is gone, and returns the others.
async fn remove_stale(hook: Hook, is_outdated: impl Fn(&str) -> bool) -> Result<Vec<String>, String> {
    let Hook { table, chain, prefix } = hook;
    let (listed, mut kept) = (iptables(&format!("-t {table} -S {chain}")).await?, Vec::new());
    let rules = listed.lines().filter_map(|line| line.splitn(3, ' ').nth(2)).filter(|rule| rule.contains(MARK));
    let has_bridge = |rule: &str| Path::new("/sys/class/net").join(value(rule, "-i").unwrap_or_default()).exists();
    for rule in rules.clone() {
        // The rule for groups stays for as long as that for the bridge does, which leads to the same chain.
        let is_used = rules.clone().any(|other| has_bridge(other) && value(other, "-j") == value(rule, "-j"));
        if !is_outdated(rule)
            && (has_bridge(rule) || is_used && value(rule, "-i").is_some_and(|name| name.ends_with('+')))
        {
            kept.push(rule.to_owned());
            continue;
        }
        // Another agent on this machine may have removed it first.
        let _ = iptables(&format!("-t {table} -D {chain} {rule}")).await;
        if let Some(ours) = value(rule, "-j").filter(|target| target.starts_with(prefix)) {
            let _ = restore("iptables-restore", &format!("*{table}\n-F {ours}\n-X {ours}\nCOMMIT\n")).await;
        }
    }
    Ok(kept)
}
