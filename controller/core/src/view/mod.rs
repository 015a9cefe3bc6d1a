//! Views of the state: the assignment of each host, and the tables of the balancers.

pub mod internal_names;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{
    App, AppName, Assignment, Build, BuildSpec, CollectMap, Commit, CpuMillis, DatabaseVariables, Digest, EdgeEntry,
    EdgeKey, EdgeTable, Forwarding, HealthCheck, Host, HostName, HostState, Location, MemoryBytes, Overrides, Phase,
    PortRow, ProcessName, Release, ReleaseSettings, ReplicationRow, Route, RouteServo, RouteTable, Runtime, Secret,
    SecretPlace, ServiceSettings, Servo, ServoId, ServoSpec, SideRelease, Size, VolumeMount, VolumesRow,
};

use crate::data::{replication, volume_replica};
use crate::level;
use crate::placement::groups;
use crate::state::State;
use crate::state::host_names::{default_host, default_host_of, host_of_beside};

/// Limits what each host builds and stores in advance: an image has 100 to 400 MB.
const MOST_COMMON_RUNTIMES: usize = 5;
/// Time between SIGTERM and SIGKILL, as in Heroku and Kubernetes.
pub const STOP_GRACE: Duration = Duration::from_secs(30);
/// How long a servo without a health check must run before it is ready. A missing program, a failed import or a bad setting makes
/// it exit sooner.
const MIN_UPTIME: Duration = Duration::from_secs(3);
/// A build that takes longer hangs: the slowest real ones compile native modules on a Raspberry Pi.
pub const BUILD_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// What a build may use at most. Its agent lowers this to what the host can spare.
fn build_limit(host: &Host, build: &Build) -> Size {
    // Most builds need up to a gigabyte, those of large projects more.
    let usual = MemoryBytes::mib(1024).max(MemoryBytes(host.capacity.memory.0 / 2)).min(MemoryBytes::mib(4096));
    let memory = usual.min(host.capacity.memory).max(build.usual_memory());
    Size { memory, cpu: CpuMillis(2000) }
}

/// The runtimes that any host may need at short notice, the most used first. Apps with volumes do not move when a host is lost, and
/// those that are an image need no other.
pub fn common_runtimes(state: &State) -> Vec<Runtime> {
    let live = state.apps().filter_map(|app| state.live_release(&app.name));
    let movable = live.filter(|release| release.settings.volumes.is_empty());
    let mut apps: BTreeMap<Runtime, usize> = BTreeMap::new();
    for runtime in movable.map(|release| release.settings.runtime_of(release.language)) {
        *apps.entry(runtime).or_default() += 1;
    }
    let mut ranked: Vec<_> = apps.into_iter().filter(|(runtime, _)| !runtime.is_image()).collect();
    ranked.sort_by_key(|(_, apps)| std::cmp::Reverse(*apps));
    ranked.into_iter().take(MOST_COMMON_RUNTIMES).map(|(runtime, _)| runtime).collect()
}

/// Everything a host should run; nothing for an unknown host. `open` decrypts values of environments. If it fails there is no
/// assignment, because servos would run with a wrong environment.
pub fn assignment<E>(
    state: &State,
    name: &HostName,
    mut open: impl FnMut(&SecretPlace, &Secret) -> Result<String, E>,
) -> Result<Assignment, E> {
    let host = state.host(name);
    let mut servos = Vec::new();
    for (host, servo) in host.into_iter().flat_map(|host| state.servos_on(name).map(move |servo| (host, servo))) {
        servos.extend(servo_spec(state, host, servo, &mut open)?);
    }
    let mut builds = Vec::new();
    for (host, build) in host.into_iter().flat_map(|host| state.builds_on(name).map(move |build| (host, build))) {
        builds.push(build_spec(state, host, build, &mut open)?);
    }
    let generation = host.map_or(0, |host| host.generation);
    let orders = |row: &VolumesRow| Some((row.app.clone(), volume_replica::stream::orders(state, &row.app)?));
    let mirrors = state.volumes().filter(|row| row.host == *name).filter_map(|row| orders(row)).collect_map();
    Ok(Assignment { host: name.clone(), generation, servos, builds, level: state.feature_level(), mirrors })
}

