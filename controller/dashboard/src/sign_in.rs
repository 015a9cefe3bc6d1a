//! The ways to sign in: a password, an invitation, single sign-on, a token, or a link of `pontoon dashboard`.

use axum::Extension;
use axum::extract::{Form, Query};
use axum::response::{IntoResponse, Redirect, Response};
use data_encoding::BASE64URL_NOPAD;
use http::{HeaderMap, StatusCode};
use maud::{Markup, html};
use pontoon_api::accounts::OneTimeCode;
use pontoon_api::accounts::sign_in::{Credentials, EnterApp, INVITATION_PAGE, SignIn};
use pontoon_api::{CreateToken, Token, call};
use serde::Deserialize;

use crate::api::Api;
use crate::failure::{Answer, Failure};
use crate::session::{self, Cookie, LIFE, Target};
use crate::{Origin, ui};

/// The name of the tokens that links are exchanged for. It is followed by the link's origin, as in ` (from admin)`.
const TOKEN_NAME: &str = "dashboard";

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Asked {
    /// From a link that `pontoon dashboard` prints.
    token: String,
    ended: bool,
    pub(crate) next: Target,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Typed {
    email: String,
    password: String,
    token: String,
    link: String,
    /// Of an invitation.
    code: String,
    next: Target,
}

pub(crate) async fn ask(
    Extension(origin): Extension<Origin>,
    Query(Asked { token, ended, next }): Query<Asked>,
) -> Markup {
    let why = ended.then_some("Your session has expired. Sign in again.");
    form(&origin, &Typed { link: token, next, ..Typed::default() }, why).await
}

async fn form(origin: &Origin, typed: &Typed, why: Option<&str>) -> Markup {
    // A token may still work.
    let methods = Api::anonymous(origin).send(call::show_sign_in_methods()).await.ok();
    let next = html! { input type="hidden" name="next" value=(typed.next.path()); };
    let with_token = |is_only: bool| {
        html! {
            form method="post" action="/sign-in" {
                (next)
                label for="token" { "API token" }
                input #token type="password" name="token" autocomplete="off" required autofocus[is_only];
                p.hint { "From " code { "pontoon token create --scope admin" } ". " code { "pontoon dashboard" } " prints a link that signs you in." }
                button { @if is_only { "Sign in" } @else { "Use the token" } }
            }
        }
    };
    let content = html! {
        h1 { "Sign in to Pontoon" }
        (ui::refusal(why))
        @if !typed.link.is_empty() {
            form method="post" action="/sign-in" { input type="hidden" name="link" value=(typed.link); button { "Sign in" } }
        } @else if let Some(methods) = methods.filter(|methods| methods.password || methods.provider.is_some()) {
            @if let Some((provider, url)) = methods.provider.zip(methods.url) {
                p { a.button href={ (url) (typed.next.after("/sign-in/sso")) } { "Continue with " (provider) } }
            }
            @if methods.password {
                form method="post" action="/sign-in" {
                    (next)
                    label for="email" { "E-mail address" }
                    input #email type="email" name="email" value=(typed.email) autocomplete="username" required autofocus;
                    label for="password" { "Password" }
                    input #password type="password" name="password" autocomplete="current-password" required;
                    button { "Sign in" }
                }
            }
            details open[!typed.token.is_empty()] { summary { "With an API token" } (with_token(false)) }
        } @else {
            (with_token(true))
        }
    };
    ui::page::plain("Sign in", content)
}

async fn start_session(
    origin: &Origin,
    headers: &HeaderMap,
    credentials: Credentials,
    next: &Target,
) -> Answer<Response> {
    let session =
        Api::anonymous(origin).send(call::sign_in(&SignIn { credentials, client: origin.browser.clone() })).await?;
    Ok((Cookie::Session.set(origin, headers, &session.token), next.redirect(session.pending)).into_response())
}

pub(crate) async fn begin(
    Extension(origin): Extension<Origin>,
    headers: HeaderMap,
    Form(typed): Form<Typed>,
) -> Response {
    let signing_in = async {
        if !typed.email.is_empty() {
            let credentials = Credentials::Password {
                email: typed.email.parse().map_err(Failure::invalid)?,
                password: typed.password.clone(),
            };
            return start_session(&origin, &headers, credentials, &typed.next).await;
        }
        let token = if typed.link.is_empty() {
            check(origin.clone(), typed.token.trim()).await?
        } else {
            exchange(origin.clone(), &typed.link).await?
        };
        Ok((Cookie::Session.set(&origin, &headers, &token), typed.next.redirect(None)).into_response())
    };
    let failure = match signing_in.await {
        Ok(response) => return response,
        Err(failure) => failure,
    };
    let why = match failure.status {
        StatusCode::UNAUTHORIZED if !typed.link.is_empty() => {
            "This link was already used or has expired. Create another with `pontoon dashboard`."
        }
        StatusCode::UNAUTHORIZED if typed.email.is_empty() => "This token is unknown, has expired, or was revoked.",
        _ => &failure.message,
    };
    (failure.status, form(&origin, &Typed { link: String::new(), ..typed }, Some(why)).await).into_response()
}

pub(crate) async fn show_invitation(
    Extension(origin): Extension<Origin>,
    Query(typed): Query<Typed>,
) -> Answer<Markup> {
    invitation(&origin, typed.code, None).await
}

async fn invitation(origin: &Origin, code: String, why: Option<&str>) -> Answer<Markup> {
    let api = Api::anonymous(origin);
    let email = api.send(call::check_invitation(&OneTimeCode { code: code.clone() })).await?;
    let methods = api.send(call::show_sign_in_methods()).await?;
    let content = html! {
        h1 { "Set up your account" }
        (ui::refusal(why))
        @if let Some((provider, url)) = methods.provider.zip(methods.url) {
            p { a.button href={ (url) "/sign-in/sso" } { "Continue with " (provider) } }
            p.hint { "Your address there must be " (email) "." }
        }
        @if methods.password {
            form method="post" action=(INVITATION_PAGE) {
                input type="hidden" name="code" value=(code);
                label for="email" { "E-mail address" }
                input #email type="email" value=(email) autocomplete="username" readonly;
                (ui::Field::new_password("password"))
                button { "Set the password" }
            }
        }
    };
    Ok(ui::page::plain("Set up your account", content))
}

pub(crate) async fn accept_invitation(
    Extension(origin): Extension<Origin>,
    headers: HeaderMap,
    Form(typed): Form<Typed>,
) -> Answer<Response> {
    let credentials = Credentials::Invitation { code: typed.code.clone(), password: typed.password };
    match start_session(&origin, &headers, credentials, &typed.next).await {
        Ok(response) => Ok(response),
        Err(failure) => {
            Ok((failure.status, invitation(&origin, typed.code, Some(&failure.message)).await?).into_response())
        }
    }
}

pub(crate) async fn begin_sso(
    Extension(origin): Extension<Origin>,
    headers: HeaderMap,
    Query(Asked { next, .. }): Query<Asked>,
) -> Response {
    match Api::anonymous(&origin).send(call::begin_sso()).await {
        Ok(sso) => {
            (Cookie::Sso.set(&origin, &headers, &format!("{}:{}", sso.flow, next.path())), Redirect::to(&sso.url))
                .into_response()
        }
        Err(failure) => refused(&origin, next, failure).await,
    }
}

async fn refused(origin: &Origin, next: Target, failure: Failure) -> Response {
    (failure.status, form(origin, &Typed { next, ..Typed::default() }, Some(&failure.message)).await).into_response()
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Callback {
    state: String,
    code: String,
    error: Option<String>,
}

pub(crate) async fn finish_sso(
    Extension(origin): Extension<Origin>,
    headers: HeaderMap,
    Query(Callback { state, code, error }): Query<Callback>,
) -> Response {
    let cookie = Cookie::Sso.read(&origin, &headers).unwrap_or_default();
    let (flow, next) =
        cookie.split_once(':').map(|(flow, next)| (flow.to_owned(), Target::from(next.to_owned()))).unwrap_or_default();
    let result = match error {
        Some(mut error) => {
            // Anybody can make such a link, so it shows a code and no sentence.
            error.retain(|sign| sign.is_ascii_lowercase() || sign == '_');
            let advice = match error.as_str() {
                "invalid_scope" => "; an admin can run `pontoon sign-in connect` with --scopes profile",
                _ => "",
            };
            Err(Failure::invalid(format!("the identity provider has not signed you in: {error:.30}{advice}")))
        }
        None => start_session(&origin, &headers, Credentials::Sso { flow, state, code }, &next).await,
    };
    let response = match result {
        Ok(response) => response,
        Err(failure) => refused(&origin, next, failure).await,
    };
    (Cookie::Sso.set(&origin, &headers, ""), response).into_response()
}

/// Not a redirect: the content policy lets none leave this site after a form.
pub(crate) async fn enter_app(api: Api, Query(EnterApp { url, challenge }): Query<EnterApp>) -> Answer<Response> {
    let url =
        BASE64URL_NOPAD.decode(url.as_bytes()).ok().and_then(|url| String::from_utf8(url).ok()).unwrap_or_default();
    let url = api.send(call::enter_app(&EnterApp { url, challenge })).await?;
    let page =
        ui::page::plain("Signing in", html! { h1 { "Signing in" } p { a href=(url) { "Continue to the app" } } });
    Ok(([(http::header::REFRESH, format!("0; url={url}"))], page).into_response())
}

async fn check(origin: Origin, token: &str) -> Answer<String> {
    if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-') {
        return Err(Failure::new(StatusCode::UNAUTHORIZED, ""));
    }
    Api::new(origin, token.to_owned()).send(call::show_own_token()).await.map(|_| token.to_owned())
}

/// A link's token is good for one session: it makes the token for that, and is revoked.
async fn exchange(origin: Origin, link: &str) -> Answer<String> {
    let link = Api::new(origin.clone(), check(origin.clone(), link).await?);
    let own = link.send(call::show_own_token()).await?;
    let name = format!("{TOKEN_NAME}{}", own.name.strip_prefix("link to the dashboard").unwrap_or_default());
    let session = CreateToken { name: Some(name), scopes: own.scopes.clone(), ttl_seconds: Some(LIFE) };
    let session = link.send(call::create_token(&session)).await?;
    revoke(&link, &own).await?;
    Ok(session.token)
}

fn is_from_link(token: &Token) -> bool {
    let has_name = token.name.split(" (from ").next() == Some(TOKEN_NAME);
    has_name && token.expires_at.is_some_and(|at| at <= token.created_at + LIFE * 1000)
}

async fn revoke(api: &Api, token: &Token) -> Answer<()> {
    api.send(call::revoke_token(token.id)).await.map(drop)
}

/// Ends the session, or the token that was made for it, so that a copy of the cookie is worthless.
pub(crate) async fn end(Extension(origin): Extension<Origin>, headers: HeaderMap) -> Response {
    let Some(token) = Cookie::Session.read(&origin, &headers) else { return session::remove_cookie("/sign-in") };
    let api = Api::new(origin.clone(), token);
    let ended = match api.send(call::show_own_token()).await {
        Ok(own) if is_from_link(&own) => revoke(&api, &own).await,
        Ok(own) if own.user.is_none() => Ok(()),
        _ => api.send(call::sign_out()).await.map(drop),
    };
    if let Some(failure) = ended.err().filter(|failure| failure.status.is_server_error()) {
        let message = "This browser is signed out of the dashboard. But the cluster could not end the session, so apps may still let you in.";
        return (Cookie::Session.set(&origin, &headers, ""), Failure { message: message.into(), ..failure })
            .into_response();
    }
    session::remove_cookie("/sign-in")
}
