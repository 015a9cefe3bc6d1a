//! Builds the images of a runtime: when the first app needs them on this host, and to renew them.

use std::path::PathBuf;
use std::time::Duration;

use pontoon_kit::clock;
use pontoon_kit::program::{self, ProgramError};
use pontoon_model::{BuildSpec, Runtime, Timestamp};
use pontoon_proto::LogLine;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::process::Command;
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;

use super::logins::Logins;

/// This usually takes some minutes, on a Raspberry Pi with a slow SD card about 15.
const BUILD_TIMEOUT: Duration = Duration::from_secs(30 * 60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::runtime::docker) enum Needed {
    RunImage,
    BothImages,
}

/// Builds images, one runtime at a time.
pub(in crate::runtime::docker) struct ImageBuilder {
    /// Called as `PROGRAM images build --runtime RUNTIME`.
    program: Option<PathBuf>,
    building: Mutex<()>,
}

impl ImageBuilder {
    pub(in crate::runtime::docker) fn new(program: Option<PathBuf>) -> Self {
        Self { program, building: Mutex::new(()) }
    }

    /// Builds the images of `runtime` unless they exist, and sends what it is doing to `progress`. The error says why this failed.
    /// `logins` is the value of [`BuildSpec::REGISTRY_LOGINS`] of an app that needs them.
    pub(in crate::runtime::docker) async fn build(
        &self,
        runtime: &Runtime,
        needed: Needed,
        logins: Option<&str>,
        progress: Option<&mpsc::Sender<LogLine>>,
    ) -> Result<(), String> {
        self.run(runtime, needed, logins, None, progress).await
    }

    /// Builds them again, with the newest packages. The old ones stay in use until then.
    pub(super) async fn renew(&self, runtime: &Runtime, needed: Needed, logins: Option<&str>) -> Result<(), String> {
        self.run(runtime, needed, logins, Some("--renew"), None).await
    }

    async fn run(
        &self,
        runtime: &Runtime,
        needed: Needed,
        logins: Option<&str>,
        option: Option<&str>,
        progress: Option<&mpsc::Sender<LogLine>>,
    ) -> Result<(), String> {
        let path = self.program.as_ref().ok_or("run `pontoon image build` on that host")?;
        let _building = self.building.lock().await;
        tracing::info!(%runtime, option, "building the images of this runtime; this takes some minutes");
        let (writer, reader) = pipe::pipe().map_err(|error| format!("cannot create a pipe: {error}"))?;
        let writer = writer.into_blocking_fd().map_err(|error| format!("cannot create a pipe: {error}"))?;
        let mut command = Command::new(path);
        command.args(["image", "build", "--runtime", &runtime.to_string()]);
        command.args((needed == Needed::RunImage).then_some("--run-only")).args(option);
        // The images are shared and need no login, so one app's invalid variable must not hold them up.
        let config = Logins::parse(logins).ok().and_then(|logins| logins.to_config());
        command.envs(config.map(|config| (BuildSpec::REGISTRY_LOGINS, config)));
        // The command has a copy of the pipe's end, so it must be dropped before the reader sees the end.
        let running = async move { program::run_with_output(&mut command, writer.into(), BUILD_TIMEOUT).await };
        let (result, _) = tokio::join!(running, timeout(BUILD_TIMEOUT, relay(reader, progress)));
        result.map_err(|error| match error {
            ProgramError::Failed { last_line, .. } => {
                format!("building it failed: {last_line}; for the full output run `pontoon image build` on that host")
            }
            ProgramError::Late(limit) => format!("building it took longer than {} min", limit.as_secs() / 60),
            error => format!("{} {error}", path.display()),
        })
    }
}

async fn relay(output: pipe::Receiver, progress: Option<&mpsc::Sender<LogLine>>) {
    let mut lines = BufReader::new(output).split(b'\n');
    while let Ok(Some(line)) = lines.next_segment().await {
        let (at, text) = (Some(Timestamp(clock::unix_millis())), format!("       {}", String::from_utf8_lossy(&line)));
        if let Some(progress) = progress {
            // Only fails if nothing reads the log.
            let _ = progress.send(LogLine { at, stderr: false, text }).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use pontoon_model::Language;

    use super::*;

    #[tokio::test]
    async fn the_build_gets_only_the_logins_and_the_error_has_its_last_line() {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("builder");
        let script = format!(
            "#!/bin/sh\necho \"$@\" $DOCKER_AUTH_CONFIG | tee {}/asked\necho 'no space left' >&2\nexit 1\n",
            folder.path().display()
        );
        // Written by another process: if this one forked while the file is open for writing, it could not be run.
        let written = std::process::Command::new("sh")
            .args(["-c", "printf %s \"$1\" >\"$0\""])
            .arg(&program)
            .arg(script)
            .status();
        assert!(written.unwrap().success());
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
        let (builder, python) = (ImageBuilder::new(Some(program)), Language::Python.into());
        let (progress, mut lines) = mpsc::channel(1);
        let logins = r#"{"auths":{"a.example":{"auth":"bWU6YTpi"}},"credsStore":"any-program"}"#;
        builder.build(&python, Needed::RunImage, Some(logins), Some(&progress)).await.unwrap_err();
        assert_eq!(
            lines.try_recv().unwrap().text.trim(),
            r#"image build --runtime python --run-only {"auths":{"a.example":{"auth":"bWU6YTpi"}}}"#
        );
        let why = builder.build(&python, Needed::BothImages, Some("not JSON"), None).await.unwrap_err();
        assert!(why.contains("no space left"), "{why}");
        assert_eq!(std::fs::read_to_string(folder.path().join("asked")).unwrap(), "image build --runtime python\n");
        assert!(
            ImageBuilder::new(None)
                .build(&python, Needed::RunImage, None, None)
                .await
                .unwrap_err()
                .contains("pontoon image build")
        );
    }
}
