//! The folders in which a source says that its app keeps files. A new app gets a volume for each.
//!
//! A volume keeps the files of its first release for good. So a folder with code or built files must never be one, and
//! what is in doubt is left to adoption (decision 0072).

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use pontoon_api::manifest::Manifest;
use pontoon_kit::dockerfile::Dockerfile;
use pontoon_model::{Runtime, VolumeSettings};

use crate::database::dependencies;
use crate::history::History;
use crate::inspect::Inspection;
use crate::languages::{own_image, ruby};
use crate::mounts::{Mounts, Origin, Service};
use crate::path::normalized;
use crate::xml;

/// Where the runtimes have the source.
const APP: &str = "/app";
/// Where the official images of PHP have it.
const PHP_FOLDER: &str = "/var/www/html";
/// People mount these to share or to cache what a build makes, or to read logs.
const NO_DATA: &str = ".cache .m2 .next .nuxt .output .venv assets build bundle cache dist log logs node_modules \
                       public static staticfiles target tmp vendor venv";
/// The endings of files that a folder for data may have in the source: notes, and a database to begin with.
const PLACEHOLDERS: [&str; 4] = ["db", "md", "sqlite", "sqlite3"];

/// By their paths in a servo, each with what names it.
pub(crate) type DataFolders = BTreeMap<String, String>;

/// Without the `VOLUME`s of an image, which its build reports.
pub(crate) fn of(files: &Inspection, manifest: &Manifest, history: &History, language: &str) -> DataFolders {
    let dockerfile = files.text(own_image::path_of(files, manifest)).and_then(|text| Dockerfile::parse(text).ok());
    let app = App { files, manifest, history, dockerfile, is_image: language == "dockerfile" };
    let is_service = manifest.service.is_some() || files.has_file(Runtime::COMPOSE_DOCKERFILE);
    // The source may stop naming one, or get files there. Its data must not vanish by that.
    let kept = history.kept_folders.iter().filter(|_| !is_service);
    let mut all = DataFolders::from_iter(kept.map(|path| (path.clone(), "the live release".to_owned())));
    all.extend(ruby::sqlite_folder(files).and_then(|storage| Some((app.path_of(storage)?, "Rails".to_owned()))));
    if history.live_has_web.is_some() || is_service || ["static", "image"].contains(&language) {
        return all;
    }
    let mut taken = Vec::from_iter(manifest.volumes.all.values().map(|volume| volume.path.clone()));
    if app.is_image {
        taken.extend(own_image::volumes(files, manifest));
    }
    for (path, because) in [app.of_compose_file(), app.of_dockerfile(), app.of_framework()].concat() {
        let overlaps = |other: &String| Path::new(&path).starts_with(other) || Path::new(other).starts_with(&path);
        let is_free = !all.keys().chain(&taken).any(overlaps);
        if is_free && app.may_hold_data(&path) {
            all.insert(path, because);
        }
    }
    all
}

struct App<'a> {
    files: &'a Inspection,
    manifest: &'a Manifest,
    history: &'a History,
    dockerfile: Option<Dockerfile>,
    /// Whether that is built.
    is_image: bool,
}

