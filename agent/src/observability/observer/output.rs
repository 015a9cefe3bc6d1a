//! Reads what a servo has printed since the last look.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};

use futures_util::StreamExt;
use pontoon_model::{ServoId, Timestamp};
use pontoon_proto::observed::Symptom;

use crate::runtime::Runtime;

/// Of each look. An error that matters is repeated.
const MOST_LINES: u32 = 300;
const MOST_SYMPTOMS: usize = 10;
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// A message that has not come again for this long was probably dealt with.
const FORGOTTEN_AFTER: Duration = Duration::from_hours(1);

pub(super) struct Output {
    ready_at: Timestamp,
    read_until: Option<Timestamp>,
    /// Of the log, when it was last read.
    modified: Option<SystemTime>,
    last_seen: BTreeMap<Symptom, Timestamp>,
}

impl Output {
    pub(super) fn new(ready_at: Timestamp) -> Self {
        Self { ready_at, read_until: None, modified: None, last_seen: BTreeMap::new() }
    }

    pub(super) fn forget(&mut self, now: Timestamp) {
        self.last_seen.clear();
        self.read_until = Some(now);
    }

    pub(super) async fn read(&mut self, runtime: &dyn Runtime, servo: ServoId, log: Option<&Path>) {
        let modified = log.and_then(|log| log.metadata().ok()?.modified().ok());
        if modified.is_some() && std::mem::replace(&mut self.modified, modified) == modified {
            return;
        }
        let lines = runtime.logs(servo, Some(MOST_LINES), self.read_until, false);
        let mut lines = std::pin::pin!(lines.take_until(tokio::time::sleep(READ_TIMEOUT)));
        while let Some(Ok(line)) = lines.next().await {
            self.read_until = self.read_until.max(line.at);
            let Some(symptom) = Symptom::in_output(&line.text) else { continue };
            if self.last_seen.len() < MOST_SYMPTOMS || self.last_seen.contains_key(&symptom) {
                self.last_seen.insert(symptom, line.at.unwrap_or(self.ready_at));
            }
        }
    }

    /// While they start, apps also report what they then do without or create. That counts only if their page fails.
    pub(super) fn symptoms(&mut self, page_fails: bool, now: Timestamp) -> Vec<Symptom> {
        self.last_seen.retain(|_, at| now.since(*at) < FORGOTTEN_AFTER);
        let counts = |(symptom, at): &(&Symptom, &Timestamp)| {
            page_fails || **at >= self.ready_at || matches!(symptom, Symptom::LocalDatabase { .. })
        };
        self.last_seen.iter().filter(counts).map(|(symptom, _)| symptom.clone()).collect()
    }
}
