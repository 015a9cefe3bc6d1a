//! Runs commands of terminal sessions in the containers of servos.

use std::collections::BTreeMap;
use std::pin::Pin;

use bollard::container::LogOutput;
use bollard::errors::Error as EngineError;
use bollard::exec::{CreateExecOptions, StartExecOptions, StartExecResults};
use bollard::models::ContainerInspectResponse;
use bollard::query_parameters::InspectImageOptions;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use pontoon_model::{CollectMap, Runtime};

use super::servo::INIT_INSIDE;
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::engine::{describe, unreachable};
use crate::runtime::{Entered, Entry, RuntimeError, shell};

/// Bytes that are read from Docker at once: two frames.
const READ_AHEAD: usize = 64 * 1024;
/// Longest error that is shown, in bytes. More is not from `pontoon-init`.
const MOST_ERROR: usize = 1000;

impl DockerRuntime {
    /// Runs `pontoon-init --session` in the container of a servo.
    pub(in crate::runtime::docker) async fn enter_servo(&self, entry: Entry) -> Result<Entered, RuntimeError> {
        let servo = entry.servo;
        let failed = |why: String| RuntimeError::Enter { servo, why };
        let container = self.inspect(servo).await?;
        let running = container.filter(|found| found.state.as_ref().is_some_and(|state| state.running == Some(true)));
        let container = running.ok_or_else(|| failed("it is not running; `pontoon ps` shows its state".into()))?;
        let mut words = vec![INIT_INSIDE.to_owned(), "--session".to_owned()];
        if let Some(terminal) = &entry.terminal {
            words.extend(["--terminal".to_owned(), format!("{}x{}", terminal.columns, terminal.rows)]);
        }
        if entry.ends_servo {
            words.push("--ends-servo".to_owned());
        }
        words.push("--".to_owned());
        words.extend(self.words_in(&container, &entry).await?);
        let options = CreateExecOptions {
            attach_stdin: Some(true),
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            env: entry.terminal.map(|terminal| vec![format!("TERM={}", terminal.kind)]),
            cmd: Some(words),
            ..CreateExecOptions::default()
        };
        let in_docker = |error: EngineError| failed(describe(&error));
        self.until_resumed(servo).await?;
        let created = self.engine.create_exec(&self.servo_name(servo), options).await.map_err(in_docker)?;
        self.announce_command(servo, &created.id).await?;
        let start = StartExecOptions { output_capacity: Some(READ_AHEAD), ..StartExecOptions::default() };
        match self.engine.start_exec(&created.id, Some(start)).await.map_err(in_docker)? {
            StartExecResults::Attached { output, input } => {
                let frames = stream::unfold(
                    Output { from_docker: output, error: String::new() },
                    move |mut output| async move {
                        let next = output.next().await?;
                        Some((next.map_err(|why| RuntimeError::Enter { servo, why }), output))
                    },
                );
                Ok(Entered { input, output: frames.fuse().boxed() })
            }
            StartExecResults::Detached => Err(failed("Docker has not attached to it".into())),
        }
    }

    /// The program and arguments for a command line, as for a one-off servo in the same container.
    async fn words_in(&self, container: &ContainerInspectResponse, entry: &Entry) -> Result<Vec<String>, RuntimeError> {
        let config = container.config.as_ref();
        let variables = config.and_then(|config| config.env.as_deref()).unwrap_or_default().iter();
        let env: BTreeMap<String, String> = variables
            .filter_map(|one| one.split_once('='))
            .map(|(name, value)| (name.into(), value.into()))
            .collect_map();
        // Only the variable counts: the languages without one are not images.
        if !env.get(super::servo::RUNTIME_VARIABLE).is_some_and(|name| Runtime::from(name.clone()).is_image()) {
            return Ok(["/bin/bash", "-c", &shell::script(&entry.command)].map(str::to_owned).to_vec());
        }
        // As with `docker exec`, the entrypoint is left out, unless the command is what the servo runs.
        let own =
            config.and_then(|config| crate::runtime::docker::containers::labels::entrypoint(config.labels.as_ref()?));
        let entrypoint = match container.image.as_deref().filter(|_| entry.ends_servo).map(|image| (image, own)) {
            Some((_, Some(own))) => own,
            Some((image, None)) => {
                let image = self.engine.inspect_image(image, None::<InspectImageOptions>).await.map_err(unreachable)?;
                image.config.and_then(|config| config.entrypoint).unwrap_or_default()
            }
            None => Vec::new(),
        };
        Ok(words(entrypoint, &entry.command, |name| env.get(name).cloned()))
    }
}

/// The entrypoint with a command line, through a shell only if that needs one. `value` looks up environment variables.
fn words(entrypoint: Vec<String>, line: &str, value: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let needs_shell = |command: &[String]| entrypoint.is_empty() && shell::is_shell_word(&command[0]);
    let command = shell::words(line, value).filter(|command| !needs_shell(command));
    let in_shell = || ["/bin/sh", "-c", &shell::script(line)].map(str::to_owned).to_vec();
    [entrypoint, command.unwrap_or_else(in_shell)].concat()
}

/// The output of `pontoon-init`, which writes frames to standard output, and its own errors to standard error.
struct Output {
    from_docker: Pin<Box<dyn Stream<Item = Result<LogOutput, EngineError>> + Send>>,
    /// What it has written to standard error.
    error: String,
}

impl Output {
    /// The next frames; an error if there were none, or if Docker has lost the program.
    async fn next(&mut self) -> Option<Result<Bytes, String>> {
        loop {
            match self.from_docker.next().await {
                Some(Ok(LogOutput::StdOut { message })) => {
                    // From now on, its errors are notes.
                    self.error.clear();
                    return Some(Ok(message));
                }
                Some(Ok(other)) if self.error.len() < MOST_ERROR => {
                    self.error.push_str(&String::from_utf8_lossy(&other.into_bytes()));
                }
                Some(Ok(_)) => {}
                Some(Err(broken)) => return Some(Err(describe(&broken))),
                None if self.error.is_empty() => return None,
                None => return Some(Err(explain(&std::mem::take(&mut self.error)))),
            }
        }
    }
}

/// What the errors of `pontoon-init` mean for its user.
fn explain(error: &str) -> String {
    // The version that was mounted when the servo was started.
    match error.contains("unknown option --session") {
        true => "it was started by an older Pontoon; replace it with `pontoon restart`, and try again".to_owned(),
        false => error.trim().trim_start_matches("pontoon-init: ").to_owned(),
    }
}
