//! Checks a password against our own hash, or against one that a compose file has brought along.

use data_encoding::BASE64;
use md5::{Digest as _, Md5};
use pontoon_kit::password::{self, Htpasswd};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};

/// It can take a second.
pub(super) fn verify(typed: &[u8], hash: &str) -> bool {
    let computed = match Htpasswd::of(hash) {
        None => return password::verify(typed, hash),
        Some(Htpasswd::Bcrypt) => return bcrypt::verify(typed, hash).unwrap_or(false),
        Some(Htpasswd::Apr1) => apr1(typed, hash.split('$').nth(2).unwrap_or_default()),
        Some(Htpasswd::Sha1) => format!("{{SHA}}{}", BASE64.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, typed).as_ref())),
    };
    // Hashed again, so that the time of the comparison says nothing about the stored hash.
    digest(&SHA256, computed.as_bytes()).as_ref() == digest(&SHA256, hash.as_bytes()).as_ref()
}

/// Apache's variant of MD5-crypt, the default of `htpasswd`. No maintained crate has it.
fn apr1(password: &[u8], salt: &str) -> String {
    const DIGITS: &[u8] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    const GROUPS: [&[usize]; 6] = [&[0, 6, 12], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]];
    let md5 = |parts: &[&[u8]]| parts.iter().fold(Md5::new(), |all, part| all.chain_update(part)).finalize();
    let mixed = md5(&[password, salt.as_bytes(), password]);
    let mut tail = Vec::from_iter(mixed.iter().copied().cycle().take(password.len()));
    let bits = std::iter::successors(Some(password.len()), |rest| Some(rest >> 1)).take_while(|rest| *rest > 0);
    tail.extend(bits.map(|rest| if rest % 2 == 1 { 0 } else { password[0] }));
    let mut sum = md5(&[password, b"$apr1$", salt.as_bytes(), &tail]);
    for round in 0..1000 {
        let (first, last) = if round % 2 == 1 { (password, &sum[..]) } else { (&sum[..], password) };
        let salt = if round % 3 == 0 { "" } else { salt };
        sum = md5(&[first, salt.as_bytes(), if round % 7 == 0 { &[] } else { password }, last]);
    }
    let encoded = GROUPS.iter().flat_map(|group| {
        let number = group.iter().fold(0, |number, at| number << 8 | usize::from(sum[*at]));
        (0..=group.len()).map(move |digit| char::from(DIGITS[(number >> (6 * digit)) & 63]))
    });
    format!("$apr1${salt}${}", String::from_iter(encoded))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hashes are those of `openssl passwd -apr1` and `htpasswd`.
    #[test]
    fn each_format_admits_only_its_password() {
        for (typed, hash) in [
            ("secret", "$apr1$r31abcde$SZEN.U5sWGGNcv9YsUrqI."),
            ("a password of more than 16 bytes: grüße", "$apr1$x1$Ap/4Jvhr0P3UyCkTd5Z7D."),
            ("secret", "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="),
            ("secret", "$2y$05$Qeox7FMCa0VhOiHCZGl2C.hfKZOeTW5xMpR.sycti67wosmxDmc3e"),
        ] {
            assert!(verify(typed.as_bytes(), hash), "{hash}");
            assert!(!verify(b"secreT", hash) && !verify(b"", hash) && !verify(hash.as_bytes(), hash), "{hash}");
        }
    }
}
