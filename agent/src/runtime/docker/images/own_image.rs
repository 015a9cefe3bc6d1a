//! Apps that are an image. Their bundle is the image as `docker save` writes it, in parts, and their servos run its own command.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::{Component, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard::models::{ImageConfig, ImageInspect};
use bollard::query_parameters::{ImportImageOptions, InspectImageOptions, ListImagesOptions, TagImageOptionsBuilder};
use bollard::{Docker, body_try_stream};
use flate2::read::GzDecoder;
use futures_util::StreamExt;
use pontoon_model::{Digest, ImageFacts, MemoryBytes, NOT_HTTP, ServoSpec, VolumeSettings};
use serde_json::Value;
use tar::{Archive, Builder};
use tokio_util::io::{ReaderStream, SyncIoBridge};

use super::image::REPOSITORY;
use crate::bundles::saved_image::{Limits, SavedImage};
use crate::runtime::docker::containers::program::Program;
use crate::runtime::docker::engine::{describe, status, unreachable};
use crate::runtime::docker::{DockerRuntime, INSIDE_PORT};
use crate::runtime::{BuildJob, Launch, RuntimeError, shell};

/// Docker answers only after it has written or read an image, which takes minutes for gigabytes on a small machine.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60 * 60);
const CHUNK: usize = 256 * 1024;

impl DockerRuntime {
    /// For calls about a finished build, which a timeout would throw away.
    pub(in crate::runtime::docker) fn patient_engine(&self) -> Docker {
        self.engine.clone().with_timeout(TRANSFER_TIMEOUT)
    }

    /// Saves the image `id` as the bundle of a build. Returns the port that its web servos must listen on.
    pub(in crate::runtime::docker) async fn save_image(&self, id: &str, job: &BuildJob) -> Result<u16, RuntimeError> {
        let engine = self.patient_engine();
        let image = engine.inspect_image(id, None::<InspectImageOptions>).await.map_err(unreachable)?;
        check_platform(&image).map_err(RuntimeError::Build)?;
        let limits = Limits::NOW;
        let packed = self.export(id, job, limits).await;
        let packed = packed.map_err(|error| RuntimeError::Build(format!("cannot save the image: {error}")))?;
        let Some(digest) = packed else {
            let size = MemoryBytes(image.size.and_then(|size| size.try_into().ok()).unwrap_or_default());
            return Err(RuntimeError::Build(format!(
                "the image is {size}, which is more than {} compressed, the limit for a release. Use a smaller base \
                 image, as in `FROM python:3.13-slim`, or copy only what the app needs into a final build stage",
                limits.whole
            )));
        };
        // So that it need not be loaded here.
        name(&engine, id, digest).await.map_err(RuntimeError::Build)?;
        Ok(port(&image.config.unwrap_or_default()))
    }

    pub(in crate::runtime::docker) async fn facts_of(&self, bundle: Digest) -> Result<ImageFacts, RuntimeError> {
        let image = self
            .patient_engine()
            .inspect_image(&name_of(bundle), None::<InspectImageOptions>)
            .await
            .map_err(unreachable)?;
        Ok(facts(image.config.unwrap_or_default()))
    }

    /// The image of the servo's bundle, loaded if it is missing, and what runs in it.
    pub(in crate::runtime::docker) async fn own_program(
        &self,
        launch: &Launch,
    ) -> Result<(String, Program), RuntimeError> {
        let bundle = launch.spec.bundle.digest;
        let image = name_of(bundle);
        let _loading = self.images.creating.lock().await;
        let found = match self.engine.inspect_image(&image, None::<InspectImageOptions>).await {
            Err(error) if status(&error) == Some(404) => {
                let loaded = load_bundle(&self.engine, launch).await;
                loaded.map_err(|why| RuntimeError::Prepare { bundle, why })?;
                self.engine.inspect_image(&image, None::<InspectImageOptions>).await
            }
            found => found,
        };
        let found = found.map_err(unreachable)?;
        let program = check_platform(&found)
            .and_then(|()| program(&found.config.unwrap_or_default(), &launch.spec))
            .map_err(|why| RuntimeError::Start { servo: launch.spec.id, why })?;
        Ok((image, program))
    }
}

