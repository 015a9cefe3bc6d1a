//! Refuses a project whose build writes functions for another platform, and no server.

use super::frameworks::is_set;
use super::package::Package;
use crate::error::SourceError;
use crate::inspect::Inspection;

/// A framework that leaves the form of its output to a package.
struct Adapted {
    /// One of these shows it.
    packages: &'static [&'static str],
    /// Where the adapter is imported.
    configs: &'static [&'static str],
    /// With these, its build makes a server or files. The first is advised.
    own: &'static [&'static str],
    /// The beginnings of the names of those for other platforms.
    foreign: &'static [&'static str],
}

const ASTRO: [&str; 4] = ["astro.config.mjs", "astro.config.ts", "astro.config.js", "astro.config.mts"];
const VITE: [&str; 2] = ["vite.config.ts", "vite.config.js"];
const ALL: [Adapted; 4] = [
    Adapted {
        packages: &["@sveltejs/kit"],
        configs: &["svelte.config.js", "svelte.config.ts", VITE[0], VITE[1]],
        own: &["@sveltejs/adapter-node", "@sveltejs/adapter-auto", "@sveltejs/adapter-static"],
        foreign: &[
            "@sveltejs/adapter-cloudflare",
            "@sveltejs/adapter-netlify",
            "@sveltejs/adapter-vercel",
            "@deno/svelte-adapter",
            "amplify-adapter",
            "svelte-adapter-appengine",
            "svelte-adapter-azure-swa",
            "svelte-adapter-deno",
            "svelte-adapter-firebase",
            "svelte-kit-sst",
        ],
    },
    Adapted {
        packages: &["astro"],
        configs: &ASTRO,
        own: &["@astrojs/node"],
        foreign: &["@astrojs/cloudflare", "@astrojs/netlify", "@astrojs/vercel", "@deno/astro-adapter", "astro-sst"],
    },
    Adapted {
        packages: &["@react-router/dev"],
        configs: &[],
        own: &["@react-router/serve"],
        foreign: &[
            "@cloudflare/vite-plugin",
            "@netlify/vite-plugin-react-router",
            "@react-router/architect",
            "@react-router/cloudflare",
            "@vercel/react-router",
        ],
    },
    Adapted {
        packages: &["@remix-run/dev"],
        configs: &[],
        own: &["@remix-run/serve"],
        foreign: &["@netlify/remix-", "@remix-run/architect", "@remix-run/cloudflare", "@vercel/remix"],
    },
];
/// Nuxt, SolidStart and TanStack Start are built by Nitro, whose adapters are called presets.
const NITRO_CONFIGS: [&str; 5] = ["nuxt.config.ts", "nuxt.config.js", "app.config.ts", VITE[0], VITE[1]];
const FOREIGN_PRESETS: [&str; 7] = ["aws", "azure", "cloudflare", "deno", "firebase", "netlify", "vercel"];

pub(super) fn check(package: &Package, files: &Inspection) -> Result<(), SourceError> {
    let has_nitro = ["nuxt", "@solidjs/start", "@tanstack/react-start"].iter().any(|name| package.has(name));
    for file in NITRO_CONFIGS.into_iter().filter(|_| has_nitro) {
        let is_chosen = |preset: &&str| is_set(files, &[file], &format!("preset:{preset}"));
        if let Some(preset) = FOREIGN_PRESETS.into_iter().find(is_chosen) {
            return Err(SourceError::Bad(format!(
                "{file} builds the app for another platform, with a preset for {preset}, so there is no server to \
                 start. Remove that preset, or make it node-server"
            )));
        }
    }
    let mut used = ALL.iter().filter(|framework| framework.packages.iter().any(|name| package.has(name)));
    used.try_for_each(|framework| framework.check(package, files))
}

impl Adapted {
    fn check(&self, package: &Package, files: &Inspection) -> Result<(), SourceError> {
        // Without this setting, Astro writes its pages as files all the same.
        if self.configs == ASTRO && !is_set(files, &ASTRO, "output:server") {
            return Ok(());
        }
        let is_foreign = |name: &&str| self.foreign.iter().any(|start| name.starts_with(start));
        let foreign = Vec::from_iter(package.dependencies().map(|(name, _)| name).filter(is_foreign));
        let own = Vec::from_iter(self.own.iter().copied().filter(|name| package.has(name)));
        let is_imported = |name: &&str| {
            let mut lines = self.configs.iter().filter_map(|file| files.text(file)).flat_map(str::lines);
            lines.any(|line| line.trim_start().starts_with("import") && line.contains(name))
        };
        // Of several that are installed, the configuration chooses.
        let chosen = match own.is_empty() {
            true => foreign.first().copied(),
            false => foreign.iter().copied().find(is_imported).filter(|_| !own.iter().any(is_imported)),
        };
        let Some(other) = chosen else { return Ok(()) };
        Err(SourceError::Bad(format!(
            "the app is built for another platform, with the adapter {other}, so there is no server to start. Install \
             {}, and use that instead",
            self.own[0]
        )))
    }
}
