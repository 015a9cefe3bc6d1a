//! The output of servos in files.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::stream::{BoxStream, StreamExt};
use nix::fcntl::{FallocateFlags, fallocate};
use nix::unistd::{Whence, lseek};
use pontoon_model::ServoId;
use pontoon_proto::LogLine;
use tokio::io::{AsyncReadExt, AsyncSeekExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::record::Record;
use crate::host::lines;
use crate::runtime::RuntimeError;

pub(super) const OUT: &str = "out.log";
pub(super) const ERR: &str = "err.log";
/// How much of the newest output is kept per file, at least. Files are trimmed when they reach twice this size.
const MAX_BYTES: u64 = 8 * 1024 * 1024;
/// Space is freed in multiples of this size, which suits all file systems.
const BLOCK: u64 = 64 * 1024;
/// How often to check for new output when following a log.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of queued lines.
const QUEUE: usize = 256;

/// Limits the disk space of the logs: old output is replaced by a hole in the file, which takes no space. This does not
/// change any positions, so writers and readers can continue.
pub(super) fn trim(folder: &Path) -> io::Result<()> {
    for name in [OUT, ERR] {
        let path = folder.join(name);
        let Ok(found) = fs::metadata(&path) else { continue };
        if found.blocks() * 512 > 2 * MAX_BYTES {
            let file = OpenOptions::new().write(true).open(&path)?;
            if let Err(error) = free_beginning(&file, found.len().saturating_sub(MAX_BYTES) / BLOCK * BLOCK) {
                tracing::debug!(%error, "cleared a log, as this file system does not support holes in files");
                file.set_len(0)?;
            }
        }
    }
    Ok(())
}

fn free_beginning(file: &File, bytes: u64) -> io::Result<()> {
    let flags = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
    Ok(fallocate(file, flags, 0, i64::try_from(bytes).map_err(io::Error::other)?)?)
}

/// Reads the lines of both files, stdout first. With `follow`, it continues until the servo is removed, or until a
/// one-off has exited.
pub(super) fn read(
    servo: ServoId,
    folder: PathBuf,
    tail: Option<u32>,
    follow: bool,
) -> BoxStream<'static, Result<LogLine, RuntimeError>> {
    let (sender, receiver) = mpsc::channel(QUEUE);
    pontoon_kit::spawn(async move {
        if let Err(error) = copy(&folder, tail, follow, &sender).await {
            // Only fails if the reader has stopped.
            let _ = sender.send(Err(RuntimeError::Log { servo, why: error.to_string() })).await;
        }
    });
    ReceiverStream::new(receiver).boxed()
}

type Sink = mpsc::Sender<Result<LogLine, RuntimeError>>;

