//! One decision for one process type: to change its number of servos or to keep it, with the reason.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::time::Duration;

use pontoon_api::scaling::autoscale::HoldReason;
use pontoon_model::{AutoscaleRules, Timestamp};

pub use pontoon_api::scaling::autoscale::Load;

/// A load within this part of its target is good enough: nothing is gained by a change.
const TOLERANCE: f64 = 0.1;
/// After a change, its servos must have served for this long before the next one.
const SETTLE: Duration = Duration::from_secs(60);
/// A lower number must have been enough for this long.
const BEFORE_LESS: Duration = Duration::from_secs(300);
/// The load "grows" if it is this many times what it was five minutes ago.
const GROWS: f64 = 1.1;

/// A number of servos below which it must not fall, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Floor {
    pub count: u32,
    pub why: String,
}

/// What is remembered of a process type between decisions.
#[derive(Debug, Default)]
pub struct Scaler {
    /// Since when all its servos are ready and nothing has changed.
    settled: Option<Timestamp>,
    /// What the rules wanted lately, oldest first.
    wanted: VecDeque<(Timestamp, u32, f64)>,
    lacks_metric: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Goes into the app's log of decisions. With an unchanged number, it only puts a warning there.
    Scale {
        to: u32,
        why: String,
    },
    Hold {
        reason: HoldReason,
        why: String,
    },
}

impl Decision {
    pub(crate) fn hold(reason: HoldReason, why: impl Into<String>) -> Self {
        Self::Hold { reason, why: why.into() }
    }
}

/// The number of servos that the rules want for this load, without limits.
fn by_load(rules: &AutoscaleRules, load: &Load, now: u32, grows: bool) -> Option<(u32, String)> {
    let count = f64::from(now.max(1));
    // For each target: what one servo has, what it may have, and how to say that.
    let of_each = |total: Option<f64>| total.map(|total| total / count);
    let mut seen: Vec<(f64, f64, String)> = Vec::new();
    if let (Some(target), Some(value)) = (rules.requests, of_each(load.in_flight)) {
        seen.push((value, target.into(), format!("{value:.1} requests in flight per servo")));
    }
    for (name, target, value) in [("CPU", rules.cpu, load.cpu), ("memory", rules.memory, load.memory)] {
        if let (Some(target), Some(value)) = (target, value) {
            seen.push((value, target.into(), format!("{value:.0} % of {name} in use")));
        }
    }
    for (name, value) in &load.metrics {
        if let Some(target) = rules.metrics.get(name) {
            let value = *value as f64 / count;
            seen.push((value, *target as f64, format!("{name} is {value:.1} per servo")));
        }
    }
    let needs = |value: f64, target: f64| match (value / target - 1.0).abs() <= TOLERANCE {
        true => now.max(1),
        false => (count * value / target).ceil() as u32,
    };
    let mut wanted: Vec<(u32, String)> = seen
        .into_iter()
        .map(|(value, target, what)| (needs(value, target), format!("{what}, with a target of {target}")))
        .collect();
    if let (Some(target), Some(value)) = (rules.response_ms, load.p95_ms) {
        let target = f64::from(target);
        if value > target * (1.0 + TOLERANCE) && grows {
            let more = (now / 4).max(1);
            wanted.push((
                now + more,
                format!("5 % of the responses take longer than {value:.0} ms, and the load is growing"),
            ));
        } else if value > target / 2.0 {
            // Fewer servos would answer more slowly.
            wanted.push((now, format!("5 % of the responses take longer than {value:.0} ms")));
        } else {
            wanted.push((now.saturating_sub(1), format!("95 % of the responses begin within {value:.0} ms")));
        }
    }
    wanted.into_iter().max_by_key(|(count, _)| *count)
}

fn missing_metric<'r>(rules: &'r AutoscaleRules, load: &Load) -> Option<&'r str> {
    rules.metrics.keys().find(|name| !load.metrics.contains_key(*name)).map(String::as_str)
}

/// Something that has a target but is not measured.
fn unknown<'r>(rules: &'r AutoscaleRules, load: &Load) -> Option<&'r str> {
    let usage = [("CPU usage", rules.cpu, load.cpu), ("memory usage", rules.memory, load.memory)];
    let usage = usage.into_iter().find(|(_, target, value)| target.is_some() && value.is_none());
    missing_metric(rules, load).or(usage.map(|(name, ..)| name))
}

