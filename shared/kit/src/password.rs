//! Hashes of passwords that users choose, such as the login of an app.

use std::num::NonZeroU32;

use data_encoding::HEXLOWER;
use ring::pbkdf2;

/// PBKDF2 iterations. One check takes a few milliseconds: slow enough against dictionary attacks, and fast enough for a balancer.
const ROUNDS: NonZeroU32 = NonZeroU32::new(20_000).unwrap();
const BYTES: usize = 32;

/// Hashes `password` with a random salt; returns `SALT:HASH` in hexadecimal digits.
pub fn hash(password: &str) -> String {
    let salt: [u8; 16] = rand::random();
    let mut hash = [0; BYTES];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, &salt, password.as_bytes(), &mut hash);
    format!("{}:{}", HEXLOWER.encode(&salt), HEXLOWER.encode(&hash))
}

pub fn verify(password: &[u8], hash: &str) -> bool {
    let parts = hash.split_once(':').map(|(salt, hash)| [salt, hash].map(|part| HEXLOWER.decode(part.as_bytes())));
    let Some([Ok(salt), Ok(hash)]) = parts else { return false };
    pbkdf2::verify(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, &salt, password, &hash).is_ok()
}

/// The hashes of `htpasswd` and `caddy hash-password`, which compose files have in their labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Htpasswd {
    Bcrypt,
    Apr1,
    Sha1,
}

impl Htpasswd {
    /// Caddy's default, at which one check takes a second.
    const HIGHEST_COST: u32 = 14;

    /// `None` for another format, and for a hash that has lost a part, as to a `$` that was taken for a variable.
    pub fn of(hash: &str) -> Option<Self> {
        match Vec::from_iter(hash.split('$'))[..] {
            ["", "2a" | "2b" | "2y", cost, rest] if rest.len() == 53 => {
                cost.parse().is_ok_and(|cost| (4..=Self::HIGHEST_COST).contains(&cost)).then_some(Self::Bcrypt)
            }
            ["", "apr1", salt, rest] if salt.len() <= 8 && rest.len() == 22 => Some(Self::Apr1),
            [whole] if whole.starts_with("{SHA}") && whole.len() == 33 => Some(Self::Sha1),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_password_fits_its_hash() {
        let one = hash("grüße");
        assert!(verify("grüße".as_bytes(), &one));
        assert!(!verify(b"", &one) && !verify(b"gruesse", &one) && !verify(b"x", "") && !verify(b"x", ":"));
        assert_ne!(one, hash("grüße"), "salted");
    }
}
