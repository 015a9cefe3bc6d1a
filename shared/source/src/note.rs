//! What users should know about a source that can be deployed.

use std::fmt;

/// How many names a note lists.
const MOST_LISTED: usize = 12;

/// They sort by importance.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Note {
    kind: Kind,
    text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// Its files say that strangers must not reach it.
    Private,
    /// The app is less protected than its files say.
    Protection,
    /// A script does not run.
    Startup,
    Warning,
    Info,
}

impl Note {
    pub(crate) fn private(text: String) -> Self {
        Self { kind: Kind::Private, text }
    }

    /// What shows that the app was closed to strangers where it ran before.
    pub fn why_private(&self) -> Option<&str> {
        (self.kind == Kind::Private).then_some(&self.text)
    }

    pub(crate) fn protection(text: String) -> Self {
        Self { kind: Kind::Protection, text }
    }

    pub(crate) fn startup(text: String) -> Self {
        Self { kind: Kind::Startup, text }
    }

    pub(crate) fn warning(text: String) -> Self {
        Self { kind: Kind::Warning, text }
    }

    pub(crate) fn info(text: String) -> Self {
        Self { kind: Kind::Info, text }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", if self.kind == Kind::Info { "note" } else { "warning" }, self.text)
    }
}

/// `a, b, c`, or the first names and the number of the others.
pub fn listed(names: &[impl AsRef<str>]) -> String {
    let shown: Vec<_> = names.iter().take(MOST_LISTED).map(AsRef::as_ref).collect();
    match names.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
