//! Refuses changes that would leave files of an app behind, since no adoption can come before them.

use std::collections::BTreeSet;

use pontoon_core::State;
use pontoon_core::data::adoption;
use pontoon_model::{Adoption, App, AppName, Written, list_paths};
use tokio::time::timeout;

use super::{ANSWER_TIMEOUT, Copier};
use crate::rest::Api;
use crate::rest::error::{ApiError, ApiResult};

pub(crate) async fn check_may_prune(api: &Api, state: &State, app: &App) -> ApiResult<()> {
    let name = &app.name;
    let mut paths = BTreeSet::from_iter(written_by(api, state, app, false).await?.into_iter().map(|place| place.path));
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

/// A new loose file would be adopted into the restored volume, so that the undo of the restore would lack it.
pub(crate) async fn check_may_restore(api: &Api, state: &State, owner: &AppName) -> ApiResult<()> {
    for app in state.apps_of_owner(owner).into_iter().filter_map(|name| state.app(name)) {
        let name = &app.name;
        if !state.live_release(name).is_some_and(|live| live.settings.has_mount_at(Written::LOOSE_FILES)) {
            continue;
        }
        // A host that does not answer may be the reason for the restore.
        let places =
            written_by(api, state, app, true).await.unwrap_or_default().into_iter().filter(|place| place.is_loose);
        let paths = places.map(|place| place.path).filter(|path| !adoption::is_adopted(state, name, path));
        let paths = BTreeSet::from_iter(paths);
        if !paths.is_empty() {
            return Err(ApiError::conflict(format!(
                "{name} has written {} outside its volumes, so this restore could not be undone. First run `pontoon \
                 volume adopt --app {name}`, or dismiss the finding {}PATH if that does not matter",
                list_paths(&paths),
                adoption::FINDING
            )));
        }
    }
    Ok(())
}

/// The data that its servos have outside volumes. Hosts are asked, as their reports are seconds old. They only
/// name all places with `copies`, whose work they would have when the servos stop anyway.
async fn written_by(api: &Api, state: &State, app: &App, copies: bool) -> ApiResult<Vec<Written>> {
    let (copier, name, mut places) = (Copier::of(api), &app.name, Vec::new());
    for host in adoption::hosts_to_ask(state, app, &Adoption::automatic(name.clone())) {
        let Ok(Ok(found)) = timeout(ANSWER_TIMEOUT, copier.find_written(app, &host, copies)).await else {
            return Err(ApiError::conflict(format!(
                "host {host} does not say whether {name} has files outside volumes; see `pontoon status`"
            )));
        };
        places.extend(found.in_servos.into_values().flatten());
    }
    Ok(places)
}
