//! Builds images from Dockerfiles. Docker 23 and later get the file as the agent has understood it, for
//! [`buildkit`](super::buildkit). Older ones get an equivalent in their syntax, if possible for the
//! [`classic`](super::classic) builder, since their BuildKit has no limits.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek};
use std::path::Path;
use std::time::Duration;

use bollard::query_parameters::{CreateImageOptionsBuilder, InspectImageOptions};
use bollard::{ClientVersion, body_full};
use flate2::read::GzDecoder;
use futures_util::TryStreamExt;
use pontoon_kit::dockerfile::Dockerfile;
use pontoon_kit::{clock, text};
use pontoon_model::{BuildSpec, ImageTag, Runtime};
use tar::{Archive, Builder, Header};
use tempfile::NamedTempFile;

use super::build::{failed, with_causes};
use super::classic::NeedsBuildKit;
use super::downloads::{Downloader, Relay};
use super::recipe::{NotPulled, RateLimited, Recipe, say};
use crate::bundles::archive;
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::engine::socket::Failure;
use crate::runtime::docker::engine::{describe, status};
use crate::runtime::docker::images::image::REPOSITORY;
use crate::runtime::docker::images::logins::Logins;
use crate::runtime::docker::images::{official, own_image, tags};
use crate::runtime::docker::network::bridge::PROXY_VARIABLES;
use crate::runtime::{BuildJob, RuntimeError, logins_in};

/// That of Docker 23, whose BuildKit knows heredocs and `cgroup-parent`.
const RECENT_API: ClientVersion = ClientVersion { major_version: 1, minor_version: 42 };

const RATE_LIMIT_PAUSES: [Duration; 2] = [Duration::from_secs(15), Duration::from_secs(45)];

#[derive(Debug, thiserror::Error)]
#[error("the build lacks no official image")]
struct NothingToMirror;

impl DockerRuntime {
    /// Makes the image of an app that is one, and saves it as the bundle.
    pub(in crate::runtime::docker) async fn build_image(&self, job: &BuildJob) -> Result<(), RuntimeError> {
        let making = async {
            match &job.spec.dockerfile {
                Some(path) => self.build_patiently(path, job).await,
                None => own_image::load_upload(&self.engine, job.source.clone()).await.map_err(failed),
            }
        };
        let limit = job.spec.timeout;
        let made = tokio::time::timeout(limit, making).await;
        let image =
            made.map_err(|_| failed(format!("the build took longer than {} s and was stopped", limit.as_secs())))??;
        let port = self.save_image(&image, job).await?;
        say(job, &format!("-----> The image is ready; by default, requests go to port {port}")).await;
        Ok(())
    }

    pub(super) fn has_recent_buildkit(&self) -> bool {
        self.engine.client_version() >= RECENT_API
    }

    /// Docker does not tell how long a registry has asked it to wait. A limit for each minute is over after these pauses.
    async fn build_patiently(&self, path: &str, job: &BuildJob) -> Result<String, RuntimeError> {
        let mut pauses = RATE_LIMIT_PAUSES.into_iter();
        loop {
            let built = self.build_from_any_registry(path, job).await;
            let is_limited = built.as_ref().is_err_and(|error| error.is::<RateLimited>());
            let Some(pause) = pauses.next().filter(|_| is_limited) else {
                return built.map_err(|error| match error.downcast_ref() {
                    Some(RuntimeError::BuildOutOfMemory) => RuntimeError::BuildOutOfMemory,
                    _ => failed(with_causes(&*error)),
                });
            };
            say(job, &format!("-----> A registry limits the rate of pulls; trying again in {} s", pause.as_secs()))
                .await;
            tokio::time::sleep(pause).await;
        }
    }

    /// If a registry limits the rate of pulls, official images come from a mirror. If no mirror gives them either, the
    /// error is that of the limit.
    async fn build_from_any_registry(&self, path: &str, job: &BuildJob) -> Result<String, Failure> {
        let limited = match self.build_dockerfile(path, job, None).await {
            Err(error) if error.is::<RateLimited>() => error,
            built => return built,
        };
        for mirror in official::mirrors() {
            match self.build_dockerfile(path, job, Some(&mirror)).await {
                Err(error) if error.is::<NothingToMirror>() => break,
                Err(error) if error.is::<RateLimited>() || error.is::<NotPulled>() => {
                    say(job, &format!("       {error}")).await;
                }
                built => return built,
            }
        }
        Err(limited)
    }

