//! The steps that an app adds to the build of its runtime: its command and Heroku's hooks.

use pontoon_api::manifest::Manifest;
use pontoon_model::Runtime;

use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::note::Note;

const HOOKS: [&str; 2] = ["bin/pre_compile", "bin/post_compile"];
/// Why an app does not get what a new one would.
pub(crate) const AS_BEFORE: &str = "because the app was deployed before Pontoon supported that";

#[derive(Debug, Default)]
pub(crate) struct Steps<'a> {
    /// For the build script.
    pub(crate) variables: Vec<(&'static str, String)>,
    /// What the build runs.
    pub(crate) commands: Vec<&'a str>,
    pub(crate) notes: Vec<Note>,
}

/// For an app that `is_new`, hooks are on by default.
pub(crate) fn of<'a>(
    files: &Inspection,
    manifest: &'a Manifest,
    language: &str,
    is_new: bool,
) -> Result<Steps<'a>, SourceError> {
    let (build, mut steps) = (&manifest.build, Steps::default());
    if Runtime::new(language, &[]).is_image() {
        return match build.command {
            Some(_) => Err(SourceError::Bad(
                "[build] command cannot run in a custom image; add it to the Dockerfile with RUN, or set [build] runtime".into(),
            )),
            None => Ok(steps),
        };
    }
    steps.commands.extend(build.command.as_deref());
    steps.variables.extend(build.command.clone().map(|command| (Runtime::COMMAND, command)));

    // Heroku's buildpack for Python runs them itself.
    let hooks: Vec<_> = HOOKS.into_iter().filter(|hook| files.has_file(hook) && language != "buildpack").collect();
    if !hooks.is_empty() && build.hooks.unwrap_or(is_new) {
        steps.variables.push((Runtime::HOOKS, "1".into()));
        steps.commands.extend(hooks);
    } else if build.hooks.is_none() {
        let note = |hook| {
            format!("{hook} does not run, {AS_BEFORE}; write hooks = true or false under [build] in pontoon.toml")
        };
        steps.notes.extend(hooks.iter().map(note).map(Note::startup));
    }
    Ok(steps)
}
