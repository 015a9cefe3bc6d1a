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
    InspectContainerOptions, InspectImageOptions, KillContainerOptions, ListContainersOptionsBuilder,
    UploadToContainerOptionsBuilder,
};
use flate2::read::GzDecoder;
use futures_util::StreamExt;
use pontoon_model::{BuildSpec, Runtime, Timestamp};
use pontoon_proto::LogLine;
use tokio::sync::mpsc;
use tokio_util::io::ReaderStream;

use super::kill_switch::KillSwitch;
use crate::bundles::archive::{self, ArchiveError};
use crate::bundles::assets;
use crate::runtime::docker::containers::admission::{self, Allowance};
use crate::runtime::docker::containers::limits::{LOG_FILE, limits, log_config};
use crate::runtime::docker::containers::{labels, logs};
use crate::runtime::docker::engine::{describe, status, unreachable};
use crate::runtime::docker::images::image_builder::Needed;
use crate::runtime::docker::network::bridge::{self, PROXY_VARIABLES};
use crate::runtime::docker::storage::caches;
use crate::runtime::docker::{DockerRuntime, USER};
use crate::runtime::{BuildJob, RuntimeError, logins_in};

/// Where the certificates are mounted in build containers.
const CA_INSIDE: &str = "/etc/ssl/certs/ca-certificates.crt";
/// Environment variables that make common tools use them.
const CA_VARIABLES: [&str; 6] =
    ["SSL_CERT_FILE", "PIP_CERT", "REQUESTS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO"];
/// For Docker to say how a build has ended, beyond the build's own limit. A busy engine can take a minute.
const EXIT_MARGIN: Duration = Duration::from_secs(5 * 60);
/// How often Docker may fail to say that, a second apart.
const INSPECT_TRIES: u32 = 30;
/// For the bundle with the previous assets. The build can do without.
const PREVIOUS_TIMEOUT: Duration = Duration::from_secs(60);
/// Makes the kernel end a build before anything else when the machine runs out of memory.
pub(super) const OOM_SCORE: i64 = 1000;
/// On build images whose scripts take the plan. `images/build.sh` sets it.
const STEPS_LABEL: (&str, &str) = ("pontoon.steps", "3");

impl DockerRuntime {
    pub(in crate::runtime::docker) async fn run_build(&self, mut job: BuildJob) -> Result<(), RuntimeError> {
        job.spec.env = with_plan(&job).await?;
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

    pub(in crate::runtime::docker) async fn remove_old_builds(&self) -> Result<(), RuntimeError> {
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
        crate::runtime::docker::images::renewal::note_use(&self.settings, &job.spec.runtime());
        crate::runtime::docker::images::renewal::note_use(&self.settings, &builder_of(&job.spec));
        // Left over if the agent was killed during this build.
        self.remove_container(name).await.map_err(engine_failed)?;
        let allowance = Allowance::of_build(&self.settings);
        let needed = images_needed(job).await;
        if needed == Needed::BothImages && self.has_outdated_image(&job.spec).await {
            self.build_images(job, needed).await?;
        }
        let create = || admission::create(&self.engine, name, self.build_body(job, needed, &network), &allowance);
        match create().await {
            Err(error) if status(&error) == Some(404) => {
                self.build_images(job, needed).await?;
                create().await.map_err(engine_failed)?;
            }
            created => created.map_err(engine_failed)?,
        }
        self.put_source(name, job).await?;
        if let Err(why) = self.put_previous_assets(name, job).await {
            log(&job.output, &format!("       pages that are open may miss the live release's assets: {why}")).await;
        }
        bridge::start(&self.engine, &self.settings, name).await.map_err(engine_failed)?;
        let kill_switch = KillSwitch::of(&self.engine, name).await;
        self.follow(name, job).await?;
        drop(kill_switch);
        self.take_bundle(name, job, needed == Needed::BothImages).await
    }

    /// Whether the scripts in the build image are those of another version.
    async fn has_outdated_image(&self, spec: &BuildSpec) -> bool {
        let Ok(image) = self.engine.inspect_image(&builder_of(spec).build_image(), None::<InspectImageOptions>).await
        else {
            return false;
        };
        let labels = image.config.and_then(|config| config.labels).unwrap_or_default();
        labels.get(STEPS_LABEL.0).map(String::as_str) != Some(STEPS_LABEL.1)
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
        let logins = logins_in(&job.spec.env);
        self.image_builder.build(&builder_of(&job.spec), needed, logins, Some(&job.output)).await.map_err(missing)
    }

    fn build_body(&self, job: &BuildJob, needed: Needed, network: &str) -> ContainerCreateBody {
        let spec = &job.spec;
        let mut env: BTreeMap<String, String> = spec.env.clone();
        let own = Vec::from_iter(spec.env.keys().map(String::as_str).filter(|name| !name.starts_with("PONTOON_")));
        env.insert("PONTOON_VARIABLES".to_owned(), own.join(" "));
        env.extend(PROXY_VARIABLES.iter().filter_map(|name| Some(((*name).to_owned(), std::env::var(name).ok()?))));
        env.extend(spec.layered.then(|| ("PONTOON_LAYERS".to_owned(), "1".to_owned())));
        let mut binds = vec![format!("{}:/cache", caches::name_of(&self.settings, spec))];
        binds.extend(caches::workspace_of(&self.settings, spec).map(|volume| format!("{volume}:/app")));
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
                memory_swap: i64::try_from((spec.size.memory + job.swap).0).ok(),
                ..limits(spec.size, self.limits)
            }),
            ..Default::default()
        }
    }

    /// Copies the source to `/app`, or beside it if that has the files of the last build.
    async fn put_source(&self, name: &str, job: &BuildJob) -> Result<(), RuntimeError> {
        let (source, folder) = (job.source.clone(), self.settings.temporary.clone());
        let file = pontoon_kit::spawn_blocking(move || source_tar(&source, &folder))
            .await
            .map_err(|error| failed(error.to_string()))?
            .map_err(|error| failed(format!("the source cannot be unpacked: {error}")))?;
        let place = if caches::workspace_of(&self.settings, &job.spec).is_some() { "/tmp" } else { "/" };
        let copied = self.unpack_in(name, place, file).await;
        copied.map_err(|why| failed(format!("cannot copy the source to the build container: {why}")))
    }

    async fn put_previous_assets(&self, name: &str, job: &BuildJob) -> Result<(), String> {
        let Some(previous) = job.spec.previous else { return Ok(()) };
        let fetched = tokio::time::timeout(PREVIOUS_TIMEOUT, job.blobs.ensure(previous)).await;
        let bundle = fetched.map_err(|_| "fetching them took too long")?.map_err(|error| error.to_string())?;
        let folder = self.settings.temporary.clone();
        let copying = pontoon_kit::spawn_blocking(move || {
            let file = tempfile::tempfile_in(folder)?;
            Ok::<_, ArchiveError>(assets::copy(&bundle, io::BufWriter::new(&file))?.then_some(file))
        });
        match copying.await.map_err(|error| error.to_string())?.map_err(|error| error.to_string())? {
            Some(file) => self.unpack_in(name, "/tmp", file).await,
            None => Ok(()),
        }
    }

    async fn unpack_in(&self, container: &str, folder: &str, mut archive: File) -> Result<(), String> {
        archive.rewind().map_err(|error| error.to_string())?;
        let stream = ReaderStream::with_capacity(tokio::fs::File::from_std(archive), 256 * 1024);
        let options = UploadToContainerOptionsBuilder::default().path(folder).build();
        let uploading = self.engine.upload_to_container(container, Some(options), body_try_stream(stream));
        uploading.await.map_err(|error| describe(&error))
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
        let deadline = tokio::time::Instant::now() + job.spec.timeout;
        if tokio::time::timeout_at(deadline, copying).await.is_err() {
            let killed = self.engine.kill_container(name, None::<KillContainerOptions>).await;
            killed.map_err(|error| failed(describe(&error)))?;
            log(&job.output, "the build was stopped").await;
            return Err(failed(format!("the build took longer than {} s and was stopped", job.spec.timeout.as_secs())));
        }
        // The output also ends if its connection breaks, and then the build goes on.
        let late = |_| failed("Docker has not reported the end of the build; check its log on that host".to_owned());
        let state = tokio::time::timeout_at(deadline + EXIT_MARGIN, wait_for_exit(&self.engine, name))
            .await
            .map_err(late)??;
        match state {
            (0, _) => Ok(()),
            (_, true) => Err(RuntimeError::BuildOutOfMemory),
            (code, _) => Err(failed(format!("the build failed with exit code {code}"))),
        }
    }
}

