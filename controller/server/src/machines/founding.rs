//! Puts the certificate authority of a new cluster into the replicated state, once.

use std::time::Duration;

use pontoon_core::command::FoundTrust;
use pontoon_kit::Authority;
use pontoon_model::{Digest, SecretPlace};
use tokio::time::sleep;

use crate::config::FoundingConfig;
use crate::leader::{LeaderTask, Term};
use crate::sealing::SealingKeys;
use crate::trust::SignError;
use pontoon_consensus::{Proposer, StateFeed};

const RETRY: Duration = Duration::from_secs(1);

/// Proposes the authority of the configuration while the state has none.
pub struct AuthorityFounder {
    pub config: FoundingConfig,
    pub feed: StateFeed,
    pub proposer: Proposer,
    /// Encrypts the authority's key.
    pub sealing: SealingKeys,
}

impl LeaderTask for AuthorityFounder {
    const NAME: &'static str = "certificate authority setup";

    async fn lead(&mut self, _: &Term) {
        let mut logged: Option<String> = None;
        loop {
            if self.feed.snapshot().trust().founding().is_some() {
                return;
            }
            // The authority's key must be sealed, and a new cluster has its sealing key only after a moment.
            if self.feed.snapshot().trust().sealing_key().is_some()
                && let Err(why) = self.found().await
                && logged.as_ref() != Some(&why)
            {
                tracing::warn!(%why, "could not commit the cluster's certificate authority; trying again");
                logged = Some(why);
            }
            sleep(RETRY).await;
        }
    }
}

impl AuthorityFounder {
    async fn found(&self) -> Result<(), String> {
        let command = self.command().map_err(|error| error.to_string())?;
        self.proposer.propose(command.into()).await.map_err(|error| error.to_string())?;
        tracing::info!(cluster = %self.config.cluster, "the cluster's certificate authority is committed; controllers now issue certificates");
        Ok(())
    }

    fn command(&self) -> Result<FoundTrust, SignError> {
        let authority = Authority::load(&self.config.ca_dir)?;
        let fingerprint = Digest(authority.fingerprint()?.0);
        let place = SecretPlace::Authority(fingerprint);
        let key = self.sealing.seal(self.feed.snapshot().trust(), &place, authority.key())?;
        Ok(FoundTrust {
            cluster: self.config.cluster.clone(),
            certificate_life: self.config.certificate_life_s,
            fingerprint,
            certificate: authority.certificate().to_owned(),
            key,
        })
    }
}
