//! Detects the programs of a Rust app, and which of them `web` runs.

use std::collections::BTreeMap;

use pontoon_api::manifest::Manifest;
use serde::Deserialize;

use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::languages::program;
use crate::languages::rules::{Rules, Web};
use crate::languages::versions::Wanted;
use crate::path::normalized;

pub(crate) const RULES: Rules = Rules { language: "rust", manifests: &["Cargo.toml"], files: &[], version, web };

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct CargoToml {
    package: Option<Package>,
    bin: Vec<Bin>,
    workspace: Option<Workspace>,
    dependencies: BTreeMap<String, toml::Value>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Package {
    name: String,
    default_run: Option<String>,
    /// A version, or `{ workspace = true }`.
    rust_version: Option<toml::Value>,
}

#[derive(Debug, Deserialize)]
struct Bin {
    name: String,
    path: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Workspace {
    members: Vec<String>,
    default_members: Option<Vec<String>>,
    package: toml::Table,
}

/// Crates that link with a library of the system, and its Debian package.
const PACKAGES: [(&str, &str); 2] = [("mysqlclient-sys", "default-libmysqlclient-dev"), ("pq-sys", "libpq-dev")];

/// The Debian packages that crates of the lock file need, besides those that the images have.
pub(crate) fn packages(files: &Inspection) -> Vec<String> {
    let lock = files.text("Cargo.lock").unwrap_or_default();
    let is_locked = |name: &str| lock.contains(&format!("name = \"{name}\""));
    PACKAGES.iter().filter(|(name, _)| is_locked(name)).map(|(_, package)| (*package).to_owned()).collect()
}

/// The toolchain file, which rustup reads, then `rust-version` of Cargo.toml. Rust compiles what was written for an older one.
fn version(files: &Inspection) -> Option<Wanted> {
    let toolchain = ["rust-toolchain.toml", "rust-toolchain"].into_iter().find_map(|file| {
        let text = files.text(file)?;
        let table: Option<toml::Table> = text.parse().ok();
        // Without tables, the file has the channel only.
        let channel = match &table {
            Some(table) => table.get("toolchain")?.get("channel")?.as_str()?,
            None => text,
        };
        Some((channel.trim().to_owned(), file))
    });
    let in_manifest = || {
        let CargoToml { package, workspace, .. } = toml::from_str(files.text("Cargo.toml")?).ok()?;
        let shared = workspace.and_then(|mut workspace| workspace.package.remove("rust-version"));
        let version = package.and_then(|package| package.rust_version).filter(toml::Value::is_str).or(shared)?;
        Some((version.as_str()?.to_owned(), "rust-version of Cargo.toml"))
    };
    let (text, from) = toolchain.or_else(in_manifest)?;
    let is_number = text.starts_with(|c: char| c.is_ascii_digit());
    Some(Wanted::new(if is_number { format!(">={text}") } else { text }, from))
}

fn web(files: &Inspection, manifest: &Manifest) -> Result<Web, SourceError> {
    let top = read(files, "")?;
    let packages = match &top.workspace {
        Some(Workspace { default_members: Some(chosen), .. }) => members(files, chosen),
        Some(Workspace { members: all, .. }) if top.package.is_none() => members(files, all),
        _ => vec![""],
    };
    let packages = packages.into_iter().map(|folder| Ok((folder, read(files, folder)?)));
    let packages: Vec<(&str, CargoToml)> = packages.collect::<Result<_, SourceError>>()?;
    let mut programs: Vec<String> =
        packages.iter().flat_map(|(folder, package)| programs_of(files, folder, package)).collect();
    // By convention a tool of the developers.
    programs.retain(|name| name != "xtask");

    let preferred = packages.iter().find_map(|(_, package)| package.package.as_ref()?.default_run.as_deref());
    let own_name = top.package.as_ref().map(|package| package.name.as_str());
    let mut web = program::choose(&programs, preferred.or(own_name), manifest)?;
    if packages.iter().any(|(_, package)| package.dependencies.contains_key("rocket")) {
        web.command = format!("env ROCKET_ADDRESS=0.0.0.0 ROCKET_PORT=$PORT {}", web.command);
    }
    Ok(web)
}

/// The Cargo.toml of a folder; an empty one if there is none.
fn read(files: &Inspection, folder: &str) -> Result<CargoToml, SourceError> {
    let path = within(folder, "Cargo.toml");
    toml::from_str(files.text(&path).unwrap_or_default())
        .map_err(|error| SourceError::Bad(format!("{path} is not valid: {}", error.message())))
}

fn within(folder: &str, path: &str) -> String {
    if folder.is_empty() { path.to_owned() } else { format!("{folder}/{path}") }
}

/// The folders of a workspace's packages that match one of its patterns, such as `server` or `crates/*`.
fn members<'a>(files: &'a Inspection, patterns: &[String]) -> Vec<&'a str> {
    let matches = |pattern: &str, part: &str| match pattern.split_once('*') {
        Some((start, end)) => part.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == part,
    };
    let is_member = |folder: &&str| {
        patterns.iter().map(|pattern| normalized(pattern)).any(|pattern| {
            pattern.split('/').count() == folder.split('/').count()
                && pattern.split('/').zip(folder.split('/')).all(|(pattern, part)| matches(pattern, part))
        })
    };
    let folders = files.texts().filter_map(|(path, _)| match path {
        "Cargo.toml" => Some(""),
        _ => path.strip_suffix("/Cargo.toml"),
    });
    folders.filter(is_member).collect()
}

