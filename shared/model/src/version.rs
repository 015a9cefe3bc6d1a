//! Which version of Pontoon this is.

use std::sync::OnceLock;

/// Builds for the upgrade test get a suffix.
pub const VERSION: &str =
    if cfg!(feature = "next-level") { concat!(env!("CARGO_PKG_VERSION"), "-next") } else { env!("CARGO_PKG_VERSION") };

/// The oldest version that runs beside this one.
pub const PREVIOUS: &str = "1.1";

/// `false` for a text that is no version.
pub fn is_before_previous(version: &str) -> bool {
    let numbers = |text: &str| {
        let mut parts = text.split('.').map(|part| part.parse::<u32>().ok());
        parts.next()?.zip(parts.next()?)
    };
    numbers(version).is_some_and(|own| Some(own) < numbers(PREVIOUS))
}

static COMMIT: OnceLock<&str> = OnceLock::new();

/// The binary calls this as it starts. A constant here would make each commit compile all crates again.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

pub fn commit() -> Option<&'static str> {
    COMMIT.get().copied()
}

/// What machines report: the version with its commit as SemVer's build metadata, such as `1.0.0+b28d6af3`.
pub fn with_commit() -> String {
    commit().map_or_else(|| VERSION.to_owned(), |commit| format!("{VERSION}+{commit}"))
}
