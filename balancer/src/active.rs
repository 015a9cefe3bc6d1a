//! The work that only one process of a balancer does at a time: the session with a controller, and writing the tables.
//! Hands over to another process on request.

use std::sync::Arc;

use pontoon_kit::{CancellationToken, FolderLock, SpawnBoxed};
use tokio::task::JoinSet;

use crate::handover::{HandoverSocket, Progress};
use crate::proxy::ports::Sockets;
use crate::session::Session;
use crate::store::Store;
use crate::table::Table;

pub(crate) struct Active {
    pub(crate) session: Arc<Session>,
    pub(crate) store: Store,
    pub(crate) table: Arc<Table>,
    pub(crate) progress: Arc<Progress>,
    /// The sockets of TCP ports, for the next process.
    pub(crate) ports: Sockets,
    /// Held as long as this process writes the tables.
    pub(crate) lock: FolderLock,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct StopSignals {
    /// Stop accepting connections and end the existing ones.
    pub(crate) serving: CancellationToken,
    /// Stop what the successor does from now on: renewing the certificate, serving metrics.
    pub(crate) alone: CancellationToken,
    /// Stop everything else, after the workers: drains must be acknowledged until the end.
    pub(crate) running: CancellationToken,
    /// Set when another process has taken over.
    pub(crate) handed_over: CancellationToken,
}

impl StopSignals {
    fn stop_after_handover(&self) {
        // Must be first: ending workers check it, and then give clients time to move to the new process.
        self.handed_over.cancel();
        self.serving.cancel();
        self.alone.cancel();
    }

    pub(crate) fn stop_all(&self) {
        self.serving.cancel();
        self.alone.cancel();
        self.running.cancel();
    }
}

/// The tasks of the session and the store.
pub(crate) struct Running {
    speaking: CancellationToken,
    writing: CancellationToken,
    tasks: JoinSet<()>,
}

impl Active {
    /// Works until the end, or until another process has taken over. Returns early only if a task ended that must not.
    /// `running`: started by [`Self::begin`].
    pub(crate) async fn run(self, mut running: Running, mut handover_socket: HandoverSocket, signals: StopSignals) {
        loop {
            let successor = tokio::select! {
                _ = running.tasks.join_next() => return,
                successor = handover_socket.successor() => successor,
                () = signals.serving.cancelled() => {
                    // Closes the last copy of the listening sockets.
                    drop(handover_socket);
                    tokio::select! {
                        _ = running.tasks.join_next() => return,
                        () = signals.running.cancelled() => return running.end().await,
                    }
                }
            };
            let process = successor.process();
            tracing::info!(process, "another process of this balancer is taking over");
            // From here on the table is frozen and on disk.
            running.end().await;
            match successor.hand_over(self.progress.now(), self.ports.copies()).await {
                Ok(link) => {
                    notify_systemd(process);
                    signals.stop_after_handover();
                    handover_socket.close(process).await;
                    drop(self.lock);
                    tracing::info!("the other process has taken over; finishing requests in flight");
                    tokio::select! {
                        () = link.follow(&self.table, &self.store, &self.progress) => {}
                        () = signals.running.cancelled() => {}
                    }
                    return signals.running.cancelled().await;
                }
                Err(error) => {
                    tracing::warn!(%error, "the handover failed; this process continues to serve");
                    running = self.begin();
                }
            }
        }
    }

    /// Starts the tasks. The current table must already be on disk.
    pub(crate) fn begin(&self) -> Running {
        let (speaking, writing, mut tasks) = (CancellationToken::new(), CancellationToken::new(), JoinSet::new());
        tasks.spawn_boxed(self.store.clone().keep_edge(self.table.clone(), writing.clone()));
        tasks.spawn_boxed(self.store.clone().keep(self.table.clone(), writing.clone()));
        tasks.spawn_boxed(self.session.clone().run(speaking.clone()));
        Running { speaking, writing, tasks }
    }
}

impl Running {
    /// Ends the session, then writes the newest tables.
    async fn end(mut self) {
        self.speaking.cancel();
        self.tasks.join_next().await;
        self.writing.cancel();
        // Panics are already in the log.
        while self.tasks.join_next().await.is_some() {}
    }
}

/// Tells systemd that another process is now the service's main process.
fn notify_systemd(process: Option<u32>) {
    let Some(process) = process else { return };
    if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::MainPid(process)]) {
        tracing::warn!(%error, "cannot notify systemd that process {process} is the balancer now");
    }
}
