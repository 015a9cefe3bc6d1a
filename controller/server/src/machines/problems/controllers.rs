//! Problems of controllers and their quorum.

use std::time::Duration;

use pontoon_api::Controller;
use pontoon_api::problems::Severity::{self, Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_api::states::ControllerRole;
use pontoon_model::ControllerName;

/// Log entries that a controller may lack and still count as up to date: some are written while it answers.
pub(crate) const MAX_LAG: u64 = 5_000;

/// With less free space, a controller may start with a full disk: a start writes a snapshot and the log's journal, and
/// the new binary is stored beside the old one.
pub(crate) const MIN_FREE_DISK: u64 = 512 * 1024 * 1024;

const ADD_ONE: &str = "`pontoon machine add root@HOST --site NAME --roles controller`";

/// How to make one controller's state that of the cluster.
pub(crate) const RECOVER: &str = "stop the controller, run \
    `pontoon controller recover --from-this-copy --config /etc/pontoon/controller.toml` on its machine, and start it";

/// What only the controller that is looking knows.
pub(crate) struct ThisController<'a> {
    pub(crate) name: &'a ControllerName,
    /// How far the cluster's time is ahead of this machine's clock.
    pub(crate) clock_behind: Duration,
    /// Why its Raft timeouts are too short.
    pub(crate) timing_warning: Option<String>,
    /// The controllers whose log has another history.
    pub(crate) diverged: Vec<ControllerName>,
}

pub(crate) fn is_voter(row: &Controller) -> bool {
    row.role == ControllerRole::Leader || row.role == ControllerRole::Voter
}

/// Whether it could acknowledge a change now.
pub(crate) fn can_store(row: &Controller) -> bool {
    row.reachable && !row.disk_full && row.lag.is_none_or(|lag| lag <= MAX_LAG)
}

/// How many more voters can store a change than a majority needs; `None` if there is no majority.
pub(crate) fn spare_voters(rows: &[Controller]) -> Option<usize> {
    let voters = rows.iter().filter(|row| is_voter(row)).count();
    rows.iter().filter(|row| is_voter(row) && can_store(row)).count().checked_sub(voters / 2 + 1)
}

/// What to do about a controller that does not respond. Without a majority, none can be removed.
pub(crate) fn how_to_fix(row: &Controller, rows: &[Controller]) -> String {
    match spare_voters(rows) {
        Some(_) => format!("start it, or `pontoon machine remove {} --no-ssh` if its machine is gone for good", row.name),
        None => "start it. If all controllers have new addresses, run `pontoon controller reconnect` on one. If too many are gone \
                 for good, run `pontoon controller recover --from-this-copy --config FILE` on a remaining one"
            .to_owned(),
    }
}

pub(crate) fn no_leader(voters: &[&ControllerName]) -> Problem {
    let message = "the cluster has no leader: nothing can be changed, servos that fail are not replaced, and the states of hosts and servos are stale";
    Problem::new(Critical, Kind::NoLeader, Problem::CLUSTER, message).next_step(match voters {
        [only] => format!("controller {only}, the only voter, must run and be reachable"),
        _ => format!("more than half of the {} controllers must run and reach each other", voters.len()),
    })
}

pub(crate) fn migration_pending(why: String) -> Problem {
    Problem::new(Critical, Kind::MigrationPending, Problem::CLUSTER, format!("nothing can be changed: {why}"))
}

pub(crate) fn all(rows: &[Controller], this: &ThisController) -> Vec<Problem> {
    let mut problems = of_members(rows);
    problems.extend(this.diverged.iter().map(|other| diverged(this.name, other)));
    problems.extend(clock_behind(this.name, this.clock_behind));
    problems.extend(this.timing_warning.as_ref().map(|warning| {
        let message = format!("the Raft timeouts of controller {} are too short: {warning}", this.name);
        Problem::new(Warning, Kind::ControllerTiming, this.name, message)
    }));
    problems
}

fn diverged(own: &ControllerName, other: &ControllerName) -> Problem {
    let message = format!(
        "the controllers {own} and {other} each have changes that the other lacks, as after a return to a disk image. \
         Both keep their data, and exchange none"
    );
    let step = format!(
        "choose this first. To keep the newer state, stop the controller whose disk was put back, whatever its term \
         and index. For the other: {RECOVER}"
    );
    Problem::new(Critical, Kind::ControllerDiverged, other, message).next_step(step)
}

