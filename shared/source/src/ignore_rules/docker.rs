//! What a `.dockerignore` leaves out. People rely on it to keep files private, so all its rules count. The exception is
//! a `*` that was written for an image of built files, and leaves no app to build: see [`crate::pack_scope`].

use std::path::Path;

use ignore::gitignore::Gitignore;

use super::{leave_out, rules_of};

/// Hidden files and folders with credentials, besides `.env*`.
const PRIVATE_NAMES: &str =
    ".aws .docker .git-credentials .gnupg .htpasswd .kube .netrc .npmrc .pgpass .pypirc .ssh .terraform";
const PRIVATE_EXTENSIONS: &str =
    "bak db dump env jks key keystore log p12 p8 pem pfx ppk sqlite sqlite3 tfstate tfvars";
/// Source code has such names too, so they count only for settings.
const PRIVATE_WORDS: &str =
    "secret secrets credentials password passwords private key keys token certs local backup backups dump";
const SETTINGS_EXTENSIONS: &str = "conf ini json properties toml txt yaml yml";

/// How much of a `.dockerignore` counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Everything,
    /// A rule such as `*` counts only for files that look private.
    PrivateFiles,
    Nothing,
}

#[derive(Debug, Clone)]
pub struct DockerRules {
    all: Gitignore,
    /// Without rules such as `*`, which say nothing about a particular file.
    specific: Gitignore,
    /// Those of `.pontoonignore`, whose `!NAME` brings a file back.
    own: Gitignore,
    scope: Scope,
}

impl DockerRules {
    pub fn parse(text: &str, own: Gitignore, scope: Scope) -> Result<Self, ignore::Error> {
        let is_specific = |line: &&str| !line.trim().trim_start_matches("./").trim_matches(['*', '/']).is_empty();
        let specific = Vec::from_iter(text.trim_start_matches('\u{feff}').split(['\n', '\r']).filter(is_specific));
        Ok(Self { all: rules_of(text, true)?, specific: rules_of(&specific.join("\n"), true)?, own, scope })
    }

    pub fn leave_out(&self, path: &Path, is_folder: bool) -> bool {
        leave_out(&self.all, path, is_folder)
            && !self.is_brought_back(path, is_folder)
            && match self.scope {
                Scope::Everything => true,
                Scope::PrivateFiles => leave_out(&self.specific, path, is_folder) || looks_private(path, is_folder),
                Scope::Nothing => false,
            }
    }

    /// Whether a file that is packed would be left out for a Dockerfile.
    pub fn is_overruled(&self, file: &Path) -> bool {
        self.scope == Scope::PrivateFiles && leave_out(&self.all, file, false) && !self.is_brought_back(file, false)
    }

    /// Any folder may hold such a file.
    fn is_brought_back(&self, path: &Path, is_folder: bool) -> bool {
        let rule = || self.own.matched_path_or_any_parents(path, is_folder);
        self.own.num_whitelists() > 0 && (is_folder || rule().is_whitelist())
    }
}

fn looks_private(path: &Path, is_folder: bool) -> bool {
    let names = Vec::from_iter(path.iter().map(|name| name.to_string_lossy().to_ascii_lowercase()));
    let Some(name) = names.last() else { return false };
    let extension = name.rsplit_once('.').map(|(_, extension)| extension);
    let has_extension = |list| !is_folder && extension.is_some_and(|extension| is_among(extension, list));
    let is_ssh_key = !is_folder && name.starts_with("id_") && extension.is_none();
    let has_credentials = names.iter().any(|name| name.starts_with(".env") || is_among(name, PRIVATE_NAMES));
    if has_credentials || is_ssh_key || has_extension(PRIVATE_EXTENSIONS) {
        return true;
    }
    let has_word = |name: &String| name.split(['.', '-', '_']).any(|word| is_among(word, PRIVATE_WORDS));
    let is_settings = has_extension(SETTINGS_EXTENSIONS) || (!is_folder && extension.is_none());
    is_settings && names.iter().any(has_word)
}

fn is_among(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_files_stay_out_without_a_dockerfile() {
        for (text, left_out, packed) in [
            ("*\n!target/*.jar", ".env a/.env.local .npmrc .ssh/config tls.KEY id_rsa", "pom.xml .mvn/jvm.config"),
            ("**", "app.db config/secrets.yml secrets/db", "src/keys/Token.java public/logo.png"),
            ("*\n**/odd.py\ndrafts", "shop/odd.py drafts/a.html", "shop/app.py"),
        ] {
            let rules = DockerRules::parse(text, Gitignore::empty(), Scope::PrivateFiles).unwrap();
            left_out.split(' ').for_each(|path| assert!(rules.leave_out(path.as_ref(), false), "{text}: {path}"));
            packed.split(' ').for_each(|path| assert!(!rules.leave_out(path.as_ref(), false), "{text}: {path}"));
        }
    }
}
