//! A one-off has only the app's volumes. So the data that its servo has written elsewhere is adopted first.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_core::State;
use pontoon_core::data::adoption;
use pontoon_model::{AppName, list_paths};
use pontoon_proto::ReportedUsage;

use super::unkept;
use crate::rest::Api;
use crate::rest::extract::Key;

/// Less than clients wait for an answer. After this time, the core refuses the one-off.
const LONGEST_WAIT: Duration = Duration::from_secs(10);

/// The paths that the app's servos have written, and that no volume has.
fn not_adopted<'a>(state: &'a State, reports: &'a [ReportedUsage], app: &AppName) -> BTreeSet<&'a String> {
    let own = unkept::written(state, reports).filter(|(servo, _)| servo.app == *app);
    own.map(|(_, place)| &place.path).filter(|path| !adoption::is_adopted(state, app, path)).collect()
}

/// Returns a note if the app has such data. A command runs without it if it cannot be adopted, since that command may
/// be the repair.
pub(super) async fn adopt(api: &Api, key: Key, name: &AppName) -> Option<String> {
    let cluster = &api.cluster;
    if cluster.feed.look(|state| key.is_answered(state) || state.feature_level() < pontoon_core::level::ADOPTION) {
        return None;
    }
    let (reports, state) = (api.usage.of_all(api.consensus.id(), &api.members.peers).await, cluster.feed.snapshot());
    let paths = not_adopted(&state, &reports, name);
    let start = adoption::before_one_off(&state, state.app(name)?, cluster.feed.now()).filter(|_| !paths.is_empty());
    if let Some(start) = start
        && let Err(error) = cluster.propose(Key::none(), start).await
    {
        tracing::debug!(?error, app = %name, "could not start an adoption for a one-off");
    }
    cluster.until(LONGEST_WAIT, |state| state.adoption_of(name).is_none().then_some(())).await;
    let state = cluster.feed.snapshot();
    let (kept, left): (Vec<_>, Vec<_>) = paths.into_iter().partition(|path| adoption::is_adopted(&state, name, path));
    if !left.is_empty() {
        return Some(format!(
            "warning: this command does not see {}, and what it writes there is lost. `pontoon finding list --app \
             {name}` says how to keep those files",
            list_paths(left)
        ));
    }
    (!kept.is_empty()).then(|| {
        format!(
            "{name} was restarted with {} in a volume, so that commands can use its files; see `pontoon volume show \
             --app {name}`",
            list_paths(kept)
        )
    })
}
