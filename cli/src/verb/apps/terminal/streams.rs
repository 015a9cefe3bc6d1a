//! Standard input and output of this process. Each has a thread, because reading and writing them may block.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::thread;

use pontoon_terminal::{Frame, MAX_DATA};
use tokio::sync::{mpsc, oneshot};

/// What replaces the standard input and output of this process.
#[derive(Default)]
pub(crate) struct Streams {
    pub(crate) input: Option<Box<dyn Read + Send>>,
    pub(crate) output: Option<Box<dyn Write + Send>>,
}

/// Reads the input until its end, no faster than the parts are taken. The thread ends with the process, as nothing
/// can interrupt its read.
pub(super) fn read_input(input: Option<Box<dyn Read + Send>>) -> mpsc::Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel(1);
    thread::spawn(move || {
        let (mut input, mut buffer) = (input.unwrap_or_else(|| Box::new(io::stdin())), vec![0; MAX_DATA]);
        // An error counts as the end: a terminal reports one when it is closed.
        while let Ok(count @ 1..) = input.read(&mut buffer) {
            if sender.blocking_send(buffer[..count].to_vec()).is_err() {
                return;
            }
        }
    });
    receiver
}

/// Writes the program's output.
pub(super) struct Output {
    frames: mpsc::Sender<Frame>,
    ended: oneshot::Receiver<io::Result<()>>,
}

impl Output {
    /// With `quiet_stdout`, everything goes to stderr.
    pub(super) fn start(output: Option<Box<dyn Write + Send>>, quiet_stdout: bool) -> Self {
        let mut output = output.unwrap_or_else(|| Box::new(io::stdout()));
        let (frames, mut queue) = mpsc::channel(1);
        let (sender, ended) = oneshot::channel();
        thread::spawn(move || {
            let mut write = || {
                while let Some(frame) = queue.blocking_recv() {
                    match frame {
                        Frame::Output(data) if !quiet_stdout => write_all(&mut output, &data)?,
                        Frame::Output(data) | Frame::Errors(data) => write_all(io::stderr().lock(), &data)?,
                        _ => {}
                    }
                }
                Ok(())
            };
            // Nobody waits any more if the session has failed.
            let _ = sender.send(write());
        });
        Self { frames, ended }
    }

    /// Writes the first of `frames`, and returns its encoded length. It stays there if this is cancelled.
    pub(super) async fn write(&mut self, frames: &mut VecDeque<Frame>) -> io::Result<usize> {
        match self.frames.reserve().await {
            Ok(place) => {
                let Some(frame) = frames.pop_front() else { return Ok(0) };
                let length = frame.encoded_len();
                place.send(frame);
                Ok(length)
            }
            // The thread has failed, and says why.
            Err(_) => match (&mut self.ended).await {
                Ok(Err(error)) => Err(error),
                _ => Err(io::ErrorKind::BrokenPipe.into()),
            },
        }
    }

    /// Waits until everything is written.
    pub(super) async fn finish(self) -> io::Result<()> {
        drop(self.frames);
        self.ended.await.unwrap_or(Ok(()))
    }
}

fn write_all(mut to: impl Write, data: &[u8]) -> io::Result<()> {
    to.write_all(data)?;
    to.flush()
}
