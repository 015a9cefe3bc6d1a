//! Generated values. `rand::rng` is a cryptographic generator that the system seeds.

use data_encoding::{BASE64, BASE64URL_NOPAD};
use ring::hmac;
use serde_json::{Value, json};

/// Of a generated value, in characters or bytes.
pub(crate) const LONGEST: usize = 4096;
pub(crate) const LOWERCASE: &str = "abcdefghijklmnopqrstuvwxyz0123456789";
pub(crate) const LETTERS: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
pub(crate) const HEX: &str = "0123456789abcdef";

pub(crate) fn text(alphabet: &str, length: usize) -> String {
    (0..length).map(|_| char::from(alphabet.as_bytes()[rand::random_range(0..alphabet.len())])).collect()
}

/// Begins with a letter, as databases want of a name.
pub(crate) fn name(alphabet: &str, length: usize) -> String {
    text(&LOWERCASE[..26], 1) + &text(alphabet, length - 1)
}

/// Has each kind of character that password rules ask for, and needs no quotes in URLs or shells.
pub(crate) fn with_symbols(length: usize) -> String {
    [text(LETTERS, length - 4), text(&LETTERS[..26], 1), text(&LOWERCASE[..26], 1), text("-_.", 1), text(&HEX[..10], 1)]
        .concat()
}

pub(crate) fn bytes(count: usize) -> Vec<u8> {
    (0..count).map(|_| rand::random()).collect()
}

pub(crate) fn base64(count: usize) -> String {
    BASE64.encode(&bytes(count))
}

pub(crate) fn uuid() -> String {
    format!("{}-{}-4{}-{}{}-{}", text(HEX, 8), text(HEX, 4), text(HEX, 3), text("89ab", 1), text(HEX, 3), text(HEX, 12))
}

/// Signed with HS256. `claims` come before the default ones.
pub(crate) fn jwt(secret: &str, issuer: &str, claims: Value) -> String {
    const CENTURY: u64 = 100 * 365 * 24 * 3600;
    let now = pontoon_kit::clock::unix_millis() / 1000;
    let mut all = json!({ "iss": issuer, "iat": now, "exp": now + CENTURY });
    claims.as_object().into_iter().flatten().for_each(|(name, value)| all[name] = value.clone());
    let signed = [json!({ "alg": "HS256", "typ": "JWT" }), all]
        .map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes()))
        .join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), signed.as_bytes());
    format!("{signed}.{}", BASE64URL_NOPAD.encode(signature.as_ref()))
}
