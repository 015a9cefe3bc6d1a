//! Redirects the virtual addresses of internal names to the agent's listener on the bridge.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use super::chain::{LOCK_WAIT, check_output, command, with_timeout};

const MARK: &str = "-m comment --comment pontoon-internal";
const CHAINS: [(&str, &str); 2] = [("nat", "PREROUTING"), ("filter", "INPUT")];

/// Adds the rules that are missing, and removes those of earlier listeners for `block`.
pub(crate) async fn ensure(bridge: &str, block: &str, listener: SocketAddr) -> Result<(), String> {
    // As iptables prints them. The second one is for host firewalls such as ufw, which drop input by default.
    let rules = [
        format!("-d {block} -i {bridge} -p tcp {MARK} -j DNAT --to-destination {listener}"),
        format!("-i {bridge} -p tcp -m conntrack --ctstate DNAT --ctorigdst {block} {MARK} -j ACCEPT"),
    ];
    for ((table, chain), wanted) in CHAINS.into_iter().zip(rules) {
        let is_outdated = |rule: &str| rule != wanted && rule.contains(bridge) && rule.contains(block);
        if !remove_stale(table, chain, is_outdated).await?.contains(&wanted) {
            iptables(&format!("-t {table} -I {chain} {wanted}")).await?;
        }
    }
    Ok(())
}

/// Removes the rules of bridges that no longer exist.
pub(super) async fn clean_up() {
    for (table, chain) in CHAINS {
        // An agent that cannot use iptables has added no rules.
        let _ = remove_stale(table, chain, |_| false).await;
    }
}

/// Removes our rules that are outdated or whose bridge is gone, and returns the others.
async fn remove_stale(table: &str, chain: &str, is_outdated: impl Fn(&str) -> bool) -> Result<Vec<String>, String> {
    let (listed, mut kept) = (iptables(&format!("-t {table} -S {chain}")).await?, Vec::new());
    for line in listed.lines() {
        let Some(rule) = line.splitn(3, ' ').nth(2).filter(|rule| rule.contains(MARK)) else { continue };
        let bridge = rule.split(' ').skip_while(|word| *word != "-i").nth(1).unwrap_or_default();
        if is_outdated(rule) || !Path::new("/sys/class/net").join(bridge).exists() {
            // Another agent on this machine may have removed it first.
            let _ = iptables(&format!("-t {table} -D {chain} {rule}")).await;
        } else {
            kept.push(rule.to_owned());
        }
    }
    Ok(kept)
}

async fn iptables(arguments: &str) -> Result<String, String> {
    let mut command = command("iptables");
    command.args(["--wait", LOCK_WAIT]).args(arguments.split(' ')).stdin(Stdio::null());
    check_output("iptables", with_timeout(command.output()).await)
}
