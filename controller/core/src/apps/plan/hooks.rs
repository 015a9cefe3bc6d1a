//! Commands that run once in a deployment, each in a one-off servo of the new release. If one fails, the old release stays live.
//!
//! The release command (mostly migrations) runs before any other servo of the release starts; the postdeploy command when all of them
//! are ready, before traffic moves.

use std::time::Duration;

use pontoon_model::{
    App, Deployment, Desired, HostState, Phase, ProcessName, Release, ReleaseReason, Servo, ServoStatus,
};

use super::rollout::{fail, wait_or_give_up};
use crate::placement::{RunsOn, Want, lending};
use crate::planner::Draft;
use crate::planner::op::Op;
use crate::state::State;

/// A backup that is slow or fails must not keep a hotfix out.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(5 * 60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Hook {
    Release,
    Postdeploy,
}

impl Hook {
    fn process(self) -> ProcessName {
        match self {
            Self::Release => ProcessName::release(),
            Self::Postdeploy => ProcessName::postdeploy(),
        }
    }
}

/// Runs the release command, and starts the other servos when it has succeeded.
pub(crate) fn release(draft: &mut Draft<'_>, app: &App, deployment: &Deployment) {
    let Phase::Releasing { servo } = deployment.phase else { return };
    let Some(id) = servo else {
        // Two migrations must not run at once: that of a superseded deployment ends first.
        return match running(&draft.state, app) {
            Some(other) => {
                draft.explain_wait(
                    &app.name,
                    format!("the release command of {} still runs ({})", other.release, other.id),
                );
                stop_in_time(draft, Hook::Release, &other, None);
            }
            None if waits_for_backup(draft, app, deployment) => {}
            None => place(draft, Hook::Release, app, deployment),
        };
    };
    if has_succeeded(draft, Hook::Release, deployment, id) {
        draft.decide(Op::StartDeployment { deployment: deployment.id, version: deployment.version });
    }
}

/// A restore point is of use only after a base backup, which a database takes soon after it was created or restored.
fn waits_for_backup(draft: &mut Draft<'_>, app: &App, deployment: &Deployment) -> bool {
    let release = draft.state.release(&app.name, deployment.release);
    let is_new_code = release.is_some_and(|release| matches!(release.reason, ReleaseReason::Deploy { .. }));
    let until = deployment.started_at.plus(BACKUP_TIMEOUT);
    if !is_new_code || app.live.is_none() || draft.input.now >= until {
        return false;
    }
    let Some(database) = draft.state.database_without_base(&app.name) else { return false };
    let why = format!("the release command waits for a backup of {database}, so that it can be undone");
    draft.explain_wait(&app.name, why);
    draft.wake(until);
    true
}

/// Before a new image gets the app's volumes. Fails the deployment if the snapshot has failed.
pub(super) fn waits_for_snapshot(draft: &mut Draft<'_>, app: &App, deployment: &Deployment) -> bool {
    match draft.state.awaited_snapshot(app).filter(|_| !draft.observed.is_forecast) {
        None => return false,
        Some(Ok(())) => draft.explain_wait(&app.name, "its volumes get a snapshot before the new image starts".into()),
        Some(Err(why)) => {
            let reason = format!(
                "the new image was not started, since the snapshot before it has failed: {why}. Fix that, or set \
                 `every` of its snapshots to 0, and deploy again"
            );
            fail(draft, deployment, reason, Vec::new());
        }
    }
    true
}

/// Whether traffic may move to a release whose servos are ready. Only new versions have to pass the postdeploy command, and those that
/// are to go live.
pub(super) fn allow_switch(draft: &mut Draft<'_>, app: &App, release: &Release, deployment: &Deployment) -> bool {
    let is_new = matches!(release.reason, ReleaseReason::Deploy { .. });
    if release.settings.postdeploy.is_none() || !is_new || app.deployment != Some(deployment.id) {
        return true;
    }
    match deployment.phase {
        Phase::Postdeploy { servo, .. } => has_succeeded(draft, Hook::Postdeploy, deployment, servo),
        _ => {
            place(draft, Hook::Postdeploy, app, deployment);
            false
        }
    }
}

