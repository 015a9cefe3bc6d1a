//! The second factor: setting it up, and entering its codes.

use axum::Extension;
use axum::extract::{Form, Query};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use maud::{Markup, html};
use pontoon_api::accounts::{EnableTotp, OneTimeCode, TotpKey};
use pontoon_api::call;
use qrcodegen::{QrCode, QrCodeEcc};
use serde::Deserialize;

use crate::api::Api;
use crate::failure::{Answer, Failure};
use crate::session::{Cookie, Target};
use crate::sign_in::Asked;
use crate::{Origin, ui};

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Typed {
    code: String,
    secret: String,
    url: String,
    next: Target,
}

fn code_field(label: &str, has_focus: bool) -> Markup {
    html! {
        label for="code" { (label) }
        input #code name="code" autocomplete="one-time-code" spellcheck="false" required autofocus[has_focus];
    }
}

fn step(title: &str, next: &Target, why: Option<&str>, fields: Markup) -> Markup {
    let content = html! {
        h1 { (title) }
        (ui::refusal(why))
        form method="post" { input type="hidden" name="next" value=(next.path()); (fields) }
        form method="post" action="/sign-out" { button.quiet { "Sign out" } }
    };
    ui::page::plain(title, content)
}

fn code_form(next: &Target, why: Option<&str>) -> Markup {
    step(
        "Second factor",
        next,
        why,
        html! { (code_field("Code from your authenticator app, or a recovery code", true)) button { "Continue" } },
    )
}

pub(crate) async fn ask_code(_: Api, Query(asked): Query<Asked>) -> Markup {
    code_form(&asked.next, None)
}

pub(crate) async fn enter_code(
    api: Api,
    Extension(origin): Extension<Origin>,
    headers: HeaderMap,
    Form(typed): Form<Typed>,
) -> Response {
    match api.send(call::enter_code(&OneTimeCode { code: typed.code })).await {
        Ok(session) => (Cookie::Session.set(&origin, &headers, &session.token), typed.next.redirect(session.pending))
            .into_response(),
        Err(failure) if failure.status == StatusCode::UNAUTHORIZED => failure.into_response(),
        Err(failure) => (failure.status, code_form(&typed.next, Some(&failure.message))).into_response(),
    }
}

fn qr_code(text: &str) -> Answer<Markup> {
    /// The light border that scanners need, in modules.
    const BORDER: i32 = 4;
    let code = QrCode::encode_text(text, QrCodeEcc::Medium).map_err(Failure::invalid)?;
    let modules = (0..code.size()).flat_map(|y| (0..code.size()).map(move |x| (x, y)));
    let path: String = modules
        .filter(|(x, y)| code.get_module(*x, *y))
        .map(|(x, y)| format!("M{},{}h1v1h-1z", x + BORDER, y + BORDER))
        .collect();
    let side = code.size() + 2 * BORDER;
    Ok(html! {
        svg role="img" aria-label="QR code of the key" width="260" height="260" viewBox={ "0 0 " (side) " " (side) } shape-rendering="crispEdges" {
            rect width="100%" height="100%" fill="#fff" {}
            path d=(path) fill="#000" {}
        }
    })
}

async fn key_form(api: &Api, key: &TotpKey, next: &Target, why: Option<&str>) -> Answer<Markup> {
    // If it is required, every other page leads back here, with a new key.
    let is_optional = api.send(call::show_account()).await?.pending.is_none();
    let fields = html! {
        p { "Scan this with an authenticator app, or enter the key there." }
        (qr_code(&key.url)?)
        div { (ui::to_copy(&key.secret)) }
        input type="hidden" name="secret" value=(key.secret);
        input type="hidden" name="url" value=(key.url);
        (code_field("Code that the app shows", false))
        p.hint { "Your other sessions end." }
        button { "Turn on" }
        @if is_optional { a.button href=(next.path()) { "Cancel" } }
    };
    Ok(step("Set up a second factor", next, why, fields))
}

pub(crate) async fn set_up(api: Api, Query(asked): Query<Asked>) -> Answer<Response> {
    match api.send(call::show_totp_key()).await {
        // With the button to sign out, as no other page may open.
        Err(failure) if failure.status == StatusCode::FORBIDDEN => {
            Ok((failure.status, step("Set up a second factor", &asked.next, Some(&failure.message), html! {}))
                .into_response())
        }
        key => Ok(key_form(&api, &key?, &asked.next, None).await?.into_response()),
    }
}

pub(crate) async fn enable(api: Api, Form(Typed { code, secret, url, next }): Form<Typed>) -> Answer<Response> {
    let codes = match api.send(call::enable_totp(&EnableTotp { secret: secret.clone(), code })).await {
        Err(failure) if failure.status != StatusCode::UNAUTHORIZED => {
            let again = key_form(&api, &TotpKey { secret, url }, &next, Some(&failure.message)).await?;
            return Ok((failure.status, again).into_response());
        }
        codes => codes?,
    };
    let content = html! {
        h1 { "Save your recovery codes" }
        p { "Your second factor is on. Each of these codes replaces it once. They are not shown again." }
        (ui::to_copy(&codes.join("\n")))
        p { a.button href=(next.path()) { "Continue" } }
    };
    Ok(ui::page::plain("Recovery codes", content).into_response())
}
