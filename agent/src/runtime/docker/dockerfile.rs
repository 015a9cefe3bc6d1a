//! Builds images from Dockerfiles with Docker's classic builder, which limits memory and CPU like a container's. Those with
//! `RUN --mount` go to [`buildkit`](super::buildkit).

use std::collections::{BTreeSet, HashMap};
use std::error::Error;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek};
use std::path::Path;

use bollard::auth::DockerCredentials;
use bollard::body_try_stream;
use bollard::models::ContainerUpdateBody;
use bollard::query_parameters::{BuildImageOptions, BuildImageOptionsBuilder, TagImageOptionsBuilder};
use data_encoding::BASE64;
use flate2::read::GzDecoder;
use futures_util::StreamExt;
use pontoon_kit::dockerfile::Dockerfile;
use pontoon_kit::{clock, text};
use pontoon_model::{BuildSpec, CpuMillis, MemoryBytes, Timestamp};
use pontoon_proto::LogLine;
use serde::Deserialize;
use tar::{Archive, Builder, Header};
use tokio_util::io::ReaderStream;

use super::build::{PROXY_VARIABLES, failed, with_causes};
use super::image::REPOSITORY;
use super::own_image::{self, platform};
use super::servo::limits;
use super::{DockerRuntime, describe, pulled, status};
use crate::runtime::{BuildJob, RuntimeError};
use crate::{archive, lines};

/// The period of CPU limits in microseconds: Docker's default.
const CPU_PERIOD: i32 = 100_000;
/// The classic builder colours what a command writes to stderr.
const COLOURS: [&str; 2] = ["\u{1b}[91m", "\u{1b}[0m"];

impl DockerRuntime {
    /// Makes the image of an app that is one, and saves it as the bundle.
    pub(super) async fn build_image(&self, job: &BuildJob) -> Result<(), RuntimeError> {
        let making = async {
            match &job.spec.dockerfile {
                Some(path) => self.build_dockerfile(path, job).await,
                None => own_image::load_upload(&self.engine, job.source.clone()).await.map_err(failed),
            }
        };
        let limit = job.spec.timeout;
        let made = tokio::time::timeout(limit, making).await;
        let image =
            made.map_err(|_| failed(format!("the build took longer than {} s and was stopped", limit.as_secs())))??;
        let port = self.save_image(&image, job).await?;
        say(job, &format!("-----> The image is ready; requests go to port {port}")).await;
        Ok(())
    }

    /// Returns the id of the image. Docker stops the build if this future is dropped.
    async fn build_dockerfile(&self, path: &str, job: &BuildJob) -> Result<String, RuntimeError> {
        self.renew_network().await?;
        let (source, folder, name) = (job.source.clone(), self.settings.temporary.clone(), path.to_owned());
        let (context, dockerfile) = tokio::task::spawn_blocking(move || context(&source, &folder, &name))
            .await
            .map_err(|error| failed(error.to_string()))?
            .map_err(|error| failed(format!("cannot read the source: {}", with_causes(&*error))))?;
        if !dockerfile.has_mounts {
            return self.build_classic(path, context, &dockerfile.arguments, job).await;
        }
        // Through this API, BuildKit gets no registry logins and does not say what it pulls.
        say(job, "-----> Pulling the base images").await;
        let base_images = tempfile::tempfile_in(&self.settings.temporary)
            .and_then(|file| append(file, path, &dockerfile.base_images()))
            .map_err(|error| failed(format!("cannot write a temporary file: {error}")))?;
        self.build_classic(path, base_images, &dockerfile.arguments, job).await?;
        self.build_with_buildkit(path, context, arguments(&dockerfile.arguments, &job.spec), job).await
    }

