//! Signs short messages, such as cookies, with keys that rotate.

use data_encoding::BASE64URL_NOPAD;
use ring::hmac;

const TAG_BYTES: usize = 32;

/// Signs with the first key and accepts all.
#[derive(Debug, Default)]
pub struct SigningKeys(Vec<hmac::Key>);

impl SigningKeys {
    /// The same secrets give unrelated keys for each `purpose`.
    pub fn derive<'a>(secrets: impl IntoIterator<Item = &'a str>, purpose: &str) -> Self {
        let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
        Self(
            secrets
                .into_iter()
                .map(|secret| key(hmac::sign(&key(secret.as_bytes()), purpose.as_bytes()).as_ref()))
                .collect(),
        )
    }

    /// The signature in base64url; `None` without keys.
    pub fn sign(&self, message: &[u8]) -> Option<String> {
        Some(BASE64URL_NOPAD.encode(hmac::sign(self.0.first()?, message).as_ref()))
    }

    pub fn verify(&self, message: &[u8], signature: &str) -> bool {
        let mut tag = [0; TAG_BYTES];
        BASE64URL_NOPAD.decode_len(signature.len()) == Ok(TAG_BYTES)
            && BASE64URL_NOPAD.decode_mut(signature.as_bytes(), &mut tag).is_ok()
            && self.0.iter().any(|key| hmac::verify(key, message, &tag).is_ok())
    }
}
