//! Limits the number of client connections. Each may need a second socket, to a servo. A balancer that runs out of file
//! descriptors can neither accept nor connect, and would blame the servos for it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::millis;

/// File descriptors for everything but clients and servos: listeners, files, timers, controllers, other balancers,
/// health checks of failed servos (64 at a time), readers of metrics.
const OTHER_FILES: u64 = 200;
/// Lower bound, however few file descriptors there are.
const MIN_CONNECTIONS: u64 = 16;
/// Least time between two warnings in the log.
const WARNING_INTERVAL_MS: u64 = 10_000;

pub(crate) type ConnectionPermit = OwnedSemaphorePermit;

/// Hands out permits for client connections. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionLimit(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    permits: Arc<Semaphore>,
    max: usize,
    /// When the log last said that no permit is left ([`millis::now`]); 0: never.
    last_warned_at: AtomicU64,
}

impl ConnectionLimit {
    /// Raises this process's limit of open files as far as allowed, and derives the connection limit from it.
    pub(crate) fn of_this_process() -> Self {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        if current != maximum && setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).is_ok() {
            tracing::debug!(?current, ?maximum, "the open file limit was raised");
        }
        // No limit of the process: the kernel's applies.
        Self::for_files(getrlimit(Resource::Nofile).current.unwrap_or(u64::from(u32::MAX)))
    }

    fn for_files(files: u64) -> Self {
        let max = (files.saturating_sub(OTHER_FILES) / 2).max(MIN_CONNECTIONS) as usize;
        let max = max.min(Semaphore::MAX_PERMITS);
        Self(Arc::new(Inner { permits: Arc::new(Semaphore::new(max)), max, last_warned_at: AtomicU64::new(0) }))
    }

    /// Whether no permit is left.
    pub(crate) fn is_full(&self) -> bool {
        self.0.permits.available_permits() == 0
    }

    /// A permit for something optional; none unless more than half of them are free.
    pub(crate) fn spare_permit(&self) -> Option<ConnectionPermit> {
        let permits = &self.0.permits;
        (permits.available_permits() > self.0.max / 2).then(|| permits.clone().try_acquire_owned().ok()).flatten()
    }

    /// Waits for a permit for the next connection.
    pub(crate) async fn permit(&self) -> Option<ConnectionPermit> {
        if let Ok(permit) = self.0.permits.clone().try_acquire_owned() {
            return Some(permit);
        }
        let (now, last_warned_at) = (millis::now().max(1), self.0.last_warned_at.load(Ordering::Relaxed));
        if last_warned_at == 0 || now.saturating_sub(last_warned_at) > WARNING_INTERVAL_MS {
            self.0.last_warned_at.store(now, Ordering::Relaxed);
            tracing::warn!(
                max = self.0.max,
                "the connection limit is reached: idle connections are closed, new ones wait; raise the limit of open files (`ulimit -n`, LimitNOFILE=)"
            );
        }
        // The semaphore is never closed.
        self.0.permits.clone().acquire_owned().await.ok()
    }
}

/// Whether a connection failed because this machine is out of resources, and not because of the servo.
pub(crate) fn is_local_fault(error: &io::Error) -> bool {
    let ours = [Errno::MFILE, Errno::NFILE, Errno::NOBUFS, Errno::NOMEM, Errno::ADDRNOTAVAIL];
    Errno::from_io_error(error).is_some_and(|errno| ours.contains(&errno))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn the_limit_leaves_a_file_descriptor_for_each_clients_servo() {
        let limit = ConnectionLimit::for_files(OTHER_FILES + 100);
        let permits: Vec<_> = (0..50).map(|_| limit.permit().now_or_never().unwrap()).collect();
        assert!(limit.is_full() && limit.permit().now_or_never().is_none());
        assert!(limit.spare_permit().is_none());
        drop(permits);
        let spare: Vec<_> = std::iter::from_fn(|| limit.spare_permit()).collect();
        assert_eq!(spare.len(), 25, "clients come first");
        assert!(!limit.is_full() && limit.permit().now_or_never().is_some());
        assert_eq!(ConnectionLimit::for_files(0).0.max, 16, "at least this many");
    }

    #[test]
    fn lack_of_local_resources_is_told_from_a_servos_failure() {
        assert!(is_local_fault(&io::Error::from_raw_os_error(Errno::MFILE.raw_os_error())));
        assert!(!is_local_fault(&io::ErrorKind::ConnectionRefused.into()));
        assert!(!is_local_fault(&io::Error::from_raw_os_error(Errno::CONNREFUSED.raw_os_error())));
    }
}
