//! The access log: one line per request, written by a thread of its own. A slow disk costs lines but never delays a
//! request.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use jiff::Timestamp;
use pontoon_model::{AppName, ServoId};
use pontoon_proto::RequestLine;
use rand::RngExt as _;
use serde::{Deserialize, Serialize, Serializer};

use crate::tail::SharedTails;

/// Lines that may wait for the writer: a second of a busy balancer, some 10 MB. Further ones are dropped and counted.
const MAX_QUEUED: usize = 50_000;
/// Longest time until a line is on disk, and interval of the check whether the file was rotated.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);
/// Longest path and other client text in a line, in bytes.
const MAX_TEXT_BYTES: usize = 2_000;

/// Settings of the access log (`[access_log]`).
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessLogConfig {
    /// A file, or `-` for standard output. If the file is moved or removed, a new one is created, so it can be rotated.
    pub path: PathBuf,
    #[serde(default)]
    pub format: Format,
    /// Fraction of requests to log, above 0 and up to 1. Responses with a status of 500 or above are always logged.
    #[serde(default = "default_sample")]
    pub sample: f64,
}

impl AccessLogConfig {
    /// Whether the file's folder exists. Creates nothing.
    pub(crate) fn check(&self) -> io::Result<()> {
        let folder = self.path.parent().filter(|folder| !folder.as_os_str().is_empty());
        match folder {
            Some(folder) if !folder.is_dir() => {
                Err(io::Error::new(io::ErrorKind::NotFound, format!("the folder {} does not exist", folder.display())))
            }
            _ => Ok(()),
        }
    }
}

fn default_sample() -> f64 {
    1.0
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// One JSON object per line.
    #[default]
    Json,
    /// The common log format, with the app's name in place of the user's.
    Common,
}

/// Handle for writing lines; clones share it. Does nothing if no log is configured and nobody tails requests.
#[derive(Debug, Clone, Default)]
pub(crate) struct AccessLog {
    sink: Option<Arc<Sink>>,
    tails: SharedTails,
}

#[derive(Debug)]
struct Sink {
    lines: SyncSender<Line>,
    left_out: AtomicU64,
    sample: f64,
}

/// The line of a request.
#[derive(Debug, Serialize)]
struct Line {
    #[serde(serialize_with = "as_text")]
    time: Timestamp,
    client: IpAddr,
    method: String,
    host: String,
    path: String,
    /// `http/1.1` or `http/2`, beginning with `https` if TLS was used.
    protocol: &'static str,
    status: u16,
    /// Bytes of the response's body that were sent.
    bytes: u64,
    /// Bytes received from the client; only for TCP connections to a port.
    #[serde(skip_serializing_if = "Option::is_none")]
    received: Option<u64>,
    /// Time until the end of the response.
    seconds: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    app: Option<AppName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    servo: Option<ServoId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    request_id: Option<String>,
}

/// A request in progress; its line is written when this is dropped.
#[derive(Debug)]
pub(crate) struct Pending {
    sink: Option<Arc<Sink>>,
    /// Set if requests were being tailed when this one arrived.
    tails: Option<SharedTails>,
    /// Boxed, because every request has room for a `Pending`, also without a log.
    line: Option<Box<Line>>,
    started: Instant,
}

/// What is known when a request arrives.
pub(crate) struct RequestInfo<'a> {
    pub(crate) client: IpAddr,
    pub(crate) method: &'a str,
    pub(crate) path: &'a str,
    pub(crate) protocol: &'static str,
}

impl AccessLog {
    /// Opens the log and starts its writer, which writes all lines and ends when the last handle is dropped. `tails`:
    /// readers of live requests; they work without a log too.
    pub(crate) fn open(
        config: Option<&AccessLogConfig>,
        tails: SharedTails,
    ) -> io::Result<(Self, Option<JoinHandle<()>>)> {
        let Some(config) = config else { return Ok((Self { sink: None, tails }, None)) };
        let out = Output::open(&config.path)?;
        let (lines, received) = sync_channel(MAX_QUEUED);
        let sink = Arc::new(Sink { lines, left_out: AtomicU64::new(0), sample: config.sample });
        let (format, counts) = (config.format, Arc::downgrade(&sink));
        let left_out = move || counts.upgrade().map_or(0, |sink| sink.left_out.swap(0, Ordering::Relaxed));
        let writer = thread::Builder::new().name("access-log".into());
        let writer = writer.spawn(move || write(&received, out, format, left_out))?;
        Ok((Self { sink: Some(sink), tails }, Some(writer)))
    }

