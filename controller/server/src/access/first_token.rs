//! Makes the token of a controller's `token_file` the cluster's first API token.

use std::path::{Path, PathBuf};
use std::time::Duration;

use pontoon_consensus::{Leadership, Proposer, StateFeed};
use pontoon_core::{Command, command};
use pontoon_model::{Digest, Scope};
use tokio::sync::watch;

/// How often it is checked whether the token can be committed: the feature level of a new cluster first rises when all
/// its controllers have answered.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// How long the link that `controller init` has printed signs a browser in, from the cluster's first start.
pub const FIRST_LINK_LIFE: Duration = Duration::from_secs(3600);

/// Where `controller init` leaves the hash of that link's token.
pub fn first_link_file(token_file: &Path) -> PathBuf {
    token_file.with_added_extension("link")
}

/// If the cluster has no API token, the leader commits the one of its file, and then that of the link. Returns once there is one.
pub async fn adopt(
    hash: Digest,
    link: Option<Digest>,
    proposer: Proposer,
    feed: StateFeed,
    leadership: watch::Receiver<Leadership>,
) {
    let command = Command::from(command::AdoptApiToken { hash });
    loop {
        let (has_tokens, level) = feed.look(|state| (state.has_api_tokens(), state.feature_level()));
        if has_tokens {
            return;
        }
        if leadership.borrow().leading && level >= command.level() {
            match proposer.propose(command.clone()).await {
                Ok(_) => {
                    tracing::info!("the token of this controller's token_file is the cluster's first API token");
                    if let Some(hash) = link {
                        return add_link(hash, &proposer).await;
                    }
                }
                Err(error) => tracing::warn!(%error, "cannot commit the first API token yet"),
            }
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

async fn add_link(hash: Digest, proposer: &Proposer) {
    let (name, scopes) = ("link to the dashboard".to_owned(), [Scope::Admin].into());
    let create = command::CreateApiToken { hash, name, scopes, ttl: Some(FIRST_LINK_LIFE) };
    if let Err(error) = proposer.propose(create.into()).await {
        tracing::warn!(%error, "the link that `controller init` printed will not work; `pontoon dashboard` prints another");
    }
}
