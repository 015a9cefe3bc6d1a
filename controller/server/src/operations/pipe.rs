//! Sends a dump of one service to the one-off that imports it into another. If this leader stops halfway, that one-off gives up, and
//! the database is unchanged.

use std::sync::Arc;
use std::time::Duration;

use pontoon_core::command::RunOneOff;
use pontoon_core::operations::{Next, import, next};
use pontoon_core::{PlanInput, Reply};
use pontoon_model::operations::Cause;
use pontoon_model::{AppName, DumpFormat, OperationId, Servo, TransferCommand};

use super::Operator;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::Key;
use crate::sessions::command::{CommandError, Running};

/// A one-off waits as long for its session.
const START_TIMEOUT: Duration = Duration::from_secs(60);

impl From<CommandError> for ApiError {
    fn from(error: CommandError) -> Self {
        Self::unavailable(error.to_string())
    }
}

impl Operator {
    pub(super) async fn pipe(&self, id: OperationId) {
        let state = self.api.cluster.feed.snapshot();
        let Some(operation) = state.operation(id) else { return };
        let input = PlanInput { now: state.time(), leader_since: state.time() };
        let Next::Pipe { from, to } = next(&state, operation, &input) else { return };
        let Some(loader) = state.servo(to) else { return };
        let mut receiver = match self.open_receiver(loader).await {
            Ok(Some(receiver)) => receiver,
            // The loader's own exit says how the import ends.
            Ok(None) => return,
            Err(error) => return tracing::warn!(operation = %id, %error, "cannot reach the servo of an import"),
        };
        if let Err(error) = self.send_dump(&from, &mut receiver).await {
            let reason = format!("the export of {from} failed: {}", error.into_detail().message);
            // If this fails, too, the loader reports that the dump broke off.
            let _ = self.fail(operation, Cause::Data, &reason).await;
        }
        receiver.close().await;
    }

    /// `None` if an earlier leader has been the sender.
    async fn open_receiver(&self, loader: &Servo) -> Result<Option<Running>, CommandError> {
        let mut receiver = self.copier.terminals.start(loader, &import::receiver()).await?;
        if receiver.read().await?.is_some() {
            return Ok(Some(receiver));
        }
        receiver.close().await;
        Ok(None)
    }

    /// Only errors of the export are returned. The receiver ends early if the import has failed.
    async fn send_dump(&self, service: &AppName, receiver: &mut Running) -> ApiResult<()> {
        let command = TransferCommand::Export(DumpFormat::Gzip).to_string();
        let one_off = self.start_one_off(service, &command).await?;
        let mut export = self.copier.terminals.start(&one_off, &command).await?;
        while let Some(part) = export.read().await? {
            if !matches!(receiver.write(&part).await, Ok(true)) {
                export.close().await;
                return Ok(());
            }
        }
        let printed = export.until_exit().await?;
        if printed.code != 0 {
            export.close().await;
            return Err(ApiError::conflict(format!("it {}", printed.failure())));
        }
        receiver.end_input();
        let _ = tokio::join!(receiver.until_exit(), export.close());
        Ok(())
    }

    /// It ends with its session, or after a minute without one.
    async fn start_one_off(&self, app: &AppName, command: &str) -> ApiResult<Arc<Servo>> {
        let cluster = &self.api.cluster;
        let run = RunOneOff { app: app.clone(), command: pontoon_terminal::awaiting(command) };
        let started = match cluster.propose(Key::none(), run).await? {
            (Reply::Servo(id), _) => {
                cluster
                    .until(START_TIMEOUT, |state| state.servo(id).filter(|servo| servo.status.is_up()).cloned())
                    .await
            }
            _ => None,
        };
        started.ok_or_else(|| ApiError::unavailable("its servo has not started within a minute"))
    }
}
