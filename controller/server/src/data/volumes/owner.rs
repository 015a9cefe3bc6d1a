//! Whose volumes a request means. The services of a group share theirs, so a token must cover all of them.

use axum::extract::{FromRef, FromRequestParts, RawPathParams};
use http::request::Parts;
use pontoon_core::State;
use pontoon_model::AppName;
use pontoon_model::accounts::Role;

use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};

/// The app in the path, or its group.
pub(crate) struct Owner(pub(crate) AppName);

impl Owner {
    /// Checks that the caller may read the files of `app`, or change them.
    pub(crate) fn of(state: &State, caller: &Caller, app: &AppName) -> ApiResult<Self> {
        if caller.is_of_projects() && state.app(app).is_some() {
            // Before a refusal could name its project.
            caller.check_app(app, Role::Developer)?;
        }
        let owner = state.data_owner(app);
        match state.group_named(owner) {
            Some(project) => caller.check_project(state, &project.name)?,
            None => caller.check_app(owner, Role::Developer)?,
        }
        Ok(Self(owner.clone()))
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Owner
where
    Cluster: FromRef<S>,
{
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, shared: &S) -> ApiResult<Self> {
        let caller = Caller::from_request_parts(parts, shared).await?;
        let all =
            RawPathParams::from_request_parts(parts, shared).await.map_err(|why| ApiError::invalid(why.body_text()))?;
        let name = all.iter().next().map(|(_, name)| name).unwrap_or_default();
        let app = name.parse::<AppName>().map_err(|why| ApiError::invalid(why.to_string()))?;
        Cluster::from_ref(shared).feed.look(|state| Self::of(state, &caller, &app))
    }
}
