//! The allowlist of the dashboard. It also binds the API and git, which can do all that the dashboard can.

use std::net::IpAddr;

use axum::extract::Request;
use pontoon_api::Endpoint;
use pontoon_core::State;
use pontoon_model::AddressRange;

use super::error::{ApiError, ApiResult};
use super::git_client;

/// An extension of requests that come straight from the controller's own machine. They always get in, so that nobody is locked out.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OnThisMachine;

pub(super) fn check(state: &State, request: &Request, from: IpAddr) -> ApiResult<()> {
    let path = request.uri().path();
    // Forges sign their webhooks, and new machines have a token for the program alone. Nobody knows their addresses.
    let is_for_anybody = git_client::is_webhook(path) || path == Endpoint::LoadProgram.path();
    if AddressRange::admit(&state.sign_in_settings().allow_from, from)
        || request.extensions().get::<OnThisMachine>().is_some()
        || is_for_anybody
    {
        return Ok(());
    }
    Err(ApiError::forbidden(format!(
        "the address {from} is not on this cluster's allowlist; ask an admin, who can also run `pontoon sign-in allowlist` on a controller"
    )))
}

/// For a new list, also that of an app.
pub(crate) fn check_new(list: &[AddressRange]) -> ApiResult<()> {
    match list.len() {
        0..=AddressRange::MOST => Ok(()),
        _ => Err(ApiError::invalid(format!(
            "an allowlist has at most {} entries; use wider networks",
            AddressRange::MOST
        ))),
    }
}
