//! Converts rows of the state to REST responses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pontoon_api as api;
use pontoon_api::builds::runtimes;
use pontoon_api::states::ReleaseState;
use pontoon_core::State;
use pontoon_core::apps::built_in;
use pontoon_core::apps::plan::rollout;
use pontoon_core::data::adoption;
use pontoon_core::state::host_names::default_host;
use pontoon_core::state::progress::{has_completed, is_finished_job};
use pontoon_core::traffic::https;
use pontoon_model::{
    App, AppName, Deployment, Exit, Fate, MemoryBytes, Phase, ProcessName, Release, Scale, Servo, ServoStatus,
    Timestamp,
};

const USUAL_START: Duration = Duration::from_secs(5);

pub(crate) type WaitReasons = BTreeMap<AppName, Vec<String>>;

pub(crate) fn app(state: &State, app: &App, waiting: &WaitReasons) -> api::App {
    let host = default_host(state, app);
    let processes: BTreeSet<&ProcessName> = match state.live_release(&app.name) {
        // The scale of a process type that it has dropped is kept for a rollback, but nothing runs by it.
        Some(live) => live.processes.keys().collect(),
        None => {
            let newest = state.releases(&app.name).last();
            app.scale.keys().chain(newest.into_iter().flat_map(|release| release.processes.keys())).collect()
        }
    };
    let scale = processes.into_iter().map(|process| {
        let Scale { count, size } = app.scale_of(process);
        let scale = api::AppScale { count: count.anywhere, sites: count.in_site, memory: size.memory, cpu: size.cpu };
        (process.clone(), scale)
    });
    let ready = state.servos_of(&app.name).filter(|servo| state.is_ready(servo) && state.is_live(servo)).count();
    let live = state.live_release(&app.name);
    api::App {
        project: app.project.clone(),
        name: app.name.clone(),
        created_at: app.created_at.0,
        urls: urls_of_app(state, app),
        live: app.live.map(|live| live.release),
        released_at: live.map(|live| live.created_at.0),
        commit: live.and_then(|live| live.settings.commit.clone()),
        newest: state.releases(&app.name).next_back().map(|release| release.number),
        deployment: app.deployment,
        failed_build: state.failed_deploy(&app.name).map(|build| build.id),
        scale: scale.collect(),
        labels: app.labels.clone(),
        locked: state.is_locked(&app.name),
        protected: app.is_protected,
        ready: u32::try_from(ready).unwrap_or(u32::MAX),
        waiting: waiting.get(&app.name).cloned().unwrap_or_default(),
        domains: vec![host],
        members: state.replication_of(&app.name).map(|row| row.layout.members() as u32),
    }
}

/// Its best address first.
pub(crate) fn urls_of_app(state: &State, app: &App) -> Vec<String> {
    let main = https::main_host(state, &app.name, now()).map(|host| secure_urls(state, host));
    main.into_iter().flatten().chain(urls(state, &default_host(state, app))).collect()
}

/// The URLs at which a host name is reached: with HTTPS if it has a certificate.
pub(crate) fn urls(state: &State, host: &str) -> Vec<String> {
    let secure = secure_urls(state, host);
    if !secure.is_empty() {
        return secure;
    }
    at_ports(("http", 80), host, state.balancers().map(|balancer| balancer.listen.port()).collect())
}

fn secure_urls(state: &State, host: &str) -> Vec<String> {
    if !https::is_secure(state, host, now()) {
        return Vec::new();
    }
    at_ports(("https", 443), host, state.balancers().filter_map(|balancer| balancer.https_port).collect())
}

fn at_ports((scheme, usual): (&str, u16), host: &str, ports: BTreeSet<u16>) -> Vec<String> {
    let url = |port| if port == usual { format!("{scheme}://{host}/") } else { format!("{scheme}://{host}:{port}/") };
    ports.into_iter().map(url).collect()
}