    /// The names in `mirror` of the official images that this host lacks.
    async fn missing_in(&self, mirror: &str, images: &BTreeSet<String>) -> BTreeMap<String, String> {
        let mut names = BTreeMap::new();
        for name in images {
            let Some(other) = official::in_mirror(name, mirror) else { continue };
            let found = self.engine.inspect_image(name, None::<InspectImageOptions>).await;
            if found.is_err_and(|error| status(&error) == Some(404)) {
                names.insert(name.clone(), other);
            }
        }
        names
    }

    /// Whether it is the Dockerfile of `deploy --image`, with a tag that may have moved since this host has pulled it.
    async fn is_only_pulled_tag(
        &self,
        path: &str,
        text: &str,
        logins: &Logins,
        job: &BuildJob,
    ) -> Result<bool, Failure> {
        let ["FROM", name] = Vec::from_iter(text.split_whitespace().take(3))[..] else { return Ok(false) };
        // A compose file has `--pull` for that, as in Docker Compose.
        if name.contains('@') || path == Runtime::COMPOSE_DOCKERFILE {
            return Ok(false);
        }
        let Ok(image) = self.engine.inspect_image(name, None::<InspectImageOptions>).await else { return Ok(false) };
        self.check_login(name, true, logins).await?;
        let is_in_registry = tags::pulled_digest(&self.engine, &image, name, logins).await?.is_some()
            || tags::is_in_named_registry(&self.engine, name, logins).await?;
        if !is_in_registry {
            say(job, &format!("-----> Using this host's image {name} without a pull: it was made here")).await;
        }
        Ok(is_in_registry)
    }

    /// Returns the id of the image. Docker stops the build if this future is dropped.
    async fn build_dockerfile(&self, path: &str, job: &BuildJob, mirror: Option<&str>) -> Result<String, Failure> {
        let (source, folder, name) = (job.source.clone(), self.settings.temporary.clone(), path.to_owned());
        let (context, text) = pontoon_kit::spawn_blocking(move || context(&source, &folder, &name))
            .await?
            .map_err(|error| format!("cannot read the source: {}", with_causes(&*error)))?;
        let mut parsed = Dockerfile::parse(&text).map_err(|why| in_dockerfile(path, why))?;
        let logins = Logins::parse(logins_in(&job.spec.env))?;
        let pulls =
            job.spec.runtime().refresh().is_some() || self.is_only_pulled_tag(path, &text, &logins, job).await?;
        let recipe = Recipe { path, context, arguments: arguments(&parsed, &job.spec), logins, pulls };
        let in_file = |why| in_dockerfile(path, why);
        let known = BTreeMap::from_iter(super::classic::platform_arguments().chain(recipe.arguments.clone()));
        let pinned = job.spec.pinned.as_ref().filter(|tag| !pulls && parsed.only_tag() == Some(&tag.name));
        if let Some(digest) = pinned.and_then(|tag| tag.digest.as_ref()) {
            parsed.pin_only_tag(digest);
        }
        let mut images = parsed.pin_images(&known).map_err(in_file)?;
        let own_tag = parsed.only_tag().map(str::to_owned);
        if let Some(mirror) = mirror {
            let names = self.missing_in(mirror, &images).await;
            if names.is_empty() {
                return Err(NothingToMirror.into());
            }
            say(job, &format!("-----> A registry limits the rate of pulls; taking official images from {mirror}"))
                .await;
            parsed.rename_images(&names);
            images.extend(names.into_values());
        }
        self.check_images(images, &recipe.logins, job.spec.wall.is_none()).await?;
        let tag = match parsed.only_tag().zip(own_tag).filter(|_| job.spec.reports_tag) {
            // An image has the same digest in a mirror, and its updates follow the name that the app has asked for.
            Some((pulled, name)) => {
                self.tag_for_build(pulled, pulls, &recipe.logins).await.map(|tag| ImageTag { name, ..tag })
            }
            None => pinned.cloned(),
        };
        let mut _downloads = None;
        if let Some(wall) = &job.spec.wall {
            let relay = Relay::bind().await?;
            let downloader = Downloader { wall: wall.clone(), cluster: self.walls.cluster(), log: job.output.clone() };
            _downloads =
                parsed.relay_downloads(&known, &relay.url()?).map_err(in_file)?.then(|| relay.serve(downloader));
        }
        let image = match self.has_recent_buildkit() {
            true => self.build_with_buildkit(recipe.with_text(&parsed.to_string())?, job).await?,
            false => self.build_on_old_engine(recipe, &parsed, job).await?,
        };
        if let Some(tag) = tag {
            job.tag.get_or_init(|| tag);
        }
        Ok(image)
    }

