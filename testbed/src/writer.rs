//! A client that writes continuously and remembers what was acknowledged.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pontoon_api::call;
use serde_json::{Value, json};

use crate::api::{self, from_json, parsed};
use crate::cluster::PATIENCE;
use crate::http;
use crate::until::until;

/// Number of labels that it writes in turn; an app can have 64 at most. Each is read back before it is overwritten, so
/// only the last writes are left to be checked at the end.
const LABELS: u64 = 50;

/// Timeout of a write, after which a client would consider it lost: several elections, in debug builds on two shared
/// cores.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// Number of writes that show progress.
const PROGRESS: u64 = 5;

/// Sets one label of an app after the other; each must be acknowledged by some controller.
pub struct Writer {
    stop: Arc<AtomicBool>,
    urls: Arc<Mutex<Vec<String>>>,
    written: Arc<AtomicU64>,
    thread: JoinHandle<Result<Written>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Written {
    /// Number of acknowledged writes.
    pub last: u64,
    /// How often a controller did not accept a write and the next one was tried.
    pub refused: u64,
}

impl Writer {
    /// Starts writing through the controllers at `urls`.
    pub fn start(urls: Vec<String>, token: &str, app: &str) -> Self {
        let (stop, urls) = (Arc::<AtomicBool>::default(), Arc::new(Mutex::new(urls)));
        let written = Arc::<AtomicU64>::default();
        let (stopped, through, count) = (stop.clone(), urls.clone(), written.clone());
        let (token, app) = (token.to_owned(), app.to_owned());
        let thread = std::thread::spawn(move || {
            let client = Client { urls: through, token, app };
            let mut written = Written { last: 0, refused: 0 };
            while !stopped.load(Ordering::Relaxed) {
                let next = written.last + 1;
                client.read_back(next)?;
                written.refused += client.write(next)?;
                written.last = next;
                count.store(next, Ordering::Relaxed);
            }
            Ok(written)
        });
        Self { stop, urls, written, thread }
    }

    /// Uses these controllers from now on.
    pub fn go_to(&self, urls: Vec<String>) {
        *self.urls.lock().unwrap_or_else(PoisonError::into_inner) = urls;
    }

    /// Number of acknowledged writes so far.
    pub fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Waits until some more writes are acknowledged.
    pub fn until_more(&self) -> Result<()> {
        let before = self.written();
        until("more writes", PATIENCE, || {
            let now = self.written();
            ensure!(!self.thread.is_finished(), "the writer has given up after write {now}");
            ensure!(now >= before + PROGRESS, "{now} after {before}");
            Ok(())
        })
    }

    /// Stops writing; an error if a write was never acknowledged.
    pub fn stop(self) -> Result<Written> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().ok().context("the writer panicked")?
    }
}

impl Written {
    /// Checks that an app's labels have the last acknowledged values.
    pub fn check(self, labels: &Value) -> Result<()> {
        let Self { last, .. } = self;
        ensure!(last > 0, "nothing was written");
        let wanted: BTreeMap<String, String> =
            (last.saturating_sub(LABELS - 1).max(1)..=last).map(|value| (name(value), value.to_string())).collect();
        let lost: Vec<_> = wanted.iter().filter(|(name, value)| labels[name.as_str()] != value.as_str()).collect();
        ensure!(lost.is_empty(), "of {last} acknowledged writes these are lost: {lost:?} in {labels}");
        Ok(())
    }
}

fn name(value: u64) -> String {
    format!("written-{}", value % LABELS)
}

/// Tries one controller after the other, as clients do.
struct Client {
    urls: Arc<Mutex<Vec<String>>>,
    token: String,
    app: String,
}

impl Client {
    fn rest(&self, at: usize) -> String {
        let urls = self.urls.lock().unwrap_or_else(PoisonError::into_inner);
        urls[at % urls.len()].clone()
    }

    /// Retries the write with the same idempotency key until it is acknowledged; returns how often it was not accepted.
    fn write(&self, value: u64) -> Result<u64> {
        let key = format!("{value:032x}");
        let mut tries = 0;
        until(&format!("write {value} to be acknowledged"), WRITE_TIMEOUT, || {
            tries += 1;
            let rest = self.rest((value + tries) as usize);
            let change = call::change_labels(
                &parsed(&self.app),
                &from_json(json!({ "set": { name(value): value.to_string() } })),
            );
            let (status, body) = http::send(|client| {
                api::request(client, &rest, change).bearer_auth(&self.token).header("Idempotency-Key", &key)
            })?;
            ensure!(status == 200, "{status} {body}");
            Ok(())
        })?;
        Ok(tries - 1)
    }

    /// Checks that the earlier write to the label that `value` will overwrite is still there.
    fn read_back(&self, value: u64) -> Result<()> {
        let Some(before) = value.checked_sub(LABELS).filter(|before| *before > 0) else { return Ok(()) };
        let mut at = value as usize;
        let labels: Value = until(&format!("write {before} to be read back"), WRITE_TIMEOUT, || {
            at += 1;
            let read = call::show_labels(&parsed(&self.app)).linearizable();
            let (status, body) = api::send(&self.rest(at), &self.token, read)?;
            ensure!(status == 200, "{status} {body}");
            Ok(serde_json::from_str(&body)?)
        })?;
        let found = &labels[name(before)];
        ensure!(
            found == before.to_string().as_str(),
            "write {before} was acknowledged and is lost: {found} in {labels}"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_of_the_last_writes_that_is_lost_is_named() {
        let whole: serde_json::Map<String, Value> =
            (1..=120_u64).map(|value| (name(value), json!(value.to_string()))).collect();
        let written = Written { last: 120, refused: 0 };
        written.check(&Value::Object(whole.clone())).unwrap();
        for lost in [71, 100, 120_u64] {
            let mut labels = whole.clone();
            labels.insert(name(lost), json!((lost - LABELS).to_string()));
            let said = written.check(&Value::Object(labels)).unwrap_err().to_string();
            assert!(said.contains(&name(lost)), "{said}");
        }
    }
}
