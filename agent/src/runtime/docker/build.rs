//! Builds run `/pontoon/build` in a temporary container, except those of Dockerfiles.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Seek};
use std::path::Path;
use std::time::Duration;

use bollard::body_try_stream;
use bollard::errors::Error as EngineError;
use bollard::models::{ContainerCreateBody, HostConfig};
use bollard::query_parameters::{
    InspectContainerOptions, KillContainerOptions, ListContainersOptionsBuilder, UploadToContainerOptionsBuilder,
};
use flate2::read::GzDecoder;
use futures_util::StreamExt;
use pontoon_model::{BuildSpec, Runtime, Timestamp};
use pontoon_proto::LogLine;
use tar::{Builder, EntryType, Header};
use tokio::sync::mpsc;
use tokio_util::io::ReaderStream;

use super::admission::{self, Allowance};
use super::image_builder::Needed;
use super::servo::{LOG_FILE, limits, log_config};
use super::{DockerRuntime, USER, caches, describe, labels, logs, network, status, unreachable};
use crate::bundles::archive::{self, APP_ID, ArchiveError};
use crate::runtime::{BuildJob, RuntimeError};

/// Where the certificates are mounted in build containers.
const CA_INSIDE: &str = "/etc/ssl/certs/ca-certificates.crt";
/// Environment variables that make common tools use them.
const CA_VARIABLES: [&str; 6] =
    ["SSL_CERT_FILE", "PIP_CERT", "REQUESTS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO"];
/// Copied from the environment of the agent, so that builds use the same proxy.
pub(super) const PROXY_VARIABLES: [&str; 6] =
    ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy"];
/// How long to wait for the exit code of a build after its output has ended.
const OUTPUT_MARGIN: Duration = Duration::from_secs(5);
/// Makes the kernel end a build before anything else when the machine runs out of memory: it may use more than it reserves.
pub(super) const OOM_SCORE: i64 = 1000;
/// On build images whose script runs `[build] command` and the hooks.
const STEPS_LABEL: &str = "pontoon.steps";

impl DockerRuntime {
    pub(super) async fn run_build(&self, job: BuildJob) -> Result<(), RuntimeError> {
        let name = format!("pontoon-{}-{}-{}", self.settings.cluster, self.settings.host, job.spec.id);
        let building = async {
            match job.spec.runtime().is_image() {
                true => self.build_image(&job).await,
                false => self.build_in(&name, &job).await,
            }
        };
        let result = tokio::select! {
            result = building => result,
            () = job.cancel.cancelled() => Err(RuntimeError::Build("the build was cancelled".into())),
        };
        if let Err(error) = self.remove_container(&name).await {
            tracing::warn!(container = name, error = describe(&error), "cannot remove a build container");
        }
        self.end_build_wall().await;
        result
    }

    pub(super) async fn remove_old_builds(&self) -> Result<(), RuntimeError> {
        let mut filter = self.label_filter();
        filter.entry("label").or_default().push(labels::BUILD.into());
        let options = ListContainersOptionsBuilder::default().all(true).filters(&filter).build();
        for container in self.engine.list_containers(Some(options)).await.map_err(unreachable)? {
            if let Some(id) = container.id {
                self.remove_container(&id).await.map_err(unreachable)?;
            }
        }
        Ok(())
    }

    async fn build_in(&self, name: &str, job: &BuildJob) -> Result<(), RuntimeError> {
        let engine_failed = |error: EngineError| failed(format!("cannot run the build: {}", describe(&error)));
        let network = self.build_network(&job.spec).await?;
        caches::note_use(&self.settings, &job.spec);
        super::renewal::note_use(&self.settings, &job.spec.runtime());
        // Left over if the agent was killed during this build.
        self.remove_container(name).await.map_err(engine_failed)?;
        let allowance = Allowance::of_build(&self.settings);
        let needed = images_needed(job).await;
        if Runtime::has_own_steps(&job.spec.env) && self.has_outdated_image(&job.spec).await {
            self.build_images(job, needed).await?;
        }
        let create = || admission::create(&self.engine, name, self.build_body(&job.spec, needed, &network), &allowance);
        match create().await {
            Err(error) if status(&error) == Some(404) => {
                self.build_images(job, needed).await?;
                create().await.map_err(engine_failed)?;
            }
            created => created.map_err(engine_failed)?,
        }
        self.put_source(name, &job.source).await?;
        network::start(&self.engine, &self.settings, name).await.map_err(engine_failed)?;
        self.follow(name, job).await?;
        self.take_bundle(name, job).await
    }

