//! How the packages of a package.json are installed, and what builds it.

use pontoon_model::Runtime;

use super::App;
use super::manager::{Kind, Manager};
use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::languages::node::package::Package;
use pontoon_kit::shell::quoted;

/// The scripts that run during an installation, in their order.
const LIFECYCLE: [&str; 7] =
    ["preinstall", "install", "postinstall", "prepublish", "preprepare", "prepare", "postprepare"];
/// Commands that do the same on packages that they have run on before. Any other may have changed those.
const REPEATABLE: [&str; 14] = [
    "astro sync",
    "echo",
    "exit",
    "fumadocs-mdx",
    "husky",
    "lefthook install",
    "nuxi prepare",
    "nuxt prepare",
    "only-allow",
    "patch-package",
    "prisma generate",
    "simple-git-hooks",
    "svelte-kit sync",
    "true",
];
/// Folders that stay from one build to the next, in any package, and do not ship. So does `node_modules/.cache`.
const CACHES: [(&str, &str); 5] = [
    ("next", ".next/cache"),
    ("@angular/core", ".angular/cache"),
    ("nx", ".nx/cache"),
    ("parcel", ".parcel-cache"),
    ("turbo", ".turbo/cache"),
];

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Packages {
    /// Empty, or with a last slash.
    pub(super) folder: String,
    pub(super) manager: Manager,
    pub(super) is_workspace: bool,
    before_install: Option<String>,
    pub(super) install: Option<String>,
    /// The commands that replace the installation while its inputs stay the same. `None` if it always runs.
    instead_of_install: Option<Vec<String>>,
    build: Option<String>,
    /// Those of [`CACHES`] that it is known to use.
    caches: Vec<&'static str>,
    is_nuxt: bool,
    has_auto_adapter: bool,
}

/// The package.json files at and below a folder, each with its own folder from there. `None` for one that was not read.
pub(super) fn members<'a>(files: &'a Inspection, folder: &str) -> Vec<(&'a str, Option<Package>)> {
    let member = |path: &'a str| {
        let inner = path.strip_prefix(folder)?.strip_suffix("package.json")?;
        let package = files.text(path).and_then(|_| Package::at(files, path).ok());
        ((inner.is_empty() || inner.ends_with('/')) && !inner.contains("node_modules/")).then_some((inner, package))
    };
    files.paths().filter_map(member).collect()
}

impl Packages {
    pub(super) fn of(app: &App<'_>, folder: &str) -> Result<Self, SourceError> {
        let files = app.files;
        let text = |name: &str| files.text(&format!("{folder}{name}")).unwrap_or_default();
        let says = |word: &str| ["package.json", "pnpm-workspace.yaml"].iter().any(|file| text(file).contains(word));
        let package = Package::at(files, &format!("{folder}package.json"))?;
        let mut manager = Manager::of(app, folder, &package)?;
        if manager.kind == Kind::Npm && app.history.keeps_former_defaults {
            (manager.version, manager.because) = (None, "Node.js");
        }
        let is_workspace =
            package.has_workspaces() || text("pnpm-workspace.yaml").lines().any(|line| line.starts_with("packages:"));
        let mut members = members(files, folder);
        members.retain(|(inner, _)| is_workspace || inner.is_empty());
        let has = |name: &str| members.iter().flat_map(|(_, package)| package).any(|package| package.has(name));

        let compiles = members.iter().any(|(inner, _)| files.has_file(&format!("{folder}{inner}binding.gyp")));
        let has_scripts = LIFECYCLE.iter().any(|name| package.script(name).is_some());
        // Modern Yarn runs nothing in a folder that it has not installed.
        let has_work = compiles || has_scripts || is_workspace || manager.is_modern_yarn();
        let installs = has_work || package.dependencies().next().is_some();
        let copies_members =
            members.iter().any(|(inner, _)| text(&format!("{inner}package.json")).contains("\"injected\""))
                || says("injectWorkspacePackages");
        let always_installs = compiles || copies_members || (manager.is_modern_yarn() && manager.lock.is_none());

        // As on Heroku, heroku-postbuild runs instead of build.
        let script = ["heroku-postbuild", "build"].into_iter().find(|name| package.script(name).is_some());
        let build = match app.manifest.build.command {
            Some(_) => None,
            None => script.map(|name| manager.run(name)).or(app.default_build.map(str::to_owned)),
        };
        Ok(Self {
            folder: folder.to_owned(),
            is_workspace,
            before_install: package.script("heroku-prebuild").map(|_| manager.run("heroku-prebuild")),
            install: installs.then(|| manager.install(says("BuiltDependencies") || says("allowBuilds"))),
            instead_of_install: if always_installs { None } else { repeatable_scripts(&members, &manager) },
            build,
            caches: CACHES.iter().filter(|(name, _)| has(name)).map(|(_, folder)| *folder).collect(),
            is_nuxt: package.has("nuxt") && !app.is_site,
            has_auto_adapter: has("@sveltejs/adapter-auto"),
            manager,
        })
    }

