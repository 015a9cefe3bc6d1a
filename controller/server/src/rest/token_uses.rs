//! Records when API tokens were last used.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pontoon_consensus::Proposer;
use pontoon_core::{Command, command};
use pontoon_model::{Timestamp, TokenId};

/// How often uses are committed, many in one entry. Uses that are lost when the controller stops are recorded at the
/// next use.
const COMMIT_EVERY: Duration = Duration::from_secs(30);

/// Tokens that were used at this controller since the last commit. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct TokenUses {
    uses: Arc<Mutex<BTreeMap<TokenId, Timestamp>>>,
}

impl TokenUses {
    /// Records a use. Called only if the time in the state is old, so rarely.
    pub fn note(&self, id: TokenId, at: Timestamp) {
        self.lock().insert(id, at);
    }

    fn take(&self) -> Vec<(TokenId, Timestamp)> {
        std::mem::take(&mut *self.lock()).into_iter().collect()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<TokenId, Timestamp>> {
        self.uses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Commits the recorded uses regularly. Never returns.
    pub async fn run(self, proposer: Proposer) {
        loop {
            tokio::time::sleep(COMMIT_EVERY).await;
            self.commit(&proposer).await;
        }
    }

    /// Commits the recorded uses. Not retried: the next use of a token records it again.
    pub(crate) async fn commit(&self, proposer: &Proposer) {
        let uses = self.take();
        if !uses.is_empty()
            && let Err(error) = proposer.propose(Command::from(command::NoteTokenUse { uses })).await
        {
            tracing::debug!(%error, "could not commit the last uses of API tokens");
        }
    }
}