    /// Whether the build image is one of a released version, whose script would skip the app's own steps.
    async fn has_outdated_image(&self, spec: &BuildSpec) -> bool {
        let image = self.engine.inspect_image(&spec.runtime().build_image()).await;
        image.is_ok_and(|image| {
            !image.config.and_then(|config| config.labels).is_some_and(|all| all.contains_key(STEPS_LABEL))
        })
    }

    /// Builds the images of the app's runtime, which are missing at its first build on this host.
    async fn build_images(&self, job: &BuildJob, needed: Needed) -> Result<(), RuntimeError> {
        let runtime = job.spec.runtime();
        let text =
            format!("-----> Building the images for {runtime} apps on this host (only once, takes some minutes)");
        let at = Some(Timestamp(pontoon_kit::clock::unix_millis()));
        // Only fails if nothing reads the log.
        let _ = job.output.send(LogLine { at, stderr: false, text }).await;
        let (image, _) = command_of(&job.spec, needed);
        let missing = |why| failed(RuntimeError::ImageMissing { image, why }.to_string());
        self.image_builder.build(&runtime, needed, Some(&job.output)).await.map_err(missing)
    }

    fn build_body(&self, spec: &BuildSpec, needed: Needed, network: &str) -> ContainerCreateBody {
        let mut env: BTreeMap<String, String> = spec.env.clone();
        env.extend(PROXY_VARIABLES.iter().filter_map(|name| Some(((*name).to_owned(), std::env::var(name).ok()?))));
        env.extend(spec.layered.then(|| ("PONTOON_LAYERS".to_owned(), "1".to_owned())));
        let mut binds = vec![format!("{}:/cache", caches::name_of(&self.settings, spec))];
        if let Some(bundle) = &self.settings.ca_bundle {
            binds.push(format!("{}:{CA_INSIDE}:ro", bundle.display()));
            env.extend(CA_VARIABLES.iter().map(|name| ((*name).to_owned(), CA_INSIDE.to_owned())));
        }
        let mut build_labels = labels::own(&self.settings);
        build_labels.insert(labels::BUILD.into(), spec.id.0.to_string());
        let (image, entrypoint) = command_of(spec, needed);
        ContainerCreateBody {
            image: Some(image),
            user: Some(USER.into()),
            env: Some(env.into_iter().map(|(name, value)| format!("{name}={value}")).collect()),
            entrypoint: Some(entrypoint),
            cmd: Some(Vec::new()),
            working_dir: Some("/app".into()),
            labels: Some(build_labels),
            host_config: Some(HostConfig {
                binds: Some(binds),
                network_mode: Some(network.to_owned()),
                log_config: Some(log_config(LOG_FILE)),
                // Reaps processes that the build leaves behind.
                init: Some(true),
                // Servos have priority.
                cpu_shares: Some(256),
                oom_score_adj: Some(OOM_SCORE),
                ..limits(spec.size, self.limits)
            }),
            ..Default::default()
        }
    }

    /// Copies the source to `/app` and gives the root of the cache volume to the build user.
    async fn put_source(&self, name: &str, source: &Path) -> Result<(), RuntimeError> {
        let (source, folder) = (source.to_owned(), self.settings.temporary.clone());
        let file = pontoon_kit::spawn_blocking(move || source_tar(&source, &folder))
            .await
            .map_err(|error| failed(error.to_string()))?
            .map_err(|error| failed(format!("the source cannot be unpacked: {error}")))?;
        let stream = ReaderStream::with_capacity(tokio::fs::File::from_std(file), 256 * 1024);
        let options = UploadToContainerOptionsBuilder::default().path("/").build();
        self.engine
            .upload_to_container(name, Some(options), body_try_stream(stream))
            .await
            .map_err(|error| failed(format!("cannot copy the source to the build container: {}", describe(&error))))
    }

