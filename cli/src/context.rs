//! The controllers' addresses and the token: from environment variables, else from the context file, which has a
//! context for each cluster.

use std::collections::BTreeMap;
use std::env;
use std::io;
use std::path::{Path, PathBuf};

use pontoon_kit::file;
use serde::{Deserialize, Serialize};

use crate::small_file::{self, MOST_PEM};

/// The controllers' REST URLs, separated by commas.
pub const URL_VARIABLE: &str = "PONTOON_URL";
/// The API token.
pub const TOKEN_VARIABLE: &str = "PONTOON_TOKEN";
/// A PEM file with the certificate of the controllers' authority, for https.
pub const CA_VARIABLE: &str = "PONTOON_CA";

/// The client-only binary has no `pontoon dev`.
const DEV_HINT: &str = if cfg!(feature = "server") { " or `pontoon dev`" } else { "" };

/// Name for the single context of a file in the old format.
const OLD_NAME: &str = "default";
/// Longest name of a context, so that it fits a column of a table.
const MAX_NAME: usize = 60;

/// Addresses and token of a cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Context {
    /// REST URLs of the controllers, as given at the login; tried in turn.
    pub url: Vec<String>,
    /// The API token.
    pub token: String,
    /// Certificate of the controllers' authority (PEM), for https.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The controllers' current URLs, as the cluster reported them, with the one that answered last first. Tried before
    /// `url`, so that the cluster is found even when all controllers of the time of the login are gone.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<String>,
}

impl std::fmt::Debug for Context {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Context {{ url: {:?}, token: [hidden] }}", self.url)
    }
}

/// The content of the context file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Contexts {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    current: Option<String>,
    #[serde(default)]
    contexts: BTreeMap<String, Context>,
}

/// Why there is no usable context.
#[derive(Debug, thiserror::Error)]
pub enum ContextError {
    /// There is neither a context nor an environment variable.
    #[error(
        "no cluster is configured: create one with `pontoon machine add root@SERVER --site NAME`{DEV_HINT}, log in \
         with `pontoon login URL`, or set {URL_VARIABLE} and {TOKEN_VARIABLE} (there is no context in {})",
        path.display()
    )]
    Missing {
        /// Path of the context file.
        path: PathBuf,
    },
    #[error(
        "no context is selected: select one of {known} with `pontoon context use NAME`, or name one with --context"
    )]
    NoneSelected { known: String },
    #[error("there is no context {name:?}; saved contexts: {known}")]
    Unknown { name: String, known: String },
    #[error("{name:?} is not a valid context name: use 1 to {MAX_NAME} of a-z, A-Z, 0-9, -, _ and .")]
    Name { name: String },
    #[error("--context {name} and {URL_VARIABLE} both select a cluster: use only one of them")]
    Both { name: String },
    /// A token without a URL, and no context that has one.
    #[error(
        "{TOKEN_VARIABLE} is set, but no cluster URL is configured: set {URL_VARIABLE} too, or `unset {TOKEN_VARIABLE}` and log \
         in with `pontoon login URL`"
    )]
    NoUrl,
    #[error("{URL_VARIABLE} is set, but there is no token: set {TOKEN_VARIABLE} too")]
    NoToken,
    /// The file cannot be read or written.
    #[error("cannot use the file {}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error(
        "the context file {} is not valid: correct it, or move it away and log in to each cluster again with `pontoon login URL`",
        path.display()
    )]
    Parse { path: PathBuf, source: Box<toml::de::Error> },
    #[error("neither XDG_CONFIG_HOME nor {HOME} is set, so there is no folder for the context file")]
    NoHome,
}

/// The values of the environment variables.
#[derive(Debug, Default)]
struct Variables {
    urls: Option<String>,
    token: Option<String>,
    ca: Option<String>,
}

/// A context as it was read from the context file, to update it there. An update is skipped if the context has changed
/// since.
#[derive(Debug, Clone)]
pub struct StoredContext {
    path: PathBuf,
    name: String,
    url: Vec<String>,
    ca: Option<String>,
    known: Vec<String>,
}

