//! Makes the token of a controller's `token_file` the cluster's first API token.

use std::path::{Path, PathBuf};
use std::time::Duration;

use pontoon_consensus::{Proposer, StateFeed};
use pontoon_core::{Command, State, command};
use pontoon_model::{Digest, Scope};

use crate::leader::{LeaderTask, Term};

/// How often it is checked whether the token can be committed: the feature level of a new cluster first rises when all
/// its controllers have answered.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// How long the link that `controller init` has printed signs a browser in, from the cluster's first start.
pub const FIRST_LINK_LIFE: Duration = Duration::from_secs(3600);

/// Where `controller init` leaves the hash of that link's token.
pub fn first_link_file(token_file: &Path) -> PathBuf {
    token_file.with_added_extension("link")
}

/// If the cluster has no API token, commits the one of `token_file`, and then that of the link.
pub(crate) struct FirstToken {
    pub(crate) hash: Digest,
    pub(crate) link: Option<Digest>,
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
}

impl LeaderTask for FirstToken {
    const NAME: &'static str = "the first token";

    async fn lead(&mut self, term: &Term) {
        let command = Command::from(command::AdoptApiToken { hash: self.hash });
        while !self.feed.look(State::has_api_tokens) {
            // No later leader adds the link, because the cluster has a token by then.
            term.uninterrupted(self.adopt(command.clone())).await;
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}

impl FirstToken {
    async fn adopt(&mut self, command: Command) {
        if let Err(error) = self.proposer.propose(command).await {
            return tracing::warn!(%error, "cannot commit the first API token yet");
        }
        tracing::info!("the token of this controller's token_file is the cluster's first API token");
        if let Some(hash) = self.link.take() {
            add_link(hash, &self.proposer).await;
        }
    }
}

async fn add_link(hash: Digest, proposer: &Proposer) {
    let (name, scopes) = ("link to the dashboard".to_owned(), [Scope::Admin].into());
    let create = command::CreateApiToken { hash, name, scopes, ttl: Some(FIRST_LINK_LIFE) };
    if let Err(error) = proposer.propose(create.into()).await {
        tracing::warn!(%error, "the link that `controller init` printed will not work; `pontoon dashboard` prints another");
    }
}
