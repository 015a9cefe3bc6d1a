//! The output of servos that are gone, so that people can still read why. Bounded by size and age.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use futures_util::StreamExt as _;
use pontoon_kit::clock;
use pontoon_model::{AppName, ServoId, Timestamp};
use pontoon_proto::LogLine;
use tokio::sync::mpsc;

use crate::runtime::Runtime;

/// What all files of a host may take; the oldest are removed first.
const MAX_BYTES: u64 = 256 * 1024 * 1024;
const MAX_AGE: Duration = Duration::from_secs(14 * 24 * 3600);
/// How long the removal of a servo may wait for its output.
const PATIENCE: Duration = Duration::from_secs(10);
/// Lines that wait for the disk.
const QUEUE: usize = 1_000;
const END: &str = ".log.zst";

/// A folder for each app, with a file for each servo that is gone: `TIME-PROCESS.SERVO.log.zst`, with the time of its last line.
#[derive(Debug, Clone)]
pub(crate) struct KeptLogs {
    folder: PathBuf,
}

impl KeptLogs {
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self { folder }
    }

    /// Keeps the output of a servo that is about to be removed. `name` is its source, as in `web.s12`.
    pub(crate) async fn keep(&self, runtime: &dyn Runtime, servo: ServoId, app: &AppName, name: &str) {
        let (sender, receiver) = mpsc::channel(QUEUE);
        let (folder, name) = (self.folder.join(app.as_str()), name.to_owned());
        let writing = pontoon_kit::spawn_blocking(move || write(&folder, &name, receiver));
        let lines = runtime.logs(servo, None, None, false).filter_map(|line| std::future::ready(line.ok()));
        // What has arrived until then is kept.
        let mut lines = std::pin::pin!(lines.take_until(tokio::time::sleep(PATIENCE)));
        while let Some(line) = lines.next().await {
            if sender.send(line).await.is_err() {
                break;
            }
        }
        drop(sender);
        if let Err(error) = writing.await.map_err(io::Error::other).flatten() {
            tracing::warn!(%servo, %error, "the output of a servo could not be stored");
        }
    }

    /// The files of an app that have lines from `since` on, oldest first, with the names of their servos.
    pub(crate) fn of(&self, app: &AppName, since: Timestamp) -> io::Result<Vec<(String, PathBuf)>> {
        let entries = match fs::read_dir(self.folder.join(app.as_str())) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries?,
        };
        let mut found = Vec::new();
        for entry in entries {
            let path = entry?.path();
            let Some((last, name)) = parse(&path) else { continue };
            if last >= since {
                found.push((last, name, path));
            }
        }
        found.sort();
        Ok(found.into_iter().map(|(_, name, path)| (name, path)).collect())
    }

    /// Removes what is too old or too much, and what belongs to apps that were destroyed long ago.
    pub(crate) fn collect_garbage(&self) -> io::Result<()> {
        let mut files = Vec::new();
        for folder in fs::read_dir(&self.folder)? {
            let folder = folder?.path();
            for entry in fs::read_dir(&folder)? {
                let entry = entry?;
                files.push((entry.metadata()?.modified()?, entry.metadata()?.len(), entry.path()));
            }
            // Fails if it has files.
            let _ = fs::remove_dir(&folder);
        }
        files.sort_by(|one, other| other.cmp(one));
        let (mut taken, oldest) = (0, SystemTime::now().checked_sub(MAX_AGE));
        for (modified, size, path) in files {
            taken += size;
            if taken > MAX_BYTES || oldest.is_some_and(|oldest| modified < oldest) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

/// The time of the last line, and the servo's name.
fn parse(path: &Path) -> Option<(Timestamp, String)> {
    let (last, name) = path.file_name()?.to_str()?.strip_suffix(END)?.split_once('-')?;
    Some((Timestamp(last.parse().ok()?), name.to_owned()))
}

/// Writes the lines to a file that gets its name at the end. Without lines there is none.
fn write(folder: &Path, name: &str, mut lines: mpsc::Receiver<LogLine>) -> io::Result<()> {
    let Some(first) = lines.blocking_recv() else { return Ok(()) };
    fs::create_dir_all(folder)?;
    let part = folder.join(format!("{name}.part"));
    let mut file = zstd::Encoder::new(File::create(&part)?, 0)?;
    // Servos without Docker do not tell times.
    let mut last = first.at.unwrap_or(Timestamp(clock::unix_millis()));
    let mut next = Some(first);
    while let Some(line) = next {
        last = line.at.map_or(last, |at| at.max(last));
        writeln!(file, "{}", line.to_text())?;
        next = lines.blocking_recv();
    }
    file.finish()?.sync_all()?;
    fs::rename(part, folder.join(format!("{:013}-{name}{END}", last.0)))
}

/// Reads a file, in parts of `most` lines that `send` takes until it returns false.
pub(crate) fn read(
    path: &Path,
    since: Timestamp,
    most: usize,
    mut send: impl FnMut(Vec<LogLine>) -> bool,
) -> io::Result<()> {
    let lines = BufReader::new(zstd::Decoder::new(File::open(path)?)?).lines();
    let mut part = Vec::new();
    for line in lines {
        let line = LogLine::from_text(&line?);
        if line.at.is_none_or(|at| at >= since) {
            part.push(line);
        }
        if part.len() == most && !send(std::mem::take(&mut part)) {
            return Ok(());
        }
    }
    if !part.is_empty() {
        send(part);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::Launch;
    use crate::runtime::fake::FakeRuntime;
    use crate::testing::spec;

    #[tokio::test]
    async fn the_output_of_a_removed_servo_is_found_by_app_and_time_until_it_is_too_old() {
        let folder = tempfile::tempdir().unwrap();
        let kept = KeptLogs::new(folder.path().to_owned());
        let (runtime, app) = (FakeRuntime::new([127, 0, 0, 1].into()), "shop".parse().unwrap());
        let before = Timestamp(clock::unix_millis());
        kept.keep(&runtime, ServoId(1), &app, "web.s1").await;
        assert_eq!(kept.of(&app, before).unwrap(), [], "it had written nothing");
        let launch = Launch { spec: spec(1), bundle: PathBuf::new(), port: None, blobs: None };
        runtime.start(launch).await.unwrap();
        kept.keep(&runtime, ServoId(1), &app, "web.s1").await;
        let found = kept.of(&app, before).unwrap();
        let [(name, path)] = found.as_slice() else { panic!("{found:?}") };
        assert_eq!(name, "web.s1");
        let mut lines = Vec::new();
        read(path, before, 10, |part| {
            lines.extend(part.into_iter().map(|line| line.text));
            true
        })
        .unwrap();
        assert_eq!(lines, ["output of s1"]);
        assert_eq!(kept.of(&app, Timestamp(clock::unix_millis() + 1)).unwrap(), []);
        assert_eq!(kept.of(&"blog".parse().unwrap(), before).unwrap(), []);

        kept.collect_garbage().unwrap();
        assert!(path.exists());
        File::options().write(true).open(path).unwrap().set_modified(SystemTime::now() - MAX_AGE * 2).unwrap();
        kept.collect_garbage().unwrap();
        assert!(!path.exists());
        kept.collect_garbage().unwrap();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
