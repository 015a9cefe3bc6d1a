//! Where releases are published, and which version one has.

use semver::Version;

/// The list of a release's files, with their digests.
pub const LIST: &str = "SHA256SUMS";
/// In bytes, of that list and of its signature.
pub const LONGEST_LIST: usize = 64 * 1024;

pub fn url() -> Option<String> {
    setting("PONTOON_RELEASE_URL", option_env!("PONTOON_RELEASE_URL"))
}

/// `make release` compiles it in; the same variable overrides it.
pub fn setting(name: &str, compiled: Option<&str>) -> Option<String> {
    std::env::var(name).ok().or(compiled.map(str::to_owned)).filter(|value| !value.is_empty())
}

/// The digests and names in the list.
pub fn entries(list: &str) -> impl Iterator<Item = (&str, &str)> {
    list.lines().filter_map(|line| line.split_once("  "))
}

pub fn version_in(list: &str) -> Option<Version> {
    entries(list).find_map(|(_, name)| name.strip_prefix("pontoon_")?.rsplit_once('-')?.0.parse().ok())
}
