//! Hears from the kernel when a table of nftables is deleted, as `nft flush ruleset` and `iptables-restore` do. Other ways to lose rules
//! are only found by the regular check.

use rustix::net::netlink::{self, SocketAddrNetlink};
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use tokio::net::UdpSocket;

/// The bit of `NFNLGRP_NFTABLES`.
const GROUP: u32 = 1 << 6;
/// `NFT_MSG_DELTABLE` of `NFNL_SUBSYS_NFTABLES`.
const TABLE_DELETED: u16 = 10 << 8 | 2;
/// That of `nlmsghdr`, which begins with the length and the type.
const HEADER_BYTES: usize = 16;
/// The kernel's `NLMSG_GOODSIZE` is at most this.
const DATAGRAM_BYTES: usize = 8192;

/// A netlink socket, which is read like any other for datagrams. `None` without root or nftables.
pub(super) struct Flushes(Option<UdpSocket>);

impl Flushes {
    pub(super) fn subscribe() -> Self {
        let open = || {
            let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
            let socket =
                rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, Some(netlink::NETFILTER))?;
            rustix::net::bind(&socket, &SocketAddrNetlink::new(0, GROUP))?;
            UdpSocket::from_std(socket.into())
        };
        Self(open().inspect_err(|error| tracing::debug!(%error, "cannot watch nftables")).ok())
    }

    /// Waits for the next one. Cancel safe.
    pub(super) async fn next(&self) {
        let Some(socket) = &self.0 else { return std::future::pending().await };
        let mut buffer = vec![0; DATAGRAM_BYTES];
        // An error says that messages were lost.
        while socket.recv(&mut buffer).await.is_ok_and(|length| !deletes_table(&buffer[..length])) {}
    }

    /// Discards what has happened so far: one flush deletes several tables.
    pub(super) fn clear(&self) {
        while self.0.as_ref().is_some_and(|socket| socket.try_recv(&mut [0]).is_ok()) {}
    }
}

fn deletes_table(mut messages: &[u8]) -> bool {
    while let [a, b, c, d, e, f, ..] = *messages {
        if u16::from_ne_bytes([e, f]) == TABLE_DELETED {
            return true;
        }
        let length = (u32::from_ne_bytes([a, b, c, d]) as usize).max(HEADER_BYTES).next_multiple_of(4);
        messages = messages.get(length..).unwrap_or_default();
    }
    false
}