    /// Forwards the output until the build ends. Fails unless the build succeeded.
    async fn follow(&self, name: &str, job: &BuildJob) -> Result<(), RuntimeError> {
        let output = job.output.clone();
        let mut lines = logs::read(&self.engine, name, None, None, true);
        let copying = async move {
            while let Some(line) = lines.next().await {
                let Ok(line) = line else { return };
                if output.send(line).await.is_err() {
                    return;
                }
            }
        };
        if tokio::time::timeout(job.spec.timeout, copying).await.is_err() {
            let killed = self.engine.kill_container(name, None::<KillContainerOptions>).await;
            killed.map_err(|error| failed(describe(&error)))?;
            log(&job.output, "the build was stopped").await;
            return Err(failed(format!("the build took longer than {} s and was stopped", job.spec.timeout.as_secs())));
        }
        let state = tokio::time::timeout(OUTPUT_MARGIN, self.wait_for_exit(name))
            .await
            .map_err(|_| failed("the connection to the output of the build was lost".to_owned()))??;
        match state {
            (0, _) => Ok(()),
            (_, true) => Err(failed(format!("the build exceeded its memory limit of {}", job.spec.size.memory))),
            (code, _) => Err(failed(format!("the build failed with exit code {code}"))),
        }
    }

    /// Waits until the build has exited. Returns its exit code and whether it ran out of memory.
    pub(super) async fn wait_for_exit(&self, name: &str) -> Result<(i64, bool), RuntimeError> {
        loop {
            let container = self
                .engine
                .inspect_container(name, None::<InspectContainerOptions>)
                .await
                .map_err(|error| failed(format!("cannot inspect the build container: {}", describe(&error))))?;
            let state = container.state.unwrap_or_default();
            if state.running != Some(true) {
                return Ok((state.exit_code.unwrap_or(-1), state.oom_killed == Some(true)));
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// A Procfile app without `bin/build`, such as a database, has nothing to build. Its packages are then not installed a second time, in a
/// build image.
async fn images_needed(job: &BuildJob) -> Needed {
    let (runtime, source) = (job.spec.runtime(), job.source.clone());
    if !runtime.name().starts_with("procfile")
        || runtime.packages().next().is_none()
        || Runtime::has_own_steps(&job.spec.env)
    {
        return Needed::BothImages;
    }
    match pontoon_kit::spawn_blocking(move || may_have_build_script(File::open(source)?)).await {
        Ok(Ok(false)) => Needed::RunImage,
        _ => Needed::BothImages,
    }
}

fn may_have_build_script(source: impl io::Read) -> io::Result<bool> {
    for entry in tar::Archive::new(GzDecoder::new(source)).entries()? {
        let entry = entry?;
        let is_link = entry.header().entry_type().is_symlink();
        if entry.path()?.ends_with("bin/build") || (is_link && entry.path()?.ends_with("bin")) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The image and the entry point of a build.
fn command_of(spec: &BuildSpec, needed: Needed) -> (String, Vec<String>) {
    match needed {
        Needed::BothImages => (spec.runtime().build_image(), vec!["/pontoon/build".into()]),
        Needed::RunImage => (spec.runtime().run_image(), vec!["echo".into(), "-----> Nothing to build".into()]),
    }
}

pub(super) fn failed(why: String) -> RuntimeError {
    RuntimeError::Build(why)
}

pub(super) fn with_causes(error: &dyn std::error::Error) -> String {
    match error.source() {
        Some(source) => format!("{error}: {}", with_causes(source)),
        None => error.to_string(),
    }
}

pub(super) async fn log(output: &mpsc::Sender<LogLine>, text: &str) {
    let at = Some(Timestamp(pontoon_kit::clock::unix_millis()));
    // The reader may have stopped already; this line is not essential.
    let _ = output.send(LogLine { at, stderr: true, text: text.to_owned() }).await;
}

/// Creates an uncompressed tar to unpack at the root of the container: `app/…` with the source, and an empty `cache/`.
fn source_tar(source: &Path, folder: &Path) -> Result<File, ArchiveError> {
    let mut file = tempfile::tempfile_in(folder)?;
    let reader = GzDecoder::new(BufReader::new(File::open(source)?));
    archive::rewrite_source(reader, io::BufWriter::new(&mut file))?;
    // Overwrite the two empty blocks at the end of the archive.
    file.seek(io::SeekFrom::End(-1024))?;
    let mut header = Header::new_gnu();
    header.set_entry_type(EntryType::Directory);
    header.set_uid(APP_ID);
    header.set_gid(APP_ID);
    header.set_mode(0o755);
    header.set_size(0);
    let mut builder = Builder::new(&mut file);
    builder.append_data(&mut header, "cache", io::empty())?;
    builder.into_inner()?;
    file.rewind()?;
    Ok(file)
}
