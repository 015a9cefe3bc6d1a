//! What servers start with, and what is installed on them. Each part is made once for the same inputs.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::binary;
use crate::cluster::output_of;
use crate::lab::images::{self, in_repository};

/// What agents would build for Procfile apps and for PHP. With PostgreSQL's, they are all that servers have.
const APP_IMAGES: [&str; 7] = [
    "pontoon/base:bookworm",
    "pontoon/base:trixie",
    "pontoon/run-base:1",
    "pontoon/run-base-13:1",
    "pontoon/build-base:1",
    "pontoon/run-php-8.4:1",
    "pontoon/build-php-8.4:1",
];

#[derive(Debug, Clone, Copy, Default)]
pub enum Docker {
    /// With the other packages that an installation would add, which saves their time.
    #[default]
    Installed,
    /// apt can install it.
    Missing,
    /// The same on Debian 13. All other servers have Debian 12.
    MissingOnDebian13,
}

/// A release of the binary under test, signed with keys that were made for it.
pub struct Release(PathBuf);

impl Release {
    pub(super) fn of_binary_under_test() -> Result<Self> {
        let cache = std::env::current_exe()?.with_file_name("lab-releases");
        let mut script = Command::new(in_repository("testbed/src/lab/servers/release.sh"));
        let folder = output_of(script.arg(binary::pontoon()?).arg(cache))?.ok().context("cannot make a release")?;
        Ok(Self(folder.trim().into()))
    }

    /// The binary that the packages contain.
    pub fn binary(&self) -> PathBuf {
        self.0.join("pontoon")
    }

    /// The folder with `ours.key` and `ours.pub` for minisign, and `apt.key` and `apt.pub`.
    pub fn keys(&self) -> PathBuf {
        self.0.join("keys")
    }

    pub fn files(&self) -> PathBuf {
        self.0.join("release")
    }
}

/// It is built on an image that [`seed`] makes.
pub(super) fn image(docker: Docker) -> Result<String> {
    const DOCKERFILE: &str = include_str!("Dockerfile");
    let empty = images::build("server", DOCKERFILE)?;
    match docker {
        Docker::Missing => Ok(empty),
        Docker::MissingOnDebian13 => images::build(
            "server-13",
            &DOCKERFILE.replace("bookworm", "trixie").replace("docker.io", "docker.io docker-cli"),
        ),
        Docker::Installed => {
            let install = "apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install --yes \
                --no-install-recommends debootstrap docker.io git unattended-upgrades";
            images::build("server-with-docker", &format!("FROM {empty}\nRUN {install}\n"))
        }
    }
}

/// The volume with the images that a server's Docker starts with.
pub(super) fn seed() -> Result<String> {
    build_app_images()?;
    images::seed(&image(Docker::Installed)?, &[in_repository("images/services/postgres")], false, &APP_IMAGES)
}

fn build_app_images() -> Result<()> {
    images::run_build_script(&["--runtime=procfile", "--runtime=php-8.4"])
}
