//! Chooses the host of a new servo, or explains why no host fits.

pub mod balance;
pub mod groups;
pub(crate) mod lending;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use pontoon_model::{
    AppName, Architecture, Build, CpuMillis, DeploymentId, Failover, Host, HostName, HostState, MemoryBytes,
    PlacementRules, PoolRow, ProcessName, Release, RuntimeKind, Servo, SiteName, Size,
};

use crate::state::State;

/// A servo or build that needs a host.
#[derive(Debug, Clone, Copy)]
pub struct Want<'a> {
    pub app: &'a AppName,
    pub process: &'a ProcessName,
    /// Servos of the same deployment are spread over sites and hosts.
    pub deployment: DeploymentId,
    pub size: Size,
    /// If given, only hosts of this site fit.
    pub site: Option<&'a SiteName>,
    pub runs_on: RunsOn<'a>,
}

impl<'a> Want<'a> {
    /// `process` is needed as a reference only.
    pub(crate) fn of_build(build: &'a Build, process: &'a ProcessName, memory: MemoryBytes) -> Self {
        let size = Size { memory, cpu: CpuMillis(0) };
        // An uploaded image has an architecture already.
        let rebuilt_for = build.settings.rebuilds.as_ref().map(|wanted| &wanted.architecture);
        let runs_on = rebuilt_for.or(build.settings.architecture.as_ref()).map_or(RunsOn::Any, RunsOn::Only);
        // A build belongs to no deployment.
        Self { app: &build.app, process, deployment: DeploymentId(0), size, site: None, runs_on }
    }
}

/// The architectures that fit.
#[derive(Debug, Clone, Copy)]
pub enum RunsOn<'a> {
    Any,
    Only(&'a Architecture),
    /// Those that this release was built for.
    Release(&'a Release),
    /// Any, if the release were built for it; with its other rules.
    Rebuilt(&'a Release),
    /// As `Release`, if its volumes and its group moved there.
    Moved(&'a Release),
}

impl<'a> RunsOn<'a> {
    fn release(&self) -> Option<&'a Release> {
        match self {
            Self::Release(release) | Self::Rebuilt(release) | Self::Moved(release) => Some(release),
            Self::Any | Self::Only(_) => None,
        }
    }

    /// The release, if its volumes and its group say where it can run.
    fn placed_release(&self) -> Option<&'a Release> {
        self.release().filter(|_| !matches!(self, Self::Moved(_)))
    }

    fn rules(&self) -> Option<&'a PlacementRules> {
        self.release().map(|release| &release.settings.placement)
    }

    fn needs_lease(&self) -> bool {
        self.release().is_some_and(crate::placement::is_automatic)
    }

    fn has_container_options(&self) -> bool {
        self.release().is_some_and(|release| release.settings.container != Default::default())
    }

    /// Whether the servo needs volumes, which are on one host.
    pub(crate) fn has_volumes(&self) -> bool {
        self.placed_release().is_some_and(|release| !release.settings.volumes.is_empty())
    }

    fn wants_label_that_lacks(&self, host: &Host) -> bool {
        let has =
            |(name, value): (&String, &String)| host.facts.labels.get(name.as_str()).is_some_and(|own| own == value);
        self.rules().is_some_and(|rules| !rules.labels.iter().all(has))
    }

    fn includes(&self, host: &Host) -> bool {
        let architecture = host.facts.architecture.as_ref();
        match self {
            Self::Any | Self::Rebuilt(_) => true,
            Self::Only(only) => architecture == Some(only),
            Self::Release(release) | Self::Moved(release) => release.bundle_for(architecture).is_some(),
        }
    }
}

/// Why a host does not fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The leader does not get its heartbeats.
    Down,
    /// It is in another site.
    Elsewhere,
    /// It is being drained.
    Drained,
    /// Its disk is nearly full.
    LowDisk,
    /// Its Docker engine does not answer.
    DockerSilent,
    /// Docker's firewall rules are gone.
    FirewallFlushed,
    /// It could not start a servo of this deployment.
    Failed,
    /// It has another architecture.
    Foreign,
    /// It lacks a label.
    Unlabelled,
    /// The volumes of the app are on another host, or cannot be on this one.
    Volumeless,
    /// The volumes of the app are being moved or replaced.
    Halted,
    /// The app's group is on another host.
    Away,
    /// It has no grant for what the release needs of its host.
    Ungranted,
    /// Its agent cannot copy volumes, carry internal connections or apply `[container]`.
    Unprivileged,
    /// It will be given back, so it keeps no data.
    Rented,
    /// It runs another build.
    Building,
    /// It has too little free memory.
    Full { free: MemoryBytes },
}

