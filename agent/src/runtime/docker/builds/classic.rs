//! Builds images with Docker's classic builder, which limits memory and CPU like a container's.
//!
//! The request is sent without bollard, which cannot ask for more than 2 GiB of memory.

use std::io;

use bollard::models::{BuildInfo, ContainerUpdateBody};
use bollard::query_parameters::TagImageOptionsBuilder;
use data_encoding::BASE64URL;
use futures_util::{StreamExt, TryStreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::Request;
use hyper::body::Frame;
use pontoon_kit::dockerfile::Dockerfile;
use pontoon_model::{BuildSpec, CpuMillis, MemoryBytes};
use tokio_util::codec::{FramedRead, LinesCodec};
use tokio_util::io::{ReaderStream, StreamReader};

use super::recipe::{Cause, Recipe, say};
use crate::runtime::BuildJob;
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::containers::limits::{BUILD_CPU_SHARES, CPU_PERIOD, limits};
use crate::runtime::docker::engine::socket::{self, Failure, MAX_MESSAGE};
use crate::runtime::docker::engine::{describe, status};
use crate::runtime::docker::images::image::REPOSITORY;
use crate::runtime::docker::images::own_image::platform;
use crate::runtime::docker::images::pulled;

/// The classic builder colours what a command writes to stderr.
const COLOURS: [&str; 2] = ["\u{1b}[91m", "\u{1b}[0m"];
/// BuildKit accepts a wildcard that matches nothing, and several files for a folder without a slash at its end.
const ONLY_FOR_BUILDKIT: [&str; 2] =
    ["no source files were specified", "the destination must be a directory and end with a /"];

#[derive(Debug, thiserror::Error)]
#[error("the classic builder refuses a wildcard that BuildKit accepts")]
pub(super) struct NeedsBuildKit;

impl DockerRuntime {
    /// Returns the id of the image. Docker stops the build if this future is dropped.
    pub(super) async fn build_classic(
        &self,
        recipe: &mut Recipe<'_>,
        dockerfile: &Dockerfile,
        job: &BuildJob,
    ) -> Result<String, Failure> {
        let network = self.build_network(&job.spec).await?;
        let declared = dockerfile.arguments();
        for (name, value) in platform_arguments().filter(|(name, _)| declared.contains(name.as_str())) {
            recipe.arguments.entry(name).or_insert(value);
        }
        let context = ReaderStream::with_capacity(tokio::fs::File::from_std(recipe.context.reopen()?), 256 * 1024);
        let request = Request::post(format!("/v{}/build?{}", self.api_version(), self.query(recipe, job, network)))
            .header("host", "docker")
            .header("content-type", "application/x-tar")
            .header("x-registry-config", BASE64URL.encode(&serde_json::to_vec(&recipe.logins)?))
            .body(StreamBody::new(context.map_ok(Frame::data)))?;
        let (response, _connection) = socket::send(request).await?;
        let reader = StreamReader::new(response.into_body().map_err(io::Error::other).into_data_stream());
        let mut answers = FramedRead::new(reader, LinesCodec::new_with_max_length(MAX_MESSAGE));
        let (mut output, mut image) = (Output::default(), None);
        while let Some(answer) = answers.next().await {
            let answer: BuildInfo = serde_json::from_str(&answer?)?;
            if let Some(error) = answer.error_detail {
                let error = error.message.unwrap_or_default();
                if ONLY_FOR_BUILDKIT.iter().any(|words| error.contains(words)) && !error.contains("non-zero code") {
                    return Err(NeedsBuildKit.into());
                }
                return Err(Cause::explain(output.cause(&error), &error));
            }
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
        Ok(image.ok_or("Docker did not report which image it has built")?)
    }

    fn query(&self, recipe: &Recipe<'_>, job: &BuildJob, network: String) -> String {
        let spec = &job.spec;
        let (MemoryBytes(memory), CpuMillis(cpu)) = (spec.size.memory, spec.size.cpu);
        let mut pairs = vec![
            ("dockerfile", recipe.path.to_owned()),
            ("buildargs", serde_json::json!(recipe.arguments).to_string()),
            ("networkmode", network),
            ("forcerm", true.to_string()),
            ("pull", recipe.pulls.to_string()),
            ("memory", memory.to_string()),
            ("memswap", (memory + job.swap.0).to_string()),
            ("cpushares", BUILD_CPU_SHARES.to_string()),
        ];
        if let Some(cores) = self.limits.cores {
            let quota = cpu.min(cores * 1000) * (CPU_PERIOD / 1000);
            pairs.extend([("cpuperiod", CPU_PERIOD.to_string()), ("cpuquota", quota.to_string())]);
        }
        form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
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

/// Those that BuildKit defines.
pub(super) fn platform_arguments() -> impl Iterator<Item = (String, String)> {
    let values = [("PLATFORM", format!("linux/{}", platform())), ("OS", "linux".into()), ("ARCH", platform().into())];
    values
        .into_iter()
        .flat_map(|(name, value)| ["BUILD", "TARGET"].map(|kind| (format!("{kind}{name}"), value.clone())))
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

    fn cause(&self, error: &str) -> Option<Cause> {
        match self.instruction.split(' ').next() {
            Some("FROM") => Some(Cause::BaseImage),
            Some("ADD" | "COPY") if error.contains("not found") || error.contains("no such file") => {
                Some(Cause::MissingFile)
            }
            _ => error.ends_with("returned a non-zero code: 137").then_some(Cause::Killed),
        }
    }
}

#[cfg(test)]
mod tests {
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
}
