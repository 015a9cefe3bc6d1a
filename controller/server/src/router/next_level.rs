//! An endpoint of a fictitious later version of Pontoon, in test builds only.

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_core::command;
use pontoon_model::AppName;
use serde::{Deserialize, Serialize};

use crate::rest::Api;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::params::find_app;

#[derive(Serialize, Deserialize)]
pub(crate) struct Note {
    note: String,
}

pub(crate) async fn show(Path(app): Path<AppName>, Snapshot(state): Snapshot) -> ApiResult<Json<Note>> {
    Ok(Json(Note { note: find_app(&state, &app)?.note.clone() }))
}

pub(crate) async fn change(
    Context(api): Context<Api>,
    key: Key,
    Path(app): Path<AppName>,
    Json(Note { note }): Json<Note>,
) -> ApiResult<impl IntoResponse> {
    api.cluster.change(key, command::NextLevelProbe { app, note }).await
}
