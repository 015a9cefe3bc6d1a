//! Writes responses that are ready at the same time together.
//!
//! One log entry commits the writes of many clients, so their responses are ready at the same moment. tokio runs a task
//! that another one wakes before those in its queue, so a connection used to be written to after every one or two
//! responses. Now a connection with several requests yields once, goes to the end of the queue, and finds all responses
//! that were completed meanwhile: a seventh more writes with 1,024 clients (bench `store`).

use std::task::Context;

use tokio_util::task::TaskTracker;

/// Smallest number of in-flight requests at which yielding pays off.
const MIN_REQUESTS: usize = 2;

/// Decides when a connection's task yields.
#[derive(Debug, Default)]
pub(super) struct Yielding {
    yielded: bool,
}

impl Yielding {
    /// Whether the task, which was just woken, should let other tasks run first. If so, it is woken again behind them.
    /// `requests` counts its in-flight requests.
    pub(super) fn should_yield(&mut self, requests: &TaskTracker, cx: &Context<'_>) -> bool {
        self.yielded = !self.yielded && requests.len() >= MIN_REQUESTS;
        if self.yielded {
            cx.waker().wake_by_ref();
        }
        self.yielded
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn a_connection_yields_every_other_time_and_only_with_several_requests() {
        let (requests, mut yielding) = (TaskTracker::new(), Yielding::default());
        let cx = Context::from_waker(Waker::noop());
        let _one = requests.token();
        assert!(!yielding.should_yield(&requests, &cx), "a single request does not yield");
        let other = requests.token();
        let yields: Vec<bool> = (0..4).map(|_| yielding.should_yield(&requests, &cx)).collect();
        assert_eq!(yields, [true, false, true, false]);
        drop(other);
        assert!(!yielding.should_yield(&requests, &cx));
    }
}
