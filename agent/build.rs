//! Builds `pontoon-init` as a static program for the same target. The agent embeds it and mounts it into
//! every container, whatever C library the image has.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, io};

use flate2::Compression;
use flate2::write::GzEncoder;

fn main() {
    let agent = PathBuf::from(variable("CARGO_MANIFEST_DIR"));
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=init/Cargo.toml");
    println!("cargo::rerun-if-changed=init/src");
    println!("cargo::rerun-if-changed=../shared/terminal/src");
    let out = PathBuf::from(variable("OUT_DIR"));
    let target = variable("TARGET");
    let folder = out.join("init");
    // The lock file belongs to the outer build. Update it here only if the locked build fails because another
    // cargo is changing it.
    if !build(&agent, &target, &folder, &["--locked", "--offline"]) && !build(&agent, &target, &folder, &[]) {
        panic!(
            "cannot build pontoon-init for {target} (see the compiler messages above); a static C library is required"
        );
    }
    let built = folder.join(&target).join("dist").join("pontoon-init");
    compress(&built, &out.join("pontoon-init.gz"))
        .unwrap_or_else(|error| panic!("cannot compress {}: {error}", built.display()));
}

fn compress(from: &Path, to: &Path) -> io::Result<()> {
    let mut compressed = GzEncoder::new(File::create(to)?, Compression::best());
    io::copy(&mut File::open(from)?, &mut compressed)?;
    compressed.finish().map(drop)
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_else(|_| panic!("cargo did not set {name}"))
}

/// Runs cargo with a separate target folder, as the outer cargo holds the lock of its own.
fn build(agent: &Path, target: &str, folder: &Path, more: &[&str]) -> bool {
    // A release has no path of the machine that has built it.
    let outer = variable("CARGO_ENCODED_RUSTFLAGS");
    let remaps = outer.split('\x1f').filter(|flag| flag.starts_with("--remap-path-prefix="));
    let flags = Vec::from_iter(remaps.chain(["-Ctarget-feature=+crt-static"]));
    let mut command = Command::new(variable("CARGO"));
    command
        .current_dir(agent.join("init"))
        .args(["build", "--package", "pontoon-init", "--profile", "dist", "--target", target, "--target-dir"])
        .arg(folder)
        .args(more)
        .env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
    // Settings of the outer cargo or clippy are meant for the agent, not for this program.
    for (name, _) in env::vars() {
        let ours =
            matches!(name.as_str(), "RUSTC_WRAPPER" | "RUSTC_WORKSPACE_WRAPPER" | "CLIPPY_ARGS" | "CARGO_TARGET_DIR");
        if ours
            || name.starts_with("CARGO_BUILD_")
            || name.starts_with("CARGO_PROFILE_")
            || name.starts_with("CARGO_FEATURE_")
        {
            command.env_remove(name);
        }
    }
    command.status().is_ok_and(|status| status.success())
}
