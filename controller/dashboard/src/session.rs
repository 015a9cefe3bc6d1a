//! Signing in: a session is an API token in a cookie that scripts cannot read and other sites cannot send.

use axum::Extension;
use axum::extract::{Form, Query};
use axum::response::{Html, IntoResponse, Redirect, Response};
use http::header::{COOKIE, ORIGIN, SET_COOKIE};
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode};
use maud::html;
use pontoon_api::{CreateToken, Token, call};
use serde::Deserialize;

use crate::api::{Answer, Api, Failure};
use crate::{Origin, layout};

const NAME: &str = "pontoon_session";
/// The name of the tokens that links are exchanged for.
const TOKEN_NAME: &str = "dashboard";
/// Where visitors are sent whose session is over.
const ENDED: &str = "/sign-in?ended=true";
/// How long a session lasts, in seconds: a working day.
const LIFE: u64 = 12 * 60 * 60;

pub(crate) fn token_of(headers: &HeaderMap) -> Option<String> {
    let cookies =
        headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok()).flat_map(|text| text.split(';'));
    let mut pairs = cookies.filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(name, value)| *name == NAME && !value.is_empty()).map(|(_, value)| value.to_owned())
}

/// A browser sends no cookie when somebody follows a link from another site, but it does when the page is loaded again.
pub(crate) fn without_cookie(parts: &Parts) -> Response {
    let from_elsewhere = parts.headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site");
    if parts.method == Method::GET && from_elsewhere {
        return Html("<!doctype html><meta http-equiv=\"refresh\" content=\"0\"><title>Pontoon</title>")
            .into_response();
    }
    // Only a page that was opened in a session sends forms and asks for updates.
    let has_ended = parts.method != Method::GET || is_update(&parts.headers);
    Redirect::to(if has_ended { ENDED } else { "/sign-in" }).into_response()
}

/// The response to a cookie whose token is no longer valid.
pub(crate) fn ended() -> Response {
    remove_cookie(ENDED)
}

fn remove_cookie(redirect_to: &str) -> Response {
    let cookie = format!("{NAME}=; Path=/; HttpOnly; SameSite=Strict; Max-Age=0");
    ([(SET_COOKIE, cookie)], Redirect::to(redirect_to)).into_response()
}

/// Whether htmx asks for a part of a page.
pub(crate) fn is_update(headers: &HeaderMap) -> bool {
    headers.contains_key("hx-request")
}

#[derive(Deserialize)]
pub(crate) struct Asked {
    /// From a link that `pontoon dashboard` prints.
    #[serde(default)]
    token: String,
    #[serde(default)]
    ended: bool,
}

pub(crate) async fn ask(Query(Asked { token, ended }): Query<Asked>) -> Response {
    let why = ended.then_some("Your session has expired. If you have just sent a form, nothing was changed.");
    form(&token, why).into_response()
}

fn form(link: &str, why: Option<&str>) -> maud::Markup {
    layout::plain(
        "Sign in",
        html! {
            h1 { "Sign in to Pontoon" }
            @if let Some(why) = why {
                p.problem role="alert" { (why) }
            }
            form method="post" action="/sign-in" {
                @if link.is_empty() {
                    label for="token" { "API token" }
                    input #token type="password" name="token" autocomplete="current-password" required autofocus;
                    p.hint { "From " code { "pontoon token create --scope admin" } ". " code { "pontoon dashboard" } " prints a link that signs you in." }
                } @else {
                    input type="hidden" name="link" value=(link);
                }
                button { "Sign in" }
            }
        },
    )
}

#[derive(Deserialize)]
pub(crate) struct Credentials {
    #[serde(default)]
    token: String,
    #[serde(default)]
    link: String,
}

pub(crate) async fn begin(
    Extension(origin): Extension<Origin>,
    headers: HeaderMap,
    Form(Credentials { token, link }): Form<Credentials>,
) -> Response {
    let found = if link.is_empty() { check(origin, token.trim()).await } else { exchange(origin, &link).await };
    let token = match found {
        Ok(token) => token,
        Err(failure) => {
            let why = match failure.status {
                StatusCode::UNAUTHORIZED if !link.is_empty() => {
                    "This link was already used or has expired. Create another with `pontoon dashboard`."
                }
                StatusCode::UNAUTHORIZED => "This token is unknown, has expired, or was revoked.",
                _ => &failure.message,
            };
            return (failure.status, form("", Some(why))).into_response();
        }
    };
    let is_secure = headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https:"));
    let secure = if is_secure { "; Secure" } else { "" };
    let cookie = format!("{NAME}={token}; Path=/; HttpOnly; SameSite=Strict; Max-Age={LIFE}{secure}");
    ([(SET_COOKIE, cookie)], Redirect::to("/")).into_response()
}

async fn check(origin: Origin, token: &str) -> Answer<String> {
    if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-') {
        return Err(Failure { status: StatusCode::UNAUTHORIZED, message: String::new() });
    }
    Api::new(origin, token.to_owned()).send(call::show_own_token()).await.map(|_| token.to_owned())
}

/// A link's token is good for one session: it makes the token for that, and is revoked.
async fn exchange(origin: Origin, link: &str) -> Answer<String> {
    let link = Api::new(origin.clone(), check(origin.clone(), link).await?);
    let own = link.send(call::show_own_token()).await?;
    let session = CreateToken { name: Some(TOKEN_NAME.into()), scopes: own.scopes.clone(), ttl_seconds: Some(LIFE) };
    let session = link.send(call::create_token(&session)).await?;
    revoke(&link, &own).await?;
    Ok(session.token)
}

async fn revoke(api: &Api, token: &Token) -> Answer<()> {
    api.send(call::revoke_token(token.id)).await.map(drop)
}

/// Also revokes a token that was made for this session, so that a copy of the cookie is worthless.
pub(crate) async fn end(Extension(origin): Extension<Origin>, headers: HeaderMap) -> Response {
    if let Some(api) = token_of(&headers).map(|token| Api::new(origin, token))
        && let Ok(own) = api.send(call::show_own_token()).await
        && own.name == TOKEN_NAME
        && own.expires_at.is_some_and(|at| at <= own.created_at + LIFE * 1000)
    {
        // Without a leader it stays until it expires.
        drop(revoke(&api, &own).await);
    }
    remove_cookie("/sign-in")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_is_found_among_other_cookies() {
        let of = |text: &'static str| token_of(&[(COOKIE, text.parse().unwrap())].into_iter().collect());
        assert_eq!(of("theme=dark; pontoon_session=pontoon_abc; x=y").as_deref(), Some("pontoon_abc"));
        assert_eq!((of("my_pontoon_session=a"), of("pontoon_session=")), (None, None));
    }
}
