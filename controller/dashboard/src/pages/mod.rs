//! One file for each page, with its routes and the handlers of its forms.

pub(crate) mod actions;
pub(crate) mod app;
mod cluster;
mod data;
mod home;
mod manual;
mod new;
mod operations;
mod prelude;
mod projects;
mod reference;
mod search;
mod streams;
pub(crate) mod team;

use axum::response::{IntoResponse, Response};

use crate::Routes;
use crate::failure::Failure;

/// For visitors who have signed in.
pub(crate) fn routes() -> Routes {
    [
        home::routes(),
        actions::routes(),
        search::routes(),
        streams::routes(),
        new::routes(),
        app::routes(),
        data::routes(),
        operations::routes(),
        projects::routes(),
        cluster::routes(),
        team::routes(),
        reference::routes(),
        manual::routes(),
    ]
    .concat()
}

pub(crate) async fn missing() -> Response {
    Failure::not_found("There is no page at this address.").into_response()
}
