//! `pontoon audit`: the controllers' audit log.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use pontoon_api::query::{AuditQuery, Order};
use pontoon_api::{Audit, AuditRecord, call};
use pontoon_kit::clock;

use crate::args::{Format, parse_duration};
use crate::error::Usage;
use crate::output::{self, or_none, table};
use crate::session::Session;

#[derive(Debug, Args)]
pub struct AuditArgs {
    /// Show only records from the last TIME, e.g. 1h or 7d
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub since: Option<Duration>,
    /// Show only records older than TIME, e.g. 1h or 7d
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub until: Option<Duration>,
    /// Show only the newest N records, up to 1000
    #[arg(short = 'n', long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=i64::from(Audit::MOST)))]
    pub limit: u32,
    /// Show all records, or all between --since and --until
    #[arg(long, conflicts_with = "limit")]
    pub all: bool,
}

/// Prints the records, newest last.
pub async fn run(session: &Session, args: AuditArgs) -> anyhow::Result<()> {
    let now = clock::unix_millis();
    let ago = |time: Duration| now.saturating_sub(time.as_millis() as u64);
    let (since, until) = (args.since.map(ago), args.until.map(ago));
    if since.zip(until).is_some_and(|(since, until)| since > until) {
        let why = "--since is later than --until; both count back from now, so --since must be the longer duration";
        return Err(Usage(why.to_owned()).into());
    }
    let mut span =
        AuditQuery { since: since.unwrap_or_default(), until, limit: Some(args.limit as usize), order: Order::Newest };
    let (mut rows, mut missing) = (Vec::new(), BTreeSet::new());
    if args.all {
        // Without an upper bound, records that are written meanwhile could keep this going.
        span = AuditQuery {
            until: Some(until.unwrap_or(now)),
            limit: Some(Audit::MOST as usize),
            order: Order::Oldest,
            ..span
        };
    }
    let mut pages = Pages::default();
    loop {
        let audit = session.client.send(call::show_audit(&span)).await?;
        missing.extend(audit.missing);
        let full = audit.records.len() == Audit::MOST as usize;
        let new = pages.new_in(audit.records);
        match session.format {
            // One JSON object per line.
            Format::Json => new.iter().try_for_each(|record| output::line(&serde_json::to_string(record)?))?,
            Format::Table => rows.extend(new),
        }
        if !(args.all && full) {
            break;
        }
        span.since = pages.next_since().unwrap_or_default();
    }
    if session.format == Format::Table {
        output::line(&list(&rows))?;
    }
    for missing in missing {
        output::note(&format!("warning: the list lacks the records of {missing}"));
    }
    Ok(())
}

/// Removes duplicates between pages: each page begins with the last millisecond of the page before, which may have held
/// only some of its records.
#[derive(Debug, Default)]
struct Pages {
    /// The records of the newest millisecond so far.
    last: Vec<AuditRecord>,
    /// The whole last page was of one millisecond.
    is_stuck: bool,
}

impl Pages {
    /// The records of `page` that were not on the page before.
    fn new_in(&mut self, page: Vec<AuditRecord>) -> Vec<AuditRecord> {
        let mut seen = std::mem::take(&mut self.last);
        let newest = page.last().map(|record| record.at);
        self.last = page.iter().filter(|record| Some(record.at) == newest).cloned().collect();
        self.is_stuck = self.last.len() == page.len();
        let is_new = |record: &AuditRecord| match seen.iter().position(|other| other == record) {
            Some(at) => {
                seen.swap_remove(at);
                false
            }
            None => true,
        };
        page.into_iter().filter(is_new).collect()
    }

    /// The `since` of the next page.
    fn next_since(&self) -> Option<u64> {
        // A full page of one millisecond: skip the rest of that millisecond, or this would never end.
        self.last.first().map(|record| record.at + u64::from(self.is_stuck))
    }
}