fn facts(image: ImageConfig) -> ImageFacts {
    /// In bytes; the facts are part of the cluster's state.
    const LONGEST: usize = 8 * 1024;
    let test = image.healthcheck.and_then(|check| check.test).unwrap_or_default();
    let health_command = pontoon_kit::shell::health_test(&test);
    let mut volumes = image.volumes.unwrap_or_default();
    volumes.retain(|path| path.len() < LONGEST);
    volumes.sort();
    volumes.truncate(2 * VolumeSettings::MOST);
    ImageFacts { volumes, health_command: health_command.filter(|line| line.len() < LONGEST), tag: None }
}

fn name_of(bundle: Digest) -> String {
    format!("{REPOSITORY}:{}", bundle.short())
}

async fn name(engine: &Docker, id: &str, bundle: Digest) -> Result<(), String> {
    let options = TagImageOptionsBuilder::default().repo(REPOSITORY).tag(&bundle.short()).build();
    engine.tag_image(id, Some(options)).await.map_err(|error| describe(&error))
}

/// This machine's architecture, as Docker calls it.
pub(in crate::runtime::docker) fn platform() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn check_platform(image: &ImageInspect) -> Result<(), String> {
    match image.architecture.as_deref() {
        Some(other) if other != platform() => Err(format!(
            "the image is for {other}, and this host is {0}; build it with `docker build --platform linux/{0}`",
            platform()
        )),
        _ => Ok(()),
    }
}

/// Loads the image of a bundle. Layers that Docker has already are neither fetched nor loaded.
async fn load_bundle(engine: &Docker, launch: &Launch) -> Result<(), String> {
    let (bundle, blobs) = (launch.bundle.clone(), launch.blobs.as_ref().ok_or("its layers cannot be fetched")?);
    let reading = pontoon_kit::spawn_blocking(move || SavedImage::read(&bundle));
    let image = reading.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    let image = Arc::new(image);
    let fetched = async |known| {
        let mut files = BTreeMap::new();
        let parts = image.parts_above(known);
        let _coming = blobs.announce(parts.iter().copied());
        for part in parts {
            files.insert(part.digest, blobs.ensure(part).await.map_err(|error| error.to_string())?);
        }
        let image = Arc::clone(&image);
        load(engine, move |to| image.write(to, &files)).await
    };
    let known = known_layers(engine, &image).await;
    let id = match fetched(known).await {
        Err(why) if known > 0 => {
            tracing::info!(why, "Docker cannot load an image without the layers that it has; loading all of them");
            fetched(0).await?
        }
        loaded => loaded?,
    };
    name(engine, &id, launch.spec.bundle.digest).await
}

/// How many of the lowest layers Docker has in the same order. None with containerd's image store, which needs them to load an image.
async fn known_layers(engine: &Docker, image: &SavedImage) -> usize {
    let status = engine.info().await.ok().and_then(|info| info.driver_status).unwrap_or_default();
    if status.iter().flatten().any(|word| word.contains("containerd")) {
        return 0;
    }
    let mut most = 0;
    for there in engine.list_images(None::<ListImagesOptions>).await.unwrap_or_default() {
        let found = engine
            .inspect_image(&there.id, None::<InspectImageOptions>)
            .await
            .ok()
            .and_then(|found| found.root_fs?.layers);
        let same = image.layers().zip(found.iter().flatten()).take_while(|(own, other)| own == other);
        most = most.max(same.count());
    }
    most
}

/// Loads an image that a user has saved and uploaded. Returns its id.
pub(in crate::runtime::docker) async fn load_upload(engine: &Docker, source: PathBuf) -> Result<String, String> {
    load(engine, |to| without_names(GzDecoder::new(BufReader::new(File::open(source)?)), to)).await
}

