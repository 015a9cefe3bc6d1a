//! OpenID Connect. The provider's configuration and keys are fetched for each step, so it can rotate its keys at any time.

use std::collections::{BTreeMap, BTreeSet};

use openidconnect::core::{
    CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreGenderClaim, CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm, CoreProviderMetadata,
};
use openidconnect::{
    AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndUserEmail, EndpointMaybeSet, EndpointNotSet,
    EndpointSet, IssuerUrl, Nonce, OAuth2TokenResponse, RedirectUrl, Scope, TokenResponse, UserInfoClaims,
};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Flow, Http, Identity, derived, failed};

type Client =
    CoreClient<EndpointSet, EndpointNotSet, EndpointNotSet, EndpointNotSet, EndpointMaybeSet, EndpointMaybeSet>;
type IdToken =
    openidconnect::IdToken<OtherClaims, CoreGenderClaim, CoreJweContentEncryptionAlgorithm, CoreJwsSigningAlgorithm>;

#[derive(Debug, Serialize, Deserialize)]
struct OtherClaims {
    #[serde(flatten)]
    all: BTreeMap<String, Value>,
}

impl openidconnect::AdditionalClaims for OtherClaims {}

impl OtherClaims {
    /// A claim that is a list of names, or one name.
    fn names(&self, claim: &str) -> Option<BTreeSet<String>> {
        let value = self.all.get(claim)?;
        let all = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        Some(all.iter().filter_map(Value::as_str).map(str::to_owned).collect())
    }
}

async fn discover(flow: &Flow<'_>) -> Result<(Client, CoreProviderMetadata), String> {
    let issuer = IssuerUrl::new(flow.provider.url.clone()).map_err(failed)?;
    let metadata = CoreProviderMetadata::discover_async(issuer, &Http(flow.http.clone())).await.map_err(failed)?;
    let methods = metadata.token_endpoint_auth_methods_supported();
    let takes_basic = methods.is_none_or(|methods| methods.contains(&CoreClientAuthMethod::ClientSecretBasic));
    let (id, secret) =
        (ClientId::new(flow.provider.client_id.clone()), ClientSecret::new(flow.provider.client_secret.0.clone()));
    let client = CoreClient::from_provider_metadata(metadata.clone(), id, Some(secret))
        .set_redirect_uri(RedirectUrl::new(flow.redirect_url.clone()).map_err(failed)?)
        .set_auth_type(if takes_basic { AuthType::BasicAuth } else { AuthType::RequestBody });
    Ok((client, metadata))
}

fn nonce(flow: &Flow<'_>) -> Nonce {
    Nonce::new(derived(flow.secret, "nonce"))
}

pub(super) async fn authorization_url(flow: &Flow<'_>) -> Result<Url, String> {
    let (client, metadata) = discover(flow).await?;
    let (state, nonce) = (CsrfToken::new(flow.state()), nonce(flow));
    // Some providers send groups only with one of these, and others refuse a scope that they do not know.
    let offered = metadata
        .scopes_supported()
        .into_iter()
        .flatten()
        .filter(|scope| matches!(scope.as_str(), "profile" | "groups"));
    let request = client.authorize_url(CoreAuthenticationFlow::AuthorizationCode, || state, || nonce);
    Ok(request
        .add_scope(Scope::new("email".into()))
        .add_scopes(offered.cloned())
        .set_pkce_challenge(flow.challenge())
        .url()
        .0)
}

pub(super) async fn identify(flow: &Flow<'_>, code: String) -> Result<Identity, String> {
    let (client, http, claim) = (discover(flow).await?.0, Http(flow.http.clone()), &flow.provider.groups_claim);
    let request =
        client.exchange_code(AuthorizationCode::new(code)).map_err(failed)?.set_pkce_verifier(flow.verifier());
    let tokens = request.request_async(&http).await.map_err(failed)?;
    let token: IdToken = tokens.id_token().ok_or("it has sent no ID token")?.to_string().parse().map_err(failed)?;
    let claims = token.claims(&client.id_token_verifier(), &nonce(flow)).map_err(failed)?;
    let verified = |email: Option<&EndUserEmail>, is_verified: Option<bool>| {
        email.filter(|_| is_verified.unwrap_or(flow.provider.trust_emails)).map(|email| email.to_string())
    };
    let (mut email, mut groups) =
        (verified(claims.email(), claims.email_verified()), claims.additional_claims().names(claim));
    // The standard lets a provider leave them out of the token.
    if (email.is_none() || groups.is_none())
        && let Ok(request) = client.user_info(tokens.access_token().clone(), Some(claims.subject().clone()))
    {
        let info: UserInfoClaims<OtherClaims, CoreGenderClaim> = request.request_async(&http).await.map_err(failed)?;
        email = email.or(verified(
            info.email(),
            info.email_verified().or(claims.email_verified().filter(|is_verified| !is_verified)),
        ));
        groups = groups.or(info.additional_claims().names(claim));
    }
    Ok(Identity { subject: claims.subject().to_string(), email, groups: groups.unwrap_or_default() })
}