/// Whether host `name` needs a blob: the bundle of one of its servos, a part of that, or what one of its builds reads.
pub fn needs_blob(state: &State, name: &HostName, digest: &Digest) -> bool {
    let architecture = state.host(name).and_then(|host| host.facts.architecture.as_ref());
    let releases = state.servos_on(name).filter_map(|servo| state.release(&servo.app, servo.release));
    let bundles = releases.flat_map(|release| release.blobs_for(architecture));
    let of_builds = state.builds_on(name).flat_map(|build| [Some(build.source), previous_bundle(state, build)]);
    bundles.chain(of_builds.flatten()).any(|blob| blob.digest == *digest)
}

fn opened<E>(
    app: &AppName,
    env: &BTreeMap<String, Secret>,
    mut open: impl FnMut(&SecretPlace, &Secret) -> Result<String, E>,
) -> Result<BTreeMap<String, String>, E> {
    let place = |name: &String| SecretPlace::Env { app: app.clone(), name: name.clone() };
    env.iter().map(|(name, value)| Ok((name.clone(), open(&place(name), value)?))).try_collect_map()
}

/// The variables that come with the source. Those of the app take precedence.
fn variables_of(settings: &ReleaseSettings) -> BTreeMap<String, String> {
    let commit =
        settings.commit.iter().flat_map(|commit| Commit::VARIABLES.map(|name| (name.to_owned(), commit.id.clone())));
    commit.chain(settings.env.clone()).collect_map()
}