/// Waits until the build has exited. Returns its exit code and whether it ran out of memory.
pub(super) async fn wait_for_exit(engine: &bollard::Docker, name: &str) -> Result<(i64, bool), RuntimeError> {
    let mut failures = 0;
    loop {
        let container = match engine.inspect_container(name, None::<InspectContainerOptions>).await {
            Ok(container) => container,
            Err(error) if status(&error) == Some(404) || failures == INSPECT_TRIES => {
                return Err(failed(format!("cannot inspect the build container: {}", describe(&error))));
            }
            Err(_) => {
                failures += 1;
                tokio::time::sleep(Duration::from_secs(1)).await;
                continue;
            }
        };
        let state = container.state.unwrap_or_default();
        if state.running != Some(true) {
            return Ok((state.exit_code.unwrap_or(-1), state.oom_killed == Some(true)));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn with_plan(job: &BuildJob) -> Result<BTreeMap<String, String>, RuntimeError> {
    let (source, runtime, mut env) = (job.source.clone(), job.spec.runtime(), job.spec.env.clone());
    let planning = pontoon_kit::spawn_blocking(move || {
        pontoon_source::complete_plan(&source, &runtime, &mut env).map_err(|error| failed(error.to_string()))?;
        Ok(env)
    });
    planning.await.map_err(|error| failed(error.to_string()))?
}

/// The runtime of its build image.
fn builder_of(spec: &BuildSpec) -> Runtime {
    spec.env.get(Runtime::NODE).map_or_else(|| spec.runtime(), |version| spec.runtime().with_node(version))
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
        Needed::BothImages => (builder_of(spec).build_image(), vec!["/pontoon/build".into()]),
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

/// Creates an uncompressed tar with the source in `app/`.
fn source_tar(source: &Path, folder: &Path) -> Result<File, ArchiveError> {
    let mut file = tempfile::tempfile_in(folder)?;
    let reader = GzDecoder::new(BufReader::new(File::open(source)?));
    archive::rewrite_source(reader, io::BufWriter::new(&mut file))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use serde_json::json;

    use super::*;
    use crate::runtime::docker::engine::mock::MockEngine;

    #[tokio::test]
    async fn a_busy_engine_is_asked_again_how_a_build_has_ended() {
        let calls = AtomicU32::new(0);
        let engine = MockEngine::start(move |_, path| match (path, calls.fetch_add(1, Ordering::Relaxed)) {
            ("/containers/gone/json", _) => (404, json!({"message": "no such container"})),
            (_, 0) => (500, json!({"message": "context deadline exceeded"})),
            (_, call) => (200, json!({"State": {"Running": call < 3, "ExitCode": 0}})),
        });
        assert_eq!(wait_for_exit(&engine.client(), "build").await.unwrap(), (0, false));
        assert!(wait_for_exit(&engine.client(), "gone").await.is_err());
    }
}