/// The programs of a package: those that its Cargo.toml names, and those that Cargo finds by itself.
fn programs_of(files: &Inspection, folder: &str, manifest: &CargoToml) -> Vec<String> {
    let Some(package) = &manifest.package else { return Vec::new() };
    let mut found = vec![(package.name.clone(), "src/main.rs".to_owned())];
    for name in files.names_in(&within(folder, "src/bin")) {
        found.push(match name.strip_suffix(".rs") {
            Some(program) => (program.to_owned(), format!("src/bin/{name}")),
            None => (name.to_owned(), format!("src/bin/{name}/main.rs")),
        });
    }
    let is_named = |name: &str, path: &str| {
        manifest.bin.iter().any(|bin| bin.name == name || bin.path.as_deref().map(normalized) == Some(path))
    };
    found.retain(|(name, path)| files.has_file(&within(folder, path)) && !is_named(name, path));
    let named = manifest.bin.iter().map(|bin| bin.name.clone());
    named.chain(found.into_iter().map(|(name, _)| name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::detect;
    use crate::inspect::Files;

    #[test]
    fn web_runs_what_cargo_run_would_or_the_program_named_like_the_app() {
        let package = "[package]\nname = 'shop'\n";
        let default_run = format!("{package}default-run = 'api'");
        let renamed = format!("{package}[[bin]]\nname = 'api'\npath = './src/main.rs'");
        let rocket = format!("{package}[dependencies]\nrocket = '0.5'");
        let cases: [(&str, Files, &str); 9] = [
            ("src/main.rs", &[("Cargo.toml", package), ("src/main.rs", "")], "bin/shop"),
            ("beside others", &[("Cargo.toml", package), ("src/main.rs", ""), ("src/bin/job.rs", "")], "bin/shop"),
            ("src/bin", &[("Cargo.toml", package), ("src/lib.rs", ""), ("src/bin/api/main.rs", "")], "bin/api"),
            ("default-run", &[("Cargo.toml", &default_run), ("src/bin/api.rs", ""), ("src/bin/b.rs", "")], "bin/api"),
            ("[[bin]]", &[("Cargo.toml", &renamed), ("src/main.rs", "")], "bin/api"),
            (
                "the only program of a workspace",
                &[
                    ("Cargo.toml", "[workspace]\nmembers = ['crates/s*', 'xtask']"),
                    ("crates/server/Cargo.toml", "[package]\nname = 'shop-server'"),
                    ("crates/server/src/main.rs", ""),
                    ("crates/shared/Cargo.toml", package),
                    ("crates/shared/src/lib.rs", ""),
                    ("crates/other/Cargo.toml", package),
                    ("crates/other/src/main.rs", ""),
                    ("xtask/Cargo.toml", "[package]\nname = 'xtask'"),
                    ("xtask/src/main.rs", ""),
                ],
                "bin/shop-server",
            ),
            (
                "default-members",
                &[
                    ("Cargo.toml", "[workspace]\nmembers = ['a', 'b']\ndefault-members = ['b']"),
                    ("a/Cargo.toml", "[package]\nname = 'a'"),
                    ("a/src/main.rs", ""),
                    ("b/Cargo.toml", "[package]\nname = 'b'"),
                    ("b/src/main.rs", ""),
                ],
                "bin/b",
            ),
            (
                "like the app",
                &[("Cargo.toml", package), ("src/bin/a.rs", ""), ("src/bin/b.rs", ""), ("pontoon.toml", "name = 'b'")],
                "bin/b",
            ),
            (
                "Rocket, which has its own variables",
                &[("Cargo.toml", &rocket), ("src/main.rs", "")],
                "env ROCKET_ADDRESS=0.0.0.0 ROCKET_PORT=$PORT bin/shop",
            ),
        ];
        for (name, files, wanted) in cases {
            let detected = detect(&Inspection::from_files(files), &Default::default())
                .unwrap_or_else(|error| panic!("{name}: {error}"));
            let command = detected.processes.values().next().unwrap().command.as_str();
            assert_eq!((detected.label().as_str(), command), ("rust-1.96", wanted), "{name}");
        }
    }

    #[test]
    fn what_cannot_be_started_or_built_is_refused() {
        let package = "[package]\nname = 'x'\nrust-version = '19.9'";
        let cases: [(Files, &[&str]); 6] = [
            (&[("Cargo.toml", "[package]")], &["Cargo.toml is not valid", "name"]),
            (&[("Cargo.toml", "[workspace]")], &["only a library"]),
            (&[("Cargo.toml", package)], &["rust-version of Cargo.toml asks for rust >=19.9", "rust-1.96"]),
            (&[("Cargo.toml", ""), ("rust-toolchain", "nightly\n")], &["rust-toolchain asks for rust nightly"]),
            (
                &[("Cargo.toml", ""), ("rust-toolchain.toml", "[toolchain]\nchannel = '19.9.1'")],
                &["rust-toolchain.toml asks for rust >=19.9.1"],
            ),
            (
                &[("Cargo.toml", "[package]\nname = 'x'"), ("src/bin/a.rs", ""), ("src/bin/b.rs", "")],
                &["several", "a, b", "\"bin/a\""],
            ),
        ];
        for (files, words) in cases {
            let message = detect(&Inspection::from_files(files), &Default::default()).unwrap_err().to_string();
            for word in words {
                assert!(message.contains(word), "{word:?} not in {message}");
            }
        }
    }

    #[test]
    fn libraries_that_crates_link_with_are_installed() {
        let lock = "[[package]]\nname = \"pq-sys\"\nversion = \"0.7.0\"\n";
        let files = [("Cargo.toml", "[package]\nname = 'x'"), ("src/main.rs", ""), ("Cargo.lock", lock)];
        assert_eq!(
            detect(&Inspection::from_files(&files), &Default::default()).unwrap().label(),
            "rust-1.96,libpq-dev"
        );
    }

    #[test]
    fn an_older_or_the_stable_toolchain_will_do() {
        for toolchain in ["1.75.0", "stable", "[toolchain]\nchannel = 'stable'\n", "[toolchain]\nprofile = 'minimal'"] {
            let files = [("Cargo.toml", "[package]\nname = 'x'"), ("src/main.rs", ""), ("rust-toolchain", toolchain)];
            assert!(detect(&Inspection::from_files(&files), &Default::default()).is_ok(), "{toolchain}");
        }
    }
}