fn servo_spec<E>(
    state: &State,
    host: &Host,
    servo: &Servo,
    mut open: impl FnMut(&SecretPlace, &Secret) -> Result<String, E>,
) -> Result<Option<ServoSpec>, E> {
    let Some(release) = state.release(&servo.app, servo.release) else { return Ok(None) };
    let command = match &servo.one_off {
        Some(command) => command.to_string(),
        None => match release.processes.get(&servo.process) {
            Some(process) => process.command.clone(),
            None => return Ok(None),
        },
    };
    let mut env = variables_of(&release.settings);
    env.extend(opened(&servo.app, &release.env, &mut open)?);
    let files = move_to_files(&mut env, &release.settings.files);
    env.retain(|name, _| !release.settings.build_secrets.values().any(|secret| secret == name));
    let mut overrides = Overrides::default();
    if state.project_of(&servo.app).is_some() {
        env.remove(Overrides::VARIABLE);
        if let Some(sealed) = release.overrides() {
            overrides = Overrides::from_value(&open(&Overrides::place(&servo.app), sealed)?);
        }
    }
    env.extend(overrides.env);
    DatabaseVariables::add(&release.settings.database_variables, &mut env);
    for (key, value) in [
        ("PONTOON_APP", servo.app.to_string()),
        ("PONTOON_RELEASE", servo.release.to_string()),
        ("PONTOON_PROCESS", servo.process.to_string()),
        ("PONTOON_SERVO", servo.id.to_string()),
        ("PONTOON_HOST", host.name.to_string()),
        ("PONTOON_SITE", host.site.to_string()),
    ] {
        env.insert(key.to_owned(), value);
    }
    let domain = (!release.settings.tcp_check).then(|| own_host(state, &servo.app));
    env.extend(domain.clone().map(|domain| (ServoSpec::DOMAIN.to_owned(), domain)));
    let is_main = servo.one_off.is_none() && release.main_process() == Some(&servo.process);
    let is_unchecked = servo.one_off.is_none() && !release.has_health_check(&servo.process);
    let tcp = servo.process.is_tcp();
    // A process that does not speak HTTP cannot answer a GET.
    let path = release.health.path.clone().filter(|_| !tcp);
    let health = HealthCheck { path, ..release.health.clone() };
    let project = state.app(&servo.app).and_then(|app| state.project(app.project.as_ref()?));
    let listens = servo.one_off.is_none() && (tcp || servo.process == ProcessName::web());
    let image_check = release.settings.image_check.clone();
    let mut spec = ServoSpec {
        id: servo.id,
        app: servo.app.clone(),
        process: servo.process.clone(),
        release: servo.release,
        deployment: servo.deployment,
        language: release.language,
        bundle: release.bundle_for(host.facts.architecture.as_ref()).unwrap_or(release.bundle),
        command,
        env,
        size: servo.size,
        health,
        listens,
        one_off: servo.one_off.is_some(),
        desired: servo.desired,
        grace: release.settings.container.stop_grace_secs.map_or(STOP_GRACE, |secs| Duration::from_secs(secs.into())),
        runtime: release.settings.runtime.clone(),
        check_host: domain.filter(|_| servo.process == ProcessName::web()),
        health_command: overrides
            .health_command
            .or_else(|| release.settings.health_command.clone())
            .or_else(|| image_check.clone().filter(|_| !listens))
            .filter(|_| is_main),
        image_check: image_check.filter(|_| is_main && listens),
        min_uptime: is_unchecked.then_some(MIN_UPTIME),
        stop_signal: release.settings.stop_signals.get(servo.process.as_str()).cloned(),
        replaces: replaced_by(state, servo),
        max_tasks: release.settings.max_tasks,
        max_disk: release.settings.max_disk.into_iter().chain(project.and_then(|row| row.quota.disk)).min(),
        files,
        volumes: BTreeMap::new(),
        names: Vec::new(),
        container_suffix: Some(format!("{}.{}", servo.app, servo.process)),
        member: replication::orders(state, servo, open)?,
        leased: volume_replica::is_leased(state, servo),
        container: release.settings.container.clone(),
        group: groups::spec(state, servo),
        entrypoint: overrides.entrypoint,
        arguments: overrides.command,
        wall: state.wall_of(&servo.app),
        base_image_of: state.deployment(servo.deployment).map(|row| row.base_image_of()),
        image_tag: release.settings.image_tag.as_ref().map(|tag| tag.name.clone()),
        keeps_files_for: state.keeps_files_for(servo).or_else(|| state.sets_aside_for(servo)),
        files_are_adopted: state.feature_level() >= level::ADOPTION,
        disposable: Vec::new(),
    };
    if let Some(app) = state.app(&servo.app).filter(|_| spec.files_are_adopted) {
        spec.disposable.extend(crate::data::adoption::disposable(app).map(str::to_owned));
    }
    if let Some(orders) = spec.member.as_ref().filter(|orders| !orders.standalone) {
        spec.env.insert(ReplicationRow::MEMBER_VARIABLE.to_owned(), orders.member.to_string());
    }
    spec.container.has_no_memory_limit &= state.memory_quota_of(&servo.app).is_none();
    add_volumes(state, release, servo, &mut spec);
    crate::data::postgres_versions::fit_to_files(state, release, servo, &mut spec);
    crate::operations::import::mount_new_volume(state, servo, &mut spec);
    if host.facts.privileged {
        internal_names::add_names(state, release, &mut spec);
    }
    Ok(Some(spec))
}

/// Takes variables out of an environment, and returns their values by path; `files` has the variable for each path.
fn move_to_files(env: &mut BTreeMap<String, String>, files: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let contents = files.iter().filter_map(|(path, name)| Some((path.clone(), env.get(name)?.clone()))).collect_map();
    env.retain(|name, _| !files.values().any(|moved| moved == name));
    contents
}

/// The servo in whose place `servo` starts, as long as that exists.
fn replaced_by(state: &State, servo: &Servo) -> Option<ServoId> {
    match state.deployment(servo.deployment)?.phase {
        Phase::InPlace { old, new } if new == servo.id && state.servo(old).is_some() => Some(old),
        _ => None,
    }
}

