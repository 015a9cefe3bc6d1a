//! A one-off has only the app's volumes. So the data that its servo has written elsewhere is adopted first, and what it
//! writes elsewhere itself is named at its end.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_api::apps::servos::adoption_note;
use pontoon_core::data::adoption;
use pontoon_core::{Command, Reply, State, level};
use pontoon_model::{AppName, Servo, list_paths};
use tokio::time::Instant;

use super::host_files::{self, NoAnswer};
use crate::rest::Api;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Key, state_at};

/// Less than clients wait for an answer. After this time, they are told to ask again.
const LONGEST_WAIT: Duration = Duration::from_secs(10);

pub(super) struct Started {
    pub(super) reply: Reply,
    pub(super) index: u64,
    /// Set if the app had data outside its volumes.
    pub(super) note: Option<String>,
}

/// Proposes a one-off once no adoption runs. It runs without data that cannot be adopted, since it may be the repair.
pub(super) async fn start(api: &Api, key: Key, name: &AppName, run: impl Fn() -> Command) -> ApiResult<Started> {
    let (cluster, deadline) = (&api.cluster, Instant::now() + LONGEST_WAIT);
    if cluster.feed.look(|state| key.is_answered(state) || state.feature_level() < level::ADOPTION) {
        let (reply, index) = cluster.propose(key, run()).await?;
        return Ok(Started { reply, index, note: None });
    }
    let found = if matches!(run(), Command::RunInRelease(_)) { Ok(Vec::new()) } else { adopt(api, name).await };
    let not_yet = || {
        let why = format!(
            "the command cannot run yet: the files that {name} has written are moving into a volume. Try again in a \
             moment"
        );
        ApiError::conflict(why).adopting(found.as_deref().unwrap_or_default().to_vec())
    };
    let rest = deadline.saturating_duration_since(Instant::now());
    cluster.until(rest, |state| state.adoption_of(name).is_none().then_some(())).await.ok_or_else(not_yet)?;
    let (reply, index) = match cluster.propose(key, run()).await {
        Err(error) if error.is_conflict() => {
            // One may have started that this controller did not know of.
            let newest = state_at(&cluster.feed, cluster.read_index().await?).await?;
            return Err(if newest.adoption_of(name).is_some() { not_yet() } else { error });
        }
        proposed => proposed?,
    };
    let state = state_at(&cluster.feed, index).await?;
    let note = match found {
        Ok(paths) => adoption_note(name, &paths, |path| adoption::is_adopted(&state, name, path)),
        Err(error) => Some(format!("warning: {error}. This command would not see such files")),
    };
    Ok(Started { reply, index, note })
}

/// Returns the paths that the app has written outside its volumes, and starts their adoption if that is possible.
async fn adopt(api: &Api, name: &AppName) -> Result<Vec<String>, NoAnswer> {
    let (cluster, state) = (&api.cluster, api.cluster.feed.snapshot());
    let Some(app) = state.app(name) else { return Ok(Vec::new()) };
    let written = host_files::of_live_servos(&api.tunnels, &state, app).await?;
    let state = cluster.feed.snapshot();
    let paths = written.into_iter().map(|place| place.path).filter(|path| !adoption::is_adopted(&state, name, path));
    let paths = BTreeSet::from_iter(paths);
    let app = state.app(name).filter(|_| !paths.is_empty());
    if let Some(start) = app.and_then(|app| adoption::before_one_off(&state, app, cluster.feed.now())) {
        match cluster.propose(Key::none(), start).await {
            // A follower applies it later, and until then it would look as if it had ended.
            Ok((_, index)) => drop(state_at(&cluster.feed, index).await),
            Err(error) => tracing::debug!(?error, app = %name, "could not start an adoption for a one-off"),
        }
    }
    Ok(Vec::from_iter(paths))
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
