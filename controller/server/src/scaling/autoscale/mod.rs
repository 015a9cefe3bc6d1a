//! Decides how many servos an app has: by rules for its load, by times, and by a forecast that is a floor under both.

pub mod decide;
pub mod forecast;
pub(crate) mod handlers;
pub(crate) mod metric_commands;
mod status;
pub(crate) mod task;
pub(crate) mod times;

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use pontoon_model::{App, AutoscaleRules, CollectMap, Process, ProcessName, Size, Timestamp};

use crate::history::{History, Query};
use forecast::{Past, hour_of};
pub(crate) use status::ByProcess;
pub use status::ScalingStatuses;

/// The weeks that a forecast is made from, and one more in which it is judged.
const LENGTH: Duration = Duration::from_secs(5 * 7 * 24 * 3600);

/// How many servos an app has needed in each hour, by its rules for requests and CPU.
pub(crate) async fn past_of(
    history: &History,
    app: &App,
    rules: &AutoscaleRules,
    size: Size,
    now: Timestamp,
) -> io::Result<Past> {
    let span = now.0.saturating_sub(LENGTH.as_millis() as u64)..=now.0;
    let found = history.of_app(app, Query { span, points: u64::MAX }).await?;
    let of_step = |count: u64| count as f64 * 1000.0 / found.step_ms as f64;
    let needed = |point: &crate::history::AppPoint| {
        // By Little's law, what is in flight is the rate times the time that an answer takes.
        let seconds = point.counts.quantile(0.5).unwrap_or_default() as f64 / 1e6;
        let requests = rules.requests.map(|target| of_step(point.counts.requests) * seconds / f64::from(target));
        let cpu = rules.cpu.map(|target| f64::from(point.cpu.0) * 100.0 / (f64::from(size.cpu.0) * f64::from(target)));
        requests.into_iter().chain(cpu).reduce(f64::max)
    };
    Ok(Past(found.points.iter().filter_map(|(at, point)| Some((hour_of(*at), needed(point)?))).collect_map()))
}

/// `processes` is empty if they are not known yet. The error is a sentence.
pub(crate) fn check(
    rules: &BTreeMap<ProcessName, AutoscaleRules>,
    processes: &BTreeMap<ProcessName, Process>,
) -> Result<(), String> {
    if let Some(unknown) = rules.keys().find(|name| !processes.is_empty() && !processes.contains_key(name)) {
        let known: Vec<_> = processes.keys().map(ProcessName::as_str).collect();
        return Err(format!("{unknown} is not a process of the app; it has: {}", known.join(", ")));
    }
    let checked = |(process, rules): (&ProcessName, &AutoscaleRules)| {
        rules.check().and_then(|()| times::check(rules)).map_err(|why| format!("{process} {why}"))
    };
    rules.iter().try_for_each(checked)
}
