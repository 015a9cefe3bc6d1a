//! What the client and the supervisor of its program tell each other.
//!
//! A frame is a byte for its kind, the length of its content in four bytes, and the content.

use std::fmt;

/// Largest content of a frame in bytes. Input and output are split into frames of at most this size.
pub const MAX_DATA: usize = 32 * 1024;
const HEADER: usize = 5;

/// The size of a terminal in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Size {
    pub columns: u16,
    pub rows: u16,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Frame {
    /// Input for the program.
    Input(Vec<u8>),
    /// There is no more input.
    InputEnd,
    /// The client's window has another size.
    Resize(Size),
    /// Sends a signal to the program's process group.
    Signal(u8),
    /// The client gives up: the program and all that it has started are to end.
    HangUp,
    /// The program's output; with a terminal, also its errors.
    Output(Vec<u8>),
    /// What it writes to standard error.
    Errors(Vec<u8>),
    /// It has accepted this many more bytes of input.
    Taken(u32),
    /// It has ended, and all its output was sent. The last frame.
    Exit(u8),
}

impl Frame {
    /// Appends the encoded frame.
    pub fn write(&self, to: &mut Vec<u8>) {
        let size;
        let taken;
        let (kind, content): (u8, &[u8]) = match self {
            Self::Input(data) => (1, data),
            Self::InputEnd => (2, &[]),
            Self::Resize(Size { columns, rows }) => {
                size = [columns.to_be_bytes(), rows.to_be_bytes()].concat();
                (3, &size)
            }
            Self::Signal(number) => (4, std::slice::from_ref(number)),
            Self::Output(data) => (5, data),
            Self::Errors(data) => (6, data),
            Self::Taken(bytes) => {
                taken = bytes.to_be_bytes();
                (7, &taken)
            }
            Self::Exit(code) => (8, std::slice::from_ref(code)),
            Self::HangUp => (9, &[]),
        };
        debug_assert!(content.len() <= MAX_DATA, "input and output are split");
        to.push(kind);
        to.extend_from_slice(&(content.len() as u32).to_be_bytes());
        to.extend_from_slice(content);
    }

    /// The length of the encoded frame in bytes.
    pub fn encoded_len(&self) -> usize {
        HEADER
            + match self {
                Self::Input(data) | Self::Output(data) | Self::Errors(data) => data.len(),
                Self::InputEnd | Self::HangUp => 0,
                Self::Resize(_) | Self::Taken(_) => 4,
                Self::Signal(_) | Self::Exit(_) => 1,
            }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        bytes
    }

    fn read(kind: u8, content: &[u8]) -> Option<Self> {
        Some(match (kind, content) {
            (1, data) => Self::Input(data.to_vec()),
            (2, []) => Self::InputEnd,
            (3, &[a, b, c, d]) => {
                Self::Resize(Size { columns: u16::from_be_bytes([a, b]), rows: u16::from_be_bytes([c, d]) })
            }
            (4, &[number]) => Self::Signal(number),
            (5, data) => Self::Output(data.to_vec()),
            (6, data) => Self::Errors(data.to_vec()),
            (7, &[a, b, c, d]) => Self::Taken(u32::from_be_bytes([a, b, c, d])),
            (8, &[code]) => Self::Exit(code),
            (9, []) => Self::HangUp,
            _ => return None,
        })
    }
}

/// The bytes are no frame: the other side has another version, or is no Pontoon.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InvalidFrame {
    kind: u8,
    length: usize,
}

impl fmt::Display for InvalidFrame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "unknown message in a terminal session (kind {}, {} bytes)", self.kind, self.length)
    }
}

impl std::error::Error for InvalidFrame {}

/// Splits a stream of bytes into frames.
#[derive(Debug, Default)]
pub struct Frames {
    bytes: Vec<u8>,
    /// Where the next frame begins.
    at: usize,
}

impl Frames {
    pub fn add(&mut self, bytes: &[u8]) {
        if self.at > 0 {
            self.bytes.drain(..self.at);
            self.at = 0;
        }
        self.bytes.extend_from_slice(bytes);
    }

    /// The next frame; `None` until more bytes are added.
    pub fn take(&mut self) -> Result<Option<Frame>, InvalidFrame> {
        let rest = &self.bytes[self.at..];
        let Some((&[kind, a, b, c, d], content)) = rest.split_first_chunk::<HEADER>() else { return Ok(None) };
        let length = u32::from_be_bytes([a, b, c, d]) as usize;
        let invalid = InvalidFrame { kind, length };
        if length > MAX_DATA {
            return Err(invalid);
        }
        let Some(content) = content.get(..length) else { return Ok(None) };
        let frame = Frame::read(kind, content).ok_or(invalid)?;
        self.at += HEADER + length;
        Ok(Some(frame))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_read_however_their_bytes_are_split() {
        let frames = [
            Frame::Input(vec![0, 255, 10]),
            Frame::InputEnd,
            Frame::Resize(Size { columns: 300, rows: 50 }),
            Frame::Signal(2),
            Frame::Output(vec![7; MAX_DATA]),
            Frame::Errors(Vec::new()),
            Frame::Taken(70_000),
            Frame::Exit(137),
            Frame::HangUp,
        ];
        let mut bytes = Vec::new();
        frames.iter().for_each(|frame| frame.write(&mut bytes));
        assert_eq!(frames.iter().map(Frame::encoded_len).sum::<usize>(), bytes.len());
        for part in [1, 7, 4096, bytes.len()] {
            let (mut reader, mut read) = (Frames::default(), Vec::new());
            for part in bytes.chunks(part) {
                reader.add(part);
                while let Some(frame) = reader.take().unwrap() {
                    read.push(frame);
                }
            }
            assert_eq!(read, frames, "in parts of {part} bytes");
        }
    }

    #[test]
    fn other_bytes_are_refused_before_their_content_has_arrived() {
        for bytes in [&b"HTTP/1.1 400"[..], &[10, 0, 0, 0, 0], &[1, 0, 0, 128, 1], &[8, 0, 0, 0, 2, 1, 1]] {
            let mut reader = Frames::default();
            reader.add(bytes);
            assert!(reader.take().is_err(), "{bytes:?}");
        }
    }
}
