//! The steps that an app adds to the build of its runtime: its command, Heroku's hooks, and the assets of a Python app.

use pontoon_api::manifest::Manifest;
use pontoon_model::Runtime;

use crate::{Inspection, Note, SourceError, node, versions};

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

/// For an app that `is_new`, hooks and assets are on by default.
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

    if language == "python" {
        let has_assets = files.has_file("package.json") && node::has_build_script(files);
        let builds_assets = has_assets && build.assets.unwrap_or(is_new);
        if builds_assets {
            steps.variables.push((Runtime::ASSETS, "1".into()));
        } else if has_assets && build.assets.is_none() && build.command.is_none() {
            steps.notes.push(Note::warning(format!(
                "package.json is not built, {AS_BEFORE}; write assets = true or false under [build] in pontoon.toml"
            )));
        }
        // A command or a hook may build a package.json in any folder.
        let has_package = files.paths().any(|path| path.rsplit('/').next() == Some("package.json"));
        if builds_assets || (has_package && !steps.commands.is_empty() && build.assets != Some(false)) {
            let version = versions::choose("node", (node::RULES.version)(files).as_ref(), None)?;
            steps.variables.push((Runtime::NODE, version.version.to_owned()));
        }
    }
    Ok(steps)
}