impl StoredContext {
    /// Saves the controllers' current URLs, unless the context now belongs to another cluster.
    pub fn save_known(&self, known: &[String]) -> Result<(), ContextError> {
        if self.known == known {
            return Ok(());
        }
        self.change(|context| context.url == self.url, |context| context.known = known.to_vec())
    }

    /// Saves the certificate of a new authority, unless somebody has changed it meanwhile.
    pub fn save_ca(&self, ca: &str) -> Result<(), ContextError> {
        self.change(|context| context.ca == self.ca, |context| context.ca = Some(ca.to_owned()))
    }

    /// Changes the context in its file, if it still exists and `is_same`.
    fn change(
        &self,
        is_same: impl FnOnce(&Context) -> bool,
        change: impl FnOnce(&mut Context),
    ) -> Result<(), ContextError> {
        let mut contexts = Contexts::load(&self.path)?;
        match contexts.contexts.get_mut(&self.name).filter(|context| is_same(context)) {
            Some(context) => {
                change(context);
                contexts.save(&self.path)
            }
            None => Ok(()),
        }
    }
}

/// The selected context.
#[derive(Debug)]
pub struct Chosen {
    pub context: Context,
    /// Set if it came from the context file.
    pub stored: Option<StoredContext>,
}

/// The names of the variables that are set and take precedence over a context.
pub(crate) fn variables_set() -> Vec<&'static str> {
    [URL_VARIABLE, TOKEN_VARIABLE, CA_VARIABLE].into_iter().filter(|name| variable(name).is_some()).collect()
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.trim().is_empty())
}

impl Context {
    /// Whether both have the same addresses, token and authority.
    fn is_same_as(&self, other: &Self) -> bool {
        (&self.url, &self.token, &self.ca) == (&other.url, &other.token, &other.ca)
    }

    /// From the environment variables if set, else from the context file: the context `name`, or the current one.
    pub fn choose(name: Option<&str>) -> Result<Chosen, ContextError> {
        let variables =
            Variables { urls: variable(URL_VARIABLE), token: variable(TOKEN_VARIABLE), ca: variable(CA_VARIABLE) };
        Self::choose_from(variables, name, Contexts::default_path)
    }

    fn choose_from(
        variables: Variables,
        name: Option<&str>,
        path: impl Fn() -> Result<PathBuf, ContextError>,
    ) -> Result<Chosen, ContextError> {
        match (variables.urls, variables.token, name) {
            (Some(_), _, Some(name)) => Err(ContextError::Both { name: name.to_owned() }),
            (Some(urls), Some(token), None) => {
                let ca = variables.ca.map(|path| read_ca(Path::new(&path))).transpose()?;
                let context = Self { url: split_urls(&urls), token: token.trim().to_owned(), ca, known: Vec::new() };
                Ok(Chosen { context, stored: None })
            }
            // Never send the token of a context to an address from the environment: it would leak to another server.
            (Some(_), None, None) => Err(ContextError::NoToken),
            (None, token, name) => {
                let path = path()?;
                let contexts = Contexts::load(&path)?;
                let (name, mut context) = match contexts.get(name, &path) {
                    Err(ContextError::Missing { .. }) if token.is_some() => return Err(ContextError::NoUrl),
                    found => found.map(|(name, context)| (name.to_owned(), context.clone()))?,
                };
                let Context { url, ca, known, .. } = context.clone();
                let stored = StoredContext { path, name, url, ca, known };
                if let Some(token) = token {
                    context.token = token.trim().to_owned();
                }
                Ok(Chosen { context, stored: Some(stored) })
            }
        }
    }
}

impl Contexts {
    /// `$XDG_CONFIG_HOME/pontoon/config.toml`, usually `~/.config/pontoon/config.toml`.
    pub fn default_path() -> Result<PathBuf, ContextError> {
        home("XDG_CONFIG_HOME", ".config").map(|base| base.join("pontoon/config.toml"))
    }

