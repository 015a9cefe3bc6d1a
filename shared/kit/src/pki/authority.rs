//! The certificate authority of a cluster.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SerialNumber,
};
use rustls_pki_types::CertificateSigningRequestDer;

use super::{BACKDATED, Fingerprint, Identity, KeyId, LIFE, PkiError, Role, certificates, read_key};
use crate::file;

/// Validity of an authority's certificate: longer than any machine lives. Authorities are replaced by `ca rotate`, not by expiry.
const AUTHORITY_LIFE: Duration = Duration::from_secs(20 * 365 * 24 * 3600);

/// How many changes of the authority a machine can miss while it is offline and still connect. The cross-signed certificates of
/// these changes are part of every chain, half a kilobyte each, and verifiers refuse chains with more than six authorities.
pub const MOST_CROSSED: usize = 5;

/// Names the key file in [`PkiError::Lost`].
const KEY: &str = "authority's key";

const PEM_END: &str = "-----END CERTIFICATE-----\n";

/// The cluster's certificate authority.
#[derive(Clone, PartialEq, Eq)]
pub struct Authority {
    certificate: String,
    key: String,
    /// Its certificate cross-signed by the authority before it, then that one's cross-signed by the one before, and so on. With
    /// these in the chain, machines that only know an older authority trust what this one signs.
    crossed: Option<String>,
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authority { key: [hidden] }")
    }
}

impl Authority {
    /// Prefix of the common name of all authorities.
    pub(crate) const NAME: &str = "Pontoon cluster CA";

    pub fn create() -> Result<Self, PkiError> {
        let key = KeyPair::generate().map_err(authority_error)?;
        let certificate = Self::params(&key).self_signed(&key).map_err(authority_error)?.pem();
        Ok(Self { certificate, key: key.serialize_pem(), crossed: None })
    }

    /// Creates the next authority, and cross-signs its certificate.
    pub fn successor(&self) -> Result<Self, PkiError> {
        let key = KeyPair::generate().map_err(authority_error)?;
        let params = Self::params(&key);
        let certificate = params.self_signed(&key).map_err(authority_error)?.pem();
        let mut crossed = params.signed_by(&key, &self.issuer()?).map_err(authority_error)?.pem();
        let former = self.crossed.as_deref().unwrap_or_default().split_inclusive(PEM_END);
        crossed.extend(former.take(MOST_CROSSED - 1));
        Ok(Self { certificate, key: key.serialize_pem(), crossed: Some(crossed) })
    }

    /// All parts are PEM.
    pub fn from_parts(certificate: String, key: String, crossed: Option<String>) -> Self {
        Self { certificate, key, crossed }
    }

