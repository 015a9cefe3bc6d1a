//! What the steps of the planner work with: its decisions, what the leader has observed, and the plan in progress.

pub mod observed;
pub mod op;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use observed::Observed;
use op::Op;
use pontoon_model::{AppName, BuildId, DeploymentId, Host, PoolRow, ProcessName, ServoId, SiteName, Size, Timestamp};

use crate::placement::{NoFit, Ranking, Shortage, Want};
use crate::state::State;

/// What a pass needs besides the state and the observations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlanInput {
    pub now: Timestamp,
    /// When this leader was elected: machines that have not reported since then are not missing yet.
    pub leader_since: Timestamp,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// To be applied in this order.
    pub ops: Vec<Op>,
    /// Why an app is not as wanted yet, in sentences for its user.
    pub waiting: BTreeMap<AppName, Vec<String>>,
    /// What pools may rent machines for.
    pub shortages: BTreeSet<Shortage>,
    /// When to plan again even if nothing changes.
    pub wake_at: Option<Timestamp>,
}

/// A plan in progress: the ops so far, and the state with these applied.
pub(crate) struct Draft<'a> {
    pub state: State,
    pub observed: &'a Observed,
    pub input: PlanInput,
    pub plan: Plan,
    /// A servo or build found no host for lack of memory, so draining servos stop sooner.
    pub memory_is_short: bool,
    /// The hosts for more servos like the last one, as long as only those are placed: this many ops then exist.
    ranking: Option<(Kind, usize, Ranking)>,
    /// Check every row, not only those that the index calls unsettled.
    pub everything: bool,
}

impl<'a> Draft<'a> {
    /// The draft is one index ahead of `state`. Rows that it writes get a version that no op can name, so a second op on the same row in
    /// one pass is dropped here, as it would be by `apply`.
    pub fn new(state: &State, observed: &'a Observed, input: PlanInput, everything: bool) -> Self {
        let mut state = state.clone();
        state.header.index += 1;
        state.header.time = state.header.time.max(input.now);
        Self { state, observed, input, plan: Plan::default(), memory_is_short: false, ranking: None, everything }
    }

    /// The apps to check, by name.
    pub fn apps(&self) -> Vec<AppName> {
        if self.everything {
            self.state.apps.keys().cloned().collect()
        } else {
            self.state.unsettled.apps.iter().cloned().collect()
        }
    }

    /// The builds to check, by id.
    pub fn builds(&self) -> Vec<BuildId> {
        if self.everything {
            self.state.builds.keys().copied().collect()
        } else {
            self.state.unsettled.builds.iter().copied().collect()
        }
    }

    /// The servos to check, by id. A servo that is no longer needed makes its app unsettled, so this includes it.
    pub fn servos(&self) -> BTreeSet<ServoId> {
        if self.everything {
            return self.state.servos.keys().copied().collect();
        }
        let of_apps = self.state.unsettled.apps.iter().flat_map(|app| self.state.servos_of(app)).map(|servo| servo.id);
        self.state.unsettled.leaving.iter().copied().chain(of_apps).collect()
    }

    /// Adds an op and applies it to the draft, where later steps see it. Returns false if it does not fit.
    pub fn decide(&mut self, op: Op) -> bool {
        let fits = self.state.apply_op(&op);
        if fits {
            self.plan.ops.push(op);
        }
        fits
    }

    pub fn choose_host(&mut self, want: &Want<'_>) -> Result<Arc<Host>, NoFit> {
        let (kind, ops) = (Kind::of(want), self.plan.ops.len());
        let known = self.ranking.take().filter(|(known, at, _)| *known == kind && *at == ops);
        if let Some((_, _, mut ranking)) = known
            && let Some(host) = ranking.take(want).and_then(|name| self.state.host(&name)).cloned()
        {
            self.ranking = Some((kind, ops + 1, ranking));
            return Ok(host);
        }
        let ranked = Ranking::of(&self.state, want);
        self.memory_is_short |= ranked.as_ref().is_err_and(NoFit::is_for_memory);
        let mut ranking = ranked?;
        let host = ranking.take(want).and_then(|name| self.state.host(&name)).cloned().ok_or_else(NoFit::default)?;
        // The first servo decides where the volumes are, and so all others. In a group, only the first must be on its host.
        let is_alike = !want.runs_on.has_volumes() && !crate::placement::groups::is_bound(&self.state, want);
        self.ranking = is_alike.then_some((kind, ops + 1, ranking));
        Ok(host)
    }

    /// Requests another pass at `at`.
    pub fn wake(&mut self, at: Timestamp) {
        let at = at.max(Timestamp(self.input.now.0 + 1));
        self.plan.wake_at = Some(self.plan.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// Tells pools that an app lacks room. Returns how long it is worth waiting for a machine, which is zero if none will come.
    pub fn ask_pools(&mut self, app: &AppName, no_fit: &NoFit) -> Duration {
        self.plan.shortages.extend(no_fit.shortage(app));
        let Some(pool) = self.pool_for(app, no_fit) else { return Duration::ZERO };
        self.explain_wait(app, format!("pool {0} is provisioning a machine; see `pontoon pool logs {0}`", pool.name));
        PoolRow::JOINS_WITHIN
    }

    /// The pool that would rent a machine for what does not fit.
    pub fn pool_for(&self, app: &AppName, no_fit: &NoFit) -> Option<Arc<PoolRow>> {
        let shortage = no_fit.shortage(app)?;
        self.state.pools().find(|pool| shortage.concerns(pool) && pool.may_grow()).cloned()
    }

    /// Tells the user of an app what it is waiting for.
    pub fn explain_wait(&mut self, app: &AppName, sentence: String) {
        let sentences = self.plan.waiting.entry(app.clone()).or_default();
        if !sentences.contains(&sentence) {
            sentences.push(sentence);
        }
    }
}

/// Servos for which the same hosts are best.
#[derive(Debug, PartialEq, Eq)]
struct Kind {
    deployment: DeploymentId,
    process: ProcessName,
    size: Size,
    site: Option<SiteName>,
}

impl Kind {
    /// The deployment also says what runs, and so on which hosts it can.
    fn of(want: &Want<'_>) -> Self {
        Self { deployment: want.deployment, process: want.process.clone(), size: want.size, site: want.site.cloned() }
    }
}
