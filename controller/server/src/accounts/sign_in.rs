//! Turns credentials into a session.

use std::net::IpAddr;

use axum::Extension;
use axum::extract::State as Context;
use pontoon_api::ErrorCode;
use pontoon_api::accounts::OneTimeCode;
use pontoon_api::accounts::sign_in::{Credentials, NewSession, SignIn, SignInMethods, device_code};
use pontoon_core::State;
use pontoon_core::command::{self, Proof};
use pontoon_kit::pki::new_api_token;
use pontoon_model::accounts::{Email, OneTimeSecret, User};
use pontoon_model::{ApiToken, Digest};

use super::guesses::{Guesses, Limit, is_known};
use super::{hash_of_typed, passwords, sso};
use crate::audit::SignInAttempt;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Snapshot, state_at};
use crate::rest::{Api, ClientAddress, Cluster};

pub(crate) async fn methods(Snapshot(state): Snapshot) -> Json<SignInMethods> {
    let settings = state.sign_in_settings();
    Json(SignInMethods {
        url: state.edge().dashboard().map(ToString::to_string),
        password: !settings.require_sso && state.users().next().is_some(),
        provider: settings
            .provider
            .as_ref()
            .and_then(|provider| Some(reqwest::Url::parse(&provider.url).ok()?.host_str()?.to_owned())),
    })
}

pub(crate) async fn check_invitation(
    Context(cluster): Context<Cluster>,
    Json(body): Json<OneTimeCode>,
) -> ApiResult<Json<Email>> {
    invited(&cluster, &*cluster.newest_state().await?, Digest::of(body.code.as_bytes())).map(Json)
}

fn owner(
    cluster: &Cluster,
    state: &State,
    hash: Digest,
    secret: impl Fn(&User) -> Option<OneTimeSecret>,
) -> Option<Email> {
    let now = cluster.feed.now();
    state
        .users()
        .find(|user| secret(user).is_some_and(|secret| secret.accepts(hash, now)))
        .map(|user| user.email.clone())
}

fn invited(cluster: &Cluster, state: &State, hash: Digest) -> ApiResult<Email> {
    owner(cluster, state, hash, |user| user.invitation).ok_or_else(|| {
        ApiError::invalid("this invitation has expired, was already used, or was replaced; ask an admin for a new one")
    })
}

pub(crate) async fn begin(
    Context(api): Context<Api>,
    Context(guesses): Context<Guesses>,
    Extension(ClientAddress(from)): Extension<ClientAddress>,
    Json(SignIn { credentials, client }): Json<SignIn>,
) -> ApiResult<Applied<NewSession>> {
    let state = api.cluster.newest_state().await?;
    let (mut user, mut known, claimed) = (None, false, credentials.clone());
    let limits = match &claimed {
        Credentials::Password { email, .. } => {
            user = state.user(email).map(|_| email.clone());
            known = state.user(email).is_some_and(|user| is_known(user, from));
            Limit::of_password(email, from, known)
        }
        Credentials::Invitation { .. } | Credentials::Sso { .. } => vec![Limit::of_address(from)],
        // A terminal polls.
        Credentials::Device { .. } => Vec::new(),
    };
    let attempt = async {
        let (email, proof) = verify(&api.cluster, &state, credentials, known).await?;
        user = Some(email.clone());
        new_session(&api.cluster, email, proof, &client, from).await
    };
    let result = guesses.limited(&limits, attempt).await;
    let error = result.as_ref().err().map(ApiError::code);
    // Nothing limits how often these come.
    if !matches!(error, Some(ErrorCode::TooManyFailures | ErrorCode::Busy | ErrorCode::NotFound)) {
        let pending = result.as_ref().ok().and_then(|session| session.body.pending);
        api.audit.record_sign_in(SignInAttempt { from, user, pending, error });
    }
    result
}

async fn verify(
    cluster: &Cluster,
    state: &State,
    credentials: Credentials,
    is_known: bool,
) -> ApiResult<(Email, Proof)> {
    match credentials {
        Credentials::Password { email, password } => {
            let stored = state.user(&email).and_then(|user| user.password.clone());
            let wrong =
                "the e-mail address or the password is wrong; if you have forgotten it, ask an admin for a reset link";
            let hash = passwords::verify(password, stored, is_known).await?;
            Ok((email, Proof::Password(hash.ok_or_else(|| ApiError::new(ErrorCode::Unauthorized, wrong))?)))
        }
        Credentials::Invitation { code, password } => {
            let hash = Digest::of(code.as_bytes());
            let email = invited(cluster, state, hash)?;
            let password = passwords::hash(password, &email).await?;
            Ok((email, Proof::Invitation { hash, password }))
        }
        Credentials::Sso { flow, state: echoed, code } => sso::finish(cluster, state, &flow, &echoed, code).await,
        Credentials::Device { secret } => {
            let hash = hash_of_typed(&device_code(&secret));
            let email = owner(cluster, state, hash, |user| user.device);
            Ok((email.ok_or_else(|| ApiError::not_found("nobody has approved this code yet"))?, Proof::Device(hash)))
        }
    }
}

pub(super) async fn new_session(
    cluster: &Cluster,
    email: Email,
    proof: Proof,
    client: &str,
    from: IpAddr,
) -> ApiResult<Applied<NewSession>> {
    let client: String =
        client.chars().filter(|sign| sign.is_ascii_graphic() || *sign == ' ').take(ApiToken::MAX_NAME).collect();
    let client = if client.trim().is_empty() { "unknown" } else { client.trim() }.to_owned();
    let token = new_api_token();
    let hash = Digest::of(token.as_bytes());
    let (_, index) = cluster.propose(Key::none(), command::SignIn { email, proof, token: hash, client, from }).await?;
    let state = state_at(&cluster.feed, index).await?;
    let found = state.api_token_of(&hash).and_then(|row| Some((row.owner.clone()?, state.roles_behind(row).err())));
    let (user, pending) = found.ok_or_else(|| ApiError::conflict("the session was ended right away; sign in again"))?;
    Ok(Applied { index, body: NewSession { token, user, pending } })
}
