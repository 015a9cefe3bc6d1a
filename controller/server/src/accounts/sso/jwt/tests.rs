use data_encoding::BASE64URL_NOPAD;
use serde_json::json;

use super::*;
use crate::accounts::tests::oidc::signed_with;
use crate::fixture::from_json;

const ISSUER: &str = "https://id.example.org";

/// Public keys, and a token for each algorithm that expires in 2100. Another implementation, jwcrypto, has signed them.
fn signed() -> Value {
    serde_json::from_str(include_str!("signed.json")).unwrap()
}

fn secret() -> String {
    "s".repeat(64)
}

fn verify(token: &str, keys: &Value, algorithm: &str) -> Result<Map<String, Value>, String> {
    let verifier = Verifier {
        issuer: ISSUER,
        client_id: "pontoon",
        client_secret: &secret(),
        algorithms: &["none".to_owned(), algorithm.to_owned()],
        keys: &from_json(json!({"keys": keys})),
    };
    verifier.id_token(token, "n")
}

fn claims() -> Value {
    json!({"iss": ISSUER, "aud": "pontoon", "sub": "7", "exp": 4_102_444_800_u64, "nonce": "n"})
}

#[track_caller]
fn assert_refused(result: Result<Map<String, Value>, String>, part: &str) {
    let why = result.expect_err(part);
    assert!(why.contains(part), "not {part:?}: {why}");
}

#[test]
fn every_algorithm_accepts_its_token_and_refuses_a_changed_one() {
    let signed = signed();
    let tokens = signed["tokens"].as_object().unwrap();
    assert_eq!(tokens.len(), 12);
    let mut changed = claims();
    changed["sub"] = json!("8");
    let changed = BASE64URL_NOPAD.encode(changed.to_string().as_bytes());
    for (algorithm, token) in tokens {
        let token = token.as_str().unwrap();
        assert_eq!(verify(token, &signed["keys"], algorithm).map(Value::Object), Ok(claims()), "{algorithm}");
        let payload = token.split('.').nth(1).unwrap();
        assert_refused(verify(&token.replace(payload, &changed), &signed["keys"], algorithm), "wrong signature");
    }
}

#[test]
fn the_claims_must_be_for_this_client_and_this_sign_in() {
    for (claim, value, part) in [
        ("iss", json!("https://id.example.org/"), "another issuer"),
        ("iss", Value::Null, "not valid"),
        ("iss", json!([ISSUER, "https://other.example.org"]), "list of issuers"),
        ("aud", json!("other"), "another client"),
        ("aud", json!(["pontoon", "other"]), "other clients, too"),
        ("aud", Value::Null, "not valid"),
        ("sub", Value::Null, "not valid"),
        ("exp", json!(jsonwebtoken::get_current_timestamp() - 2), "has expired"),
        ("exp", json!("never"), "not valid"),
        ("exp", Value::Null, "not valid"),
        ("nonce", json!("other"), "another sign-in"),
        ("nonce", Value::Null, "another sign-in"),
    ] {
        let mut claims = claims();
        claims[claim] = value;
        claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        assert_refused(verify(&signed_with(&secret(), &claims), &json!([]), "HS256"), part);
    }
    let mut claims = claims();
    claims["aud"] = json!(["pontoon"]);
    assert!(verify(&signed_with(&secret(), &claims), &json!([]), "HS256").is_ok());
}

#[test]
fn the_provider_chooses_the_algorithm_and_the_key() {
    let signed = signed();
    let (token, key) = (signed["tokens"]["RS256"].as_str().unwrap(), &signed["keys"][0]);
    assert_refused(verify(token, &signed["keys"], "ES256"), "does not announce");
    assert_refused(verify(token, &json!([key, key]), "RS256"), "several keys");
    for (field, value) in [("kid", "rotated"), ("use", "enc"), ("alg", "RSA-OAEP")] {
        let mut other = key.clone();
        other[field] = json!(value);
        assert_refused(verify(token, &json!([other]), "RS256"), "does not publish");
        assert!(verify(token, &json!([other, {"kty": "new"}, key]), "RS256").is_ok(), "{field}");
    }

    let unsigned = format!("{}.{}.", BASE64URL_NOPAD.encode(br#"{"alg":"none"}"#), token.split('.').nth(1).unwrap());
    assert_refused(verify(&unsigned, &signed["keys"], "RS256"), "not valid");
    let with_public_key = signed_with(key["n"].as_str().unwrap(), &claims());
    assert_refused(verify(&with_public_key, &signed["keys"], "HS256"), "wrong signature");
}

#[test]
fn a_token_for_several_audiences_must_have_been_issued_to_this_client() {
    let issued_to = |party: &str| {
        let mut claims = claims();
        (claims["aud"], claims["azp"]) = (json!(["pontoon", "other"]), json!(party));
        verify(&signed_with(&secret(), &claims), &json!([]), "HS256")
    };
    assert!(issued_to("pontoon").is_ok());
    assert_refused(issued_to("other"), "other clients, too");
}
