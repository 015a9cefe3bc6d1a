//! Finds the app whose restart would spread servos more evenly over the hosts, for example after a host has come back.

use pontoon_model::{App, AppName, DeploymentId, Host, MemoryBytes, Release, Servo};

use crate::placement::{self, RunsOn, Want};
use crate::state::State;

/// Hosts whose reserved memory differs by less than this part are balanced, in percent.
const GOOD_ENOUGH: u64 = 20;

/// What may be done.
pub struct Bounds<'a> {
    pub may_move: &'a dyn Fn(&App, &Release) -> bool,
    /// Whether a host may get more.
    pub may_fill: &'a dyn Fn(&Host) -> bool,
}

/// The app to restart next: one with all servos of a process type in one site, or else that with the largest servo on the fullest
/// host.
pub fn next(state: &State, bounds: &Bounds<'_>) -> Option<AppName> {
    let of_app = |app: &App| {
        let live = app.live.filter(|_| app.deployment.is_none())?;
        let release = state.release(&app.name, live.release).filter(|release| (bounds.may_move)(app, release))?;
        if release.settings.placement.pack || release.settings.in_place == Some(true) {
            return None; // A restart would leave it where it is.
        }
        let servos = state
            .servos_of(&app.name)
            .filter(|servo| servo.deployment == live.deployment && servo.one_off.is_none() && servo.desired.is_run());
        let worst = servos.filter_map(|servo| gain(state, bounds, app, release, servo)).max()?;
        Some((worst, app.name.clone()))
    };
    // Of several alike, the first by name.
    let best =
        state.apps().filter_map(|app| of_app(app)).max_by(|one, other| one.0.cmp(&other.0).then(other.1.cmp(&one.1)));
    best.map(|(_, name)| name)
}

/// How much it would help if this servo ran elsewhere; `None` if it would not.
fn gain(
    state: &State,
    bounds: &Bounds<'_>,
    app: &App,
    release: &Release,
    servo: &Servo,
) -> Option<(bool, u64, MemoryBytes)> {
    let from = state.host(&servo.host)?;
    let bound = &app.scale_of(&servo.process).count.in_site;
    let want = Want {
        app: &app.name,
        process: &servo.process,
        // That of the restart, which has no servos yet.
        deployment: DeploymentId(u64::MAX),
        size: servo.size,
        site: bound.contains_key(&servo.site).then_some(&servo.site),
        runs_on: RunsOn::Release(release),
    };
    let may_take = |host: &Host| (bounds.may_fill)(host) && placement::refusal(state, host, &want).is_none();
    let alike = || {
        state
            .servos_of(&app.name)
            .filter(|other| other.deployment == servo.deployment && other.process == servo.process)
    };
    let is_crowded = alike().count() > 1 && alike().all(|other| other.site == servo.site);
    let would_help = |host: &Host| host.site != servo.site && !placement::is_rented(state, host) && may_take(host);
    if is_crowded && state.hosts_that_belong().any(|host| would_help(host)) {
        return Some((true, percent(from, wanted(state, from)), servo.size.memory));
    }
    let to = placement::choose(state, &want).ok().filter(|host| may_take(host))?;
    let (full, empty) = (wanted(state, from), wanted(state, &to));
    let is_uneven = percent(from, full) >= percent(&to, empty) + GOOD_ENOUGH;
    (is_uneven && percent(&to, empty + servo.size.memory) < percent(from, full))
        .then(|| (false, percent(from, full), servo.size.memory))
}

/// The memory of the host's servos, without those that are about to end.
fn wanted(state: &State, host: &Host) -> MemoryBytes {
    state.servos_on(&host.name).filter(|servo| servo.desired.is_run()).map(|servo| servo.size.memory).sum()
}

fn percent(host: &Host, used: MemoryBytes) -> u64 {
    used.0 * 100 / host.capacity.memory.0.max(1)
}
