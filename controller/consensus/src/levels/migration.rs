//! Raises a cluster of a version before the previous one to [`level::OLDEST`], with one entry of its log.
//!
//! No file is rewritten, so a crash or a full disk leaves the cluster as it was. Until then it accepts no other command.
//! It waits while an older machine runs: that may be a rolling upgrade, which must still be able to go back.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use pontoon_core::{State, level};
use pontoon_model::version;
use tokio::time::sleep;

use super::Levels;

/// A refused agent or balancer tries the next controller within 2 s, and a cluster has at most five.
const QUIET: Duration = Duration::from_secs(10);

/// Whether a state of this level has data of an older version. An empty one has none.
pub(super) fn is_due(level: u32) -> bool {
    level > level::FIRST && level < level::OLDEST
}

/// Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct Migration {
    /// An older machine that has connected since the present attempt began.
    refused: Arc<ArcSwapOption<String>>,
    /// Why the last attempt has failed.
    obstacle: Arc<ArcSwapOption<String>>,
}

impl Migration {
    pub(super) fn explain(&self) -> String {
        match self.obstacle.load_full() {
            Some(obstacle) => format!("the data of an older version is not migrated yet: {obstacle}"),
            None => format!("the data of an older version is being migrated; try again in {} s", QUIET.as_secs()),
        }
    }
}

fn still_runs(machine: &str) -> String {
    format!(
        "{machine} runs a Pontoon older than {}. Stop Pontoon on all machines, install the new version on all, and \
         start them again; or put the former version back",
        version::PREVIOUS
    )
}

impl Levels {
    /// Whether a cluster at this level still has the data of an older version.
    pub fn awaits_migration(level: u32) -> bool {
        is_due(level)
    }

    /// For an agent or balancer whose session was refused for its version.
    pub fn note_older_machine(&self, machine: String) {
        self.blockers.migration.refused.store(Some(machine.into()));
    }

    /// Why the cluster accepts no change yet, if it still has the data of an older version.
    pub fn pending_migration(&self) -> Option<String> {
        is_due(self.feed.look(State::feature_level)).then(|| self.blockers.migration.explain())
    }

    /// Fails if this controller has data of an older version, and a member still runs such a version.
    pub async fn check_older_members(&self) -> Result<(), String> {
        if !is_due(self.feed.look(State::feature_level)) {
            return Ok(());
        }
        let mut answers = self.ask_members().await.into_iter();
        let older = answers.find(|(_, answer)| answer.as_ref().is_some_and(|one| one.feature_level < level::OLDEST));
        older.map_or(Ok(()), |(name, _)| Err(still_runs(&format!("controller {name}"))))
    }

    /// One attempt. A member that is down does not hold it back, since it could not be removed before.
    pub(super) async fn migrate(&self, from: u32) {
        let Migration { refused, obstacle } = &self.blockers.migration;
        refused.store(None);
        let attempt = async {
            let mut feed = self.feed.clone();
            let is_replayed = async { while feed.changed().await.feature_level() == from {} };
            tokio::select! {
                biased;
                () = is_replayed => return Ok(()),
                () = sleep(QUIET) => {}
            }
            self.check_older_members().await?;
            refused.load_full().map_or(Ok(()), |machine| Err(still_runs(&machine)))?;
            self.raise(from, level::OLDEST).await.map(drop).map_err(|error| error.to_string())
        };
        let failure = attempt.await.err();
        failure.iter().for_each(|why| tracing::error!("the data of an older version is not migrated yet: {why}"));
        obstacle.store(failure.map(Arc::new));
    }
}
