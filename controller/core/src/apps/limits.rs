//! Limits of what one app or one project takes of the cluster, so that access to it is not access to everything.

use std::iter::Sum;

use pontoon_model::{
    App, AppLimits, AppName, Count, MemoryBytes, ProcessName, ProjectName, Quota, Scale, SideRelease, SideReleaseOrigin,
};

use crate::outcome::Rejected;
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
        let scaled = app.scale.values().map(|scale| Usage::of(scale.count.total(), scale));
        self.check_app_limits(&app.name, Usage::default(), scaled.chain([more, self.extra_servos(app)]).sum())
    }

    fn check_app_limits(&self, app: &AppName, before: Usage, after: Usage) -> Result<(), Rejected> {
        let Some(AppLimits { servos, memory }) = self.edge.access_of(app).0.limits else { return Ok(()) };
        after.excess(before, Quota { servos, memory, ..Quota::default() }).map_or(Ok(()), |excess| {
            Err(Rejected::conflict(format!(
                "{app} would have {excess}; an admin can change that with `pontoon app limit`"
            )))
        })
    }

    /// The lower one of the app's own limit and its project's.
    pub fn memory_quota_of(&self, app: &AppName) -> Option<MemoryBytes> {
        let of_project = self.app(app).and_then(|row| self.project(row.project.as_ref()?)?.quota.memory);
        of_project.into_iter().chain(self.edge.access_of(app).0.limits.and_then(|limits| limits.memory)).min()
    }

    /// A release command runs with the size of a process type that may have no servos, and then counts as nothing.
    pub(crate) fn check_size(&self, app: &AppName, memory: MemoryBytes) -> Result<(), Rejected> {
        match self.memory_quota_of(app).filter(|most| memory > *most && !self.predates_walls()) {
            None => Ok(()),
            Some(most) => Err(Rejected::conflict(format!(
                "a servo of {app} would have {memory} of memory, and may have {most} by its quota; ask a cluster admin"
            ))),
        }
    }

    /// Side releases and one-offs.
    fn extra_servos(&self, app: &App) -> Usage {
        let (web, beside) = (app.scale_of(&ProcessName::web()), self.edge.beside_of(&app.name));
        let of_web = Usage::of(beside.iter().map(|beside| beside.wanted(web.count.total())).sum(), &web);
        let one_offs = self.servos_of(&app.name).filter(|servo| servo.one_off.is_some() && servo.desired.is_run());
        if self.predates_walls() {
            return [of_web, Usage::of(one_offs.count() as u32, &web)].into_iter().sum();
        }
        let one_offs = one_offs.map(|servo| Usage { apps: 0, servos: 1, memory_bytes: servo.size.memory.0 });
        let plan = |beside: &SideRelease| match beside.what {
            SideReleaseOrigin::Build(id) => self.build(id)?.settings.preview.as_ref(),
            SideReleaseOrigin::Release { .. } => self.release(&app.name, beside.release()?)?.settings.preview.as_ref(),
        };
        let processes = beside.iter().filter_map(plan).flat_map(|plan| &plan.processes);
        let processes = processes.map(|(process, count)| Usage::of(*count, &app.scale_of(process)));
        one_offs.chain(processes).chain([of_web]).sum()
    }

    /// Adds to the scale what the app has if its builds and its deployment go live, or if that fails.
    fn add_what_may_come(&self, app: &mut App) {
        let builds =
            self.unsettled.builds.iter().filter_map(|id| self.build(*id)).filter(|build| build.app == app.name);
        let next = app.deployment.and_then(|id| self.release(&app.name, self.deployment(id)?.release));
        let processes = builds.map(|build| &build.processes).chain(next.map(|release| &release.processes));
        for process in Vec::from_iter(processes.flat_map(|all| all.keys())) {
            app.scale.entry(process.clone()).or_insert_with_key(Scale::default_of);
        }
        let deployments = [app.deployment, app.live.map(|live| live.deployment)];
        for undo in deployments.into_iter().flatten().filter_map(|id| self.undo.get(&id)).map(|row| &row.undo) {
            for (process, scale) in &mut app.scale {
                let Scale { count, size } = Scale::default_of(process);
                let earlier = undo.sizes.get(process).map(|earlier| earlier.unwrap_or(size).memory);
                scale.size.memory = scale.size.memory.max(earlier.unwrap_or_default());
                let earlier = undo.counts.get(process).map(|earlier| earlier.as_ref().unwrap_or(&count).total());
                scale.count = Count::anywhere(scale.count.total().max(earlier.unwrap_or_default()));
            }
        }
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
        if !self.predates_walls() {
            self.add_what_may_come(&mut app);
        }
        let copies = self.replication_of(&app.name).map_or(1, |row| row.layout.members() as u32);
        let scaled = app.scale.values().map(|scale| Usage::of(scale.count.total().saturating_mul(copies), scale));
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

    /// Refuses what would store more for an app or a group whose project is over its disk quota.
    pub(crate) fn check_disk_quota(&self, name: &AppName) -> Result<(), Rejected> {
        let project = self.owning_project(name).and_then(|project| self.project(&project));
        let Some((project, (used, most))) = project.zip(project.and_then(|row| row.disk_excess())) else {
            return Ok(());
        };
        let excess = format!("the project {} uses {used} of disk space, and may use {most}", project.name);
        Err(Rejected::conflict(project.how_to_get_room().within(|step| format!("{excess}; {step}"))))
    }

    /// Refuses a later state in which the app has grown beyond its own limits.
    pub(crate) fn check_growth_of(&self, name: &AppName, later: &Self) -> Result<(), Rejected> {
        let Some((before, after)) = self.app(name).zip(later.app(name)) else { return Ok(()) };
        if self.edge.access_of(name).0.limits.is_none() {
            return Ok(());
        }
        self.check_app_limits(name, self.reserved_by(before), later.reserved_by(after))
    }
}