async fn copy(folder: &Path, tail: Option<u32>, follow: bool, sink: &Sink) -> io::Result<()> {
    // The servo is being started or removed. Its follower asks again, and would get these lines twice, as they have no times.
    if follow && Record::read(folder)?.is_none() {
        return Ok(());
    }
    let mut files = [Tailed::new(folder.join(OUT), false), Tailed::new(folder.join(ERR), true)];
    let mut first = true;
    loop {
        // Check this before reading, so that all output from before the exit is read.
        let may_grow = follow
            && Record::read(folder)?.is_some_and(|record| !record.one_off || record.is_alive())
            && !sink.is_closed();
        let mut found = Vec::new();
        for file in &mut files {
            found.extend(file.read(!may_grow).await?);
        }
        if let Some(tail) = tail.filter(|_| first) {
            found.drain(..found.len().saturating_sub(tail as usize));
        }
        first = false;
        for line in found {
            if sink.send(Ok(line)).await.is_err() {
                return Ok(());
            }
        }
        if !may_grow {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The position of the first data at or after `from`.
fn skip_hole(file: &tokio::fs::File, from: u64) -> u64 {
    let found = i64::try_from(from).ok().and_then(|from| lseek(file, from, Whence::SeekData).ok());
    // This fails at the end of the file, and on file systems that do not support holes.
    found.and_then(|at| u64::try_from(at).ok()).unwrap_or(from)
}

struct Tailed {
    path: PathBuf,
    stderr: bool,
    /// The position up to which the file was read; `None` before the first read.
    at: Option<u64>,
    rest: Vec<u8>,
}

impl Tailed {
    fn new(path: PathBuf, stderr: bool) -> Self {
        Self { path, stderr, at: None, rest: Vec::new() }
    }

    /// Reads the complete lines since the last call; with `all` also an incomplete last line.
    async fn read(&mut self, all: bool) -> io::Result<Vec<LogLine>> {
        let mut file = match tokio::fs::File::open(&self.path).await {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let len = file.metadata().await?.len();
        // At the first read, and after the file was cleared, begin with the newest output.
        let wanted = self.at.filter(|at| *at <= len).unwrap_or_else(|| len.saturating_sub(MAX_BYTES));
        let from = skip_hole(&file, wanted);
        let has_skipped = from > 0 && self.at != Some(from);
        if self.at != Some(from) {
            self.rest.clear();
        }
        file.seek(io::SeekFrom::Start(from)).await?;
        self.at = Some(from + file.take(2 * MAX_BYTES).read_to_end(&mut self.rest).await? as u64);
        if has_skipped {
            // The first line may be incomplete.
            let line = self.rest.iter().position(|byte| *byte == b'\n').map_or(self.rest.len(), |end| end + 1);
            self.rest.drain(..line);
        }
        let end = match self.rest.iter().rposition(|byte| *byte == b'\n') {
            _ if all => self.rest.len(),
            Some(end) => end + 1,
            None => return Ok(Vec::new()),
        };
        let whole: Vec<u8> = self.rest.drain(..end).collect();
        let text = String::from_utf8_lossy(&whole);
        let stderr = self.stderr;
        Ok(text.lines().map(|line| LogLine { at: None, stderr, text: lines::clip(line) }).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use futures_util::TryStreamExt;

    async fn texts(folder: &Path, tail: Option<u32>) -> Vec<String> {
        let lines: Vec<LogLine> = read(ServoId(1), folder.to_owned(), tail, false).try_collect().await.unwrap();
        lines.into_iter().map(|line| line.text).collect()
    }

    #[tokio::test]
    async fn both_files_are_read_and_tail_returns_the_last_lines() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(OUT), "1\n2\n").unwrap();
        fs::write(folder.path().join(ERR), "oh\nno end").unwrap();
        assert_eq!(texts(folder.path(), None).await, ["1", "2", "oh", "no end"]);
        assert_eq!(texts(folder.path(), Some(2)).await, ["oh", "no end"]);
    }

    #[tokio::test]
    async fn a_process_that_prints_before_its_record_is_written_is_not_followed_yet() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(OUT), "early\nhalf a li").unwrap();
        let lines: Vec<LogLine> = read(ServoId(1), folder.path().to_owned(), None, true).try_collect().await.unwrap();
        assert_eq!(lines, []);
    }

    #[tokio::test]
    async fn a_cleared_file_is_read_from_the_beginning() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(OUT);
        fs::write(&path, "a long line\n").unwrap();
        let mut tailed = Tailed::new(path.clone(), false);
        assert_eq!(tailed.read(false).await.unwrap().len(), 1);
        fs::write(&path, "new\n").unwrap();
        assert_eq!(tailed.read(false).await.unwrap()[0].text, "new");
    }

    #[tokio::test]
    async fn trimming_keeps_the_newest_output_and_the_position_of_readers() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(OUT);
        let lines = |numbers: std::ops::Range<u32>| numbers.map(|n| format!("{n:015}\n")).collect::<String>();
        // 16 bytes each.
        let count = (3 * MAX_BYTES / 16) as u32;
        fs::write(&path, lines(0..count)).unwrap();
        let mut follower = Tailed::new(path.clone(), false);
        follower.read(false).await.unwrap();
        trim(folder.path()).unwrap();
        assert!(fs::metadata(&path).unwrap().blocks() * 512 <= MAX_BYTES + 2 * BLOCK);
        let kept = texts(folder.path(), None).await;
        assert!(kept.len() as u64 >= MAX_BYTES / 16 - 1 && kept.iter().all(|line| line.len() == 15), "{}", kept.len());
        assert_eq!(kept.last().unwrap(), &format!("{:015}", count - 1));
        OpenOptions::new().append(true).open(&path).unwrap().write_all(lines(count..count + 1).as_bytes()).unwrap();
        let next: Vec<_> = follower.read(false).await.unwrap().into_iter().map(|line| line.text).collect();
        assert_eq!(next, [format!("{count:015}")], "no line is repeated");
    }
}
