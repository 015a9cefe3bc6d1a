//! Determines the addresses from which this balancer connects to servos, so that their hosts can admit it and nobody
//! else. These are the addresses of this machine, and those that the controllers see: behind NAT they differ, possibly
//! for each controller.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;
use pontoon_kit::{CancellationToken, Credentials, Role, rpc};
use pontoon_model::MachineRole;
use pontoon_proto::services::EnrolmentClient;
use pontoon_proto::{RevokedRequest, SourceReport, headers};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Interval between two checks: after a change of address, hosts admit this machine again after at most this time.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Timeout for a controller, which answers from memory.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn keep(
    credentials: Credentials,
    controllers: impl Fn() -> Vec<SocketAddr>,
    report: watch::Sender<Option<SourceReport>>,
    stop: CancellationToken,
) {
    let mut seen: BTreeMap<SocketAddr, IpAddr> = BTreeMap::new();
    loop {
        let all = controllers();
        seen.retain(|controller, _| all.contains(controller));
        let asking = all.iter().map(|controller| async {
            let address = timeout(CONTROLLER_TIMEOUT, seen_by(&credentials, *controller)).await;
            Some((*controller, address.ok().flatten()?))
        });
        let answers = tokio::select! {
            answers = join_all(asking) => answers,
            () = stop.cancelled() => return,
        };
        seen.extend(answers.into_iter().flatten());
        let addresses = own().into_iter().chain(seen.values().copied()).filter(is_source).collect();
        let now = Some(SourceReport { addresses, complete: all.iter().all(|one| seen.contains_key(one)) });
        report.send_if_modified(|before| {
            let changed = *before != now;
            *before = now;
            changed
        });
        tokio::select! {
            () = sleep(CHECK_INTERVAL) => {}
            () = stop.cancelled() => return,
        }
    }
}

/// The address at which a controller sees this machine; none if it does not answer or is of an earlier version.
async fn seen_by(credentials: &Credentials, controller: SocketAddr) -> Option<IpAddr> {
    let channel = rpc::channel(controller, Role::Controller, credentials).ok()?;
    let reply = EnrolmentClient::new(channel).revoked(RevokedRequest { role: MachineRole::Balancer }).await.ok()?;
    reply.metadata().get(headers::SEEN_AT)?.to_str().ok()?.parse().ok()
}

/// Whether connections to other machines can come from this address.
pub(crate) fn is_source(address: &IpAddr) -> bool {
    let is_link_local = matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local());
    !(address.is_loopback() || address.is_unspecified() || is_link_local)
}

/// The addresses of this machine, from files in /proc: its systemd unit does not allow netlink.
pub(crate) fn own() -> Vec<IpAddr> {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let ipv4 = local_ipv4(&read("/proc/net/fib_trie")).into_iter().map(IpAddr::V4);
    ipv4.chain(local_ipv6(&read("/proc/net/if_inet6")).into_iter().map(IpAddr::V6)).collect()
}

/// An address is on a line of its own; the next line tells its type.
fn local_ipv4(trie: &str) -> BTreeSet<Ipv4Addr> {
    let lines = trie.lines().zip(trie.lines().skip(1));
    let local = lines.filter(|(_, next)| next.trim() == "/32 host LOCAL");
    local.filter_map(|(line, _)| line.trim().strip_prefix("|-- ")?.parse().ok()).collect()
}

fn local_ipv6(interfaces: &str) -> BTreeSet<Ipv6Addr> {
    let digits = interfaces.lines().filter_map(|line| line.split_whitespace().next());
    digits.filter_map(|digits| Some(u128::from_str_radix(digits, 16).ok()?.into())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machines_own_addresses_are_read_from_proc() {
        let trie = "Main:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 0.0.0.0\n        /0 universe UNICAST\n     +-- 10.0.0.0/24 2 0 2\n        |-- \
                    10.0.0.0\n           /24 link UNICAST\n        |-- 10.0.0.5\n           /32 host LOCAL\n        |-- 10.0.0.255\n  \
                             /32 link BROADCAST\n     |-- 127.0.0.1\n        /32 host LOCAL\n";
        assert_eq!(local_ipv4(trie).into_iter().collect::<Vec<_>>(), [[10, 0, 0, 5].into(), Ipv4Addr::LOCALHOST]);
        let interfaces = "00000000000000000000000000000001 01 80 10 80       lo\n\
                          20010db8000000000000000000000007 02 40 00 80     eth0\n";
        assert_eq!(
            local_ipv6(interfaces).into_iter().collect::<Vec<_>>(),
            [Ipv6Addr::LOCALHOST, "2001:db8::7".parse().unwrap()]
        );
        assert!(own().contains(&Ipv4Addr::LOCALHOST.into()), "{:?}", own());
    }

    #[test]
    fn loopback_and_link_local_addresses_are_no_sources() {
        for (address, can) in [("10.0.0.5", true), ("2001:db8::7", true), ("127.0.0.1", false), ("fe80::1", false)] {
            assert_eq!(is_source(&address.parse().unwrap()), can, "{address}");
        }
    }
}
