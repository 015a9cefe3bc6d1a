//! Follows an operation of the cluster, which needs no help from this process.

use std::collections::BTreeSet;

use anyhow::{Context, anyhow};
use pontoon_api::operations::{Operation, OperationStep};
use pontoon_api::query::OutputQuery;
use pontoon_api::states::{BuildState, OperationState};
use pontoon_api::{LogLine, call};
use pontoon_model::{BuildId, OperationId, ServoId};

use crate::client::{Client, ClientError};
use crate::follow::Follower;
use crate::progress::Progress;
use crate::{output, wait};

pub(crate) fn started(id: Option<OperationId>) -> anyhow::Result<OperationId> {
    id.context("the cluster did not start an operation")
}

/// Shows its progress until it has succeeded. Ctrl-C only stops that.
pub(crate) async fn until_done(client: &Client, id: OperationId) -> anyhow::Result<Operation> {
    wait::unless_interrupted(follow(client, id), &goes_on(id)).await
}

pub(crate) fn goes_on(id: OperationId) -> String {
    format!(
        "the cluster goes on; `pontoon operation watch {id}` follows it, and `pontoon operation cancel {id}` stops it"
    )
}

pub(crate) async fn show(client: &Client, id: OperationId) -> Result<Operation, ClientError> {
    wait::appeared(async || client.send(call::show_operation(id)).await).await
}

/// Like [`until_done`], but leaves Ctrl-C to the caller.
pub(crate) async fn follow(client: &Client, id: OperationId) -> anyhow::Result<Operation> {
    let mut printer = Printer {
        client,
        progress: Progress::start(),
        steps: 0,
        logs: BTreeSet::new(),
        last_line: None,
        warnings: BTreeSet::new(),
    };
    loop {
        let operation = show(client, id).await.map_err(|why| anyhow!("cannot follow {id}; {}: {why}", goes_on(id)))?;
        printer.print(&operation).await;
        match operation.state {
            OperationState::Running => tokio::time::sleep(wait::POLL).await,
            OperationState::Done => return Ok(operation),
            _ => {
                if printer.last_line.as_ref() != operation.last_lines.last() {
                    wait::last_lines(&printer.progress, &operation.last_lines);
                }
                return Err(anyhow!(failure(&operation)));
            }
        }
    }
}

/// Why an operation has not succeeded, and what is left.
pub(crate) fn failure(operation: &Operation) -> String {
    let what = match &operation.error {
        Some(error) => format!("{} failed: {error}", operation.title),
        None => format!("{} was cancelled", operation.title),
    };
    Vec::from_iter([what].into_iter().chain(operation.left.clone()).chain(operation.undo.clone())).join(". ")
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Log {
    Build(BuildId),
    Servo(ServoId),
}

struct Printer<'a> {
    client: &'a Client,
    progress: Progress,
    /// How many steps have been announced.
    steps: usize,
    logs: BTreeSet<Log>,
    /// Of the logs, so that the last lines of a failure are not printed twice.
    last_line: Option<String>,
    /// Those that have been printed.
    warnings: BTreeSet<String>,
}

impl Printer<'_> {
    async fn print(&mut self, operation: &Operation) {
        let reached = operation.steps.iter().take_while(|step| step.state != OperationState::Pending);
        for (position, step) in reached.enumerate().skip(self.steps.saturating_sub(1)) {
            if position == self.steps {
                self.progress.step(&step.title);
                self.steps += 1;
            }
            let has_exited = step.servo.is_some_and(|servo| self.logs.contains(&Log::Servo(servo)));
            if step.state == OperationState::Running
                && !has_exited
                && let Some(progress) = &operation.progress
            {
                self.progress.now(progress);
            }
            self.print_log(step).await;
        }
        for warning in &operation.warnings {
            if self.warnings.insert(warning.clone()) {
                self.progress.line(&output::escaped(&format!("warning: {warning}")));
            }
        }
    }

    /// Returns when the log has ended. Errors are passed over: only the outcome counts, and a log is unavailable while its host is down.
    async fn print_log(&mut self, step: &OperationStep) {
        let client = self.client;
        let (Some(app), Some(log)) = (&step.app, step.build.map(Log::Build).or(step.servo.map(Log::Servo))) else {
            return;
        };
        if self.logs.contains(&log) {
            return;
        }
        if let Log::Build(id) = log
            && !client.send(call::show_build(app, id)).await.is_ok_and(|build| build.state != BuildState::Queued)
        {
            return;
        }
        let request = || match log {
            Log::Build(id) => call::build_log(app, id, &OutputQuery::FOLLOW),
            Log::Servo(id) => call::servo_log(app, id, &OutputQuery::FOLLOW),
        };
        let each = |line: LogLine| {
            self.progress.line(&line.text);
            self.last_line = Some(line.text);
            Ok(())
        };
        let mut follower = Follower::default();
        let followed = follower.follow(async || client.lines(request()).await, each).await;
        if followed.is_ok() || follower.has_seen_any() {
            self.logs.insert(log);
        }
    }
}
