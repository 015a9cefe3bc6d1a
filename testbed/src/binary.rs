//! The binary under test.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

/// `PONTOON_BIN`, or the `pontoon` that cargo built beside this test.
pub fn pontoon() -> Result<PathBuf> {
    chosen().map_or_else(|| beside("pontoon", "make program"), Ok)
}

/// `PONTOON_BIN`.
pub(crate) fn chosen() -> Option<PathBuf> {
    std::env::var_os("PONTOON_BIN").map(PathBuf::from)
}

/// A `pontoon` like a later version: with one more feature level, command and row version.
pub fn next_level() -> Result<PathBuf> {
    beside("pontoon-next-level", "make next-level")
}

/// The `pontoon` of an earlier version, such as `1.1`.
pub fn released(version: &str) -> Result<PathBuf> {
    beside(&format!("pontoon-{version}"), &format!("make released FROM={version}"))
}

/// The tests in `agent/tests`, to run them on another machine.
pub fn agent_tests() -> Result<PathBuf> {
    beside("agent-tests", "make agent-tests")
}

fn beside(name: &str, build: &str) -> Result<PathBuf> {
    let test = std::env::current_exe().context("where is this test's binary?")?;
    let tests = test.ancestors().find(|folder| folder.ends_with("build")).context("no target folder")?;
    let path = tests.with_file_name(name);
    ensure!(path.is_file(), "{} is not built; run `{build}`", path.display());
    Ok(path)
}
