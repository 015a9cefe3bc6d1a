//! Skips tests that a machine cannot run, and prints why.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::disk::Disk;
use crate::docker;
use crate::pebble::Pebble;
use crate::rsyslog::Rsyslog;
use crate::s3::python_tools;

/// Set in CI, so that a test that needs Docker fails instead of being skipped.
pub const REQUIRE_DOCKER: &str = "PONTOON_REQUIRE_DOCKER";

/// Set where loop devices can be mounted, so that a test that needs them fails instead of being skipped.
pub const REQUIRE_DISKS: &str = "PONTOON_REQUIRE_DISKS";

/// Set in CI, so that a test that needs a process with a wrong clock fails instead of being skipped.
pub const REQUIRE_CLOCK: &str = "PONTOON_REQUIRE_CLOCK";

/// Set in CI, so that a test that needs an ACME authority fails instead of being skipped.
pub const REQUIRE_ACME: &str = "PONTOON_REQUIRE_ACME";

/// Set in CI, so that a test that needs a browser fails instead of being skipped.
pub const REQUIRE_BROWSER: &str = "PONTOON_REQUIRE_BROWSER";

/// Set in CI, so that a test that needs a syslog server fails instead of being skipped.
pub const REQUIRE_SYSLOG: &str = "PONTOON_REQUIRE_SYSLOG";

/// Set in CI, so that a test that needs the programs of `hack/python-tools.sh` fails instead of being skipped.
pub const REQUIRE_PYTHON_TOOLS: &str = "PONTOON_REQUIRE_PYTHON_TOOLS";

/// Environment variables that make a process's clock wrong by `offset` (`+1h`). The monotonic clock stays right, as on
/// a machine whose time was set wrong. If that is impossible here, prints SKIPPED with the reason and returns none, or
/// panics if the test is required.
pub fn wrong_clock_or_skip(test: &str, offset: &str) -> Option<Vec<(String, String)>> {
    let library = faketime();
    let usable = library.as_ref().map(drop).map_err(|error| anyhow::anyhow!("{error:#}"));
    or_skip(test, usable, REQUIRE_CLOCK).then(|| {
        let variable = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let library = library.unwrap_or_default();
        let dont = variable("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        vec![variable("LD_PRELOAD", &library.display().to_string()), variable("FAKETIME", offset), dont]
    })
}

/// The library of the package faketime.
fn faketime() -> Result<PathBuf> {
    let folders = std::fs::read_dir("/usr/lib").context("no /usr/lib")?.flatten();
    let library = |folder: std::fs::DirEntry| folder.path().join("faketime/libfaketime.so.1");
    folders.map(library).find(|path| path.exists()).context("the package faketime is not installed")
}

/// Whether Docker tests can run here. If not, prints SKIPPED with the reason, or panics if they are required.
pub fn docker_or_skip(test: &str) -> bool {
    in_docker_group_or_skip(test, docker::usable())
}

/// Like [`docker_or_skip`], for tests that only need Python.
pub fn python_or_skip(test: &str) -> bool {
    in_docker_group_or_skip(test, docker::runs_python())
}

/// Like [`docker_or_skip`], for tests whose agents must run as root.
pub fn root_or_skip(test: &str) -> bool {
    in_docker_group_or_skip(test, root().and_then(|()| docker::usable()))
}

/// Like [`docker_or_skip`], for tests in the [`crate::lab`], which builds its own images.
pub fn lab_or_skip(test: &str) -> bool {
    in_docker_group_or_skip(test, root().and_then(|()| docker::docker(&["version"]).map(drop))) && disks_or_skip(test)
}

fn root() -> Result<()> {
    anyhow::ensure!(nix::unistd::geteuid().is_root(), "it needs root");
    Ok(())
}

/// Like [`docker_or_skip`], for tests with an ACME authority.
pub fn acme_or_skip(test: &str) -> bool {
    or_skip(test, Pebble::usable(), REQUIRE_ACME)
}

/// Like [`docker_or_skip`], for tests with a forge.
pub fn gitea_or_skip(test: &str) -> bool {
    or_skip(test, crate::gitea::Gitea::usable(), "PONTOON_REQUIRE_GITEA")
}

/// Like [`docker_or_skip`], for tests with a syslog server.
pub fn syslog_or_skip(test: &str) -> bool {
    or_skip(test, Rsyslog::usable(), REQUIRE_SYSLOG)
}

/// Like [`docker_or_skip`], for tests that use [`python_tools`].
pub fn python_tools_or_skip(test: &str) -> bool {
    or_skip(test, python_tools().map(drop), REQUIRE_PYTHON_TOOLS)
}

/// Like [`docker_or_skip`], for tests with their own disks.
pub fn disks_or_skip(test: &str) -> bool {
    or_skip(test, Disk::usable(), REQUIRE_DISKS)
}

/// Like [`disks_or_skip`], for a condition that the test has tried itself.
pub fn can_or_skip(test: &str, tried: Result<()>) -> bool {
    or_skip(test, tried, REQUIRE_DISKS)
}

/// Like [`can_or_skip`], for tests with a browser.
pub fn browser_or_skip(test: &str, tried: Result<()>) -> bool {
    or_skip(test, tried, REQUIRE_BROWSER)
}

/// Like [`can_or_skip`], for tests on the data of a released version.
pub fn released_data_or_skip(test: &str, found: Result<()>) -> bool {
    or_skip(test, found, "PONTOON_REQUIRE_RELEASED_DATA")
}

/// Outside its group, a Docker test could run beside a browser or too many others, and make them fail now and then.
fn in_docker_group_or_skip(test: &str, usable: Result<()>) -> bool {
    if let Ok(group) = std::env::var("NEXTEST_TEST_GROUP") {
        assert!(
            group.starts_with("docker"),
            "the test of {test} uses Docker but is in the group {group}; add it to the group docker in .config/nextest.toml"
        );
    }
    or_skip(test, usable, REQUIRE_DOCKER)
}

fn or_skip(test: &str, usable: Result<()>, require: &str) -> bool {
    match usable {
        Ok(()) => true,
        Err(reason) if std::env::var_os(require).is_some_and(|value| value == "1") => {
            panic!("{test} must run here ({require}=1) but cannot: {reason:#}")
        }
        Err(reason) => {
            eprintln!("SKIPPED {test}: {reason:#}");
            false
        }
    }
}