/// Checks how a command has ended. Fails the deployment if it has not succeeded.
fn has_succeeded(draft: &mut Draft<'_>, hook: Hook, deployment: &Deployment, id: pontoon_model::ServoId) -> bool {
    let process = hook.process();
    let Some(servo) = draft.state.servo(id).cloned() else {
        fail(draft, deployment, format!("its {process} command was stopped"), Vec::new());
        return false;
    };
    match &servo.status {
        ServoStatus::Exited(exit) if exit.code == 0 => return true,
        ServoStatus::Exited(exit) => {
            fail(draft, deployment, format!("its {process} command {exit}"), exit.last_lines.clone());
        }
        _ if draft.state.host_is(&servo.host, HostState::Lost) => {
            let reason = format!(
                "host {} was lost while it ran the {process} command, which may be half done; check that, then deploy again",
                servo.host
            );
            fail(draft, deployment, reason, Vec::new());
        }
        _ if !servo.desired.is_run() => {
            fail(draft, deployment, format!("its {process} command was stopped"), Vec::new());
        }
        _ => stop_in_time(draft, hook, &servo, Some(deployment)),
    }
    false
}

fn place(draft: &mut Draft<'_>, hook: Hook, app: &App, deployment: &Deployment) {
    let (process, web) = (hook.process(), ProcessName::web());
    let size = app.scale.get(&process).or_else(|| app.scale.get(&web)).map(|scale| scale.size).unwrap_or_default();
    let release = draft.state.release(&app.name, deployment.release).cloned();
    let runs_on = release.as_deref().map_or(RunsOn::Any, RunsOn::Release);
    let want = Want { app: &app.name, process: &process, deployment: deployment.id, size, site: None, runs_on };
    match draft.choose_host(&want).or_else(|no_fit| lending::lender(&draft.state, &want).ok_or(no_fit)) {
        Ok(host) => {
            let (deployment, version, host) = (deployment.id, deployment.version, host.name.clone());
            draft.decide(match hook {
                Hook::Release => Op::RunReleaseCommand { deployment, version, host, size },
                Hook::Postdeploy => Op::RunPostdeploy { deployment, version, host, size },
            });
        }
        Err(no_fit) => {
            let waits = format!("the {process} command of {} is waiting for capacity: {no_fit}", deployment.release);
            draft.explain_wait(&app.name, waits);
            wait_or_give_up(draft, deployment, &no_fit);
        }
    }
}

fn running(state: &State, app: &App) -> Option<Servo> {
    let is_release_command = |servo: &&std::sync::Arc<Servo>| {
        servo.one_off.is_some()
            && servo.process == ProcessName::release()
            && !matches!(servo.status, ServoStatus::Exited(_) | ServoStatus::Gone)
            && !state.host_is(&servo.host, HostState::Lost)
    };
    state.servos_of(&app.name).find(is_release_command).map(|servo| Servo::clone(servo))
}

/// Stops a command after its timeout, and fails the deployment that waits for it.
fn stop_in_time(draft: &mut Draft<'_>, hook: Hook, servo: &Servo, deployment: Option<&Deployment>) {
    let settings = draft.state.release(&servo.app, servo.release).map(|release| release.settings.clone());
    let limit = settings.unwrap_or_default().release_timeout();
    let until = servo.created_at.plus(limit);
    if draft.input.now < until {
        return draft.wake(until);
    }
    if servo.desired == Desired::Run {
        draft.decide(Op::StopServo { servo: servo.id, version: servo.version });
    }
    if let Some(deployment) = deployment {
        let reason = format!(
            "its {} command did not exit within {} s; if it needs longer, raise [deploy] release_timeout in pontoon.toml",
            hook.process(),
            limit.as_secs()
        );
        fail(draft, deployment, reason, Vec::new());
    }
}
