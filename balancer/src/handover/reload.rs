//! `pontoon balancer reload`: the running process starts its own successor.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Stdio;

use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::sync::watch;

use super::channel::Channel;
use super::message::{HandoverReply, HandoverRequest};
use super::takeover::unexpected;
use super::{PREPARE_TIMEOUT, SOCKET};
use crate::config::Config;
use crate::error::HandoverError;

/// How to start a successor. It uses the program and the configuration that are installed then.
#[derive(Debug, Clone)]
pub struct Respawn {
    pub program: PathBuf,
    pub arguments: Vec<OsString>,
}

impl Respawn {
    /// The same command as for this process.
    pub fn of_this_process() -> std::io::Result<Self> {
        Ok(Self { program: std::env::current_exe()?, arguments: std::env::args_os().skip(1).collect() })
    }
}

/// Why a balancer was not reloaded. It continues unchanged.
#[derive(Debug, thiserror::Error)]
pub enum ReloadError {
    #[error(
        "no balancer that supports reloading runs on {}: start it, or restart it if it is an old version",
        folder.display()
    )]
    NotRunning { folder: PathBuf, source: std::io::Error },
    #[error("the balancer on {} was not reloaded and keeps running unchanged", folder.display())]
    Failed { folder: PathBuf, source: HandoverError },
}

/// Asks the running balancer to start a successor that takes over; returns the id of the new process.
pub async fn reload(config: &Config) -> Result<u32, ReloadError> {
    let folder = &config.data_dir;
    let stream = UnixStream::connect(folder.join(SOCKET))
        .await
        .map_err(|source| ReloadError::NotRunning { folder: folder.clone(), source })?;
    ask(stream).await.map_err(|source| ReloadError::Failed { folder: folder.clone(), source })
}

async fn ask(stream: UnixStream) -> Result<u32, HandoverError> {
    let mut channel = Channel::new(stream);
    channel.send(&HandoverRequest::Reload, &[]).await?;
    match channel.receive_within(PREPARE_TIMEOUT * 2).await? {
        HandoverReply::Reloaded { process } => Ok(process),
        reply => Err(unexpected(reply)),
    }
}

/// Handles a request for a reload and reports the result.
pub(super) async fn serve(
    channel: &Channel,
    respawn: Option<&Respawn>,
    taken_over: watch::Receiver<Option<u32>>,
) -> Result<(), HandoverError> {
    let reply = match respawn {
        Some(respawn) => start(respawn, taken_over)
            .await
            .map_or_else(|why| HandoverReply::Refused { why }, |process| HandoverReply::Reloaded { process }),
        None => HandoverReply::Refused {
            why: "it is part of another program, such as `pontoon dev`; restart that".to_owned(),
        },
    };
    channel.send(&reply, &[]).await
}

/// Starts a successor; returns its process id once it has taken over.
async fn start(respawn: &Respawn, mut taken_over: watch::Receiver<Option<u32>>) -> Result<u32, String> {
    let mut command = Command::new(&respawn.program);
    // It must outlive this process.
    command.args(&respawn.arguments).stdin(Stdio::null()).kill_on_drop(false);
    let mut child = command.spawn().map_err(|error| format!("cannot start {}: {error}", respawn.program.display()))?;
    let process = child.id().unwrap_or_default();
    tracing::info!(process, "started a process that will take over");
    tokio::select! {
        // If another process took over first, this child was refused and has ended.
        over = taken_over.wait_for(Option::is_some) => match over {
            Ok(over) => Ok(over.filter(|&over| over != 0).unwrap_or(process)),
            Err(_) => Err("it is stopping".to_owned()),
        },
        ended = child.wait() => Err(match ended {
            Ok(status) => format!("the new process exited ({status}) before it could take over; the balancer's log says why"),
            Err(error) => format!("cannot wait for the new process: {error}"),
        }),
        () = tokio::time::sleep(PREPARE_TIMEOUT) => {
            // Fails only if it has ended already.
            let _ = child.start_kill();
            Err(format!("the new process was not ready within {} s and was killed", PREPARE_TIMEOUT.as_secs()))
        }
    }
}