    /// Reads the file at `path`; empty if there is none. A file in the old format has a single context.
    pub fn load(path: &Path) -> Result<Self, ContextError> {
        let wrap = |source| ContextError::File { path: path.to_owned(), source };
        let Some(bytes) = file::read_if_there(path).map_err(wrap)? else { return Ok(Self::default()) };
        let parse = |source| ContextError::Parse { path: path.to_owned(), source: Box::new(source) };
        let text = String::from_utf8_lossy(&bytes);
        let table: toml::Table = toml::from_str(&text).map_err(parse)?;
        if !table.contains_key("url") {
            return toml::from_str(&text).map_err(parse);
        }
        let mut contexts = Self::default();
        contexts.put(OLD_NAME, toml::from_str(&text).map_err(parse)?);
        Ok(contexts)
    }

    /// Writes the file at `path`, readable by its owner only.
    pub fn save(&self, path: &Path) -> Result<(), ContextError> {
        let wrap = |source| ContextError::File { path: path.to_owned(), source };
        if let Some(folder) = path.parent() {
            file::make_private_folder(folder).map_err(wrap)?;
        }
        let text = toml::to_string(self).map_err(|error| wrap(io::Error::other(error)))?;
        file::replace(path, text.as_bytes(), 0o600).map_err(wrap)
    }

    /// The context `name`, else the current one.
    fn get(&self, name: Option<&str>, path: &Path) -> Result<(&str, &Context), ContextError> {
        match name.or(self.current.as_deref()) {
            Some(name) => self
                .contexts
                .get_key_value(name)
                .map(|(name, context)| (name.as_str(), context))
                .ok_or_else(|| self.unknown(name)),
            None if self.contexts.is_empty() => Err(ContextError::Missing { path: path.to_owned() }),
            None => Err(ContextError::NoneSelected { known: self.names() }),
        }
    }

    /// All contexts, in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Context)> {
        self.contexts.iter().map(|(name, context)| (name.as_str(), context))
    }

    pub fn find(&self, name: &str) -> Option<&Context> {
        self.contexts.get(name)
    }

    /// Name of the current context, which is used if none is named.
    pub fn current(&self) -> Option<&str> {
        self.current.as_deref()
    }

    /// Adds or replaces a context and makes it the current one.
    pub fn put(&mut self, name: &str, context: Context) {
        self.contexts.insert(name.to_owned(), context);
        self.current = Some(name.to_owned());
    }

    /// Makes a context the current one.
    pub fn choose(&mut self, name: &str) -> Result<(), ContextError> {
        if !self.contexts.contains_key(name) {
            return Err(self.unknown(name));
        }
        self.current = Some(name.to_owned());
        Ok(())
    }

    /// Removes a context; if it was the current one, there is none afterwards.
    pub fn remove(&mut self, name: &str) -> Result<Context, ContextError> {
        let removed = self.contexts.remove(name).ok_or_else(|| self.unknown(name))?;
        self.current = self.current.take().filter(|current| current != name);
        Ok(removed)
    }

    /// Like [`Self::put`], but loses no token: an equal context is reused under its name, and another context called
    /// `name` is renamed. Returns that new name.
    pub fn put_and_rename_old(&mut self, name: &str, context: Context) -> Option<String> {
        if let Some(known) =
            self.contexts.iter().find(|(_, known)| known.is_same_as(&context)).map(|(known, _)| known.clone())
        {
            self.current = Some(known);
            return None;
        }
        let renamed = self.contexts.remove(name).map(|old| {
            let names = (1..).map(|n| if n == 1 { format!("{name}-before") } else { format!("{name}-before-{n}") });
            let mut names = names.filter(|free| !self.contexts.contains_key(free));
            let renamed = names.next().expect("some number is free");
            self.contexts.insert(renamed.clone(), old);
            renamed
        });
        self.put(name, context);
        renamed
    }

    fn names(&self) -> String {
        if self.contexts.is_empty() {
            "none".to_owned()
        } else {
            self.contexts.keys().cloned().collect::<Vec<_>>().join(", ")
        }
    }

    fn unknown(&self, name: &str) -> ContextError {
        ContextError::Unknown { name: name.to_owned(), known: self.names() }
    }
}

