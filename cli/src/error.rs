//! Errors that have their own exit code, and how every error is printed.

use std::collections::BTreeSet;

use crate::output;

/// Wrong usage that clap cannot detect, e.g. no app is named anywhere. Exits with 2, as clap does.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Usage(pub String);

impl Usage {
    /// Refuses duplicate names, as their values may contradict each other.
    pub(crate) fn unless_once<T: Ord + std::fmt::Display>(names: impl IntoIterator<Item = T>) -> Result<(), Self> {
        let mut seen = BTreeSet::new();
        for name in names {
            if seen.contains(&name) {
                return Err(Self(format!("{name} is given twice; remove one")));
            }
            seen.insert(name);
        }
        Ok(())
    }
}

/// Ctrl-C interrupted the command; the text says what continues in the cluster. Exits with 130, as shells do.
#[derive(Debug, thiserror::Error)]
#[error("interrupted: {0}")]
pub struct Interrupted(pub String);

/// Prints the error and its causes, one per line, without causes that only repeat the line before.
pub(crate) fn report(error: &anyhow::Error) {
    output::note(&format!("error: {error}"));
    let mut last = error.to_string();
    for cause in error.chain().skip(1) {
        let text = cause.to_string();
        if !last.contains(&text) {
            output::note(&format!("  because: {text}"));
            last = text;
        }
    }
}

/// The answer of the client-only binary to a command that it lacks.
#[cfg(not(feature = "server"))]
pub fn only_the_client() -> anyhow::Error {
    let why =
        "this binary is only the client; to run a cluster, install the full Pontoon on Linux (docs/cluster/install.md)";
    Usage(why.into()).into()
}
