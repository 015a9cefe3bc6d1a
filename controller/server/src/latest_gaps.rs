//! What `status` knows of gaps between two requests. It must not wait for the DNS, nor keep a large cluster's
//! controller busy with the planner.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use pontoon_api::problems::Problem;

/// As long as the shortest TTL that the manual recommends.
const NAMES_KEPT: Duration = Duration::from_secs(60);
/// After a check, the next one waits this many times as long as it took.
const REST: u32 = 10;
const UNCHECKED: &str = "this may be out of date, and is checked again when all controllers respond";

/// The addresses of each name, as this controller's resolver gives them; none if that has failed.
#[derive(Clone, Default)]
pub(crate) struct Resolved(pub(crate) BTreeMap<String, BTreeSet<IpAddr>>);

/// Clones share it.
#[derive(Clone, Default)]
pub(crate) struct LatestGaps(Arc<Mutex<Latest>>);

#[derive(Default)]
struct Latest {
    names: Arc<Resolved>,
    /// The names of the last lookup, and when it began.
    asked: Option<(BTreeSet<String>, Instant)>,
    problems: Vec<Problem>,
    next_check: Option<Instant>,
}

impl LatestGaps {
    fn lock(&self) -> MutexGuard<'_, Latest> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// If so, the caller must look them up, and nobody else is told to.
    pub(crate) fn wants_lookup(&self, names: &BTreeSet<String>) -> bool {
        let mut latest = self.lock();
        let is_fresh = latest.asked.as_ref().is_some_and(|(asked, at)| asked == names && at.elapsed() < NAMES_KEPT);
        if !is_fresh {
            latest.asked = Some((names.clone(), Instant::now()));
        }
        !is_fresh
    }

    pub(crate) fn set_names(&self, names: Resolved) {
        let mut latest = self.lock();
        (latest.names, latest.next_check) = (Arc::new(names), None);
    }

    /// Calls `check` if that is due. If it has no answer, the earlier problems stay without their advice.
    pub(crate) fn renew(&self, check: impl FnOnce(&Resolved) -> Option<Vec<Problem>>) {
        let (began, latest) = (Instant::now(), self.lock());
        if latest.next_check.is_some_and(|at| began < at) {
            return;
        }
        let names = Arc::clone(&latest.names);
        drop(latest);
        let found = check(&names);
        let mut latest = self.lock();
        latest.next_check = Some(Instant::now() + began.elapsed() * REST);
        match found {
            Some(problems) => latest.problems = problems,
            None => latest.problems.iter_mut().for_each(|problem| problem.advise(UNCHECKED)),
        }
    }

    pub(crate) fn problems(&self) -> Vec<Problem> {
        self.lock().problems.clone()
    }
}

#[cfg(test)]
mod tests {
    use pontoon_api::problems::{ProblemKind, Severity};
    use pontoon_model::{Action, advice};

    use super::*;

    #[test]
    fn a_problem_that_cannot_be_checked_stays_without_its_actions() {
        let (latest, app) = (LatestGaps::default(), "shop".parse().unwrap());
        let problem = Problem::of_app(Severity::Warning, ProblemKind::NotProtected, &app, "it has no replica");
        latest.renew(|_| Some(vec![problem.next_step(advice!("run {}", Action::Restart { app: app.clone() }))]));
        latest.set_names(Resolved::default());
        latest.renew(|_| None);
        let left = latest.problems().remove(0);
        assert_eq!((left.next_step.as_deref(), left.actions), (Some(UNCHECKED), Vec::new()));
    }
}
