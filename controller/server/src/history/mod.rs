//! The past of the cluster: requests, response times, CPU and memory of each app and host. Minutes are kept for two days, hours for 13
//! months.
//!
//! Each minute every controller asks all others what their balancers and agents have reported, and stores the sum on its own disk, not in
//! the log. After a pause it gets what it lacks from the others. What nobody has seen is a gap.

mod files;
mod points;
mod query;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use pontoon_consensus::{Peers, StateFeed};
use pontoon_model::{AppName, ControllerId, Timestamp};
use pontoon_proto::HistoryReply;
use tokio::time::sleep;

use crate::peers::{history_of, requests_all};
use crate::sessions::requests::{RequestStats, merge};
use crate::sessions::usage::UsageReports;
use files::{Files, Length};
pub(crate) use points::AppPoint;
use points::{HostPoint, Slot};
pub(crate) use query::Query;

/// Slots in one answer to another controller.
const MOST_SENT: usize = 720;

/// The history on this controller's disk. Clones share it.
#[derive(Debug, Clone)]
pub struct History {
    files: Files,
}

impl History {
    pub fn new(data_dir: &Path) -> Self {
        Self { files: Files::new(data_dir.join("history")) }
    }

    /// Slots after `after` for another controller, oldest first.
    pub(crate) fn answer(&self, hours: bool, after: u64) -> HistoryReply {
        let length = if hours { Length::Hour } else { Length::Minute };
        let mut slots = self.files.read(length, after.saturating_add(1)..=u64::MAX).unwrap_or_default();
        slots.truncate(MOST_SENT);
        HistoryReply { slots: slots.iter().filter_map(|slot| serde_json::to_string(slot).ok()).collect() }
    }
}

/// Adds to the history each minute.
pub(crate) struct Historian {
    pub(crate) own: ControllerId,
    pub(crate) history: History,
    pub(crate) feed: StateFeed,
    pub(crate) peers: Peers,
    pub(crate) requests: RequestStats,
    pub(crate) usage: UsageReports,
}

impl Historian {
    /// Never returns.
    pub(crate) async fn run(self) {
        let (mut is_complete, mut summed_up) = (false, 0);
        loop {
            let now = self.feed.now().0;
            sleep(Duration::from_millis(Length::Minute.millis() - now % Length::Minute.millis())).await;
            let minute = (now / Length::Minute.millis()).max(1);
            let result = async {
                if !is_complete {
                    self.catch_up().await?;
                    is_complete = true;
                }
                let (slot, files) = (self.slot(minute).await, self.history.files.clone());
                on_disk(move || files.append(Length::Minute, &[slot])).await?;
                let hour = (minute + 1) / 60;
                if summed_up != hour {
                    let (files, state) = (self.history.files.clone(), self.feed.snapshot());
                    on_disk(move || sum_up_hours(&files, hour, |app| Some(state.app(app)?.created_at))).await?;
                    summed_up = hour;
                }
                Ok::<_, io::Error>(())
            };
            if let Err(error) = result.await {
                tracing::warn!(%error, "cannot write this minute's metrics history");
            }
        }
    }

    /// Gets what this controller has missed from the others.
    async fn catch_up(&self) -> io::Result<()> {
        for length in [Length::Hour, Length::Minute] {
            loop {
                let files = self.history.files.clone();
                let last = on_disk(move || files.last(length)).await?;
                let oldest = (self.feed.now().0 / length.millis()).saturating_sub(length.kept());
                let after = last.unwrap_or_default().max(oldest);
                let answers = history_of(self.own, &self.peers.others(), length == Length::Hour, after).await;
                // The longest answer has the fewest gaps.
                let lines = answers.into_iter().map(|answer| answer.slots).max_by_key(Vec::len).unwrap_or_default();
                let slots: Vec<Slot> = lines.iter().filter_map(|line| serde_json::from_str(line).ok()).collect();
                if slots.iter().all(|slot| slot.at <= after) {
                    break;
                }
                let files = self.history.files.clone();
                on_disk(move || files.append(length, &slots)).await?;
            }
        }
        Ok(())
    }

