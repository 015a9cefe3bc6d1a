//! The packages that an app declares for production, by their exact names.

use std::collections::BTreeSet;

use quick_xml::Reader;
use quick_xml::events::Event;

use crate::inspect::Inspection;
use crate::inspect::read_files::GRADLE;
use crate::languages::python_packages;
use crate::xml;

/// Of all languages, since a Dockerfile may build any. An invalid file declares nothing; the build says what is wrong.
pub(crate) fn of(files: &Inspection) -> BTreeSet<String> {
    let text = |file| files.text(file).unwrap_or_default();
    let mut names = python_packages::packages(files);
    for (file, key) in [("package.json", "dependencies"), ("composer.json", "require")] {
        let json: serde_json::Value = serde_json::from_str(text(file)).unwrap_or_default();
        names.extend(json[key].as_object().into_iter().flat_map(|all| all.keys().cloned()));
    }
    names.extend(gems(text("Gemfile")));
    names.extend(go_modules(text("go.mod")));
    names.extend(crates(text("Cargo.toml")));
    names.extend(maven_artifacts(text("pom.xml")));
    names.extend(GRADLE.into_iter().flat_map(|file| text(file).lines()).filter_map(gradle_artifact));
    names.extend(text("prisma/schema.prisma").lines().filter_map(prisma_provider));
    names
}

fn first_quoted(line: &str) -> Option<&str> {
    line.split(['"', '\'']).nth(1)
}

fn gems(gemfile: &str) -> Vec<String> {
    // For each open block, whether it is left out in production.
    let (mut names, mut blocks) = (Vec::new(), Vec::new());
    for line in gemfile.lines().filter_map(|line| line.split('#').next()) {
        let words = line.split(|sign: char| sign.is_whitespace() || ":,()[]'\"".contains(sign));
        let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
        let is_left_out = (words.contains(&"group") || words.contains(&"groups")) && !words.contains(&"production");
        match words[..] {
            ["gem", name, ..] if !is_left_out && !blocks.contains(&true) => names.push(name.to_owned()),
            ["end"] => drop(blocks.pop()),
            ["if" | "unless" | "case", ..] | [.., "do"] => blocks.push(is_left_out),
            _ => {}
        }
    }
    names
}

/// The direct ones, without their major version.
fn go_modules(go_mod: &str) -> impl Iterator<Item = String> {
    go_mod.lines().filter_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
        ["require", path, version] | [path, version] if version.starts_with('v') => {
            let versioned = path.rsplit_once("/v").filter(|(_, major)| major.parse::<u32>().is_ok());
            Some(versioned.map_or(path, |(plain, _)| plain).to_owned())
        }
        _ => None,
    })
}

/// With their features, as in `sqlx[postgres]`.
fn crates(cargo_toml: &str) -> Vec<String> {
    let (file, mut names) = (cargo_toml.parse::<toml::Table>().unwrap_or_default(), Vec::new());
    for (name, wanted) in file.get("dependencies").and_then(toml::Value::as_table).into_iter().flatten() {
        let features = wanted.get("features").and_then(toml::Value::as_array).into_iter().flatten();
        names.extend(features.filter_map(toml::Value::as_str).map(|feature| format!("{name}[{feature}]")));
        names.push(name.clone());
    }
    names
}

fn maven_artifacts(pom: &str) -> Vec<String> {
    let (mut reader, mut names) = (Reader::from_str(pom), Vec::new());
    loop {
        let element = match reader.read_event() {
            Ok(Event::Start(element)) => element,
            Ok(Event::Eof) | Err(_) => return names,
            Ok(_) => continue,
        };
        if matches!(element.local_name().as_ref(), "project" | "dependencies") {
            continue;
        }
        let Ok(span) = reader.read_to_end(element.name()) else { return names };
        let inner = pom.get(span.start as usize..span.end as usize).unwrap_or_default();
        if element.local_name().as_ref() == "dependency" && xml::values(inner, "scope") != ["test"] {
            names.extend(xml::values(inner, "artifactId").into_iter().next());
        }
    }
}

fn gradle_artifact(line: &str) -> Option<String> {
    match line.trim().split([' ', '(']).next()? {
        "implementation" | "runtimeOnly" | "api" => first_quoted(line)?.split(':').nth(1).map(str::to_owned),
        _ => None,
    }
}

/// As in `prisma[postgresql]`.
fn prisma_provider(line: &str) -> Option<String> {
    let (_, value) = line.split_once('=').filter(|(key, _)| key.trim() == "provider")?;
    Some(format!("prisma[{}]", first_quoted(value)?))
}
