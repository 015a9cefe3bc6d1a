//! Step 4: advance deployments, and keep every app at its wanted number of servos.
//!
//! A deployment starts its servos beside the live ones and switches traffic when all are ready. If there is no room for both
//! sets, servos are replaced one by one and both releases take traffic meanwhile ([`Phase::Mixed`]).

use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{
    App, AppName, Deployment, DeploymentId, Exit, HostState, Phase, ProcessName, Release, ReleaseNumber, Scale, Servo,
    ServoStatus, SideRelease, SiteName, StepState,
};

use super::{architectures, comparison, drain, hooks, in_place, watch};
use crate::placement::{NoFit, RunsOn, Want, groups};
use crate::planner::Draft;
use crate::planner::op::Op;
use crate::state::State;
use crate::state::progress::{has_completed, has_started};

/// How long a deployment waits for room before it fails: long enough for stopping servos to end.
pub const PATIENCE: Duration = Duration::from_secs(40);
/// How long a deployment waits for draining servos to free their memory, counted from the ready timeout of its newest servo.
/// Balancers may delay a stop by 60 s, requests and the servo itself by 30 s each. Without this limit a host on which servos
/// never end would block the deployment forever.
pub const ROOM_COMES_WITHIN: Duration = Duration::from_secs(5 * 60);

/// `holds` says whether an app's servos must stay as they are for now.
pub(crate) fn step(draft: &mut Draft<'_>, holds: fn(&mut Draft<'_>, &AppName) -> bool) {
    let mut apps = draft.apps();
    if draft.state.holds_apps() {
        for name in Vec::from_iter(apps.extract_if(.., |name| !draft.state.has_rescued_data(name))) {
            if draft.state.unsettled.apps.contains(&name) {
                draft.explain_wait(&name, "it starts when `pontoon rescue` has restored the data".into());
            }
        }
    }
    apps.retain(|name| !holds(draft, name));
    let priority = |name: &AppName| {
        let live = draft.state.app(name)?.live?;
        Some(draft.state.release(name, live.release)?.settings.placement.priority)
    };
    apps.sort_by_key(|name| std::cmp::Reverse(priority(name).unwrap_or_default()));
    // After the loss of a site, every app gets a servo before another one gets its second.
    for name in &apps {
        if let Some(app) = draft.state.app(name).cloned()
            && let Some((live, release)) = kept(draft, &app)
        {
            place_missing(draft, &app, &release, live, 1);
        }
    }
    for name in &apps {
        if let Some(app) = draft.state.app(name).cloned() {
            advance(draft, &app);
        }
        if let Some(app) = draft.state.app(name).cloned() {
            watch::step(draft, &app);
        }
        // The live release keeps its wanted number of servos during a deployment, too.
        if let Some(app) = draft.state.app(name).cloned() {
            keep_live(draft, &app);
            keep_side_releases(draft, &app);
        }
    }
}

/// Advances the current deployment of an app.
fn advance(draft: &mut Draft<'_>, app: &App) {
    let Some(deployment) = app.deployment.and_then(|id| draft.state.deployment(id)).cloned() else { return };
    if hooks::waits_for_snapshot(draft, app, &deployment) {
        return;
    }
    match deployment.phase {
        Phase::Releasing { .. } => hooks::release(draft, app, &deployment),
        Phase::Starting if draft.state.replicated(&app.name).is_some() => {}
        Phase::Starting if in_place::is_wanted(draft, app, &deployment) => in_place::step(draft, app, &deployment),
        Phase::InPlace { .. } => in_place::step(draft, app, &deployment),
        Phase::Starting | Phase::Mixed | Phase::Postdeploy { .. } => start(draft, app, &deployment),
        Phase::Switched { .. } | Phase::Watched { .. } => drain::finish(draft, &deployment),
        Phase::Done { .. } | Phase::Failed { .. } => {}
    }
}

pub(crate) fn start(draft: &mut Draft<'_>, app: &App, deployment: &Deployment) {
    if in_place::drain_dropped_processes(draft, app, deployment) {
        return;
    }
    if let Some(no_fit) = begin(draft, app, deployment) {
        make_room(draft, app, deployment, &no_fit);
    }
}

