//! Apps that are an image: built from their Dockerfile, or saved with `docker save`.

use std::collections::BTreeSet;

use pontoon_api::manifest::Manifest;
use pontoon_kit::dockerfile::{Dockerfile, Entrypoint};
use pontoon_model::{Architecture, Runtime};

use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::inspect::saved_image::{images, saved_images};
use crate::languages::rules::{Rules, Web};
use crate::note::Note;
use crate::path::normalized;
use crate::procfile::Commands;

pub(crate) const DOCKERFILE: Rules =
    Rules { language: "dockerfile", manifests: &[], files: &[], version: |_| None, web: of_dockerfile };
pub(crate) const SAVED: Rules =
    Rules { language: "image", manifests: &[], files: &[], version: |_| None, web: of_saved };

/// Programs that run their arguments.
const WRAPPERS: [&str; 7] = ["--", "-c", "exec", "tini", "dumb-init", "env", "docker-entrypoint.sh"];

pub(crate) fn path_of<'a>(files: &'a Inspection, manifest: &'a Manifest) -> &'a str {
    manifest.build.dockerfile.as_deref().map(normalized).or_else(|| files.dockerfile()).unwrap_or("Dockerfile")
}

pub(crate) fn entrypoint(files: &Inspection, dockerfile: &str) -> Option<Entrypoint> {
    Dockerfile::parse(files.text(normalized(dockerfile))?).ok()?.entrypoint()
}

/// Where the Dockerfile runs the app, without a trailing slash.
pub(crate) fn working_folder(files: &Inspection, manifest: &Manifest) -> Option<String> {
    let dockerfile = Dockerfile::parse(files.text(path_of(files, manifest))?).ok()?;
    Some(dockerfile.working_folder()?.trim_end_matches('/').to_owned())
}

pub(crate) fn volumes(files: &Inspection, manifest: &Manifest) -> Vec<String> {
    let dockerfile = files.text(path_of(files, manifest)).and_then(|text| Dockerfile::parse(text).ok());
    dockerfile
        .iter()
        .flat_map(Dockerfile::volumes)
        .filter(|path| !pontoon_model::VolumeSettings::is_temporary(path))
        .map(str::to_owned)
        .collect()
}

/// The names of the Dockerfile's `ARG`s.
pub(crate) fn arguments(files: &Inspection, manifest: &Manifest) -> std::collections::BTreeSet<String> {
    let dockerfile = files.text(path_of(files, manifest)).and_then(|text| Dockerfile::parse(text).ok());
    dockerfile.iter().flat_map(Dockerfile::arguments).map(str::to_owned).collect()
}

/// The commands of a Procfile become the arguments of the image's `ENTRYPOINT`, which may start the same server for each of them. That
/// is refused for an app that `is_new`.
pub(crate) fn check_entrypoint(
    files: &Inspection,
    manifest: &Manifest,
    procfile: &Commands,
    is_new: bool,
) -> Result<Option<Note>, SourceError> {
    let path = path_of(files, manifest);
    let is_used = procfile.keys().any(|name| !manifest.processes.contains_key(name));
    let Some(Entrypoint { words, has_command }) = entrypoint(files, path).filter(|_| is_used) else { return Ok(None) };
    let name = words.last().and_then(|word| word.rsplit('/').next()).unwrap_or_default();
    if WRAPPERS.contains(&name) || files.has_wrapper(name) {
        return Ok(None);
    }
    let text = format!(
        "the commands of the Procfile would only be arguments of the ENTRYPOINT in {path}, which does not seem to run them. Change \
         ENTRYPOINT to CMD, or build the app without the Dockerfile, with [build] runtime in pontoon.toml. If it does run them, move them to [processes] there"
    );
    if is_new && !has_command { Err(SourceError::Bad(text)) } else { Ok(Some(Note::startup(text))) }
}

fn of_dockerfile(files: &Inspection, manifest: &Manifest) -> Result<Web, SourceError> {
    let path = path_of(files, manifest);
    let text = files.text(path).ok_or_else(|| {
        SourceError::Bad(format!(
            "the source has no file {path}: add it, or name another one with dockerfile = \"PATH\" under [build] in pontoon.toml. \
             `pontoon deploy -v` lists the files that ignore rules leave out"
        ))
    })?;
    Dockerfile::parse(text).map_err(|why| SourceError::Bad(format!("{path}, {why}")))?;
    Ok(own_command(vec![(Runtime::DOCKERFILE, path.to_owned())]))
}

fn of_saved(files: &Inspection, _: &Manifest) -> Result<Web, SourceError> {
    match saved_images(files) {
        1 => Ok(own_command(Vec::new())),
        0 => Err(SourceError::Bad(
            "the source is not an image in the format of `docker save`: it has no manifest.json that lists layers. \
             Load it into Docker, and save it with `docker save`"
                .into(),
        )),
        many => Err(SourceError::Bad(format!("the archive holds {many} images; save only the app's image"))),
    }
}

fn own_command(build: Vec<(&'static str, String)>) -> Web {
    Web { command: String::new(), because: "".into(), is_site: false, build }
}

/// The architecture of the saved image in a source.
pub(crate) fn architecture(files: &Inspection) -> Option<Architecture> {
    files.text(images(files).first()?["Config"].as_str()?)?.parse().ok()
}

/// Where an image for `wanted` can run, given the architectures of all hosts: only on those hosts, or anywhere if no host is known
/// to fit, but one might.
pub fn fitting<'a>(
    wanted: Architecture,
    hosts: impl Iterator<Item = Option<&'a Architecture>>,
) -> Result<Option<Architecture>, SourceError> {
    let hosts: BTreeSet<_> = hosts.collect();
    if hosts.is_empty() || hosts.contains(&Some(&wanted)) {
        return Ok(Some(wanted));
    }
    if hosts.contains(&None) {
        return Ok(None);
    }
    let known: Vec<_> = hosts.into_iter().flatten().map(Architecture::as_str).collect();
    Err(SourceError::Bad(format!(
        "the image is for {wanted}, and this cluster has only hosts with {}: build the image with `docker build --platform \
         linux/{}`, or add a host with {wanted}",
        known.join(" and "),
        known[0]
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_runs_only_on_hosts_of_its_architecture() {
        let [amd64, arm64] = ["amd64", "arm64"].map(|name| name.parse::<Architecture>().unwrap());
        let fitting = |hosts: &[Option<&Architecture>]| fitting(arm64.clone(), hosts.iter().copied());
        assert_eq!(fitting(&[Some(&amd64), Some(&arm64), None]), Ok(Some(arm64.clone())));
        assert_eq!(fitting(&[]), Ok(Some(arm64.clone())), "one may join soon");
        assert_eq!(fitting(&[Some(&amd64), None]), Ok(None), "an agent of an earlier version does not say");
        let why = fitting(&[Some(&amd64)]).unwrap_err().to_string();
        assert!(why.contains("for arm64") && why.contains("--platform linux/amd64"), "{why}");
    }
}
