//! Compares each new release with the live one, and gives the planner a verdict (decision 0078).

mod symptoms;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pontoon_core::State;
use pontoon_core::apps::plan::comparison;
use pontoon_core::planner::observed::Verdict;
use pontoon_kit::next_tick;
use pontoon_model::{AppName, Deployment, DeploymentId, Live, ProcessName, Servo, side_release};
use pontoon_proto::observed::{Inspection, Symptom};
use pontoon_proto::{Purpose, RequestCounts};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::findings;
use crate::apps::canary::{error_share, more_errors};
use crate::leader::{LeaderMemory, LeaderTask, Term};
use crate::rest::Api;
pub(super) use symptoms::may_stop_release;

/// How long a deployment waits for a look that has shown nothing so far. What that finds later rolls it back.
/// A look usually takes a fraction of a second, but a busy host must not let a bad release through.
const LONGEST_WAIT: Duration = Duration::from_secs(5);
/// A symptom must last this long, since some apps open their port before they can serve.
const CONFIRMED_AFTER: Duration = Duration::from_secs(3);
const BETWEEN_LOOKS: Duration = Duration::from_millis(500);
/// A little more than an agent's visit may take.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// Balancers report every five seconds, each at its own time.
const COUNT_EVERY: Duration = Duration::from_secs(2);
/// Between two looks at a state that keeps changing.
const SHORTEST_POLL: Duration = Duration::from_millis(5);

#[derive(Clone)]
pub(super) struct Comparer {
    api: Api,
    memory: LeaderMemory,
}

impl LeaderTask for Comparer {
    const NAME: &'static str = "comparing new releases with the live ones";

    async fn lead(&mut self, _: &Term) {
        let mut feed = self.api.cluster.feed.clone();
        let mut running = BTreeMap::<DeploymentId, AbortOnDropHandle<Infallible>>::new();
        self.memory.change_verdicts(BTreeMap::clear);
        let inherited = BTreeSet::from_iter(comparison::due(&feed.snapshot()).map(|row| row.id));
        loop {
            let state = feed.snapshot();
            let due = BTreeMap::from_iter(comparison::due(&state).map(|row| (row.id, row)));
            if running.extract_if(.., |id, _| !due.contains_key(id)).count() > 0 {
                self.memory.change_verdicts(|all| all.retain(|id, _| due.contains_key(id)));
            }
            for (id, row) in due {
                let compare =
                    || pontoon_kit::spawn(self.clone().compare(Deployment::clone(row), inherited.contains(&id)));
                running.entry(id).or_insert_with(|| AbortOnDropHandle::new(compare()));
            }
            while feed.changed().await.plan_version() == state.plan_version() {
                sleep(SHORTEST_POLL).await;
            }
        }
    }
}

impl Comparer {
    pub(super) fn new(api: Api, memory: LeaderMemory) -> Self {
        memory.change_verdicts(|_| ());
        Self { api, memory }
    }

    /// Runs until the deployment needs no verdict any more. It `is_inherited` from an earlier leader.
    async fn compare(self, deployment: Deployment, is_inherited: bool) -> Infallible {
        let (id, has_doubts) = (deployment.id, AtomicBool::new(false));
        let pass = |verdict| {
            self.memory.change_verdicts(|all| {
                if all.get(&id).is_none_or(|known| *known == Verdict::Unchecked) {
                    all.insert(id, verdict);
                }
            });
        };
        let impatience = async {
            self.until_up(&deployment).await;
            sleep(LONGEST_WAIT).await;
            if !has_doubts.load(Ordering::Relaxed) {
                pass(Verdict::Unchecked);
            }
        };
        let looking = async {
            match self.compare_servos(&deployment, is_inherited, &has_doubts).await {
                worse @ Verdict::Worse { .. } => self.object(&deployment, worse),
                other => pass(other),
            }
        };
        let counting = async { self.object(&deployment, self.compare_errors(&deployment).await) };
        tokio::join!(impatience, looking, counting);
        std::future::pending().await
    }