/// The release of a deployment. Fails the deployment and returns `None` if one of its servos has failed.
pub(crate) fn release_to_start(draft: &mut Draft<'_>, app: &App, deployment: &Deployment) -> Option<Arc<Release>> {
    if let Some(servo) = first_failure(&draft.state, deployment) {
        let ServoStatus::Exited(exit) = &servo.status else { return None };
        fail(draft, deployment, describe_exit(&servo, exit), exit.last_lines.clone());
        return None;
    }
    let Some(release) = draft.state.release(&app.name, deployment.release).cloned() else {
        fail(draft, deployment, format!("release {} is gone", deployment.release), Vec::new());
        return None;
    };
    if let Some((reason, last_lines)) = comparison::objection(draft, app, deployment) {
        fail(draft, deployment, reason, last_lines);
        return None;
    }
    // The comparison has more to say about it.
    let is_excused = comparison::is_pending(draft, app, deployment) || comparison::is_forced(&draft.state, &release);
    if let Some(reason) = answers_with_errors(&draft.state, app, deployment).filter(|_| !is_excused) {
        fail(draft, deployment, reason, Vec::new());
        return None;
    }
    Some(release)
}

/// Places the servos of a deployment, and switches to it when all are ready. Returns why some found no host.
fn begin(draft: &mut Draft<'_>, app: &App, deployment: &Deployment) -> Option<NoFit> {
    let release = release_to_start(draft, app, deployment)?;
    let no_room = place_missing(draft, app, &release, deployment.id, u32::MAX);
    let not_started = servos_of_deployment(&draft.state, app, deployment.id).find(Servo::could_not_start);
    if let (Some(no_fit), Some(servo)) = (no_room.as_ref().filter(|no_fit| !no_fit.awaits_build()), not_started)
        && let ServoStatus::Exited(exit) = &servo.status
    {
        fail(draft, deployment, format!("{}; {no_fit}", describe_exit(&servo, exit)), exit.last_lines.clone());
        return None;
    }
    if no_room.is_none()
        && is_ready(&draft.state, deployment)
        && comparison::allows_switch(draft, app, deployment)
        && hooks::allow_switch(draft, app, &release, deployment)
    {
        draft.decide(Op::SwitchDeployment { deployment: deployment.id, version: deployment.version });
    }
    no_room
}

fn describe_exit(servo: &Servo, exit: &Exit) -> String {
    format!("servo {} ({}) on {} {exit}", servo.id, servo.process, servo.host)
}

/// Why a deployment is worse than the live release: its servos fail their health check and those of the live release do not.
/// `None` if there is no live release.
fn answers_with_errors(state: &State, app: &App, deployment: &Deployment) -> Option<String> {
    let first = |deployment| {
        servos_of_deployment(state, app, deployment)
            .filter(|servo| state.fails_its_check(servo))
            .find_map(|servo| Some((servo.id, unhealthy(state, &servo)?)))
    };
    let live = app.live.filter(|live| live.deployment != deployment.id)?;
    let has_stopped_them = deployment.phase.is_mixed();
    if first(live.deployment).is_some() || (has_stopped_them && deployment.replaces_unhealthy) {
        return None;
    }
    let (servo, wrong) = first(deployment.id)?;
    Some(format!(
        "{wrong}, and {} is healthier; `pontoon logs --app {} --servo {servo}` shows its output. \
         If the error is intended, set [health] path in pontoon.toml to one that answers 200",
        live.release, app.name
    ))
}

fn has_health_path(state: &State, servo: &Servo) -> bool {
    state.release(&servo.app, servo.release).is_some_and(|release| release.health.path.is_some())
}

/// How the health check of a servo fails, if it takes requests all the same.
pub fn unhealthy(state: &State, servo: &Servo) -> Option<String> {
    let ServoStatus::Unhealthy { http_status } = servo.status else { return None };
    let release = state.release(&servo.app, servo.release);
    if release.is_some_and(|release| release.settings.health_command.is_some()) {
        return Some(format!("servo {} on {} fails its health command", servo.id, servo.host));
    }
    if http_status.is_none() && release.is_some_and(|release| release.settings.image_check.is_some()) {
        return Some(format!("servo {} on {} fails its image's HEALTHCHECK, or does not answer", servo.id, servo.host));
    }
    let path = release.and_then(|release| release.health.path.as_deref()).unwrap_or("/");
    // A query may hold a token, and viewers read this.
    let path = path.split_once('?').map_or(path, |(path, _)| path);
    let answers = http_status.map_or_else(|| "does not answer".to_owned(), |status| format!("answers {status} to"));
    let hint = match http_status.filter(|_| !has_health_path(state, servo)) {
        Some(400) => {
            " (does the app allow its new host name? If 400 is right, set [health] path in pontoon.toml, or run \
             `pontoon settings set health=/PATH`)"
        }
        Some(_) => ", or to the page that this redirects to",
        None => "",
    };
    Some(format!("servo {} on {} {answers} GET {path}{hint}", servo.id, servo.host))
}

