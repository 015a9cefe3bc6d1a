//! Decides whether a source that declares processes, but no `web`, also gets the detected one.

use pontoon_api::manifest::Manifest;
use pontoon_model::ProcessName;

use super::history::History;
use super::inspect::Inspection;
use super::procfile::Commands;
use crate::languages::rules::{Rules, Web};

/// The `web` to add to the `declared` processes, if there is one.
pub(super) fn to_add(
    rules: &Rules,
    files: &Inspection,
    manifest: &Manifest,
    declared: &Commands,
    history: &History,
) -> Option<Web> {
    let names_its_main_process = manifest.service.is_some() || manifest.build.process.is_some();
    if declared.contains_key(&ProcessName::web()) || names_its_main_process || manifest.turns_web_off() {
        return None;
    }
    let web = (rules.web)(files, manifest).ok()?;
    let mut workers = declared.iter().filter(|(name, _)| **name != ProcessName::release()).peekable();
    if workers.peek().is_none() {
        return Some(web);
    }
    // A site runs without the language that has built it, which the workers need.
    if web.is_site {
        return None;
    }
    if manifest.scaled().any(|name| name == "web") {
        return Some(web);
    }
    let is_wanted = history.live_has_web.unwrap_or_else(|| {
        // These languages find a command in any source, so it says nothing about a server.
        let is_guess = ["java", "buildpack"].contains(&rules.language);
        !is_guess && !workers.any(|(_, command)| runs_the_same(command, &web.command, files))
    });
    is_wanted.then_some(web)
}

/// Whether a worker runs the program that was taken for the web server, as in `worker: python -u main.py`.
fn runs_the_same(worker: &str, web: &str, files: &Inspection) -> bool {
    let words = |command| str::split_whitespace(command).map(|word| word.trim_start_matches("./"));
    let is_program = |word: &&str| files.has_file(word) || word.starts_with("bin/");
    let is_start_script = matches!(words(worker).collect::<Vec<_>>()[..], ["npm" | "yarn" | "pnpm", .., "start"]);
    worker == web
        || is_start_script
        || words(web).filter(is_program).any(|program| words(worker).any(|word| word == program))
}
