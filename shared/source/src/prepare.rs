//! Takes an archive through all steps: conversion, inspection and detection.

use std::collections::BTreeMap;
use std::path::Path;

use pontoon_model::Runtime;
use tempfile::NamedTempFile;

use crate::archive::{convert, without_top_folder};
use crate::detect::{Detected, detect};
use crate::error::SourceError;
use crate::history::History;
use crate::inspect::{Inspection, inspect_file};
use crate::languages::installer::Installer;
use crate::plan::has_plan;

/// An uploaded source.
#[derive(Debug)]
pub struct Prepared {
    pub inspection: Inspection,
    pub detected: Detected,
    /// What to store instead of the upload, if that has another form.
    pub converted: Option<NamedTempFile>,
    /// The folder that was around all files.
    pub top_folder: Option<String>,
}

/// Converts, inspects and detects the source in `upload`.
pub fn prepare(upload: &Path, history: &History) -> Result<Prepared, SourceError> {
    let converted = convert(upload)?;
    let archive = converted.as_ref().map_or(upload, |file| file.path());
    let inspection = inspect_file(archive)?;
    let detected = detect(&inspection, history);
    // Archives of GitHub have such a folder. But `public/index.html` alone is a site.
    let Some(folder) = inspection.only_folder().filter(|_| detected.is_err()) else {
        return Ok(Prepared { detected: detected?, inspection, converted, top_folder: None });
    };
    let unwrapped = without_top_folder(upload, archive)?;
    let top_folder = Some(folder.to_owned());
    let (inspection, detected) = examine(unwrapped.path(), history)?;
    Ok(Prepared { inspection, detected, converted: Some(unwrapped), top_folder })
}

/// Inspects the archive at `path` and detects how its app is built and starts.
pub fn examine(path: &Path, history: &History) -> Result<(Inspection, Detected), SourceError> {
    let inspection = inspect_file(path)?;
    let detected = detect(&inspection, history)?;
    Ok((inspection, detected))
}

/// Adds what the plan of a build lacks, because an earlier version has made it.
pub fn complete_plan(source: &Path, runtime: &Runtime, env: &mut BTreeMap<String, String>) -> Result<(), SourceError> {
    let language = runtime.name().split('-').next().unwrap_or_default();
    if Installer::LANGUAGES.contains(&language) && !env.contains_key(Installer::VARIABLE) {
        let installer = Installer::of(language, &inspect_file(source)?);
        env.extend(installer.map(|installer| (Installer::VARIABLE.to_owned(), installer.name())));
    }
    let is_plain_python = language == "python" && !env.contains_key(Runtime::ASSETS);
    if env.contains_key(Runtime::PLANNED) || !has_plan(language) || is_plain_python {
        return Ok(());
    }
    let files = inspect_file(source)?;
    let detect_with = |ignores_platform_files| {
        let former = History { keeps_former_defaults: true, ignores_declarations: true, ..History::default() };
        detect(&files, &History { runtime: Some(runtime.clone()), ignores_platform_files, ..former })
    };
    let reads_platform_files = Runtime::has_own_steps(env);
    let detected = detect_with(!reads_platform_files).or_else(|_| detect_with(reads_platform_files))?;
    for (name, value) in detected.plan.variables() {
        env.entry(name).or_insert(value);
    }
    Ok(())
}
