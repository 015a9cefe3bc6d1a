//! Keeps this controller's trusted roots, revoked keys and certificate as the replicated state requires.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use pontoon_core::Trust as Trusted;
use pontoon_core::command::{NoteCertificate, RetireAuthority};
use pontoon_kit::{CancellationToken, Credentials, Identity, KeyId, PkiError, Trust, next_tick};
use pontoon_model::{Digest, MachineRole, Timestamp};
use tokio::sync::watch;
use tokio::time::timeout;

use super::authority::{SignError, roots, sign};
use super::updates::needs_certificate;
use crate::sealing::SealingKeys;
use pontoon_consensus::{Leadership, Proposer, Reads, StateFeed};

/// How often it is checked whether something is due without a change of the state, such as a renewal.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Updates this controller's [`Credentials`] from the state.
pub struct TrustKeeper {
    pub name: String,
    pub credentials: Credentials,
    /// Folder of its key and certificates.
    pub folder: PathBuf,
    pub feed: StateFeed,
    /// Records new certificates.
    pub proposer: Proposer,
    /// Decrypts the authority's key.
    pub sealing: SealingKeys,
    /// Tells how far this controller must have applied the log to be up to date.
    pub reads: Reads,
    pub leadership: watch::Receiver<Leadership>,
}

impl TrustKeeper {
    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut trusted = self.feed.trust();
        let mut caught_up = false;
        loop {
            // A controller that has just joined or was down replays former states, whose authorities may no longer be
            // trusted or used for signing.
            caught_up = caught_up || self.has_caught_up().await;
            let trust = trusted.borrow_and_update().clone();
            match (trust.founding(), caught_up) {
                (None, _) => {}
                (Some(_), false) => self.renew_expired(&trust),
                (Some(_), true) => self.follow(&trust).await,
            }
            tokio::select! {
                () = stop.cancelled() => return,
                Ok(()) = trusted.changed() => {}
                () = next_tick(CHECK_EVERY) => {}
            }
        }
    }

    async fn follow(&self, trust: &Trusted) {
        if let Err(error) = self.update_trust(trust) {
            tracing::error!(%error, "could not update the trusted roots and revoked keys");
        }
        if let Err(why) = self.renew_own(trust).await {
            tracing::warn!(%why, "could not renew this controller's certificate; trying again");
        }
        self.retire_former(trust, self.feed.snapshot().time()).await;
    }

    /// Whether this controller has applied all that was committed before now.
    async fn has_caught_up(&self) -> bool {
        match timeout(CHECK_EVERY, self.reads.index()).await {
            Ok(Ok(index)) => self.feed.snapshot().index() >= index,
            Ok(Err(_)) | Err(_) => false,
        }
    }

    /// Every controller has the authority's key and can renew an expired certificate alone. That is needed if all
    /// controllers were down until their certificates expired: then they cannot connect to each other, and there is no
    /// leader.
    fn renew_expired(&self, trust: &Trusted) {
        let identity = self.credentials.identity();
        let ended = identity.validity().is_ok_and(|validity| validity.ends <= SystemTime::now());
        let known = identity.key_id().ok().zip(trust.machine(MachineRole::Controller, &self.name));
        if ended && known.is_some_and(|(key, row)| row.key == Digest(key.0)) {
            match self.sign_own(trust, &identity).and_then(|(renewed, _)| Ok(self.install(renewed)?)) {
                Ok(()) => tracing::info!("renewed this controller's expired certificate"),
                Err(error) => {
                    tracing::error!(%error, "this controller's certificate has expired and could not be renewed")
                }
            }
        }
    }

    fn update_trust(&self, trust: &Trusted) -> Result<(), PkiError> {
        let revoked = trust.revoked().map(|revoked| KeyId(revoked.key.0)).collect();
        let now = Trust { roots: roots(trust), revoked };
        let before = self.credentials.trust();
        if now == before {
            return Ok(());
        }
        self.credentials.set_trust(&now)?;
        if now.roots != before.roots {
            self.credentials.identity().save(&self.folder)?;
        }
        Ok(())
    }

    async fn renew_own(&self, trust: &Trusted) -> Result<(), String> {
        let identity = self.credentials.identity();
        let own = identity.key_id().map_err(|error| error.to_string())?;
        if trust.is_revoked(&Digest(own.0)) {
            return Err("its key was revoked: this machine no longer belongs to the cluster".to_owned());
        }
        let due = identity.validity().map_or(SystemTime::UNIX_EPOCH, |validity| validity.renew_at());
        let key = Some(Digest(own.0));
        if due > SystemTime::now() && !needs_certificate(trust, MachineRole::Controller, &self.name, key) {
            return Ok(());
        }
        let known = trust.machine(MachineRole::Controller, &self.name);
        if known.is_some_and(|row| Some(row.key) != key) {
            return Err(format!("another machine is registered as controller {}", self.name));
        }
        let (renewed, note) = self.sign_own(trust, &identity).map_err(|error| error.to_string())?;
        let (_, index) = self.proposer.propose(note.into()).await.map_err(|error| error.to_string())?;
        // Installed only after it is recorded: the others accept no other certificate.
        self.install(renewed).map_err(|error| error.to_string())?;
        // Waits until this controller has applied it, so that it is not renewed again.
        let _ = timeout(CHECK_EVERY, self.feed.at(index)).await;
        tracing::info!("this controller's certificate was renewed");
        Ok(())
    }

    fn install(&self, renewed: Identity) -> Result<(), PkiError> {
        renewed.save(&self.folder)?;
        self.credentials.renew(renewed.certificate)
    }

    fn sign_own(&self, trust: &Trusted, identity: &Identity) -> Result<(Identity, NoteCertificate), SignError> {
        let request = Identity::request(&identity.key)?;
        let signed = sign((trust, &self.sealing), MachineRole::Controller, &self.name, &request)?;
        let note = signed.to_command(MachineRole::Controller, self.name.clone());
        Ok((Identity { certificate: signed.certificate, ..identity.clone() }, note))
    }

    /// Retires the former authority once no machine uses a certificate of it any more.
    async fn retire_former(&self, trust: &Trusted, now: Timestamp) {
        if !self.leadership.borrow().leading || trust.behind(now).next().is_some() {
            return;
        }
        let Some(fingerprint) = trust.former().map(|row| row.fingerprint) else { return };
        match self.proposer.propose(RetireAuthority { fingerprint, force: false }.into()).await {
            Ok(_) => tracing::info!(authority = %fingerprint.short(), "retired the former certificate authority"),
            Err(error) => tracing::debug!(%error, "could not retire the former certificate authority; trying again"),
        }
    }
}
