//! Gives groups their hosts, and advances the deploys of projects.

use std::time::Duration;

use pontoon_model::{AppName, BuildOutcome, BuildState, Condition, Phase, ProjectDeploy, ProjectName, Step, StepState};

use crate::placement::groups;
use crate::planner::Draft;
use crate::planner::op::{Op, ProjectChange};
use crate::rules::writers;
use crate::state::State;

/// A service counts as started when it is ready, or after this time: its health check may need a service that waits for its start.
const STARTED_AFTER: Duration = Duration::from_secs(30);

pub(crate) fn step(draft: &mut Draft<'_>) {
    for project in draft.state.projects.clone().values() {
        if let Some(host) = groups::next_host(&draft.state, project) {
            decide(draft, &project.name, ProjectChange::Place { host });
        }
        if let Some(deploy) = project.running_deploy() {
            advance(draft, &project.name, deploy);
        }
    }
}

fn decide(draft: &mut Draft<'_>, project: &ProjectName, change: ProjectChange) -> bool {
    draft.decide(Op::ChangeProject { project: project.clone(), change })
}

fn advance(draft: &mut Draft<'_>, project: &ProjectName, deploy: &ProjectDeploy) {
    for (service, step) in &deploy.steps {
        if let Some(outcome) = outcome(&draft.state, step) {
            decide(
                draft,
                project,
                ProjectChange::End { deploy: deploy.id, service: service.clone(), failure: outcome.err() },
            );
        }
    }
    // So a failed build changes nothing, and services start together.
    if deploy.steps.values().any(|step| step.state == StepState::Building) {
        return;
    }
    let mut is_moving = deploy.steps.values().any(|step| step.state == StepState::Starting);
    let mut blocked = None;
    for (service, step) in deploy.steps.iter().filter(|(_, step)| matches!(step.state, StepState::Built(_))) {
        let mut needs = step.change.iter().flat_map(|change| &change.needs);
        if !needs.all(|(need, condition)| deploy.steps.get(need).is_none_or(|need| is_met(draft, need, *condition))) {
            continue;
        }
        match writers::awaited_volume(&draft.state, &step.app) {
            Some((volume, other)) if !is_watched(&draft.state, other) => {
                let why = format!("{other} still has the volume {volume}; take it from there in a deploy of its own");
                blocked = Some(ProjectChange::End { deploy: deploy.id, service: service.clone(), failure: Some(why) });
                continue;
            }
            Some(_) => {}
            None => drop(decide(draft, project, ProjectChange::Start { deploy: deploy.id, service: service.clone() })),
        }
        is_moving = true;
    }
    // Services that swap their volumes would wait for each other for ever.
    if !is_moving && let Some(failure) = blocked {
        decide(draft, project, failure);
    }
}

/// Whether its previous release may still come back.
fn is_watched(state: &State, app: &AppName) -> bool {
    let live = state.app(app).and_then(|app| state.deployment(app.live?.deployment));
    live.is_some_and(|row| matches!(row.phase, Phase::Watched { .. }))
}

fn is_met(draft: &mut Draft<'_>, need: &Step, condition: Condition) -> bool {
    let deployment = need.deployment.and_then(|id| draft.state.deployment(id));
    let started_at = deployment.map(|row| row.started_at.plus(STARTED_AFTER));
    match started_at.filter(|_| condition == Condition::Started && need.state == StepState::Starting) {
        Some(at) if at > draft.input.now => {
            draft.wake(at);
            false
        }
        Some(_) => true,
        None => need.state.has_succeeded(),
    }
}

/// `None` while the step goes on.
fn outcome(state: &State, step: &Step) -> Option<Result<(), String>> {
    match (&step.state, step.deployment) {
        (StepState::Building, _) => match step.build.and_then(|id| state.build(id)).map(|build| &build.state) {
            Some(BuildState::Queued | BuildState::Running { .. }) => None,
            Some(BuildState::Ended { outcome: BuildOutcome::Failed { reason, .. }, .. }) => {
                Some(Err(format!("its build failed: {reason}")))
            }
            _ => Some(Err("its build is gone".into())),
        },
        (StepState::Starting, Some(id)) => match state.deployment(id).map(|row| &row.phase) {
            Some(Phase::Failed { reason, .. }) => Some(Err(reason.clone())),
            Some(phase) => phase.is_over().then_some(Ok(())),
            None => Some(Err("its deployment is gone".into())),
        },
        (StepState::Starting, None) => {
            let app = state.app(&step.app)?;
            let mut builds = state.unsettled.builds.iter().filter_map(|id| state.build(*id));
            let is_coming = app.deployment.is_some() || builds.any(|build| build.app == app.name);
            let failure = || Err(format!("it has not started; see `pontoon db show {}`", app.name));
            (!is_coming).then(|| app.live.map_or_else(failure, |_| Ok(())))
        }
        _ => None,
    }
}