fn of_members(rows: &[Controller]) -> Vec<Problem> {
    // The leader's row also says how much of the log is on its disk.
    let log_end = rows.iter().find(|row| row.role == ControllerRole::Leader).and_then(|row| row.matched);
    let mut problems = Vec::new();
    for row in rows.iter().filter(|row| row.role != ControllerRole::Removed) {
        if !row.reachable {
            problems.push(down(row, rows));
        } else if is_voter(row) {
            problems.extend([disk_low(row, rows), lagging(row, log_end)].into_iter().flatten());
        }
    }
    problems.extend(even_voters(rows));
    problems
}

/// What it means that a voter does not count.
fn quorum_without(rows: &[Controller]) -> (Severity, String) {
    match spare_voters(rows) {
        Some(0) => (Warning, "if one more voter fails, the cluster loses its quorum".to_owned()),
        Some(spare) => (Warning, format!("the quorum survives the failure of {spare} more")),
        None => (Critical, "the cluster has no quorum, so nothing can be changed".to_owned()),
    }
}

fn down(row: &Controller, rows: &[Controller]) -> Problem {
    let (severity, consequence) = match is_voter(row) {
        true => quorum_without(rows),
        false => (Warning, "it is a learner and does not count for the quorum".to_owned()),
    };
    let role = if row.role == ControllerRole::Leader { " (the last known leader)" } else { "" };
    let message = format!("controller {}{role} is not responding: {consequence}", row.name);
    // With a quorum, `removal` adds the other way.
    let step = if spare_voters(rows).is_some() { "start it".to_owned() } else { how_to_fix(row, rows) };
    Problem::new(severity, Kind::ControllerDown, &row.name, message).next_step(step)
}

fn disk_low(row: &Controller, rows: &[Controller]) -> Option<Problem> {
    if row.disk_full {
        let (severity, consequence) = quorum_without(rows);
        let message = format!("controller {} has a full disk, and stores no changes: {consequence}", row.name);
        return Some(Problem::new(severity, Kind::ControllerDiskLow, &row.name, message).next_step("free some space"));
    }
    let (name, free) = (&row.name, row.free_disk.filter(|free| free.0 < MIN_FREE_DISK)?);
    let message =
        format!("controller {name} has only {free} of free disk space: with a full disk it cannot store changes");
    Some(Problem::new(Warning, Kind::ControllerDiskLow, name, message).next_step("free some space"))
}

fn lagging(row: &Controller, log_end: Option<u64>) -> Option<Problem> {
    let unsaved = log_end.and_then(|end| Some(end.saturating_sub(row.matched?)));
    let (name, lag) = (&row.name, row.lag.max(unsaved).filter(|lag| *lag > MAX_LAG)?);
    let message =
        format!("controller {name} is {lag} log entries behind: it does not count for the quorum until it catches up");
    Some(
        Problem::new(Warning, Kind::ControllerLagging, name, message)
            .next_step("check its log, its disk and its network"),
    )
}

fn even_voters(rows: &[Controller]) -> Option<Problem> {
    let voters = rows.iter().filter(|row| is_voter(row)).count();
    let follower = &rows.iter().find(|row| row.role == ControllerRole::Voter)?.name;
    let problem = |message: String| Problem::new(Warning, Kind::EvenVoters, Problem::CLUSTER, message);
    match voters {
        2 => Some(
            problem("only 2 controllers vote: if either fails, nothing can be changed".to_owned())
                .next_step(format!("add a third with {ADD_ONE}, or run `pontoon controller make-learner {follower}`, so that only the other is needed")),
        ),
        4.. if voters.is_multiple_of(2) => Some(
            problem(format!("{voters} controllers vote, which tolerates no more failures than {} would", voters - 1))
                .next_step(format!("add another with {ADD_ONE}, or remove one")),
        ),
        _ => None,
    }
}

/// The cluster's time continues from the latest time that any leader's clock has ever shown, and never goes back.
fn clock_behind(name: &ControllerName, behind: Duration) -> Option<Problem> {
    let behind = match behind.as_secs() {
        0 => return None,
        seconds if seconds < 7_200 => format!("{seconds} s"),
        seconds => format!("{} h", (seconds + 1_800) / 3_600),
    };
    let message = format!(
        "the cluster's time is {behind} ahead of the clock of controller {name}: that clock is slow, or the clocks were once \
         fast, which it makes up for by six minutes an hour. Tokens expire by the cluster's time"
    );
    let problem = Problem::new(Warning, Kind::ControllerClockBehind, name, message);
    Some(problem.next_step("correct the clocks (`pontoon controller list` shows their offsets)"))
}