/// A servo gets the volumes of its app, or new folders and the dump if it loads one.
fn add_volumes(state: &State, release: &Release, servo: &Servo, spec: &mut ServoSpec) {
    const DUMP_INSIDE: &str = "/.pontoon/dump";
    let volumes = state.volumes_of(state.data_owner(&servo.app));
    let folder = |name: &str| match State::is_loader(servo) {
        true => {
            let task = state.volume_task(&servo.app).filter(|task| task.loader == Some(servo.id))?;
            Some(VolumesRow::folder_of(&servo.app, name, task.attempt))
        }
        false => {
            let folder = volumes?.folder(name)?;
            let member = state.replicated(&servo.app).and_then(|row| row.member_with(servo.id));
            Some(member.map_or(folder, |(_, member)| VolumesRow::folder_of(&servo.app, name, member.generation)))
        }
    };
    let has_files = |folder: &String| {
        volumes.is_some_and(|row| {
            row.volumes.iter().any(|(name, volume)| volume.has_files && row.folder(name).as_ref() == Some(folder))
        })
    };
    let mount = |name: &str| folder(name).map(|folder| VolumeMount { must_exist: has_files(&folder), folder });
    let first = release.settings.volumes.iter().map(|(name, volume)| (&volume.path, name));
    let further = release.settings.container.volume_mounts.iter().map(|(path, used)| (path, &used.volume));
    spec.volumes = first.chain(further).filter_map(|(path, name)| Some((path.clone(), mount(name)?))).collect_map();
    if let Some(dump) = mount(Location::DUMP) {
        spec.volumes.insert(DUMP_INSIDE.to_owned(), dump);
        spec.env.insert(ServiceSettings::DUMP.to_owned(), format!("{DUMP_INSIDE}/{}", Location::FILE));
    }
}

fn build_spec<E>(
    state: &State,
    host: &Host,
    build: &Build,
    open: impl FnMut(&SecretPlace, &Secret) -> Result<String, E>,
) -> Result<BuildSpec, E> {
    let is_of_step = state.step_of(&build.app).is_some_and(|(_, step)| step.build == Some(build.id));
    let of_app = |app: &Arc<App>| if is_of_step { state.env_after_step(app) } else { app.env.clone() };
    let (mut sealed, secrets) = (state.app(&build.app).map(of_app).unwrap_or_default(), &build.settings.build_secrets);
    sealed.extend(build.settings.preview.iter().flat_map(|plan| plan.env.clone()));
    if build.settings.build_without_variables {
        sealed.retain(|name, _| name == BuildSpec::REGISTRY_LOGINS || secrets.values().any(|secret| secret == name));
    }
    let mut env = variables_of(&build.settings);
    env.retain(|name, _| !build.settings.build_without_variables || Commit::VARIABLES.contains(&name.as_str()));
    env.extend(opened(&build.app, &sealed, open)?);
    let by_id = move_to_files(&mut env, secrets);
    // What is kept out of the environment of servos must not end up in an image either.
    env.retain(|name, _| !build.settings.files.values().any(|secret| secret == name));
    DatabaseVariables::add(&build.settings.database_variables, &mut env);
    if !build.settings.build_without_variables {
        env.insert("PONTOON_APP".to_owned(), build.app.to_string());
        env.insert(ServoSpec::DOMAIN.to_owned(), own_host(state, &build.app));
    }
    env.extend(by_id.into_iter().chain(build.settings.build_env.clone()));
    let dockerfile = env.remove(Runtime::DOCKERFILE);
    Ok(BuildSpec {
        id: build.id,
        app: build.app.clone(),
        source: build.source,
        language: build.language,
        env,
        size: build_limit(host, build),
        timeout: BUILD_TIMEOUT,
        runtime: build.settings.runtime.is_some().then(|| build.settings.builder_of(build.language)),
        dockerfile,
        cache_id: state.first_id_of(&build.app),
        layered: true,
        splits_layers: true,
        reports_tag: true,
        pinned: state.pinned_image(&build.app).cloned(),
        wants_report: true,
        previous: previous_bundle(state, build),
        wall: state.wall_of(&build.app),
        cache_owner: state
            .app(&build.app)
            .and_then(|app| state.project(app.project.as_ref()?))
            .map(|project| format!("{}.{}", project.name, project.created_at.0)),
    })
}

/// Images and databases have no list of assets.
fn previous_bundle(state: &State, build: &Build) -> Option<pontoon_model::BlobRef> {
    let live = state.live_release(&build.app)?;
    let has_files = !live.settings.runtime_of(live.language).is_image() && live.settings.service.is_none();
    has_files.then_some(live.bundle)
}

