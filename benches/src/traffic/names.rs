//! The balancer as a name server: its queries per second of processor time beside NSD, and what that adds to its memory.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_model::{EdgeEntry, Zone, ZoneBalancer};

use super::proxies::{self, Proxy};
use super::{EACH, OTHER_CORE, PROXY_CORE, ROUNDS};
use crate::figure::{self, median};
use crate::ports;

/// If it is set, the balancer serves the zone.
pub(super) const ZONE: &str = "PONTOON_BENCH_ZONE";
const OURS: Ipv4Addr = Ipv4Addr::new(127, 0, 53, 1);
const OF_NSD: Ipv4Addr = Ipv4Addr::new(127, 0, 53, 2);
/// Each is in a network of its own, and stays below both servers' rate limits.
const RESOLVERS: u16 = 2048;
/// This many queries are sent at once, in each `PACE`.
const BURST: usize = 32;
const PACE: Duration = Duration::from_millis(2);
/// For the A records of Shop.apps.example.org, with EDNS.
const QUERY: &[u8] =
    b"\x12\x34\0\0\0\x01\0\0\0\0\0\x01\x04Shop\x04apps\x07example\x03org\0\0\x01\0\x01\0\0\x29\x04\xd0\0\0\0\0\0\0";
/// Long enough for a round of probes.
const SETTLE: Duration = Duration::from_secs(5);

/// Three addresses, as in a cluster with three sites.
pub(super) fn zone(port: u16) -> EdgeEntry {
    let addresses = [OURS.into(), [127, 0, 53, 3].into(), [127, 0, 53, 4].into()].into();
    let balancer = ZoneBalancer { addresses, port, is_name_server: true };
    let balancers = "b1".parse().into_iter().map(|name| (name, balancer.clone())).collect();
    EdgeEntry::Zone(Zone { name: "apps.example.org".to_owned(), serial: 1, balancers, ..Zone::default() })
}

pub(crate) fn run() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let without = balancer(&folder.path().join("without"), &[])?.memory_mb()?;
    let servers = [(balancer(&folder.path().join("with"), &[(ZONE, "1")])?, OURS), (nsd(folder.path())?, OF_NSD)];
    let resolver = |number: u16| {
        let [high, low] = number.to_be_bytes();
        let socket = UdpSocket::bind((Ipv4Addr::new(127, 100 + high, low, 1), 0))?;
        socket.set_read_timeout(Some(Duration::from_secs(2))).map(|()| socket)
    };
    let resolvers = (0..RESOLVERS).map(resolver).collect::<std::io::Result<Vec<_>>>()?;
    let pid = std::process::id().to_string();
    ensure!(Command::new("taskset").args(["-pc", &OTHER_CORE.to_string(), &pid]).output()?.status.success());
    let mut rates = [Vec::new(), Vec::new()];
    for at in (0..ROUNDS).flat_map(|round| [round % 2, 1 - round % 2]) {
        let (server, address) = &servers[at];
        let before = server.cpu()?;
        let answers = ask(&resolvers, (*address, Zone::PORT).into()).context(server.name)?;
        rates[at].push(answers as f64 / (server.cpu()? - before).as_secs_f64());
    }
    eprintln!("  per CPU second in each round, ours and NSD's: {rates:.0?}");
    let [ours, of_nsd] = rates;
    figure::print_beside("names_per_cpu_second", median(ours), "1/s", "nsd", median(of_nsd));
    sleep(SETTLE);
    figure::print("names_memory", servers[0].0.memory_mb()? - without, "MB");
    Ok(())
}

/// Returns the number of answers. Each must have all three addresses.
fn ask(resolvers: &[UdpSocket], server: SocketAddr) -> Result<usize> {
    let (began, mut answers, mut answer) = (Instant::now(), 0, [0; 512]);
    for burst in resolvers.chunks(BURST).cycle().take_while(|_| began.elapsed() < EACH) {
        burst.iter().try_for_each(|resolver| resolver.send_to(QUERY, server).map(drop))?;
        sleep(PACE);
        for resolver in burst {
            let length = resolver.recv(&mut answer).context("no answer")?;
            ensure!(answer[6..8] == [0, 3], "a wrong answer: {:?}", &answer[..length]);
            answers += 1;
        }
    }
    Ok(answers)
}

fn balancer(folder: &Path, env: &[(&str, &str)]) -> Result<Proxy> {
    let free = ports::free(2)?;
    let [plain, tls] = [0, 1].map(|at| SocketAddr::from((OURS, free[at].port())));
    proxies::write_certificate(folder)?;
    let balancer = proxies::balancer(folder, PROXY_CORE, (plain, tls), &[], env)?;
    sleep(SETTLE);
    Ok(balancer)
}

fn nsd(folder: &Path) -> Result<Proxy> {
    let zone = "@ 15 SOA ns hostmaster 1 14400 3600 1209600 15\n@ 3600 NS ns\n\
        * 15 A 127.0.53.1\n* 15 A 127.0.53.3\n* 15 A 127.0.53.4\n";
    let conf = format!(
        "server:\n ip-address: {OF_NSD}\n username: \"\"\n zonesdir: {}\n pidfile: \"\"\n zonelistfile: zones\n xfrdfile: \"\"\n \
         minimal-responses: yes\nremote-control:\n control-enable: no\nzone:\n name: apps.example.org\n zonefile: zone\n",
        folder.display()
    );
    std::fs::write(folder.join("zone"), zone)?;
    std::fs::write(folder.join("nsd.conf"), conf)?;
    let mut command = proxies::pinned(PROXY_CORE, Path::new("/usr/sbin/nsd"));
    let child = command.arg("-dc").arg(folder.join("nsd.conf")).spawn()?;
    let address = (OF_NSD, Zone::PORT).into();
    sleep(SETTLE);
    Ok(Proxy { name: "NSD, of Debian's package nsd", plain: address, tls: address, child })
}
