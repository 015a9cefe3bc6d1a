//! Chooses hosts in clusters with several architectures. A release is built for one of them, unless its bundle runs everywhere. It is built
//! for another one once a servo would be better there, or can only be there.

use std::sync::Arc;

use pontoon_model::{Architecture, BuildState, Host, OtherArchitecture, Release};

use crate::placement::{self, NoFit, RunsOn, Spread, Want};
use crate::planner::Draft;
use crate::planner::op::Op;

/// Chooses the host of a servo. `can_wait` is false for servos of the live release: they wait for a build only if no host fits without it.
pub(crate) fn choose_host(
    draft: &mut Draft<'_>,
    release: &Release,
    want: &Want<'_>,
    can_wait: bool,
) -> Result<Arc<Host>, NoFit> {
    let fitting = draft.choose_host(want);
    if release.settings.architecture.is_none() {
        return fitting;
    }
    let best = placement::choose(&draft.state, &Want { runs_on: RunsOn::Rebuilt(release), ..*want }).ok();
    let Some(best) = best.filter(|host| release.bundle_for(host.facts.architecture.as_ref()).is_none()) else {
        return fitting;
    };
    let spread = Spread::of(&draft.state, want);
    let is_better = fitting.as_ref().map_or(true, |host| can_wait && spread.at(&best) < spread.at(host));
    match best.facts.architecture.clone().filter(|_| is_better) {
        Some(architecture) if is_being_built(draft, release, &architecture) => Err(NoFit::awaiting(architecture)),
        _ => fitting,
    }
}

/// Starts the build if there was none. False if it has failed, or if the source is gone.
fn is_being_built(draft: &mut Draft<'_>, release: &Release, architecture: &Architecture) -> bool {
    let wanted = OtherArchitecture { bundle: release.bundle.digest, architecture: architecture.clone() };
    match draft.state.rebuild(&release.app, &wanted) {
        Some(build) => !matches!(build.state, BuildState::Ended { .. }),
        None => draft.decide(Op::Rebuild {
            app: release.app.clone(),
            release: release.number,
            architecture: wanted.architecture,
        }),
    }
}