fn now() -> Timestamp {
    Timestamp(pontoon_kit::clock::unix_millis())
}

pub(crate) fn deployment(state: &State, app: &App, row: &Deployment, waiting: &WaitReasons) -> api::Deployment {
    let (reason, last_lines) = match &row.phase {
        Phase::Failed { reason, last_lines, .. } => (Some(reason.clone()), last_lines.clone()),
        phase if phase.is_over() => (None, Vec::new()),
        _ => (waiting.get(&row.app).map(|all| all.join("; ")).or_else(|| awaited_check(state, row)), Vec::new()),
    };
    let processes = state.release(&row.app, row.release).map(|release| release.processes.keys());
    let wanted =
        processes.into_iter().flatten().map(|process| state.scale_of(app, row.id, process).count.total()).sum();
    let wanted = state.replicated(&row.app).map_or(wanted, |service| service.members.len() as u32);
    let up: Vec<_> = state
        .servos_of(&row.app)
        .filter(|servo| servo.deployment == row.id && servo.one_off.is_none())
        .filter(|servo| state.is_ready(servo))
        .collect();
    let mut servos = state.servos_of(&row.app).filter(|servo| servo.deployment == row.id && servo.one_off.is_none());
    let completed = servos.find(|servo| has_completed(state, servo) && !is_finished_job(state, servo)).map(|servo| {
        format!("servo {} exited with code 0; it is restarted with a backoff of up to a minute", servo.id)
    });
    let unhealthy = up.iter().find_map(|servo| rollout::unhealthy(state, servo));
    let outdated = state.release(&row.app, row.release).and_then(|release| built_in::warning(state, release));
    api::Deployment {
        for_base_image: row.is_for_base_images(),
        rebuild: state.release(&row.app, row.release).and_then(|release| Some(built_in::rebuild(state, release)?.id)),
        user: row.user.clone(),
        id: row.id,
        app: row.app.clone(),
        release: row.release,
        state: row.phase.to_string().as_str().into(),
        ready: u32::try_from(up.len()).unwrap_or(u32::MAX),
        wanted,
        reason,
        last_lines,
        release_servo: match row.phase {
            Phase::Releasing { servo } => servo,
            Phase::Postdeploy { servo, .. } => Some(servo),
            _ => None,
        },
        watched: row.phase.before().is_some() && app.live.is_some_and(|live| live.deployment == row.id),
        warnings: [unhealthy, completed, outdated, old_code(state, app, row), unmigrated(state, app, row)]
            .into_iter()
            .flatten()
            .chain(unchecked(state, row))
            .chain(adopted(state, row))
            .chain(other_versions(state, app, row))
            .collect(),
        superseded: row.is_superseded(),
        cancelled: row.is_cancelled(),
        is_rollback: is_rollback(state, row),
        started_at: row.started_at.0,
        ended_at: match row.phase {
            Phase::Done { at } | Phase::Failed { at, .. } | Phase::Watched { at, .. } => Some(at.0),
            _ => None,
        },
    }
}

/// Later deployments of its release are restarts.
fn is_rollback(state: &State, row: &Deployment) -> bool {
    let release = state.release(&row.app, row.release);
    release.is_some_and(|release| matches!(release.reason, pontoon_model::ReleaseReason::Rollback { .. }))
        && state.first_deployment_of(&row.app, row.release).is_some_and(|first| first.id == row.id)
}

fn unchecked(state: &State, Deployment { is_unchecked, release, app, .. }: &Deployment) -> Option<String> {
    is_unchecked.then(|| {
        let reason = state.release(app, *release).map(|row| &row.reason);
        let undo = match reason {
            Some(pontoon_model::ReleaseReason::Env { .. }) => format!("`pontoon rollback --with-env --app {app}`"),
            _ => format!("`pontoon rollback --app {app}`"),
        };
        format!(
            "{release} got requests before its first page was checked, since it or its host did not answer in time. \
             Open that page; if it is broken, run {undo}"
        )
    })
}

