//! Converts projects to REST responses.

use pontoon_api::projects as api;
use pontoon_api::states::{ProjectDeployState, StepState as Shown};
use pontoon_core::State;
use pontoon_core::state::host_names::default_host_of;
use pontoon_core::state::progress::{has_completed, is_finished_job};
use pontoon_core::traffic::certificates;
use pontoon_model::{AppName, Domain, ProcessName, Project, ProjectDeploy, ProjectName, Servo, Step, StepState};

use crate::apps::convert::{WaitReasons, app, urls};
use crate::rest::caller::Caller;

pub(super) fn project(state: &State, row: &Project, waiting: &WaitReasons, caller: &Caller) -> api::Project {
    let services = row.services.iter().filter_map(|(name, one)| {
        let image = one.deployed.as_ref().map(|deployed| deployed.image.clone());
        Some(api::ProjectService { name: name.clone(), composed: true, image, ..service(state, &one.app)? })
    });
    let others = state
        .apps_in(&row.name)
        .map(|app| &app.name)
        .filter(|app| row.service_of(app).is_none() && caller.can_read(app));
    let services: Vec<_> = services.chain(others.filter_map(|app| service(state, app))).collect();
    // A token for some apps of `default` learns nothing of the others.
    let used = if caller.can_read_project(row) { state.usage_of(&row.name) } else { Default::default() };
    let data_owner = row.group.as_ref().map(|group| group.name.clone());
    let has_volumes = data_owner
        .iter()
        .chain(services.iter().map(|service| &service.app))
        .any(|owner| state.volumes_of(owner).is_some());
    api::Project {
        name: row.name.clone(),
        services,
        locked: row.is_locked,
        compose: row.compose.clone(),
        quota: row.quota,
        network: state.network_of(&row.name).cloned(),
        used: api::QuotaUse {
            apps: used.apps,
            servos: used.servos,
            memory: used.memory_bytes,
            disk: row.disk_used.map(|used| used.0),
        },
        host: row.group.as_ref().and_then(|group| group.host.clone()),
        has_volumes,
        data_owner,
        variables: row.variables.keys().cloned().collect(),
        grants: row.grants.clone(),
        needs_admin: row.needs_admin(),
        template: row.template.clone(),
        deploy: row.deploy.as_ref().map(|row| deploy(state, row, waiting)),
    }
}

/// `default`, with those of its apps that the caller may read.
pub(super) fn other_apps(state: &State, caller: &Caller) -> api::Project {
    project(state, &Project::new(ProjectName::of_other_apps(), Default::default()), &WaitReasons::new(), caller)
}

fn service(state: &State, name: &AppName) -> Option<api::ProjectService> {
    let row = state.app(name)?;
    let (shown, release) = (app(state, row, &WaitReasons::new()), state.live_release(name));
    let processes = || release.into_iter().flat_map(|release| release.processes.keys());
    let is_release_command = release.is_some() && processes().all(|process| *process == ProcessName::release());
    Some(api::ProjectService {
        name: name.to_string(),
        app: name.clone(),
        composed: false,
        image: None,
        live: shown.live,
        ready: shown.ready,
        wanted: processes().map(|process| row.scale_of(process).count.total()).sum::<u32>()
            * shown.members.unwrap_or(1),
        completed: is_release_command || has_finished(state, name),
        url: processes().any(|process| *process == ProcessName::web()).then(|| url_of_app(state, name)),
    })
}

/// Whether the app is a job whose servos have all ended with code 0.
pub(super) fn has_finished(state: &State, app: &AppName) -> bool {
    let mut servos = state.servos_of(app).filter(|servo| state.is_live(servo) && servo.one_off.is_none()).peekable();
    servos.peek().is_some() && servos.all(|servo| is_finished_job(state, servo))
}

/// At one of its own domains, if it has any.
pub(super) fn url_of_app(state: &State, app: &AppName) -> String {
    let own = state.edge().main_domains_of(app).map(|row| &row.domain).find(|domain| !domain.host().contains('*'));
    own.map_or_else(|| format!("{}/", url_of(state, &default_host_of(state, app))), |own| url_at(state, own))
}

pub(super) fn url_at(state: &State, domain: &Domain) -> String {
    format!("{}{}", url_of(state, domain.host()), domain.path())
}

/// Without a slash at its end. Apps put it into their links, so it has HTTPS if there is or will be a certificate.
pub(super) fn url_of(state: &State, host: &str) -> String {
    if certificates::is_expected(state, host) {
        // The dashboard is behind the same balancers, so its address tells their HTTPS port.
        let port = state.edge().dashboard().map(|dashboard| dashboard.port).filter(|port| *port != 443);
        return port.map_or_else(|| format!("https://{host}"), |port| format!("https://{host}:{port}"));
    }
    urls(state, host).first().map_or(format!("http://{host}"), |url| url.trim_end_matches('/').to_owned())
}

fn deploy(state: &State, row: &ProjectDeploy, waiting: &WaitReasons) -> api::ProjectDeploy {
    let overall = match (row.is_over(), row.steps.values().all(|step| step.state.has_succeeded())) {
        (false, _) => ProjectDeployState::Running,
        (true, true) => ProjectDeployState::Done,
        (true, false) if row.steps.values().any(|step| matches!(step.state, StepState::Failed(_))) => {
            ProjectDeployState::Failed
        }
        (true, false) => ProjectDeployState::Cancelled,
    };
    let step = |(service, step): (&String, &Step)| {
        let why_it_waits = || waiting.get(&step.app).map(|reasons| reasons.join("; "));
        let (state, reason) = match &step.state {
            StepState::Building => (Shown::Building, why_it_waits()),
            StepState::Built(_) => (Shown::Waiting, awaited(row, step)),
            StepState::Starting => (Shown::Starting, why_it_waits().or_else(|| last_exit(state, step))),
            StepState::Done => (Shown::Done, None),
            StepState::Unchanged => (Shown::Unchanged, None),
            StepState::Failed(why) => (Shown::Failed, Some(why.clone())),
            StepState::Skipped => (Shown::Skipped, None),
        };
        let (service, app) = (service.clone(), step.app.clone());
        api::Step { service, app, state, build: step.build, deployment: step.deployment, reason }
    };
    api::ProjectDeploy {
        id: row.id,
        state: overall,
        started_at: row.started_at.0,
        steps: row.steps.iter().map(step).collect(),
    }
}

fn awaited(deploy: &ProjectDeploy, step: &Step) -> Option<String> {
    let needs = step.change.iter().flat_map(|change| change.needs.keys());
    let open = needs.filter(|need| deploy.steps.get(*need).is_some_and(|need| !need.state.is_over()));
    let names: Vec<&str> = open.map(String::as_str).collect();
    (!names.is_empty()).then(|| format!("it depends on {}", names.join(", ")))
}

fn last_exit(state: &State, step: &Step) -> Option<String> {
    let is_started_again = |servo: &Servo| servo.one_off.is_none() && !has_completed(state, servo);
    let mut servos = state.servos_of(&step.app).filter(|servo| Some(servo.deployment) == step.deployment);
    let exit = servos.find_map(|servo| servo.last_exit.as_ref().filter(|_| is_started_again(servo)))?;
    Some(format!("it has exited with code {}, and is started again", exit.code))
}
