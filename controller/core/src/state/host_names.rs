//! The host names that apps have without a domain of their own.

use pontoon_model::{App, AppName, Digest, ReleaseNumber, side_release};

use super::State;
use crate::level::SAFE_DEFAULTS;

/// Of the DNS (RFC 1035).
const LONGEST_LABEL: usize = 63;
/// Hexadecimal ones.
const KEY_DIGITS: usize = 16;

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
    format!("{}.{}", label_of_beside(state, app, release), state.settings().base_domain)
}

fn label_of_beside(state: &State, app: &AppName, release: ReleaseNumber) -> String {
    let key =
        state.edge().beside_of(app).iter().find(|one| one.release() == Some(release)).and_then(|one| one.key.as_ref());
    let label = side_release::label(app, release);
    key.map_or_else(|| label.clone(), |key| format!("{:.LONGEST_LABEL$}", format!("{label}-{key}")))
}

/// The release whose host name begins with this label, or would without a key.
pub(crate) fn release_at(state: &State, label: &str) -> Option<(AppName, ReleaseNumber)> {
    side_release::of_label(label).or_else(|| {
        let (app, release) = side_release::of_label(label.rsplit_once('-')?.0)?;
        (label_of_beside(state, &app, release) == label).then_some((app, release))
    })
}

/// The core has no randomness, but the balancers' key is random and secret. The leader makes that before any build.
pub(crate) fn new_key(state: &State, app: &AppName, release: ReleaseNumber) -> Option<String> {
    let secret = state.edge().keys().filter(|_| state.feature_level() >= SAFE_DEFAULTS)?.keys.first()?;
    Some(format!("{:.KEY_DIGITS$}", Digest::of_json(&(&secret.0, app, release)).to_string()))
}
