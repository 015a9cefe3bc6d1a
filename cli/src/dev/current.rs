//! Makes the context of the dev cluster the current one while `pontoon dev` runs, so that commands in other terminals
//! use it. The previous context is selected again afterwards.

use std::fmt;
use std::fs;
use std::path::PathBuf;

use anyhow::Context as _;

use crate::context::{Context, ContextError, Contexts};
use crate::output;

/// Selects the previous context again when dropped.
#[derive(Debug)]
pub(super) struct Current {
    path: PathBuf,
    name: String,
    previous: Option<String>,
}

impl Current {
    /// Makes `context` the current one in the file at `path`; another context called `dev` is renamed.
    pub(super) fn begin(path: PathBuf, context: Context) -> anyhow::Result<Self> {
        // An unreadable file does not prevent the start: it is renamed, and a new one is begun.
        let mut contexts = match Contexts::load(&path) {
            Ok(contexts) => contexts,
            Err(error) => {
                let kept = path.with_extension("toml.unreadable");
                fs::rename(&path, &kept).with_context(|| format!("cannot rename {}", path.display()))?;
                output::note(&format!("{error}; it was renamed to {}", kept.display()));
                Contexts::default()
            }
        };
        let previous = contexts.current().map(str::to_owned);
        let renamed = contexts.put_and_rename_old("dev", context);
        if let Some(renamed) = &renamed {
            output::note(&format!("the context dev belonged to another cluster; it is called {renamed} now"));
        }
        let name = contexts.current().unwrap_or("dev").to_owned();
        // The previous context may be the one that was renamed.
        let previous = if previous.as_ref() == Some(&name) { renamed } else { previous };
        contexts.save(&path)?;
        Ok(Self { path, name, previous })
    }

    fn restore(&self) -> Result<(), ContextError> {
        let Some(previous) = &self.previous else { return Ok(()) };
        let mut contexts = Contexts::load(&self.path)?;
        // Unless somebody has selected another one meanwhile.
        if contexts.current() == Some(&self.name) && contexts.find(previous).is_some() {
            contexts.choose(previous)?;
            contexts.save(&self.path)?;
            output::note(&format!("the current context is {previous} again"));
        }
        Ok(())
    }
}

impl Drop for Current {
    fn drop(&mut self) {
        if let Err(error) = self.restore() {
            output::note(&format!("the current context is still {}: {error}", self.name));
        }
    }
}

impl fmt::Display for Current {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, name, previous } = self;
        match previous {
            Some(previous) => {
                write!(f, "{name}: the current context while this runs, in place of {previous} ({})", path.display())
            }
            None => write!(f, "{name}: the current context from now on ({})", path.display()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(token: &str) -> Context {
        Context { url: vec!["http://127.0.0.1:7700".into()], token: token.into(), ca: None, known: Vec::new() }
    }

    #[test]
    fn the_previous_context_is_selected_again_at_the_end() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("config.toml");
        let current = || Contexts::load(&path).unwrap().current().unwrap().to_owned();
        let first = Current::begin(path.clone(), context("dev")).unwrap();
        assert!(first.to_string().contains("from now on"), "{first}");
        drop(first);
        assert_eq!(current(), "dev", "there was no other");

        let mut contexts = Contexts::load(&path).unwrap();
        contexts.put("home", context("home"));
        contexts.save(&path).unwrap();
        let second = Current::begin(path.clone(), context("dev")).unwrap();
        assert!(current() == "dev" && second.to_string().contains("in place of home"), "{second}");
        drop(second);
        assert_eq!(current(), "home");

        // The context `dev` of another cluster is the current one.
        contexts.choose("dev").unwrap();
        contexts.save(&path).unwrap();
        let third = Current::begin(path.clone(), context("new")).unwrap();
        assert_eq!(Contexts::load(&path).unwrap().find("dev").unwrap().token, "new");
        drop(third);
        assert_eq!(current(), "dev-before");

        // Somebody selects another context while it runs.
        let fourth = Current::begin(path.clone(), context("new")).unwrap();
        let mut contexts = Contexts::load(&path).unwrap();
        contexts.choose("home").unwrap();
        contexts.save(&path).unwrap();
        drop(fourth);
        assert_eq!(current(), "home");
    }
}
