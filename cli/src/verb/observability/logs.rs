//! `pontoon logs`: the output of an app's servos.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use futures_util::future::try_join_all;
use pontoon_api::observability::logs::LogFilter;
use pontoon_api::query::LogQuery;
use pontoon_api::{LogLine, call};
use pontoon_kit::{Backoff, clock};
use pontoon_model::AppName;

use crate::args::{AppArg, parse_duration};
use crate::client::ClientError;
use crate::follow::print_line;
use crate::session::{Session, app_of};

/// Lines per servo that are fetched again after a broken connection, to fill the gap.
const TAIL_AFTER_BREAK: u32 = 200;
const DEFAULT_TAIL: u32 = 100;

#[derive(Debug, Args)]
pub struct LogsArgs {
    #[command(flatten)]
    pub app: AppArg,
    #[command(flatten)]
    pub lines: Lines,
}

#[derive(Debug, Args)]
pub struct Lines {
    /// Keep printing new lines
    #[arg(short, long)]
    pub follow: bool,
    /// Print only the last N lines of each servo [default: 100, or all lines with a filter]
    #[arg(long, value_name = "N")]
    pub tail: Option<u32>,
    #[command(flatten)]
    pub search: Search,
}

/// Which lines to print.
#[derive(Debug, Default, Args)]
pub struct Search {
    /// Only lines from the last TIME, e.g. 2h
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    since: Option<Duration>,
    /// Only lines older than TIME, e.g. 30m
    #[arg(long, value_name = "TIME", value_parser = parse_duration, conflicts_with = "follow")]
    until: Option<Duration>,
    /// Only lines that contain this text (case-insensitive)
    #[arg(long, value_name = "TEXT")]
    grep: Option<String>,
    /// Only lines of this servo or process type, e.g. s12 or worker
    #[arg(long, value_name = "SERVO")]
    servo: Option<String>,
}

impl Search {
    fn is_empty(&self) -> bool {
        self.since.is_none() && self.until.is_none() && self.grep.is_none() && self.servo.is_none()
    }

    /// `now` in Unix milliseconds.
    fn filter(&self, now: u64) -> LogFilter {
        let ago = |time: Duration| now.saturating_sub(time.as_millis() as u64);
        let (text, servo) = (self.grep.clone(), self.servo.clone());
        LogFilter { since: self.since.map(ago), until: self.until.map(ago), text, servo }
    }
}

/// With `--since`, lines without a time are left out: they may be those of a deployment that failed long ago.
fn is_wanted(filter: &LogFilter, line: &LogLine) -> bool {
    line.at.is_some() || filter.since.is_none()
}

pub async fn run(session: &Session, args: LogsArgs) -> anyhow::Result<()> {
    print(session, [(app_of(&args.app)?, None)], &args.lines).await
}

/// Each app may have a name that is put before the sources of its lines.
pub(crate) async fn print(
    session: &Session,
    apps: impl IntoIterator<Item = (AppName, Option<String>)>,
    args: &Lines,
) -> anyhow::Result<()> {
    let mut found = try_join_all(apps.into_iter().map(|(app, name)| read(session, app, name, args))).await?.concat();
    // Several servos have written them. Lines without a time stay where they are.
    let mut last = 0;
    found.sort_by_cached_key(|line| {
        last = line.at.unwrap_or(last);
        last
    });
    found.iter().try_for_each(|line| print_line(line, session.format))
}

/// With `--follow` it prints the lines itself, and only ends with an error.
async fn read(session: &Session, app: AppName, name: Option<String>, args: &Lines) -> anyhow::Result<Vec<LogLine>> {
    let filter = args.search.filter(clock::unix_millis());
    let mut query = LogQuery {
        follow: args.follow,
        tail: args.tail.or(args.search.is_empty().then_some(DEFAULT_TAIL)),
        // Who searches also looks for servos that are gone.
        past: !args.search.is_empty(),
    };
    let mut found = Vec::new();
    let mut seen = Seen::default();
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
    loop {
        let mut log = session.client.lines(call::app_logs(&app, &query).filter(&filter)).await?;
        let end = loop {
            match log.next().await {
                Some(Ok(mut line)) if seen.is_new(&line) => {
                    backoff.reset();
                    if !is_wanted(&filter, &line) {
                        continue;
                    }
                    if let Some(name) = &name {
                        line.source = format!("{name}/{}", line.source);
                    }
                    match args.follow {
                        true => print_line(&line, session.format)?,
                        false => found.push(line),
                    }
                }
                Some(Ok(_)) => {}
                Some(Err(error)) => break Some(error),
                None => break None,
            }
        };
        match end {
            None if !args.follow => return Ok(found),
            Some(error @ ClientError::Broken { .. }) if !args.follow => return Err(error.into()),
            // The connection broke: continue with the next controller.
            _ => {
                seen.reconnected();
                (query.tail, query.past) = (Some(TAIL_AFTER_BREAK), false);
                tokio::time::sleep(backoff.wait()).await;
            }
        }
    }
}

/// Recognizes lines that were printed before the connection broke.
#[derive(Debug, Default)]
struct Seen {
    /// Time of the newest line of each source.
    newest: BTreeMap<String, u64>,
    /// The same at the time when the connection broke.
    before: BTreeMap<String, u64>,
}

impl Seen {
    fn is_new(&mut self, line: &LogLine) -> bool {
        let Some(at) = line.at else { return true };
        let newest = self.newest.entry(line.source.clone()).or_default();
        *newest = at.max(*newest);
        self.before.get(&line.source).is_none_or(|before| at > *before)
    }

    fn reconnected(&mut self) {
        self.before = self.newest.clone();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_found_by_time_text_and_servo() {
        let line =
            LogLine { at: Some(100_000), source: "web.s12".into(), stderr: false, text: "Listening on 80".into() };
        let found = |search: Search| search.filter(160_000).matches(&line);
        let [minute, half] = [60, 30].map(Duration::from_secs);
        assert!(found(Search::default()));
        assert!(found(Search { since: Some(minute), until: Some(half), ..Search::default() }));
        assert!(!found(Search { since: Some(half), ..Search::default() }));
        assert!(!found(Search { until: Some(minute + half), ..Search::default() }));
        assert!(found(Search { grep: Some("LISTEN".into()), servo: Some("s12".into()), ..Search::default() }));
        assert!(!found(Search { servo: Some("s2".into()), ..Search::default() }));
    }

    #[test]
    fn lines_printed_before_a_break_are_not_printed_again() {
        let line = |source: &str, at| LogLine { at, source: source.into(), stderr: false, text: String::new() };
        let mut seen = Seen::default();
        assert!(seen.is_new(&line("web.s1", Some(5))) && seen.is_new(&line("web.s1", Some(5))));
        seen.reconnected();
        assert!(!seen.is_new(&line("web.s1", Some(5))) && seen.is_new(&line("web.s1", Some(6))));
        assert!(seen.is_new(&line("web.s2", Some(1))) && seen.is_new(&line("web.s1", None)));
    }
}
