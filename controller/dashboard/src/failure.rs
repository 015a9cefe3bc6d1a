//! Why a page cannot be shown, or a form was not applied.

use std::fmt::Display;

use axum::Extension;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use maud::Markup;
use pontoon_api::Offer;

use crate::{session, ui};

pub(crate) type Answer<T> = Result<T, Failure>;

/// As a response, a page that says so, with the failure as an extension for [`crate::submit`].
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
    /// The name of the field to correct.
    pub(crate) field: Option<String>,
    /// If nothing is wrong with a form, but its sender has yet to agree to this.
    pub(crate) review: Option<Markup>,
    /// What would lift a refusal of the API.
    pub(crate) actions: Vec<Offer>,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), field: None, review: None, actions: Vec::new() }
    }

    pub(crate) fn internal(error: impl Display) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }

    pub(crate) fn invalid(error: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, error.to_string())
    }

    pub(crate) fn of_field(name: &str, error: impl Display) -> Self {
        Self { field: Some(name.to_owned()), ..Self::invalid(error) }
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    /// Whether other input could help.
    pub(crate) fn is_about_input(&self) -> bool {
        self.status.is_client_error() && self.status != StatusCode::FORBIDDEN
    }
}

pub(crate) trait Explained<T> {
    /// Names the field that a refusal is about.
    fn about(self, field: &str) -> Self;
    /// Says what earlier steps have left.
    fn leaving(self, left: impl Display) -> Self;
    /// For parts of a page that not everybody sees. Other failures must not look like an empty list.
    fn if_allowed(self) -> Answer<Option<T>>;
}

impl<T> Explained<T> for Answer<T> {
    fn about(self, field: &str) -> Self {
        self.map_err(|failure| Failure { field: Some(field.to_owned()), ..failure })
    }

    fn leaving(self, left: impl Display) -> Self {
        self.map_err(|failure| Failure {
            message: format!("{}. {left}", failure.message.trim_end_matches('.')),
            ..failure
        })
    }

    fn if_allowed(self) -> Answer<Option<T>> {
        match self {
            Err(failure) if matches!(failure.status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) => Ok(None),
            answer => answer.map(Some),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let title = match self.status {
            StatusCode::UNAUTHORIZED => return session::ended(&session::Target::default()),
            StatusCode::FORBIDDEN => "Not allowed",
            StatusCode::NOT_FOUND => "Not found",
            _ => "That did not work",
        };
        let page = ui::page::error(title, &self.message);
        (self.status, Extension(self), page).into_response()
    }
}
