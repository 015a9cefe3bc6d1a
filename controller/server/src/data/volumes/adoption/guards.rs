//! Refuses to prune an app whose files would be left behind, since no adoption can come before that.

use std::collections::BTreeSet;

use pontoon_core::State;
use pontoon_core::data::adoption;
use pontoon_model::{Adoption, App, list_paths};
use tokio::time::timeout;

use super::{ANSWER_TIMEOUT, Copier};
use crate::rest::Api;
use crate::rest::error::{ApiError, ApiResult};

pub(crate) async fn check_may_prune(api: &Api, state: &State, app: &App) -> ApiResult<()> {
    let (name, mut paths) = (&app.name, written_by(api, state, app).await?);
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

/// The paths of the data that its servos have outside volumes. Hosts are asked, as their reports are seconds old.
async fn written_by(api: &Api, state: &State, app: &App) -> ApiResult<BTreeSet<String>> {
    let (copier, name, mut paths) = (Copier::of(api), &app.name, BTreeSet::new());
    for host in adoption::hosts_to_ask(state, app, &Adoption::automatic(name.clone())) {
        let Ok(Ok(found)) = timeout(ANSWER_TIMEOUT, copier.find_written(app, &host, false)).await else {
            return Err(ApiError::conflict(format!(
                "host {host} does not say whether {name} has files outside volumes; see `pontoon status`"
            )));
        };
        paths.extend(found.in_servos.into_values().flatten().map(|place| place.path));
    }
    Ok(paths)
}
