//! The files of a build: its log, which can be read while it is written, and what else the controllers are told when it has ended.

use std::io;
use std::path::{Path, PathBuf};

use pontoon_kit::file;
use pontoon_model::{BuildFacts, BuildId};
use pontoon_proto::LogLine;
use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::host::lines;

/// Longest log; the rest is dropped, as nobody reads that much.
const MAX_BYTES: u64 = 8 * 1024 * 1024;
/// Bytes per read.
const READ_BYTES: u64 = 256 * 1024;

pub(crate) fn path(folder: &Path, build: BuildId) -> PathBuf {
    folder.join(format!("{build}.log"))
}

fn facts_path(folder: &Path, build: BuildId) -> PathBuf {
    folder.join(format!("{build}.json"))
}

pub(crate) async fn write_facts(folder: &Path, build: BuildId, facts: &BuildFacts) -> io::Result<()> {
    let (path, text) = (facts_path(folder, build), serde_json::to_vec(facts)?);
    pontoon_kit::spawn_blocking(move || file::replace(&path, &text, 0o600)).await?
}

/// Nothing is known of a build that an agent of an older version has run.
pub(crate) fn read_facts(folder: &Path, build: BuildId) -> BuildFacts {
    let text = std::fs::read(facts_path(folder, build)).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or_default()
}

pub(crate) struct Writer {
    file: File,
    /// Bytes that may still be written.
    left: u64,
}

impl Writer {
    /// Creates the log at `path`, or truncates an old one.
    pub(crate) async fn create(path: &Path) -> io::Result<Self> {
        Ok(Self { file: File::create(path).await?, left: MAX_BYTES })
    }

    pub(crate) async fn write(&mut self, line: &LogLine) -> io::Result<()> {
        if self.left == 0 {
            return Ok(());
        }
        let mut text = line.to_text() + "\n";
        match self.left.checked_sub(text.len() as u64) {
            Some(left) => self.left = left,
            None => {
                self.left = 0;
                let cut =
                    format!("… the output is longer than {} MiB; the rest is truncated", MAX_BYTES / (1024 * 1024));
                text = LogLine { text: cut, ..line.clone() }.to_text() + "\n";
            }
        }
        self.file.write_all(text.as_bytes()).await?;
        self.file.flush().await
    }
}

fn decode(text: &str) -> LogLine {
    let line = LogLine::from_text(text);
    LogLine { text: lines::clip(&line.text), ..line }
}

/// Reads a build's log while it grows.
pub(crate) struct Reader {
    path: PathBuf,
    file: Option<File>,
    rest: Vec<u8>,
}

impl Reader {
    pub(crate) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), file: None, rest: Vec::new() }
    }

    /// Whether the file has been found.
    pub(crate) fn exists(&self) -> bool {
        self.file.is_some()
    }

    /// The complete lines since the last call.
    pub(crate) async fn read(&mut self) -> io::Result<Vec<LogLine>> {
        if self.file.is_none() {
            match File::open(&self.path).await {
                Ok(file) => self.file = Some(file),
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
                Err(error) => return Err(error),
            }
        }
        let Some(file) = &mut self.file else { return Ok(Vec::new()) };
        let mut lines = Vec::new();
        while (&mut *file).take(READ_BYTES).read_to_end(&mut self.rest).await? > 0 {
            let Some(end) = self.rest.iter().rposition(|byte| *byte == b'\n') else { continue };
            let whole = String::from_utf8_lossy(&self.rest[..end]).into_owned();
            self.rest.drain(..=end);
            lines.extend(whole.split('\n').map(decode));
        }
        Ok(lines)
    }
}

#[cfg(test)]
mod tests {
    use pontoon_model::Timestamp;

    use super::*;

    fn line(at: Option<u64>, stderr: bool, text: &str) -> LogLine {
        LogLine { at: at.map(Timestamp), stderr, text: text.into() }
    }

    #[tokio::test]
    async fn a_log_can_be_read_while_it_is_written() {
        let folder = tempfile::tempdir().unwrap();
        let path = path(folder.path(), BuildId(3));
        let mut reader = Reader::new(&path);
        assert_eq!(reader.read().await.unwrap(), []);
        assert!(!reader.exists());
        let mut writer = Writer::create(&path).await.unwrap();
        let first = [line(Some(5), false, "a b c"), line(None, true, "")];
        for line in &first {
            writer.write(line).await.unwrap();
        }
        assert_eq!(reader.read().await.unwrap(), first);
        writer.write(&line(Some(6), true, "end")).await.unwrap();
        assert_eq!(reader.read().await.unwrap(), [line(Some(6), true, "end")]);
        assert_eq!(reader.read().await.unwrap(), []);
    }

    #[tokio::test]
    async fn a_log_that_is_too_long_ends_with_a_note() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let mut writer = Writer { file: File::create(&path).await.unwrap(), left: 30 };
        for _ in 0..9 {
            writer.write(&line(Some(1), false, "ten letters")).await.unwrap();
        }
        let lines = Reader::new(&path).read().await.unwrap();
        assert_eq!(lines.len(), 2, "{lines:?}");
        assert!(lines[1].text.contains("truncated"), "{lines:?}");
    }
}