/// Keeps side releases at their wanted number of servos. No live servo makes room for them: without room they fail.
fn keep_side_releases(draft: &mut Draft<'_>, app: &App) {
    let deployments = draft.state.edge().beside_of(&app.name).iter().filter_map(SideRelease::deployment);
    // One that is being promoted is handled by `advance`.
    let deployments: Vec<_> = deployments.filter(|id| app.deployment != Some(*id)).collect();
    for row in deployments.into_iter().filter_map(|id| draft.state.deployment(id).cloned()).collect::<Vec<_>>() {
        if matches!(row.phase, Phase::Releasing { .. }) {
            hooks::release(draft, app, &row);
            continue;
        }
        if matches!(row.phase, Phase::Starting) {
            if let Some(no_fit) = begin(draft, app, &row) {
                draft.explain_wait(&app.name, format!("{} of {} is waiting for capacity: {no_fit}", row.id, app.name));
                wait_or_give_up(draft, &row, &no_fit);
            }
            continue;
        }
        drain::finish(draft, &row);
        let Some(release) = draft.state.release(&app.name, row.release).cloned() else { continue };
        if let Some(no_fit) = place_missing(draft, app, &release, row.id, u32::MAX) {
            draft.explain_wait(&app.name, format!("not all servos of {} can be placed: {no_fit}", row.release));
        }
        release.processes.keys().for_each(|process| drain_surplus(draft, app, process, row.id));
    }
}

/// Some new servos found no host: drain old ones one by one, wait, or give up.
fn make_room(draft: &mut Draft<'_>, app: &App, deployment: &Deployment, no_fit: &NoFit) {
    if no_fit.awaits_build() {
        return draft.explain_wait(&app.name, format!("{} of {} waits: {no_fit}", deployment.release, app.name));
    }
    draft.explain_wait(&app.name, format!("{} of {} is waiting for capacity: {no_fit}", deployment.id, app.name));
    let new: Vec<_> = servos_of_deployment(&draft.state, app, deployment.id).collect();
    let old: Vec<_> = app
        .live
        .into_iter()
        .flat_map(|live| servos_of_deployment(&draft.state, app, live.deployment))
        .filter(|servo| servo.process == ProcessName::web())
        .collect();
    let ready = |servos: &[Servo]| servos.iter().filter(|servo| servo.status.is_up()).count();
    let (ready_new, ready_old) = (ready(&new), ready(&old));
    let newest = new.iter().map(|servo| servo.created_at).max().unwrap_or_default().max(deployment.started_at);
    let timeout = draft.state.release(&app.name, deployment.release).map(|release| release.health.timeout);
    let room_comes_until = newest.plus(timeout.unwrap_or_default() + ROOM_COMES_WITHIN);
    // A one-off that has ended is only kept for its output.
    let is_spent = |servo: &Servo| servo.one_off.is_some() && matches!(servo.status, ServoStatus::Exited(_));
    let room_is_coming = draft.input.now < room_comes_until
        && draft.state.servos_of(&app.name).any(|servo| !servo.desired.is_run() && !is_spent(servo));
    if room_is_coming {
        draft.wake(room_comes_until);
    }
    let new_are_settled = new.iter().all(|servo| has_started(&draft.state, servo));
    let leaving_helps = no_fit.is_for_memory() && ready_new + ready_old >= 2;
    if new_are_settled && !room_is_coming && !old.is_empty() && leaving_helps {
        if matches!(deployment.phase, Phase::Starting) {
            draft.decide(Op::MixDeployment { deployment: deployment.id, version: deployment.version });
        }
        // Servos that are not up go first, then the newest.
        let leaves = old.iter().min_by_key(|servo| (servo.status.is_up(), std::cmp::Reverse(servo.id)));
        if let Some(servo) = leaves {
            draft.decide(Op::DrainServo { servo: servo.id, version: servo.version });
        }
        return;
    }
    if room_is_coming || !new_are_settled {
        return;
    }
    // The last servo has nobody to take its requests. They wait for its successor.
    let release = draft.state.release(&app.name, deployment.release).cloned();
    if !release.is_some_and(|release| in_place::replace_next(draft, app, &release, deployment)) {
        wait_or_give_up(draft, deployment, no_fit);
    }
}

