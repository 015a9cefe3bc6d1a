//! Warns before the build of what would make it fail, and of what does not show in the running app. Add no rule for
//! what can be observed: that is a finding (decision 0066).

mod build;
mod database;
mod dockerfile;
pub(crate) mod first_deploy;
mod old_platform;
#[cfg(test)]
mod tests;

use pontoon_api::manifest::Manifest;

use crate::inspect::Inspection;
use crate::note::Note;
use crate::procfile::Commands;

/// `language` is that of the build, and `commands` has the processes of the release.
pub(crate) fn notes(
    files: &Inspection,
    manifest: &Manifest,
    language: &str,
    commands: &Commands,
    plan: &crate::plan::Plan,
) -> Vec<Note> {
    let mut notes = old_platform::notes(files, manifest);
    match language {
        "dockerfile" => notes.extend(dockerfile::notes(files, manifest, commands)),
        _ => notes.extend(
            database::note(files, manifest, language)
                .into_iter()
                .chain(build::notes(files, manifest, language, commands, plan)),
        ),
    }
    if language == "java" && manifest.build.command.is_none() && files.has_file(".yo-rc.json") {
        let command =
            if files.has_file("pom.xml") { "./mvnw -Pprod -DskipTests package" } else { "./gradlew -Pprod bootJar" };
        notes.push(Note::warning(format!(
            "JHipster builds for development by default; write command = \"{command}\" under [build] in pontoon.toml"
        )));
    }
    notes
}
