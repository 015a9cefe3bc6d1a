//! The first domain of a cluster turns automatic certificates on, if an admin agrees to the authority's terms.

use pontoon_api::traffic::edge::AddDomain;
use pontoon_core::traffic::https;
use pontoon_core::{State, command, level};
use pontoon_model::AcmeSettings;

use super::describe::now;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};

/// The command that turns them on. Settings that exist stay as they are.
pub(crate) fn given(state: &State, caller: &Caller, request: &AddDomain) -> ApiResult<Option<command::SetAcme>> {
    if !request.agree_tos || state.acme().row().is_some() {
        return Ok(None);
    }
    caller.check_admin("automatic certificates are a setting of the whole cluster")?;
    if request.email.is_none() && state.feature_level() < level::SAFE_DEFAULTS {
        return Err(ApiError::conflict(level::refusal("an account without an e-mail address", level::SAFE_DEFAULTS)));
    }
    let settings = AcmeSettings {
        directory: AcmeSettings::LETS_ENCRYPT.to_owned(),
        email: request.email.clone().unwrap_or_default(),
        authority: None,
        external: None,
        except: [].into(),
    };
    settings.check().map_err(ApiError::invalid)?;
    Ok(Some(command::SetAcme { settings: Some(settings) }))
}

/// Whether only the consent keeps `host` from HTTPS.
pub(crate) fn is_lacking(state: &State, host: &str) -> bool {
    let can_be_proven = !host.starts_with('*') && !host.ends_with(".localhost");
    let serves_https = state.balancers().any(|balancer| balancer.https_port.is_some());
    state.acme().row().is_none() && can_be_proven && serves_https && !https::is_secure(state, host, now())
}
