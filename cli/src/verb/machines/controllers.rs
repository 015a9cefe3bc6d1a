//! `pontoon controller list`: the cluster's controllers and their state.

use std::collections::BTreeSet;

use clap::Args;
use pontoon_api::{Controller, call};

use crate::output::{self, or_none, table};
use crate::session::Session;

#[derive(Debug, Args)]
pub struct ControllersArgs {
    /// Also show versions, free disk space, Raft terms, applied indexes and measured latencies
    #[arg(long)]
    pub wide: bool,
}

pub async fn run(session: &Session, args: &ControllersArgs) -> anyhow::Result<()> {
    let all = session.client.send(call::list_controllers()).await?;
    Ok(output::print(session.format, &all, |all| with_warnings(if args.wide { wide(all) } else { narrow(all) }, all))?)
}

/// The most important columns: they fit a terminal.
fn narrow(controllers: &[Controller]) -> String {
    let row = |one: &Controller| {
        [
            one.name.clone(),
            one.site.to_string(),
            role(one),
            or_none(one.lag),
            clock(one),
            one.rest.clone(),
            one.grpc.clone(),
        ]
    };
    table(["NAME", "SITE", "ROLE", "LAG", "CLOCK", "REST", "GRPC"], controllers.iter().map(row))
}

fn wide(controllers: &[Controller]) -> String {
    let row = |one: &Controller| {
        [
            one.name.clone(),
            one.site.to_string(),
            role(one),
            or_none(one.version.as_ref()),
            or_none(one.term),
            or_none(one.applied),
            or_none(one.lag),
            or_none(one.free_disk),
            clock(one),
            timing(one),
            measured(one.timing.as_ref().and_then(|timing| timing.round_trip_us)),
            measured(one.timing.as_ref().map(|timing| timing.flush_us)),
            one.rest.clone(),
            one.grpc.clone(),
            one.id.clone(),
        ]
    };
    let head = [
        "NAME", "SITE", "ROLE", "VERSION", "TERM", "APPLIED", "LAG", "FREE", "CLOCK", "TIMING", "TRIP", "FLUSH",
        "REST", "GRPC", "ID",
    ];
    table(head, controllers.iter().map(row))
}

fn with_warnings(mut text: String, controllers: &[Controller]) -> String {
    // Several controllers may give the same warning.
    let warnings: BTreeSet<&String> = controllers.iter().flat_map(|one| &one.warnings).collect();
    for warning in warnings {
        text.push_str(&format!("\nwarning: {warning}"));
    }
    text
}

fn role(one: &Controller) -> String {
    match (one.reachable, one.wants_vote) {
        (false, _) => format!("{}, unreachable", one.role),
        (true, true) => format!("{}, until three are up", one.role),
        (true, false) => one.role.to_string(),
    }
}

fn clock(one: &Controller) -> String {
    one.clock_offset_ms.map_or("-".to_owned(), |offset| format!("{offset} ms"))
}

/// Heartbeat interval and election timeouts in milliseconds, and whether the configuration sets them.
fn timing(one: &Controller) -> String {
    let Some(timing) = &one.timing else { return "-".to_owned() };
    let source = if timing.auto { "" } else { ", configured" };
    format!("{}/{}-{}{source}", timing.heartbeat_ms, timing.election_min_ms, timing.election_max_ms)
}

fn measured(micros: Option<u64>) -> String {
    micros.map_or("-".to_owned(), |micros| format!("{:.1} ms", micros as f64 / 1e3))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_api::ControllerTiming;
    use pontoon_model::MemoryBytes;

    use super::*;

    fn controller(name: &str, role: &str) -> Controller {
        Controller {
            id: "c9223372036854775807".into(),
            name: name.into(),
            site: "dev.north".parse().unwrap(),
            role: role.into(),
            grpc: "127.0.0.1:7710".into(),
            rest: "127.0.0.1:7700".into(),
            matched: None,
            reachable: true,
            version: Some("0.1.0".into()),
            term: Some(3),
            applied: Some(1200),
            lag: Some(0),
            free_disk: Some(MemoryBytes::mib(4096)),
            feature_level: Some(3),
            clock_offset_ms: Some(-2),
            missing_blobs: Some(0),
            wants_vote: false,
            disk_full: false,
            timing: Some(ControllerTiming {
                auto: role == "voter",
                heartbeat_ms: 100,
                election_min_ms: 300,
                election_max_ms: 500,
                flush_us: 1_240,
                round_trip_us: (role == "voter").then_some(312),
            }),
            warnings: vec!["north, east are all in site dev.north: that is bad".into()],
        }
    }

    #[test]
    fn ids_are_never_cut_and_each_warning_is_printed_once() {
        let mut away = controller("east", "voter");
        (away.reachable, away.version, away.term, away.applied) = (false, None, None, None);
        (away.lag, away.free_disk, away.clock_offset_ms) = (None, None, None);
        let all = [controller("north", "leader"), away];
        expect![[r#"
            NAME    SITE        ROLE                 VERSION   TERM   APPLIED   LAG   FREE   CLOCK   TIMING                    TRIP     FLUSH    REST             GRPC             ID
            north   dev.north   leader               0.1.0     3      1200      0     4G     -2 ms   100/300-500, configured   -        1.2 ms   127.0.0.1:7700   127.0.0.1:7710   c9223372036854775807
            east    dev.north   voter, unreachable   -         -      -         -     -      -       100/300-500               0.3 ms   1.2 ms   127.0.0.1:7700   127.0.0.1:7710   c9223372036854775807
            warning: north, east are all in site dev.north: that is bad"#]].assert_eq(&with_warnings(wide(&all), &all));
        let text = narrow(&all);
        assert!(text.lines().all(|line| line.len() <= 100), "{text}");
        expect![[r#"
            NAME    SITE        ROLE                 LAG   CLOCK   REST             GRPC
            north   dev.north   leader               0     -2 ms   127.0.0.1:7700   127.0.0.1:7710
            east    dev.north   voter, unreachable   -     -       127.0.0.1:7700   127.0.0.1:7710"#]]
        .assert_eq(&text);
    }

    #[test]
    fn a_list_of_an_older_controller_is_read() {
        let row = r#"{"id":"c1","name":"a","site":"x","role":"leader","grpc":"","rest":"","matched":null}"#;
        assert!(!serde_json::from_str::<Controller>(row).unwrap().reachable);
    }
}
