//! Notices when the runtime stops answering, as Docker does when its disk or one of its containers hangs.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

/// Docker needs some seconds for a restart.
const PATIENCE: Duration = Duration::from_secs(30);

pub(super) struct Silence {
    answered_at: Instant,
    silent: watch::Sender<bool>,
}

impl Silence {
    pub(super) fn new(silent: watch::Sender<bool>) -> Self {
        Self { answered_at: Instant::now(), silent }
    }

    /// Call this regularly.
    pub(super) fn check(&self) {
        let is_silent = self.answered_at.elapsed() >= PATIENCE;
        if is_silent && self.silent.send_if_modified(|silent| !std::mem::replace(silent, true)) {
            tracing::warn!(
                seconds = PATIENCE.as_secs(),
                "the runtime does not answer: running servos stay, and this host takes no new ones until it does"
            );
        }
    }

    /// The runtime has answered.
    pub(super) fn end(&mut self) {
        self.answered_at = Instant::now();
        if self.silent.send_if_modified(std::mem::take) {
            tracing::info!("the runtime answers again: this host takes new servos");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_runtime_is_silent_after_half_a_minute_without_an_answer() {
        let (sender, mut silent) = watch::channel(false);
        let mut silence = Silence::new(sender);
        tokio::time::advance(Duration::from_secs(25)).await;
        silence.end();
        tokio::time::advance(Duration::from_secs(25)).await;
        silence.check();
        assert!(!silent.has_changed().unwrap());
        tokio::time::advance(Duration::from_secs(5)).await;
        silence.check();
        assert!(*silent.borrow_and_update());
        // A session begins anew with each change, so there is one only.
        silence.check();
        assert!(!silent.has_changed().unwrap());
        silence.end();
        assert!(!*silent.borrow_and_update());
        silence.end();
        assert!(!silent.has_changed().unwrap());
    }
}
