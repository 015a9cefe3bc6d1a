//! API tokens, for people and programs.

use axum::extract::{Form, Path};
use axum::response::Redirect;
use maud::{Markup, html};
use pontoon_api::{CreateToken, call};
use pontoon_model::Scope;
use serde::Deserialize;

use super::{Once, then};
use crate::api::{Answer, Api, Failure};
use crate::layout;
use crate::text::time;

pub(crate) async fn show(api: Api) -> Answer<Markup> {
    let (tokens, own) = tokio::join!(api.send(call::list_tokens()), api.send(call::show_own_token()));
    let (tokens, own) = (tokens?, own?);
    Ok(layout::page(
        "Tokens",
        "/tokens",
        html! {
            h1 { "API tokens" }
            div.scroll tabindex="0" role="region" aria-label="API tokens" {
                table {
                    thead { tr { th scope="col" { "Name" } th scope="col" { "Scopes" } th scope="col" { "Expires" } th scope="col" { "Last used" } th scope="col" { "Action" } } }
                    tbody {
                        @for token in &tokens {
                            tr {
                                th scope="row" { (token.name) @if let Some(user) = &token.user { ", of " (user) } @if token.id == own.id { " (this session)" } }
                                td { (token.scopes.iter().map(Scope::to_string).collect::<Vec<_>>().join(", ")) }
                                td { @if let Some(at) = token.expires_at { (time(at)) } @else { "never" } }
                                td { @if let Some(at) = token.last_used_at { (time(at)) } @else { "–" } }
                                td { (layout::button(&format!("/tokens/{}/revoke", token.id), &format!("Revoke {}", token.name))) }
                            }
                        }
                    }
                }
            }
            section aria-labelledby="create" {
                h2 #create { "Create a token" }
                form method="post" {
                    (layout::once())
                    label for="name" { "What it is for" }
                    input #name name="name" required maxlength="64" placeholder="CI of the shop";
                    label for="scope" { "What it may do" }
                    input #scope name="scope" required list="scopes" placeholder="deploy:shop" autocomplete="off" spellcheck="false";
                    datalist #scopes { option value="admin" {} option value="read" {} }
                    p.hint { code { "admin" } " everything, " code { "read" } " read-only, " code { "deploy:APP" } " everything of one app" }
                    @if own.user.is_some() { p.hint { "It never allows more than you may do, and ends with your account." } }
                    label for="days" { "Days until it expires; empty: never" }
                    input #days name="days" type="number" min="1" max="3650";
                    button { "Create" }
                }
            }
        },
    ))
}

#[derive(Deserialize)]
pub(crate) struct New {
    key: Option<String>,
    name: String,
    scope: String,
    #[serde(default)]
    days: String,
}

/// The token is shown only once, so this page is an answer and not a redirect.
pub(crate) async fn create(api: Api, Form(form): Form<New>) -> Answer<Markup> {
    let scope: Scope = form.scope.trim().parse().map_err(Failure::of)?;
    let days = match form.days.trim() {
        "" => None,
        days => Some(
            days.parse::<u32>()
                .map_err(|_| Failure::invalid("The number of days must be a whole number, as in 30."))?,
        ),
    };
    let ttl_seconds = days.map(|days| u64::from(days) * 86_400);
    let body = CreateToken { name: Some(form.name.trim().to_owned()), scopes: [scope].into(), ttl_seconds };
    let made = api.send_once(call::create_token(&body), form.key.as_deref()).await?;
    Ok(layout::page(
        "New token",
        "/tokens",
        html! {
            h1 { "New token" }
            p { "Copy it now: it is not shown again." }
            (layout::to_copy(&made.token))
            p { a href="/tokens" { "Back to the tokens" } }
        },
    ))
}

pub(crate) async fn revoke(api: Api, Path(token): Path<String>, Form(Once { key }): Form<Once>) -> Answer<Redirect> {
    let token = token.parse().map_err(Failure::of)?;
    then(api.send_once(call::revoke_token(token), key.as_deref()).await, "/tokens")
}
