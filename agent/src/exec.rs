//! Runs a command in a servo for the agent itself: a health check or a dump.

use std::io;

use futures_util::StreamExt;
use pontoon_model::ServoId;
use pontoon_terminal::{Frame, Frames};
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
        let entry = Entry { servo, command: command.to_owned(), terminal: None, ends_servo: false };
        let mut entered = runtime.enter(entry).await.map_err(io::Error::other)?;
        // Fails if the command has already ended, which its output then says.
        let _ = entered.input.write_all(&Frame::InputEnd.to_bytes()).await;
        Ok(Self { entered, frames: Frames::default(), errors: Vec::new() })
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
