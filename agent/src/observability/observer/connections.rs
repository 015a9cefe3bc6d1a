//! Sees whom a servo connects to. Polling would miss short and refused connections, so raw sockets in its network keep
//! the first packet from each internal name, and the resets from the ports of databases on localhost.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use nix::sched::{CloneFlags, setns};
use pontoon_model::{Link, ServoSpec};
use pontoon_proto::observed::{DATABASE_PORTS, Symptom};
use socket2::{Domain, Protocol, SockFilter, Socket, Type};

use crate::runtime::{Insides, listeners};

/// Offsets in a packet whose IP header has no options. Nothing after the flags is copied.
const SOURCE_PORT: usize = 20;
const FLAGS: usize = 33;
const KEPT: usize = FLAGS + 1;
const RESET: u32 = 0x04;
/// Instructions of classic BPF.
const LOAD_BYTE: u16 = 0x30;
const LOAD_HALF: u16 = 0x28;
const IF_EQUAL: u16 = 0x15;
const IF_ANY_BIT: u16 = 0x45;
const RETURN: u16 = 0x06;
/// For a few packets. The kernel drops the rest until the next look.
const BUFFER: usize = 8 * 1024;
const MOST_PACKETS: usize = 32;

#[derive(Default)]
pub(super) struct Connections {
    /// Each is closed after its first packet, so a link in use costs nothing.
    unused: BTreeMap<String, Socket>,
    resets: Option<Socket>,
    refused: BTreeSet<u16>,
}

impl Connections {
    /// Sees nothing without root, or in the host's network.
    pub(super) async fn watch(spec: &ServoSpec, insides: &Insides) -> Self {
        let (Some(process), false) = (insides.process.clone(), spec.container.host.network) else {
            return Self::default();
        };
        let mut links = insides.names.clone();
        links.retain(|(name, _)| !name.ends_with(Link::SUFFIX));
        let (done, opened) = tokio::sync::oneshot::channel();
        // On a thread of its own, which ends in the servo's network.
        let _ = std::thread::Builder::new().spawn(move || drop(done.send(Self::open(&process, links))));
        let opened = opened.await.map_err(io::Error::other).flatten();
        opened.inspect_err(|error| tracing::debug!(%error, "cannot observe connections")).unwrap_or_default()
    }

    fn open(process: &Path, links: Vec<(String, Ipv4Addr)>) -> io::Result<Self> {
        setns(File::open(process.join("ns/net"))?, CloneFlags::CLONE_NEWNET)?;
        let resets = Some(packets_from(Ipv4Addr::LOCALHOST, &resets_of_databases())?);
        let mut unused = BTreeMap::new();
        for (name, address) in &links {
            unused.insert(name.clone(), packets_from(*address, &[SockFilter::new(RETURN, 0, 0, KEPT as u32)])?);
        }
        let earlier = if links.is_empty() { BTreeSet::new() } else { listeners::peers(process) };
        for (name, _) in links.iter().filter(|(_, address)| earlier.contains(&(*address).into())) {
            unused.remove(name);
        }
        Ok(Self { unused, resets, refused: BTreeSet::new() })
    }

    pub(super) fn unused_names(&mut self) -> BTreeSet<String> {
        self.unused.retain(|_, socket| next_source_port(socket).is_none());
        self.unused.keys().cloned().collect()
    }

    pub(super) fn refused(&mut self) -> Vec<Symptom> {
        self.refused.extend(std::iter::from_fn(|| next_source_port(self.resets.as_ref()?)).take(MOST_PACKETS));
        self.refused.iter().map(|port| Symptom::LocalDatabase { port: *port }).collect()
    }
}

fn packets_from(address: Ipv4Addr, filter: &[SockFilter]) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::RAW.nonblocking(), Some(Protocol::TCP))?;
    socket.set_recv_buffer_size(BUFFER)?;
    socket.attach_filter(&[SockFilter::new(RETURN, 0, 0, 0)])?;
    // It sends nothing, and only chooses whose packets arrive.
    socket.connect(&SocketAddr::from((address, 0)).into())?;
    // Until the first filter, all did.
    while next_source_port(&socket).is_some() {}
    socket.attach_filter(filter).map(|()| socket)
}

fn resets_of_databases() -> Vec<SockFilter> {
    let count = DATABASE_PORTS.len() as u8;
    let mut program = vec![
        SockFilter::new(LOAD_BYTE, 0, 0, FLAGS as u32),
        SockFilter::new(IF_ANY_BIT, 0, count + 1, RESET),
        SockFilter::new(LOAD_HALF, 0, 0, SOURCE_PORT as u32),
    ];
    let to_last = (1..=count).rev().zip(DATABASE_PORTS);
    program.extend(to_last.map(|(skipped, (port, _))| SockFilter::new(IF_EQUAL, skipped, 0, port.into())));
    program.extend([0, KEPT as u32].map(|length| SockFilter::new(RETURN, 0, 0, length)));
    program
}

fn next_source_port(mut socket: &Socket) -> Option<u16> {
    let mut packet = [0; KEPT];
    socket.read_exact(&mut packet).ok()?;
    Some(u16::from_be_bytes([packet[SOURCE_PORT], packet[SOURCE_PORT + 1]]))
}
