//! Watches a new release for a while after the switch. If all its servos end in that time, or it turns out to be
//! worse, the previous release goes live again.

use pontoon_model::{App, DeploymentId, Phase, ProcessName, Servo, ServoStatus};

use super::comparison;
use super::rollout::servos_of_process;
use crate::planner::Draft;
use crate::planner::op::Op;

pub(crate) fn step(draft: &mut Draft<'_>, app: &App) {
    let Some(live) = app.live else { return };
    let Some(row) = draft.state.deployment(live.deployment).cloned() else { return };
    let (Phase::Watched { at, before, acknowledged, .. }, Some(release)) =
        (&row.phase, draft.state.release(&app.name, live.release).cloned())
    else {
        return;
    };
    let until = at.plus(release.settings.watch());
    // If another deployment has started, the user has seen the failure, and that deployment may be the fix.
    let is_newest = app.deployment.is_none_or(|id| id == row.id);
    let may_go_back = draft.input.now < until && is_newest && draft.state.release(&app.name, *before).is_some();
    if may_go_back
        && let Some(servo) = end_of_all(draft, app, row.id)
        && let ServoStatus::Exited(exit) = &servo.status
    {
        let change = match row.is_for_base_images() {
            true => "it got a renewed base image; it goes back to the previous one".to_owned(),
            false => format!("{} went live; {before} goes live again", row.release),
        };
        let reason = format!("servo {} ({}) on {} {exit}, soon after {change}", servo.id, servo.process, servo.host);
        let last_lines = exit.last_lines.clone();
        draft.decide(Op::BringBack { deployment: row.id, version: row.version, reason, last_lines });
    } else if may_go_back && let Some((why, last_lines)) = comparison::objection(draft, app, &row) {
        let reason = format!("{before} goes live again, since {why}");
        draft.decide(Op::BringBack { deployment: row.id, version: row.version, reason, last_lines });
    } else if draft.input.now < until {
        draft.wake(until);
    } else if *acknowledged {
        draft.decide(Op::EndWatch { deployment: row.id, version: row.version });
    }
}

/// A servo that has exited by itself, if no other is left that takes requests.
fn end_of_all(draft: &Draft<'_>, app: &App, deployment: DeploymentId) -> Option<Servo> {
    let web = ProcessName::web();
    let all = || servos_of_process(&draft.state, app, &web, deployment);
    let ended = all().find(Servo::has_exited_by_itself)?;
    (!all().any(|servo| servo.status.is_up())).then_some(ended)
}