pub(super) fn wait_or_give_up(draft: &mut Draft<'_>, deployment: &Deployment, no_fit: &NoFit) {
    if no_fit.awaits_build() {
        return; // Builds have limits of their own.
    }
    let until = deployment.started_at.plus(PATIENCE.max(draft.ask_pools(&deployment.app, no_fit)));
    if draft.input.now >= until {
        let next = match no_fit.is_for_memory() {
            true => "Free memory, add a host, or scale down",
            false => "Repair a host, or add one",
        };
        let reason = format!("there is no capacity for its servos: {no_fit}. {next}");
        fail(draft, deployment, reason, Vec::new());
    } else {
        draft.wake(until);
    }
}

pub(crate) fn fail(draft: &mut Draft<'_>, deployment: &Deployment, reason: String, last_lines: Vec<String>) {
    draft.decide(Op::FailDeployment { deployment: deployment.id, version: deployment.version, reason, last_lines });
}

/// The live release, unless a deployment drains its servos on purpose, or they are members of a replicated service.
fn kept(draft: &Draft<'_>, app: &App) -> Option<(DeploymentId, Arc<Release>)> {
    let live = app.live.filter(|_| draft.state.replicated(&app.name).is_none())?;
    let other = app.deployment.filter(|id| *id != live.deployment).and_then(|id| draft.state.deployment(id));
    let release = draft.state.release(&app.name, live.release).cloned()?;
    (!other.is_some_and(|deployment| deployment.phase.is_mixed())).then_some((live.deployment, release))
}

/// Keeps the live release at its wanted number of servos.
fn keep_live(draft: &mut Draft<'_>, app: &App) {
    let Some((live, release)) = kept(draft, app) else { return };
    if let Some(no_fit) = place_missing(draft, app, &release, live, u32::MAX) {
        draft.explain_wait(&app.name, format!("not all servos can be placed: {no_fit}"));
        make_room_for_healthy(draft, app, live);
    }
    for process in release.processes.keys() {
        drain_surplus(draft, app, process, live);
    }
}

/// If there is no room for the replacement of an unhealthy servo, drains that one first, unless no other servo is ready.
fn make_room_for_healthy(draft: &mut Draft<'_>, app: &App, deployment: DeploymentId) {
    let Some(servo) = to_replace(&draft.state, app, deployment) else { return };
    let web = ProcessName::web();
    let others = servos_of_process(&draft.state, app, &web, deployment).filter(|other| other.id != servo.id);
    if others.filter(|other| other.status == ServoStatus::Ready).count() > 0 {
        draft.decide(Op::DrainServo { servo: servo.id, version: servo.version });
    }
}

/// The servo to replace because its health check has failed for a minute, if the app configured a check. Only one at a time: the
/// cause may be elsewhere (a database), and then new servos are no better.
fn to_replace(state: &State, app: &App, deployment: DeploymentId) -> Option<Servo> {
    let release = release_of(state, app, deployment).and_then(|number| state.release(&app.name, number))?;
    // With volumes, the replacement would start beside it and write to the same files.
    let has_check = release.health.path.is_some() || release.settings.health_command.is_some();
    (has_check && release.settings.volumes.is_empty()).then_some(())?;
    servos_of_deployment(state, app, deployment).find(|servo| matches!(servo.status, ServoStatus::Unhealthy { .. }))
}

/// Whether a process type has just the live servos that it should have, so that none is about to be placed or stopped.
pub(crate) fn is_settled(state: &State, app: &App, process: &ProcessName) -> bool {
    let has_process = state.live_release(&app.name).is_some_and(|release| release.processes.contains_key(process));
    let Some(live) = app.live.filter(|_| has_process).map(|live| live.deployment) else { return true };
    let (count, replaced) = (app.scale_of(process).count, to_replace(state, app, live).map(|servo| servo.id));
    let is_in_site = |servo: &Servo| count.anywhere > 0 || count.in_site.get(&servo.site).is_some_and(|n| *n > 0);
    let good = on_kept_hosts(state, app, process, live)
        .filter(|servo| !servo.could_not_start() && Some(servo.id) != replaced && is_in_site(servo));
    match count.total() {
        0 => servos_of_process(state, app, process, live).next().is_none(),
        wanted => good.count() == wanted as usize,
    }
}

