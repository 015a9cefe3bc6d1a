//! Renews a machine's certificate long before it expires, and at once if a controller asks for it.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use pontoon_kit::{Backoff, CancellationToken, Credentials, Identity, Peer, PkiError, Role, Trust, rpc};
use pontoon_model::Digest;
use pontoon_proto::services::EnrolmentClient;
use pontoon_proto::{RenewReply, RenewRequest, TrustUpdate};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tonic::transport::Channel;

use crate::machine_role;

/// Timeout of a request. The controller may have to forward it to the leader, which writes to the log.
const TIMEOUT: Duration = Duration::from_secs(15);
/// Backoff between attempts. When renewal begins, a third of the certificate's life is left.
const RETRY: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(60));
/// How often to check the clock, because timers stand still while a machine is suspended.
const CLOCK_CHECK: Duration = Duration::from_secs(60);
/// Pause after a renewal. A controller may ask for another before it knows of the new certificate.
const PAUSE: Duration = Duration::from_secs(1);

/// Counts the requests of controllers to renew the certificate.
pub type RenewalRequests = watch::Sender<u64>;

/// Applies the trust that a controller has sent, and asks for a renewal if it demands one.
pub fn apply_trust(credentials: &Credentials, asked: &RenewalRequests, now: TrustUpdate) -> Result<(), PkiError> {
    let revoked = now.revoked.iter().map(|Digest(key)| pontoon_kit::KeyId(*key)).collect();
    credentials.update_trust(&Trust { roots: now.roots, revoked })?;
    if now.renew {
        asked.send_modify(|times| *times += 1);
    }
    Ok(())
}

/// Renews the certificate of a machine.
#[derive(Debug)]
pub struct Renewal {
    pub credentials: Credentials,
    /// The folder of key and certificates.
    pub folder: PathBuf,
    /// Requests of controllers for a renewal.
    pub asked: watch::Receiver<u64>,
}

/// Why an attempt failed.
#[derive(Debug, thiserror::Error)]
enum RenewalError {
    #[error(transparent)]
    Pki(#[from] PkiError),
    #[error("no connection can be made")]
    Channel(#[from] tonic::transport::Error),
    #[error("{0}")]
    Call(String),
    #[error("no answer within {} s", TIMEOUT.as_secs())]
    Silent,
    #[error("{why}")]
    Refused { why: String },
    #[error("{why}")]
    Unavailable { why: String },
    #[error("the new certificate is for {got}, not for {own}")]
    Another { got: Peer, own: Peer },
}

impl Renewal {
    /// Renews the certificate whenever that is due, until `stop`. Tries the `controllers` one after the other.
    pub async fn keep(mut self, controllers: impl Fn() -> Vec<SocketAddr> + Send, stop: CancellationToken) {
        let mut refusals = self.credentials.refusals();
        loop {
            tokio::select! {
                () = self.due() => {}
                // A peer refused the certificate: it has expired, or its authority is no longer trusted.
                Ok(()) = refusals.changed() => {}
                () = stop.cancelled() => return,
            }
            tokio::select! {
                () = self.until_renewed(&controllers) => refusals.mark_unchanged(),
                () = stop.cancelled() => return,
            }
            tokio::select! {
                () = sleep(PAUSE) => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// Renews the certificate only when peers refuse it, and runs forever. The caller takes care of regular renewals.
    pub async fn renew_when_refused(mut self, controllers: impl Fn() -> Vec<SocketAddr> + Send) {
        let mut refusals = self.credentials.refusals();
        while refusals.changed().await.is_ok() {
            self.until_renewed(&controllers).await;
            refusals.mark_unchanged();
            sleep(PAUSE).await;
        }
    }

    /// Waits until two thirds of the certificate's life have passed, or a controller asks for a renewal.
    async fn due(&mut self) {
        loop {
            let due =
                self.credentials.identity().validity().map_or(SystemTime::UNIX_EPOCH, |validity| validity.renew_at());
            let Ok(left) = due.duration_since(SystemTime::now()) else { return };
            tokio::select! {
                changed = self.asked.changed() => match changed {
                    Ok(()) => return,
                    // The sender is gone, so only the clock counts.
                    Err(_) => sleep(left.min(CLOCK_CHECK)).await,
                },
                () = sleep(left.min(CLOCK_CHECK)) => {}
            }
        }
    }

    async fn until_renewed(&mut self, controllers: &impl Fn() -> Vec<SocketAddr>) {
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        loop {
            let mut last = None;
            for address in controllers() {
                // This renewal fulfils all requests so far.
                self.asked.mark_unchanged();
                match self.renew_from(address).await {
                    Ok(()) => {
                        let ends = self.credentials.identity().validity().ok().map(|validity| validity.ends);
                        let left = ends.and_then(|ends| ends.duration_since(SystemTime::now()).ok());
                        let days = left.map(|left| left.as_secs() / (24 * 3600));
                        return tracing::info!(days, "renewed the certificate; it is valid for this many days");
                    }
                    Err(error) => last = Some((address, error)),
                }
            }
            if let Some((address, error)) = last {
                tracing::warn!(%address, %error, "cannot renew the certificate yet; retrying");
            }
            sleep(backoff.wait()).await;
        }
    }

    async fn renew_from(&self, address: SocketAddr) -> Result<(), RenewalError> {
        let identity = self.credentials.identity();
        let own = identity.peer()?;
        let request = RenewRequest {
            role: machine_role(own.role),
            name: own.id.clone(),
            request: Identity::request(&identity.key)?.into(),
        };
        let refusals = self.credentials.refusals();
        let known = rpc::channel(address, Role::Controller, &self.credentials)?;
        let reply = match ask(known, request.clone()).await? {
            // The certificate was refused. Try without one: the signed request proves who this is.
            Err(_) if refusals.has_changed().unwrap_or(false) => {
                ask(rpc::anonymous_channel(address, Role::Controller, &self.credentials)?, request).await?
            }
            reply => reply,
        };
        match reply.map_err(|status| RenewalError::Call(status.message().to_owned()))? {
            RenewReply::Renewed { certificate, roots } => {
                let renewed = Identity { ca: roots.clone(), certificate: certificate.clone(), key: identity.key };
                let got = renewed.peer()?;
                if got != own {
                    return Err(RenewalError::Another { got, own });
                }
                // Check that it is usable before it replaces the old one.
                Credentials::new(renewed.clone())?;
                renewed.save(&self.folder)?;
                self.credentials.renew(certificate)?;
                self.credentials.update_trust(&Trust { roots, ..self.credentials.trust() })?;
                Ok(())
            }
            RenewReply::Refused { why } => Err(RenewalError::Refused { why }),
            RenewReply::Unavailable { why } => Err(RenewalError::Unavailable { why }),
        }
    }
}

async fn ask(channel: Channel, request: RenewRequest) -> Result<Result<RenewReply, Status>, RenewalError> {
    let answered = timeout(TIMEOUT, EnrolmentClient::new(channel).renew(request)).await;
    Ok(answered.map_err(|_| RenewalError::Silent)?.map(tonic::Response::into_inner))
}
