//! The rules in a container's own network namespace that queue its answers. They go with the container.

use std::net::IpAddr;

use super::queue::QUEUE;

pub const CHAIN: &str = "PONTOON-GATE";

/// The network of a group. Its services share one order of changes, so their answers to each other need not wait.
pub struct GroupNetwork {
    /// Answers to this host leave the group.
    pub gateway: IpAddr,
    pub prefix: i64,
}

/// For `iptables-restore --noflush`.
pub fn rules(group: Option<GroupNetwork>) -> String {
    let hold = format!("-j NFQUEUE --queue-num {QUEUE}");
    let of_group = group.map_or_default(|GroupNetwork { gateway, prefix }| {
        format!("-A {CHAIN} -d {gateway} {hold}\n-A {CHAIN} -d {gateway}/{prefix} -j RETURN\n")
    });
    let replies = format!("-I OUTPUT ! -o lo -m conntrack --ctdir REPLY -j {CHAIN}");
    format!("*mangle\n:{CHAIN} - [0:0]\n{of_group}-A {CHAIN} {hold}\n{replies}\nCOMMIT\n")
}
