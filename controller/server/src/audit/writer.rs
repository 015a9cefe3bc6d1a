//! The thread that writes records, in batches.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use http::Uri;
use pontoon_api::{AuditRecord, ErrorCode};
use pontoon_kit::clock;
use pontoon_model::ControllerName;
use tokio::sync::{mpsc, oneshot};

use super::files::Files;
use super::{Event, Message, sentence};

/// Largest batch, some 100 KB.
const MAX_BATCH: usize = 512;
/// Pause after a smaller batch, so that under load the thread wakes a hundred times a second instead of once per
/// record, which would cost more than the record. The queue still has room for 50,000 records a second.
const BATCH_PAUSE: Duration = Duration::from_millis(10);
/// Longest path that is recorded, in characters. The API's own paths are shorter.
const MAX_PATH: usize = 200;
/// Longest machine name that is recorded, in characters. Valid ones have at most 63.
const MAX_NAME: usize = 64;
/// Longest command of a terminal session that is recorded, in characters.
const MAX_COMMAND: usize = 400;

pub(super) struct Writer {
    pub(super) controller: ControllerName,
    pub(super) folder: Arc<Path>,
    /// Opened with the first record, and again after an error: a full disk must not keep the controller from starting.
    pub(super) files: Option<Files>,
    pub(super) left_out: Arc<AtomicU64>,
}

impl Writer {
    /// Runs until every sender is gone. Blocks the thread.
    pub(super) fn run(mut self, mut queue: mpsc::Receiver<Message>) {
        let (mut messages, mut lines) = (Vec::with_capacity(MAX_BATCH), Vec::new());
        loop {
            let received = queue.blocking_recv_many(&mut messages, MAX_BATCH);
            if received == 0 {
                return;
            }
            let mut flushes: Vec<oneshot::Sender<()>> = Vec::new();
            lines.clear();
            let mut records = 0;
            for message in messages.drain(..) {
                match message {
                    Message::Record { at, event } => {
                        put(&mut lines, &self.record(at, event));
                        records += 1;
                    }
                    Message::Flush(done) => flushes.push(done),
                }
            }
            let left_out = self.left_out.swap(0, Ordering::Relaxed);
            let now = clock::unix_millis();
            if left_out > 0 {
                put(&mut lines, &self.gap(now, left_out));
            }
            if !lines.is_empty()
                && let Err(error) = self.write(&lines, now)
            {
                self.files = None;
                // Changes are still allowed: they were authorised, and a full disk is reported elsewhere.
                self.left_out.fetch_add(records + left_out, Ordering::Relaxed);
                tracing::warn!(%error, "cannot write the audit log");
            }
            // The waiting reader may have timed out.
            for done in flushes {
                let _ = done.send(());
            }
            if received < MAX_BATCH {
                thread::sleep(BATCH_PAUSE);
            }
        }
    }

    fn write(&mut self, lines: &[u8], now: u64) -> io::Result<()> {
        let files = match &mut self.files {
            Some(files) => files,
            none => none.insert(Files::open(&self.folder)?),
        };
        files.append(lines, now)
    }

