//! TLS for the REST port: loads the certificate from files and reloads it when they change.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use arc_swap::ArcSwap;
use pontoon_kit::{Role, next_tick};
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

/// How often the files are checked. Certificates are renewed weeks before they expire. But after the cluster's
/// authority has changed, a client that trusts only the new one must not be refused for long.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// The files of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate with its intermediates (PEM).
    pub certificate: PathBuf,
    /// Its key (PEM).
    pub key: PathBuf,
    /// The authority's certificate. It is sent, too, so that clients that know only its sha256 can get it from the
    /// connection.
    pub authority: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read {}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// A file has no certificate or key.
    #[error("{} holds no {what} (PEM): {why}", path.display())]
    Pem {
        path: PathBuf,
        /// What it should have.
        what: &'static str,
        /// The parser's message.
        why: String,
    },
    #[error("the certificate {} and the key {} cannot be used: {why}", files.certificate.display(), files.key.display())]
    Pair { files: Box<TlsFiles>, why: String },
}

/// The current certificate of the REST port.
#[derive(Debug)]
pub struct Tls {
    files: TlsFiles,
    /// For clients that ask for the name which the cluster's authority gives controllers, such as new machines of a pool.
    internal: TlsFiles,
    current: ArcSwap<ServerConfig>,
    /// Modification times of the files when they were loaded.
    changed: Mutex<Vec<Option<SystemTime>>>,
}

impl Tls {
    pub fn load(files: TlsFiles, internal: TlsFiles) -> Result<Self, TlsError> {
        let changed = Mutex::new(changed(&files, &internal));
        let current = ArcSwap::from_pointee(config(&files, &internal)?);
        Ok(Self { files, internal, current, changed })
    }

    /// The acceptor for a new connection, with the current certificate.
    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        self.current.load_full().into()
    }

    /// Reloads the files whenever they have changed. Never returns.
    pub async fn watch(self: Arc<Self>) {
        loop {
            next_tick(CHECK_EVERY).await;
            let tls = self.clone();
            // On a blocking thread, because the disk may be slow.
            let reloaded = pontoon_kit::spawn_blocking(move || tls.reload()).await;
            match reloaded {
                Ok(Ok(true)) => tracing::info!("the REST port uses its new certificate"),
                Ok(Ok(false)) => {}
                // The old one stays in use, and works until it expires.
                Ok(Err(error)) => {
                    tracing::warn!(%error, "cannot load the new certificate of the REST port; still using the old one")
                }
                Err(error) => tracing::warn!(%error, "the check for a new certificate panicked"),
            }
        }
    }

    /// Reloads the files if they have changed; returns whether they had.
    pub(crate) fn reload(&self) -> Result<bool, TlsError> {
        let changed = changed(&self.files, &self.internal);
        if *self.changed.lock().unwrap_or_else(PoisonError::into_inner) == changed {
            return Ok(false);
        }
        // Fails if only one of certificate and key was replaced yet; the next check tries again.
        self.current.store(Arc::new(config(&self.files, &self.internal)?));
        *self.changed.lock().unwrap_or_else(PoisonError::into_inner) = changed;
        Ok(true)
    }
}

fn changed(files: &TlsFiles, internal: &TlsFiles) -> Vec<Option<SystemTime>> {
    let all = files.all().chain(internal.all());
    all.map(|path| fs::metadata(path).and_then(|found| found.modified()).ok()).collect()
}

fn config(files: &TlsFiles, internal: &TlsFiles) -> Result<ServerConfig, TlsError> {
    let certificates = ByName { usual: files.read()?, internal: internal.read()? };
    let builder = ServerConfig::builder_with_provider(pontoon_kit::tls::provider());
    let builder = builder.with_safe_default_protocol_versions().map_err(|error| files.unusable(&error))?;
    let mut config = builder.with_no_client_auth().with_cert_resolver(Arc::new(certificates));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

#[derive(Debug)]
struct ByName {
    usual: Arc<CertifiedKey>,
    internal: Arc<CertifiedKey>,
}

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let is_internal = hello.server_name() == Some(&Role::Controller.domain());
        Some(if is_internal { &self.internal } else { &self.usual }.clone())
    }
}

impl TlsFiles {
    fn all(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.certificate, &self.key].into_iter().chain(self.authority.as_ref())
    }

    fn unusable(&self, error: &rustls::Error) -> TlsError {
        TlsError::Pair { files: Box::new(self.clone()), why: error.to_string() }
    }

    fn read(&self) -> Result<Arc<CertifiedKey>, TlsError> {
        let read = |path: &PathBuf| fs::read(path).map_err(|source| TlsError::File { path: path.clone(), source });
        let mut chain = Vec::new();
        for path in std::iter::once(&self.certificate).chain(self.authority.as_ref()) {
            let wrong = |why: String| TlsError::Pem { path: path.clone(), what: "certificate", why };
            let before = chain.len();
            for certificate in CertificateDer::pem_slice_iter(&read(path)?) {
                chain.push(certificate.map_err(|error| wrong(error.to_string()))?);
            }
            if chain.len() == before {
                return Err(wrong("there is no PEM section in it".to_owned()));
            }
        }
        let key = PrivateKeyDer::from_pem_slice(&read(&self.key)?);
        let key = key.map_err(|error| TlsError::Pem { path: self.key.clone(), what: "key", why: error.to_string() })?;
        CertifiedKey::from_der(chain, key, &pontoon_kit::tls::provider())
            .map(Arc::new)
            .map_err(|error| self.unusable(&error))
    }
}
