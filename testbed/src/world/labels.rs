//! Writes to the REST API, at each controller in turn. Each adds a label, and a later linearizable read must show it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use pontoon_api::call;
use serde_json::{Value, json};

use super::WEB;
use crate::api::{from_json, parsed};
use crate::lab::{Api, Site};

const PACE: Duration = Duration::from_millis(500);
/// An app has at most 64 labels, so each write removes those beyond these.
const KEPT: usize = 40;

#[derive(Default)]
pub(crate) struct LabelWriter(Mutex<History>);

#[derive(Default)]
struct History {
    attempts: usize,
    acknowledged: usize,
    /// Those that were acknowledged, unless a write has tried to remove them since.
    expected: BTreeSet<String>,
    lost: BTreeSet<String>,
    /// When the last read and write began that both succeeded.
    last_success: Option<Instant>,
}

impl LabelWriter {
    pub(crate) fn write(&self, api: &Api, sites: &[Site]) -> Duration {
        let (begun, attempt) = (Instant::now(), self.0.lock().unwrap().attempts);
        let (site, name) = (sites[attempt % sites.len()], format!("w{attempt:06}"));
        self.0.lock().unwrap().attempts += 1;
        let Ok(found) = api.send_to::<BTreeMap<String, String>>(site, call::show_labels(&parsed(WEB)).linearizable())
        else {
            return PACE;
        };
        let found: BTreeSet<String> = found.into_keys().collect();
        let unset: Vec<_> = found.iter().rev().skip(KEPT).collect();
        {
            let history = &mut *self.0.lock().unwrap();
            history.lost.extend(&history.expected - &found);
            history.expected.retain(|name| !unset.contains(&name));
        }
        let change = from_json(json!({"set": {&name: "1"}, "unset": unset}));
        if api.send_to::<Value>(site, call::change_labels(&parsed(WEB), &change)).is_ok() {
            let mut history = self.0.lock().unwrap();
            history.expected.insert(name);
            history.acknowledged += 1;
            history.last_success = Some(begun);
        }
        PACE
    }

    pub(crate) fn is_served(&self, since: Instant) -> Result<()> {
        ensure!(self.0.lock().unwrap().last_success > Some(since), "no write to the API has succeeded");
        Ok(())
    }

    pub(crate) fn acknowledged(&self) -> usize {
        self.0.lock().unwrap().acknowledged
    }

    pub(crate) fn newest(&self) -> Option<String> {
        self.0.lock().unwrap().expected.last().cloned()
    }

    pub(crate) fn check(&self) -> Result<()> {
        let lost = &self.0.lock().unwrap().lost;
        ensure!(lost.is_empty(), "these labels were acknowledged, and missing later: {lost:?}");
        Ok(())
    }
}
