//! Asks an app for the configuration files and dumps that it has. One is exposed if the answer has its content.

use std::io::Read;
use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use pontoon_model::Written;
use pontoon_proto::observed::Symptom;

use super::visitor::{Get, Visitor};
use crate::host::folder::Folder;
use crate::runtime::Insides;
use crate::runtime::written::{has_ending, is_database, is_one_of};

/// The variable in which an app lists the private files that it serves on purpose.
pub(super) const DOWNLOADS: &str = "SERVE_DOWNLOADS";
const DUMP_ENDINGS: &str = "bak dump sql";
/// SQL files with these names have no rows of users.
const SCHEMA_NAMES: &str = "init migrate migration schema";
const SECRET_ENDINGS: &str = "env key p12 pfx";
const SECRET_NAMES: &str = ".env .env.local .env.production .htpasswd .npmrc credentials.json id_rsa secrets.json";
/// Files with these endings are settings if they have one of these names. Pages often load JSON on purpose.
const SETTINGS_ENDINGS: &str = "cfg conf inc ini properties py toml yaml yml";
const SETTINGS_NAMES: &str = "application config credentials database db docker-compose parameters secrets settings";
const SKIPPED: &str = ".git .next .venv __pycache__ migrations node_modules site-packages test tests vendor";
/// Also skipped for an app whose folder is the root.
const SYSTEM: &str = "proc sys usr";
/// What is in these is often served without the folder's name.
const PUBLIC: &str = "build dist htdocs html public public_html static web www wwwroot";
const MOST_ENTRIES: usize = 3_000;
const MOST_DEPTH: usize = 4;
const MOST_REQUESTS: usize = 12;
/// How much of a file is compared.
const COMPARED: usize = 1_024;
/// SQLite's header has a counter after this, which changes with every write.
const COMPARED_OF_DATABASE: usize = 16;

/// `downloads` is the value of [`DOWNLOADS`].
pub(super) async fn probe(visitor: &Visitor<'_>, insides: &Insides, downloads: &str) -> Vec<Symptom> {
    let Some(process) = insides.process.clone() else { return Vec::new() };
    let search = move || {
        let folders = [loose_files(&process), Folder::open(process.join("cwd"))];
        Vec::from_iter(folders.iter().flatten().flat_map(candidates).take(MOST_REQUESTS))
    };
    let mut candidates = pontoon_kit::spawn_blocking(search).await.unwrap_or_default();
    candidates.retain(|(path, _)| !downloads.split_whitespace().any(|one| Path::new("/").join(path).starts_with(one)));
    let checks = Vec::from_iter(candidates.iter().map(|(path, start)| check(visitor, path, start)));
    join_all(checks).await.into_iter().flatten().collect()
}

/// The adopted files of the app's folder, which has only links to them.
fn loose_files(process: &Path) -> std::io::Result<Folder> {
    Folder::open(process.join("root"))?.below(Written::LOOSE_FILES)?.below(process.join("cwd").read_link()?)
}

async fn check(visitor: &Visitor<'_>, path: &Path, start: &[u8]) -> Option<Symptom> {
    let mut url = visitor.home()?;
    url.set_path(path.to_str()?);
    let response = visitor.get(Get { url: &url, accept: "*/*", cookies: "", kept: compared(path) }).await?;
    (response.status() == 200 && response.body() == start).then(|| Symptom::FileExposed { path: url.path().into() })
}

fn compared(path: &Path) -> usize {
    if is_database(path) { COMPARED_OF_DATABASE } else { COMPARED }
}

/// The paths at which private files may be served, each with the start of its file. Databases come first.
fn candidates(source: &Folder) -> Vec<(PathBuf, Vec<u8>)> {
    let is_root = source.has("proc");
    let is_skipped = |name: &std::ffi::OsStr| is_one_of(name, SKIPPED) || (is_root && is_one_of(name, SYSTEM));
    let enters = |path: &Path| path.iter().count() < MOST_DEPTH && !path.iter().any(is_skipped);
    let mut files = source.files("".as_ref(), MOST_ENTRIES, &enters);
    files.retain(|file| file.metadata.len() > 0 && is_private(&file.path));
    files.sort_by_key(|file| (!is_database(&file.path), file.path.iter().count()));
    let paths = files.iter().flat_map(|file| {
        let is_public = |folder: &&Path| folder.file_name().is_some_and(|name| is_one_of(name, PUBLIC));
        let roots = file.path.ancestors().find(is_public).into_iter().chain([Path::new("")]);
        roots.flat_map(|root| file.path.strip_prefix(root)).map(|served| (&file.path, served))
    });
    let with_start = |(path, served): (&PathBuf, &Path)| {
        let mut start = Vec::new();
        source.file(path).ok()?.take(compared(path) as u64).read_to_end(&mut start).ok()?;
        Some((served.to_owned(), start))
    };
    paths.filter_map(with_start).take(MOST_REQUESTS).collect()
}

