//! Holds the answers of a container. iptables queues the packets that it sends in reply, and each leaves once the
//! changes before it are safe. Without this process, the kernel drops them.

mod queue;
pub mod rules;

use std::fs::File;
use std::io;
use std::sync::mpsc;
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, pidfd_open};

use crate::log::Log;
use queue::Queue;

/// How soon the gate of a container that has exited notices that, while it holds packets.
const EXIT_POLL: Duration = Duration::from_secs(1);

pub struct Gate {
    queue: Queue,
    process: OwnedFd,
}

impl Gate {
    /// Moves this thread into the network namespace of the process.
    pub fn open(pid: u32) -> io::Result<Self> {
        let id = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(Errno::SRCH)?;
        let process = pidfd_open(id, PidfdFlags::empty())?;
        setns(File::open(format!("/proc/{pid}/ns/net"))?, CloneFlags::CLONE_NEWNET)?;
        Ok(Self { queue: Queue::bind()?, process })
    }

    /// Returns when the process has exited.
    pub fn run(&self, log: &Log) -> io::Result<()> {
        // The kernel's queue bounds it.
        let (hold, held) = mpsc::channel();
        std::thread::scope(|scope| {
            let releasing = scope.spawn(|| self.release(log, held));
            let receiving = self.receive(log, hold);
            receiving.and(releasing.join().map_err(|_| io::Error::other("the gate has panicked"))?)
        })
    }

    fn receive(&self, log: &Log, hold: mpsc::Sender<(u32, u64)>) -> io::Result<()> {
        while !self.has_exited(None)? {
            let Some(packet) = self.queue.receive()? else { continue };
            match says_something(&packet.start).then(|| log.pending()).flatten() {
                Some(position) => hold.send((packet.id, position)).map_err(io::Error::other)?,
                None => self.queue.accept(packet.id)?,
            }
        }
        Ok(())
    }

    fn release(&self, log: &Log, held: mpsc::Receiver<(u32, u64)>) -> io::Result<()> {
        for (packet, position) in held {
            while !log.await_release(position, EXIT_POLL) {
                if self.has_exited(Some(&Default::default()))? {
                    return Ok(());
                }
            }
            self.queue.accept(packet)?;
        }
        Ok(())
    }

    /// Waits for that, or for a packet.
    fn has_exited(&self, timeout: Option<&rustix::event::Timespec>) -> io::Result<bool> {
        let mut ready = [PollFd::new(&self.process, PollFlags::IN), PollFd::new(&self.queue.0, PollFlags::IN)];
        rustix::io::retry_on_intr(|| poll(&mut ready, timeout))?;
        Ok(!ready[0].revents().is_empty())
    }
}

/// False for the handshake and the bare acknowledgements of TCP over IPv4. Holding those would cost a new connection
/// one more round trip, and slow uploads down.
fn says_something(packet: &[u8]) -> bool {
    const TCP: u8 = 6;
    const FIN_OR_RESET: u8 = 0x05;
    let is_silent = || {
        let [version, _, length @ .., _, _, _, _, _, protocol] = *packet.first_chunk::<10>()?;
        let ip_header = usize::from(version & 0x0f) * 4;
        let [.., offset, flags] = *packet.get(ip_header..)?.first_chunk::<14>()?;
        let has_no_data = usize::from(u16::from_be_bytes(length)) == ip_header + usize::from(offset >> 4) * 4;
        Some(version >> 4 == 4 && protocol == TCP && has_no_data && flags & FIN_OR_RESET == 0)
    };
    is_silent() != Some(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packet(protocol: u8, flags: u8, data: u8) -> Vec<u8> {
        let mut bytes = vec![0; 52];
        (bytes[0], bytes[3], bytes[9], bytes[32], bytes[33]) = (0x45, 52 + data, protocol, 8 << 4, flags);
        bytes
    }

    #[test]
    fn only_the_handshake_and_bare_acknowledgements_pass() {
        let (ack, syn, fin, reset) = (0x10, 0x02, 0x01, 0x04);
        assert!(!says_something(&packet(6, ack, 0)) && !says_something(&packet(6, syn | ack, 0)));
        for held in [packet(6, ack, 1), packet(6, fin | ack, 0), packet(6, reset, 0), packet(17, 0, 0), vec![0x45]] {
            assert!(says_something(&held), "{held:?}");
        }
    }
}
