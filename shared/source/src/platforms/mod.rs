//! Reads the configuration files of other platforms, and writes the `pontoon.toml` that means the same.
//!
//! Each format has a file here. Its reader takes the keys that it follows out of the document, so what is left at the end is named to the
//! user. [`unread`] names the files for which there is no reader.

pub(crate) mod builders;
mod draft;
mod fly;
mod heroku;
mod nixpacks;
pub(crate) mod overlay;
mod railway;
mod render;
#[cfg(test)]
mod tests;
pub(crate) mod unread;

use anyhow::{Context, anyhow, ensure};
use pontoon_api::manifest::Manifest;

use crate::compose::Node;
use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::note::Note;
use draft::Draft;

type Reader = fn(Node, &mut Draft<'_>) -> anyhow::Result<()>;

/// Of several files, the first is read. Those of Heroku and Render come first because they are written for anybody's installation.
const FORMATS: [(&str, Reader); 6] = [
    (heroku::FILE, heroku::read),
    ("render.yaml", render::read),
    (fly::FILE, fly::read),
    ("railway.json", railway::read),
    ("railway.toml", railway::read),
    (nixpacks::FILE, nixpacks::read),
];

pub use fly::FILE as FLY_FILE;
pub use overlay::adds_to_file;

/// The settings of another platform.
#[derive(Debug, Clone, PartialEq)]
pub struct Import {
    /// The files that were read.
    pub files: Vec<&'static str>,
    /// The text of the equivalent `pontoon.toml`.
    pub text: String,
    /// That text, parsed and checked.
    pub manifest: Manifest,
    /// What is not followed, and what to do about it.
    pub notes: Vec<Note>,
}

/// The files of a source that can be read, the preferred one first.
pub fn found(files: &Inspection) -> Vec<&'static str> {
    let is_meant = |file: &&str| files.text(file).is_some_and(|text| *file != heroku::FILE || heroku::is_meant(text));
    FORMATS.iter().map(|(file, _)| *file).filter(is_meant).collect()
}

/// Reads `chosen`, or the preferred file. `None` if there is no such file.
pub fn import(files: &Inspection, chosen: Option<&str>) -> Result<Option<Import>, SourceError> {
    let found = found(files);
    let is_chosen = |file: &str| found.contains(&file) && chosen.is_none_or(|chosen| chosen == file);
    let Some((file, reader)) = FORMATS.iter().find(|(file, _)| is_chosen(file)) else { return Ok(None) };
    let mut draft = Draft::new(files);
    let refused = |why: String| SourceError::Bad(format!("{why}. Correct it, or write the settings to a pontoon.toml"));
    draft.read(file, *reader).map_err(|error| refused(format!("{error:#}")))?;
    let mut import =
        draft.finish().map_err(|why| refused(format!("{file} has a setting that Pontoon cannot follow: {why}")))?;
    for other in found.iter().filter(|other| !import.files.contains(other)) {
        import.notes.push(Note::info(format!(
            "{other} is not read, because {file} is; to use it instead, run `pontoon import --from {other}`"
        )));
    }
    Ok(Some(import))
}

fn parse(file: &str, text: &str) -> anyhow::Result<Node> {
    let value = match file.rsplit('.').next() {
        Some("yaml") => Node::parse_plain(text)?.value,
        Some("json") => serde_json::from_str(text).context("it is not valid JSON")?,
        // The library's own message quotes the line, which may have a password.
        _ => toml::from_str(text).map_err(|error| {
            if let Some(why) = pontoon_api::manifest::odd_space(text) {
                return anyhow!("it is not valid TOML: {why}");
            }
            let line = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default().matches('\n').count();
            anyhow!("it is not valid TOML: line {}: {}", line + 1, error.message().trim_end())
        })?,
    };
    ensure!(value.is_object() || value.is_null(), "it must have keys and values at the top");
    Ok(Node { path: String::new(), value })
}
