//! Decides which alerts to open and which to resolve.
//!
//! Open alerts survive a change of leader as keys of announcements, which the state keeps so that each is sent once:
//! `alert/JSON` opens one, and `resolved/JSON` closes it. Older versions ignore these keys.

use std::collections::BTreeMap;
use std::time::Duration;

use pontoon_api::problems::{Problem, ProblemKind, Severity};
use pontoon_core::command::Announce;
use pontoon_model::{AppName, CollectMap, Timestamp, Webhook};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::Instant;

use super::legacy;

/// How long a problem must last, or be gone, before webhooks are notified: a deploy or a restart takes less.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);

/// The keys of the announcements that were made.
type Announced = BTreeMap<String, Timestamp>;

/// An alert as it is stored.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Alert {
    /// Tells it from an earlier alert for the same problem.
    pub(super) at: Timestamp,
    pub(super) kind: ProblemKind,
    pub(super) subject: String,
    pub(super) severity: Severity,
    pub(super) message: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) app: Option<AppName>,
}

impl Alert {
    fn is_for(&self, problem: &Problem) -> bool {
        self.kind == problem.kind && self.subject == problem.subject
    }

    /// Whether `problem` is the alert's own, or makes it impossible to tell whether that is resolved.
    fn is_kept_open_by(&self, problem: &Problem) -> bool {
        use ProblemKind as Kind;
        let is_hidden = matches!(
            (self.kind, problem.kind),
            (Kind::HostDiskLow, Kind::HostDockerDown)
                | (Kind::HostDiskLow | Kind::HostDockerDown | Kind::HostSuspect, Kind::HostSuspect | Kind::HostLost)
                | (Kind::ControllerDiskLow | Kind::ControllerLagging, Kind::ControllerDown)
        );
        self.subject == problem.subject && (self.kind == problem.kind || is_hidden)
    }
}

/// The open alerts, by the key that resolves each.
fn open_alerts(announced: &Announced) -> BTreeMap<String, Alert> {
    let read = |key: &String| {
        let (resolved, rest, read): (_, _, fn(&str) -> Option<Alert>) = match key.split_once('/')? {
            ("alert", rest) => ("resolved", rest, |json| serde_json::from_str(json).ok()),
            ("problem", rest) => ("solved", rest, legacy::read),
            _ => return None,
        };
        let resolved = Some(format!("{resolved}/{rest}")).filter(|key| !announced.contains_key(key))?;
        // This version cannot tell whether a problem that only a later one knows is resolved.
        Some((resolved, read(rest).filter(|alert| alert.kind != ProblemKind::Unknown)?))
    };
    announced.keys().filter_map(read).collect_map()
}

/// Times how long changes have lasted. A new leader starts over.
#[derive(Debug, Default)]
pub(super) struct Tracker {
    /// Problems without an alert.
    pending: BTreeMap<(ProblemKind, String), Instant>,
    /// Open alerts without a problem, by the key that resolves each.
    gone: BTreeMap<String, Instant>,
}

impl Tracker {
    /// What to announce now. A problem that becomes critical gets a second alert.
    pub(super) fn due(
        &mut self,
        problems: &[Problem],
        announced: &Announced,
        now: Timestamp,
        at: Instant,
    ) -> Vec<Announce> {
        let (open, before) = (open_alerts(announced), std::mem::take(self));
        let mut due = Vec::new();
        // Lost hosts have an event of their own.
        for problem in problems.iter().filter(|problem| problem.kind != ProblemKind::HostLost) {
            if !open.values().any(|alert| alert.is_for(problem) && alert.severity >= problem.severity) {
                let since = before.pending.get(&problem.id()).copied().unwrap_or(at);
                self.pending.insert(problem.id(), since);
                due.extend((at - since >= PATIENCE).then(|| opening(problem, now)));
            }
        }
        for (key, alert) in
            open.into_iter().filter(|(_, alert)| !problems.iter().any(|problem| alert.is_kept_open_by(problem)))
        {
            let since = before.gone.get(&key).copied().unwrap_or(at);
            self.gone.insert(key.clone(), since);
            due.extend((at - since >= PATIENCE).then(|| resolving(key, &alert)));
        }
        due
    }
}

fn opening(problem: &Problem, at: Timestamp) -> Announce {
    let Problem { kind, subject, severity, message, app, .. } = problem.clone();
    let details = details(kind, &subject, severity);
    let key = format!("alert/{}", json!(Alert { at, kind, subject, severity, message, app: app.clone() }));
    Announce { key, event: Webhook::PROBLEM.to_owned(), text: problem.to_string(), details, app }
}

fn resolving(key: String, alert: &Alert) -> Announce {
    let (text, details) = (format!("resolved: {}", alert.message), details(alert.kind, &alert.subject, alert.severity));
    Announce { key, event: Webhook::SOLVED.to_owned(), text, details, app: alert.app.clone() }
}

/// Lets a receiver route an alert, and pair it with its resolution.
pub(super) fn details(kind: ProblemKind, subject: &str, severity: Severity) -> BTreeMap<String, String> {
    let pairs = [("kind", kind.to_string()), ("subject", subject.to_owned()), ("severity", severity.to_string())];
    pairs.map(|(name, value)| (name.to_owned(), value)).into()
}

#[cfg(test)]
mod tests {
    use ProblemKind::{AppServosMissing, HostDiskLow, HostDockerDown, HostLost};
    use Severity::{Critical, Warning};

    use super::*;

    const NONE: [&str; 0] = [];