    fn object(&self, deployment: &Deployment, mut verdict: Verdict) {
        if let Verdict::Worse { evidence, last_lines, .. } = &mut verdict {
            let (sealing, state) = (&self.api.cluster.sealing, self.api.cluster.feed.snapshot());
            sealing.hide_in(std::slice::from_mut(evidence), &state, &deployment.app);
            sealing.hide_in(last_lines, &state, &deployment.app);
        }
        self.memory.change_verdicts(|all| drop(all.insert(deployment.id, verdict)));
    }

    async fn compare_servos(&self, deployment: &Deployment, is_inherited: bool, has_doubts: &AtomicBool) -> Verdict {
        // A new leader finds no servo of the former release to compare it with.
        if deployment.phase.switched().is_some() {
            return Verdict::Passed;
        }
        let feed = &self.api.cluster.feed;
        let live = feed.look(|state| state.app(&deployment.app)?.live);
        // At once, since a deployment in place stops it.
        let before = async { self.inspect(&feed.look(|state| up(state, &deployment.app, live?.deployment))?).await };
        let first = async {
            loop {
                match self.inspect(&self.until_up(deployment).await).await {
                    // Its host may not have connected to this leader yet.
                    None if is_inherited => sleep(BETWEEN_LOOKS).await,
                    seen => return seen,
                }
            }
        };
        let ((before, mut seen), mut confirmed_at) = (tokio::join!(before, first), None);
        // What the earlier leader has seen is lost, and the live servo may have been stopped since.
        let is_assumed = is_inherited && live.is_some() && before.is_none();
        let before = before.or_else(|| is_assumed.then(|| Inspection { has_answered: true, ..Inspection::default() }));
        let mut was_worse = false;
        loop {
            let state = feed.snapshot();
            let Some((new, app)) = seen.zip(state.app(&deployment.app)) else { return Verdict::Unchecked };
            let mut severe = symptoms::new_and_severe(before.as_ref(), &new);
            if has_new_health_path(&state, deployment, live) {
                severe.retain(|symptom| !matches!(symptom, Symptom::PageFails { status: 400..500, .. }));
            }
            // The live servo sleeps, or was stopped before it could answer.
            let has_no_baseline = !before.as_ref().is_some_and(|live| live.has_answered);
            if has_no_baseline && !severe.is_empty() && has_same_files(&state, deployment, live) {
                return Verdict::Unchecked;
            }
            let found = findings::describe(&state, app, &severe);
            // The cause comes last.
            let cause = found.last();
            // One look may miss a line of output, so it takes two to clear a release.
            if !std::mem::replace(&mut was_worse, cause.is_some()) && cause.is_none() {
                return Verdict::Passed;
            }
            has_doubts.store(true, Ordering::Relaxed);
            let is_confirmed = Instant::now() >= *confirmed_at.get_or_insert_with(|| Instant::now() + CONFIRMED_AFTER);
            if let Some(cause) = cause.filter(|_| is_confirmed) {
                let all = BTreeSet::from_iter(found.iter().map(|one| one.evidence.as_str()));
                let than = match live.map(|live| live.release) {
                    None => "is not safe".into(),
                    Some(live) if is_assumed => {
                        format!("may be worse than {live}, which could not be compared after a change of leader")
                    }
                    Some(live) => format!("is worse than {live}"),
                };
                let evidence =
                    format!("{} {than}: {}. {}", deployment.release, Vec::from_iter(all).join("; "), cause.fix);
                return Verdict::Worse { evidence, last_lines: new.last_lines, finding: Some(cause.id.clone()) };
            }
            sleep(BETWEEN_LOOKS).await;
            seen = self.inspect(&self.until_up(deployment).await).await;
        }
    }