/// Why no host fits, for example `0 of 5 hosts fit: 3 lack 512M of memory (the most free is 100M), 2 are down`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NoFit {
    hosts: u32,
    down: u32,
    elsewhere: u32,
    drained: u32,
    low_disk: u32,
    docker_silent: u32,
    firewall_flushed: u32,
    failed: u32,
    foreign: u32,
    unlabelled: u32,
    volumeless: u32,
    halted: u32,
    away: u32,
    ungranted: u32,
    unprivileged: u32,
    rented: u32,
    building: u32,
    full: u32,
    most_free: MemoryBytes,
    memory: MemoryBytes,
    site: Option<Box<SiteName>>,
    /// The release is being built for this architecture.
    awaits: Option<Box<Architecture>>,
    /// It needs volumes or labels, which no new host has.
    is_particular: bool,
}

/// Room that an app waits for, and that another host could offer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shortage {
    pub app: AppName,
    pub memory: MemoryBytes,
    /// If given, only a host in this site helps.
    pub site: Option<SiteName>,
}

impl Shortage {
    /// Whether the pool's machines are where they are needed.
    pub fn concerns(&self, pool: &PoolRow) -> bool {
        self.site.as_ref().is_none_or(|site| *site == pool.settings.template.site)
    }
}

/// Whether all servos of `host` would fit on the others together.
pub fn fits_elsewhere(state: &State, host: &Host) -> bool {
    let others = || state.hosts().filter(|other| other.name != host.name);
    let mut room: BTreeMap<&HostName, MemoryBytes> = others().map(|other| (&other.name, free(state, other))).collect();
    let stays = |servo: &&Arc<Servo>| servo.one_off.is_none() && servo.desired.is_run();
    let mut servos: Vec<&Arc<Servo>> = state.servos_on(&host.name).filter(stays).collect();
    servos.sort_by_key(|servo| std::cmp::Reverse(servo.size.memory));
    servos.into_iter().all(|servo| {
        let (Some(app), Some(release)) = (state.app(&servo.app), state.release(&servo.app, servo.release)) else {
            return false;
        };
        let bound = app.scale_of(&servo.process).count.in_site.contains_key(&servo.site);
        let want = Want {
            app: &servo.app,
            process: &servo.process,
            deployment: servo.deployment,
            size: servo.size,
            site: bound.then_some(&servo.site),
            runs_on: RunsOn::Release(release),
        };
        let fits = |other: &&Arc<Host>| {
            room.get(&other.name).is_some_and(|free| *free >= servo.size.memory)
                && refusal(state, other, &want).is_none()
        };
        let Some(other) = others().find(fits) else { return false };
        room.entry(&other.name).and_modify(|free| *free = *free - servo.size.memory);
        true
    })
}

impl NoFit {
    /// `None` if another host would not help, or is not needed.
    pub(crate) fn shortage(&self, app: &AppName) -> Option<Shortage> {
        let is_other = self.is_particular || self.awaits_build() || self.failed + self.building > 0;
        (!is_other).then(|| Shortage { app: app.clone(), memory: self.memory, site: self.site.as_deref().cloned() })
    }

    /// For a release that is being built for the architecture of the hosts that would fit.
    pub(crate) fn awaiting(architecture: Architecture) -> Self {
        Self { awaits: Some(architecture.into()), ..Self::default() }
    }

    /// Whether a build will end the wait.
    pub(crate) fn awaits_build(&self) -> bool {
        self.awaits.is_some()
    }

    /// Whether a host is only busy with the build of another app.
    pub fn is_for_other_builds(&self) -> bool {
        self.building > 0
    }

    /// Whether a host would fit if it had more free memory.
    pub fn is_for_memory(&self) -> bool {
        self.full > 0
    }
}

