//! Loopback ports for tests that run side by side, each in its own process.
//!
//! Checking that a port is free is not enough: it is also free before its server has started, and while a test has
//! killed it. So ports are reserved in blocks. The reservation is an abstract Unix socket named after the block, which
//! only one process can bind and which the kernel releases when that process exits.

use std::fmt;
use std::net::{SocketAddr, TcpListener};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixDatagram};

use anyhow::{Context, Result, ensure};

use crate::cluster::PATIENCE;
use crate::until::until;

/// For listeners. Below the kernel's ephemeral ports, any of which an outgoing connection could take, and below those
/// that the data of released versions names.
const LISTENERS: Pool = Pool { ports: 10_000..14_000, block: 10 };

/// For servos. Above the ranges of `pontoon dev` and of the agent's own tests.
const SERVOS: Pool = Pool { ports: 26_000..32_000, block: 250 };

/// Reserves `n` consecutive free ports, at most ten, until this process exits.
pub fn free_ports(n: usize) -> Result<Vec<SocketAddr>> {
    ensure!(n <= usize::from(LISTENERS.block), "at most {} ports can be reserved at once, not {n}", LISTENERS.block);
    let block = LISTENERS.reserve()?;
    let addresses = block.ports.clone().take(n).map(loopback).collect();
    std::mem::forget(block);
    Ok(addresses)
}

/// Reserves the ports for the servos of one agent, and waits if other clusters have them all.
pub(crate) fn for_servos() -> Result<Block> {
    until("a range of ports for servos", PATIENCE, || SERVOS.reserve())
}

/// Ports that no other test gets until this is dropped. Displayed as in an agent's configuration.
pub(crate) struct Block {
    ports: Range<u16>,
    _reservation: UnixDatagram,
}

impl fmt::Display for Block {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ports.start, self.ports.end - 1)
    }
}

struct Pool {
    ports: Range<u16>,
    /// Ports per block.
    block: u16,
}

impl Pool {
    fn reserve(&self) -> Result<Block> {
        let mut starts: Vec<u16> = self.ports.clone().step_by(self.block.into()).collect();
        // Makes it unlikely that a test gets the ports of the previous one, whose processes may still be exiting.
        let offset = std::process::id() as usize % starts.len();
        starts.rotate_left(offset);
        let found = starts.into_iter().find_map(|start| try_reserve(start..start + self.block));
        found.with_context(|| format!("every block of the ports {:?} is reserved or in use", self.ports))
    }
}

fn try_reserve(ports: Range<u16>) -> Option<Block> {
    let name = net::SocketAddr::from_abstract_name(format!("pontoon-test-ports-{}", ports.start)).ok()?;
    let reservation = UnixDatagram::bind_addr(&name).ok()?;
    let is_free = ports.clone().all(|port| TcpListener::bind(loopback(port)).is_ok());
    is_free.then_some(Block { ports, _reservation: reservation })
}

fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_not_reserved_twice_although_nothing_listens_on_it() -> Result<()> {
        let block = LISTENERS.reserve()?;
        let only_that = Pool { ports: block.ports.clone(), block: LISTENERS.block };
        assert!(only_that.reserve().is_err());
        assert_ne!(LISTENERS.reserve()?.ports, block.ports);
        Ok(())
    }

    #[test]
    fn a_block_with_a_port_in_use_is_passed_over() -> Result<()> {
        let listener = TcpListener::bind(loopback(0))?;
        let port = listener.local_addr()?.port();
        assert!(try_reserve(port..port + 1).is_none());
        Ok(())
    }
}
