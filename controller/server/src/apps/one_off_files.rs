//! A one-off has only the app's volumes. So the data that its servo has written elsewhere is adopted first, and what it
//! writes elsewhere itself is named at its end.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_core::State;
use pontoon_core::data::adoption;
use pontoon_model::{AppName, Servo, list_paths};
use tokio::time::Instant;

use super::host_files;
use crate::rest::Api;
use crate::rest::extract::Key;

/// Less than clients wait for an answer. After this time, the core refuses the one-off.
const LONGEST_WAIT: Duration = Duration::from_secs(10);

/// Returns a note if the app has such data. A command runs without it if it cannot be adopted, since that command may
/// be the repair.
pub(super) async fn adopt(api: &Api, key: Key, name: &AppName) -> Option<String> {
    let cluster = &api.cluster;
    if cluster.feed.look(|state| key.is_answered(state) || state.feature_level() < pontoon_core::level::ADOPTION) {
        return None;
    }
    let (state, deadline) = (cluster.feed.snapshot(), Instant::now() + LONGEST_WAIT);
    let written = match host_files::of_live_servos(&api.tunnels, &state, state.app(name)?).await {
        Ok(written) => written,
        Err(error) => return Some(format!("warning: {error}. This command would not see such files")),
    };
    let state = cluster.feed.snapshot();
    let paths = written.iter().map(|place| &place.path).filter(|path| !adoption::is_adopted(&state, name, path));
    let paths = BTreeSet::from_iter(paths);
    let start = adoption::before_one_off(&state, state.app(name)?, cluster.feed.now()).filter(|_| !paths.is_empty());
    if let Some(start) = start
        && let Err(error) = cluster.propose(Key::none(), start).await
    {
        tracing::debug!(?error, app = %name, "could not start an adoption for a one-off");
    }
    let rest = deadline.saturating_duration_since(Instant::now());
    cluster.until(rest, |state| state.adoption_of(name).is_none().then_some(())).await;
    let state = cluster.feed.snapshot();
    let (kept, left): (Vec<_>, Vec<_>) = paths.into_iter().partition(|path| adoption::is_adopted(&state, name, path));
    if !left.is_empty() {
        return Some(format!(
            "warning: this command does not see {}, and the app will not see what it writes there. `pontoon finding \
             list --app {name}` says how to keep those files",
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

/// For a command that has ended: a note if it has written data that is in no volume.
pub(super) async fn left_behind(api: &Api, state: &State, servo: &Servo) -> Option<String> {
    state.sets_aside_for(servo)?;
    let (name, app) = (&servo.app, state.app(&servo.app)?);
    let host = state.host(&servo.host).filter(|host| adoption::can_be_asked(host))?;
    let found = host_files::in_servos(&api.tunnels, app, [host.name.clone()].into(), host_files::SHORT_TIMEOUT).await;
    // Without an answer, only the problem names the files.
    let places = found.ok()?.remove(&servo.id)?;
    Some(format!(
        "warning: the command has written {} outside the volumes of {name}, so the app does not have that. It is set \
         aside; `pontoon volume adopt --app {name}` moves it into a volume",
        list_paths(places.iter().map(|place| &place.path))
    ))
}