fn hold_for_unknown(name: &str) -> Decision {
    Decision::hold(HoldReason::MetricMissing, format!("{name} is not reported, which blocks scale-down"))
}

impl Scaler {
    /// What to do now. `servos` are wanted at the moment, of which `ready` serve.
    pub fn decide(
        &mut self,
        rules: &AutoscaleRules,
        (servos, ready): (u32, u32),
        load: &Load,
        floors: &[Floor],
        now: Timestamp,
    ) -> Decision {
        self.settled = if ready < servos { None } else { self.settled.or(Some(now)) };
        self.wanted.retain(|(at, ..)| now.since(*at) <= BEFORE_LESS);
        let amount = load.in_flight.unwrap_or_default();
        let grows = self.wanted.front().is_none_or(|(_, _, before)| amount > before * GROWS);
        let floor = floors.iter().max_by_key(|floor| floor.count).filter(|floor| floor.count > rules.min);
        let least = floor.map_or(rules.min, |floor| floor.count).min(rules.max);
        let why_least = || floor.map_or_else(|| format!("the minimum is {least}"), |floor| floor.why.clone());
        if servos < least {
            return self.scale(least, why_least());
        } else if servos > rules.max {
            return self.scale(rules.max, format!("the maximum is {}", rules.max));
        }
        // A command that fails has its own sentence.
        let missing = missing_metric(rules, load).filter(|name| !rules.commands.contains_key(*name));
        let was_missing = std::mem::replace(&mut self.lacks_metric, missing.is_some());
        if let Some(name) = missing.filter(|_| !was_missing && !self.wanted.is_empty()) {
            let why = format!("{name} is no longer reported, which blocks scale-down");
            return Decision::Scale { to: servos, why };
        }
        let unknown = unknown(rules, load);
        let Some((needed, why)) = by_load(rules, load, servos, grows) else {
            let no_load = || Decision::hold(HoldReason::NoLoad, "none of the target metrics is reported");
            return unknown.map_or_else(no_load, hold_for_unknown);
        };
        // What is not known may be what the servos are there for.
        let wanted = needed.clamp(if unknown.is_some() { servos } else { least }, rules.max);
        self.wanted.push_back((now, wanted, amount));
        if wanted > servos {
            return self.scale_up(wanted, (servos, ready), why, now);
        } else if wanted < servos {
            return self.scale_down(servos, why, now);
        }
        match (needed.cmp(&servos), unknown) {
            (Ordering::Greater, _) => Decision::hold(
                HoldReason::AtMaximum,
                format!("the maximum is {servos}, although {needed} are needed ({why})"),
            ),
            (Ordering::Less, _) if servos == least => {
                Decision::hold(HoldReason::AtMinimum, format!("{} ({why})", why_least()))
            }
            (_, Some(name)) => hold_for_unknown(name),
            (_, None) => Decision::hold(HoldReason::OnTarget, format!("this number fits the load ({why})")),
        }
    }

    fn scale_up(&mut self, wanted: u32, (servos, ready): (u32, u32), why: String, now: Timestamp) -> Decision {
        let (reason, but) = match self.settled.map(|since| SETTLE.saturating_sub(now.since(since))) {
            // A number that jumps must not start hundreds of servos at once.
            Some(Duration::ZERO) => return self.scale(wanted.min((servos * 2).max(servos + 4)), why),
            Some(left) => (
                HoldReason::ScaleUpDelay,
                format!("the current servos must first serve for {} s more", left.as_millis().div_ceil(1000)),
            ),
            None => (HoldReason::ServosNotReady, format!("only {ready} of {servos} are ready; see `pontoon ps`")),
        };
        Decision::hold(reason, format!("{wanted} are needed ({why}), but {but}"))
    }