    /// Starts a request's line; none if nothing is logged and nobody tails requests.
    pub(crate) fn begin(&self, info: &RequestInfo<'_>) -> Option<Pending> {
        let (sink, tails) = (self.sink.clone(), self.tails.any().then(|| self.tails.clone()));
        if sink.is_none() && tails.is_none() {
            return None;
        }
        let line = Line {
            time: Timestamp::now(),
            client: info.client,
            method: info.method.to_owned(),
            host: String::new(),
            path: truncate(info.path),
            protocol: info.protocol,
            status: 0,
            bytes: 0,
            received: None,
            seconds: 0.0,
            app: None,
            servo: None,
            request_id: None,
        };
        Some(Pending { sink, tails, line: Some(Box::new(line)), started: Instant::now() })
    }

    /// Starts the line of a TCP connection to a port.
    pub(crate) fn begin_connection(&self, client: IpAddr, port: u16) -> Option<Pending> {
        self.begin(&RequestInfo { client, method: "CONNECT", path: &format!(":{port}"), protocol: "tcp" })
    }
}

impl Pending {
    /// Discards the line, because something else will log the request.
    pub(crate) fn forget(mut self) {
        self.line = None;
    }

    /// Records the bytes of a TCP connection that has ended.
    pub(crate) fn carried(&mut self, received: u64, sent: u64) {
        if let Some(line) = &mut self.line {
            line.received = Some(received);
            line.bytes = sent;
        }
    }

    pub(crate) fn routed(&mut self, host: &str, app: Option<&AppName>) {
        if let Some(line) = &mut self.line {
            line.host = truncate(host);
            line.app = app.cloned();
        }
    }

    pub(crate) fn set_request_id(&mut self, request_id: &[u8]) {
        if let Some(line) = &mut self.line {
            line.request_id = Some(truncate(&String::from_utf8_lossy(request_id)));
        }
    }

    pub(crate) fn answered(&mut self, status: u16, servo: Option<ServoId>) {
        if let Some(line) = &mut self.line {
            line.status = status;
            line.servo = servo;
        }
    }

