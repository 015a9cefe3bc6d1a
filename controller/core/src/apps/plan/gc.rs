//! Step 6: delete old releases, builds, deployments and balancers.

use std::time::Duration;

use pontoon_model::MachineRole;

use super::rollout;
use crate::planner::Draft;
use crate::planner::op::Op;
use crate::state::retention::{surplus, surplus_releases};

/// A balancer that is silent for this long is removed; it registers again when it returns. A revoked one is removed at once.
pub const BALANCER_KEPT: Duration = Duration::from_secs(24 * 3600);

pub(crate) fn step(draft: &mut Draft<'_>) {
    let apps = draft.apps();
    for app in &apps {
        let surplus = draft.state.app(app).map(|row| surplus_releases(&draft.state, row)).unwrap_or_default();
        for number in surplus {
            if !rollout::needs_release(&draft.state, app, number) {
                draft.decide(Op::ForgetRelease { app: app.clone(), number });
            }
        }
    }
    for app in &apps {
        // An image update needs the source of the live release.
        let live = draft.state.live_release(app).filter(|live| live.settings.image_tag.is_some());
        let needed = live.and_then(|live| draft.state.build_of(app, live.bundle.digest)).map(|build| build.id);
        for build in surplus(draft.state.unsettled.ended_builds(app)) {
            if Some(build) != needed {
                draft.decide(Op::ForgetBuild { build });
            }
        }
    }
    for app in &apps {
        for deployment in surplus(draft.state.unsettled.over_deployments(app)) {
            draft.decide(Op::ForgetDeployment { deployment });
        }
    }
    forget_balancers(draft);
}

fn forget_balancers(draft: &mut Draft<'_>) {
    for balancer in draft.state.clone().balancers() {
        let heard = draft.observed.balancers.get(&balancer.name).map_or(draft.input.leader_since, |sign| sign.heard_at);
        let gone = draft.state.trust.is_shut_out(MachineRole::Balancer, balancer.name.as_str());
        if gone || draft.input.now.since(heard) >= BALANCER_KEPT {
            draft.decide(Op::ForgetBalancer { name: balancer.name.clone(), version: balancer.version });
        }
    }
}
