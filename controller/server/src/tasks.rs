//! The background tasks of a controller. All run until it stops; if one ends earlier, the controller stops, too.

use std::time::Duration;

use pontoon_kit::{CancellationToken, SpawnBoxed};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::error::ControllerError;

/// A set of tasks that must run as long as the controller.
#[derive(Default)]
pub(crate) struct Tasks(JoinSet<(&'static str, String)>);

impl Tasks {
    pub(crate) fn spawn<E, F>(&mut self, name: &'static str, task: F)
    where
        E: std::fmt::Display + Send,
        F: Future<Output = Result<(), E>> + Send + 'static,
    {
        self.0.spawn_boxed(async move {
            let why = task.await.err().map_or("it returned".to_owned(), |error| error.to_string());
            (name, why)
        });
    }

    /// Waits for the first task that ends; the result is an error, because none should.
    pub(crate) async fn first_end(&mut self) -> ControllerError {
        match self.0.join_next().await {
            Some(Ok((task, why))) => ControllerError::TaskEnded { task, why },
            Some(Err(panicked)) => ControllerError::TaskEnded { task: "a background task", why: panicked.to_string() },
            None => ControllerError::TaskEnded { task: "everything", why: "no task is running".into() },
        }
    }

    /// Waits up to `limit` for the tasks to end, then aborts the rest.
    pub(crate) async fn end(mut self, limit: Duration) {
        let _ = timeout(limit, async { while self.0.join_next().await.is_some() {} }).await;
        self.0.shutdown().await;
    }
}

/// Runs a `task` that may finish early, and returns at `stop`.
pub(crate) async fn once(
    stop: CancellationToken,
    task: impl Future<Output = ()>,
) -> Result<(), std::convert::Infallible> {
    let endless = async {
        task.await;
        std::future::pending().await
    };
    until(stop, endless).await
}

/// Runs `task` until `stop`.
pub(crate) async fn until(
    stop: CancellationToken,
    task: impl Future<Output = ()>,
) -> Result<(), std::convert::Infallible> {
    tokio::select! {
        () = task => {}
        () = stop.cancelled() => {}
    }
    Ok(())
}

pub(crate) async fn never_fails(task: impl Future<Output = ()>) -> Result<(), std::convert::Infallible> {
    task.await;
    Ok(())
}
