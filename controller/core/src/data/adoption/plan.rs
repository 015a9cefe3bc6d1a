//! The planner's part: it leaves the servos of an app alone until their data is safe.

use pontoon_model::AppName;

use super::{Due, due, keepers, obstacle};
use crate::apps::plan::rollout;
use crate::planner::Draft;

/// Whether the app must wait. If its data cannot be adopted, the deployment that would replace its servo fails.
pub(crate) fn holds(draft: &mut Draft<'_>, name: &AppName) -> bool {
    let Some(app) = draft.state.app(name).cloned() else { return false };
    let moving = "the files that it has written are moving into a volume";
    if draft.state.adoption_of(name).is_some() {
        explain(draft, name, moving.to_owned());
        return true;
    }
    match due(&draft.state, &app, draft.input.now) {
        None => return false,
        Some(Due::Check(_)) => return !draft.observed.is_forecast,
        Some(Due::Adoption) => {}
    }
    let Some(why) = obstacle(&draft.state, &app, draft.input.now) else {
        explain(draft, name, moving.to_owned());
        return true;
    };
    let reason = format!(
        "the files that {name} has written outside its volumes cannot be kept: {why}. Try again when that is fixed. \
         `pontoon finding list --app {name}` shows the files; dismiss only those that do not matter"
    );
    if let Some(deployment) = app.deployment.and_then(|id| draft.state.deployment(id)).cloned() {
        rollout::fail(draft, &deployment, reason, Vec::new());
        return true;
    }
    explain(draft, name, reason);
    // Files that are already set aside stay there, and must not keep the app down.
    let has_data = app.files.check.is_some_and(|check| check.has_data);
    let runs = |servo: &pontoon_model::Servo| servo.desired.is_run() && servo.status.is_up();
    let main = draft.state.live_release(name).and_then(|release| release.main_process());
    has_data && keepers(&draft.state, name).any(|servo| Some(&servo.process) == main && runs(servo))
}

/// A settled app waits for nothing.
fn explain(draft: &mut Draft<'_>, name: &AppName, why: String) {
    if draft.state.unsettled.apps.contains(name) {
        draft.explain_wait(name, why);
    }
}
