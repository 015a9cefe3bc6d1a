//! The parameters `limit`, `after` and `filter` of lists. `pontoon_api::list` has the rules.

use axum::extract::FromRequestParts;
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use pontoon_api::list::{Listed, NEXT_HEADER, Page, Selection};
use serde::Serialize;

use super::error::{ApiError, ApiResult};
use super::extract::{Json, Query};

/// The part of a list that the request asks for.
pub(crate) struct Paging<T: Listed>(Selection<T>);

impl<T: Listed, S: Send + Sync> FromRequestParts<S> for Paging<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> ApiResult<Self> {
        let Query(query) = Query::from_request_parts(parts, state).await?;
        Selection::new(query).map(Self).map_err(ApiError::invalid)
    }
}

impl<T: Listed> Paging<T> {
    /// `all` must be what the caller may see, so that neither a filter nor a cursor reveals more.
    pub(crate) fn page(&self, all: impl IntoIterator<Item = T>) -> Paged<T> {
        Paged(self.0.apply(all))
    }
}

/// A JSON array, with the cursor of the next page in a header.
pub(crate) struct Paged<T>(Page<T>);

impl<T: Serialize> IntoResponse for Paged<T> {
    fn into_response(self) -> Response {
        let Page { items, next } = self.0;
        (next.map(|cursor| [(NEXT_HEADER, cursor)]), Json(items)).into_response()
    }
}
