//! Warns before the build of what would make it fail, or would leave an app that does not work. Each warning says what to change.

mod build;
mod database;
mod dockerfile;
pub(crate) mod first_deploy;
mod old_platform;
mod packages;
#[cfg(test)]
mod tests;

use pontoon_api::manifest::Manifest;

use crate::procfile::Commands;
use crate::{Inspection, Note};

/// `language` is that of the build, and `commands` has the processes of the release.
pub(crate) fn notes(
    files: &Inspection,
    manifest: &Manifest,
    language: &str,
    commands: &Commands,
    plan: &crate::Plan,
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
    if commands.values().any(|command| command == "/pontoon/serve-php .") {
        notes.extend(redirected_folder(files).map(|folder| {
            Note::protection(format!(
                "the whole source is served, but index.php only leads to {folder}/. To keep the rest private, write web = \
                 \"/pontoon/serve-php {folder}\" under [processes] in pontoon.toml"
            ))
        }));
    }
    notes
}

fn redirected_folder(files: &Inspection) -> Option<&str> {
    let code = files.text("index.php").filter(|code| code.lines().count() < 20)?;
    let folder = code.split_once("Location:")?.1.split(['\'', '"']).next()?.trim().trim_matches('/');
    Some(folder).filter(|folder| !folder.is_empty() && files.has_folder(folder))
}