    /// Returns once the release is live and has clearly more server errors than the app had before.
    async fn compare_errors(&self, deployment: &Deployment) -> Verdict {
        let (feed, app) = (&self.api.cluster.feed, &deployment.app);
        loop {
            next_tick(COUNT_EVERY).await;
            let before = feed.look(|state| state.deployment(deployment.id)?.phase.before());
            // One service must not go back without the others of its compose file.
            let Some(before) = before.filter(|_| feed.look(|state| state.project_of(app).is_none())) else { continue };
            let Ok(label) = side_release::label(app, deployment.release).parse() else { continue };
            // In this order, a report that arrives in between counts for the former release.
            let own = self.windows(&label).await;
            let all = self.windows(app).await;
            let former = all.iter().zip(&own).map(|(all, own)| all.since(own));
            let worst = former.max_by(|a, b| error_share(a).total_cmp(&error_share(b))).unwrap_or_default();
            let Some(why) = more_errors(&worst, &own[1]) else { continue };
            let last_lines = self.inspect(&self.until_up(deployment).await).await.unwrap_or_default().last_lines;
            let evidence = format!("{} is worse than {before}: {why}", deployment.release);
            return Verdict::Worse { evidence, last_lines, finding: None };
        }
    }

    /// The responses of the last minute, and of the last five.
    async fn windows(&self, name: &AppName) -> [RequestCounts; 2] {
        let (rows, _) = self.api.requests.of_all(&self.api.consensus, Some(name)).await;
        [1, 2].map(|window| {
            let mut sum = RequestCounts::default();
            rows.iter().for_each(|row| sum.add(&row.windows[window]));
            RequestCounts { requests: sum.statuses.iter().sum(), ..sum }
        })
    }

    async fn until_up(&self, deployment: &Deployment) -> Servo {
        let (mut feed, mut state) = (self.api.cluster.feed.clone(), self.api.cluster.feed.snapshot());
        loop {
            if let Some(servo) = up(&state, &deployment.app, deployment.id) {
                return servo;
            }
            state = timeout(BETWEEN_LOOKS, feed.changed()).await.unwrap_or_else(|_| self.api.cluster.feed.snapshot());
        }
    }

    /// `None` if its host does not answer. That must not stop a release.
    async fn inspect(&self, servo: &Servo) -> Option<Inspection> {
        let level = self.api.cluster.feed.look(|state| Some(state.host(&servo.host)?.facts.level))?;
        if level < pontoon_core::level::SAFE_DEFAULTS {
            return None;
        }
        let asking = async {
            let mut tunnel = self.api.tunnels.open_for(&servo.host, Purpose::Inspect(servo.id)).await?;
            std::io::Result::Ok(serde_json::from_slice(&tunnel.receiver.data().await?.unwrap_or_default())?)
        };
        let answer = timeout(INSPECTION_TIMEOUT, asking).await.unwrap_or_else(|late| Err(late.into()));
        answer.inspect_err(|error| tracing::info!(%error, servo = %servo.id, "cannot inspect a servo")).ok()
    }
}

/// That is how an app says that it has no first page any more.
fn has_new_health_path(state: &State, deployment: &Deployment, live: Option<Live>) -> bool {
    let path = |number| state.release(&deployment.app, number)?.health.path.as_ref();
    path(deployment.release).is_some_and(|new| live.and_then(|live| path(live.release)) != Some(new))
}

fn has_same_files(state: &State, deployment: &Deployment, live: Option<Live>) -> bool {
    let bundle = |number| Some(state.release(&deployment.app, number)?.bundle);
    live.is_some_and(|live| bundle(live.release) == bundle(deployment.release))
}

/// A servo of the deployment that takes requests.
fn up(state: &State, app: &AppName, deployment: DeploymentId) -> Option<Servo> {
    let mut own = state.servos_of(app).filter(|servo| servo.deployment == deployment && servo.one_off.is_none());
    own.find(|servo| servo.process == ProcessName::web() && servo.status.is_up()).map(|servo| Servo::clone(servo))
}
