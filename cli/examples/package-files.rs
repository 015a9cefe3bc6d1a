//! Writes the files that a package installs below `/usr/share`: man pages, completions, and the licences of the
//! libraries in the binary.
//!
//! usage: cargo run -p pontoon-cli --example package-files -- DIRECTORY

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context as _, ensure};
use clap::CommandFactory;
use clap_complete::Shell;
use pontoon_cli::command::Cli;
use serde_json::Value;

fn main() -> anyhow::Result<()> {
    let share = env::args_os().nth(1).map(PathBuf::from).context("usage: package-files DIRECTORY")?;
    let man = share.join("man/man1");
    fs::create_dir_all(&man)?;
    clap_mangen::generate_to(Cli::command(), &man)?;
    for (shell, file) in [
        (Shell::Bash, "bash-completion/completions/pontoon"),
        (Shell::Zsh, "zsh/vendor-completions/_pontoon"),
        (Shell::Fish, "fish/vendor_completions.d/pontoon.fish"),
    ] {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut Cli::command(), "pontoon", &mut script);
        write(&share.join(file), &script)?;
    }
    write(&share.join("doc/pontoon/libraries"), licences()?.as_bytes())
}

fn write(file: &Path, content: &[u8]) -> anyhow::Result<()> {
    fs::create_dir_all(file.parent().context("it is below the directory")?)?;
    fs::write(file, content).with_context(|| format!("cannot write {}", file.display()))
}

/// A list of the libraries in the binary, followed by the texts of their licences, each text once.
fn licences() -> anyhow::Result<String> {
    let arguments = ["metadata", "--format-version=1", "--locked", "--filter-platform=x86_64-unknown-linux-gnu"];
    let output = Command::new(env::var_os("CARGO").unwrap_or("cargo".into())).args(arguments).output()?;
    ensure!(output.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout)?;
    let linked = linked(&metadata).context("cannot read the output of cargo metadata")?;

    let mut list = String::from("The program contains these libraries; the texts of their licences follow.\n\n");
    let mut texts: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let text = |key: &str| package[key].as_str().unwrap_or_default();
        // Pontoon's own crates have no source.
        if !linked.contains(text("id")) || package["source"].is_null() {
            continue;
        }
        let name = format!("{} {}", text("name"), text("version"));
        writeln!(list, "{name}: {} {}", text("license"), text("repository"))?;
        let folder = Path::new(text("manifest_path")).parent().context("a manifest is in a folder")?;
        for file in fs::read_dir(folder)? {
            let file = file?;
            let kind = file.file_name().to_string_lossy().to_ascii_uppercase();
            if ["LICEN", "COPYING", "NOTICE", "COPYRIGHT"].iter().any(|start| kind.starts_with(start))
                && file.path().is_file()
            {
                let text = String::from_utf8_lossy(&fs::read(file.path())?).trim().replace('\r', "");
                texts.entry(text).or_default().push(name.clone());
            }
        }
    }
    for (text, names) in texts {
        write!(list, "\n{}\n{}:\n\n{text}\n", "-".repeat(80), names.join(", "))?;
    }
    Ok(list)
}

/// The ids of all packages in the binary: the dependencies of `pontoon-cli`, without those for builds and tests.
fn linked(metadata: &Value) -> Option<BTreeSet<&str>> {
    let nodes = metadata["resolve"]["nodes"].as_array()?;
    let by_id: BTreeMap<_, _> = nodes.iter().filter_map(|node| Some((node["id"].as_str()?, node))).collect();
    let packages = metadata["packages"].as_array()?;
    let mut next = vec![packages.iter().find(|package| package["name"] == "pontoon-cli")?["id"].as_str()?];
    let mut linked = BTreeSet::new();
    while let Some(id) = next.pop() {
        if linked.insert(id) {
            let is_linked = |dep: &&Value| {
                dep["dep_kinds"].as_array().is_some_and(|kinds| kinds.iter().any(|kind| kind["kind"].is_null()))
            };
            next.extend(
                by_id.get(id)?["deps"].as_array()?.iter().filter(is_linked).filter_map(|dep| dep["pkg"].as_str()),
            );
        }
    }
    Some(linked)
}