fn unmigrated(state: &State, app: &App, row: &Deployment) -> Option<String> {
    (state.beside(&app.name, row.id).is_some() && state.is_unmigrated(app, row.release)).then(|| {
        "its release command was left out, since it could change the live release's databases. `pontoon promote` runs \
         it. To run it for a preview, deploy with --migrate, or with --env DATABASE_URL=… of a database that \
         the app does not use"
            .to_owned()
    })
}

/// The health check of a servo that takes longer to start than most.
fn awaited_check(state: &State, row: &Deployment) -> Option<String> {
    let is_slow =
        |servo: &&Arc<Servo>| servo.status == ServoStatus::Starting && now().since(servo.created_at) > USUAL_START;
    let mut own = state.servos_of(&row.app).filter(|servo| servo.deployment == row.id && servo.one_off.is_none());
    let (servo, release) = (own.find(is_slow)?, state.release(&row.app, row.release)?);
    let settings = &release.settings;
    let check = match &release.health.path {
        _ if !release.has_health_check(&servo.process) => return None,
        _ if settings.health_command.is_some() => "pass its health command".to_owned(),
        _ if settings.tcp_check || servo.process.is_tcp() => "accept a connection".to_owned(),
        // A query may hold a token, and viewers read this.
        Some(path) => format!("answer GET {} with a status below 400", path.split('?').next().unwrap_or_default()),
        None if settings.image_check.is_some() => "answer GET /, and pass its image's HEALTHCHECK".to_owned(),
        None => "answer GET / without a server error".to_owned(),
    };
    Some(format!("servo {} has {} s to {check}", servo.id, release.health.timeout.as_secs()))
}

/// What has become a volume for this deployment, and how to undo that.
fn adopted<'a>(state: &'a State, row: &'a Deployment) -> impl Iterator<Item = String> + 'a {
    let (app, owner) = (&row.app, state.data_owner(&row.app));
    row.adopted.iter().map(move |(volume, paths)| {
        format!(
            "{app} has written {}, so that is now in the volume {volume}; the app stays on one host, and is deployed in \
             place. If these files do not matter, `pontoon volume remove {volume} --app {owner}` undoes that",
            pontoon_model::list_paths(paths)
        )
    })
}

/// What the adoption for this deployment could not merge, as the database files of a canary and a live servo.
fn other_versions(state: &State, app: &App, row: &Deployment) -> Option<String> {
    let mut copies = adoption::set_aside_of(state, app).map(|(_, copy)| copy);
    let copy = copies.find(|copy| copy.fate == Fate::Conflicting && !row.adopted.is_empty())?;
    Some(format!(
        "servo {} wrote other versions of files in {}, so the app runs without those. `pontoon volume adopt \
         --prefer {} --app {}` uses them instead",
        copy.servo,
        copy.describe_paths(),
        copy.name(),
        app.name
    ))
}

/// A change of variables or a restart after a failed deploy must not look as if it had mended that.
fn old_code(state: &State, app: &App, row: &Deployment) -> Option<String> {
    let failed = state.failed_deploy(&app.name)?;
    let is_later = app.live?.deployment == row.id && row.started_at >= failed.created_at;
    let is_rollback =
        matches!(state.release(&app.name, row.release)?.reason, pontoon_model::ReleaseReason::Rollback { .. });
    (is_later && !is_rollback).then(|| api::App::old_code_warning(&app.name, failed.id))
}

/// With the parts of an image.
pub(crate) fn bundle_size(release: &Release) -> MemoryBytes {
    release.blobs_for(None).map(|blob| blob.size).sum()
}