/// Places the missing servos of a deployment, until each process type has `most`. Returns why some found no host.
fn place_missing(
    draft: &mut Draft<'_>,
    app: &App,
    release: &Release,
    deployment: DeploymentId,
    most: u32,
) -> Option<NoFit> {
    let mut no_room = None;
    for process in release.processes.keys() {
        let scale = draft.state.scale_of(app, deployment, process);
        let bound = scale.count.in_site.iter().map(|(site, n)| (Some(site.clone()), *n));
        for (site, wanted) in bound.chain([(None, scale.count.total())]) {
            let replaced = to_replace(&draft.state, app, deployment).map(|servo| servo.id);
            let have = on_kept_hosts(&draft.state, app, process, deployment)
                .filter(|servo| !servo.could_not_start() && Some(servo.id) != replaced)
                .filter(|servo| site.as_ref().is_none_or(|site| servo.site == *site))
                .count() as u32;
            // However many run elsewhere.
            let lacks_one_at_home = site.is_none()
                && draft.state.group_of(&app.name).is_some()
                && !servos_of_process(&draft.state, app, process, deployment)
                    .any(|servo| groups::stays_at_home(&draft.state, &servo) && Some(servo.id) != replaced);
            let have = if lacks_one_at_home { have.min(wanted.min(most).saturating_sub(1)) } else { have };
            for _ in have..wanted.min(most) {
                if let Err(no_fit) = place_one(draft, app, release, (process, deployment), &scale, site.as_ref()) {
                    // A deployment first tries to make room by itself.
                    if draft
                        .state
                        .deployment(deployment)
                        .is_none_or(|row| !row.phase.is_mixed() && row.phase != Phase::Starting)
                    {
                        draft.ask_pools(&app.name, &no_fit);
                    }
                    no_room = Some(no_fit);
                    break;
                }
            }
        }
    }
    no_room
}

fn place_one(
    draft: &mut Draft<'_>,
    app: &App,
    release: &Release,
    (process, deployment): (&ProcessName, DeploymentId),
    scale: &Scale,
    site: Option<&SiteName>,
) -> Result<(), NoFit> {
    let runs_on = RunsOn::Release(release);
    let want = Want { app: &app.name, process, deployment, size: scale.size, site, runs_on };
    let is_live = app.live.is_some_and(|live| live.deployment == deployment);
    let host = architectures::choose_host(draft, release, &want, !is_live)?;
    let fits = draft.decide(Op::PlaceServo {
        app: app.name.clone(),
        process: process.clone(),
        deployment,
        host: host.name.clone(),
        size: scale.size,
    });
    if fits { Ok(()) } else { Err(NoFit::default()) }
}

/// Drains surplus servos. Those on hosts that are lost or being drained go first, then those that are not ready, then those in the fullest site. A ready
/// servo is drained only while more than the wanted number are ready.
fn drain_surplus(draft: &mut Draft<'_>, app: &App, process: &ProcessName, deployment: DeploymentId) {
    let scale = draft.state.scale_of(app, deployment, process);
    let wanted = scale.count.total() as usize;
    loop {
        let all: Vec<Servo> = servos_of_process(&draft.state, app, process, deployment).collect();
        let replaced = to_replace(&draft.state, app, deployment).map(|servo| servo.id);
        let is_lost =
            |servo: &Servo| draft.state.must_leave(servo) || servo.could_not_start() || Some(servo.id) == replaced;
        let is_ready = |servo: &Servo| has_started(&draft.state, servo) && !is_lost(servo);
        let on_kept_hosts = all.iter().filter(|servo| !is_lost(servo)).count();
        let ready = all.iter().filter(|servo| is_ready(servo)).count();
        // How many servos the site has beyond those that the scale demands there.
        let beyond = |servo: &Servo| {
            let here = all.iter().filter(|other| other.site == servo.site && !is_lost(other)).count() as i64;
            here - i64::from(scale.count.in_site.get(&servo.site).copied().unwrap_or(0))
        };
        let is_at_home = |servo: &Servo| groups::stays_at_home(&draft.state, servo) && !is_lost(servo);
        let is_only_at_home =
            |servo: &Servo| is_at_home(servo) && all.iter().filter(|one| is_at_home(one)).count() == 1;
        let victim = all
            .iter()
            .filter(|servo| if is_lost(servo) { ready >= wanted } else { on_kept_hosts > wanted && beyond(servo) > 0 })
            .filter(|servo| (!is_ready(servo) || ready > wanted) && !groups::is_still_needed(&draft.state, servo))
            .filter(|servo| wanted == 0 || !is_only_at_home(servo))
            .max_by_key(|servo| (is_lost(servo), !is_ready(servo), beyond(servo), servo.id));
        let Some(victim) = victim else { return };
        if !draft.decide(Op::DrainServo { servo: victim.id, version: victim.version }) {
            return;
        }
    }
}