fn list(records: &[AuditRecord]) -> String {
    let row = |record: &AuditRecord| {
        let who = match (record.token, record.user.as_ref().map(ToString::to_string).or(record.token_name.clone())) {
            (Some(id), Some(name)) => format!("{id} {name}"),
            (None, Some(name)) => name,
            _ => record.join_token.clone().unwrap_or_default(),
        };
        let details = [
            record.left_out.map(|records| format!("{records} records")),
            record.machine.clone(),
            // JSON has all of it.
            record.command.as_ref().map(|command| format!("{:.60}", command.lines().next().unwrap_or_default())),
            record.seconds.map(|seconds| format!("after {seconds} s")),
        ];
        let details = details.into_iter().flatten().collect::<Vec<_>>().join(", ");
        let what = if details.is_empty() { record.action.clone() } else { format!("{} ({details})", record.action) };
        [
            clock::rfc3339(record.at / 1_000),
            who,
            record.from.clone().unwrap_or_default(),
            what,
            record.app.clone().unwrap_or_default(),
            if record.status == 0 { String::new() } else { record.status.to_string() },
            or_none(record.index),
            record.controller.clone(),
            record.sentence.clone().unwrap_or_default(),
        ]
    };
    table(["TIME", "WHO", "FROM", "WHAT", "APP", "STATUS", "INDEX", "CONTROLLER", "SUMMARY"], records.iter().map(row))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_model::TokenId;

    use super::*;

    #[test]
    fn pages_that_share_a_millisecond_give_each_record_once() {
        let record = |at: u64, app: &str| AuditRecord { at, app: Some(app.into()), ..AuditRecord::default() };
        let mut pages = Pages::default();
        let apps = |records: Vec<AuditRecord>| records.into_iter().filter_map(|record| record.app).collect::<String>();
        assert_eq!(apps(pages.new_in(vec![record(1, "a"), record(2, "b"), record(2, "c")])), "abc");
        assert_eq!(pages.next_since(), Some(2));
        // Two identical records are two records.
        let next = vec![record(2, "b"), record(2, "c"), record(2, "c"), record(3, "d")];
        assert_eq!(apps(pages.new_in(next)), "cd");
        assert_eq!(pages.next_since(), Some(3));
        assert_eq!(apps(pages.new_in(vec![record(3, "d"), record(3, "e")])), "e");
        assert_eq!(pages.next_since(), Some(4), "a full page of one millisecond is skipped");
        assert_eq!(apps(pages.new_in(vec![])), "");
    }

    #[test]
    fn records_are_listed_one_a_line() {
        let record = AuditRecord {
            at: 1_764_000_000_000,
            controller: "east".into(),
            token: Some(TokenId(12)),
            token_name: Some("CI".into()),
            from: Some("10.0.0.7".into()),
            action: "ChangeEnv".into(),
            method: Some("PATCH".into()),
            path: Some("/v1/apps/shop/env".into()),
            app: Some("shop".into()),
            status: 200,
            error: None,
            index: Some(42),
            sentence: Some("CI changed it.".into()),
            ..AuditRecord::default()
        };
        let wrong = AuditRecord {
            at: 1_764_000_001_000,
            controller: "west".into(),
            from: Some("10.0.0.9".into()),
            action: "WrongToken".into(),
            status: 401,
            ..AuditRecord::default()
        };
        let joined = AuditRecord {
            action: "JoinCluster".into(),
            machine: Some("agent attic".into()),
            join_token: Some("020202020202".into()),
            status: 200,
            ..wrong.clone()
        };
        let left = AuditRecord {
            action: "CloseTerminal".into(),
            command: Some("bash".into()),
            seconds: Some(75),
            status: 101,
            ..wrong.clone()
        };
        let gap = AuditRecord { action: "LeftOut".into(), left_out: Some(3), from: None, status: 0, ..wrong.clone() };
        expect![[r#"
            TIME                   WHO            FROM       WHAT                               APP    STATUS   INDEX   CONTROLLER   SUMMARY
            2025-11-24T16:00:00Z   t12 CI         10.0.0.7   ChangeEnv                          shop   200      42      east         CI changed it.
            2025-11-24T16:00:01Z   -              10.0.0.9   WrongToken                         -      401      -       west         -
            2025-11-24T16:00:01Z   020202020202   10.0.0.9   JoinCluster (agent attic)          -      200      -       west         -
            2025-11-24T16:00:01Z   -              10.0.0.9   CloseTerminal (bash, after 75 s)   -      101      -       west         -
            2025-11-24T16:00:01Z   -              -          LeftOut (3 records)                -      -        -       west         -"#]]
        .assert_eq(&list(&[record, wrong, joined, left, gap]));
    }
}