    async fn build_classic(
        &self,
        path: &str,
        context: File,
        declared: &BTreeSet<String>,
        job: &BuildJob,
    ) -> Result<String, RuntimeError> {
        let context = ReaderStream::with_capacity(tokio::fs::File::from_std(context), 256 * 1024);
        let engine = self.engine.clone().with_timeout(job.spec.timeout);
        let options = self.build_options(path, declared, &job.spec);
        let logins = logins(&job.spec).map_err(failed)?;
        let mut answers = engine.build_image(options, Some(logins), Some(body_try_stream(context)));
        let (mut output, mut image) = (Output::default(), None);
        while let Some(answer) = answers.next().await {
            let answer = answer.map_err(|error| failed(output.explain(describe(&error), job.spec.size.memory)))?;
            image = answer.aux.and_then(|aux| aux.id).or(image);
            if let Some(status) = answer.status.filter(|_| answer.progress_detail.is_none()) {
                pulled::note(&self.settings, &status);
                say(job, &status).await;
            }
            for line in output.read(&answer.stream.unwrap_or_default()) {
                match line {
                    Line::Text(text) => say(job, &text).await,
                    Line::Container(id) => self.limit_processes(&id, &job.spec).await,
                    Line::Image(id) => self.keep_for_cache(&id, output.stage, &job.spec).await,
                }
            }
        }
        image.ok_or_else(|| failed("Docker did not report which image it has built".into()))
    }

    fn build_options(&self, path: &str, declared: &BTreeSet<String>, spec: &BuildSpec) -> BuildImageOptions {
        let (MemoryBytes(memory), CpuMillis(cpu)) = (spec.size.memory, spec.size.cpu);
        let memory = i32::try_from(memory).unwrap_or(i32::MAX);
        let mut options = BuildImageOptionsBuilder::default()
            .dockerfile(path)
            .buildargs(&arguments(declared, spec))
            .networkmode(&self.network())
            .forcerm(true)
            .memory(memory)
            // With swap; see `servo::limits`.
            .memswap(memory)
            // Servos have priority.
            .cpushares(256);
        if spec.runtime().refresh().is_some() {
            options = options.pull("true");
        }
        if let Some(cores) = self.limits.cores {
            options = options.cpuperiod(CPU_PERIOD).cpuquota(cpu.min(cores * 1000) as i32 * (CPU_PERIOD / 1000));
        }
        options.build()
    }

    /// Limits how many processes an instruction may have. The builder has no setting for this, but it names the container of each
    /// instruction as it starts it.
    async fn limit_processes(&self, container: &str, spec: &BuildSpec) {
        let limit = ContainerUpdateBody { pids_limit: limits(spec.size, self.limits).pids_limit, ..Default::default() };
        match self.engine.update_container(container, limit).await {
            Err(error) if status(&error) != Some(404) => {
                tracing::warn!(container, why = describe(&error), "cannot limit the processes of a build");
            }
            _ => {}
        }
    }

    /// Names the newest image of a build stage, so that the next build can use it and it is removed like an unused bundle.
    async fn keep_for_cache(&self, id: &str, stage: u32, spec: &BuildSpec) {
        let tag = format!("build-{}-{}-{stage}", self.settings.cluster, spec.id);
        let options = TagImageOptionsBuilder::default().repo(REPOSITORY).tag(&tag).build();
        if let Err(error) = self.engine.tag_image(id, Some(options)).await {
            tracing::debug!(id, why = describe(&error), "cannot tag a build's image");
        }
    }
}

pub(super) async fn say(job: &BuildJob, text: &str) {
    let at = Some(Timestamp(clock::unix_millis()));
    // Only fails if nothing reads the log.
    let _ = job.output.send(LogLine { at, stderr: false, text: lines::clip(text) }).await;
}

/// The app's logins for registries.
fn logins(spec: &BuildSpec) -> Result<HashMap<String, DockerCredentials>, String> {
    #[derive(Deserialize)]
    struct Config {
        #[serde(default)]
        auths: HashMap<String, Login>,
    }
    #[derive(Deserialize)]
    struct Login {
        auth: String,
    }
    let Some(text) = spec.env.get(BuildSpec::REGISTRY_LOGINS) else { return Ok(HashMap::new()) };
    let wrong =
        || format!("the variable {} is not valid; `pontoon registry login` writes it", BuildSpec::REGISTRY_LOGINS);
    let config: Config = serde_json::from_str(text).map_err(|_| wrong())?;
    let login = |(registry, login): (String, Login)| {
        let login = String::from_utf8(BASE64.decode(login.auth.as_bytes()).ok()?).ok()?;
        let (user, password) = login.split_once(':')?;
        let (username, password) = (Some(user.to_owned()), Some(password.to_owned()));
        Some((registry, DockerCredentials { username, password, ..DockerCredentials::default() }))
    };
    config.auths.into_iter().map(|given| login(given).ok_or_else(wrong)).collect()
}

