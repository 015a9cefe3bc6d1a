//! A machine's own certificate and the authorities it trusts. Both can change at run time.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use arc_swap::ArcSwap;
use rustls::{ClientConfig, ServerConfig, version};
use rustls_pki_types::PrivateKeyDer;
use rustls_pki_types::pem::PemObject;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::detour::Detour;
use super::verify::Verifiers;
use super::{ALPN, provider};
use crate::pki::{Identity, KeyId, PkiError, certificates};

/// Trusted authorities and revoked keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Trust {
    /// The certificates of the authorities, PEM.
    pub roots: String,
    pub revoked: BTreeSet<KeyId>,
}

/// A machine's key, certificates and trust. They can change at any time: each handshake uses the newest, and connections of
/// revoked keys end. Clones share the same state.
#[derive(Clone)]
pub struct Credentials {
    shared: Arc<Shared>,
}

struct Shared {
    current: ArcSwap<Current>,
    /// Open connections with the peer's key.
    live: Mutex<HashMap<u64, (KeyId, CancellationToken)>>,
    next: AtomicU64,
    /// How often a peer refused this machine's certificate.
    refusals: watch::Sender<u64>,
    /// Whether a peer reported that this machine's key is revoked.
    revoked_here: watch::Sender<bool>,
    /// Serializes changes.
    changing: Mutex<()>,
    /// Weak, because a detour uses these credentials itself.
    detour: OnceLock<Weak<dyn Detour>>,
}

struct Current {
    identity: Identity,
    revoked: Arc<BTreeSet<KeyId>>,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    anonymous: Arc<ClientConfig>,
}

impl Current {
    fn new(identity: Identity, revoked: Arc<BTreeSet<KeyId>>) -> Result<Self, PkiError> {
        let roots = certificates("the authorities' certificates", &identity.ca)?;
        let chain = certificates("a certificate", &identity.certificate)?;
        let key = || {
            PrivateKeyDer::from_pem_slice(identity.key.as_bytes())
                .map_err(|error| PkiError::Pem { what: "a key", why: error.to_string() })
        };
        let verifiers = Verifiers::new(&chain, &roots, &revoked)?;
        // Include the authorities: joining machines compare them with the fingerprint in their token.
        let shown = chain.iter().chain(&roots).cloned().collect();
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&version::TLS13])
            .map_err(PkiError::Tls)?
            .with_client_cert_verifier(verifiers.of_clients)
            .with_single_cert(shown, key()?)
            .map_err(PkiError::Tls)?;
        server.alpn_protocols = vec![ALPN.to_vec()];
        let client = || {
            let builder = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&version::TLS13]);
            let builder = builder.map_err(PkiError::Tls)?.dangerous();
            Ok::<_, PkiError>(builder.with_custom_certificate_verifier(verifiers.of_servers.clone()))
        };
        let mut known = client()?.with_client_auth_cert(chain, key()?).map_err(PkiError::Tls)?;
        let mut anonymous = client()?.with_no_client_auth();
        known.alpn_protocols = vec![ALPN.to_vec()];
        anonymous.alpn_protocols = vec![ALPN.to_vec()];
        let (server, client, anonymous) = (Arc::new(server), Arc::new(known), Arc::new(anonymous));
        Ok(Self { identity, revoked, server, client, anonymous })
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("identity", &self.shared.current.load().identity).finish_non_exhaustive()
    }
}

