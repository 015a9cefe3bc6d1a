//! A release must not be worse than the live one (decision 0078). The leader looks at both; this says which deployments
//! wait for its verdict, and what follows from it.

use std::sync::Arc;

use pontoon_model::{App, Build, BuildPurpose, Deployment, ProcessName, Release, ReleaseReason};

use crate::level::SAFE_DEFAULTS;
use crate::planner::Draft;
use crate::planner::observed::Verdict;
use crate::planner::op::Op;
use crate::state::State;

/// The deployments that need a verdict now: those that are on their way to visitors, and those that are watched.
pub fn due(state: &State) -> impl Iterator<Item = &Arc<Deployment>> {
    state.unsettled.apps.iter().filter_map(|name| state.app(name)).flat_map(move |app| {
        let canaries = state.edge().beside_of(&app.name).iter().filter(|one| one.share > 0 && !one.is_serving());
        let starting = canaries.filter_map(|one| one.deployment()).chain(app.deployment);
        let watched =
            app.live.and_then(|live| state.deployment(live.deployment)).filter(|row| row.phase.before().is_some());
        starting.filter_map(|id| state.deployment(id)).chain(watched).filter(move |row| is_compared(state, app, row))
    })
}

/// Only what somebody has changed on purpose is compared. A rollback, a restart or a new password must not be held up.
fn is_compared(state: &State, app: &App, deployment: &Deployment) -> bool {
    let Some(release) = state.release(&app.name, deployment.release) else { return false };
    let is_change = match &release.reason {
        ReleaseReason::Deploy { .. } => !is_forced(state, release),
        ReleaseReason::Env { keys } => !keys.iter().any(|key| app.managed_env.contains_key(key)),
        _ => false,
    };
    let is_restart = app.been_live.contains(&release.number) && deployment.phase.before().is_none();
    let is_preview = app.deployment != Some(deployment.id)
        && state.beside(&app.name, deployment.id).is_some_and(|one| one.share == 0);
    let web = ProcessName::web();
    let takes_requests = release.processes.contains_key(&web) && app.scale_of(&web).count.total() > 0;
    state.feature_level() >= SAFE_DEFAULTS
        && is_change
        && takes_requests
        && !(is_restart || is_preview || deployment.is_for_base_images() || release.settings.service.is_some())
}

pub(crate) fn is_forced(state: &State, release: &Release) -> bool {
    build_of(state, release).is_some_and(|build| build.settings.is_forced)
}

fn was_preview(state: &State, release: &Release) -> bool {
    let purpose = build_of(state, release).and_then(|build| build.settings.purpose);
    matches!(purpose, Some(BuildPurpose::Side { share: 0, .. }))
}

fn build_of<'a>(state: &'a State, release: &Release) -> Option<&'a Arc<Build>> {
    let ReleaseReason::Deploy { build } = release.reason else { return None };
    state.build(build)
}

pub(super) fn is_pending(draft: &Draft<'_>, app: &App, deployment: &Deployment) -> bool {
    let has_none = draft.observed.verdicts.as_ref().is_some_and(|all| !all.contains_key(&deployment.id));
    has_none && is_compared(&draft.state, app, deployment)
}

pub(super) fn allows_switch(draft: &mut Draft<'_>, app: &App, deployment: &Deployment) -> bool {
    let verdict = draft.observed.verdicts.as_ref().and_then(|all| all.get(&deployment.id));
    if verdict == Some(&Verdict::Unchecked) && !deployment.is_unchecked {
        draft.decide(Op::SkipComparison { deployment: deployment.id, version: deployment.version });
        return false;
    }
    if !is_pending(draft, app, deployment) {
        return true;
    }
    draft.explain_wait(&app.name, format!("{} is being visited, before it gets requests", deployment.release));
    false
}

/// Why it is worse, with the way to overrule that, and the app's last output.
pub(super) fn objection(draft: &Draft<'_>, app: &App, deployment: &Deployment) -> Option<(String, Vec<String>)> {
    let Verdict::Worse { evidence, last_lines, finding } = draft.observed.verdicts.as_ref()?.get(&deployment.id)?
    else {
        return None;
    };
    let release = draft.state.release(&app.name, deployment.release)?;
    let overrule = match (&release.reason, finding.as_ref().filter(|_| release.is_compose_service())) {
        (_, Some(id)) => {
            format!("run `pontoon finding dismiss {} --app {}`, and deploy again", id, app.name)
        }
        (ReleaseReason::Env { .. }, _) => {
            "set the variables again with `pontoon env set --stage`, and then run `pontoon deploy . --force`".to_owned()
        }
        // A promotion cannot be retried.
        _ if was_preview(&draft.state, release) => format!(
            "deploy the preview's source again, with `pontoon deploy . --force`. The preview has ended; \
             `pontoon preview start {} --app {}` starts it again",
            release.number, app.name
        ),
        _ => format!("`pontoon deploy --retry --force --app {}` overrules this check", app.name),
    };
    let reason = format!("{evidence}. If that is intended, {overrule}");
    is_compared(&draft.state, app, deployment).then(|| (reason, last_lines.clone()))
}
