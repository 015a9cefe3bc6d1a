//! Runs a command in a servo for the agent itself: a health check, a dump, or a shell that it gives commands.

use std::io;

use futures_util::StreamExt;
use pontoon_model::ServoId;
use pontoon_terminal::{Frame, Frames, MAX_DATA};
use tokio::io::AsyncWriteExt;

use crate::runtime::{Entered, Entry, Runtime};

/// The end of its standard error that is kept for the message, in bytes.
const ERRORS_KEPT: usize = 600;

/// A running command. Dropping it ends the command.
pub(crate) struct Exec {
    entered: Entered,
    frames: Frames,
    errors: Vec<u8>,
}

impl Exec {
    pub(crate) async fn start(runtime: &dyn Runtime, servo: ServoId, command: &str) -> io::Result<Self> {
        let mut exec = Self::with_input(runtime, servo, command).await?;
        exec.send(Frame::InputEnd).await;
        Ok(exec)
    }

    /// Like [`Exec::start`], but its standard input stays open.
    pub(crate) async fn with_input(runtime: &dyn Runtime, servo: ServoId, command: &str) -> io::Result<Self> {
        let entry = Entry { servo, command: command.to_owned(), terminal: None, ends_servo: false };
        let entered = runtime.enter(entry).await.map_err(io::Error::other)?;
        Ok(Self { entered, frames: Frames::default(), errors: Vec::new() })
    }

    /// Also forgets what the command has written to standard error so far.
    pub(crate) async fn input(&mut self, bytes: &[u8]) {
        self.errors.clear();
        for part in bytes.chunks(MAX_DATA) {
            self.send(Frame::Input(part.to_vec())).await;
        }
    }

    async fn send(&mut self, frame: Frame) {
        // Fails if the command has already ended, which its output then says.
        let _ = self.entered.input.write_all(&frame.to_bytes()).await;
        let _ = self.entered.input.flush().await;
    }

    /// The next part of its standard output; `None` once it has succeeded.
    pub(crate) async fn output(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            match self.frames.take().map_err(io::Error::other)? {
                Some(Frame::Output(data)) => return Ok(Some(data)),
                Some(Frame::Errors(data)) => {
                    self.errors.extend(data);
                    self.errors.drain(..self.errors.len().saturating_sub(ERRORS_KEPT));
                }
                Some(Frame::Exit(0)) => return Ok(None),
                Some(Frame::Exit(code)) => {
                    let errors = String::from_utf8_lossy(&self.errors).split_whitespace().collect::<Vec<_>>().join(" ");
                    let colon = if errors.is_empty() { "" } else { ": " };
                    return Err(io::Error::other(format!("the command exited with code {code}{colon}{errors}")));
                }
                Some(_) => {}
                None => {
                    let next = self.entered.output.next().await;
                    let next = next.ok_or_else(|| io::Error::other("the servo exited before the command did"))?;
                    self.frames.add(&next.map_err(io::Error::other)?);
                }
            }
        }
    }
}
