//! The visitor's own account and sessions, and approving `pontoon login`.

use axum::extract::{Form, Path, Query};
use axum::response::{IntoResponse, Redirect, Response};
use http::StatusCode;
use maud::{Markup, html};
use pontoon_api::accounts::{ChangePassword, OneTimeCode, Session};
use pontoon_api::call;
use pontoon_model::accounts::Method;
use serde::Deserialize;

use super::{then, totp};
use crate::api::{Answer, Api, Failure};
use crate::layout;
use crate::text::time;

fn page(title: &str, content: Markup) -> Markup {
    layout::page(title, "/account", html! { h1 { (title) } (content) })
}

pub(crate) async fn show(api: Api) -> Answer<Markup> {
    let Some(user) = api.send(call::show_account()).await?.user else {
        return Ok(page(
            "Account",
            html! { p { "You are signed in with a token of the cluster. To get an account, " a href="/people" { "invite yourself" } "." } },
        ));
    };
    let mut sessions = api.send(call::list_sessions()).await?;
    sessions.retain(|session| session.user == user.email);
    let content = html! {
        p { strong { (user.email) } ": " (user.roles) }
        h2 { "Second factor" }
        @if let Some(left) = user.recovery_codes {
            p { "It is on. Unused recovery codes: " (left) ". For new ones or a new device, turn it off and on again." }
            form method="post" action="/account/totp/off" { (totp::code_field("Code, or a recovery code", false)) button { "Turn off" } }
        } @else {
            p { a.button href="/account/totp?next=/account" { "Set up a second factor" } }
        }
        h2 { "Sessions" }
        (sessions_table(&sessions))
        @if user.method == Some(Method::Password) {
            h2 { "Password" }
            form method="post" action="/account/password" {
                label for="current" { "Current password" }
                input #current type="password" name="current" autocomplete="current-password" required;
                (layout::new_password("new"))
                button { "Change the password" }
            }
        }
    };
    Ok(page("Account", content))
}

fn sessions_table(sessions: &[Session]) -> Markup {
    let rows = html! {
        @for session in sessions.iter().rev() {
            tr {
                th scope="row" { (session.client) @if session.current { " (this session)" } }
                td { (session.method.as_str()) }
                td { (session.from) }
                td { (time(session.created_at)) }
                td { (layout::button(&format!("/account/sessions/{}/end", session.id), &format!("End {}", session.id))) }
            }
        }
    };
    layout::table("Sessions", &["Device", "Method", "From", "Began", "Action"], rows)
}

pub(crate) async fn end_session(api: Api, Path(session): Path<String>) -> Answer<Redirect> {
    then(api.send(call::revoke_token(session.parse().map_err(Failure::of)?)).await, "/account")
}

pub(crate) async fn change_password(api: Api, Form(change): Form<ChangePassword>) -> Answer<Markup> {
    api.send(call::change_password(&change)).await?;
    Ok(page(
        "Password changed",
        html! { p { "Your other sessions have ended. Your " a href="/tokens" { "tokens" } " still work." } },
    ))
}

#[derive(Deserialize)]
pub(crate) struct Device {
    #[serde(default)]
    code: String,
}

fn device_form(code: &str, why: Option<&str>) -> Markup {
    let content = html! {
        (layout::refusal(why))
        p { "Continue only if you have just run " code { "pontoon login" } " yourself, and it shows this code. That terminal can then do all that you can, for 30 days." }
        form method="post" {
            label for="code" { "Code in your terminal" }
            input #code name="code" value=(code) autocomplete="off" spellcheck="false" required;
            button { "Sign the terminal in" }
        }
    };
    page("Sign in a terminal", content)
}

pub(crate) async fn ask_device(Query(Device { code }): Query<Device>) -> Markup {
    device_form(&code, None)
}

pub(crate) async fn approve_device(api: Api, Form(Device { code }): Form<Device>) -> Response {
    match api.send(call::approve_device(&OneTimeCode { code: code.clone() })).await {
        Ok(_) => page("The terminal is signed in", html! { p { "You can close this page." } }).into_response(),
        Err(failure) if failure.status == StatusCode::NOT_FOUND => {
            (failure.status, device_form(&code, Some(&failure.message))).into_response()
        }
        Err(failure) => failure.into_response(),
    }
}