impl fmt::Display for NoFit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(architecture) = &self.awaits {
            return write!(f, "it is being built for {architecture}, too");
        }
        if self.halted > 0 {
            return f.write_str("its volumes are being moved or replaced");
        }
        if self.hosts == 0 {
            return f.write_str("no host has joined; start an agent");
        }
        let is = |n: u32| if n == 1 { "is" } else { "are" };
        let lack = |n: u32| if n == 1 { "lacks" } else { "lack" };
        let mut reasons = Vec::new();
        if self.full > 0 {
            let Self { full, memory, most_free, .. } = self;
            reasons.push(format!("{full} {} {memory} of memory (the most free is {most_free})", lack(*full)));
        }
        if self.down > 0 {
            reasons.push(format!("{} {} down", self.down, is(self.down)));
        }
        if let (Some(site), true) = (&self.site, self.elsewhere > 0) {
            reasons.push(format!("{} {} not in site {site}", self.elsewhere, is(self.elsewhere)));
        }
        if self.drained > 0 {
            reasons.push(format!("{} {} drained", self.drained, is(self.drained)));
        }
        if self.low_disk > 0 {
            reasons.push(format!(
                "{} {} almost no disk space left",
                self.low_disk,
                if self.low_disk == 1 { "has" } else { "have" }
            ));
        }
        if self.docker_silent > 0 {
            let what =
                if self.docker_silent == 1 { "has a Docker engine that does" } else { "have Docker engines that do" };
            reasons.push(format!("{} {what} not answer", self.docker_silent));
        }
        if self.firewall_flushed > 0 {
            reasons.push(format!("{} {} Docker's firewall rules", self.firewall_flushed, lack(self.firewall_flushed)));
        }
        if self.foreign > 0 {
            reasons.push(format!(
                "{} {} another architecture",
                self.foreign,
                if self.foreign == 1 { "has" } else { "have" }
            ));
        }
        if self.unlabelled > 0 {
            reasons.push(format!("{} {} a label under [placement]", self.unlabelled, lack(self.unlabelled)));
        }
        if self.volumeless > 0 {
            reasons.push(format!("{} {} its volumes", self.volumeless, lack(self.volumeless)));
        }
        if self.away > 0 {
            reasons.push(format!("{} {} not the host of its group", self.away, is(self.away)));
        }
        if self.ungranted > 0 {
            reasons.push(format!("{} {} the grant that it needs", self.ungranted, lack(self.ungranted)));
        }
        if self.unprivileged > 0 {
            let needed = "Docker or an up-to-date agent that runs as root";
            reasons.push(format!("{} {} {needed}", self.unprivileged, lack(self.unprivileged)));
        }
        if self.rented > 0 {
            reasons.push(format!("{} {} rented", self.rented, is(self.rented)));
        }
        if self.building > 0 {
            reasons.push(format!("{} {} building another app", self.building, is(self.building)));
        }
        if self.failed > 0 {
            reasons.push(format!("{} could not start it", self.failed));
        }
        let hosts = if self.hosts == 1 { "host fits" } else { "hosts fit" };
        write!(f, "0 of {} {hosts}: {}", self.hosts, reasons.join(", "))
    }
}

