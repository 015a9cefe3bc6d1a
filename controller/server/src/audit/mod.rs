//! The audit log: a record of every change that was requested from this controller over REST, of each machine that
//! tried to join through it, and of refused requests.
//!
//! It is local to the controller, not replicated (docs/decisions/0013), so a record costs no log entry. Handlers put
//! records into a bounded queue, and one thread writes them as JSON lines to files in the data folder. There is no
//! fsync per record: a power loss loses the records of the last seconds. Nothing waits for the audit log; if the disk
//! is too slow, records are dropped, and a later record says how many.

mod files;
pub(crate) mod sentence;
mod writer;

use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::{HeaderValue, Method, Uri};
use pontoon_api::{Audit, AuditRecord, ErrorCode};
use pontoon_kit::clock;
use pontoon_model::{ApiToken, ControllerName, MachineRole};
use tokio::sync::{mpsc, oneshot};

/// Queued records: as many as a controller can produce in a second, at some 200 bytes each.
const QUEUE: usize = 32_768;
/// Longest time that a reader waits for earlier records to be written; the disk may be slow.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// Most records in one response.
pub const MAX_READ: usize = Audit::MOST as usize;

/// Which records to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// Time of the oldest record, in Unix milliseconds.
    pub since: u64,
    /// Time of the newest record.
    pub until: u64,
    /// Largest number of records.
    pub limit: usize,
    /// If there are more, whether to return the oldest of them instead of the newest.
    pub oldest: bool,
}

impl Span {
    fn contains(&self, record: &AuditRecord) -> bool {
        (self.since..=self.until).contains(&record.at)
    }
}

/// A requested change and its result.
#[derive(Debug)]
pub struct ChangeRequest {
    pub from: IpAddr,
    pub token: Arc<ApiToken>,
    pub action: &'static str,
    /// From [`sentence::Deed::end`].
    pub deed: Option<String>,
    pub method: Method,
    /// Recorded without its query.
    pub uri: Uri,
    /// HTTP status.
    pub status: u16,
    /// The reason if it was refused.
    pub error: Option<ErrorCode>,
    /// Raft index of the change.
    pub index: Option<HeaderValue>,
}

/// A request that failed authentication.
#[derive(Debug)]
pub struct DeniedRequest {
    pub from: IpAddr,
    /// The token, if it is known.
    pub token: Option<Arc<ApiToken>>,
    /// What was wrong with it.
    pub why: &'static str,
    /// HTTP status.
    pub status: u16,
}

/// A machine's attempt to join the cluster.
#[derive(Debug)]
pub struct JoinAttempt {
    pub from: Option<IpAddr>,
    pub role: MachineRole,
    /// Its name, as claimed.
    pub name: String,
    /// The id of its join token.
    pub token: String,
    /// The reason if it was refused.
    pub error: Option<ErrorCode>,
}

/// The beginning or the end of a connection to a terminal session.
#[derive(Debug)]
pub struct TerminalUse {
    pub from: IpAddr,
    pub token: Arc<ApiToken>,
    /// Names the app and the servo.
    pub uri: Uri,
    pub command: String,
    /// How long it was connected, when it ends.
    pub ended: Option<Duration>,
}

#[derive(Debug)]
pub struct SignInAttempt {
    pub from: IpAddr,
    /// If it names an account.
    pub user: Option<pontoon_model::accounts::Email>,
    pub pending: Option<pontoon_model::accounts::Pending>,
    pub error: Option<ErrorCode>,
}

#[derive(Debug)]
enum Event {
    ChangeRequest(ChangeRequest),
    DeniedRequest(DeniedRequest),
    JoinAttempt(JoinAttempt),
    TerminalUse(TerminalUse),
    SignIn(SignInAttempt),
    AdminToken(Option<(Arc<ApiToken>, u64)>),
    /// With its Raft index.
    Purge(pontoon_model::DeletionId, u64),
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all messages are records")]
enum Message {
    Record {
        at: u64,
        event: Event,
    },
    /// Answered when all earlier records are written.
    Flush(oneshot::Sender<()>),
}

/// Writes and reads this controller's records. Clones share it.
#[derive(Debug, Clone)]
pub struct AuditLog {
    queue: mpsc::Sender<Message>,
    /// Records dropped since the last record that reported a number.
    left_out: Arc<AtomicU64>,
    folder: Arc<Path>,
}

impl AuditLog {
    /// Starts the thread that writes to `data_dir/audit`; it ends with the last clone.
    pub fn open(data_dir: &Path, controller: ControllerName) -> io::Result<Self> {
        let folder: Arc<Path> = data_dir.join("audit").into();
        let (queue, received) = mpsc::channel(QUEUE);
        let left_out = Arc::new(AtomicU64::new(0));
        let writer = writer::Writer { controller, folder: folder.clone(), files: None, left_out: left_out.clone() };
        std::thread::Builder::new().name("audit".to_owned()).spawn(move || writer.run(received))?;
        Ok(Self { queue, left_out, folder })
    }

    pub fn record(&self, change: ChangeRequest) {
        self.put(Event::ChangeRequest(change));
    }

    /// Records a request that failed authentication.
    pub fn record_denied(&self, denied: DeniedRequest) {
        self.put(Event::DeniedRequest(denied));
    }

    pub fn record_sign_in(&self, attempt: SignInAttempt) {
        self.put(Event::SignIn(attempt));
    }

    /// Records a machine's attempt to join.
    pub fn record_join(&self, attempt: JoinAttempt) {
        self.put(Event::JoinAttempt(attempt));
    }

    /// Records the beginning or the end of a terminal session.
    pub fn record_terminal(&self, terminal: TerminalUse) {
        self.put(Event::TerminalUse(terminal));
    }

    /// Records a use of `pontoon controller admin-token`: the new token and its Raft index, or `None` if it failed.
    pub fn record_admin_token(&self, created: Option<(Arc<ApiToken>, u64)>) {
        self.put(Event::AdminToken(created));
    }

    /// Records that root on this controller has deleted something from the trash for good.
    pub fn record_purge(&self, deletion: pontoon_model::DeletionId, index: u64) {
        self.put(Event::Purge(deletion, index));
    }

    fn put(&self, event: Event) {
        if self.queue.try_send(Message::Record { at: clock::unix_millis(), event }).is_err() {
            self.left_out.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Waits until earlier records are written, but at most [`FLUSH_TIMEOUT`].
    pub async fn flush(&self) {
        let (done, written) = oneshot::channel();
        let flush = async {
            if self.queue.send(Message::Flush(done)).await.is_ok() {
                let _ = written.await;
            }
        };
        // After the timeout, read what is there.
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, flush).await;
    }

    /// This controller's records in `span`, at most [`MAX_READ`], newest last.
    pub async fn read(&self, span: Span) -> io::Result<Vec<AuditRecord>> {
        self.flush().await;
        let (folder, span) = (self.folder.clone(), Span { limit: span.limit.min(MAX_READ), ..span });
        let reading = pontoon_kit::spawn_blocking(move || files::read(&folder, &span));
        reading.await.map_err(io::Error::other)?
    }
}

#[cfg(test)]
mod tests;
