//! Limits of what one app or one project takes of the cluster, so that access to it is not access to everything.

use std::iter::Sum;

use pontoon_model::{App, AppName, MemoryBytes, ProcessName, ProjectName, Quota, Scale};

use crate::outcome::{Outcome, Rejected};
use crate::state::State;

/// What apps want to run, without the servos that a deployment replaces.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    pub apps: u32,
    pub servos: u32,
    pub memory_bytes: u64,
}

impl Sum for Usage {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, one| Self {
            apps: sum.apps + one.apps,
            servos: sum.servos.saturating_add(one.servos),
            memory_bytes: sum.memory_bytes.saturating_add(one.memory_bytes),
        })
    }
}

impl Usage {
    fn of(servos: u32, scale: &Scale) -> Self {
        Self { apps: 0, servos, memory_bytes: u64::from(servos).saturating_mul(scale.size.memory.0) }
    }

    /// What has grown since `before` and is over its limit, as in "3 servos, and may have 2".
    fn excess(self, before: Self, quota: Quota) -> Option<String> {
        let apps = quota.apps.filter(|most| self.apps > before.apps.max(*most));
        let servos = quota.servos.filter(|most| self.servos > before.servos.max(*most));
        let memory = quota.memory.filter(|most| self.memory_bytes > before.memory_bytes.max(most.0));
        apps.map(|most| format!("{} apps and databases, and may have {most}", self.apps))
            .or(servos.map(|most| format!("{} servos, and may have {most}", self.servos)))
            .or(memory.map(|most| format!("{} of memory, and may have {most}", MemoryBytes(self.memory_bytes))))
    }
}

impl State {
    /// Refuses the wanted scale of an app, with `more` servos of the size of `web`, if it is beyond its limits or its project's quota.
    pub(crate) fn check_limits(&self, app: &App, more: u32) -> Result<(), Rejected> {
        let more = Usage::of(more, &app.scale_of(&ProcessName::web()));
        if let Some(project) = &app.project {
            let others = self.apps_in(project).filter(|other| other.name != app.name).map(|other| &**other);
            let after = others.chain([app]).map(|app| self.reserved_by(app)).chain([more]).sum();
            self.check_quota(project, self.usage_of(project), after)?;
        }
        let Some(limits) = self.edge.access_of(&app.name).0.limits else { return Ok(()) };
        let scaled = app.scale.values().map(|scale| Usage::of(scale.count.total(), scale));
        let usage: Usage = scaled.chain([more, self.extra_servos(app)]).sum();
        let excess = usage.excess(Usage::default(), Quota { apps: None, servos: limits.servos, memory: limits.memory });
        excess.map_or(Ok(()), |excess| {
            Err(Rejected::conflict(format!(
                "{} would have {excess}; an admin can change that with `pontoon app limit`",
                app.name
            )))
        })
    }

    /// Side releases and one-offs.
    fn extra_servos(&self, app: &App) -> Usage {
        let web = app.scale_of(&ProcessName::web());
        let beside = self.edge.beside_of(&app.name).iter().map(|beside| beside.wanted(web.count.total())).sum::<u32>();
        let one_offs =
            self.servos_of(&app.name).filter(|servo| servo.one_off.is_some() && servo.desired.is_run()).count();
        Usage::of(beside + one_offs as u32, &web)
    }

    /// With what its builds and its project's deploy are about to start. An empty app counts as one servo, so that its first deploy fits.
    fn reserved_by(&self, app: &App) -> Usage {
        let (name, mut app) = (&app.name, app.clone());
        for build in self.unsettled.builds.iter().filter_map(|id| self.build(*id)).filter(|build| build.app == *name) {
            self.add_initial_scale(&mut app, &build.settings);
        }
        if self.is_asleep(&app) {
            // So that it can always wake.
            app.scale.entry(ProcessName::web()).and_modify(|scale| scale.count.anywhere = 1);
        }
        let change = self.step_of(&app.name).and_then(|(_, step)| step.change.as_ref());
        app.scale.extend(change.map(|change| (change.process.clone(), change.scale.clone())));
        let unscaled = match self.live_release(&app.name) {
            Some(release) => release.processes.keys().cloned().collect(),
            None => Vec::from_iter(app.scale.is_empty().then(ProcessName::web)),
        };
        for process in unscaled {
            app.scale.entry(process).or_insert_with_key(Scale::default_of);
        }
        let copies =
            if self.replication_of(&app.name).is_some() { pontoon_model::ReplicationRow::REPLICAS as u32 } else { 1 };
        let scaled = app.scale.values().map(|scale| Usage::of(scale.count.total() * copies, scale));
        Usage { apps: 1, ..scaled.chain([self.extra_servos(&app)]).sum() }
    }

    /// What counts towards the project's quota.
    pub fn usage_of(&self, project: &ProjectName) -> Usage {
        self.apps_in(project).map(|app| self.reserved_by(app)).sum()
    }

    /// A project that is over a lowered quota can still shrink.
    pub(crate) fn check_quota(&self, name: &ProjectName, before: Usage, after: Usage) -> Result<(), Rejected> {
        self.project(name).and_then(|project| after.excess(before, project.quota)).map_or(Ok(()), |excess| {
            Err(Rejected::conflict(format!(
                "the project {name} would have {excess}; a cluster admin can change that with `pontoon project quota`"
            )))
        })
    }

    /// Keeps a change of an app only if its project stays within the quota.
    pub(crate) fn within_quota_of(&mut self, app: &AppName, change: impl FnOnce(&mut Self) -> Outcome) -> Outcome {
        let Some(project) = self.app(app).and_then(|app| app.project.clone()) else { return change(self) };
        let mut trial = self.clone();
        let reply = change(&mut trial)?;
        self.check_quota(&project, self.usage_of(&project), trial.usage_of(&project))?;
        self.adopt(trial);
        Ok(reply)
    }
}
