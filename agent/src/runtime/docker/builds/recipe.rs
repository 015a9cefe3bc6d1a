//! What both builders of Dockerfiles share: their input, their output, and why they fail.

use std::collections::BTreeMap;

use pontoon_kit::clock;
use pontoon_model::Timestamp;
use pontoon_proto::LogLine;
use tempfile::NamedTempFile;

use crate::host::lines;
use crate::runtime::docker::engine::socket::Failure;
use crate::runtime::docker::images::logins::Logins;
use crate::runtime::{BuildJob, RuntimeError};

#[derive(Debug, thiserror::Error)]
#[error(
    "a registry limits the rate of pulls: {0}. Deploy again later, or get a higher limit with `pontoon registry login`"
)]
pub(super) struct RateLimited(String);

#[derive(Debug, thiserror::Error)]
#[error(
    "Docker cannot pull a base image: {0}. Check its name and tag, and that this host reaches its registry; a private \
     one needs `pontoon registry login`"
)]
pub(super) struct NotPulled(String);

/// What a builder gets.
pub(super) struct Recipe<'a> {
    /// Of the Dockerfile in the context.
    pub(super) path: &'a str,
    /// An uncompressed tar.
    pub(super) context: NamedTempFile,
    pub(super) arguments: BTreeMap<String, String>,
    pub(super) logins: Logins,
    /// Whether images are pulled again, even if this host has them.
    pub(super) pulls: bool,
}

pub(super) async fn say(job: &BuildJob, text: &str) {
    let at = Some(Timestamp(clock::unix_millis()));
    // Only fails if nothing reads the log.
    let _ = job.output.send(LogLine { at, stderr: false, text: lines::clip(text) }).await;
}

/// Why a build has failed, where a person can do something about it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cause {
    BaseImage,
    MissingFile,
    Killed,
}

impl Cause {
    /// Adds to an error of Docker what to do.
    pub(super) fn explain(cause: Option<Self>, error: &str) -> Failure {
        let error = error.find(super::downloads::REFUSAL).map_or(error, |start| &error[start..]);
        // Docker quotes the command of a failed step. It may hold a secret, and viewers read the reason.
        let code = error.rsplit_once(" code: ").and_then(|(_, code)| code.trim().parse::<i32>().ok());
        let error = code.map_or_else(|| error.to_owned(), |code| format!("a RUN step ended with exit code: {code}"));
        let has = |parts: &[&str]| parts.iter().any(|part| error.contains(part));
        let text = match cause {
            _ if has(&["invalid tar header", "tar+zstd"]) => format!(
                "Docker cannot unpack an image: {error}. Its layers are probably compressed with zstd, which needs \
                 Docker 23; upgrade Docker on this host, or choose another tag"
            ),
            // With containerd's image store, Docker may pass on only the registry's own words.
            _ if has(&["toomanyrequests", "429 Too Many Requests", "pull rate limit"]) => {
                return RateLimited(error).into();
            }
            Some(Self::BaseImage) => return NotPulled(error).into(),
            Some(Self::MissingFile) => {
                format!("{error}. `pontoon deploy -v` lists the files that ignore rules leave out of the source")
            }
            Some(Self::Killed) => return RuntimeError::BuildOutOfMemory.into(),
            // That of an `ADD` may hold a token.
            None => Vec::from_iter(error.split(' ').map(|word| if word.contains("://") { "its URL" } else { word }))
                .join(" "),
        };
        text.into()
    }
}