/// The variables of the app that the Dockerfile declares, those that BuildKit defines, and the proxies of the agent.
fn arguments(declared: &BTreeSet<String>, spec: &BuildSpec) -> HashMap<String, String> {
    let architecture = platform();
    let mut known = HashMap::new();
    for kind in ["BUILD", "TARGET"] {
        known.insert(format!("{kind}PLATFORM"), format!("linux/{architecture}"));
        known.insert(format!("{kind}OS"), "linux".to_owned());
        known.insert(format!("{kind}ARCH"), architecture.to_owned());
    }
    known.extend(spec.env.clone());
    known.retain(|name, _| declared.contains(name));
    known.extend(PROXY_VARIABLES.iter().filter_map(|name| Some(((*name).to_owned(), std::env::var(name).ok()?))));
    known
}

/// Writes the source as an uncompressed tar with the Dockerfile in the syntax of Docker 20.10.
fn context(source: &Path, folder: &Path, dockerfile: &str) -> Result<(File, Dockerfile), Box<dyn Error + Send + Sync>> {
    let mut file = tempfile::tempfile_in(folder)?;
    let reader = GzDecoder::new(BufReader::new(File::open(source)?));
    archive::rewrite_context(reader, BufWriter::new(&mut file))?;
    file.rewind()?;
    let parsed = Dockerfile::parse(&find(&file, dockerfile)?)?;
    // A later file replaces an earlier one. Overwrite the two empty blocks at the end of the archive.
    file.seek(io::SeekFrom::End(-1024))?;
    Ok((append(file, dockerfile, &parsed.to_string())?, parsed))
}

/// Writes the last file of an archive, and rewinds the archive.
fn append(mut file: File, name: &str, text: &str) -> io::Result<File> {
    let mut header = Header::new_gnu();
    header.set_mode(0o644);
    header.set_mtime(clock::unix_millis() / 1000);
    header.set_size(text.len() as u64);
    let mut builder = Builder::new(&mut file);
    builder.append_data(&mut header, name, text.as_bytes())?;
    builder.into_inner()?;
    file.rewind()?;
    Ok(file)
}

fn find(archive: &File, name: &str) -> io::Result<String> {
    for entry in Archive::new(BufReader::new(archive)).entries()? {
        let mut entry = entry?;
        if entry.path()?.to_str() == Some(name) {
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes)?;
            return Ok(text::decode_lossy(&bytes).into_owned());
        }
    }
    Err(io::Error::other(format!("it has no file {name}")))
}

/// The output of a build.
#[derive(Default)]
struct Output {
    /// The beginning of a line.
    rest: String,
    /// The instruction that runs.
    instruction: String,
    /// How many `FROM` instructions have begun.
    stage: u32,
}

#[derive(Debug, PartialEq, Eq)]
enum Line {
    Text(String),
    /// This container runs the next instruction.
    Container(String),
    /// An instruction has ended with this image.
    Image(String),
}

impl Output {
    /// Returns the lines that `text` completes, without what only matters to Docker.
    fn read(&mut self, text: &str) -> Vec<Line> {
        self.rest.push_str(text);
        let Some(end) = self.rest.rfind('\n') else { return Vec::new() };
        let whole: String = self.rest.drain(..=end).collect();
        whole.lines().filter_map(|line| self.line(line)).collect()
    }

    fn line(&mut self, line: &str) -> Option<Line> {
        if let Some(note) = line.strip_prefix(" ---> ") {
            let (line, id): (fn(String) -> Line, &str) = match note.strip_prefix("Running in ") {
                Some(id) => (Line::Container, id),
                None => (Line::Image, note),
            };
            let is_id = id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
            return is_id.then(|| line(id.to_owned()));
        }
        if line.starts_with("Removing intermediate container ") {
            return None;
        }
        if let Some((_, instruction)) = line.strip_prefix("Step ").and_then(|step| step.split_once(" : ")) {
            self.stage += u32::from(instruction.starts_with("FROM "));
            self.instruction = instruction.to_owned();
        }
        Some(Line::Text(COLOURS.iter().fold(line.to_owned(), |line, colour| line.replace(colour, ""))))
    }

