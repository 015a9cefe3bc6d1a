//! What a `.dockerignore` leaves out. It is written for a Dockerfile, and may name all that another build needs. But
//! people also rely on it to keep files private, so those stay out in any case.

use std::path::Path;

use ignore::gitignore::Gitignore;
use pontoon_api::manifest::Manifest;

use super::{leave_out, rules_of};
use crate::platforms::is_platform_file;

/// Hidden files and folders with credentials, besides `.env*`.
const PRIVATE_NAMES: &str =
    ".aws .docker .git-credentials .gnupg .htpasswd .kube .netrc .npmrc .pgpass .pypirc .ssh .terraform";
const PRIVATE_EXTENSIONS: &str =
    "bak db dump env jks key keystore log p12 p8 pem pfx ppk sqlite sqlite3 tfstate tfvars";
/// Source code has such names too, so they count only for settings, or where a rule names the file.
const PRIVATE_WORDS: &str =
    "secret secrets credentials password passwords private key keys token certs local backup backups dump";
const SETTINGS_EXTENSIONS: &str = "conf ini json properties toml txt yaml yml";
/// Folders at the top that frameworks serve as they are, or that have the data and output of a developer's machine.
const PRIVATE_FOLDERS: &str = "public static www wwwroot uploads media storage data tmp target node_modules venv";
/// Settings and data, which may hold secrets under any name. They count where a rule names the file.
const DATA_EXTENSIONS: &str = "conf csv gz ini json properties sql yaml yml zip";
/// How the names of such files begin that builds need.
const BUILD_FILES: [&str; 4] = ["package", "pnpm-", "tsconfig", "gradle"];

/// How much of a `.dockerignore` counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Everything,
    PrivateFiles,
}

impl Scope {
    /// For a source with this pontoon.toml and these names in its top folder. In doubt, everything counts.
    pub fn of(manifest: &str, top: &[String], has_file: &dyn Fn(&str) -> bool) -> Self {
        let Ok(manifest) = Manifest::parse(manifest) else { return Self::Everything };
        let has = |names: &str| top.iter().any(|name| is_among(&name.to_ascii_lowercase(), names));
        let language = manifest.build.runtime.map(|chosen| chosen.language());
        // Those of other platforms can name a Dockerfile.
        let has_other_settings = manifest.has_only_name() && top.iter().any(|name| is_platform_file(name));
        let may_build_dockerfile = match language {
            Some(language) => language == "dockerfile",
            None => manifest.build.dockerfile.is_some() || has("dockerfile containerfile") || has_other_settings,
        };
        let has_served_page = has("index.html") && !top.iter().any(|name| name.starts_with("vite.config."));
        let is_served = matches!(language, Some("static" | "php"))
            || manifest.site.root.is_some()
            || has_served_page
            || has("staticfile index.php composer.json")
            || has_file("public/index.php")
            || (has_file("public/index.html") && !has("package.json"));
        if may_build_dockerfile || is_served { Self::Everything } else { Self::PrivateFiles }
    }
}

#[derive(Debug, Clone)]
pub struct DockerRules {
    all: Gitignore,
    /// Without rules such as `*`, which say nothing about a particular file.
    specific: Gitignore,
    scope: Scope,
}

impl DockerRules {
    pub fn parse(text: &str, scope: Scope) -> Result<Self, ignore::Error> {
        let is_specific = |line: &&str| !line.trim().trim_start_matches("./").trim_matches(['*', '/']).is_empty();
        let specific = Vec::from_iter(text.trim_start_matches('\u{feff}').split(['\n', '\r']).filter(is_specific));
        Ok(Self { all: rules_of(text, true)?, specific: rules_of(&specific.join("\n"), true)?, scope })
    }

    pub fn leave_out(&self, path: &Path, is_folder: bool) -> bool {
        leave_out(&self.all, path, is_folder) && (self.scope == Scope::Everything || self.is_private(path, is_folder))
    }

