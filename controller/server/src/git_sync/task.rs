//! The leader's loops: for each connected repository, one for its branch and one for its pull requests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pontoon_core::State;
use pontoon_core::command::{GitNote, NoteGit};
use pontoon_kit::Backoff;
use pontoon_model::AppName;
use pontoon_model::git::{Check, GitRow, Part};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::address::Address;
use super::attempt::advanced;
use super::checkout::{Checkout, Credentials};
use super::forge::ForgeClient;
use super::{GitSync, open, shortened};
use crate::leader::{LeaderTask, Term};
use crate::rest::Api;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Key, state_at};

/// Between two looks at a state that keeps changing.
const STATE_PAUSE: Duration = Duration::from_millis(100);
/// Between two checks of a repository, however many webhooks arrive.
const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// After a failed check, unless the repository is polled more often anyway.
const RETRY: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(300));

impl GitSync {
    pub(super) fn forge(&self, row: &GitRow) -> ApiResult<Option<ForgeClient>> {
        let found = row.remote.as_ref().and_then(|remote| remote.forge.clone().zip(remote.token.as_ref()));
        found
            .map(|(forge, token)| ForgeClient::new(&self.downloads, forge, open(&self.api.cluster, &row.app, token)?))
            .transpose()
    }
}

impl LeaderTask for GitSync {
    const NAME: &'static str = "deploying from repositories";

    async fn lead(&mut self, _: &Term) {
        let (mut feed, mut running) = (self.api.cluster.feed.clone(), BTreeMap::new());
        loop {
            let mut before = std::mem::take(&mut running);
            let state = feed.snapshot();
            let is_followed =
                |row: &&Arc<GitRow>| row.remote.is_some() && state.check_repository_not_paused(&row.app).is_ok();
            for row in state.git_rows().filter(is_followed) {
                let has_pulls = row.previews.is_some() || !row.pulls.is_empty();
                for part in [Part::Branch].into_iter().chain(has_pulls.then_some(Part::PullRequests)) {
                    let connection =
                        || Connection { api: self.api.clone(), app: row.app.clone(), generation: row.generation };
                    let start = || AbortOnDropHandle::new(pontoon_kit::spawn(follow(self.clone(), connection(), part)));
                    running
                        .insert((row.generation, part), before.remove(&(row.generation, part)).unwrap_or_else(start));
                }
            }
            drop((before, state));
            tokio::join!(feed.changed(), sleep(STATE_PAUSE));
        }
    }
}

/// One generation of an app's git settings.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) api: Api,
    pub(super) app: AppName,
    generation: u64,
}

impl Connection {
    pub(super) fn row(&self) -> ApiResult<Arc<GitRow>> {
        let row = self
            .api
            .cluster
            .feed
            .look(|state| state.git_of(&self.app).filter(|row| row.generation == self.generation).cloned());
        row.ok_or_else(|| ApiError::unavailable("the git settings have changed"))
    }

    pub(super) fn command(&self, note: GitNote) -> NoteGit {
        NoteGit { app: self.app.clone(), generation: self.generation, note: note.into() }
    }

    /// Returns when this controller's state has it.
    pub(super) async fn note(&self, note: GitNote) -> ApiResult<()> {
        let (_, index) = self.api.cluster.propose(Key::none(), self.command(note)).await?;
        state_at(&self.api.cluster.feed, index).await.map(drop)
    }
}

/// What a loop keeps between its checks. All else is in the state, so that the next leader continues.
pub(super) struct Watcher {
    pub(super) connection: Connection,
    pub(super) checkout: Checkout,
    pub(super) forge: Option<ForgeClient>,
}

/// Returns when the settings have changed.
async fn follow(sync: GitSync, connection: Connection, part: Part) {
    let (mut kept, mut backoff) = (None, Backoff::new(RETRY.0, RETRY.1));
    while let Ok(row) = connection.row() {
        let Some(remote) = &row.remote else { return };
        let checking = async {
            let watcher = match &mut kept {
                Some(watcher) => watcher,
                None => {
                    let credentials = Credentials::of(&sync.api, &row.app, remote)?;
                    let checkout = Checkout::new(&sync, Address::parse(&remote.url)?, credentials).await?;
                    kept.insert(Watcher { connection: connection.clone(), checkout, forge: sync.forge(&row)? })
                }
            };
            match part {
                Part::Branch => watcher.check_branch().await,
                Part::PullRequests => watcher.check_pulls().await,
            }
        };
        let error = checking.await.err().map(|error| shortened(&error.into_detail().message, 1_000));
        let (mut has_failed, check) = (error.is_some(), Check { asked: row.asked, error });
        if row.checks.get(&part) != Some(&check) {
            has_failed |= connection.note(GitNote::Checked(part, check)).await.is_err();
        }
        let mut pause = Duration::from_secs(remote.poll_secs.into());
        match has_failed {
            true => pause = pause.min(backoff.wait()),
            false => backoff.reset(),
        }
        let has_news = |state: &State| {
            state.git_of(&row.app).is_none_or(|now| now.asked != row.asked || has_advanced(state, now, part))
        };
        tokio::join!(sync.api.cluster.until(pause, |state| has_news(state).then_some(())), sleep(CHECK_PAUSE));
    }
}

fn has_advanced(state: &State, row: &GitRow, part: Part) -> bool {
    match part {
        Part::Branch => row.head.iter().any(|attempt| advanced(state, attempt).is_some()),
        Part::PullRequests => {
            row.pulls.values().flat_map(|pull| &pull.attempt).any(|attempt| advanced(state, attempt).is_some())
        }
    }
}
