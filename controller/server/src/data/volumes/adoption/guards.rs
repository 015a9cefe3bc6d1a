//! Refuses changes that would leave files of an app behind, since no adoption can come before them.

use std::collections::BTreeSet;

use pontoon_core::State;
use pontoon_core::data::adoption;
use pontoon_model::{App, AppName, HostName, Written, list_paths};

use crate::apps::host_files::{self, ANSWER_TIMEOUT};
use crate::rest::Api;
use crate::rest::error::{ApiError, ApiResult};

pub(crate) async fn check_may_prune(api: &Api, state: &State, app: &App) -> ApiResult<()> {
    let name = &app.name;
    let places = written_by(api, app, host_files::hosts(state, app)).await?;
    let mut paths = BTreeSet::from_iter(places.into_iter().map(|place| place.path));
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

/// A new loose file would be adopted into the restored volume, so that the undo of a restore or import would lack it.
pub(crate) async fn check_may_restore(api: &Api, state: &State, owner: &AppName) -> ApiResult<()> {
    for app in state.apps_of_owner(owner).into_iter().filter_map(|name| state.app(name)) {
        let name = &app.name;
        if !state.live_release(name).is_some_and(|live| live.settings.loose_volume().is_some()) {
            continue;
        }
        // A host that is down may be the reason for the restore.
        let hosts = host_files::hosts_that_are_up(state, app);
        let places = written_by(api, app, hosts).await?.into_iter().filter(|place| place.is_loose);
        let paths = places.map(|place| place.path).filter(|path| !adoption::is_adopted(state, name, path));
        let paths = BTreeSet::from_iter(paths);
        if !paths.is_empty() {
            return Err(ApiError::conflict(format!(
                "{name} has written {} outside its volumes, so replacing them could not be undone. First run `pontoon \
                 volume adopt --app {name}`. If that does not matter, run `pontoon finding dismiss {}PATH \
                 --app {name}`",
                list_paths(&paths),
                adoption::FINDING
            )));
        }
    }
    Ok(())
}

async fn written_by(api: &Api, app: &App, hosts: BTreeSet<HostName>) -> ApiResult<Vec<Written>> {
    let found = host_files::in_servos(&api.tunnels, app, hosts, ANSWER_TIMEOUT).await.map_err(|error| {
        ApiError::conflict(format!(
            "{}: {error}, so nothing was changed. Try again; `pontoon status` shows whether the host is down",
            app.name
        ))
    })?;
    Ok(found.into_values().flatten().collect())
}