/// A host name at which users reach an app: preferably one of its own domains, else the default host name.
fn own_host(state: &State, app: &AppName) -> String {
    let own = state.edge().main_domains_of(app).map(|row| &row.domain).find(|domain| domain.wildcard().is_none());
    let awaited = || state.app(app)?.awaited_host.clone();
    own.map(|domain| domain.host().to_owned()).or_else(awaited).unwrap_or_else(|| default_host_of(state, app))
}

pub fn route_table(state: &State) -> RouteTable {
    let mut routes: Vec<_> = state.apps().flat_map(|app| routes_of(state, app)).map(Arc::new).collect();
    routes.sort_by(|a, b| a.host.cmp(&b.host));
    RouteTable { version: state.route_version(), routes }
}

/// The same as [`route_table`], computed from the `table` of an older state: the cost is that of what changed.
pub fn route_table_after(table: &RouteTable, old: &State, new: &State) -> RouteTable {
    if old.settings() != new.settings() {
        return route_table(new);
    }
    let mut routes = table.routes.clone();
    for name in new.apps_with_changed_routes(old) {
        let place = |routes: &[Arc<Route>], host: &str| routes.binary_search_by(|route| route.host.as_str().cmp(host));
        let wanted: Vec<Route> = new.app(&name).map(|app| routes_of(new, app).collect()).unwrap_or_default();
        for host in old.app(&name).map(|app| hosts_of(old, app)).unwrap_or_default() {
            if let Ok(at) = place(&routes, &host)
                && wanted.iter().all(|route| route.host != host)
            {
                routes.remove(at);
            }
        }
        for route in wanted {
            match place(&routes, &route.host) {
                Ok(at) => routes[at] = Arc::new(route),
                Err(at) => routes.insert(at, Arc::new(route)),
            }
        }
    }
    RouteTable { version: new.route_version(), routes }
}

/// All routes of an app: its default host name, one for each side release, each process type with a port, and each
/// other port of its web process.
fn routes_of<'a>(state: &'a State, app: &'a App) -> impl Iterator<Item = Route> + 'a {
    let ports = state.edge().ports_of(&app.name);
    let of_port = |row: &'a Arc<PortRow>| {
        let name = Route::name_of_process(&app.name, &row.process);
        route(state, app, name, &row.process)
    };
    let web = route(state, app, default_host(state, app), &ProcessName::web());
    let beside = state.edge().beside_of(&app.name).iter().filter_map(|beside| side_route(state, app, beside));
    let others = other_ports(state, app).map(|port| port_route(state, app, port));
    std::iter::once(web).chain(beside).chain(ports.map(of_port)).chain(others)
}

fn other_ports<'a>(state: &'a State, app: &App) -> impl Iterator<Item = u16> + use<'a> {
    state.live_release(&app.name).into_iter().flat_map(|release| release.settings.container.other_ports.iter().copied())
}

fn port_route(state: &State, app: &App, port: u16) -> Route {
    let mut route = route(state, app, Route::name_of_port(&app.name, port), &ProcessName::web());
    let published = |target: &RouteServo| {
        let servo = state.servo(target.id)?;
        let ports = &state.release(&servo.app, servo.release)?.settings.container.other_ports;
        let at = ports.iter().take(servo.other_ports.into()).position(|other| *other == port)?;
        target.address.port().checked_add(u16::try_from(at + 1).ok()?)
    };
    route.servos.retain_mut(|target| published(target).map(|port| target.address.set_port(port)).is_some());
    if route.servos.is_empty() && route.reason.is_empty() {
        route.reason = format!("its host does not publish port {port}; upgrade that host, and restart the app");
    }
    route
}

fn side_route(state: &State, app: &App, beside: &SideRelease) -> Option<Route> {
    let (number, deployment) = (beside.release()?, beside.deployment()?);
    let belongs =
        |servo: &&Arc<Servo>| servo.deployment == deployment && state.is_beside(servo) && state.is_routed(servo);
    let servos: Vec<_> = state.servos_of(&app.name).filter(belongs).filter_map(|servo| target(state, servo)).collect();
    let reason = if servos.is_empty() { Route::NOT_READY.to_owned() } else { String::new() };
    let host = host_of_beside(state, &app.name, number);
    Some(Route { host, app: app.name.clone(), release: Some(number), servos, reason })
}