/// Why `host` does not fit; `None` if it does.
pub fn refusal(state: &State, host: &Host, want: &Want<'_>) -> Option<Refusal> {
    let placed = want.runs_on.placed_release();
    let follows_volumes = want.runs_on.has_volumes() || placed.is_some() && state.group_of(want.app).is_some();
    let owner = || state.data_owner(want.app);
    if follows_volumes && state.volume_task(owner()).is_some_and(|task| task.halted) {
        return Some(Refusal::Halted);
    }
    if want.site.is_some_and(|site| *site != host.site) {
        return Some(Refusal::Elsewhere);
    }
    if host.state != HostState::Up {
        return Some(Refusal::Down);
    }
    // Until its volumes have moved, an app can run nowhere else.
    let has_its_volumes = || follows_volumes && state.volumes_of(owner()).is_some_and(|row| row.host == host.name);
    if host.is_left() && !has_its_volumes() {
        return Some(Refusal::Drained);
    }
    if host.facts.docker_silent {
        return Some(Refusal::DockerSilent);
    }
    if host.facts.firewall_flushed {
        return Some(Refusal::FirewallFlushed);
    }
    if host.is_low_on_disk() {
        return Some(Refusal::LowDisk);
    }
    let of_project = match want.runs_on {
        RunsOn::Moved(release) => (!groups::is_granted(state, release, &host.name)).then_some(Refusal::Ungranted),
        _ => placed.and_then(|release| groups::refusal(state, host, want, release)),
    };
    if of_project.is_some() {
        return of_project;
    }
    if !want.runs_on.includes(host) {
        return Some(Refusal::Foreign);
    }
    if want.runs_on.wants_label_that_lacks(host) {
        return Some(Refusal::Unlabelled);
    }
    // An agent of an earlier version would run it without a lease.
    let is_unfenced = want.runs_on.needs_lease() && host.predates_groups();
    if want.runs_on.has_volumes() && (is_unfenced || !has_place_for_volumes(state, host, owner())) {
        return Some(Refusal::Volumeless);
    }
    // An agent of an earlier version would ignore them.
    let lacks_options = !groups::runs_groups(host);
    if (!host.facts.privileged && uses_links(state, want)) || (lacks_options && want.runs_on.has_container_options()) {
        return Some(Refusal::Unprivileged);
    }
    let free = free(state, host);
    (free < want.size.memory).then_some(Refusal::Full { free })
}

fn uses_links(state: &State, want: &Want<'_>) -> bool {
    let Some(release) = want.runs_on.release() else { return false };
    release.settings.service.is_some()
        || state.links_of(want.app).next().is_some()
        || state.links_to(want.app).next().is_some()
}

/// Rented machines come and go, and plain processes cannot have volumes.
pub(crate) fn has_place_for_volumes(state: &State, host: &Host, app: &AppName) -> bool {
    if let Some(row) = state.volumes_of(app) {
        return row.host == host.name;
    }
    host.runtime != RuntimeKind::Process && host.facts.architecture.is_some() && !is_rented(state, host)
}

pub(crate) fn is_rented(state: &State, host: &Host) -> bool {
    rented(state).any(|name| *name == host.name)
}

fn rented(state: &State) -> impl Iterator<Item = &HostName> {
    state.pools().flat_map(|pool| &pool.machines).map(|machine| &machine.name)
}

/// Why `host` does not fit after a servo with this memory has ended there.
pub(crate) fn refusal_without(state: &State, host: &Host, want: &Want<'_>, ending: MemoryBytes) -> Option<Refusal> {
    // More than the host has may be reserved while another servo is being replaced there, so `free` says too little.
    let fits = state.reserved_memory(&host.name) + want.size.memory <= host.capacity.memory + ending;
    refusal(state, host, want).filter(|refusal| !(fits && matches!(refusal, Refusal::Full { .. })))
}

/// Whether `host` would fit if nothing ran on it.
pub(crate) fn could_fit(host: &Host, want: &Want<'_>) -> bool {
    host.state == HostState::Up
        && !host.is_left()
        && host.capacity.memory >= want.size.memory
        && want.runs_on.includes(host)
}

/// The best host: it is in the site with the fewest servos of this process type and deployment, then has the fewest
/// of them itself, then the most free memory, then the first name. If the app packs its servos, that with the least free memory.
pub fn choose(state: &State, want: &Want<'_>) -> Result<Arc<Host>, NoFit> {
    let best = Ranking::of(state, want)?.take(want);
    best.and_then(|name| state.host(&name)).cloned().ok_or_else(NoFit::default)
}

/// The hosts that fit, for several servos of the same kind: it looks at all hosts and servos only once.
#[derive(Debug)]
pub(crate) struct Ranking {
    /// For each site the number of servos of the kind, and its hosts, the best first.
    sites: BTreeMap<SiteName, (usize, BTreeSet<Rank>)>,
    packs: bool,
}

/// Servos of the kind on a host, its free memory (the most first, or when packing the least), and its name.
type Rank = (usize, i64, HostName);

