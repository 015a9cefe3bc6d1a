//! Detects what a Node project makes, a server or files, and how a server starts.

mod adapters;
mod frameworks;
pub(crate) mod package;

use std::collections::BTreeMap;

use pontoon_api::manifest::Manifest;

use self::frameworks::{Framework, Makes};
use self::package::Package;
use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::languages::rules::{Rules, Web};
use crate::languages::site;
use crate::languages::versions::{self, Wanted};
use crate::note::listed;
use crate::path::normalized;

pub(crate) const RULES: Rules =
    Rules { language: "node", manifests: &["package.json"], files: &["server.js"], version, web };

/// What a start command of a Node app begins with.
pub(crate) const PROGRAMS: [&str; 6] = ["node", "npm", "npx", "yarn", "pnpm", "bun"];

/// What runs the scripts of package.json by their names.
pub(crate) const SCRIPT_RUNNERS: [&str; 8] =
    ["npm", "yarn", "pnpm", "bun", "run-s", "run-p", "npm-run-all", "concurrently"];

/// Files that mark the top of a monorepo, besides `workspaces` in package.json.
const MONOREPO: [&str; 4] = ["turbo.json", "nx.json", "lerna.json", "pnpm-workspace.yaml"];

/// The first of the files that version managers read, then package.json.
fn version(files: &Inspection) -> Option<Wanted> {
    version_in(files, "")
}

/// `folder` is empty, or ends with a slash.
pub(crate) fn version_in(files: &Inspection, folder: &str) -> Option<Wanted> {
    let text = |file: &str| files.text(&format!("{folder}{file}")).or(files.text(file));
    let own = [".nvmrc", ".node-version"].into_iter().find_map(|file| Wanted::of_file(text(file)?, file));
    let package = Package::at(files, &format!("{folder}package.json")).ok();
    own.or_else(|| versions::from_asdf(files, "nodejs")).or_else(|| version_of_package(&package?))
}

/// That of `engines`, unless it leads to one that `devEngines` rules out.
fn version_of_package(package: &Package) -> Option<Wanted> {
    let engines = package.engine("node").map(|range| Wanted::new(range, "engines.node of package.json"));
    let Some(range) = package.development_runtime() else { return engines };
    let is_allowed = |wanted: &Wanted| {
        versions::choose("node", Some(wanted), None)
            .is_ok_and(|one| versions::satisfies(&one.version.to_string(), range))
    };
    engines.filter(is_allowed).or(Some(Wanted::new(range, "devEngines of package.json")))
}

/// Whether a build could make a folder that the source does not have.
pub(crate) fn has_build(files: &Inspection) -> bool {
    let has_build = |package: Package| package.builds() || frameworks::of(&package, files).is_some();
    // An invalid package.json is reported later.
    files.has_file("package.json") && Package::of(files).map_or(true, has_build)
}

/// What `npm start` would give the app, which starts without npm.
pub(crate) fn variables_of_npm(files: &Inspection) -> Vec<(String, String)> {
    Package::of(files).map(|package| package.variables()).unwrap_or_default()
}

pub(crate) fn is_standalone_next(files: &Inspection) -> bool {
    frameworks::is_set(files, &["next.config.js", "next.config.mjs", "next.config.ts"], "output:standalone")
}

/// The scripts of package.json by their names.
pub(crate) fn scripts(files: &Inspection) -> BTreeMap<String, String> {
    Package::of(files).map(|package| package.scripts()).unwrap_or_default()
}

fn web(files: &Inspection, manifest: &Manifest) -> Result<Web, SourceError> {
    let package = Package::of(files)?;
    let framework = frameworks::of(&package, files);
    let default_build = framework.as_ref().filter(|_| !package.builds()).map(|framework| framework.build);
    let build: Vec<_> = default_build.map(|command| ("PONTOON_BUILD", command.to_owned())).into_iter().collect();

    let server = |command: &str, because: String| Web {
        command: command.to_owned(),
        because: because.into(),
        is_site: false,
        build: build.clone(),
    };
    let is_app = framework.as_ref().is_some_and(|framework| framework.makes == Makes::App);
    let pages = |because: String| {
        let root = manifest.site.root.as_deref().map_or("", normalized);
        let fallback = manifest.site.fallback.as_deref().or(is_app.then_some("index.html"));
        // The build finds the folder by itself if none is named, and makes it the top one.
        let kept = ("PONTOON_SITE", if root.is_empty() { "." } else { root }.to_owned());
        let build = build.iter().cloned().chain([kept]).collect();
        Web { command: site::command(root, fallback), because: because.into(), is_site: true, build }
    };
    let from = |framework: &Framework| format!("{} of package.json", framework.package);

    let is_built = |root: &str| manifest.build.command.is_some() || !files.has_folder(normalized(root));
    if manifest.site.root.as_deref().is_some_and(is_built) {
        return Ok(pages(framework.as_ref().map_or_else(|| "scripts.build of package.json".into(), from)));
    }
    let makes_files = framework.as_ref().is_some_and(|framework| framework.makes.is_files());
    if let Some(start) = package.start().filter(|line| frameworks::is_server(line, &package, makes_files)) {
        // Only SvelteKit's adapter for Node writes that.
        if ["node build", "node build/index.js"].contains(&start.replace(" ./", " ").as_str()) {
            adapters::check(&package, files)?;
        }
        // Astro's server listens on localhost otherwise.
        let start = if package.has("@astrojs/node") && !start.contains("HOST=") {
            frameworks::on_all_addresses(&start)
        } else {
            frameworks::in_build_folder(start, &package, files)
        };
        return Ok(server(&start, "scripts.start of package.json".into()));
    }
    if is_monorepo(files, &package) {
        return Err(monorepo(files, &package));
    }
    // A bundler may also build the assets of a server.
    let (framework, bundler) = match framework {
        Some(found) if found.is_bundler() => (None, Some(found)),
        found => (found, None),
    };
    if let Some(framework) = framework {
        // These two are taken for sites by their packages alone. Any other has said that it is one.
        if ["astro", "@sveltejs/adapter-static"].contains(&framework.package) || !framework.makes.is_files() {
            adapters::check(&package, files)?;
        }
        if framework.package == "@tanstack/react-start" && !frameworks::has_nitro(&package) {
            return Err(SourceError::Bad(
                "TanStack Start builds no server that can be started, unless it has Nitro: add the package nitro and its Vite plugin, or a \
                 start script that serves dist/server/server.js"
                    .into(),
            ));
        }
        return Ok(match &framework.makes {
            Makes::Server(command) => server(command, from(&framework)),
            Makes::Pages | Makes::App => pages(from(&framework)),
        });
    }
    if let Some((command, because)) = program(files, &package, bundler.is_some()) {
        return Ok(server(&command, because));
    }
    if let Some(bundler) = bundler {
        adapters::check(&package, files)?;
        return Ok(pages(from(&bundler)));
    }
    if package.builds() {
        return Ok(pages("scripts.build of package.json, which has no start script".into()));
    }
    // The packages are tools for its author, or files that the page loads from node_modules.
    if site::RULES.files.iter().any(|file| files.has_file(file)) {
        return (site::RULES.web)(files, manifest).map(|web| Web { is_site: true, ..web });
    }
    Err(unknown())
}

