//! The host names that apps have without a domain of their own.

use pontoon_model::{App, AppName, ReleaseNumber, side_release};

use super::State;

/// The host name that every app has: `APP.BASE_DOMAIN`.
pub fn default_host(state: &State, app: &App) -> String {
    default_host_of(state, &app.name)
}

/// Like [`default_host`], for an app that may not exist.
pub fn default_host_of(state: &State, app: &AppName) -> String {
    format!("{app}.{}", state.settings().base_domain)
}

/// The host name of a side release.
pub fn host_of_beside(state: &State, app: &AppName, release: ReleaseNumber) -> String {
    format!("{}.{}", side_release::label(app, release), state.settings().base_domain)
}
