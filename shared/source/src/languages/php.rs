//! Detects which folder of a PHP app is served, and the extensions that it needs.

use std::collections::BTreeSet;

use pontoon_api::manifest::Manifest;
use serde_json::Value;

use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::languages::rules::{Rules, Web};
use crate::languages::versions::{self, Wanted};
use crate::path::normalized;

pub(crate) const RULES: Rules =
    Rules { language: "php", manifests: &["composer.json"], files: &["index.php", "public/index.php"], version, web };

/// Only the images of PHP have it.
pub(crate) const SERVER: &str = "/pontoon/serve-php";

/// The folders that frameworks serve, the top folder, and those of plain apps.
const ROOTS: [&str; 10] = ["public", "web", "html", "webroot", "www", "pub", ".", "public_html", "htdocs", "src"];

/// Extensions that Debian has in packages of their own, and the images do not.
const EXTENSIONS: [&str; 21] = [
    "amqp",
    "bz2",
    "dba",
    "ds",
    "enchant",
    "gearman",
    "gnupg",
    "imagick",
    "ldap",
    "mailparse",
    "maxminddb",
    "memcache",
    "memcached",
    "mongodb",
    "msgpack",
    "snmp",
    "ssh2",
    "tidy",
    "uuid",
    "yaml",
    "zmq",
];

fn version(files: &Inspection) -> Option<Wanted> {
    let composer: Value = serde_json::from_str(files.text("composer.json")?).ok()?;
    let at = |path, from| Some(Wanted::new(composer.pointer(path)?.as_str()?, from));
    versions::first_available(
        "php",
        [
            versions::from_asdf(files, "php"),
            at("/config/platform/php", "config.platform.php of composer.json"),
            at("/require/php", "require.php of composer.json"),
        ],
    )
}

/// The only script of the whole app, if that is in its top folder. `serve-php` makes it the first page.
pub(crate) fn only_script(files: &Inspection) -> Option<&str> {
    match files.paths().filter(|path| path.ends_with(".php")).count() {
        1 => files.find("*.php"),
        _ => None,
    }
}

fn web(files: &Inspection, _: &Manifest) -> Result<Web, SourceError> {
    let composer: Value = serde_json::from_str(files.text("composer.json").unwrap_or("{}"))
        .map_err(|error| SourceError::Bad(format!("composer.json is not valid: {error}")))?;
    let index = |root: &str| if root == "." { "index.php".to_owned() } else { format!("{root}/index.php") };
    let present = || ROOTS.into_iter().find(|root| files.has_file(&index(root))).map(|root| (root, index(root)));
    // Composer puts Drupal's index.php there during the build.
    let scaffold = || {
        let root = normalized(composer.pointer("/extra/drupal-scaffold/locations/web-root")?.as_str()?);
        let is_plain = root.chars().all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c));
        is_plain.then(|| (if root.is_empty() { "." } else { root }, "web-root of composer.json".to_owned()))
    };
    let alone = || Some((".", only_script(files)?.to_owned()));
    let (root, because) = present().or_else(scaffold).or_else(alone).ok_or_else(|| {
        SourceError::Bad(format!(
            "this is a PHP app, but its document root is unknown: looked for a Procfile, for [processes] in \
             pontoon.toml, and for index.php in the top folder and in {}. Add an index.php, or write for example `web = \
             \"/pontoon/serve-php FOLDER\"` below [processes] in pontoon.toml",
            Vec::from_iter(ROOTS.into_iter().filter(|root| *root != ".")).join(", ")
        ))
    })?;
    Ok(Web { command: format!("{SERVER} {root}"), because: because.into(), is_site: false, build: Vec::new() })
}

/// The Debian packages of the extensions that the app, or a package in its lock file, requires.
pub(crate) fn packages(files: &Inspection, version: &str) -> Vec<String> {
    let required: BTreeSet<&str> = ["composer.json", "composer.lock"]
        .into_iter()
        .filter_map(|file| files.text(file)?.split("\"packages-dev\"").next())
        // As text, since only the beginning of a long lock file is read.
        .flat_map(|text| text.split("\"require\"").skip(1))
        .flat_map(|block| block.split('}').next().unwrap_or_default().split('"'))
        .filter_map(|word| word.strip_prefix("ext-"))
        .collect();
    EXTENSIONS.iter().filter(|name| required.contains(*name)).map(|name| format!("php{version}-{name}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspect::Files;

    #[test]
    fn a_version_that_can_be_had_comes_first() {
        let cases: [(Files, &str); 5] = [
            (&[("composer.json", r#"{"require": {"php": "^8.2"}}"#)], "^8.2"),
            (
                &[("composer.json", r#"{"require": {"php": "^8.2"}, "config": {"platform": {"php": "8.2.10"}}}"#)],
                "8.2.10",
            ),
            (&[("composer.json", r#"{"require": {"php": "^8.2"}, "config": {"platform": {"php": "8.3.1"}}}"#)], "^8.2"),
            (&[("composer.json", r#"{"require": {"php": "^8.1"}}"#), (".tool-versions", "php 8.4.1")], "8.4.1"),
            (&[("composer.json", r#"{"require": {"php": "^7.4"}}"#), (".tool-versions", "php 7.4.33")], "7.4.33"),
        ];
        for (files, text) in cases {
            assert_eq!(version(&Inspection::from_files(files)).unwrap().text, text, "{files:?}");
        }
    }

    #[test]
    fn extensions_that_the_images_lack_are_installed() {
        let files = Inspection::from_files(&[
            (
                "composer.json",
                r#"{"require":{"php": "^8.4", "ext-pdo": "*", "ext-imagick": "*"}, "require-dev": {"ext-ds": "*"}}"#,
            ),
            (
                "composer.lock",
                r#"{"packages": [
                    {"name": "a/a", "require": {"ext-mongodb": "^1.21"}, "suggest": {"ext-ldap": "to log in"}},
                    {"name": "b/b", "require": {"php": ">=8"}}
                ], "packages-dev": [{"name": "c/c", "require": {"ext-tidy": "*"}}"#,
            ),
        ]);
        assert_eq!(packages(&files, "8.4"), ["php8.4-imagick", "php8.4-mongodb"]);
    }
}
