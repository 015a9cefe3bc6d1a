//! Refuses the changes that would leave an app's files behind, since no adoption can come before them.

use std::collections::BTreeSet;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::apps::side_release::Promote;
use pontoon_core::State;
use pontoon_core::data::adoption;
use pontoon_model::{Adoption, App, AppName, ServoId, list_paths};
use tokio::time::timeout;

use super::{ANSWER_TIMEOUT, Copier};
use crate::apps::side_release;
use crate::rest::Api;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path};
use crate::rest::params::{find_app, parse_id};

/// The servos of a side release have started without the files of the live one.
pub(crate) async fn promote(
    Context(api): Context<Api>,
    key: Key,
    Path((name, release)): Path<(AppName, String)>,
    body: Option<Json<Promote>>,
) -> ApiResult<Applied<Changed>> {
    let (release, state) = (parse_id(&release)?, api.cluster.newest_state().await?);
    let app = find_app(&state, &name)?;
    if adoption::is_automatic(&state, app) && !key.is_answered(&state) {
        let is_live = |id| state.servo(id).is_some_and(|servo| state.is_live(servo));
        let paths = written_by(&api, &state, app, is_live).await?;
        if !paths.is_empty() {
            return Err(ApiError::conflict(format!(
                "{name} has written {}, which {release} does not have. Deploy without --preview or --canary, which \
                 keeps the files. If they do not matter, dismiss them; see `pontoon finding list --app {name}`",
                list_paths(&paths)
            )));
        }
    }
    side_release::promote(&api.cluster, key, (name, release), body.and_then(|Json(body)| body.version)).await
}

pub(crate) async fn check_may_prune(api: &Api, state: &State, app: &App) -> ApiResult<()> {
    let (name, mut paths) = (&app.name, written_by(api, state, app, |_| true).await?);
    paths.extend(adoption::set_aside_of(state, app).flat_map(|(_, copy)| &copy.kept).map(|place| place.path.clone()));
    if paths.is_empty() {
        return Ok(());
    }
    Err(ApiError::conflict(format!(
        "{name} has written {}, which no other app would get. Keep the app in the file. Or keep the files with \
         `pontoon volume adopt --app {name}`, and then remove it with `pontoon app remove {name}`",
        list_paths(&paths)
    )))
}

/// The paths of the data that these servos have outside volumes. Hosts are asked, as their reports are seconds old.
async fn written_by(
    api: &Api,
    state: &State,
    app: &App,
    counts: impl Fn(ServoId) -> bool,
) -> ApiResult<BTreeSet<String>> {
    let (copier, name, mut paths) = (Copier::of(api), &app.name, BTreeSet::new());
    for host in adoption::hosts_to_ask(state, app, &Adoption::automatic(name.clone())) {
        let Ok(Ok(found)) = timeout(ANSWER_TIMEOUT, copier.find_written(app, &host, false)).await else {
            return Err(ApiError::conflict(format!(
                "host {host} does not say whether {name} has files outside volumes; see `pontoon status`"
            )));
        };
        let places = found.in_servos.into_iter().filter(|(servo, _)| counts(*servo)).flat_map(|(_, places)| places);
        paths.extend(places.map(|place| place.path));
    }
    Ok(paths)
}
