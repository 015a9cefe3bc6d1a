//! `nixpacks.toml`, which Coolify, Dokploy and Railway read.

use anyhow::bail;

use super::builders;
use super::draft::{Draft, one_after_another};
use crate::compose::Node;
use crate::history::History;
use crate::note::Note;

pub(super) const FILE: &str = "nixpacks.toml";
/// In a list, it stands for what Nixpacks has detected.
const DETECTED: &str = "...";
const LANGUAGES: [&str; 7] = ["python", "php", "ruby", "go", "java", "rust", "node"];

pub(super) fn read(mut top: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    if let Some(dockerfile) = draft.source.dockerfile() {
        draft.note(Note::info, format!("not used, because {dockerfile} says how the app is built"));
        return Ok(());
    }
    let mut variables = top.take("variables");
    let providers = top.take("providers").texts()?;
    if let Some(other) = providers
        .iter()
        .find(|one| !LANGUAGES.contains(&one.as_str()) && !["...", "staticfile"].contains(&one.as_str()))
    {
        bail!("Pontoon has no runtime {other}; add a Dockerfile, or name a buildpack in a file .buildpacks");
    }
    // With `...`, the others come in addition to the detected language.
    let named = LANGUAGES.iter().find(|language| providers.iter().any(|one| one == *language));
    if let Some(language) = named.filter(|_| providers.iter().all(|one| one != DETECTED)) {
        let version = variables.take(&format!("NIXPACKS_{}_VERSION", language.to_ascii_uppercase())).text()?;
        draft.runtime(language, version.as_deref());
    }
    for (name, value) in variables.entries()? {
        match History::is_for_builder(&name) && !builders::is_known(&name) {
            true => draft.unused(value),
            false => draft.variable(&name, pontoon_api::manifest::Variable::Value(value.required()?)),
        }
    }
    phases(top.take("phases"), draft)?;
    let mut start = top.take("start");
    draft.set(&["processes", "web"], start.take("cmd").text()?);
    [start, top].into_iter().for_each(|node| draft.unused(node));
    Ok(())
}

fn phases(all: Node, draft: &mut Draft<'_>) -> anyhow::Result<()> {
    let own = |node: Node| node.texts().map(|all| all.into_iter().filter(|one| one != DETECTED).collect::<Vec<_>>());
    let mut packages = Vec::new();
    for (name, mut phase) in all.entries()? {
        packages.extend(own(phase.take("aptPkgs"))?);
        let nix = [own(phase.take("nixPkgs"))?, own(phase.take("nixLibs"))?].concat();
        if !nix.is_empty() {
            let nix = crate::note::listed(&nix);
            draft.note(
                Note::warning,
                format!("Nix packages are not installed ({nix}); list those of Debian as aptPkgs"),
            );
        }
        let commands = phase.take("cmds");
        if name == "build" {
            let command = build_command(commands.texts()?, draft)?;
            draft.set(&["build", "command"], command);
        } else if !own(commands)?.is_empty() {
            draft.note(
                Note::startup,
                format!("the commands of phases.{name} do not run, as Pontoon installs the packages itself; move others to phases.build"),
            );
        }
        phase.take("dependsOn");
        draft.unused(phase);
    }
    draft.set(&["build", "packages"], Some(packages).filter(|packages| !packages.is_empty()));
    Ok(())
}

fn build_command(commands: Vec<String>, draft: &Draft<'_>) -> anyhow::Result<Option<String>> {
    if commands.iter().all(|command| command == DETECTED) {
        return Ok(None);
    }
    let has = |file: &str| draft.source.has_file(file);
    let mut all = Vec::new();
    for command in commands {
        match command == DETECTED {
            true if ["go.mod", "Cargo.toml", "pom.xml", "build.gradle", "Gemfile"].into_iter().any(has) => {
                bail!("phases.build.cmds has \"...\"; write the command that builds the app in its place")
            }
            true => all.extend(has("package.json").then(|| "npm run build --if-present".to_owned())),
            false => all.push(command),
        }
    }
    Ok(one_after_another(&all))
}
