//! Detects the programs of a Go app, and which of them `web` runs.

use std::collections::BTreeSet;
use std::path::Path;

use pontoon_api::builds::runtimes;
use pontoon_api::manifest::Manifest;

use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::languages::program;
use crate::languages::rules::{Rules, Web};
use crate::languages::versions::Wanted;
use crate::path::normalized;

pub(crate) const RULES: Rules = Rules { language: "go", manifests: &["go.mod", "go.work"], files: &[], version, web };

/// That of the `toolchain` line or the `go` line. Both name the least version, so one that is too old asks for nothing.
fn version(files: &Inspection) -> Option<Wanted> {
    let (file, text) = RULES.manifests.iter().rev().find_map(|file| Some((file, files.text(file)?)))?;
    if let Some(other) = directive(text, "go").filter(|version| !version.starts_with("1.")) {
        return Some(Wanted::new(other, file));
    }
    let toolchain = directive(text, "toolchain").and_then(|name| name.strip_prefix("go"));
    let named = toolchain.into_iter().chain(directive(text, "go")).filter_map(|version| version.split("rc").next());
    let newest = named.filter_map(|version| runtimes::with_version("go", version)).map(|known| known.version).max()?;
    Some(Wanted::new(newest.to_string(), file))
}

/// What `go build` gets.
pub(crate) fn packages(files: &Inspection) -> Vec<String> {
    if let Some(chosen) = chosen_for_heroku(files) {
        return chosen.split_whitespace().map(str::to_owned).collect();
    }
    // Without a workspace, a folder with a go.mod of its own is no part of the app.
    let is_other_module = |folder: &Path| files.has_file(&format!("{}/go.mod", folder.display()));
    let is_own = |folder: &&str| files.has_file("go.work") || !Path::new(folder).ancestors().any(is_other_module);
    folders(files).into_iter().filter(is_own).map(|folder| format!("./{folder}")).collect()
}

fn chosen_for_heroku(files: &Inspection) -> Option<&str> {
    let mut comments = files.text("go.mod")?.lines().filter_map(|line| line.trim().strip_prefix("//"));
    comments.find_map(|comment| comment.trim_start().strip_prefix("+heroku")?.trim_start().strip_prefix("install "))
}

/// Refuses a go.mod that the go command cannot read either.
fn check_module(text: &str) -> Result<(), SourceError> {
    if text.trim_end().contains('\r') && !text.contains('\n') {
        return Err(SourceError::Bad("the lines of go.mod end in CR, which Go cannot read; save it with LF".into()));
    }
    if directive(text, "module").is_none() {
        return Err(SourceError::Bad("go.mod names no module; begin it with a line such as `module shop`".into()));
    }
    Ok(())
}

fn web(files: &Inspection, manifest: &Manifest) -> Result<Web, SourceError> {
    if !files.paths().any(|path| RULES.manifests.contains(&path.rsplit('/').next().unwrap_or(path))) {
        return Err(SourceError::Bad("a Go app needs a go.mod; `go mod init NAME` and `go mod tidy` write it".into()));
    }
    files.text("go.mod").map_or(Ok(()), check_module)?;
    let programs = programs(files);
    // A program in the top folder has this name, too.
    let module = files.has_file("go.mod").then(|| name_of(files, ""));
    program::choose(&programs, module, manifest)
}

pub(crate) fn programs(files: &Inspection) -> Vec<String> {
    folders(files).iter().map(|folder| name_of(files, folder).to_owned()).collect()
}

/// The folders of the programs that are compiled.
fn folders(files: &Inspection) -> BTreeSet<&str> {
    let programs = files.texts().filter(|(path, _)| path.ends_with(".go"));
    let all: BTreeSet<&str> =
        programs.map(|(path, _)| path.rsplit_once('/').map_or("", |(folder, _)| folder)).collect();
    let among = |packages: &str| {
        let is_among = |folder: &&str| packages.split_whitespace().any(|package| covers(package, folder));
        all.iter().copied().filter(is_among).collect::<BTreeSet<_>>()
    };
    if let Some(chosen) = chosen_for_heroku(files) {
        return among(chosen);
    }
    let usual = among(". ./cmd/...");
    if usual.is_empty() { all } else { usual }
}

/// Whether a pattern such as `./cmd/api` or `./cmd/...` stands for a folder.
fn covers(package: &str, folder: &str) -> bool {
    match package.strip_suffix("...") {
        Some(parent) => Path::new(folder).starts_with(normalized(parent)),
        None => folder == normalized(package),
    }
}