    fn params(key: &KeyPair) -> CertificateParams {
        let mut params = CertificateParams::default();
        // Verifiers find issuers by name, so each authority needs a different one.
        let id = KeyId::of_public_key(&key.subject_public_key_info()).to_string();
        params.distinguished_name.push(DnType::CommonName, format!("{} {}", Self::NAME, &id[..16]));
        // Later authorities, which are cross-signed, count as intermediates.
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(MOST_CROSSED as u8));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.use_authority_key_identifier_extension = true;
        set_validity(&mut params, AUTHORITY_LIFE);
        params
    }

    /// Loads the authority in `folder`, or creates one.
    pub fn load_or_create(folder: &Path) -> Result<Self, PkiError> {
        match Self::load(folder) {
            Err(PkiError::Lost { what: KEY, .. }) => Self::create_in(folder),
            loaded => loaded,
        }
    }

    pub fn load(folder: &Path) -> Result<Self, PkiError> {
        let (certificate, key) = files(folder);
        let stored = read_key(&key)?.ok_or(PkiError::Lost { what: KEY, path: key })?;
        let text = fs::read_to_string(&certificate).map_err(file_error(&certificate))?;
        Ok(Self::from_parts(text, stored, None))
    }

    fn create_in(folder: &Path) -> Result<Self, PkiError> {
        let (certificate, key) = files(folder);
        let made = Self::create()?;
        fs::create_dir_all(folder).map_err(file_error(folder))?;
        // The key is written last: without it the authority counts as missing and is created again.
        file::replace(&certificate, made.certificate.as_bytes(), 0o644).map_err(file_error(&certificate))?;
        file::replace(&key, made.key.as_bytes(), 0o600).map_err(file_error(&key))?;
        Ok(made)
    }

    /// PEM, self-signed.
    pub fn certificate(&self) -> &str {
        &self.certificate
    }

    /// The private key, PEM.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The cross-signed certificates of this authority and of earlier ones, PEM, newest first.
    pub fn crossed(&self) -> Option<&str> {
        self.crossed.as_deref()
    }

    /// Join tokens contain this, so that joining machines recognise the authority.
    pub fn fingerprint(&self) -> Result<Fingerprint, PkiError> {
        Ok(Fingerprint::of(&certificates("an authority", &self.certificate)?[0]))
    }

    /// Creates a key and a certificate for `id` in `role`.
    pub fn issue(&self, role: Role, id: &str) -> Result<Identity, PkiError> {
        let key = KeyPair::generate().map_err(|source| issue_error(role, id, source))?;
        let certificate = self.sign(role, id, &key, LIFE)?;
        Ok(Identity { ca: self.certificate.clone(), certificate, key: key.serialize_pem() })
    }

    /// Signs a certificate for the key in `request` (PKCS #10, DER). It is for `id` in `role`, regardless of the names in the
    /// request, and valid for `life`. Returns PEM with the intermediates.
    pub fn certify(&self, role: Role, id: &str, request: &[u8], life: Duration) -> Result<String, PkiError> {
        self.sign(role, id, &read_request(request)?.public_key, life)
    }

    fn sign(&self, role: Role, id: &str, key: &impl PublicKeyData, life: Duration) -> Result<String, PkiError> {
        let names = vec![role.domain(), format!("{id}.{}", role.domain())];
        let mut params = CertificateParams::new(names).map_err(|source| issue_error(role, id, source))?;
        params.distinguished_name.push(DnType::CommonName, format!("{role} {id}"));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.serial_number = Some(SerialNumber::from_slice(&rand::random::<[u8; 16]>()));
        // Strict verifiers such as Python's require it.
        params.use_authority_key_identifier_extension = true;
        set_validity(&mut params, life);
        let certificate = params.signed_by(key, &self.issuer()?).map_err(|source| issue_error(role, id, source))?.pem();
        Ok(certificate + self.crossed.as_deref().unwrap_or_default())
    }

    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, PkiError> {
        let key = KeyPair::from_pem(&self.key).map_err(authority_error)?;
        Issuer::from_ca_cert_pem(&self.certificate, key).map_err(authority_error)
    }
}

fn files(folder: &Path) -> (PathBuf, PathBuf) {
    (folder.join("ca.pem"), folder.join("ca-key.pem"))
}

fn file_error(path: &Path) -> impl FnOnce(std::io::Error) -> PkiError {
    let path = path.to_owned();
    move |source| PkiError::File { path, source }
}

/// The key in a certificate signing request (DER). Fails unless the request is signed with that key.
pub(super) fn key_of_request(request: &[u8]) -> Result<KeyId, PkiError> {
    Ok(KeyId::of_public_key(&read_request(request)?.public_key.subject_public_key_info()))
}

fn read_request(request: &[u8]) -> Result<CertificateSigningRequestParams, PkiError> {
    CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(request)).map_err(PkiError::Request)
}

fn set_validity(params: &mut CertificateParams, life: Duration) {
    let now = SystemTime::now();
    params.not_before = (now - BACKDATED).into();
    params.not_after = (now + life).into();
}

fn authority_error(source: rcgen::Error) -> PkiError {
    PkiError::Issue { subject: "the cluster's authority".into(), source }
}

fn issue_error(role: Role, id: &str, source: rcgen::Error) -> PkiError {
    PkiError::Issue { subject: format!("{role} {id}"), source }
}