/// Checks the name of a new context.
pub fn check_name(name: &str) -> Result<(), ContextError> {
    let fits = |c: u8| c.is_ascii_alphanumeric() || b"-_.".contains(&c);
    if (1..=MAX_NAME).contains(&name.len()) && name.bytes().all(fits) {
        return Ok(());
    }
    Err(ContextError::Name { name: name.to_owned() })
}

/// Reads a certificate as PEM text.
pub fn read_ca(path: &Path) -> Result<String, ContextError> {
    small_file::read(path, MOST_PEM).map_err(|source| ContextError::File { path: path.to_owned(), source })
}

/// The variable with the path of the home folder.
const HOME: &str = if cfg!(windows) { "USERPROFILE" } else { "HOME" };

/// `$VARIABLE`, else `$HOME/FALLBACK`.
pub(crate) fn home(variable: &str, fallback: &str) -> Result<PathBuf, ContextError> {
    let folder = |name| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    folder(variable).or_else(|| folder(HOME).map(|home| home.join(fallback))).ok_or(ContextError::NoHome)
}

/// Splits a comma-separated list of URLs.
pub(crate) fn split_urls(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|url| !url.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn context(token: &str) -> Context {
        Context { url: vec!["http://127.0.0.1:7700".into()], token: token.into(), ca: None, known: Vec::new() }
    }

    fn variables(urls: &str, token: &str) -> Variables {
        let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        Variables { urls: some(urls), token: some(token), ca: None }
    }

    #[test]
    fn the_file_reads_back_and_is_private() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pontoon/config.toml");
        let mut contexts = Contexts::default();
        contexts.put("home", context("secret"));
        contexts.put("work", Context { ca: Some("-----BEGIN…\nx\n".into()), ..context("other") });
        contexts.choose("home").unwrap();
        contexts.save(&path).unwrap();
        assert_eq!(Contexts::load(&path).unwrap(), contexts);
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(!format!("{contexts:?}").contains("secret"));
        let choose =
            |name| Context::choose_from(Variables::default(), name, || Ok(path.clone())).map(|chosen| chosen.context);
        assert_eq!(choose(None).unwrap().token, "secret");
        assert_eq!(choose(Some("work")).unwrap().token, "other");
        let error = choose(Some("nope")).unwrap_err().to_string();
        assert!(error.contains("home, work"), "{error}");
        contexts.remove("home").unwrap();
        contexts.save(&path).unwrap();
        assert!(matches!(choose(None), Err(ContextError::NoneSelected { .. })));
    }

    #[test]
    fn a_file_in_the_old_format_is_one_context() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("config.toml");
        fs::write(&path, "url = [\"http://127.0.0.1:7700\"]\ntoken = \"old\"\n").unwrap();
        let contexts = Contexts::load(&path).unwrap();
        assert_eq!((contexts.current(), contexts.find("default")), (Some("default"), Some(&context("old"))));
        fs::write(&path, "url = 7\n").unwrap();
        assert!(matches!(Contexts::load(&path), Err(ContextError::Parse { .. })));
    }

    #[test]
    fn a_context_is_renamed_instead_of_lost() {
        let mut contexts = Contexts::default();
        let mut renamed = Vec::new();
        for token in ["a", "b", "a", "b", "c"] {
            renamed.extend(contexts.put_and_rename_old("dev", context(token)));
        }
        assert_eq!(renamed, ["dev-before", "dev-before-2"]);
        let tokens: Vec<_> = contexts.iter().map(|(name, context)| (name, context.token.as_str())).collect();
        assert_eq!(tokens, [("dev", "c"), ("dev-before", "a"), ("dev-before-2", "b")]);
    }

    #[test]
    fn variables_take_precedence_over_the_file() {
        let not_read = || -> Result<PathBuf, _> { panic!("not read") };
        let context = Context::choose_from(variables("http://a, http://b", "t"), None, not_read).unwrap().context;
        assert_eq!(context.url, ["http://a", "http://b"]);
        let both = Context::choose_from(variables("http://a", "t"), Some("home"), not_read);
        assert!(matches!(both, Err(ContextError::Both { .. })));
    }

    #[test]
    fn the_files_token_is_never_sent_to_an_address_from_a_variable() {
        let refused = Context::choose_from(variables("http://a", ""), None, || panic!("not read"));
        assert!(matches!(refused, Err(ContextError::NoToken)));
    }

    #[test]
    fn a_new_authority_is_saved_only_in_the_context_that_was_used() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("config.toml");
        let mut contexts = Contexts::default();
        for name in ["home", "work"] {
            contexts.put(name, Context { ca: Some("first".into()), ..context(name) });
        }
        contexts.save(&path).unwrap();
        let used = Context::choose_from(variables("", "other"), Some("home"), || Ok(path.clone())).unwrap();
        used.stored.unwrap().save_ca("second").unwrap();
        let kept = Contexts::load(&path).unwrap();
        let ca = |name: &str| kept.find(name).unwrap().ca.clone().unwrap();
        assert_eq!((ca("home"), ca("work"), kept.current()), ("second".into(), "first".into(), Some("work")));
        assert_eq!(kept.find("home").unwrap().token, "home", "a token from a variable is not saved");
        // Somebody has logged in again meanwhile.
        let used = Context::choose_from(Variables::default(), Some("home"), || Ok(path.clone())).unwrap();
        contexts.put("home", Context { ca: Some("anew".into()), ..context("home") });
        contexts.save(&path).unwrap();
        used.stored.unwrap().save_ca("third").unwrap();
        assert_eq!(Contexts::load(&path).unwrap(), contexts);
    }

    #[test]
    fn a_token_without_a_url_is_an_error() {
        let none = Context::choose_from(variables("", "t"), None, || Ok("/nonexistent/config.toml".into()));
        let error = none.unwrap_err().to_string();
        assert!(error.contains("PONTOON_TOKEN is set") && error.contains("set PONTOON_URL"), "{error}");
    }

    #[test]
    fn without_any_context_the_error_says_what_to_do() {
        let none = Context::choose_from(Variables::default(), None, || Ok("/nonexistent/config.toml".into()));
        let error = none.unwrap_err().to_string();
        assert!(error.contains("pontoon dev") && error.contains("PONTOON_URL") && error.contains("login"), "{error}");
    }

    #[test]
    fn the_controllers_urls_are_saved_only_in_the_context_of_their_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("config.toml");
        let mut contexts = Contexts::default();
        contexts.put("home", context("t"));
        contexts.save(&path).unwrap();
        let known = |path: &Path| Contexts::load(path).unwrap().find("home").unwrap().known.clone();
        let stored = Context::choose_from(Variables::default(), None, || Ok(path.clone())).unwrap().stored.unwrap();
        let urls = ["http://127.0.0.1:7700", "http://127.0.0.1:7701"].map(str::to_owned);
        stored.save_known(&urls).unwrap();
        assert_eq!(known(&path), urls);
        // The context belongs to another cluster by now.
        let other = Context { url: vec!["http://127.0.0.1:1".into()], ..context("t") };
        contexts.put("home", other);
        contexts.save(&path).unwrap();
        stored.save_known(&urls).unwrap();
        assert!(known(&path).is_empty());
    }

    #[test]
    fn names_have_only_letters_digits_and_a_few_signs() {
        for good in ["home", "prod.eu-1", "A_b"] {
            assert!(check_name(good).is_ok(), "{good}");
        }
        for bad in ["", "a b", "ä", "a/b", &"x".repeat(61)] {
            assert!(check_name(bad).is_err(), "{bad}");
        }
    }
}
