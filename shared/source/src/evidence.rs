//! What has decided the language or the commands of an app.

use std::fmt;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Evidence {
    /// A key of the manifest, such as `[build] runtime`.
    Setting(&'static str),
    /// Anything else in the source, for people.
    Source(String),
}

impl Evidence {
    /// `imported` names the files of another platform that the manifest was made from.
    pub(super) fn describe(mut all: Vec<Self>, imported: Option<&str>) -> String {
        all.dedup();
        if let Some(files) = imported {
            all.retain(|evidence| !matches!(evidence, Self::Setting(_)));
            all.push(files.into());
        }
        Vec::from_iter(all.iter().map(Self::to_string).filter(|text| !text.is_empty())).join(", ")
    }
}

impl From<&str> for Evidence {
    fn from(text: &str) -> Self {
        Self::Source(text.to_owned())
    }
}

impl From<String> for Evidence {
    fn from(text: String) -> Self {
        Self::Source(text)
    }
}

impl fmt::Display for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Setting(key) => write!(f, "{key} of pontoon.toml"),
            Self::Source(text) => f.write_str(text),
        }
    }
}