    pub(crate) fn sent(&mut self, bytes: usize) {
        if let Some(line) = &mut self.line {
            line.bytes += bytes as u64;
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let Some(mut line) = self.line.take() else { return };
        line.seconds = self.started.elapsed().as_secs_f64();
        if let (Some(tails), Some(app)) = (&self.tails, &line.app) {
            tails.offer(app, line.status, || line.to_request_line());
        }
        let Some(sink) = &self.sink else { return };
        let wanted = line.status >= 500 || sink.sample >= 1.0 || rand::rng().random_bool(sink.sample);
        if wanted && sink.lines.try_send(*line).is_err() {
            sink.left_out.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Line {
    fn to_request_line(&self) -> RequestLine {
        RequestLine {
            at: pontoon_model::Timestamp(u64::try_from(self.time.as_millisecond()).unwrap_or_default()),
            client: self.client.to_string(),
            method: self.method.clone(),
            host: self.host.clone(),
            path: self.path.clone(),
            protocol: self.protocol.to_owned(),
            status: self.status,
            bytes: self.bytes,
            micros: (self.seconds * 1e6) as u64,
            servo: self.servo,
            request_id: self.request_id.clone(),
        }
    }
}

fn as_text<S: Serializer>(time: &Timestamp, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(time)
}

fn truncate(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned()
}

/// Standard output, or a file with its inode, which tells whether the path still leads to it.
enum Output {
    Stdout,
    File { path: PathBuf, file: File, inode: u64 },
}

impl Output {
    fn open(path: &Path) -> io::Result<Self> {
        if path == Path::new("-") {
            return Ok(Self::Stdout);
        }
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        let inode = file.metadata()?.ino();
        Ok(Self::File { path: path.to_owned(), file, inode })
    }

    /// Opens a new file if the old one was moved away.
    fn reopen_if_moved(&mut self) {
        let Self::File { path, inode, .. } = self else { return };
        if path.metadata().is_ok_and(|there| there.ino() == *inode) {
            return;
        }
        match Self::open(path) {
            Ok(new) => *self = new,
            Err(error) => tracing::warn!(%error, "cannot reopen the access log {}", path.display()),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Stdout => io::stdout().lock().write_all(bytes),
            Self::File { file, .. } => file.write_all(bytes),
        }
    }
}

fn write(received: &Receiver<Line>, mut out: Output, format: Format, left_out: impl Fn() -> u64) {
    let (mut bytes, mut flushed) = (Vec::new(), Instant::now());
    loop {
        let line = received.recv_timeout(FLUSH_INTERVAL);
        match &line {
            Ok(line) => put(&mut bytes, line, format),
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {}
        }
        if flushed.elapsed() >= FLUSH_INTERVAL || line.is_err() {
            out.reopen_if_moved();
            if let Err(error) = out.write(&bytes) {
                tracing::warn!(%error, "cannot write to the access log; lines are lost");
            }
            let lost = left_out();
            if lost > 0 {
                tracing::warn!(
                    "dropped {lost} lines of the access log: they arrived faster than they could be written"
                );
            }
            bytes.clear();
            flushed = Instant::now();
        }
        if matches!(line, Err(RecvTimeoutError::Disconnected)) {
            return;
        }
    }
}

fn put(bytes: &mut Vec<u8>, line: &Line, format: Format) {
    // Writing to memory cannot fail.
    let _ = match format {
        Format::Json => serde_json::to_writer(&mut *bytes, line).map_err(io::Error::from),
        Format::Common => {
            let time = line.time.strftime("%d/%b/%Y:%H:%M:%S +0000");
            let app = line.app.as_ref().map_or("-", AppName::as_str);
            let (client, method, protocol) = (line.client, &line.method, line.protocol.to_ascii_uppercase());
            // A quote would end the field. Valid paths have none, but clients may send anything.
            let path = line.path.replace('"', "%22");
            write!(bytes, "{client} - {app} [{time}] \"{method} {path} {protocol}\" {} {}", line.status, line.bytes)
        }
    };
    bytes.push(b'\n');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line() -> Line {
        Line {
            time: "2026-11-25T22:00:00Z".parse().unwrap(),
            client: "10.0.0.1".parse().unwrap(),
            method: "GET".to_owned(),
            host: "a.example".to_owned(),
            path: "/x?\"y".to_owned(),
            protocol: "http/1.1",
            status: 200,
            bytes: 5,
            received: None,
            seconds: 0.25,
            app: Some(AppName::new("shop").unwrap()),
            servo: None,
            request_id: None,
        }
    }

    #[test]
    fn a_line_has_the_json_or_the_common_format() {
        let mut bytes = Vec::new();
        put(&mut bytes, &line(), Format::Common);
        put(&mut bytes, &line(), Format::Json);
        let text = String::from_utf8(bytes).unwrap();
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(lines[0], "10.0.0.1 - shop [25/Nov/2026:22:00:00 +0000] \"GET /x?%22y HTTP/1.1\" 200 5");
        let json: serde_json::Value = serde_json::from_str(lines[1]).unwrap();
        assert_eq!((&json["path"], &json["status"], &json["app"]), (&"/x?\"y".into(), &200.into(), &"shop".into()));
        assert!(json.get("servo").is_none());
    }

    #[test]
    fn a_new_file_is_created_when_the_old_one_is_moved_away() {
        let folder = tempfile::tempdir().unwrap();
        let (path, moved) = (folder.path().join("log"), folder.path().join("log.1"));
        let mut out = Output::open(&path).unwrap();
        out.write(b"one").unwrap();
        std::fs::rename(&path, &moved).unwrap();
        out.reopen_if_moved();
        out.write(b"two").unwrap();
        assert_eq!((std::fs::read(&moved).unwrap(), std::fs::read(&path).unwrap()), (b"one".to_vec(), b"two".to_vec()));
    }
    #[test]
    fn sampling_keeps_every_error_and_a_fraction_of_the_rest() {
        const EACH: usize = 2_000;
        // 500 of 2,000, with a standard deviation of 19.
        for (sample, expected) in [(f64::MIN_POSITIVE, 0..=0), (0.25, 350..=650)] {
            let folder = tempfile::tempdir().unwrap();
            let config = AccessLogConfig { path: folder.path().join("log"), format: Format::Common, sample };
            let (log, writer) = AccessLog::open(Some(&config), SharedTails::default()).unwrap();
            let info =
                RequestInfo { client: "10.0.0.1".parse().unwrap(), method: "GET", path: "/", protocol: "http/1.1" };
            for status in [200, 499, 500, 503].repeat(EACH / 2) {
                log.begin(&info).unwrap().answered(status, None);
            }
            drop(log);
            writer.unwrap().join().unwrap();
            let text = std::fs::read_to_string(&config.path).unwrap();
            let count = |statuses: [&str; 2]| {
                text.lines()
                    .filter(|line| statuses.iter().any(|status| line.contains(&format!("\" {status} "))))
                    .count()
            };
            assert_eq!(count(["500", "503"]), EACH);
            assert!(expected.contains(&count(["200", "499"])), "{sample}: {}", count(["200", "499"]));
        }
    }
}