    /// Empty values are not passed.
    pub(super) fn variables(&self) -> Vec<(&'static str, String)> {
        let flag = |is_set: bool| if is_set { "1" } else { "" }.to_owned();
        vec![
            (Runtime::PACKAGES, format!("./{}", self.folder).trim_end_matches('/').to_owned()),
            ("PONTOON_MANAGER", self.manager.kind.name().to_owned()),
            ("PONTOON_MANAGER_PACKAGE", self.manager.package().unwrap_or_default()),
            ("PONTOON_BEFORE_INSTALL", self.before_install.clone().unwrap_or_default()),
            ("PONTOON_INSTALL", self.install.clone().unwrap_or_default()),
            ("PONTOON_REUSE", flag(self.instead_of_install.is_some())),
            ("PONTOON_AFTER_REUSE", self.instead_of_install.as_deref().unwrap_or_default().join(" && ")),
            ("PONTOON_BUNDLE", self.build.clone().unwrap_or_default()),
            ("PONTOON_CACHES", CACHES.map(|(_, folder)| folder).join(" ")),
            ("PONTOON_NUXT", flag(self.is_nuxt)),
            // With this, SvelteKit's adapter-auto takes the adapter for Node.
            ("GCP_BUILDPACKS", flag(self.has_auto_adapter)),
        ]
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let Manager { kind, version, because, .. } = &self.manager;
        let place = if self.folder.is_empty() { String::new() } else { format!(" (in {})", self.folder) };
        let when = if self.instead_of_install.is_some() { "when the packages change" } else { "in every build" };
        let lines = [
            version.as_ref().map(|version| format!("package manager: {} {version}, by {because}", kind.name())),
            self.install.as_ref().map(|command| format!("install: {command}{place}, {when}")),
            self.build.as_ref().map(|command| format!("build: {command}{place}")),
            (!self.caches.is_empty()).then(|| format!("cached: {}", self.caches.join(", "))),
        ];
        lines.into_iter().flatten().collect()
    }
}

/// `None` if files of the source, other than manifests and patches, may decide what is installed.
fn repeatable_scripts(members: &[(&str, Option<Package>)], manager: &Manager) -> Option<Vec<String>> {
    let is_local =
        |from: &str| ["file:", "link:", "portal:", ".", "/", "~/"].iter().any(|start| from.starts_with(start));
    let mut commands = Vec::new();
    for (folder, package) in members {
        let package = package.as_ref().filter(|package| !package.dependencies().any(|(_, from)| is_local(from)))?;
        for (name, line) in LIFECYCLE.iter().filter_map(|name| Some((name, package.script(name)?))) {
            if !is_repeatable(line) {
                return None;
            }
            let run = manager.run(name);
            commands.push(if folder.is_empty() { run } else { format!("(cd ./{} && {run})", quoted(folder)) });
        }
    }
    Some(commands)
}

fn is_repeatable(line: &str) -> bool {
    let commands = line.split(['&', '|', ';', '\n']).map(str::trim).filter(|command| !command.is_empty());
    let is_known =
        |command: &str| REPEATABLE.iter().any(|known| format!("{command} ").starts_with(&format!("{known} ")));
    !line.contains(['>', '$', '`']) && commands.map(|command| command.trim_start_matches("npx ")).all(is_known)
}
