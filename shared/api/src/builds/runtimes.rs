//! The runtimes that apps can have, from `images/runtimes`.

use std::str::FromStr;

use pontoon_model::Runtime;
use serde::{Deserialize, Deserializer, de};

/// A line of `images/runtimes`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Known {
    pub name: &'static str,
    /// As in `[build] runtime`.
    pub language: &'static str,
    pub version: &'static str,
}

impl Known {
    /// The language with its version, as in `python-3.11`.
    pub fn label(&self) -> String {
        match self.language {
            "procfile" | "static" | "dockerfile" | "image" => self.name.to_owned(),
            language => format!("{language}-{}", self.version),
        }
    }
}

/// Of apps that are an image and need none of ours.
const OWN_IMAGE: [Known; 2] = [
    Known { name: "dockerfile", language: "dockerfile", version: "1" },
    Known { name: "image", language: "image", version: "1" },
];

/// All runtimes. What new apps get comes first of its language.
pub fn all() -> impl Iterator<Item = Known> {
    let lines = include_str!("../../../../images/runtimes").lines().filter(|line| !line.starts_with('#'));
    let with_images = lines.filter_map(|line| {
        let mut words = line.split_whitespace();
        Some(Known { name: words.next()?, language: words.next()?, version: words.next()? })
    });
    with_images.chain(OWN_IMAGE)
}

/// What users see of a runtime: its language and version, then extra packages.
pub fn label(runtime: &Runtime) -> String {
    let name = runtime.name();
    let label = all().find(|known| known.name == name).map_or_else(|| name.to_owned(), |known| known.label());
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
        all().find(|known| known.label() == text).map(Self::Version).ok_or_else(|| {
            let language = text.split('-').next().unwrap_or_default();
            let of_language: Vec<String> =
                all().filter(|known| known.language == language).map(|known| known.label()).collect();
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
        assert_eq!("python".parse(), Ok(Chosen::Language("python")));
        let chosen: Chosen = "python-3.11".parse().unwrap();
        assert!(matches!(chosen, Chosen::Version(Known { name: "python", .. })), "{chosen:?}");
        let unknown = "python-2.7".parse::<Chosen>().unwrap_err();
        assert!(unknown.contains("python-2.7") && unknown.contains("python-3.13"), "{unknown}");
        let unknown = "cobol".parse::<Chosen>().unwrap_err();
        assert!(unknown.contains("node") && !unknown.contains("node-"), "{unknown}");
    }
}