    /// Adds to an error of Docker what the user can do about it.
    fn explain(&self, error: String, memory: MemoryBytes) -> String {
        match self.instruction.split_once(' ') {
            Some(("FROM", _)) => format!(
                "Docker cannot pull the image of `{}`: {error}. Name one that this host has or can pull (a private \
                 one after `pontoon registry login`), or let Pontoon build the app without its Dockerfile, with \
                 [build] runtime in pontoon.toml",
                self.instruction
            ),
            Some(("ADD" | "COPY", _)) if error.contains("not found") || error.contains("no such file") => {
                format!("{error}. `pontoon deploy -v` lists the files that ignore rules leave out of the source")
            }
            _ if error.ends_with("returned a non-zero code: 137") => {
                format!("{error}. It was probably killed because builds have {memory} of memory")
            }
            _ => error,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pontoon_model::{BlobRef, BuildId, Digest, Language, Size};

    use super::*;

    #[test]
    fn the_output_shows_what_people_need() {
        let mut output = Output::default();
        let text = |text: &str| Line::Text(text.to_owned());
        assert_eq!(
            output.read("Step 1/3 : FROM debian AS one\n ---> 0123456789ab\nSte"),
            [text("Step 1/3 : FROM debian AS one"), Line::Image("0123456789ab".into())]
        );
        let rest = "p 2/3 : RUN make\n ---> Running in 0123456789ab\n\u{1b}[91mcareful\n\u{1b}[0mRemoving intermediate container 0123456789ab\n";
        let lines = [text("Step 2/3 : RUN make"), Line::Container("0123456789ab".into()), text("careful")];
        assert_eq!(output.read(rest)[..3], lines);
        assert_eq!((output.stage, output.instruction.as_str()), (1, "RUN make"));
        output.read("Step 3/3 : FROM two\n");
        assert_eq!(output.stage, 2);
    }

    #[test]
    fn logins_for_registries_are_those_of_docker() {
        let logins = |text: &str| {
            let env = [(BuildSpec::REGISTRY_LOGINS.to_owned(), text.to_owned())].into();
            logins(&BuildSpec { env, ..build() })
        };
        let known = logins(r#"{"auths":{"ghcr.io":{"auth":"bWU6YTpi","email":"a@b"}},"credsStore":"x"}"#).unwrap();
        let login = &known["ghcr.io"];
        assert_eq!((login.username.as_deref(), login.password.as_deref()), (Some("me"), Some("a:b")));
        assert!(super::logins(&build()).unwrap().is_empty() && logins("{}").unwrap().is_empty());
        for wrong in ["", "secret", r#"{"auths":{"ghcr.io":{"auth":"secret!"}}}"#, r#"{"auths":{"ghcr.io":{}}}"#] {
            let error = logins(wrong).unwrap_err();
            assert!(error.contains("pontoon registry login") && !error.contains("secret"), "{error}");
        }
    }

    fn build() -> BuildSpec {
        let source = BlobRef { digest: Digest([0; 32]), size: MemoryBytes(0) };
        BuildSpec {
            size: Size { memory: MemoryBytes(0), cpu: CpuMillis(0) },
            ..BuildSpec::new(BuildId(1), "shop".parse().unwrap(), source, Language::Python, Duration::ZERO)
        }
    }

    #[test]
    fn errors_say_what_to_do() {
        let explain = |instruction: &str, error: &str| {
            let output = Output { instruction: instruction.into(), ..Output::default() };
            output.explain(error.into(), MemoryBytes::mib(1024))
        };
        assert!(explain("FROM nope:1", "manifest unknown").contains("`FROM nope:1`: manifest unknown. Name one"));
        assert!(explain("COPY dist .", "COPY failed: file not found in build context").contains("deploy -v"));
        assert!(explain("RUN make", "The command 'make' returned a non-zero code: 137").contains("1G of memory"));
        assert_eq!(explain("RUN make", "x"), "x");
    }
}