#[cfg(test)]
pub(crate) mod tests {
    use pontoon_model::MemoryBytes;

    use super::*;

    pub(crate) fn row(name: &str, site: &str, role: &str) -> Controller {
        Controller {
            id: name.into(),
            name: name.into(),
            site: site.parse().unwrap(),
            role: role.into(),
            grpc: String::new(),
            rest: String::new(),
            matched: None,
            reachable: true,
            version: None,
            term: None,
            applied: None,
            lag: None,
            free_disk: None,
            feature_level: None,
            clock_offset_ms: None,
            missing_blobs: None,
            wants_vote: false,
            disk_full: false,
            timing: None,
            warnings: Vec::new(),
        }
    }

    fn problems(break_it: impl FnOnce(&mut Vec<Controller>)) -> Vec<Problem> {
        let mut rows =
            [("a", "leader"), ("b", "voter"), ("c", "voter")].map(|(name, role)| row(name, name, role)).into();
        break_it(&mut rows);
        of_members(&rows)
    }

    fn joined(rows: &mut Vec<Controller>, names: &[&str]) {
        rows.extend(names.iter().map(|name| row(name, name, "voter")));
    }

    #[test]
    fn a_controller_that_is_down_is_reported_with_the_consequences() {
        assert!(problems(|_| {}).is_empty() && problems(|rows| rows.truncate(1)).is_empty());
        assert!(problems(|rows| rows.push(Controller { reachable: false, ..row("old", "x", "removed") })).is_empty());
        let [one] = &problems(|rows| rows[2].reachable = false)[..] else { panic!("one problem") };
        assert_eq!(
            one.to_string(),
            "controller c is not responding: if one more voter fails, the cluster loses its quorum; start it"
        );
        let two = problems(|rows| rows.iter_mut().skip(1).for_each(|row| row.reachable = false));
        assert_eq!(
            two.iter().map(|one| (&*one.subject, one.severity)).collect::<Vec<_>>(),
            [("b", Critical), ("c", Critical)]
        );
        let text = two[0].to_string();
        assert!(text.contains("recover --from-this-copy") && !text.contains("machine remove"), "{text}");
        let five = problems(|rows| {
            joined(rows, &["d", "e"]);
            rows[0].reachable = false;
        });
        assert!(
            five[0].message.ends_with("leader) is not responding: the quorum survives the failure of 1 more"),
            "{five:?}"
        );
        let full = problems(|rows| (rows[0].disk_full, rows[1].reachable) = (true, false));
        assert!(full.len() == 2 && full.iter().all(|one| one.message.contains("has no quorum")), "{full:?}");
        let learner = problems(|rows| rows.push(Controller { reachable: false, ..row("l", "x", "learner") }));
        assert!(learner[0].message.contains("a learner"), "{learner:?}");
    }

    #[test]
    fn voters_that_cannot_keep_up_and_an_even_number_of_them_are_reported() {
        type Break = fn(&mut Vec<Controller>);
        const LOW: Option<MemoryBytes> = Some(MemoryBytes(MIN_FREE_DISK - 1));
        let cases: [(Break, &[(Kind, &str)]); 6] = [
            (|rows| rows[1].free_disk = LOW, &[(Kind::ControllerDiskLow, "b")]),
            (|rows| rows[2].lag = Some(MAX_LAG + 1), &[(Kind::ControllerLagging, "c")]),
            (
                |rows| (rows[0].matched, rows[2].matched) = (Some(MAX_LAG + 9), Some(8)),
                &[(Kind::ControllerLagging, "c")],
            ),
            (
                |rows| (rows[1].free_disk, rows[1].lag) = (LOW, Some(MAX_LAG + 1)),
                &[(Kind::ControllerDiskLow, "b"), (Kind::ControllerLagging, "b")],
            ),
            (|rows| drop(rows.pop()), &[(Kind::EvenVoters, "cluster")]),
            (|rows| joined(rows, &["d"]), &[(Kind::EvenVoters, "cluster")]),
        ];
        for (break_it, expected) in cases {
            let found = problems(break_it);
            assert_eq!(found.iter().map(|one| (one.kind, &*one.subject)).collect::<Vec<_>>(), expected);
        }
        let well = problems(|rows| {
            rows.iter_mut()
                .for_each(|row| (row.free_disk, row.lag) = (Some(MemoryBytes(MIN_FREE_DISK)), Some(MAX_LAG)));
            (rows[0].matched, rows[1].matched) = (Some(MAX_LAG + 1), None);
        });
        assert!(well.is_empty(), "{well:?}");
    }
}