/// The state of a release, and the deployment that is in progress or has failed.
fn outcome<'a>(state: &'a State, app: &App, release: &Release) -> (ReleaseState, Option<&'a Deployment>) {
    let (number, was_live) = (release.number, app.been_live.contains(&release.number));
    let is_first =
        |row: &Deployment| state.first_deployment_of(&app.name, number).is_some_and(|first| first.id == row.id);
    match state.deployment_of(&app.name, number).map(|row| &**row) {
        _ if app.live.is_some_and(|live| live.release == number) => (ReleaseState::Live, None),
        Some(row) if !row.phase.is_over() => (ReleaseState::Deploying, Some(row)),
        _ if state.edge().beside_of(&app.name).iter().any(|beside| beside.release() == Some(number)) => {
            (ReleaseState::Beside, None)
        }
        // A later deployment of a release that was live is a restart, whose failure is not that of the release.
        Some(row) if matches!(row.phase, Phase::Failed { .. }) && (!was_live || is_first(row)) => {
            (ReleaseState::Failed, Some(row))
        }
        _ if was_live => (ReleaseState::Replaced, None),
        _ => (ReleaseState::NeverLive, None),
    }
}

pub(crate) fn release(state: &State, app: &App, release: &Release) -> api::Release {
    let (release_state, deployment) = outcome(state, app, release);
    let mut was_live = app.been_live.range(..release.number).rev();
    let before = was_live.find_map(|number| state.release(&app.name, *number));
    let rollback_changes = state.live_release(&app.name).map(|live| {
        super::release_changes::of_entries("variables", &live.env, &state.env_after_rollback(app, release))
    });
    api::Release {
        user: release.settings.user.clone(),
        number: release.number,
        version: release.settings.version.clone(),
        created_at: release.created_at.0,
        live: app.live.is_some_and(|live| live.release == release.number),
        state: Some(release_state),
        deployment: deployment.map(|row| row.id),
        failure: match deployment.map(|row| &row.phase) {
            Some(Phase::Failed { reason, .. }) => Some(reason.clone()),
            _ => None,
        },
        reason: match (&release.reason, &release.settings.promoted_from) {
            (pontoon_model::ReleaseReason::Deploy { .. }, Some((from, number))) => {
                format!("promoted from {from} {number}")
            }
            (reason, _) => reason.to_string(),
        },
        language: release.language,
        runtime: runtimes::label(&release.settings.builder_of(release.language)),
        bundle: release.bundle.digest,
        bundle_size: bundle_size(release).0,
        commit: release.settings.commit.clone(),
        changes: before.map(|before| super::release_changes::between(before, release)).unwrap_or_default(),
        rollback_changes: rollback_changes.unwrap_or_default(),
        reads_platform_files: release.settings.reads_platform_files,
        has_framework_defaults: release.settings.has_framework_defaults,
        follows_declarations: release.settings.follows_declarations,
        toolchains: release.settings.toolchains.clone(),
    }
}

pub(crate) fn exit(exit: &Exit) -> api::Exit {
    api::Exit { code: exit.code.max(-1), reason: exit.reason.clone(), last_lines: exit.last_lines.clone() }
}

/// The command of a one-off as its user wrote it.
pub(crate) fn one_off_command(line: &str) -> String {
    pontoon_terminal::awaited_command(line).unwrap_or_else(|| line.to_owned())
}

pub(crate) fn servo(state: &State, servo: &Servo) -> api::Servo {
    api::Servo {
        id: servo.id,
        app: servo.app.clone(),
        process: servo.process.clone(),
        release: servo.release,
        host: servo.host.clone(),
        site: servo.site.clone(),
        state: state.servo_word(servo).into(),
        routed: state.is_routed(servo),
        address: servo.address.map(|address| address.to_string()),
        memory: servo.size.memory,
        limits_enforced: servo.limits_enforced,
        note: None,
        restarts: servo.restarts,
        created_at: servo.created_at.0,
        exit: match &servo.status {
            ServoStatus::Exited(how) => Some(exit(how)),
            _ => servo.last_exit.as_deref().map(exit),
        },
        one_off: servo.one_off.as_deref().map(one_off_command),
    }
}
