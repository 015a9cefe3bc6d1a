//! Runs a command in a servo for the controller itself, and returns what it prints.

use std::time::Duration;

use futures_util::StreamExt as _;
use pontoon_model::Servo;
use pontoon_proto::{TerminalPart, TerminalRequest};
use pontoon_terminal::{Frame, Frames, INPUT_WINDOW, Link, MAX_DATA, Packet, awaited_command};
use tokio::time::timeout;

use super::{TerminalError, TerminalStream, Terminals};

/// Longest output that is kept, of each stream.
const MOST_OUTPUT: usize = 64 * 1024;
/// For telling the host that the session is over.
const GOODBYE: Duration = Duration::from_secs(2);

/// What a command has printed, and its exit code.
#[derive(Debug, Default)]
pub(crate) struct Printed {
    pub(crate) output: Vec<u8>,
    pub(crate) errors: Vec<u8>,
    pub(crate) code: u8,
}

impl Printed {
    /// For a command that has failed.
    pub(crate) fn failure(&self) -> String {
        format!("exited with code {}: {}", self.code, String::from_utf8_lossy(&self.errors).trim())
    }
}

/// Why a command has no exit code.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    #[error(transparent)]
    NotOpened(#[from] TerminalError),
    /// By the agent, as when the servo does not run.
    #[error("{0}")]
    Refused(String),
    #[error("the connection to its host was lost")]
    Disconnected,
    #[error("its host has sent something invalid: {0}")]
    Invalid(String),
    #[error("it took longer than {} s", .0.as_secs())]
    TimedOut(Duration),
}

impl Terminals {
    /// Runs a command without input. It is ended if it takes longer than `patience`.
    pub(crate) async fn run(&self, servo: &Servo, command: &str, patience: Duration) -> Result<Printed, CommandError> {
        let mut running = self.start(servo, command).await?;
        running.end_input();
        let ended = timeout(patience, running.until_exit()).await;
        running.close().await;
        ended.unwrap_or(Err(CommandError::TimedOut(patience)))
    }

    /// A one-off that waits for this command ends with it.
    pub(crate) async fn start(&self, servo: &Servo, command: &str) -> Result<Running, CommandError> {
        let request = TerminalRequest {
            host: servo.host.clone(),
            servo: servo.id,
            session: rand::random(),
            resumes: false,
            command: command.to_owned(),
            terminal: None,
            ends_servo: servo.one_off.as_deref().and_then(awaited_command).is_some(),
        };
        let stream = self.open(request).await?;
        Ok(Running {
            stream,
            link: Link::default(),
            frames: Frames::default(),
            untaken: 0,
            errors: Vec::new(),
            code: None,
        })
    }
}

/// A command in a servo. Nothing is sent or received while nobody awaits one of its methods.
pub(crate) struct Running {
    stream: TerminalStream,
    link: Link,
    frames: Frames,
    /// Bytes of input that the command has not taken yet.
    untaken: usize,
    errors: Vec<u8>,
    code: Option<u8>,
}

impl Running {
    /// Its next output; `None` once it has exited.
    pub(crate) async fn read(&mut self) -> Result<Option<Vec<u8>>, CommandError> {
        while self.code.is_none() {
            if let Some(output) = self.receive().await? {
                return Ok(Some(output));
            }
        }
        Ok(None)
    }

    /// Returns false if the command has exited. What it prints meanwhile is dropped.
    pub(crate) async fn write(&mut self, input: &[u8]) -> Result<bool, CommandError> {
        for part in input.chunks(MAX_DATA) {
            while self.code.is_none() && (self.link.room() == 0 || self.untaken + MAX_DATA > INPUT_WINDOW) {
                self.receive().await?;
            }
            if self.code.is_some() {
                return Ok(false);
            }
            self.untaken += part.len();
            self.link.push(&Frame::Input(part.to_vec()).to_bytes());
        }
        self.flush().await.map(|()| true)
    }

    pub(crate) fn end_input(&mut self) {
        self.link.push(&Frame::InputEnd.to_bytes());
    }

    /// With the output that has not been read.
    pub(crate) async fn until_exit(&mut self) -> Result<Printed, CommandError> {
        let mut output = Vec::new();
        while let Some(more) = self.read().await? {
            keep(&mut output, &more);
        }
        Ok(Printed { output, errors: std::mem::take(&mut self.errors), code: self.code.unwrap_or_default() })
    }

    /// Ends the command if it still runs. Otherwise the host would wait a minute for us.
    pub(crate) async fn close(mut self) {
        if self.code.is_none() {
            self.link.push(&Frame::HangUp.to_bytes());
        }
        // The host closes the connection when it knows that we have everything.
        let goodbye = async {
            while let Ok(data) = self.exchange().await {
                self.link.done(data.len());
            }
        };
        let _ = timeout(GOODBYE, goodbye).await;
    }

    /// Handles one frame, or else waits for more. Returns it if it is output.
    async fn receive(&mut self) -> Result<Option<Vec<u8>>, CommandError> {
        let Some(frame) = self.frames.take().map_err(invalid)? else {
            let data = self.exchange().await?;
            self.frames.add(&data);
            return Ok(None);
        };
        self.link.done(frame.encoded_len());
        match frame {
            Frame::Output(data) => return Ok(Some(data)),
            Frame::Errors(data) => keep(&mut self.errors, &data),
            Frame::Taken(bytes) => self.untaken = self.untaken.saturating_sub(bytes as usize),
            Frame::Exit(code) => self.code = Some(code),
            _ => {}
        }
        Ok(None)
    }

    async fn flush(&mut self) -> Result<(), CommandError> {
        while let Some(packet) = self.link.next_packet() {
            let part = TerminalPart::Packet(packet.to_bytes().into());
            self.stream.to_agent.send(Ok(part)).await.map_err(|_| CommandError::Disconnected)?;
        }
        Ok(())
    }

    /// Sends what is to be sent, and returns the next data that arrives.
    async fn exchange(&mut self) -> Result<Vec<u8>, CommandError> {
        self.flush().await?;
        match self.stream.from_agent.next().await {
            Some(Ok(TerminalPart::Packet(packet))) => {
                Packet::from_bytes(&packet).and_then(|packet| self.link.receive(packet)).map_err(invalid)
            }
            Some(Ok(TerminalPart::Refused { why })) => Err(CommandError::Refused(why)),
            _ => Err(CommandError::Disconnected),
        }
    }
}

fn keep(kept: &mut Vec<u8>, data: &[u8]) {
    kept.extend(&data[..data.len().min(MOST_OUTPUT.saturating_sub(kept.len()))]);
}

fn invalid(error: impl std::fmt::Display) -> CommandError {
    CommandError::Invalid(error.to_string())
}