/// Loads the image without a name that `write` writes. Returns its id.
async fn load(
    engine: &Docker,
    write: impl FnOnce(SyncIoBridge<tokio::io::DuplexStream>) -> io::Result<()> + Send + 'static,
) -> Result<String, String> {
    let (reader, writer) = tokio::io::duplex(CHUNK);
    let writer = SyncIoBridge::new(writer);
    let writing = pontoon_kit::spawn_blocking(move || write(writer));
    let engine = engine.clone().with_timeout(TRANSFER_TIMEOUT);
    let body = body_try_stream(ReaderStream::with_capacity(reader, CHUNK));
    let mut answers = engine.import_image(ImportImageOptions::default(), body, None);
    let mut id = None;
    while let Some(answer) = answers.next().await {
        let text = answer.map_err(|error| format!("Docker cannot load the image: {}", describe(&error)))?.stream;
        id = text.and_then(|text| Some(text.trim().strip_prefix("Loaded image ID: ")?.to_owned())).or(id);
    }
    let written = writing.await.map_err(|error| error.to_string())?;
    written.map_err(|error| format!("cannot read the image: {error}"))?;
    id.ok_or_else(|| "Docker has loaded no image".to_owned())
}

/// Copies a saved image without its names, which could replace other images of this host.
fn without_names(from: impl Read, to: impl Write) -> io::Result<()> {
    let mut builder = Builder::new(to);
    for entry in Archive::new(from).entries()? {
        let mut entry = entry?;
        let path: PathBuf = entry.path()?.components().filter(|part| *part != Component::CurDir).collect();
        let mut header = entry.header().clone();
        match (path.to_str(), entry.link_name()?) {
            (Some("" | "repositories" | "index.json" | "oci-layout" | "pontoon.toml"), _) => {}
            (Some("manifest.json"), _) => {
                let mut images: Vec<serde_json::Map<String, Value>> = serde_json::from_reader(&mut entry)?;
                images.iter_mut().for_each(|image| drop(image.remove("RepoTags")));
                let text = serde_json::to_vec(&images)?;
                header.set_size(text.len() as u64);
                builder.append_data(&mut header, path, &text[..])?;
            }
            (_, Some(target)) => builder.append_link(&mut header, path, &target)?,
            _ => builder.append_data(&mut header, path, &mut entry)?,
        }
    }
    builder.into_inner()?.flush()
}

/// What a servo runs: as `docker run IMAGE`, or `docker run IMAGE COMMAND`.
fn program(image: &ImageConfig, spec: &ServoSpec) -> Result<Program, String> {
    let port = spec.container.port.unwrap_or_else(|| port(image));
    let has_own_port = spec.container.leaves_port || variable(image, "PORT").is_some() && !spec.listens;
    let mut words = spec.entrypoint.clone().or_else(|| image.entrypoint.clone()).unwrap_or_default();
    let own_command = || image.cmd.clone().filter(|_| spec.entrypoint.is_none());
    match spec.command.trim() {
        "" => words.extend(spec.arguments.clone().or_else(own_command).unwrap_or_default()),
        line => {
            let value = |name: &str| match name {
                "PORT" if !has_own_port => Some(port.to_string()),
                _ => spec.env.get(name).cloned().or_else(|| variable(image, name).map(str::to_owned)),
            };
            let needs_shell = |command: &[String]| words.is_empty() && shell::is_shell_word(&command[0]);
            // A shell would end with `exec`, too, and an entrypoint would look for a program of this name.
            let command = shell::words(line.strip_prefix("exec ").unwrap_or(line), value);
            let in_shell = || ["/bin/sh", "-c", &shell::script(line)].map(str::to_owned).to_vec();
            words.extend(command.filter(|command| !needs_shell(command)).unwrap_or_else(in_shell));
        }
    }
    match words.is_empty() {
        true => {
            Err("the image has no command: add CMD to its Dockerfile, or a Procfile with a line for this process, \
                 or run `pontoon settings set start='COMMAND'`"
                .into())
        }
        false => Ok(Program { words, port, own_image: true, has_own_port }),
    }
}

fn variable<'a>(image: &'a ImageConfig, name: &str) -> Option<&'a str> {
    image.env.iter().flatten().rev().find_map(|variable| variable.strip_prefix(name)?.strip_prefix('='))
}