    async fn build_on_old_engine(
        &self,
        mut recipe: Recipe<'_>,
        parsed: &Dockerfile,
        job: &BuildJob,
    ) -> Result<String, Failure> {
        let path = recipe.path;
        let heredoc_image = format!("{REPOSITORY}:build-{}-{}-heredocs", self.settings.cluster, job.spec.id);
        let host = &self.settings.host;
        let too_old = |why| in_dockerfile(path, format!("{why}; upgrade Docker on {host}, or change the line"));
        let old = parsed.for_old_engine(&heredoc_image).map_err(too_old)?;
        if !old.heredocs.is_empty() {
            self.import_files(&heredoc_image, &old.heredocs).await?;
        }
        if !old.needs_buildkit {
            let mut text = old.text.clone();
            if let Some(owner) = &job.spec.cache_owner {
                let mut separate = Dockerfile::parse(&text).map_err(|why| in_dockerfile(path, why))?;
                separate.separate_cache(owner);
                text = separate.to_string();
            }
            recipe = recipe.with_text(&text)?;
            match self.build_classic(&mut recipe, parsed, job).await {
                Err(error) if error.is::<NeedsBuildKit>() => {
                    say(job, &format!("-----> Starting again with BuildKit: {error}")).await
                }
                built => return built,
            }
        }
        self.build_with_buildkit(recipe.with_text(&old.text)?, job).await
    }

    /// Makes an image that has only these files. It is removed like an unused bundle.
    async fn import_files(&self, image: &str, files: &[(String, String)]) -> Result<(), Failure> {
        let mut archive = Builder::new(Vec::new());
        files.iter().try_for_each(|(path, content)| append(&mut archive, path, content))?;
        let options = CreateImageOptionsBuilder::default().from_src("-").repo(image).build();
        let answers = self.engine.create_image(Some(options), Some(body_full(archive.into_inner()?.into())), None);
        Ok(answers.try_for_each(async |_| Ok(())).await.map_err(|error| describe(&error))?)
    }
}

impl Recipe<'_> {
    /// Replaces the Dockerfile: a later file of an archive replaces an earlier one.
    fn with_text(self, text: &str) -> io::Result<Self> {
        let mut file = self.context.as_file();
        // Two empty blocks end an archive.
        file.seek(io::SeekFrom::End(-1024))?;
        let mut archive = Builder::new(file);
        append(&mut archive, self.path, text)?;
        archive.into_inner()?;
        Ok(self)
    }
}

/// `why` begins with the number of a line. Users do not have the file that is made for a compose service.
fn in_dockerfile(path: &str, why: String) -> String {
    let name = if path == Runtime::COMPOSE_DOCKERFILE { "the service's Dockerfile" } else { path };
    format!("{name}, {why}")
}

/// The variables of the app that the Dockerfile declares, and the proxies of the agent. Those that configure BuildKit are not for apps.
fn arguments(dockerfile: &Dockerfile, spec: &BuildSpec) -> BTreeMap<String, String> {
    let (declared, mut known) = (dockerfile.arguments(), spec.env.clone());
    known.retain(|name, _| declared.contains(name.as_str()) && !name.starts_with("BUILDKIT_"));
    known.extend(PROXY_VARIABLES.iter().filter_map(|name| Some(((*name).to_owned(), std::env::var(name).ok()?))));
    known
}

/// Returns the source as an uncompressed tar, and the text of its Dockerfile.
fn context(source: &Path, folder: &Path, dockerfile: &str) -> Result<(NamedTempFile, String), Failure> {
    let file = NamedTempFile::new_in(folder)?;
    archive::rewrite_context(GzDecoder::new(BufReader::new(File::open(source)?)), BufWriter::new(file.as_file()))?;
    for entry in Archive::new(BufReader::new(file.reopen()?)).entries()? {
        let mut entry = entry?;
        if entry.path()?.to_str() == Some(dockerfile) {
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes)?;
            return Ok((file, text::decode_lossy(&bytes).into_owned()));
        }
    }
    Err(format!("it has no file {dockerfile}").into())
}

fn append(archive: &mut Builder<impl io::Write>, name: &str, text: &str) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_mode(0o644);
    header.set_mtime(clock::unix_millis() / 1000);
    header.set_size(text.len() as u64);
    archive.append_data(&mut header, name, text.as_bytes())
}
