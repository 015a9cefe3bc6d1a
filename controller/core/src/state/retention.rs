//! Which releases, builds and deployments the state keeps.

use pontoon_model::{App, ReleaseNumber};

use super::State;

/// Releases, ended builds and ended deployments kept per app (as many as Heroku shows; each bundle costs disk). In addition, the
/// same number of releases that were live are kept: however many deploys fail, a rollback stays possible.
pub const KEPT_PER_APP: usize = 10;

/// Releases that are neither among the newest nor among the newest that were live, newest first. Only the planner uses this
/// rule. `apply` keeps its old check of `Op::ForgetRelease`, so that controllers of different versions agree.
pub(crate) fn surplus_releases(state: &State, app: &App) -> Vec<ReleaseNumber> {
    let older = surplus(state.releases(&app.name).map(|release| release.number));
    if older.is_empty() {
        return older; // The common case, and this runs at every change of an app.
    }
    let kept = |number: &&ReleaseNumber| state.release(&app.name, **number).is_some();
    let been_live: Vec<_> = app.been_live.iter().rev().filter(kept).take(KEPT_PER_APP).collect();
    // A promoted side release may be old, so the release to roll back to may be older than all of `been_live`.
    let back = app.rolls_back_to();
    older.into_iter().filter(|number| !been_live.contains(&number) && Some(*number) != back).collect()
}

/// All but the newest [`KEPT_PER_APP`] rows. The input is oldest first, the result newest first.
pub(crate) fn surplus<Id>(rows: impl DoubleEndedIterator<Item = Id>) -> Vec<Id> {
    rows.rev().skip(KEPT_PER_APP).collect()
}
