//! Heartbeat and election timeouts: measured, chosen by the leader for all controllers, and applied while they run.

mod choice;
mod flush;
mod measure;
mod pace;
mod ticks;

pub(crate) use self::flush::FlushTimes;
pub use self::measure::TimingNow;
pub(crate) use self::measure::{TimingState, TimingTask};
pub use self::pace::PacedInstant;
pub(crate) use self::pace::{Pace, real};
pub(super) use self::ticks::drive_ticks;
