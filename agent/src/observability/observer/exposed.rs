//! Asks an app for the configuration files and dumps that it has. One is exposed if the answer has its content.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use futures_util::{StreamExt as _, stream};
use pontoon_model::Written;
use pontoon_proto::observed::Symptom;

use super::visitor::{Get, Visitor};
use crate::host::folder::Folder;
use crate::runtime::Insides;
use crate::runtime::written::{has_ending, is_database, is_one_of};

/// The variable in which an app lists the private files that it serves on purpose.
pub(super) const DOWNLOADS: &str = "SERVE_DOWNLOADS";
const DUMP_ENDINGS: &str = "bak dump pgdump sql";
/// SQL files with these names have no rows of users.
const SCHEMA_NAMES: &str = "init migrate migration schema";
const WRAPPER_ENDINGS: &str = "backup bz2 gz old orig save tar tgz xz zip zst";
const SECRET_ENDINGS: &str = "env jks key keystore p12 pfx ppk";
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
const MOST_REQUESTS: usize = 36;
const REQUESTS_AT_ONCE: usize = 12;
/// Of the files with one folder and ending, which an app usually treats alike. Many such files must not hide others.
const MOST_ALIKE: usize = 3;
/// How much of a file is compared.
const COMPARED: usize = 1_024;
/// SQLite's header has a counter after this, which changes with every write.
const COMPARED_OF_DATABASE: usize = 16;

/// `downloads` is the value of [`DOWNLOADS`].
pub(super) async fn probe(visitor: &Visitor<'_>, insides: &Insides, downloads: &str) -> Vec<Symptom> {
    let Some(process) = insides.process.clone() else { return Vec::new() };
    let downloads = downloads.to_owned();
    let search = move || {
        let folders = [loose_files(&process), Folder::open(process.join("cwd"))];
        Vec::from_iter(folders.iter().flatten().flat_map(|folder| candidates(folder, &downloads)).take(MOST_REQUESTS))
    };
    let candidates = pontoon_kit::spawn_blocking(search).await.unwrap_or_default();
    let checks = Vec::from_iter(candidates.iter().map(|(path, start)| check(visitor, path, start)));
    let found: Vec<_> = stream::iter(checks).buffered(REQUESTS_AT_ONCE).collect().await;
    found.into_iter().flatten().collect()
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

/// The paths at which private files may be served, each with the start of its file. Databases come first, and
/// settings last.
fn candidates(source: &Folder, downloads: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let is_root = source.has("proc");
    let is_skipped = |name: &std::ffi::OsStr| is_one_of(name, SKIPPED) || (is_root && is_one_of(name, SYSTEM));
    let enters = |path: &Path| path.iter().count() < MOST_DEPTH && !path.iter().any(is_skipped);
    let mut files = source.files("".as_ref(), MOST_ENTRIES, &enters);
    files.retain(|file| file.metadata.len() > 0 && is_private(&file.path));
    files.sort_by_key(|file| (!is_database(&file.path), !is_secret(&file.path), file.path.iter().count()));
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
    let is_download =
        |served: &Path| downloads.split_whitespace().any(|one| Path::new("/").join(served).starts_with(one));
    let mut alike = BTreeMap::<_, usize>::new();
    let paths = paths.filter(|(_, served)| !is_download(served)).filter(|(_, served)| {
        let count = alike.entry((served.parent(), served.extension())).or_default();
        *count += 1;
        // The top folder also has the files that an app serves by name.
        *count <= MOST_ALIKE || served.iter().count() == 1
    });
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

/// Without the endings of archives and of copies, as in `a.sql.1.gz` or `a.key~`.
fn unpacked(path: &Path) -> PathBuf {
    let mut path = PathBuf::from(path.to_string_lossy().trim_end_matches('~'));
    let is_number = |ending: &std::ffi::OsStr| ending.to_str().is_some_and(|ending| ending.parse::<u64>().is_ok());
    while has_ending(&path, WRAPPER_ENDINGS) || path.extension().is_some_and(is_number) {
        path.set_extension("");
    }
    path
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
    fn neither_downloads_nor_many_files_of_one_kind_hide_a_key() {
        let many = String::from_iter((0..50).map(|number| format!("files/{number}/a.sql seeds/{number}.sql ")));
        let source = folder_with(&format!("{many} z/y/z.key"));
        let found = candidates(&Folder::open(source.path()).unwrap(), "/files/");
        assert_eq!((found.len(), found[MOST_ALIKE].0.as_path()), (MOST_ALIKE + 1, Path::new("z/y/z.key")));
    }

    #[test]
    fn neither_the_system_nor_the_schema_of_an_installer_is_private() {
        for (files, expected) in [
            ("usr/a.db", 1),
            ("usr/a.db proc/1", 0),
            ("install/schema.sql", 0),
            ("install/.env", 1),
            ("migrate.sql", 0),
            ("a.sql.1.gz a.key~ a.sql.orig a.tar.gz", 3),
        ] {
            assert_eq!(candidates(&Folder::open(folder_with(files).path()).unwrap(), "").len(), expected, "{files}");
        }
    }
}
