//! Checks the tokens that an OpenID provider signs (OpenID Connect Core, section 3.1.3.7). `jsonwebtoken` reads and validates them,
//! and `ring` verifies the signatures.

#[cfg(test)]
mod tests;

use jsonwebtoken::crypto::{CryptoProvider, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::jwk::{Jwk, JwkSet, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, Header, Validation, signature};
use ring::hmac;
use ring::signature::{self as algorithms, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::{Map, Value};

/// What a token must match. Each error is the end of a sentence about the token.
pub(super) struct Verifier<'a> {
    pub(super) issuer: &'a str,
    pub(super) client_id: &'a str,
    /// The key of HS256, HS384 and HS512.
    pub(super) client_secret: &'a str,
    /// Those that the provider says it signs with.
    pub(super) algorithms: &'a [String],
    pub(super) keys: &'a JwkSet,
}

impl Verifier<'_> {
    /// The claims of an ID token that was made for the sign-in with this `nonce`.
    pub(super) fn id_token(&self, token: &str, nonce: &str) -> Result<Map<String, Value>, String> {
        let claims = self.claims(token, &["iss", "aud", "sub", "exp"])?;
        if claims.get("nonce").is_none_or(|given| given != nonce) {
            return Err("belongs to another sign-in".into());
        }
        Ok(claims)
    }

    /// The claims of a signed response of the UserInfo endpoint.
    pub(super) fn user_info(&self, token: &str) -> Result<Map<String, Value>, String> {
        self.claims(token, &["iss", "aud", "sub"])
    }

    fn claims(&self, token: &str, required: &[&str]) -> Result<Map<String, Value>, String> {
        // This fails only if it is installed already.
        let _ = RING.install_default();
        let header = jsonwebtoken::decode_header(token).map_err(describe)?;
        if !self.algorithms.iter().any(|name| name.parse::<Algorithm>().is_ok_and(|offered| offered == header.alg)) {
            return Err(format!("is signed with {:?}, which the provider does not announce", header.alg));
        }
        let mut validation = Validation::new(header.alg);
        validation.leeway = 0;
        validation.set_required_spec_claims(required);
        validation.set_issuer(&[self.issuer]);
        validation.set_audience(&[self.client_id]);
        let claims: Map<String, Value> =
            jsonwebtoken::decode(token, &self.key(&header)?, &validation).map_err(describe)?.claims;
        // The library accepts a list of issuers or audiences if one of them is right.
        if !claims["iss"].is_string() {
            return Err("names a list of issuers".into());
        }
        // Zitadel always adds its project. `azp` then says which client the token was issued to.
        let has_others =
            claims["aud"].as_array().is_some_and(|all| all.iter().any(|audience| audience != self.client_id));
        if has_others && claims.get("azp").is_none_or(|party| party != self.client_id) {
            return Err("is meant for other clients, too".into());
        }
        Ok(claims)
    }

    fn key(&self, header: &Header) -> Result<DecodingKey, String> {
        if header.alg.family() == AlgorithmFamily::Hmac {
            return DecodingKey::from_secret(self.client_secret.as_bytes()).map_err(describe);
        }
        let mut keys = self.keys.keys.iter().filter_map(|key| key_for(header, key));
        match (keys.next(), keys.next()) {
            (Some(key), None) => Ok(key),
            (None, _) => Err("is signed with a key that the provider does not publish".into()),
            (Some(_), Some(_)) => Err("matches several keys of the provider".into()),
        }
    }
}

/// `key`, if the token with this header may have been signed with it.
fn key_for(header: &Header, key: &Jwk) -> Option<DecodingKey> {
    let about = &key.common;
    let is_named = header.kid.is_none() || header.kid == about.key_id;
    let is_for_signatures = about.public_key_use.as_ref().is_none_or(|used| *used == PublicKeyUse::Signature);
    let is_for_algorithm = about.key_algorithm.is_none_or(|algorithm| algorithm == header.alg.into());
    let key = DecodingKey::from_jwk(key).ok()?;
    (is_named && is_for_signatures && is_for_algorithm && key.family() == header.alg.family()).then_some(key)
}

fn describe(error: Error) -> String {
    match error.kind() {
        ErrorKind::InvalidSignature => "has a wrong signature, or an RSA key below 2048 bits".into(),
        ErrorKind::ExpiredSignature => "has expired; check the clocks of the provider and the controllers".into(),
        ErrorKind::InvalidIssuer => "names another issuer".into(),
        ErrorKind::InvalidAudience => "is meant for another client".into(),
        _ => format!("is not valid ({error})"),
    }
}

/// The library's own backends would each bring a second library for cryptography.
static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: |algorithm, key| Ok(Box::new(RingVerifier { algorithm: *algorithm, key: key.clone() })),
    key_utils: KeyUtils::new_unimplemented(),
};

struct RingVerifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl signature::Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), signature::Error> {
        let verified = match self.key.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                // Some providers put a zero before the modulus, which ring refuses.
                let key = RsaPublicKeyComponents { n: n.strip_prefix(&[0]).unwrap_or(n), e: e.as_slice() };
                let rsa = |parameters| key.verify(parameters, message, signature);
                match self.algorithm {
                    Algorithm::RS256 => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA256),
                    Algorithm::RS384 => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA384),
                    Algorithm::RS512 => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA512),
                    Algorithm::PS256 => rsa(&algorithms::RSA_PSS_2048_8192_SHA256),
                    Algorithm::PS384 => rsa(&algorithms::RSA_PSS_2048_8192_SHA384),
                    Algorithm::PS512 => rsa(&algorithms::RSA_PSS_2048_8192_SHA512),
                    _ => Err(ring::error::Unspecified),
                }
            }
            DecodingKeyKind::SecretOrDer(key) => {
                let mac = |algorithm| hmac::verify(&hmac::Key::new(algorithm, key), message, signature);
                let curve = |algorithm: &'static dyn VerificationAlgorithm| {
                    UnparsedPublicKey::new(algorithm, key).verify(message, signature)
                };
                match self.algorithm {
                    Algorithm::HS256 => mac(hmac::HMAC_SHA256),
                    Algorithm::HS384 => mac(hmac::HMAC_SHA384),
                    Algorithm::HS512 => mac(hmac::HMAC_SHA512),
                    Algorithm::ES256 => curve(&algorithms::ECDSA_P256_SHA256_FIXED),
                    Algorithm::ES384 => curve(&algorithms::ECDSA_P384_SHA384_FIXED),
                    Algorithm::EdDSA => curve(&algorithms::ED25519),
                    _ => Err(ring::error::Unspecified),
                }
            }
        };
        verified.map_err(|_| signature::Error::new())
    }
}
