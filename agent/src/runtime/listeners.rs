//! The TCP addresses that a servo listens on and is connected to, from `/proc`.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use nix::unistd::{Pid, getpgid};

/// `TCP_LISTEN` in the column `st`.
const LISTENING: &str = "0A";
/// Docker's name server listens there in every container.
const DOCKER_DNS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

struct Listener {
    address: SocketAddr,
    inode: u64,
}

/// False if it has ended, or the agent does not see Docker's processes.
pub(super) fn is_in_container(pid: i64, id: &str) -> bool {
    fs::read_to_string(format!("/proc/{pid}/cgroup")).is_ok_and(|groups| groups.contains(id))
}

/// `pid` is the first process of the container `id`. `None` if the agent does not see Docker's processes.
pub(super) fn of_container(id: &str, pid: u32, has_host_network: bool) -> Option<Vec<SocketAddr>> {
    let is_inside = |pid: u32| is_in_container(pid.into(), id);
    if !is_inside(pid) {
        return None;
    }
    if has_host_network {
        return held_by(pid, &is_inside);
    }
    // Unlike the open files of its processes, this can be read without root.
    let addresses = in_namespace_of(pid)?.into_iter().map(|listener| listener.address);
    Some(addresses.filter(|address| address.ip() != DOCKER_DNS).collect())
}

/// Of the process group that `leader` leads.
pub(super) fn of_group(leader: u32) -> Option<Vec<SocketAddr>> {
    let id = |pid: u32| Pid::from_raw(pid.cast_signed());
    held_by(leader, &|pid| getpgid(Some(id(pid))) == Ok(id(leader)))
}

/// For a servo that shares its network with other programs. `None` without the right to see its open files.
fn held_by(first: u32, is_member: &dyn Fn(u32) -> bool) -> Option<Vec<SocketAddr>> {
    let descriptors = |pid| fs::read_dir(format!("/proc/{pid}/fd"));
    if descriptors(first).is_err() {
        return None;
    }
    let all = fs::read_dir("/proc").ok()?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let open = all.filter(|pid| is_member(*pid)).flat_map(descriptors).flatten().flatten();
    let open = BTreeSet::from_iter(open.flat_map(|entry| fs::read_link(entry.path())));
    let is_open = |listener: &Listener| open.contains(&PathBuf::from(format!("socket:[{}]", listener.inode)));
    Some(in_namespace_of(first)?.into_iter().filter(is_open).map(|listener| listener.address).collect())
}

fn in_namespace_of(pid: u32) -> Option<Vec<Listener>> {
    Some(sockets(format!("/proc/{pid}").as_ref())?.lines().filter_map(parse).collect())
}

/// The other ends of the connections in the network of a process, also of most that were closed within a minute.
pub(crate) fn peers(process: &Path) -> BTreeSet<IpAddr> {
    let peer = |row: &str| Some(parse_address(row.split_whitespace().nth(2)?)?.ip());
    sockets(process).unwrap_or_default().lines().filter_map(peer).collect()
}

fn sockets(process: &Path) -> Option<String> {
    let table = |name| fs::read_to_string(process.join("net").join(name));
    // A kernel may lack IPv6.
    Some(table("tcp").ok()? + &table("tcp6").unwrap_or_default())
}

fn parse(row: &str) -> Option<Listener> {
    let [_, local, _, LISTENING, _, _, _, _, _, inode, ..] = Vec::from_iter(row.split_whitespace())[..] else {
        return None;
    };
    Some(Listener { address: parse_address(local)?, inode: inode.parse().ok()? })
}

fn parse_address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    // The kernel prints each 32 bits of an address as a number in its own byte order.
    let word = |at: usize| Some(u32::from_str_radix(ip.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let ip = match (0..ip.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.as_slice() {
        [only] => IpAddr::from(*only),
        words => IpAddr::from(<[u8; 16]>::try_from(words.as_flattened()).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listening_sockets_are_parsed() {
        let address = |local, state| Some(parse(&format!("0: {local} 0:0 {state} 0:0 0:0 0 0 0 77 1"))?.address);
        for (local, expected) in [
            ("0100007F:0BB8", "127.0.0.1:3000"),
            ("00000000000000000000000001000000:1F90", "[::1]:8080"),
            ("0000000000000000FFFF00000100007F:0050", "127.0.0.1:80"),
        ] {
            assert_eq!((address(local, "0A"), address(local, "01")), (Some(expected.parse().unwrap()), None));
        }
    }

    #[test]
    fn the_sockets_of_other_processes_do_not_count() {
        let (listener, own) = (std::net::TcpListener::bind("127.0.0.1:0").unwrap(), std::process::id());
        assert!(held_by(own, &|pid| pid == own).unwrap().contains(&listener.local_addr().unwrap()));
        assert_eq!(held_by(own, &|_| false), Some(Vec::new()));
    }
}
