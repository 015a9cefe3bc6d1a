//! Lets the app run only while its host has the lease for its volumes. The agent keeps the end of the lease in a file, in milliseconds of
//! `CLOCK_BOOTTIME`. This program enforces it, since containers outlive their agent.

use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::signal::{SigEvent, SigevNotify, Signal};
use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};
use nix::time::{ClockId, clock_gettime};

pub struct Lease {
    file: PathBuf,
    /// Also expires while the machine is suspended.
    timer: Timer,
}

impl Lease {
    pub fn new(file: &Path) -> nix::Result<Self> {
        let event = SigEvent::new(SigevNotify::SigevSignal { signal: Signal::SIGALRM, si_value: 0 });
        Ok(Self { file: file.to_owned(), timer: Timer::new(ClockId::CLOCK_BOOTTIME, event)? })
    }

    fn end(&self) -> Duration {
        let millis = std::fs::read_to_string(&self.file).ok().and_then(|text| text.parse().ok());
        Duration::from_millis(millis.unwrap_or(0))
    }

    pub fn left(&self) -> Duration {
        clock_gettime(ClockId::CLOCK_BOOTTIME).map_or(Duration::ZERO, |now| self.end().saturating_sub(now.into()))
    }

    /// Whether it holds now. If so, SIGALRM comes when it would end without a renewal.
    pub fn holds(&mut self) -> bool {
        let end = Expiration::OneShot(self.end().into());
        !self.left().is_zero() && self.timer.set(end, TimerSetTimeFlags::TFD_TIMER_ABSTIME).is_ok()
    }
}