/// The host names of [`routes_of`].
fn hosts_of(state: &State, app: &App) -> Vec<String> {
    let ports = state.edge().ports_of(&app.name).map(|row| Route::name_of_process(&app.name, &row.process));
    let beside = state.edge().beside_of(&app.name).iter().filter_map(SideRelease::release);
    let beside = beside.map(|number| host_of_beside(state, &app.name, number));
    let others = other_ports(state, app).map(|port| Route::name_of_port(&app.name, port));
    std::iter::once(default_host(state, app)).chain(beside).chain(ports).chain(others).collect()
}

fn route(state: &State, app: &App, host: String, process: &ProcessName) -> Route {
    let servos: Vec<RouteServo> = state
        .servos_of(&app.name)
        .filter(|servo| servo.process == *process && state.is_routed(servo) && state.is_live(servo))
        .filter_map(|servo| target(state, servo))
        .collect();
    let reason = if servos.is_empty() { why_no_servo(state, app, process) } else { String::new() };
    Route { host, app: app.name.clone(), release: app.live.map(|live| live.release), servos, reason }
}

fn target(state: &State, servo: &Servo) -> Option<RouteServo> {
    let suspect = !state.host_is(&servo.host, HostState::Up);
    servo.address.map(|address| RouteServo { id: servo.id, site: servo.site.clone(), address, suspect })
}

/// The reason on the 503 page. It must depend only on what also changes the routes, or balancers would keep an old one.
fn why_no_servo(state: &State, app: &App, process: &ProcessName) -> String {
    let Some(live) = app.live else { return "nothing has been deployed yet".to_owned() };
    let release: Option<&Arc<Release>> = state.release(&app.name, live.release);
    if release.is_some_and(|release| !release.processes.contains_key(process)) {
        return format!("it has no {process} process");
    }
    if app.scale_of(process).count.total() == 0 {
        return if state.is_asleep(app) { Route::SLEEPING } else { "it is scaled to zero" }.to_owned();
    }
    let deployment = app.deployment.and_then(|id| state.deployment(id));
    if app.files.is_restarting || deployment.is_some_and(|row| matches!(row.phase, Phase::InPlace { .. })) {
        return Route::REPLACED.to_owned();
    }
    Route::NOT_READY.to_owned()
}

/// The difference of two tables: changed or new routes, and the host names of removed ones.
pub fn route_delta(old: &RouteTable, new: &RouteTable) -> (Vec<Arc<Route>>, Vec<String>) {
    let find = |table: &RouteTable, host: &str| {
        table.routes.binary_search_by(|route| route.host.as_str().cmp(host)).ok().map(|at| table.routes[at].clone())
    };
    let changed = new.routes.iter().filter(|route| find(old, &route.host).as_ref() != Some(route)).cloned().collect();
    let removed =
        old.routes.iter().filter(|route| find(new, &route.host).is_none()).map(|route| route.host.clone()).collect();
    (changed, removed)
}

/// Everything balancers know besides the routes.
pub fn edge_table(state: &State) -> EdgeTable {
    edge_table_after(&EdgeTable::default(), state, state)
}

