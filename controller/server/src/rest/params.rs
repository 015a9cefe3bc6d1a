//! Checks the names and ids in a request's path.

use std::sync::Arc;

use pontoon_core::State;
use pontoon_model::{App, AppName, Build, BuildId, Project, ProjectName};

use super::error::{ApiError, ApiResult};

/// Longest name of a webhook, a log drain or a pool, in bytes.
const MAX_NAME: usize = 64;

/// Finds an app; the error says how to create it.
pub(crate) fn find_app<'a>(state: &'a State, name: &AppName) -> ApiResult<&'a Arc<App>> {
    state.app(name).ok_or_else(|| state.no_such_app(name).into())
}

/// Parses an id in a path, with or without its letter.
pub(crate) fn parse_id<T: std::str::FromStr<Err = String>>(text: &str) -> ApiResult<T> {
    text.parse().map_err(ApiError::invalid)
}

/// `what`: what it is the name of.
pub(crate) fn check_name(what: &str, name: &str) -> ApiResult<()> {
    let is_allowed = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
    match !name.is_empty() && name.len() <= MAX_NAME && name.bytes().all(is_allowed) {
        true => Ok(()),
        false => Err(ApiError::invalid(format!(
            "{name:?} is not a valid {what} name; use up to {MAX_NAME} lower-case letters, digits and -"
        ))),
    }
}

/// Finds an app's build.
pub(crate) fn find_build<'a>(state: &'a State, app: &AppName, id: BuildId) -> ApiResult<&'a Arc<Build>> {
    find_app(state, app)?;
    let build = state.build(id).filter(|build| build.app == *app);
    build.ok_or_else(|| ApiError::not_found(format!("app {app} has no build {id}; old ones are deleted")))
}

pub(crate) fn find_project<'a>(state: &'a State, name: &ProjectName) -> ApiResult<&'a Project> {
    let found = state.project(name).map(|project| &**project);
    found.ok_or_else(|| ApiError::not_found(format!("there is no project {name}; see `pontoon project list`")))
}