    struct Leader {
        tracker: Tracker,
        announced: Announced,
        now: (Timestamp, Instant),
    }

    impl Leader {
        fn with(keys: &[&str]) -> Self {
            let announced = keys.iter().map(|&key| (key.to_owned(), Timestamp(0))).collect();
            Self { tracker: Tracker::default(), announced, now: (Timestamp(0), Instant::now()) }
        }

        /// The alerts of as many checks, 15 s apart.
        fn checks(&mut self, checks: u32, problems: &[Problem]) -> Vec<String> {
            let (step, mut sent) = (Duration::from_secs(15), Vec::new());
            for _ in 0..checks {
                self.now = (self.now.0.plus(step), self.now.1 + step);
                for one in self.tracker.due(problems, &self.announced, self.now.0, self.now.1) {
                    assert!(self.announced.insert(one.key, self.now.0).is_none());
                    sent.push(format!(
                        "{} {} {}: {}",
                        one.event, one.details["kind"], one.details["subject"], one.text
                    ));
                }
            }
            sent
        }
    }

    #[test]
    fn an_alert_and_its_resolution_name_the_app_of_the_problem() {
        let shop = "shop".parse().unwrap();
        let opened = opening(&Problem::of_app(Critical, AppServosMissing, &shop, "it is down"), Timestamp(1));
        let (key, alert) = open_alerts(&[(opened.key, Timestamp(1))].into()).pop_first().unwrap();
        assert_eq!([opened.app, resolving(key, &alert).app], [Some(shop.clone()), Some(shop)]);
    }

    fn of_pi1(kind: ProblemKind, message: &str) -> Problem {
        Problem::new(Warning, kind, "pi1", message)
    }

    #[test]
    fn a_problem_is_announced_once_after_a_minute_and_so_is_its_end() {
        let mut leader = Leader::with(&[]);
        let disk = |message| [of_pi1(HostDiskLow, message).next_step("free some")];
        assert_eq!(leader.checks(4, &disk("full")), NONE);
        assert_eq!(leader.checks(1, &[]), NONE, "it was short");
        assert_eq!(leader.checks(4, &disk("full")), NONE);
        assert_eq!(leader.checks(1, &disk("full")), ["problem host_disk_low pi1: full; free some"]);
        leader.tracker = Tracker::default();
        assert_eq!(leader.checks(9, &disk("another leader's wording")), NONE);
        assert_eq!(leader.checks(4, &[]), NONE);
        assert_eq!(leader.checks(9, &[]), ["problem.solved host_disk_low pi1: resolved: full"]);
        assert_eq!(leader.checks(9, &disk("full")).len(), 1, "it is back");
    }

    #[test]
    fn a_full_disk_does_not_hide_a_dead_docker_engine() {
        let mut leader = Leader::with(&[]);
        let only = |kind| [of_pi1(kind, "host pi1 in attic has it")];
        assert_eq!(leader.checks(9, &only(HostDiskLow)).len(), 1);
        // Without Docker, a host does not report its disk, and a lost one reports nothing.
        assert_eq!(leader.checks(9, &only(HostDockerDown)), ["problem host_docker_down pi1: host pi1 in attic has it"]);
        assert_eq!(leader.checks(9, &only(HostLost)), NONE);
        assert_eq!(
            leader.checks(9, &only(HostDiskLow)),
            ["problem.solved host_docker_down pi1: resolved: host pi1 in attic has it"]
        );
    }

    #[test]
    fn a_problem_is_announced_again_when_it_becomes_critical() {
        let mut leader = Leader::with(&[]);
        let ready = |severity, message| [Problem::new(severity, AppServosMissing, "shop", message)];
        assert_eq!(leader.checks(9, &ready(Warning, "1 of 2")).len(), 1);
        assert_eq!(leader.checks(9, &ready(Critical, "0 of 2")), ["problem app_servos_missing shop: 0 of 2"]);
        assert_eq!(leader.checks(9, &ready(Warning, "1 of 2")), NONE);
        assert_eq!(leader.checks(9, &[]).len(), 2);
    }

    #[test]
    fn alerts_of_the_previous_version_are_not_repeated_and_get_resolved() {
        let mut leader = Leader::with(&[
            "problem/7/host pi1 in attic has almost no disk space left: it gets no new servos",
            "problem/5/shop: 0 of 2 web servos are ready; `pontoon ps --app shop` shows them",
            "solved/5/shop: 0 of 2 web servos are ready; `pontoon ps --app shop` shows them",
            "certificate/ab/example.org",
        ]);
        assert_eq!(leader.checks(9, &[of_pi1(HostDiskLow, "reworded")]), NONE);
        let [resolved] = &leader.checks(9, &[])[..] else { panic!("one alert") };
        assert!(resolved.starts_with("problem.solved host_disk_low pi1: resolved: host pi1 in attic"), "{resolved}");
        assert!(leader.announced.keys().any(|key| key.starts_with("solved/7/host pi1")), "the old version reads this");
    }

    #[test]
    fn stored_alerts_stay_readable_and_those_of_a_later_version_stay_open() {
        let key =
            |kind| format!(r#"alert/{{"at":7,"kind":"{kind}","message":"m","severity":"warning","subject":"pi1"}}"#);
        let mut leader = Leader::with(&[&key("host_disk_low"), &key("not_invented_yet")]);
        assert_eq!(leader.checks(9, &[]), ["problem.solved host_disk_low pi1: resolved: m"]);
    }
}