impl Ranking {
    pub(crate) fn of(state: &State, want: &Want<'_>) -> Result<Self, NoFit> {
        let of_deployment = state.servos_of(want.app).filter(|servo| servo.deployment == want.deployment);
        let failed: BTreeSet<_> =
            of_deployment.filter(|servo| servo.could_not_start()).map(|servo| &servo.host).collect();
        let held = held_for_halted(state);
        let room = |host: &Host| free(state, host) - held.get(&host.name).copied().unwrap_or_default();
        let fitting = fitting(state, want, |host| match room(host) {
            _ if failed.contains(&host.name) => Some(Refusal::Failed),
            free if free < want.size.memory => Some(Refusal::Full { free }),
            _ => None,
        })?;
        // Own machines cost nothing more, so rented ones are used only when these are full.
        let rented: BTreeSet<&HostName> = rented(state).collect();
        let (rented, own): (Vec<_>, Vec<_>) = fitting.into_iter().partition(|host| rented.contains(&host.name));
        let fitting = if own.is_empty() { rented } else { own };
        let packs = want.runs_on.rules().is_some_and(|rules| rules.pack);
        let (spread, mut sites) = (Spread::of(state, want), BTreeMap::new());
        for host in fitting {
            let (in_site, on_host) = if packs { (0, 0) } else { spread.at(host) };
            let site = sites.entry(host.site.clone()).or_insert_with(|| (in_site, BTreeSet::new()));
            site.1.insert((on_host, rank_of(room(host), packs), host.name.clone()));
        }
        Ok(Self { sites, packs })
    }

    /// The best host. From then on it counts as having one more servo.
    pub(crate) fn take(&mut self, want: &Want<'_>) -> Option<HostName> {
        let best = self.sites.values_mut().filter(|(_, hosts)| !hosts.is_empty());
        let (in_site, hosts) = best.min_by(|one, other| (one.0, one.1.first()).cmp(&(other.0, other.1.first())))?;
        let (on_host, free, name) = hosts.pop_first()?;
        let (left, more) = (MemoryBytes(free.unsigned_abs()) - want.size.memory, usize::from(!self.packs));
        *in_site += more;
        if left >= want.size.memory {
            hosts.insert((on_host + more, rank_of(left, self.packs), name.clone()));
        }
        Some(name)
    }
}

/// The memory that apps need again when their volumes have been replaced. They can run on no other host.
fn held_for_halted(state: &State) -> BTreeMap<&HostName, MemoryBytes> {
    let mut held = BTreeMap::new();
    if state.predates_idle_memory() {
        return held;
    }
    let halted = state.copies().filter(|row| row.copies.task.as_ref().is_some_and(|task| task.halted));
    for row in halted.filter_map(|row| state.volumes_of(&row.app)) {
        let sum: &mut MemoryBytes = held.entry(&row.host).or_default();
        *sum = *sum + total_memory(state, &row.app);
    }
    held
}

/// What an app, or all apps of a group, reserve when they run.
pub fn total_memory(state: &State, owner: &AppName) -> MemoryBytes {
    state.apps_of_owner(owner).into_iter().map(|app| memory_of(state, app)).sum()
}

fn memory_of(state: &State, app: &AppName) -> MemoryBytes {
    let Some((app, release)) = state.app(app).zip(state.live_release(app)) else { return MemoryBytes(0) };
    let scales = release.processes.keys().map(|process| app.scale_of(process));
    MemoryBytes(scales.map(|scale| scale.size.memory.0 * u64::from(scale.count.total())).sum())
}

fn rank_of(free: MemoryBytes, packs: bool) -> i64 {
    let free = i64::try_from(free.0).unwrap_or(i64::MAX);
    if packs { free } else { -free }
}

/// The best host for a build: preferably the one that has built the app before, as it has the build cache. A host runs one build at a
/// time.
pub(crate) fn choose_builder(
    state: &State,
    want: &Want<'_>,
    has_own_steps: bool,
    busy: &BTreeSet<HostName>,
    last: Option<&HostName>,
) -> Result<Arc<Host>, NoFit> {
    // An agent of an earlier version does not report what an image declares, and would skip the app's own steps.
    let is_unfit = |host: &Host| {
        (state.project_of(want.app).is_some() && !groups::runs_groups(host))
            || (has_own_steps && host.predates_groups())
    };
    let fitting = fitting(state, want, |host| match is_unfit(host) {
        true => Some(Refusal::Unprivileged),
        false => busy.contains(&host.name).then_some(Refusal::Building),
    })?;
    let best =
        fitting.into_iter().min_by_key(|host| (Some(&host.name) != last, Reverse(free(state, host)), &host.name));
    best.cloned().ok_or_else(NoFit::default)
}