    /// Also if some servos are not ready: there may never be room for them.
    fn scale_down(&mut self, servos: u32, why: String, now: Timestamp) -> Decision {
        // A new leader first watches for some minutes.
        let is_known = self.wanted.front().is_some_and(|(at, ..)| now.since(*at) + SETTLE >= BEFORE_LESS);
        let most_lately = self.wanted.iter().map(|(_, wanted, _)| *wanted).max().unwrap_or(servos);
        if is_known && most_lately < servos {
            return self.scale(most_lately, why);
        }
        let minutes = BEFORE_LESS.as_secs() / 60;
        let why = format!("fewer would be enough ({why}), but the load must first stay low for {minutes} minutes");
        Decision::hold(HoldReason::ScaleDownDelay, why)
    }

    fn scale(&mut self, to: u32, why: String) -> Decision {
        *self = Self::default();
        Decision::Scale { to, why }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(text: &str) -> AutoscaleRules {
        serde_json::from_str(text).unwrap()
    }

    fn in_flight(requests: f64) -> Load {
        Load { in_flight: Some(requests), ..Load::default() }
    }

    /// Runs the rules every ten seconds; `load` says what the servos have at a second. Servos are ready at once.
    fn run(
        rules: &AutoscaleRules,
        mut servos: u32,
        seconds: u64,
        load: impl Fn(u64, u32) -> Load,
    ) -> Vec<(u64, u32, String)> {
        let (mut scaler, mut changes) = (Scaler::default(), Vec::new());
        for second in (0..seconds).step_by(10) {
            let at = Timestamp(second * 1000);
            if let Some((to, why)) = change(scaler.decide(rules, (servos, servos), &load(second, servos), &[], at)) {
                servos = to;
                changes.push((second, servos, why));
            }
        }
        changes
    }

    fn change(decision: Decision) -> Option<(u32, String)> {
        match decision {
            Decision::Scale { to, why } => Some((to, why)),
            Decision::Hold { .. } => None,
        }
    }

    fn counts(changes: &[(u64, u32, String)]) -> Vec<(u64, u32)> {
        changes.iter().map(|(at, count, _)| (*at, *count)).collect()
    }

    #[test]
    fn servos_follow_requests_up_soon_and_down_later() {
        let rules = rules(r#"{"min": 2, "max": 10, "requests": 10}"#);
        let load = |second: u64, _: u32| in_flight(if (100..1000).contains(&second) { 60.0 } else { 5.0 });
        let changes = run(&rules, 2, 2000, load);
        assert_eq!(counts(&changes), [(100, 6), (1300, 2)], "{changes:?}");
        assert_eq!(changes[0].2, "30.0 requests in flight per servo, with a target of 10");
    }

    #[test]
    fn a_load_near_its_target_changes_nothing() {
        let rules = rules(r#"{"max": 10, "requests": 10}"#);
        let load = |second: u64, _: u32| in_flight(if second.is_multiple_of(20) { 37.0 } else { 43.0 });
        assert_eq!(run(&rules, 4, 3600, load), []);
    }

    #[test]
    fn a_number_that_jumps_a_thousandfold_starts_a_few_servos_and_one_that_stops_coming_ends_none() {
        let rules = rules(r#"{"max": 500, "metrics": {"queue": 100}}"#);
        let queue = |value: u64| Load { metrics: [("queue".into(), value)].into(), ..Load::default() };
        let changes = run(&rules, 2, 130, |second, _| if second == 60 { queue(200_000) } else { queue(200) });
        assert_eq!(counts(&changes), [(60, 6)]);
        assert_eq!(run(&rules, 6, 3600, |_, _| Load::default()), []);
    }

    #[test]
    fn a_metric_that_stops_coming_is_told_once_and_keeps_other_targets_from_removing_servos() {
        let rules = rules(r#"{"max": 10, "requests": 10, "metrics": {"queue": 100}}"#);
        let load = |second: u64, _| Load {
            metrics: (second < 100).then(|| ("queue".into(), 600)).into_iter().collect(),
            ..in_flight(1.0)
        };
        let why = "queue is no longer reported, which blocks scale-down";
        assert_eq!(run(&rules, 6, 3600, load), [(100, 6, why.to_owned())]);
    }

    #[test]
    fn a_queue_at_its_target_starts_the_first_worker() {
        let rules = rules(r#"{"min": 0, "max": 3, "metrics": {"queue": 1}}"#);
        let changes = run(&rules, 0, 600, |_, _| Load { metrics: [("queue".into(), 1)].into(), ..Load::default() });
        assert_eq!(counts(&changes), [(60, 1)]);
    }

    #[test]
    fn servos_that_never_found_room_are_no_longer_wanted_when_the_load_is_over() {
        let (rules, mut scaler) = (rules(r#"{"max": 10, "requests": 10}"#), Scaler::default());
        let mut decide =
            |second: u64| change(scaler.decide(&rules, (8, 5), &in_flight(15.0), &[], Timestamp(second * 1000)));
        assert_eq!((0..600).step_by(10).find_map(&mut decide).map(|(to, _)| to), Some(2));
    }

    #[test]
    fn slow_answers_start_servos_only_while_the_load_grows() {
        let rules = rules(r#"{"max": 20, "response_ms": 200}"#);
        let slow = |requests: f64| Load { in_flight: Some(requests), p95_ms: Some(900.0), ..Load::default() };
        assert_eq!(run(&rules, 4, 1200, |_, _| slow(10.0)).len(), 0, "a database is slow");
        let growing = run(&rules, 4, 200, |second, _| slow(10.0 + second as f64));
        assert_eq!(counts(&growing)[0], (60, 5), "{growing:?}");
    }

    #[test]
    fn every_hold_has_its_reason() {
        let requests = r#"{"min": 2, "max": 5, "requests": 10}"#;
        let cases = [
            (requests, (3, 3), 31.0),
            (requests, (5, 5), 90.0),
            (requests, (2, 2), 1.0),
            (requests, (3, 2), 50.0),
            (requests, (3, 3), 50.0),
            (requests, (4, 4), 1.0),
            (r#"{"max": 5, "requests": 10, "cpu": 70}"#, (4, 4), 1.0),
            (r#"{"max": 5, "metrics": {"queue": 1}}"#, (4, 4), 1.0),
            (r#"{"max": 5, "response_ms": 200}"#, (4, 4), 0.0),
        ];
        let held = cases.map(|(text, counts, load)| {
            match Scaler::default().decide(&rules(text), counts, &in_flight(load), &[], Timestamp(0)) {
                Decision::Hold { reason, why } => format!("{reason:?}: {why}\n"),
                scale => panic!("{scale:?}"),
            }
        });
        expect_test::expect![[r#"
            OnTarget: this number fits the load (10.3 requests in flight per servo, with a target of 10)
            AtMaximum: the maximum is 5, although 9 are needed (18.0 requests in flight per servo, with a target of 10)
            AtMinimum: the minimum is 2 (0.5 requests in flight per servo, with a target of 10)
            ServosNotReady: 5 are needed (16.7 requests in flight per servo, with a target of 10), but only 2 of 3 are ready; see `pontoon ps`
            ScaleUpDelay: 5 are needed (16.7 requests in flight per servo, with a target of 10), but the current servos must first serve for 60 s more
            ScaleDownDelay: fewer would be enough (0.2 requests in flight per servo, with a target of 10), but the load must first stay low for 5 minutes
            MetricMissing: CPU usage is not reported, which blocks scale-down
            MetricMissing: queue is not reported, which blocks scale-down
            NoLoad: none of the target metrics is reported
        "#]]
        .assert_eq(&held.concat());
    }

    #[test]
    fn bounds_and_floors_hold_without_any_load() {
        let rules = rules(r#"{"min": 2, "max": 5, "cpu": 70}"#);
        let decide = |servos: u32, floors: &[Floor]| {
            change(Scaler::default().decide(&rules, (servos, servos), &Load::default(), floors, Timestamp(0)))
        };
        let floor = |count| [Floor { count, why: "it is Monday".into() }];
        assert_eq!(decide(1, &[]), Some((2, "the minimum is 2".into())));
        assert_eq!(decide(9, &[]), Some((5, "the maximum is 5".into())));
        assert_eq!(decide(3, &floor(4)), Some((4, "it is Monday".into())));
        assert_eq!(decide(3, &floor(40)), Some((5, "it is Monday".into())));
        assert_eq!(decide(4, &floor(3)), None);
    }
}