    /// What happened in the last minute.
    async fn slot(&self, at: u64) -> Slot {
        let answers = requests_all(self.own, &self.peers.others(), None).await;
        let mut apps: BTreeMap<AppName, AppPoint> = BTreeMap::new();
        let (state, mut hosts) = (self.feed.snapshot(), BTreeMap::new());
        self.requests.forget_destroyed_apps(&state);
        for row in merge(answers.into_iter().chain([self.requests.answer(None)])) {
            apps.entry(row.app.clone()).or_default().counts.add(&row.windows[1]);
        }
        for report in self.usage.of_all(self.own, &self.peers).await {
            for used in report.usage.servos {
                let Some(servo) = state.servo(used.servo) else { continue };
                let point = apps.entry(servo.app.clone()).or_default();
                point.cpu.0 += used.cpu.0;
                point.memory = point.memory + used.memory;
                point.servos += 1;
            }
            let (cpu, memory, disk_free) = (report.usage.cpu, report.usage.memory, report.usage.disk_free);
            hosts.insert(report.host, HostPoint { cpu, memory, disk_free });
        }
        apps.retain(|app, point| *point != AppPoint::default() && state.app(app).is_some());
        Slot { at, apps, hosts }
    }
}

/// Writes the hours that are over, without the minutes of destroyed apps. `hour` is the current one.
fn sum_up_hours(files: &Files, hour: u64, created_at: impl Fn(&AppName) -> Option<Timestamp>) -> io::Result<()> {
    let oldest = hour.saturating_sub(Length::Minute.kept() / 60);
    let first = files.last(Length::Hour)?.map_or(oldest, |last| last + 1).max(oldest);
    for hour in first..hour {
        let mut minutes = files.read(Length::Minute, hour * 60..=hour * 60 + 59)?;
        for Slot { at, apps, .. } in &mut minutes {
            apps.retain(|app, _| created_at(app).is_some_and(|created| *at >= created.0 / Length::Minute.millis()));
        }
        if !minutes.is_empty() {
            files.append(Length::Hour, &[Slot::sum_up(hour, &minutes)])?;
        }
    }
    Ok(())
}

async fn on_disk<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    pontoon_kit::spawn_blocking(work).await.unwrap_or_else(|error| Err(io::Error::other(error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_app_has_its_own_minutes_and_hours_and_none_of_a_destroyed_app() {
        let folder = tempfile::tempdir().unwrap();
        let (history, name, hour) = (History::new(folder.path()), "shop".parse::<AppName>().unwrap(), 500_000);
        let time = |minute: u64| Timestamp((hour * 60 + minute) * Length::Minute.millis());
        let slot = |(minute, requests): (u64, u64)| {
            let counts = pontoon_proto::RequestCounts { requests, ..Default::default() };
            let apps = [(name.clone(), AppPoint { counts, ..AppPoint::default() })].into();
            Slot { at: hour * 60 + minute, apps, ..Slot::default() }
        };
        history.files.append(Length::Minute, &[(5, 100), (65, 100), (70, 1), (71, 2)].map(slot)).unwrap();
        let app = pontoon_model::App::new(name.clone(), time(70).plus(Duration::from_secs(20)));
        sum_up_hours(&history.files, hour + 1, |_| Some(time(0))).unwrap();
        sum_up_hours(&history.files, hour + 2, |_| Some(app.created_at)).unwrap();
        for (minutes, expected) in [(120, vec![1, 2]), (7 * 24 * 60, vec![3])] {
            let found = history.of_app(&app, Query { span: time(0).0..=time(minutes).0, points: u64::MAX }).await;
            let requests: Vec<u64> = found.unwrap().points.iter().map(|(_, point)| point.counts.requests).collect();
            assert_eq!(requests, expected);
        }
    }

    #[test]
    fn hours_are_summed_up_once_and_gaps_stay() {
        let folder = tempfile::tempdir().unwrap();
        let history = History::new(folder.path());
        let minute = |at| Slot { at, ..Slot::default() };
        let hour = 500_000;
        let minutes: Vec<Slot> = [0, 1, 59, 130].map(|at| minute(hour * 60 + at)).into();
        history.files.append(Length::Minute, &minutes).unwrap();
        let hours = || {
            history
                .files
                .read(Length::Hour, 0..=u64::MAX)
                .unwrap()
                .iter()
                .map(|slot| slot.at - hour)
                .collect::<Vec<_>>()
        };
        sum_up_hours(&history.files, hour + 2, |_| None).unwrap();
        assert_eq!(hours(), [0], "the second hour was missed, the third is not over");
        sum_up_hours(&history.files, hour + 3, |_| None).unwrap();
        sum_up_hours(&history.files, hour + 3, |_| None).unwrap();
        assert_eq!(hours(), [0, 2]);
        let sent = |hours, after| history.answer(hours, after).slots.len();
        assert_eq!((sent(false, 0), sent(false, hour * 60 + 1), sent(true, hour)), (4, 2, 1));
    }
}
