//! The few messages of netfilter's packet queue that the gate needs (`linux/netfilter/nfnetlink_queue.h`).

use std::io;
use std::mem::MaybeUninit;

use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, sockopt};

/// The number of the queue, in the container's own network namespace.
pub const QUEUE: u16 = 7079;

/// Beyond this many held packets the kernel drops, and TCP sends them again.
const MOST_HELD: u32 = 8192;
/// Enough for the headers of IP and TCP.
const COPIED_BYTES: u32 = 80;

const ERROR: u16 = 2;
const PACKET: u16 = 0x300;
const VERDICT: u16 = 0x301;
const CONFIG: u16 = 0x302;
const REQUEST: u16 = 1;
const WANTS_ANSWER: u16 = 4;
/// Those of netlink and of netfilter.
const HEADERS: usize = 16 + 4;

pub struct Queue(pub OwnedFd);

pub struct Packet {
    pub id: u32,
    pub start: Vec<u8>,
}

impl Queue {
    pub fn bind() -> io::Result<Self> {
        const BIND: [u8; 4] = [1, 0, 0, 0];
        const COPY_PACKET: [u8; 1] = [2];
        // Large segments stay whole.
        const GSO: [u8; 4] = 4_u32.to_be_bytes();
        let (family, protocol) = (AddressFamily::NETLINK, Some(netlink::NETFILTER));
        let queue = Self(net::socket_with(family, SocketType::RAW, SocketFlags::CLOEXEC, protocol)?);
        sockopt::set_socket_recv_buffer_size_force(&queue.0, 4 << 20)?;
        let copy = [&COPIED_BYTES.to_be_bytes()[..], &COPY_PACKET].concat();
        // The command, what is copied, the longest queue, and the mask and values of flags.
        let settings = [(1, &BIND[..]), (2, &copy), (3, &MOST_HELD.to_be_bytes()), (4, &GSO), (5, &GSO)];
        queue.send(CONFIG, REQUEST | WANTS_ANSWER, &settings)?;
        let mut buffer = [0; 1024];
        loop {
            let (length, _) = net::recv(&queue.0, &mut buffer, RecvFlags::empty())?;
            // A packet may come first. TCP sends it again.
            let Some(code) = error_code(&buffer[..length]) else { continue };
            return if code == 0 { Ok(queue) } else { Err(io::Error::from_raw_os_error(-code)) };
        }
    }

    /// `None` if there is nothing, or something else.
    pub fn receive(&self) -> io::Result<Option<Packet>> {
        const HEADER: u16 = 1;
        const PAYLOAD: u16 = 10;
        let mut buffer = [MaybeUninit::uninit(); 1024];
        let message = match net::recv(&self.0, &mut buffer, RecvFlags::DONTWAIT) {
            // The kernel has dropped packets.
            Err(Errno::AGAIN | Errno::INTR | Errno::NOBUFS) => return Ok(None),
            received => received?.0.0,
        };
        let id = attribute(message, HEADER).and_then(<[u8]>::first_chunk).map(|id| u32::from_be_bytes(*id));
        let start = attribute(message, PAYLOAD).unwrap_or_default().to_vec();
        Ok(id.filter(|_| number_at(message, 4) == Some(PACKET)).map(|id| Packet { id, start }))
    }

    pub fn accept(&self, packet: u32) -> io::Result<()> {
        const VERDICT_HEADER: u16 = 2;
        const ACCEPT: u32 = 1;
        self.send(VERDICT, REQUEST, &[(VERDICT_HEADER, [ACCEPT.to_be_bytes(), packet.to_be_bytes()].as_flattened())])
    }

    fn send(&self, kind: u16, flags: u16, attributes: &[(u16, &[u8])]) -> io::Result<()> {
        let mut message = vec![0; HEADERS];
        for (kind, value) in attributes {
            message.extend([(4 + value.len() as u16).to_ne_bytes(), kind.to_ne_bytes()].as_flattened());
            message.extend(*value);
            message.resize(message.len().next_multiple_of(4), 0);
        }
        let length = message.len() as u32;
        message[..4].copy_from_slice(&length.to_ne_bytes());
        message[4..8].copy_from_slice([kind.to_ne_bytes(), flags.to_ne_bytes()].as_flattened());
        message[18..20].copy_from_slice(&QUEUE.to_be_bytes());
        net::send(&self.0, &message, SendFlags::empty())?;
        Ok(())
    }
}

fn number_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

/// Of the answer to a request: 0, or a negative errno.
fn error_code(message: &[u8]) -> Option<i32> {
    let code = i32::from_ne_bytes(*message.get(16..)?.first_chunk()?);
    (number_at(message, 4)? == ERROR).then_some(code)
}

fn attribute(message: &[u8], wanted: u16) -> Option<&[u8]> {
    let mut rest = message.get(HEADERS..)?;
    loop {
        let (length, kind) = (usize::from(number_at(rest, 0)?), number_at(rest, 2)?);
        let value = rest.get(4..length)?;
        if kind == wanted {
            return Some(value);
        }
        rest = rest.get(length.next_multiple_of(4)..)?;
    }
}