fn is_private(path: &Path) -> bool {
    let path = &unpacked(path);
    let is_settings =
        has_ending(path, SETTINGS_ENDINGS) && path.file_stem().is_some_and(|stem| is_one_of(stem, SETTINGS_NAMES));
    is_settings || is_secret(path)
}

/// Whether it is a key, a dump or a database. Some settings are meant to be public.
pub(super) fn is_secret(path: &Path) -> bool {
    let path = &unpacked(path);
    let is_key = has_ending(path, SECRET_ENDINGS) || path.file_name().is_some_and(|name| is_one_of(name, SECRET_NAMES));
    let is_named_schema = path.file_stem().is_some_and(|stem| is_one_of(stem, SCHEMA_NAMES));
    let is_schema = has_ending(path, "sql") && (is_named_schema || path.iter().any(|name| name == "install"));
    let is_dump = has_ending(path, DUMP_ENDINGS) && !is_schema;
    is_key || is_dump || (is_database(path) && !path.ends_with("Thumbs.db"))
}

fn unpacked(path: &Path) -> PathBuf {
    if has_ending(path, "gz zip") { path.with_extension("") } else { path.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::super::page::tests::serve;
    use super::*;
    use crate::runtime::written::tests::folder_with;

    #[tokio::test]
    async fn a_file_is_exposed_only_if_its_content_is_served() {
        let process = folder_with("cwd/.env=key cwd/public/old/shop.sql.gz=rows cwd/.env.example=page cwd/a.css=page");
        let (address, _) = serve(&[("GET /old/shop.sql.gz", "200 X||rows"), ("", "200 X||page")]).await;
        let insides = Insides { process: Some(process.path().into()), ..Insides::default() };
        let found = probe(&Visitor::new(address, "shop"), &insides, "/old/shop.sql").await;
        assert_eq!(found, [Symptom::FileExposed { path: "/old/shop.sql.gz".into() }]);
        assert_eq!(probe(&Visitor::new(address, "shop"), &insides, "/a.db /old/").await, []);
    }

    #[tokio::test]
    async fn a_file_is_still_exposed_once_it_is_adopted() {
        let process = folder_with("root/.pontoon/files/app/a.db=rows");
        std::os::unix::fs::symlink("/app", process.path().join("cwd")).unwrap();
        let (address, _) = serve(&[("GET /a.db", "200 X||rows"), ("", "200 X||page")]).await;
        let insides = Insides { process: Some(process.path().into()), ..Insides::default() };
        let found = probe(&Visitor::new(address, "shop"), &insides, "").await;
        assert_eq!(found, [Symptom::FileExposed { path: "/a.db".into() }]);
    }

    #[tokio::test]
    async fn a_database_is_exposed_although_it_changes_during_the_request() {
        let process = folder_with("cwd/a.db=SQLite_format_3_counter_1");
        let (address, _) = serve(&[("GET /a.db", "200 X||SQLite_format_3_counter_2"), ("", "200 X||page")]).await;
        let insides = Insides { process: Some(process.path().into()), ..Insides::default() };
        let found = probe(&Visitor::new(address, "shop"), &insides, "").await;
        assert_eq!(found, [Symptom::FileExposed { path: "/a.db".into() }]);
    }

    #[test]
    fn neither_the_system_nor_the_schema_of_an_installer_is_private() {
        for (files, expected) in [
            ("usr/a.db", 1),
            ("usr/a.db proc/1", 0),
            ("install/schema.sql", 0),
            ("install/.env", 1),
            ("migrate.sql", 0),
        ] {
            assert_eq!(candidates(&Folder::open(folder_with(files).path()).unwrap()).len(), expected, "{files}");
        }
    }
}