impl App<'_> {
    /// The path in a servo of a folder of the source.
    fn path_of(&self, folder: &str) -> Option<String> {
        let top = if self.is_image { own_image::working_folder(self.files, self.manifest)? } else { APP.to_owned() };
        Some(format!("{top}/{folder}"))
    }

    /// The folder of the source that the app's own image has at `path`. Empty for the top one.
    fn folder_at<'p>(&self, path: &'p str) -> Option<&'p str> {
        let copies = self.dockerfile.iter().flat_map(|file| [file.all("COPY"), file.all("ADD")].concat());
        let of_whole = copies.filter_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
            [from, to] if normalized(from).is_empty() && to.starts_with('/') => Some(to),
            _ => None,
        });
        let tops = of_whole.chain(self.dockerfile.as_ref().and_then(Dockerfile::working_folder));
        let mut tops = tops.filter(|top| *top != "/").chain([APP, PHP_FOLDER]);
        tops.find_map(|top| Path::new(path).strip_prefix(top).ok()?.to_str())
    }

    /// The path in a servo for one in the app's own image.
    fn moved(&self, path: &str) -> Option<String> {
        if self.is_image {
            return Some(path.to_owned());
        }
        // Those belong to the programs of that image.
        let is_of_system = ["/root", "/usr", "/var/lib"].iter().any(|system| Path::new(path).starts_with(system));
        match self.folder_at(path) {
            Some(folder) => Some(format!("{APP}/{folder}")),
            None => (!is_of_system).then(|| path.to_owned()),
        }
    }

    fn may_hold_data(&self, path: &str) -> bool {
        let name = path.rsplit('/').next().unwrap_or_default();
        let may_be_file = name.trim_start_matches('.').contains('.') || name == ".env";
        let is_for_else = NO_DATA.split_whitespace().any(|other| other == name) || path.starts_with("/etc/");
        let volume = VolumeSettings { path: path.to_owned(), size: None };
        let is_valid = volume.check(&VolumeSettings::name_for(path)).is_ok() && !VolumeSettings::is_temporary(path);
        let in_source = if self.is_image { self.folder_at(path) } else { path.strip_prefix("/app/") };
        is_valid && !may_be_file && !is_for_else && !in_source.is_some_and(|folder| self.has_content(folder))
    }

    /// Whether it is a file of the source, or has files that a later deploy may change.
    fn has_content(&self, folder: &str) -> bool {
        let is_placeholder = |path: &str| {
            let name = path.rsplit('/').next().unwrap_or(path);
            let is_known = ["README", "index.html", "web.config"].contains(&name) || name.starts_with('.');
            is_known || name.rsplit_once('.').is_some_and(|(_, ending)| PLACEHOLDERS.contains(&ending))
        };
        let mut inside = self.files.paths().filter(|path| Path::new(path).starts_with(folder));
        folder.is_empty() || inside.any(|path| self.files.has_file(path) && (path == folder || !is_placeholder(path)))
    }

    fn of_compose_file(&self) -> Vec<(String, String)> {
        let Some(Mounts { file, services }) = Mounts::of(self.files) else { return Vec::new() };
        let (names, own_dockerfile) = (self.names(), own_image::path_of(self.files, self.manifest));
        let is_app = |service: &&Service| match &service.origin {
            Origin::Built(dockerfile) => dockerfile.eq_ignore_ascii_case(own_dockerfile),
            Origin::Image(name) => names.contains(name),
        };
        // One that mounts the whole source is for development.
        let is_for_users = |service: &&Service| service.mounts.iter().all(|one| one.folder.as_deref() != Some(""));
        let mounts = services.iter().filter(is_app).filter(is_for_users).flat_map(|service| &service.mounts);
        let empty = mounts.filter(|mount| !mount.folder.as_deref().is_some_and(|folder| self.has_content(folder)));
        empty.filter_map(|mount| Some((self.moved(&mount.target)?, file.clone()))).collect()
    }

    /// What the app and its package are called, as an image of it would be.
    fn names(&self) -> BTreeSet<String> {
        let text = |file| self.files.text(file).unwrap_or_default();
        let in_json = |file| Some(serde_json::from_str::<serde_json::Value>(text(file)).ok()?["name"].as_str()?.into());
        let in_toml = |file, table: &str| {
            Some(text(file).parse::<toml::Table>().ok()?.get(table)?.get("name")?.as_str()?.to_owned())
        };
        let of_parent = xml::values_in(text("pom.xml"), "parent", "artifactId");
        let all = [
            self.manifest.name.as_ref().or(self.history.app.as_ref()).map(ToString::to_string),
            in_json("package.json"),
            in_json("composer.json"),
            in_toml("pyproject.toml", "project"),
            in_toml("Cargo.toml", "package"),
            text("go.mod").lines().find_map(|line| line.strip_prefix("module ")).map(str::to_owned),
            xml::values(text("pom.xml"), "artifactId").into_iter().find(|name| !of_parent.contains(name)),
        ];
        all.iter().flatten().filter_map(|name| name.trim().rsplit('/').next()).map(str::to_lowercase).collect()
    }

    /// For an app that is built without it.
    fn of_dockerfile(&self) -> Vec<(String, String)> {
        let declared = self.dockerfile.iter().filter(|_| !self.is_image).flat_map(Dockerfile::volumes);
        let paths = declared.filter(|path| !path.contains('$')).map(|path| path.trim_end_matches('/'));
        let file = own_image::path_of(self.files, self.manifest);
        paths.filter_map(|path| Some((self.moved(path)?, file.to_owned()))).collect()
    }

    /// Where a framework puts uploads, if the app takes some, and has no package that stores them elsewhere.
    fn of_framework(&self) -> Vec<(String, String)> {
        let (files, packages) = (self.files, dependencies::of(self.files));
        let has = |wanted: &[&str]| packages.iter().any(|name| wanted.iter().any(|start| name.starts_with(start)));
        let has_blobs = files.names_in("db/migrate").any(|name| name.contains("_create_active_storage_tables."));
        let has_bucket = has(&["aws-sdk-s3", "google-cloud-storage", "azure-", "league/flysystem-"]);
        let has_provider = has(&["@strapi/provider-upload-", "strapi-provider-upload-"]);
        let all = [
            ("Active Storage", "storage", has_blobs && !has_bucket),
            ("Laravel's media library", "storage/app", has(&["spatie/laravel-medialibrary"]) && !has_bucket),
            ("Strapi", "public/uploads", packages.contains("@strapi/strapi") && !has_provider),
            ("WordPress", "wp-content/uploads", files.has_file("wp-includes/version.php")),
        ];
        let used = all.into_iter().filter(|(.., is_used)| *is_used);
        used.filter_map(|(name, folder, _)| Some((self.path_of(folder)?, name.to_owned()))).collect()
    }
}

#[cfg(test)]
mod tests;
