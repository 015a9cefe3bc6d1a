//! Where the releases of this client are, and who signs them. `make release` compiles both in; the same variables override them.

use std::env;

pub(super) fn url() -> Option<String> {
    setting("PONTOON_RELEASE_URL", option_env!("PONTOON_RELEASE_URL"))
}

/// A public key of minisign.
pub(super) fn key() -> Option<String> {
    setting("PONTOON_RELEASE_KEY", option_env!("PONTOON_RELEASE_KEY"))
}

fn setting(name: &str, compiled: Option<&str>) -> Option<String> {
    env::var(name).ok().or(compiled.map(str::to_owned)).filter(|value| !value.is_empty())
}
