//! Detects the folder that a static site is served from.

use pontoon_api::manifest::{Manifest, StaticSection};

use crate::error::SourceError;
use crate::evidence::Evidence;
use crate::inspect::Inspection;
use crate::languages::rules::{Rules, Web};
use crate::path::{from_top, normalized};

pub(crate) const RULES: Rules = Rules {
    language: "static",
    manifests: &[],
    files: &["index.html", "public/index.html", STATICFILE],
    version: |_| None,
    web,
};

/// The settings of a static site at Cloud Foundry and Railway.
const STATICFILE: &str = "Staticfile";

fn web(files: &Inspection, manifest: &Manifest) -> Result<Web, SourceError> {
    let given = staticfile(files.text(STATICFILE).unwrap_or_default())?;
    let fallback = manifest.site.fallback.as_deref().or(given.fallback.as_deref());
    // The command may write the folder and its pages.
    let is_built = manifest.build.command.is_some();
    let serve = |root: &str, because: Evidence| {
        if let Some(page) =
            fallback.filter(|page| !is_built && !files.has_file(format!("{root}/{page}").trim_start_matches('/')))
        {
            let folder = if root.is_empty() { "the source" } else { root };
            return Err(SourceError::Bad(format!(
                "pontoon.toml: [static] fallback is {page:?}, but there is no such file in {folder}"
            )));
        }
        Ok(Web { command: command(root, fallback), because, is_site: false, build: Vec::new() })
    };
    let root = manifest.site.root.as_deref().map(|root| (root, Evidence::Setting("[static] root")));
    if let Some((root, from)) = root.or_else(|| Some((given.root.as_deref()?, STATICFILE.into()))) {
        let root = normalized(root);
        if !is_built && !files.has_folder(root) {
            return Err(SourceError::Bad(format!(
                "{from} is {root:?}, but the source has no such folder, and no package.json with a script `build` that could create it"
            )));
        }
        return serve(root, from);
    }
    for (root, index) in [("", "index.html"), ("public", "public/index.html")] {
        if files.has_file(index) {
            return serve(root, index.into());
        }
    }
    Err(SourceError::Bad(
        "this is a static site, but there is nothing to serve: looked for index.html and public/index.html. Add one, \
         or set [static] root in pontoon.toml"
            .into(),
    ))
}

/// Reads lines such as `root: public` and `index_fallback: true`.
fn staticfile(text: &str) -> Result<StaticSection, SourceError> {
    let mut site = StaticSection::default();
    for (key, value) in text.lines().filter_map(|line| line.split_once(':')) {
        match (key.trim(), value.trim().trim_matches(['"', '\''])) {
            ("root", root) => site.root = Some(from_top(root).to_owned()),
            ("index_fallback", "true") | ("pushstate", "enabled") => site.fallback = Some("index.html".into()),
            _ => {}
        }
    }
    site.check().map_err(|why| SourceError::Bad(format!("{STATICFILE}: {why}")))?;
    Ok(site)
}

/// Serves the folder `root`, which is empty for the top one, and `fallback` for paths that it does not have.
pub(crate) fn command(root: &str, fallback: Option<&str>) -> String {
    let root = if root.is_empty() { "." } else { root };
    match fallback {
        // Served anyway, with the status that belongs to it.
        None | Some("404.html") => format!("/pontoon/serve-static {root}"),
        Some(page) => format!("/pontoon/serve-static {root} {page}"),
    }
}
