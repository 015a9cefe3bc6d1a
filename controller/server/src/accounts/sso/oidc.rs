//! OpenID Connect. The provider's configuration and keys are fetched for each step, so it can rotate its keys at any time.

use std::collections::BTreeSet;

use http::header::CONTENT_TYPE;
use jsonwebtoken::jwk::JwkSet;
use reqwest::Url;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::jwt::Verifier;
use super::{Flow, Identity, derived, failed, parse, read, send};

/// What the provider publishes about itself (OpenID Connect Discovery, section 3).
#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: Option<String>,
    userinfo_endpoint: Option<String>,
    jwks_uri: String,
    scopes_supported: Option<Vec<String>>,
    id_token_signing_alg_values_supported: Vec<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Tokens {
    access_token: String,
    id_token: Option<String>,
}

/// What an ID token or the UserInfo endpoint says about a person.
struct Claims(Map<String, Value>);

impl Claims {
    fn text(&self, claim: &str) -> Option<&str> {
        self.0.get(claim)?.as_str()
    }

    /// Some providers send this boolean as a string.
    fn is_email_verified(&self) -> Option<bool> {
        match self.0.get("email_verified")? {
            Value::Null => None,
            value => Some(value == true || value == "true"),
        }
    }

    /// A claim that is a list of names, one name, or an object with the names as its keys, as the roles of Zitadel are.
    fn names(&self, claim: &str) -> Option<BTreeSet<String>> {
        let value = self.0.get(claim)?;
        if let Some(object) = value.as_object() {
            return Some(object.keys().cloned().collect());
        }
        let all = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        Some(all.iter().filter_map(Value::as_str).map(str::to_owned).collect())
    }
}

async fn discover(flow: &Flow<'_>) -> Result<(Metadata, JwkSet), String> {
    let issuer = &flow.provider.url;
    let url = format!("{}/.well-known/openid-configuration", issuer.strip_suffix('/').unwrap_or(issuer));
    let metadata: Metadata = read(flow.http.get(url)).await?;
    if metadata.issuer != *issuer {
        return Err(format!("its issuer is {:?}, and the URL must be exactly that", metadata.issuer));
    }
    // Authentik publishes `{}` while it signs with the client's secret. A key that cannot be read may be one for encryption.
    let published: Value = read(flow.http.get(&metadata.jwks_uri)).await?;
    let keys = published["keys"].as_array().into_iter().flatten();
    let keys = keys.filter_map(|key| serde_json::from_value(key.clone()).ok()).collect();
    Ok((metadata, JwkSet { keys }))
}

fn nonce(flow: &Flow<'_>) -> String {
    derived(flow.secret, "nonce")
}

pub(super) async fn authorization_url(flow: &Flow<'_>) -> Result<Url, String> {
    let (metadata, _) = discover(flow).await?;
    // Some providers send groups only with one of these, and others refuse a scope that they do not know.
    let offered = metadata.scopes_supported.iter().flatten().map(String::as_str);
    let mut scopes = vec!["openid", "email"];
    match &flow.provider.scopes {
        Some(chosen) => {
            scopes.extend(chosen.iter().map(String::as_str).filter(|scope| !matches!(*scope, "openid" | "email")))
        }
        None => scopes.extend(offered.filter(|scope| matches!(*scope, "profile" | "groups"))),
    }
    let query = [
        ("response_type", "code"),
        ("client_id", &flow.provider.client_id),
        ("redirect_uri", &flow.redirect_url),
        ("scope", &scopes.join(" ")),
        ("state", &flow.state()),
        ("nonce", &nonce(flow)),
        ("code_challenge", &flow.challenge()),
        ("code_challenge_method", "S256"),
    ];
    Url::parse_with_params(&metadata.authorization_endpoint, query).map_err(failed)
}

pub(super) async fn identify(flow: &Flow<'_>, code: &str) -> Result<Identity, String> {
    let (metadata, keys) = discover(flow).await?;
    let tokens = exchange(flow, &metadata, code).await?;
    let verifier = Verifier {
        issuer: &metadata.issuer,
        client_id: &flow.provider.client_id,
        client_secret: &flow.provider.client_secret.0,
        algorithms: &metadata.id_token_signing_alg_values_supported,
        keys: &keys,
    };
    let token = tokens.id_token.ok_or("it has sent no ID token")?;
    let claims = verifier.id_token(&token, &nonce(flow)).map_err(|why| format!("its ID token {why}")).map(Claims)?;
    let subject = claims.text("sub").ok_or("its ID token has no subject")?;

    let verified_email = |claims: &Claims, is_verified: Option<bool>| {
        let is_trusted = flow.provider.trust_emails || is_verified == Some(true);
        if is_trusted { claims.text("email").map(str::to_owned) } else { None }
    };
    let mut email = verified_email(&claims, claims.is_email_verified());
    let mut groups = claims.names(&flow.provider.groups_claim);
    // The standard lets a provider leave them out of the token.
    if (email.is_none() || groups.is_none())
        && let Some(url) = &metadata.userinfo_endpoint
    {
        let info = user_info(flow, url, &tokens.access_token, &verifier).await?;
        if info.text("sub") != Some(subject) {
            return Err("its UserInfo endpoint describes another person than its ID token".into());
        }
        let denied_by_token = claims.is_email_verified().filter(|is_verified| !is_verified);
        email = email.or(verified_email(&info, info.is_email_verified().or(denied_by_token)));
        groups = groups.or(info.names(&flow.provider.groups_claim));
    }
    Ok(Identity { subject: subject.to_owned(), email, groups: groups.unwrap_or_default() })
}

/// Exchanges the authorization code for tokens.
async fn exchange(flow: &Flow<'_>, metadata: &Metadata, code: &str) -> Result<Tokens, String> {
    let mut request = flow.http.post(metadata.token_endpoint.as_ref().ok_or("it has no token endpoint")?);
    let verifier = flow.verifier();
    let mut form = vec![
        ("grant_type", "authorization_code"),
        ("code", code),
        ("code_verifier", &verifier),
        ("redirect_uri", &flow.redirect_url),
    ];
    let (id, secret) = (&flow.provider.client_id, &flow.provider.client_secret.0);
    let methods = metadata.token_endpoint_auth_methods_supported.as_ref();
    if methods.is_none_or(|methods| methods.iter().any(|method| method == "client_secret_basic")) {
        // RFC 6749, section 2.3.1: both are form-encoded first.
        let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
        request = request.basic_auth(encoded(id), Some(encoded(secret)));
    } else {
        form.extend([("client_id", id.as_str()), ("client_secret", secret)]);
    }
    read(request.form(&form)).await
}

async fn user_info(flow: &Flow<'_>, url: &str, access_token: &str, verifier: &Verifier<'_>) -> Result<Claims, String> {
    let response = send(flow.http.get(url).bearer_auth(access_token)).await?;
    let content_type = response.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    if !content_type.to_ascii_lowercase().starts_with("application/jwt") {
        return parse(&response).map(Claims);
    }
    let token = String::from_utf8_lossy(response.body());
    verifier.user_info(token.trim()).map_err(|why| format!("its signed UserInfo {why}")).map(Claims)
}