/// What `go build` calls the program of a folder: the last part of its import path that is not a version such as `v2`.
fn name_of<'a>(files: &'a Inspection, folder: &'a str) -> &'a str {
    let manifest = if folder.is_empty() { "go.mod".into() } else { format!("{folder}/go.mod") };
    let path = files.text(&manifest).and_then(|text| directive(text, "module")).unwrap_or(folder);
    let is_version = |part: &str| part.strip_prefix('v').is_some_and(|number| number.parse::<u32>().is_ok());
    path.rsplit('/').find(|part| !is_version(part)).unwrap_or(path)
}

/// The value of a line such as `go 1.24` in go.mod.
fn directive<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = text.lines().map(str::split_whitespace);
    let value = lines.find_map(|mut words| (words.next() == Some(name)).then(|| words.next())?)?;
    Some(value.trim_matches(['"', '`']))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::detect;
    use crate::inspect::Files;

    const MAIN: &str = "// Says hello.\n\n/* package x */ package main\n";

    #[test]
    fn web_runs_the_top_program_or_the_only_one_or_the_one_named_like_the_app() {
        let cases: [(&str, Files, &str); 11] = [
            (
                "top folder",
                &[("go.mod", "module example.com/shop/v2\n"), ("server.go", MAIN), ("cmd/x/x.go", MAIN)],
                "shop",
            ),
            (
                "the only one in cmd",
                &[("go.mod", "module shop"), ("shop.go", "package shop"), ("cmd/api/a.go", MAIN)],
                "api",
            ),
            ("cmd itself", &[("go.mod", "module shop"), ("cmd/main.go", MAIN), ("tools/x/x.go", MAIN)], "cmd"),
            (
                "like the module",
                &[("go.mod", "module \"a.b/shop\""), ("cmd/api/a.go", MAIN), ("cmd/shop/a.go", MAIN)],
                "shop",
            ),
            (
                "like the app",
                &[
                    ("go.mod", "module x"),
                    ("cmd/api/a.go", MAIN),
                    ("cmd/b/b.go", MAIN),
                    ("pontoon.toml", "name = 'api'"),
                ],
                "api",
            ),
            ("elsewhere", &[("go.mod", "module shop"), ("server/main.go", MAIN)], "server"),
            (
                "a workspace",
                &[("go.work", "go 1.24\nuse ./api"), ("api/go.mod", "module a.b/shop-api"), ("api/main.go", MAIN)],
                "shop-api",
            ),
            (
                "chosen as on Heroku",
                &[
                    ("go.mod", "module x\n// +heroku install ./svc/... ./tool\n"),
                    ("main.go", MAIN),
                    ("svc/api/a.go", MAIN),
                ],
                "api",
            ),
            (
                "not: generators, tests, other people's",
                &[
                    ("go.mod", "module x"),
                    ("gen.go", "//go:build ignore\n\npackage main"),
                    ("cmd/old/old.go", "// +build tools\n\npackage main"),
                    ("main_test.go", MAIN),
                    ("vendor/a/main.go", MAIN),
                    ("cmd/api/api.go", "//go:build !windows\npackage main // x"),
                    ("cmd/lib/lib.go", "package mainly"),
                ],
                "api",
            ),
            ("a byte-order mark is gone by then", &[("go.mod", "module x\r\n"), ("main.go", "package main\r\n")], "x"),
            ("beside assets", &[("go.mod", "module x"), ("main.go", MAIN), ("package.json", "{}")], "x"),
        ];
        for (name, files, program) in cases {
            let detected = detect(&Inspection::from_files(files), &Default::default())
                .unwrap_or_else(|error| panic!("{name}: {error}"));
            let command = detected.processes.values().next().unwrap().command.clone();
            assert_eq!((&detected.label()[..5], command), ("go-1.", format!("bin/{program}")), "{name}");
        }
    }

    #[test]
    fn what_cannot_be_started_or_built_is_refused() {
        let cases: [(Files, &[&str]); 4] = [
            (&[("pontoon.toml", "[build]\nruntime = \"go\""), ("x.go", MAIN)], &["go mod init"]),
            (&[("go.mod", "module x"), ("cmd/a/a.go", MAIN), ("cmd/b/b.go", MAIN)], &["several", "a, b", "\"bin/a\""]),
            (&[("go.mod", "module x"), ("x.go", "package x")], &["only a library"]),
            (&[("go.mod", "module x\ngo 21.1"), ("x.go", MAIN)], &["go.mod asks for go 21.1", "go-1.24"]),
        ];
        for (files, words) in cases {
            let message = detect(&Inspection::from_files(files), &Default::default()).unwrap_err().to_string();
            for word in words {
                assert!(message.contains(word), "{word:?} not in {message}");
            }
        }
    }
}
