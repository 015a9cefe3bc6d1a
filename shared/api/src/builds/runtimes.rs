//! The runtimes that apps can have, from `images/runtimes`.

use std::fmt;
use std::str::FromStr;

use pontoon_model::Runtime;
use serde::{Deserialize, Deserializer, de};

/// How far a major version may be ahead of those that are listed. More is a typing error.
const MOST_AHEAD: u32 = 10;

/// As in `24` or `3.13`. Its newest patch is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    pub major: u32,
    pub minor: Option<u32>,
}

impl Version {
    /// Without the patch.
    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split('.').map_while(|part| part.parse().ok());
        Some(Self { major: numbers.next()?, minor: numbers.next() })
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.minor {
            Some(minor) => write!(f, "{}.{minor}", self.major),
            None => write!(f, "{}", self.major),
        }
    }
}

/// A runtime that `images/runtimes` lists or allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Known {
    listed_as: Option<&'static str>,
    /// As in `[build] runtime`.
    pub language: &'static str,
    pub version: Version,
    /// As in `2026-04`.
    last_month: Option<&'static str>,
}

impl Known {
    pub fn name(&self) -> String {
        self.listed_as.map_or_else(|| format!("{}-{}", self.language, self.version), str::to_owned)
    }

    /// The language with its version, as in `python-3.11`.
    pub fn label(&self) -> String {
        match self.language {
            "procfile" | "static" | "dockerfile" | "image" => self.name(),
            language => format!("{language}-{}", self.version),
        }
    }

    /// Whether its makers no longer fix it in a month such as `2027-01`. Unlisted older ones have all ended.
    pub fn has_ended(&self, month: &str) -> bool {
        match self.listed_as {
            Some(_) => self.last_month.is_some_and(|last| last < month),
            None => of_language(self.language).any(|listed| listed.version > self.version),
        }
    }
}

fn rows() -> impl Iterator<Item = Known> {
    /// Of apps that are an image and need none of ours.
    const OWN_IMAGE: [&str; 2] = ["dockerfile dockerfile 1 - -", "image image 1 - -"];
    let lines = include_str!("../../../../images/runtimes").lines().filter(|line| !line.starts_with('#'));
    lines.chain(OWN_IMAGE).filter_map(|line| {
        let [name, language, version, _, until] = Vec::from_iter(line.split_whitespace()).try_into().ok()?;
        Some(Known {
            listed_as: (!name.contains('*')).then_some(name),
            language,
            version: Version::parse(version)?,
            last_month: (until != "-").then_some(until),
        })
    })
}

/// The listed runtimes. What new apps get comes first of its language.
pub fn all() -> impl Iterator<Item = Known> {
    rows().filter(|row| row.listed_as.is_some())
}

pub fn of_language(language: &str) -> impl Iterator<Item = Known> {
    all().filter(move |known| known.language == language)
}

/// The runtime for a version such as `22.11.0`, listed or not.
pub fn with_version(language: &str, version: &str) -> Option<Known> {
    let (newest, mut version) = (of_language(language).map(|known| known.version).max()?, Version::parse(version)?);
    version.minor = match newest.minor {
        Some(_) => Some(version.minor?),
        None => None,
    };
    if let Some(listed) = of_language(language).find(|known| known.version == version) {
        return Some(listed);
    }
    let open = rows().find(|row| row.language == language && row.listed_as.is_none())?;
    (open.version <= version && version.major <= newest.major + MOST_AHEAD).then_some(Known { version, ..open })
}

/// By its name or its label.
pub fn named(text: &str) -> Option<Known> {
    let (language, version) = text.split_once('-').unwrap_or_default();
    all().chain(with_version(language, version)).find(|known| known.name() == text || known.label() == text)
}

/// What users see of a runtime: its language and version, then extra packages.
pub fn label(runtime: &Runtime) -> String {
    let name = runtime.name();
    let label = named(name).map_or_else(|| name.to_owned(), |known| known.label());
    // That label only tells a build to pull.
    runtime.to_string().trim_end_matches(",@pull").replacen(name, &label, 1)
}

/// `[build] runtime`: a language, or one of its versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Chosen {
    /// As in `python`: the source or the app's last release says which version.
    Language(&'static str),
    /// As in `python-3.13`.
    Version(Known),
}

impl Chosen {
    pub fn language(&self) -> &'static str {
        match self {
            Self::Language(language) | Self::Version(Known { language, .. }) => language,
        }
    }
}

impl FromStr for Chosen {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // First, since `python` is also the name of one version.
        if let Some(known) = all().find(|known| known.language == text) {
            return Ok(Self::Language(known.language));
        }
        named(text).map(Self::Version).ok_or_else(|| {
            let language = text.split('-').next().unwrap_or_default();
            let of_language = Vec::from_iter(of_language(language).map(|known| known.label()));
            let mut languages: Vec<&str> = all().map(|known| known.language).collect();
            languages.dedup();
            match of_language.is_empty() {
                true => format!("there is no runtime {text:?}; the runtimes are {}", languages.join(", ")),
                false => format!("there is no runtime {text:?}; the runtimes are {}", of_language.join(", ")),
            }
        })
    }
}

impl<'de> Deserialize<'de> for Chosen {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use pontoon_model::Language;

    use super::*;

    #[test]
    fn runtimes_of_the_first_release_keep_their_meaning() {
        for (language, label) in [
            (Language::Python, "python-3.11"),
            (Language::Node, "node-18"),
            (Language::Static, "static"),
            (Language::Procfile, "procfile"),
        ] {
            assert_eq!(super::label(&language.into()), label);
        }
        assert_eq!(label(&Runtime::new("python", &["ffmpeg".into()])), "python-3.11,ffmpeg");
    }

    #[test]
    fn a_runtime_is_chosen_by_language_or_version() {
        for language in ["python", "dockerfile", "image"] {
            assert_eq!(language.parse(), Ok(Chosen::Language(language)));
        }
        let chosen: Chosen = "python-3.11".parse().unwrap();
        assert!(matches!(chosen, Chosen::Version(Known { listed_as: Some("python"), .. })), "{chosen:?}");
        let unknown = "python-2.7".parse::<Chosen>().unwrap_err();
        assert!(unknown.contains("python-2.7") && unknown.contains("python-3.13"), "{unknown}");
        let unknown = "cobol".parse::<Chosen>().unwrap_err();
        assert!(unknown.contains("node") && !unknown.contains("node-"), "{unknown}");
    }
}