/// The same as [`edge_table`], computed from the `table` of an older state: unchanged entries are shared with it.
pub fn edge_table_after(table: &EdgeTable, old: &State, new: &State) -> EdgeTable {
    let (before, now) = (old.edge(), new.edge());
    let mut known = table.entries.iter().peekable();
    let mut entries = Vec::new();
    let mut put = |key: EdgeKey, is_same: bool, make: &dyn Fn() -> EdgeEntry| {
        while known.next_if(|entry| entry.key() < key).is_some() {}
        let kept = known.next_if(|entry| is_same && entry.key() == key);
        entries.push(kept.cloned().unwrap_or_else(|| Arc::new(make())));
    };
    let same_base = old.settings() == new.settings();
    for (domain, row) in &now.domains {
        let is_same = same_base && before.domains.get(domain) == Some(row);
        let Forwarding { port, strips_prefix } = row.forwarding;
        let route = || port.map_or_else(|| default_host_of(new, &row.app), |port| Route::name_of_port(&row.app, port));
        let entry = || EdgeEntry::Domain { domain: domain.clone(), route: route(), strips_prefix };
        put(EdgeKey::Domain(domain.clone()), is_same, &entry);
    }
    for (app, row) in &now.traffic {
        let is_same = before.traffic.get(app).is_some_and(|old| Arc::ptr_eq(old, row));
        let entry = || EdgeEntry::App { app: app.clone(), traffic: row.traffic.clone() };
        put(EdgeKey::App(app.clone()), is_same, &entry);
    }
    for (fingerprint, row) in &now.certificates {
        let is_same = before.certificates.get(fingerprint).is_some_and(|old| Arc::ptr_eq(old, row));
        put(EdgeKey::Certificate(*fingerprint), is_same, &|| EdgeEntry::Certificate(row.as_ref().clone()));
    }
    if let Some(row) = &now.keys {
        let is_same = before.keys.as_ref().is_some_and(|old| Arc::ptr_eq(old, row));
        put(EdgeKey::Keys, is_same, &|| EdgeEntry::Keys(row.keys.clone()));
    }
    for (host, row) in &now.challenges {
        let is_same = before.challenges.get(host).is_some_and(|old| Arc::ptr_eq(old, row));
        put(EdgeKey::Challenge(host.clone()), is_same, &|| EdgeEntry::Challenge(row.as_ref().clone()));
    }
    for (name, row) in &now.peers {
        let is_same = before.peers.get(name).is_some_and(|old| Arc::ptr_eq(old, row));
        put(EdgeKey::Peer(name.clone()), is_same, &|| EdgeEntry::Peer(row.as_ref().clone()));
    }
    let mut ports: Vec<_> = now.ports.iter().collect();
    ports.sort_by_key(|(_, row)| row.port);
    for (process, row) in ports {
        let is_same = before.ports.get(process).is_some_and(|old| Arc::ptr_eq(old, row));
        let entry = || EdgeEntry::Port {
            port: row.port,
            app: row.app.clone(),
            route: Route::name_of_process(&row.app, &row.process),
            settings: row.settings,
        };
        put(EdgeKey::Port(row.port), is_same, &entry);
    }
    for app in now.beside.keys() {
        let Some((number, share)) = now.split_of(app) else { continue };
        let is_same = before.split_of(app) == Some((number, share))
            && host_of_beside(old, app, number) == host_of_beside(new, app, number);
        let entry = || EdgeEntry::Split {
            app: app.clone(),
            route: default_host_of(new, app),
            beside: host_of_beside(new, app, number),
            share,
        };
        put(EdgeKey::Split(app.clone()), is_same, &entry);
    }
    for (app, row) in &now.access {
        let is_same = before.access.get(app).is_some_and(|old| Arc::ptr_eq(old, row));
        let entry = || EdgeEntry::Access { app: app.clone(), access: row.access.clone() };
        put(EdgeKey::Access(app.clone()), is_same, &entry);
    }
    entries.extend(new.dashboard_entry().map(|entry| Arc::new(EdgeEntry::Dashboard(entry))));
    entries.extend(now.zone().map(|zone| Arc::new(EdgeEntry::Zone(zone.as_ref().clone()))));
    entries.extend(crate::traffic::https::main_hosts(new).map(|main_hosts| Arc::new(EdgeEntry::Https { main_hosts })));
    EdgeTable { version: now.version(), entries }
}

/// The difference of two tables: changed or new entries, and the keys of removed ones.
pub fn edge_delta(old: &EdgeTable, new: &EdgeTable) -> (Vec<Arc<EdgeEntry>>, Vec<EdgeKey>) {
    let (mut changed, mut removed) = (Vec::new(), Vec::new());
    let mut before = old.entries.iter().map(|entry| (entry.key(), entry)).peekable();
    for entry in &new.entries {
        let key = entry.key();
        while let Some((gone, _)) = before.next_if(|(known, _)| *known < key) {
            removed.push(gone);
        }
        match before.next_if(|(known, _)| *known == key) {
            Some((_, known)) if Arc::ptr_eq(known, entry) || known == entry => {}
            _ => changed.push(entry.clone()),
        }
    }
    removed.extend(before.map(|(gone, _)| gone));
    (changed, removed)
}
