//! Certificate verification: accepts certificates of a trusted authority whose key was not revoked.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DistinguishedName, Error, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::provider;
use crate::pki::{BACKDATED, KeyId, PkiError, Role, Validity, peer_of};

/// The verifiers for both sides.
pub(super) struct Verifiers {
    pub(super) of_servers: Arc<dyn ServerCertVerifier>,
    pub(super) of_clients: Arc<dyn ClientCertVerifier>,
}

impl Verifiers {
    pub(super) fn new(
        own: &[CertificateDer<'static>],
        roots: &[CertificateDer<'static>],
        revoked: &Arc<BTreeSet<KeyId>>,
    ) -> Result<Self, PkiError> {
        let mut store = RootCertStore::empty();
        for root in roots {
            store.add(root.clone()).map_err(PkiError::Tls)?;
        }
        let store = Arc::new(store);
        let of_servers = WebPkiServerVerifier::builder_with_provider(store.clone(), provider())
            .build()
            .map_err(|error| PkiError::Tls(Error::General(error.to_string())))?;
        // Machines that enrol have no certificate yet. `guard` restricts what they may call.
        let of_clients = WebPkiClientVerifier::builder_with_provider(store, provider())
            .allow_unauthenticated()
            .build()
            .map_err(|error| PkiError::Tls(Error::General(error.to_string())))?;
        let of_balancer = own.first().filter(|own| peer_of(own).is_ok_and(|peer| peer.role == Role::Balancer));
        let earliest = of_balancer.and_then(valid_from);
        Ok(Self {
            of_servers: Arc::new(Unrevoked { inner: of_servers, revoked: revoked.clone(), earliest }),
            of_clients: Arc::new(Unrevoked { inner: of_clients, revoked: revoked.clone(), earliest }),
        })
    }
}

#[derive(Debug)]
struct Unrevoked<V: ?Sized> {
    revoked: Arc<BTreeSet<KeyId>>,
    /// For a balancer, when its own certificate became valid. Controllers and agents sign and stamp things with their clock, so
    /// they stay disconnected until it is set.
    earliest: Option<UnixTime>,
    inner: Arc<V>,
}

impl<V: ?Sized> Unrevoked<V> {
    fn check(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let key = KeyId::of(certificate).map_err(|_| CertificateError::BadEncoding)?;
        if self.revoked.contains(&key) { Err(CertificateError::Revoked.into()) } else { Ok(()) }
    }

    /// The time at which a peer's certificates are checked. A clock before `earliest` is not set yet, as on a Raspberry Pi after a
    /// power cut; the newest certificate then shows how late it is at least.
    fn time(&self, now: UnixTime, end_entity: &CertificateDer<'_>, intermediates: &[CertificateDer<'_>]) -> UnixTime {
        match self.earliest {
            Some(earliest) if now < earliest => {
                intermediates.iter().chain([end_entity]).filter_map(valid_from).fold(earliest, Ord::max)
            }
            _ => now,
        }
    }
}

fn valid_from(certificate: &CertificateDer<'_>) -> Option<UnixTime> {
    let from = Validity::of(certificate).ok()?.made - BACKDATED;
    from.duration_since(UNIX_EPOCH).ok().map(UnixTime::since_unix_epoch)
}

impl ServerCertVerifier for Unrevoked<WebPkiServerVerifier> {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(end_entity)?;
        let now = self.time(now, end_entity, intermediates);
        self.inner.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    crate::standard_signature_checks!();
}

impl ClientCertVerifier for Unrevoked<dyn ClientCertVerifier> {
    fn offer_client_auth(&self) -> bool {
        true
    }

    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    /// No hints, so that clients always send their only certificate. With the names of the trusted authorities, a client would
    /// not send one that a newer authority has signed.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(end_entity)?;
        let now = self.time(now, end_entity, intermediates);
        self.inner.verify_client_cert(end_entity, intermediates, now)
    }

    crate::standard_signature_checks!();
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use rcgen::{CertificateParams, Issuer, KeyPair};

    use super::*;
    use crate::pki::{Authority, certificates};

    const DAY: Duration = Duration::from_secs(24 * 3600);

    /// Whether a machine of `role` accepts a peer whose certificate is valid for a day from `from`: as a server, and as a client.
    fn accepts(role: Role, clock: UnixTime, from: SystemTime) -> [bool; 2] {
        let authority = Authority::create().unwrap();
        let own = certificates("own", &authority.issue(role, "pi").unwrap().certificate).unwrap();
        let roots = certificates("roots", authority.certificate()).unwrap();
        let verifiers = Verifiers::new(&own, &roots, &Arc::default()).unwrap();
        let issuer = Issuer::from_ca_cert_pem(authority.certificate(), KeyPair::from_pem(authority.key()).unwrap());
        let mut params = CertificateParams::new(["peer".to_owned()]).unwrap();
        (params.not_before, params.not_after) = (from.into(), (from + DAY).into());
        let peer = params.signed_by(&KeyPair::generate().unwrap(), &issuer.unwrap()).unwrap();
        [
            verifiers.of_servers.verify_server_cert(peer.der(), &[], &"peer".try_into().unwrap(), &[], clock).is_ok(),
            verifiers.of_clients.verify_client_cert(peer.der(), &[], clock).is_ok(),
        ]
    }

    #[test]
    fn a_balancer_whose_clock_is_not_set_accepts_peers_unless_they_are_known_to_have_expired() {
        let (unset, now) = (UnixTime::since_unix_epoch(Duration::ZERO), SystemTime::now());
        assert_eq!(accepts(Role::Balancer, unset, now), [true; 2]);
        assert_eq!(accepts(Role::Balancer, unset, now + 30 * DAY), [true; 2], "renewed after its own");
        assert_eq!(accepts(Role::Balancer, unset, now - 30 * DAY), [false; 2]);
        assert_eq!(accepts(Role::Balancer, UnixTime::now(), now + 30 * DAY), [false; 2], "a clock that is set counts");
        assert_eq!(accepts(Role::Controller, unset, now), [false; 2]);
        assert_eq!(accepts(Role::Agent, unset, now), [false; 2]);
    }
}