/// The servos of a deployment that should run, without one-offs.
pub(super) fn servos_of_deployment<'a>(
    state: &'a State,
    app: &'a App,
    deployment: DeploymentId,
) -> impl Iterator<Item = Servo> + 'a {
    state
        .servos_of(&app.name)
        .filter(move |servo| servo.deployment == deployment && servo.one_off.is_none() && servo.desired.is_run())
        .map(|servo| Servo::clone(servo))
}

pub(super) fn servos_of_process<'a>(
    state: &'a State,
    app: &'a App,
    process: &'a ProcessName,
    deployment: DeploymentId,
) -> impl Iterator<Item = Servo> + 'a {
    servos_of_deployment(state, app, deployment).filter(move |servo| servo.process == *process)
}

/// Like [`servos_of_process`], without servos on hosts that are lost or being drained.
fn on_kept_hosts<'a>(
    state: &'a State,
    app: &'a App,
    process: &'a ProcessName,
    deployment: DeploymentId,
) -> impl Iterator<Item = Servo> + 'a {
    servos_of_process(state, app, process, deployment).filter(move |servo| !state.must_leave(servo))
}

/// A servo that exited and thereby fails the deployment.
fn first_failure(state: &State, deployment: &Deployment) -> Option<Servo> {
    let app = state.app(&deployment.app)?;
    servos_of_deployment(state, app, deployment.id)
        .filter(|servo| !state.host_is(&servo.host, HostState::Lost))
        .filter(|servo| servo.has_exited_by_itself() && !has_completed(state, servo))
        .find(|servo| !may_retry(state, servo))
}

/// Whether a servo has crashed in a way that may end once the services that start together with it are there.
fn may_retry(state: &State, servo: &Servo) -> bool {
    // From 126 on: a command that cannot be run, or a signal.
    matches!(&servo.status, ServoStatus::Exited(exit) if (0..126).contains(&exit.code))
        && state
            .release(&servo.app, servo.release)
            .is_some_and(|release| servo.restarts < release.settings.start_retries)
}

pub(crate) fn is_ready(state: &State, deployment: &Deployment) -> bool {
    let (Some(app), Some(release)) = (state.app(&deployment.app), state.release(&deployment.app, deployment.release))
    else {
        return false;
    };
    release.processes.keys().all(|process| {
        let ready = on_kept_hosts(state, app, process, deployment.id).filter(|servo| has_started(state, servo));
        ready.count() >= state.scale_of(app, deployment.id, process).count.total() as usize
    })
}

/// The release of a deployment that may get new servos: the live one, the one in progress, or a side release.
pub(crate) fn release_of(state: &State, app: &App, deployment: DeploymentId) -> Option<ReleaseNumber> {
    if let Some(live) = app.live.filter(|live| live.deployment == deployment) {
        return Some(live.release);
    }
    if let Some(release) = state.beside(&app.name, deployment).and_then(SideRelease::release) {
        return Some(release);
    }
    let under_way = state.deployment(deployment).filter(|row| app.deployment == Some(row.id) && !row.phase.is_over());
    under_way.map(|row| row.release)
}

/// Whether a release must be kept: it is in use, or among the newest.
pub(crate) fn needs_release(state: &State, app: &AppName, number: ReleaseNumber) -> bool {
    let mut newest = state.releases(app).rev().take(crate::state::retention::KEPT_PER_APP);
    is_in_use(state, app, number) || newest.any(|release| release.number == number)
}

/// Whether a release is live, a side release, being deployed, or still running somewhere.
pub(crate) fn is_in_use(state: &State, app: &AppName, number: ReleaseNumber) -> bool {
    let Some(row) = state.app(app) else { return false };
    let live = row.live.is_some_and(|live| live.release == number);
    let under_way = row.deployment.and_then(|id| state.deployment(id)).is_some_and(|row| row.release == number);
    let runs = state.servos_of(app).any(|servo| servo.release == number);
    let beside = state.edge().beside_of(app).iter().any(|beside| beside.release() == Some(number));
    let waits = state.step_of(app).is_some_and(|(_, step)| step.state == StepState::Built(number));
    live || under_way || beside || runs || waits
}
