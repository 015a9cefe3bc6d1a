//! Which package.json is built, and with which Node.js.

use pontoon_api::builds::runtimes::{Chosen, Known};
use pontoon_model::Runtime;

use super::App;
use super::packages::Packages;
use crate::error::SourceError;
use crate::languages::node::package::Package;
use crate::languages::{java, node, versions};
use crate::note::{Note, listed};
use crate::steps::AS_BEFORE;

/// What people call the folder of a front end.
const FOLDERS: [&str; 9] = ["assets", "client", "clientapp", "front", "frontend", "ui", "web", "webapp", "webui"];
/// Packages in these are no part of the app.
const OTHERS: [&str; 7] = ["docs", "e2e", "examples", "test", "testdata", "tests", "vendor"];
/// The groups of the plugins with which Maven and Gradle build a front end themselves.
const JAVA_PLUGINS: [&str; 5] =
    ["com.github.eirslett", "com.github.node-gradle", "com.vaadin", "io.quarkiverse.quinoa", "org.siouan"];

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Node {
    pub(super) runtime: Known,
    /// Whether it is added to the build image of another language.
    pub(super) is_added: bool,
    least_patch: Option<String>,
}

impl Node {
    pub(super) fn variables(&self) -> Vec<(&'static str, String)> {
        let added = self.is_added.then(|| (Runtime::NODE, self.runtime.version.to_string()));
        added.into_iter().chain(self.least_patch.clone().map(|patch| ("PONTOON_NODE_AT_LEAST", patch))).collect()
    }
}

pub(super) fn of(app: &App<'_>, notes: &mut Vec<Note>) -> Result<(Option<Node>, Option<Packages>), SourceError> {
    let App { files, history, runtime, .. } = app;
    if !super::has_plan(runtime.language) {
        return Ok((None, None));
    }
    let is_added = runtime.language != "node";
    let folder = if is_added { folder(app, notes) } else { files.has_file("package.json").then_some("") };
    if !is_added {
        notes.extend(unbuilt_beside_server(app));
    }
    if is_added && folder.is_none() && !may_call_node(app) {
        return Ok((None, None));
    }
    // Version 1.0 gave PHP and Ruby its own choice.
    let had_any = history.keeps_former_defaults && ["php", "ruby"].contains(&runtime.language);
    let is_chosen = !is_added && app.manifest.build.runtime == Some(Chosen::Version(*runtime));
    let of_files = || node::version_in(files, folder.unwrap_or_default());
    let wanted = if had_any || is_chosen { None } else { app.wanted_node.clone().or_else(of_files) };
    let runtime = if is_added { versions::choose("node", wanted.as_ref(), None)? } else { *runtime };
    let node = Node { runtime, is_added, least_patch: wanted.and_then(|wanted| wanted.least_patch(&runtime)) };
    Ok((Some(node), folder.map(|folder| Packages::of(app, folder)).transpose()?))
}

/// For a new Node app that builds nothing itself.
fn unbuilt_beside_server(App { files, manifest, history, .. }: &App<'_>) -> Option<Note> {
    let builds = |path: &str| Package::at(files, path).is_ok_and(|one| one.builds());
    let has_step = manifest.build.command.is_some() || node::scripts(files).contains_key("postinstall");
    if has_step || builds("package.json") || history.live_has_web.is_some() {
        return None;
    }
    let folder = FOLDERS.into_iter().chain(["app"]).find(|folder| builds(&format!("{folder}/package.json")))?;
    Some(Note::warning(format!(
        "{folder}/package.json is not built. If it is this app's front end, run `pontoon settings set build='cd \
         {folder} && npm install --include=dev && npm run build && rm -r node_modules'`"
    )))
}

/// A command, a hook or a plugin may build a package.json in any folder, and some gems run JavaScript.
fn may_call_node(App { files, manifest, history, runtime, .. }: &App<'_>) -> bool {
    let has_package = files.paths().any(|path| path.rsplit('/').next() == Some("package.json"));
    let runs_hooks = manifest.build.hooks.unwrap_or(!history.ignores_platform_files);
    let has_hook = runs_hooks && files.names_in("bin").any(|name| name.ends_with("_compile"));
    let has_steps = manifest.build.command.is_some() || has_hook;
    match runtime.language {
        "ruby" if files.text("Gemfile.lock").is_none_or(|lock| lock.contains(" execjs ")) => true,
        "php" | "ruby" => has_package || has_steps,
        "java" if JAVA_PLUGINS.iter().any(|group| java::uses(files, group)) => has_package,
        _ => has_package && has_steps && manifest.build.assets != Some(false),
    }
}

/// Empty, or with a last slash.
fn folder<'a>(App { files, manifest, history, runtime, .. }: &App<'a>, notes: &mut Vec<Note>) -> Option<&'a str> {
    let (build, language) = (&manifest.build, runtime.language);
    let builds = |folder: &&str| Package::at(files, &format!("{folder}package.json")).is_ok_and(|one| one.builds());
    let has_plugin = language == "java" && JAVA_PLUGINS.iter().any(|group| java::uses(files, group));
    if build.assets == Some(false) || has_plugin {
        return None;
    }
    let uses_packages = match language {
        "php" => builds(&"") || build.command.is_some(),
        "ruby" => builds(&"") || build.command.is_some() || files.has_file("config/application.rb"),
        "python" => builds(&"") && build.assets.unwrap_or(!history.ignores_platform_files),
        _ => false,
    };
    if uses_packages && files.has_file("package.json") {
        return Some("");
    }
    let all = files.texts().filter_map(|(path, _)| path.strip_suffix("package.json")).filter(builds);
    let all = Vec::from_iter(all.filter(|folder| !folder.split('/').any(|part| OTHERS.contains(&part))));
    // The command is all that the app wants.
    if all.is_empty() || build.command.is_some() {
        return None;
    }
    let is_named_so = |folder: &&str| FOLDERS.contains(&&*folder.rsplit('/').nth(1).unwrap_or_default().to_lowercase());
    let named = Vec::from_iter(all.iter().copied().filter(is_named_so));
    let chosen = match (&named[..], &all[..]) {
        _ if all.contains(&"") => Some(""),
        ([only], _) => Some(*only),
        (_, [only]) if build.assets == Some(true) => Some(*only),
        _ => None,
    };
    let is_new = !history.keeps_former_defaults && !history.ignores_platform_files;
    let why = match chosen {
        Some(_) if build.assets.unwrap_or(is_new) => return chosen,
        Some(_) => format!("{AS_BEFORE}; write assets = true or false under [build] in pontoon.toml"),
        None => "because it may be no part of this app; build it in bin/pre_compile, or write assets = false under \
                 [build] in pontoon.toml"
            .to_owned(),
    };
    let names = Vec::from_iter(chosen.map_or(all, |one| vec![one]).iter().map(|one| format!("{one}package.json")));
    notes.push(Note::warning(format!("{} is not built, {why}", listed(&names))));
    None
}
