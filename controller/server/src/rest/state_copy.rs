//! A state for a dry run. Commands are applied to it as to the real one, but enter no log.

use std::sync::Arc;

use pontoon_consensus::StateFeed;
use pontoon_core::{Entry, KeyedCommand, Outcome, State};
use pontoon_model::{IdempotencyKey, Timestamp};
use tokio::sync::watch;

/// Clones share the state.
#[derive(Clone)]
pub(crate) struct StateCopy {
    state: watch::Sender<Arc<State>>,
    #[cfg(test)]
    proposed: Arc<std::sync::Mutex<Vec<pontoon_core::Command>>>,
}

impl StateCopy {
    pub(crate) fn of(state: State) -> Self {
        Self {
            state: watch::Sender::new(Arc::new(state)),
            #[cfg(test)]
            proposed: Arc::default(),
        }
    }

    pub(crate) fn get(&self) -> Arc<State> {
        self.state.borrow().clone()
    }

    pub(crate) fn set(&self, state: State) {
        self.state.send_replace(Arc::new(state));
    }

    /// The commands since the last call, also those that were refused.
    #[cfg(test)]
    pub(crate) fn take_proposed(&self) -> Vec<pontoon_core::Command> {
        std::mem::take(&mut self.proposed.lock().unwrap())
    }

    pub(super) fn feed(&self) -> StateFeed {
        StateFeed::of(self.state.subscribe())
    }

    /// Applies them as one entry. Returns their outcomes and its index.
    pub(super) fn apply(&self, mut commands: Vec<KeyedCommand>, time: Timestamp) -> (Vec<Outcome>, u64) {
        #[cfg(test)]
        self.proposed.lock().unwrap().extend(commands.iter().map(|keyed| keyed.command.clone()));
        let mut state = State::clone(&self.get());
        let index = state.index() + 1;
        // Keys that were born at the real index would expire in a long dry run.
        for (number, command) in (0..).zip(&mut commands) {
            command.key = IdempotencyKey::born(index - 1, number);
        }
        let outcomes = state.apply(index, &Entry { time, commands });
        self.set(state);
        (outcomes, index)
    }
}
