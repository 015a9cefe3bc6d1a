//! Signs certificates with the authority whose key all controllers share.

use std::time::{Duration, SystemTime};

use pontoon_core::Trust;
use pontoon_core::command::{NoteCertificate, RotateAuthority};
use pontoon_enrol::role_of;
use pontoon_kit::{Authority, Identity, KeyId, PkiError};
use pontoon_model::{AuthorityRow, Digest, MachineRole, SecretPlace, Timestamp};

use crate::sealing::{SealError, SealingKeys};

#[derive(Debug, thiserror::Error)]
pub(crate) enum SignError {
    #[error(
        "this cluster issues no certificates yet; its controllers agree on an authority within seconds of their start"
    )]
    NotFounded,
    /// The authority's key cannot be decrypted.
    #[error(transparent)]
    Sealed(#[from] SealError),
    /// The request or the authority's key is invalid.
    #[error(transparent)]
    Pki(#[from] PkiError),
}

/// A new certificate and what the state records about it.
pub(crate) struct Signed {
    /// The certificate and its intermediates, PEM.
    pub(crate) certificate: String,
    /// Id of the key that it certifies.
    pub(crate) key: Digest,
    /// Fingerprint of the authority that signed it.
    pub(crate) signed_by: Digest,
    pub(crate) ends: Timestamp,
}

impl Signed {
    /// The command that records it.
    pub(crate) fn to_command(&self, role: MachineRole, name: String) -> NoteCertificate {
        let Self { key, signed_by, ends, .. } = *self;
        NoteCertificate { role, name, key, signed_by, certificate_ends: ends }
    }
}

/// Signs a certificate request for the machine `name` of `role`.
pub(crate) fn sign(
    (trust, keys): (&Trust, &SealingKeys),
    role: MachineRole,
    name: &str,
    request: &[u8],
) -> Result<Signed, SignError> {
    let (Some(founding), Some(row)) = (trust.founding(), trust.signing()) else { return Err(SignError::NotFounded) };
    let KeyId(key) = KeyId::of_request(request)?;
    let life = Duration::from_secs(founding.certificate_life);
    let certificate = authority_of(row, keys)?.certify(role_of(role), name, request, life)?;
    let identity = Identity { ca: String::new(), certificate, key: String::new() };
    let ends = timestamp(identity.validity()?.ends);
    Ok(Signed { certificate: identity.certificate, key: Digest(key), signed_by: row.fingerprint, ends })
}

/// The command that makes a new authority the signing one.
pub(crate) fn next_authority(trust: &Trust, keys: &SealingKeys) -> Result<RotateAuthority, SignError> {
    let row = trust.signing().ok_or(SignError::NotFounded)?;
    let next = authority_of(row, keys)?.successor()?;
    let fingerprint = Digest(next.fingerprint()?.0);
    Ok(RotateAuthority {
        follows: row.fingerprint,
        fingerprint,
        certificate: next.certificate().to_owned(),
        crossed: next.crossed().unwrap_or_default().to_owned(),
        key: keys.seal(trust, &SecretPlace::Authority(fingerprint), next.key())?,
    })
}

/// The certificates of all trusted authorities, PEM.
pub(crate) fn roots(trust: &Trust) -> String {
    trust.authorities().iter().map(|row| row.certificate.as_str()).collect()
}

fn authority_of(row: &AuthorityRow, keys: &SealingKeys) -> Result<Authority, SealError> {
    let key = keys.open_one(&SecretPlace::Authority(row.fingerprint), &row.key)?;
    Ok(Authority::from_parts(row.certificate.clone(), key, row.crossed.clone()))
}

pub(crate) fn timestamp(time: SystemTime) -> Timestamp {
    Timestamp(0).plus(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}