/// The port that a servo listens on: that of the label `pontoon.port`, the exposed one, the image's `PORT`, or the likeliest of several.
fn port(image: &ImageConfig) -> u16 {
    if let Some(port) = image.labels.as_ref().and_then(|labels| labels.get("pontoon.port")?.parse().ok()) {
        return port;
    }
    let number = |port: &String| port.strip_suffix("/tcp").unwrap_or(port).parse().ok();
    let exposed: Vec<u16> = image.exposed_ports.iter().flatten().filter_map(number).collect();
    let own = variable(image, "PORT").and_then(|port| port.parse().ok());
    match (&exposed[..], own.filter(|own| *own > 0 && (exposed.is_empty() || exposed.contains(own)))) {
        (&[port], _) | (_, Some(port)) => port,
        _ if exposed.contains(&80) && !exposed.contains(&INSIDE_PORT) => 80,
        _ if exposed.contains(&INSIDE_PORT) => INSIDE_PORT,
        _ => match Vec::from_iter(exposed.iter().filter(|port| !NOT_HTTP.contains(port)))[..] {
            [only] => *only,
            _ => INSIDE_PORT,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::spec;

    #[test]
    fn commands_replace_that_of_the_image_as_with_docker_run() {
        let image = |entrypoint: &[&str]| ImageConfig {
            entrypoint: Some(entrypoint.iter().map(|word| (*word).to_owned()).collect()),
            cmd: Some(vec!["serve".into()]),
            env: Some(vec!["ROOT=/srv".into()]),
            exposed_ports: Some(vec!["3000/tcp".into(), "53/udp".into()]),
            ..Default::default()
        };
        let run = |entrypoint: &[&str], command: &str| {
            let spec = ServoSpec { command: command.into(), ..spec(1) };
            program(&image(entrypoint), &spec).unwrap().words.join("|")
        };
        assert_eq!(run(&[], ""), "serve");
        assert_eq!(run(&["tini", "--"], ""), "tini|--|serve");
        assert_eq!(run(&[], "web --root $ROOT:$PORT"), "web|--root|/srv:3000");
        assert_eq!(run(&["manage"], "test 'a b'"), "manage|test|a b");
        assert_eq!(run(&["start"], "exec web"), "start|web");
        assert_eq!(run(&[], "cd x && web"), "/bin/sh|-c|trap 'exit $?' TERM; cd x && web");
        assert_eq!(run(&[], "exec web"), "web");
        assert_eq!(run(&[], "test -e x"), "/bin/sh|-c|trap 'exit $?' TERM; test -e x");
        assert!(program(&ImageConfig::default(), &ServoSpec { command: String::new(), ..spec(1) }).is_err());
    }

    #[test]
    fn the_port_is_the_exposed_one() {
        for (exposed, expected) in [
            (&["3000/tcp"][..], 3000),
            (&[], 8080),
            (&["80/tcp", "443/tcp"], 80),
            (&["80/tcp", "8080/tcp"], 8080),
            (&["22/tcp", "3000/tcp"], 3000),
        ] {
            let exposed_ports = Some(exposed.iter().map(|port| (*port).to_owned()).collect());
            assert_eq!(port(&ImageConfig { exposed_ports, ..Default::default() }), expected, "{exposed:?}");
        }
        assert_eq!(port(&ImageConfig { env: Some(vec!["PORT=3000".into()]), ..Default::default() }), 3000);
    }

    #[test]
    fn an_uploaded_image_loses_its_names() {
        let mut builder = Builder::new(Vec::new());
        let manifest = r#"[{"Config":"c.json","RepoTags":["pontoon/run-base:1"],"Layers":["l/layer.tar"]}]"#;
        for (name, text) in [("./manifest.json", manifest), ("repositories", "{}"), ("l/layer.tar", "files")] {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            builder.append_data(&mut header, name, text.as_bytes()).unwrap();
        }
        let mut clean = Vec::new();
        without_names(&builder.into_inner().unwrap()[..], &mut clean).unwrap();
        let text = String::from_utf8_lossy(&clean);
        assert!(
            text.contains("l/layer.tar") && text.contains("files") && text.contains(r#""Config":"c.json""#),
            "{text}"
        );
        assert!(!text.contains("run-base") && !text.contains("repositories"), "{text}");
    }
}
