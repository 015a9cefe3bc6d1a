//! What the common frameworks make of a source: a server, or files.

use std::borrow::Cow;

use super::package::Package;
use crate::inspect::Inspection;

#[derive(Debug, Clone)]
pub(super) struct Framework {
    /// The package that a project of it has.
    pub package: &'static str,
    /// Builds the project if package.json has no script for it.
    pub build: &'static str,
    pub makes: Makes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Makes {
    /// A server, with the command that starts it.
    Server(Cow<'static, str>),
    /// A file for each page.
    Pages,
    /// One page, which shows in the browser what belongs to each path.
    App,
}

impl Makes {
    pub(super) fn is_files(&self) -> bool {
        matches!(self, Self::Pages | Self::App)
    }
}

impl Framework {
    /// Whether it also serves projects of other kinds, which only have some scripts to bundle.
    pub(super) fn is_bundler(&self) -> bool {
        ["vite", "parcel", "webpack"].contains(&self.package)
    }
}

const fn server(package: &'static str, build: &'static str, start: &'static str) -> Framework {
    Framework { package, build, makes: Makes::Server(Cow::Borrowed(start)) }
}

const fn pages(package: &'static str, build: &'static str) -> Framework {
    Framework { package, build, makes: Makes::Pages }
}

const fn app(package: &'static str, build: &'static str) -> Framework {
    Framework { package, build, makes: Makes::App }
}

/// The first one counts: frameworks before the tools that they use.
const ALL: [Framework; 22] = [
    server("next", "next build", "next start"),
    server("nuxt", "nuxt build", "node .output/server/index.mjs"),
    server("@remix-run/serve", "remix vite:build", "remix-serve build/server/index.js"),
    server("@react-router/dev", "react-router build", "react-router-serve build/server/index.js"),
    server("@tanstack/react-start", "vite build", "node .output/server/index.mjs"),
    server("@solidjs/start", "vinxi build", "node .output/server/index.mjs"),
    pages("@sveltejs/adapter-static", "vite build"),
    // It refuses forms that come from another address than its own, and does not know that the balancer speaks HTTPS.
    server("@sveltejs/kit", "vite build", "PROTOCOL_HEADER=x-forwarded-proto node build"),
    server("@astrojs/node", "astro build", "HOST=0.0.0.0 node dist/server/entry.mjs"),
    server("@nestjs/core", "nest build", "node dist/main"),
    pages("astro", "astro build"),
    pages("gatsby", "gatsby build"),
    pages("@11ty/eleventy", "eleventy"),
    pages("@docusaurus/core", "docusaurus build"),
    pages("vitepress", "vitepress build"),
    app("expo", "expo export --platform web"),
    app("react-scripts", "react-scripts build"),
    app("@vue/cli-service", "vue-cli-service build"),
    app("@angular/core", "ng build"),
    app("vite", "vite build"),
    app("parcel", "parcel build"),
    app("webpack", "webpack --mode production"),
];

/// Programs that build, and serve only while somebody develops.
const TOOLS: [&str; 21] = [
    "@11ty/eleventy",
    "astro",
    "craco",
    "docusaurus",
    "eleventy",
    "expo",
    "gatsby",
    "live-server",
    "nest",
    "ng",
    "nx",
    "parcel",
    "react-app-rewired",
    "react-router",
    "react-scripts",
    "remix",
    "vite",
    "vitepress",
    "vue-cli-service",
    "webpack",
    "webpack-dev-server",
];

/// The framework of a project, with what its configuration makes of it.
pub(super) fn of(package: &Package, files: &Inspection) -> Option<Framework> {
    let mut found = ALL.into_iter().find(|framework| package.has(framework.package))?;
    match found.package {
        "next" if is_set(files, &["next.config.js", "next.config.mjs", "next.config.ts"], "output:export") => {
            found.makes = Makes::Pages;
        }
        "@react-router/dev" if is_set(files, &["react-router.config.ts", "react-router.config.js"], "ssr:false") => {
            found.makes = Makes::App;
        }
        "nuxt" if package.script("build").is_some_and(|line| line.contains("generate")) => found.makes = Makes::Pages,
        "vitepress" if files.has_folder("docs/.vitepress") => found.build = "vitepress build docs",
        "@angular/core" => {
            if let Some(command) = package.script_like("serve:ssr") {
                found.makes = Makes::Server(command.to_owned().into());
            }
        }
        _ => {}
    }
    Some(found)
}

/// Whether one of the configuration files has a setting, written without blanks and quotes.
pub(super) fn is_set(files: &Inspection, names: &[&str], setting: &str) -> bool {
    let code = names.iter().find_map(|name| files.text(name)).unwrap_or_default();
    let lines = code.lines().map(str::trim_start).filter(|line| !line.starts_with("//"));
    let plain: String = lines.flat_map(str::chars).filter(|c| !c.is_whitespace() && !"'\"`".contains(*c)).collect();
    plain.contains(setting)
}

/// Whether a start script runs a server for users. `makes_files`: the project's framework makes no server.
pub(super) fn is_server(line: &str, package: &Package, makes_files: bool) -> bool {
    let last = line.rsplit("&&").next().unwrap_or(line);
    let is_before_program = |word: &&str| word.contains('=') || ["cross-env", "env", "exec", "npx"].contains(word);
    let mut words = last.split_whitespace().skip_while(is_before_program);
    match words.next() {
        None => false,
        Some(tool) if TOOLS.contains(&tool) => false,
        Some("next" | "nuxt" | "nuxi" | "turbo" | "vinxi") => !makes_files && words.any(|word| word == "start"),
        Some("react-router-serve" | "remix-serve") => !makes_files,
        // Pontoon serves files by itself where these are not installed.
        Some(files @ ("serve" | "http-server")) => package.has(files),
        Some(_) => true,
    }
}

/// Whether Nitro writes the folder `.output`. Versions of TanStack Start that are built with Vinxi bring it along.
pub(super) fn has_nitro(package: &Package) -> bool {
    ["nitro", "nitropack", "vinxi", "@tanstack/nitro-v2-vite-plugin"].iter().any(|name| package.has(name))
}

/// The start scripts of AdonisJS and Medusa are meant for the folder that their build writes.
pub(super) fn in_build_folder(start: String, package: &Package, files: &Inspection) -> String {
    match start.as_str() {
        "node bin/server.js" | "node server.js" if package.has("@adonisjs/core") && !files.has_file(&start[5..]) => {
            format!("cd build && HOST=0.0.0.0 {start}")
        }
        "medusa start" if package.has("@medusajs/framework") => format!("cd .medusa/server && {start}"),
        _ => start,
    }
}

/// Sets `HOST` for the last command of a line.
pub(super) fn on_all_addresses(line: &str) -> String {
    match line.rsplit_once("&&") {
        Some((before, last)) => format!("{before}&& HOST=0.0.0.0 {}", last.trim_start()),
        None => format!("HOST=0.0.0.0 {line}"),
    }
}