impl Credentials {
    /// Uses the certificate of `identity` and trusts its authorities.
    pub fn new(identity: Identity) -> Result<Self, PkiError> {
        let current = ArcSwap::from_pointee(Current::new(identity, Arc::default())?);
        let shared = Shared {
            current,
            live: Mutex::default(),
            next: AtomicU64::new(0),
            refusals: watch::Sender::new(0),
            revoked_here: watch::Sender::new(false),
            changing: Mutex::default(),
            detour: OnceLock::new(),
        };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Lets all gRPC channels that use these credentials take `detour`, for as long as it exists. Only the first call counts.
    pub fn set_detour(&self, detour: Weak<dyn Detour>) {
        self.shared.detour.get_or_init(|| detour);
    }

    pub(super) fn detour(&self) -> Option<Arc<dyn Detour>> {
        self.shared.detour.get()?.upgrade()
    }

    /// The current key and certificates.
    pub fn identity(&self) -> Identity {
        self.shared.current.load().identity.clone()
    }

    /// The current trust.
    pub fn trust(&self) -> Trust {
        let current = self.shared.current.load();
        Trust { roots: current.identity.ca.clone(), revoked: BTreeSet::clone(&current.revoked) }
    }

    /// Counts the connections that the peer closed because it refused this machine's certificate. In TLS 1.3 a client learns of
    /// that only after the handshake, and the layers above only see a broken connection.
    pub fn refusals(&self) -> watch::Receiver<u64> {
        self.shared.refusals.subscribe()
    }

    /// Waits until a machine with a valid certificate reports that this machine's key is revoked.
    pub async fn until_revoked(&self) {
        let mut revoked = self.shared.revoked_here.subscribe();
        // The sender is a part of `self`, so this cannot fail.
        let _ = revoked.wait_for(|revoked| *revoked).await;
    }

    /// Uses a new certificate for the same key from now on. Open connections stay.
    pub fn renew(&self, certificate: String) -> Result<(), PkiError> {
        self.change(|identity, _| identity.certificate = certificate)
    }

    /// Replaces the trust, and ends connections of revoked keys. Only for callers that know all revoked keys; others use
    /// [`Self::update_trust`].
    pub fn set_trust(&self, trust: &Trust) -> Result<(), PkiError> {
        self.change(|identity, revoked| {
            identity.ca.clone_from(&trust.roots);
            *revoked = Arc::new(trust.revoked.clone());
        })?;
        self.close_revoked();
        Ok(())
    }

    /// Replaces the authorities by those of `trust`, and adds its revoked keys to the known ones. For trust that another
    /// machine sent: a revoked key never becomes valid again, even if its owner claims so.
    pub fn update_trust(&self, trust: &Trust) -> Result<(), PkiError> {
        self.change(|identity, revoked| {
            identity.ca.clone_from(&trust.roots);
            Arc::make_mut(revoked).extend(&trust.revoked);
        })?;
        self.close_revoked();
        Ok(())
    }

    /// Adds revoked keys, and ends their connections.
    pub fn add_revoked(&self, keys: &BTreeSet<KeyId>) -> Result<(), PkiError> {
        if keys.is_subset(&self.shared.current.load().revoked) {
            return Ok(());
        }
        self.change(|_, revoked| Arc::make_mut(revoked).extend(keys))?;
        self.close_revoked();
        Ok(())
    }

    fn close_revoked(&self) {
        let revoked = self.shared.current.load().revoked.clone();
        for (key, cut) in self.live().values() {
            if revoked.contains(key) {
                cut.cancel();
            }
        }
    }

    fn change(&self, change: impl FnOnce(&mut Identity, &mut Arc<BTreeSet<KeyId>>)) -> Result<(), PkiError> {
        let _one = self.shared.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut identity, mut revoked) = {
            let now = self.shared.current.load();
            (now.identity.clone(), now.revoked.clone())
        };
        change(&mut identity, &mut revoked);
        // New TLS configurations have no sessions to resume, so every peer is verified again.
        self.shared.current.store(Arc::new(Current::new(identity, revoked)?));
        Ok(())
    }

    pub(super) fn server(&self) -> Arc<ServerConfig> {
        self.shared.current.load().server.clone()
    }

    pub(crate) fn client(&self) -> Arc<ClientConfig> {
        self.shared.current.load().client.clone()
    }

    pub(crate) fn anonymous(&self) -> Arc<ClientConfig> {
        self.shared.current.load().anonymous.clone()
    }

    /// Registers an open connection with the owner of `key`.
    pub(super) fn register(&self, key: KeyId) -> ConnectionGuard {
        let (id, cut) = (self.shared.next.fetch_add(1, Ordering::Relaxed), CancellationToken::new());
        self.live().insert(id, (key, cut.clone()));
        // The key may have been revoked since the handshake.
        if self.shared.current.load().revoked.contains(&key) {
            cut.cancel();
        }
        ConnectionGuard { credentials: self.clone(), id, cut }
    }

    fn live(&self) -> MutexGuard<'_, HashMap<u64, (KeyId, CancellationToken)>> {
        // The map stays consistent even if a thread panics while holding the lock.
        self.shared.live.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Registration of an open connection. Dropping it removes the connection.
#[derive(Debug)]
pub(super) struct ConnectionGuard {
    credentials: Credentials,
    id: u64,
    /// Cancelled when the key of the peer is revoked.
    pub(super) cut: CancellationToken,
}

impl ConnectionGuard {
    pub(super) fn report_revoked(&self) {
        self.credentials.shared.revoked_here.send_replace(true);
    }

    pub(super) fn report_refusal(&self) {
        self.credentials.shared.refusals.send_modify(|times| *times += 1);
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.credentials.live().remove(&self.id);
    }
}