    fn record(&self, at: u64, event: Event) -> AuditRecord {
        let empty = self.empty(at);
        match event {
            Event::ChangeRequest(change) => {
                let (path, app) = path_and_app(&change.uri);
                let record = AuditRecord {
                    user: change.token.owner.clone(),
                    is_personal_token: is_personal(&change.token),
                    token: Some(change.token.id),
                    token_name: Some(change.token.name.clone()),
                    from: Some(change.from.to_string()),
                    action: change.action.to_owned(),
                    method: Some(change.method.to_string()),
                    app,
                    path: Some(path),
                    status: change.status,
                    error: change.error,
                    index: change.index.and_then(|index| index.to_str().ok()?.parse().ok()),
                    ..empty
                };
                AuditRecord { sentence: Some(sentence::of(&record, change.deed)), ..record }
            }
            Event::DeniedRequest(denied) => AuditRecord {
                user: denied.token.as_ref().and_then(|token| token.owner.clone()),
                is_personal_token: denied.token.as_deref().is_some_and(is_personal),
                token: denied.token.as_ref().map(|token| token.id),
                token_name: denied.token.map(|token| token.name.clone()),
                from: Some(denied.from.to_string()),
                action: denied.why.to_owned(),
                status: denied.status,
                ..empty
            },
            Event::JoinAttempt(attempt) => AuditRecord {
                from: attempt.from.map(|from| from.to_string()),
                action: "JoinCluster".to_owned(),
                machine: Some(format!("{} {}", attempt.role, printable(&attempt.name, MAX_NAME))),
                join_token: Some(attempt.token),
                status: attempt.error.map_or(200, ErrorCode::status),
                error: attempt.error,
                ..empty
            },
            Event::SignIn(attempt) => AuditRecord {
                user: attempt.user,
                pending: attempt.pending,
                from: Some(attempt.from.to_string()),
                action: pontoon_api::Endpoint::SignIn.name().to_owned(),
                status: attempt.error.map_or(200, ErrorCode::status),
                error: attempt.error,
                ..empty
            },
            Event::AdminToken(created) => {
                let error = created.is_none().then_some(ErrorCode::Unavailable);
                AuditRecord {
                    token: created.as_ref().map(|(token, _)| token.id),
                    token_name: created.as_ref().map(|(token, _)| token.name.clone()),
                    action: "RecoverAdminToken".to_owned(),
                    status: error.map_or(200, ErrorCode::status),
                    error,
                    index: created.map(|(_, index)| index),
                    ..empty
                }
            }
            Event::Purge(deletion, index) => AuditRecord {
                action: "PurgeOnController".to_owned(),
                path: Some(format!("/v1/trash/{deletion}/purge")),
                status: 200,
                index: Some(index),
                ..empty
            },
            Event::TerminalUse(terminal) => {
                let (path, app) = path_and_app(&terminal.uri);
                AuditRecord {
                    user: terminal.token.owner.clone(),
                    is_personal_token: is_personal(&terminal.token),
                    token: Some(terminal.token.id),
                    token_name: Some(terminal.token.name.clone()),
                    from: Some(terminal.from.to_string()),
                    action: if terminal.ended.is_some() { "CloseTerminal" } else { "OpenTerminal" }.to_owned(),
                    app,
                    path: Some(path),
                    // Switching protocols.
                    status: 101,
                    command: Some(printable(&terminal.command, MAX_COMMAND)),
                    seconds: terminal.ended.map(|time| time.as_secs()),
                    ..empty
                }
            }
        }
    }

    /// A record of how many records were dropped.
    fn gap(&self, at: u64, records: u64) -> AuditRecord {
        AuditRecord { action: "LeftOut".to_owned(), left_out: Some(records), ..self.empty(at) }
    }

    fn empty(&self, at: u64) -> AuditRecord {
        AuditRecord { at, controller: self.controller.to_string(), ..AuditRecord::default() }
    }
}

/// The path as it is recorded, and the app that it names.
fn path_and_app(uri: &Uri) -> (String, Option<String>) {
    let path: String = uri.path().chars().take(MAX_PATH).collect();
    let app = path.strip_prefix("/v1/apps/").and_then(|rest| rest.split('/').next()).map(str::to_owned);
    (path, app)
}

/// Clients choose these texts, and people read them in their terminals, so control characters are replaced.
fn printable(text: &str, most: usize) -> String {
    text.chars().take(most).map(|char| if char.is_control() { '?' } else { char }).collect()
}

fn put(lines: &mut Vec<u8>, record: &AuditRecord) {
    // Cannot fail: the record has only strings and numbers.
    if serde_json::to_writer(&mut *lines, record).is_ok() {
        lines.push(b'\n');
    }
}

fn is_personal(token: &pontoon_model::ApiToken) -> bool {
    token.owner.is_some() && token.session.is_none()
}