/// The command that starts a file, and what named it.
fn program(files: &Inspection, package: &Package, has_bundler: bool) -> Option<(String, String)> {
    let uses_bun = ["bun.lock", "bun.lockb"].iter().any(|lock| files.has_file(lock));
    let (runner, endings): (_, &[&str]) = if uses_bun { ("bun", &[".ts", ".js"]) } else { ("node", &[".js"]) };
    let is_safe = |path: &&str| path.chars().all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c));
    let main = package.main().map(|main| main.trim_start_matches("./")).filter(is_safe);
    // As Node resolves `main`: the file itself, or with .js.
    let named =
        main.and_then(|main| [main.to_owned(), format!("{main}.js")].into_iter().find(|file| files.has_file(file)));
    // `dist/main.js` of a server in TypeScript. A bundler would put scripts for browsers there.
    let built = || main.filter(|main| main.contains('/') && package.builds() && !has_bundler).map(str::to_owned);
    if let Some(file) = named.or_else(built) {
        return Some((format!("{runner} {file}"), "main of package.json".into()));
    }
    let mut usual =
        ["server", "index", "app"].iter().flat_map(|name| endings.iter().map(move |ending| format!("{name}{ending}")));
    usual.find(|file| files.has_file(file)).map(|file| (format!("{runner} {file}"), file))
}

/// Whether the apps are in folders of their own, and none is at the top.
fn is_monorepo(files: &Inspection, package: &Package) -> bool {
    let is_marked = package.has_workspaces()
        || (MONOREPO.iter().any(|file| files.has_file(file))
            && ["apps", "packages", "libs"].iter().any(|folder| files.has_folder(folder)));
    let has_app = ["src", "app", "pages"].iter().any(|folder| files.has_folder(folder)) || files.has_file("index.html");
    is_marked && !has_app
}

fn monorepo(files: &Inspection, package: &Package) -> SourceError {
    let folders = |file: &'static str| {
        files.paths().filter(|path| !path.contains("node_modules/")).filter_map(move |path| path.strip_suffix(file))
    };
    let has = |folder: &str, script| {
        Package::at(files, &format!("{folder}/package.json")).is_ok_and(|one| one.script(script).is_some())
    };
    let servers = Vec::from_iter(folders("/package.json").filter(|folder| has(folder, "start")));
    let all = Vec::from_iter(folders("/package.json").chain(folders("/project.json")));
    let choice = match (&servers[..], &all[..]) {
        ([first, ..], _) => format!(
            "under [processes], web = \"cd {first} && npm start\"; or, if it is a static site, under [static], root = \"{first}/dist\". \
             These have a start script: {}",
            listed(&servers)
        ),
        ([], []) => "its command under [processes], as web".to_owned(),
        ([], _) => format!(
            "none of {} has a start script, so write the command that starts one under [processes], as web; or, if it is a static \
             site, its folder under [static], as root",
            listed(&all)
        ),
    };
    let build = match package.builds() {
        true => "The script `build` at the top builds it",
        false => "Write the command that builds it under [build], as command",
    };
    SourceError::Bad(format!(
        "this is a monorepo, and the package.json at its root does not say what to start. Name one of its packages in pontoon.toml: \
         {choice}. {build}"
    ))
}

fn unknown() -> SourceError {
    SourceError::Bad(
        "this is a Node app, but it has no start command: looked for a Procfile, for [processes] in pontoon.toml, \
         for a start or build script, main and a known framework in package.json, and for server.js, index.js and \
         app.js. Add for example \"scripts\": {\"start\": \"node server.js\"} to package.json"
            .into(),
    )
}

#[cfg(test)]
mod tests;