    /// Whether a file that is packed would be left out for a Dockerfile.
    pub fn is_overruled(&self, file: &Path) -> bool {
        self.scope == Scope::PrivateFiles && leave_out(&self.all, file, false)
    }

    fn is_private(&self, path: &Path, is_folder: bool) -> bool {
        let names = Vec::from_iter(path.iter().map(|name| name.to_string_lossy().to_ascii_lowercase()));
        let (Some(top), Some(name)) = (names.first(), names.last()) else { return false };
        let extension = name.rsplit_once('.').map(|(_, extension)| extension);
        let has_extension = |list| !is_folder && extension.is_some_and(|extension| is_among(extension, list));
        let is_ssh_key = !is_folder && name.starts_with("id_") && extension.is_none();
        let has_credentials = names.iter().any(|name| name.starts_with(".env") || is_among(name, PRIVATE_NAMES));
        if has_credentials || is_ssh_key || has_extension(PRIVATE_EXTENSIONS) {
            return true;
        }
        let has_word = |name: &String| name.split(['.', '-', '_']).any(|word| is_among(word, PRIVATE_WORDS));
        let is_settings = has_extension(SETTINGS_EXTENSIONS) || (!is_folder && extension.is_none());
        if is_settings && names.iter().any(has_word) {
            return true;
        }
        // The rule `src` says nothing about `src/token.js`.
        let mut named = path.ancestors().zip(names.iter().rev());
        let is_named = |path| self.specific.matched(path, is_folder).is_ignore();
        let is_data = has_extension(DATA_EXTENSIONS) && !BUILD_FILES.iter().any(|start| name.starts_with(start));
        if is_data && is_named(path) {
            return true;
        }
        named.any(|(path, name)| is_named(path) && (name.starts_with('.') || has_word(name)))
            || (is_among(top, PRIVATE_FOLDERS) && leave_out(&self.specific, path, is_folder))
    }
}

fn is_among(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_counts_for_dockerfiles_and_for_sources_that_are_served() {
        for (manifest, files, expected) in [
            ("", "pom.xml", Scope::PrivateFiles),
            ("", "package.json index.html vite.config.ts", Scope::PrivateFiles),
            ("[build]\nruntime = 'go'", "go.mod Dockerfile", Scope::PrivateFiles),
            ("", "go.mod Containerfile", Scope::Everything),
            ("", "go.mod fly.toml", Scope::Everything),
            ("[build]\ndockerfile = 'src/Dockerfile.jvm'", "pom.xml", Scope::Everything),
            ("[static]\nroot = 'site'", "site", Scope::Everything),
            ("", "package.json index.html", Scope::Everything),
            ("", "public/index.html", Scope::Everything),
            ("", "index.php", Scope::Everything),
            ("[build", "pom.xml", Scope::Everything),
        ] {
            let top = Vec::from_iter(files.split(' ').map(str::to_owned));
            assert_eq!(Scope::of(manifest, &top, &|path| is_among(path, files)), expected, "{manifest} {files}");
        }
    }

    #[test]
    fn private_files_stay_out_without_a_dockerfile() {
        for (text, left_out, packed) in [
            ("*\n!target/*.jar", ".env a/.env.local .npmrc .ssh/config tls.KEY id_rsa", "pom.xml .mvn/jvm.config"),
            ("**", "app.db config/secrets.yml secrets/db", "src/keys/Token.java public/logo.png"),
            ("src\npublic/drafts\n.next", "public/drafts/a.html .next/a.js", "src/token.js public/a.html .env"),
            ("*.json\n*.sql", "firebase-admin.json shop.sql", "package.json tsconfig.json"),
            ("**/local_settings.py\n*.md", "shop/local_settings.py", "README.md"),
        ] {
            let rules = DockerRules::parse(text, Scope::PrivateFiles).unwrap();
            left_out.split(' ').for_each(|path| assert!(rules.leave_out(path.as_ref(), false), "{text}: {path}"));
            packed.split(' ').for_each(|path| assert!(!rules.leave_out(path.as_ref(), false), "{text}: {path}"));
        }
    }
}