pub(crate) fn free(state: &State, host: &Host) -> MemoryBytes {
    host.capacity.memory - state.reserved_memory(&host.name)
}

/// How many servos of the same process type and deployment each site and host has. Those of a host that is lost or being drained are
/// being replaced, and do not count.
pub(crate) struct Spread<'a> {
    sites: BTreeMap<&'a SiteName, usize>,
    hosts: BTreeMap<&'a HostName, usize>,
}

impl<'a> Spread<'a> {
    pub(crate) fn of(state: &'a State, want: &Want<'_>) -> Self {
        let (mut sites, mut hosts) = (BTreeMap::new(), BTreeMap::new());
        let alike = state.servos_of(want.app).filter(|servo| {
            servo.process == *want.process
                && servo.deployment == want.deployment
                && servo.desired.is_run()
                && !state.is_left(&servo.host)
        });
        for servo in alike {
            *sites.entry(&servo.site).or_default() += 1;
            *hosts.entry(&servo.host).or_default() += 1;
        }
        Self { sites, hosts }
    }

    /// Those that a servo on `host` would share its site with, and its host.
    pub(crate) fn at(&self, host: &Host) -> (usize, usize) {
        let count = |found: Option<&usize>| found.copied().unwrap_or_default();
        (count(self.sites.get(&host.site)), count(self.hosts.get(&host.name)))
    }
}

/// All hosts that fit; at least one. `other` may refuse more of them.
fn fitting<'a>(
    state: &'a State,
    want: &Want<'_>,
    other: impl Fn(&Host) -> Option<Refusal>,
) -> Result<Vec<&'a Arc<Host>>, NoFit> {
    fitting_among(state, state.hosts_that_belong(), want, other)
}

pub(crate) fn fitting_among<'a>(
    state: &State,
    hosts: impl IntoIterator<Item = &'a Arc<Host>>,
    want: &Want<'_>,
    other: impl Fn(&Host) -> Option<Refusal>,
) -> Result<Vec<&'a Arc<Host>>, NoFit> {
    let is_particular = want.runs_on.has_volumes()
        || groups::is_bound(state, want)
        || want.runs_on.rules().is_some_and(|rules| !rules.labels.is_empty());
    let mut no_fit =
        NoFit { memory: want.size.memory, site: want.site.cloned().map(Box::new), is_particular, ..NoFit::default() };
    let mut fitting = Vec::new();
    for host in hosts {
        no_fit.hosts += 1;
        match refusal(state, host, want).or_else(|| other(host)) {
            None => fitting.push(host),
            Some(Refusal::Down) => no_fit.down += 1,
            Some(Refusal::Elsewhere) => no_fit.elsewhere += 1,
            Some(Refusal::Drained) => no_fit.drained += 1,
            Some(Refusal::LowDisk) => no_fit.low_disk += 1,
            Some(Refusal::DockerSilent) => no_fit.docker_silent += 1,
            Some(Refusal::FirewallFlushed) => no_fit.firewall_flushed += 1,
            Some(Refusal::Failed) => no_fit.failed += 1,
            Some(Refusal::Foreign) => no_fit.foreign += 1,
            Some(Refusal::Unlabelled) => no_fit.unlabelled += 1,
            Some(Refusal::Volumeless) => no_fit.volumeless += 1,
            Some(Refusal::Halted) => no_fit.halted += 1,
            Some(Refusal::Away) => no_fit.away += 1,
            Some(Refusal::Ungranted) => no_fit.ungranted += 1,
            Some(Refusal::Unprivileged) => no_fit.unprivileged += 1,
            Some(Refusal::Rented) => no_fit.rented += 1,
            Some(Refusal::Building) => no_fit.building += 1,
            Some(Refusal::Full { free }) => {
                no_fit.full += 1;
                no_fit.most_free = no_fit.most_free.max(free);
            }
        }
    }
    if fitting.is_empty() { Err(no_fit) } else { Ok(fitting) }
}

pub(crate) fn is_automatic(release: &Release) -> bool {
    release.settings.replica == Some(Failover::Auto)
}
