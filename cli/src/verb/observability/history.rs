//! `pontoon history`: past metrics of an app or a host.

use std::time::Duration;

use clap::Args;
use pontoon_api::call;
use pontoon_api::observability::history::{AppPoint, HostPoint};
use pontoon_api::query::HistoryQuery;
use pontoon_kit::clock::{self, rfc3339};
use pontoon_model::HostName;

use crate::args::{AppArg, parse_duration};
use crate::output::{self, table};
use crate::session::{Session, app_of};

/// Longest bar, in characters.
const BAR: f64 = 20.0;

#[derive(Debug, Args)]
pub struct HistoryArgs {
    #[command(flatten)]
    pub app: AppArg,
    /// Show this host instead of an app
    #[arg(long, value_name = "NAME", conflicts_with = "app")]
    pub host: Option<HostName>,
    /// How far to go back, e.g. 2h or 30d; hourly data is kept for 13 months
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = parse_duration)]
    pub since: Duration,
    /// Maximum number of rows; each covers an equal interval
    #[arg(long, value_name = "N", default_value_t = 24, value_parser = clap::value_parser!(u32).range(1..=1_500))]
    pub lines: u32,
}

pub async fn run(session: &Session, args: HistoryArgs) -> anyhow::Result<()> {
    let since = clock::unix_millis().saturating_sub(args.since.as_millis() as u64);
    let query = HistoryQuery { since: Some(since), until: None, points: Some(args.lines.into()) };
    if let Some(host) = &args.host {
        let history = session.client.send(call::host_history(host, &query)).await?;
        return Ok(output::print(session.format, &history, |history| hosts(&history.points))?);
    }
    let history = session.client.send(call::app_history(&app_of(&args.app)?, &query)).await?;
    Ok(output::print(session.format, &history, |history| apps(&history.points))?)
}

/// When a line begins, in UTC, without seconds.
fn time(at: u64) -> String {
    rfc3339(at / 1000).replace('T', " ").chars().take(16).collect()
}

fn apps(points: &[AppPoint]) -> String {
    let most = points.iter().map(|point| point.rate).fold(0.0, f64::max);
    let millis = |time: Option<f64>| time.map_or_else(|| "-".to_owned(), |time| format!("{time:.0}ms"));
    let row = |point: &AppPoint| {
        let bar = if most > 0.0 { (point.rate / most * BAR).ceil() as usize } else { 0 };
        [
            time(point.at),
            point.requests.to_string(),
            point.errors.to_string(),
            millis(point.p50_ms),
            millis(point.p95_ms),
            point.cpu.to_string(),
            point.memory.to_string(),
            point.servos.to_string(),
            "#".repeat(bar),
        ]
    };
    table(["UTC", "REQUESTS", "5XX", "P50", "P95", "CPU", "MEMORY", "SERVOS", "LOAD"], points.iter().map(row))
}

fn hosts(points: &[HostPoint]) -> String {
    let row = |point: &HostPoint| {
        [time(point.at), point.cpu.to_string(), point.memory.to_string(), point.disk_free.to_string()]
    };
    table(["UTC", "CPU", "MEMORY", "DISK FREE"], points.iter().map(row))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_model::{CpuMillis, MemoryBytes};

    use super::*;

    #[test]
    fn the_busiest_time_has_the_longest_bar() {
        let point = |at, requests, p50_ms: Option<f64>| AppPoint {
            at,
            requests,
            errors: 1,
            rate: requests as f64 / 3600.0,
            p50_ms,
            p95_ms: p50_ms.map(|time| time * 4.0),
            cpu: CpuMillis(250),
            memory: MemoryBytes::mib(64),
            servos: 2,
        };
        expect![[r#"
            UTC                REQUESTS   5XX   P50    P95    CPU   MEMORY   SERVOS   LOAD
            2027-01-15 08:00   40         1     12ms   48ms   0.2   64M      2        ####################
            2027-01-15 09:00   9          1     12ms   48ms   0.2   64M      2        #####
            2027-01-15 10:00   0          1     -      -      0.2   64M      2        -"#]]
        .assert_eq(&apps(&[
            point(1_800_000_000_000, 40, Some(12.0)),
            point(1_800_003_600_000, 9, Some(12.0)),
            point(1_800_007_200_000, 0, None),
        ]));
    }
}
