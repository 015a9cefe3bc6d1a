//! A client that writes and reads labels, trying one controller after another, and records what it did and saw.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pontoon_api::call;
use pontoon_api::endpoint::client::Request;
use pontoon_testbed::api::{self, create_app, from_json, parsed};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use super::oracle::{History, Key, Look, Operation, Value, What};
use super::workload::{APPS, Common, LABELS, app};

/// Timeout of a request, after which the next controller is tried: longer than two elections.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause between attempts and between operations: some hundred operations a second in total.
const PAUSE: Duration = Duration::from_millis(10);

/// How long after the end of the workload a write is still retried with its key.
const RETRY_AFTER_STOP: Duration = Duration::from_secs(15);

/// A client and what it has seen so far.
pub struct Client {
    number: u32,
    common: Arc<Common>,
    http: reqwest::Client,
    /// The controller for the next request.
    at: usize,
    written: u32,
    newest: u64,
    random: u64,
    history: History,
}

/// Result of an attempt.
pub enum Answer {
    /// Status 2xx, with index and body.
    Ok(u64, Json),
    /// Refused for good, because of the request.
    Refused(u16, String),
    /// No answer, or "try again": the write may have been done.
    Unsure,
}

impl Client {
    pub fn new(number: u32, common: Arc<Common>) -> Self {
        let http = pontoon_kit::tls::http_client()
            .timeout(REQUEST_TIMEOUT)
            .no_proxy()
            .build()
            .expect("a plain client is made");
        let at = number as usize % common.rest.len();
        let random = u64::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
        Self { number, common, http, at, written: 0, newest: 0, random, history: History::default() }
    }

    /// Runs until the workload is told to stop.
    pub async fn run(mut self) -> History {
        while !self.common.stop.load(Ordering::Relaxed) {
            let key = Key { app: self.random(APPS), label: self.random(LABELS) };
            match self.random(10) {
                0..=5 => self.write(key).await,
                6..=7 => drop(self.read(key.app, true).await),
                8 => drop(self.read(key.app, false).await),
                _ if self.random(8) == 0 => self.create_once().await,
                _ => self.at = self.random(self.common.rest.len()),
            }
            sleep(PAUSE).await;
        }
        self.history
    }

    /// Reads every app from one controller until it answers; used at the end, when all faults are over.
    pub async fn read_everything_at(mut self, controller: usize, limit: Duration) -> History {
        let deadline = Instant::now() + limit;
        for app in 0..APPS {
            for linearizable in [true, false] {
                self.at = controller;
                while !self.read(app, linearizable).await {
                    if Instant::now() > deadline {
                        let fault = format!("controller {controller} answers no read at the end");
                        self.history.faults.push(fault);
                        return self.history;
                    }
                    self.at = controller;
                    sleep(PAUSE).await;
                }
            }
        }
        self.history
    }

    /// Writes a value, trying one controller after the other with the same key until it is acknowledged.
    async fn write(&mut self, key: Key) {
        self.written += 1;
        let value = Value { client: self.number, number: self.written };
        let body = json!({ "set": { format!("label-{}", key.label): value.text() } });
        let change = call::change_labels(&parsed(app(key.app)), &from_json(body));
        let idempotency = self.idempotency();
        let called = self.common.now();
        let mut operation = Operation { key, what: What::Write(value), called, returned: None, index: None };
        match self.until_done(change.request(), &idempotency).await {
            Some(Answer::Ok(index, _)) => {
                operation.returned = Some(self.common.now());
                operation.index = Some(index);
                self.answered_at(index);
                self.common.acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            Some(Answer::Refused(status, why)) => {
                self.history.faults.push(format!("{value:?} of {key:?} was refused with {status}: {why}"));
            }
            Some(Answer::Unsure) | None => {}
        }
        self.history.operations.push(operation);
    }

    /// Creates an app. If the request were applied twice, the second time would fail because the app exists.
    async fn create_once(&mut self) {
        self.written += 1;
        let name = format!("once-{}-{}", self.number, self.written);
        let idempotency = self.idempotency();
        match self.until_done(create_app(&name).request(), &idempotency).await {
            Some(Answer::Ok(index, _)) => self.answered_at(index),
            Some(Answer::Refused(status, why)) => {
                self.history.faults.push(format!("making {name} with one key was refused with {status}: {why}"));
            }
            Some(Answer::Unsure) | None => {}
        }
    }

    async fn until_done(&mut self, change: &Request, key: &str) -> Option<Answer> {
        let mut last_tries = None;
        loop {
            let request =
                api::request(&self.http, &self.common.rest[self.at], change.clone()).header("Idempotency-Key", key);
            match self.common.send(request).await {
                Answer::Unsure => {}
                answer => return Some(answer),
            }
            self.next_controller();
            if self.common.stop.load(Ordering::Relaxed) {
                let deadline = *last_tries.get_or_insert_with(|| Instant::now() + RETRY_AFTER_STOP);
                if Instant::now() > deadline {
                    return None;
                }
            }
            sleep(PAUSE).await;
        }
    }

    /// Reads all labels of an app, without retries.
    async fn read(&mut self, number: usize, linearizable: bool) -> bool {
        let read = call::show_labels(&parsed(app(number)));
        let (read, at_least) =
            if linearizable { (read.linearizable(), 0) } else { (read.at_index(self.newest), self.newest) };
        let called = self.common.now();
        let request = api::request(&self.http, &self.common.rest[self.at], read);
        match self.common.send(request).await {
            Answer::Ok(index, body) => {
                let returned = self.common.now();
                match values_of(&body) {
                    Ok(values) => {
                        let look = Look { index, at_least, app: number, values };
                        let times = linearizable.then_some((called, returned));
                        self.history.look(self.number, look, LABELS, times);
                        self.newest = self.newest.max(index);
                    }
                    Err(why) => self.history.faults.push(why),
                }
                true
            }
            Answer::Refused(status, why) => {
                self.history.faults.push(format!("a read was refused with {status}: {why}"));
                true
            }
            Answer::Unsure => {
                self.next_controller();
                false
            }
        }
    }

    fn answered_at(&mut self, index: u64) {
        self.history.indexes.entry(self.number).or_default().push(index);
        self.newest = self.newest.max(index);
    }

    fn next_controller(&mut self) {
        self.at = (self.at + 1) % self.common.rest.len();
    }

    fn idempotency(&self) -> String {
        format!("{:016x}{:08x}{:08x}", self.common.nonce, self.number, self.written)
    }

    /// A pseudorandom number below `limit`; each client has its own fixed sequence.
    fn random(&mut self, limit: usize) -> usize {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random >> 33) as usize % limit
    }
}

/// The labels in a JSON object; anything that the clients did not write is a fault.
pub fn values_of(labels: &Json) -> Result<BTreeMap<usize, Value>, String> {
    let object = labels.as_object().ok_or_else(|| format!("labels that are none: {labels}"))?;
    let one = |(name, text): (&String, &Json)| {
        let label = name.strip_prefix("label-").and_then(|number| number.parse().ok());
        let value = text.as_str().and_then(Value::of_text);
        label.zip(value).ok_or_else(|| format!("phantom: label {name} has {text}, which nobody wrote"))
    };
    object.iter().map(one).collect()
}
