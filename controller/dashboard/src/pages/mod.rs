//! One file for each page, with the forms on it.

pub(crate) mod account;
pub(crate) mod activity;
pub(crate) mod app;
pub(crate) mod app_data;
pub(crate) mod apps;
pub(crate) mod builds;
pub(crate) mod data;
pub(crate) mod data_actions;
pub(crate) mod deployments;
pub(crate) mod domains;
pub(crate) mod hosts;
pub(crate) mod logs;
pub(crate) mod overview;
pub(crate) mod people;
pub(crate) mod projects;
pub(crate) mod reference;
pub(crate) mod releases;
pub(crate) mod services;
pub(crate) mod terminal;
pub(crate) mod tokens;
pub(crate) mod totp;
pub(crate) mod variables;

use axum::response::{IntoResponse, Redirect, Response};
use http::StatusCode;
use pontoon_api::Changed;
use pontoon_model::AppName;
use serde::Deserialize;

use crate::api::Answer;
use crate::layout;

/// A form without fields of its own.
#[derive(Deserialize)]
pub(crate) struct Once {
    #[serde(default)]
    pub(crate) key: Option<String>,
}

/// After a change, the browser gets the page anew, so that loading it again repeats nothing.
pub(crate) fn then<T>(changed: Answer<T>, path: &str) -> Answer<Redirect> {
    changed.map(|_| Redirect::to(path))
}

/// Like [`then`], but if the change has started a deployment of `app`, the browser gets the page that shows its outcome.
pub(crate) fn then_watch(changed: Answer<Changed>, app: &AppName, path: &str) -> Answer<Redirect> {
    Ok(match changed?.deployment {
        Some(id) => Redirect::to(&format!("/apps/{app}/deployments/{}", id.0)),
        None => Redirect::to(path),
    })
}

pub(crate) async fn missing() -> Response {
    (StatusCode::NOT_FOUND, layout::error("No such page", "There is no page at this address.")).into_response()
}
