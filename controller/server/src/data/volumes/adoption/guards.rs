//! Refuses changes that would leave files of an app behind, since no adoption can come before them.

use std::collections::BTreeSet;

use pontoon_core::State;
use pontoon_core::data::adoption;
use pontoon_model::{Adoption, App, AppName, HostName, HostState, Written, list_paths};
use tokio::time::timeout;

use super::{ANSWER_TIMEOUT, Copier};
use crate::rest::Api;
use crate::rest::error::{ApiError, ApiResult};

pub(crate) async fn check_may_prune(api: &Api, state: &State, app: &App) -> ApiResult<()> {
    let name = &app.name;
    let places = written_by(api, app, hosts_of(state, app), false).await?;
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
        if !state.live_release(name).is_some_and(|live| live.settings.has_mount_at(Written::LOOSE_FILES)) {
            continue;
        }
        let mut hosts = hosts_of(state, app);
        // A host that is down may be the reason for the restore.
        hosts.retain(|host| state.host(host).is_some_and(|host| host.state == HostState::Up));
        let places = written_by(api, app, hosts, true).await?.into_iter().filter(|place| place.is_loose);
        let paths = places.map(|place| place.path).filter(|path| !adoption::is_adopted(state, name, path));
        let paths = BTreeSet::from_iter(paths);
        if !paths.is_empty() {
            return Err(ApiError::conflict(format!(
                "{name} has written {} outside its volumes, so replacing them could not be undone. First run `pontoon \
                 volume adopt --app {name}`, or dismiss the finding {}PATH if that does not matter",
                list_paths(&paths),
                adoption::FINDING
            )));
        }
    }
    Ok(())
}

fn hosts_of(state: &State, app: &App) -> BTreeSet<HostName> {
    adoption::hosts_to_ask(state, app, &Adoption::automatic(app.name.clone()))
}

/// The data that its servos have outside volumes. Hosts are asked, as their reports are seconds old. They only
/// name all places with `copies`, whose work they would have when the servos stop anyway.
async fn written_by(api: &Api, app: &App, hosts: BTreeSet<HostName>, copies: bool) -> ApiResult<Vec<Written>> {
    let (copier, name, mut places) = (Copier::of(api), &app.name, Vec::new());
    for host in hosts {
        let answer = timeout(ANSWER_TIMEOUT, copier.find_written(app, &host, copies)).await;
        let found = answer.unwrap_or_else(|late| Err(late.into())).map_err(|error| {
            ApiError::conflict(format!(
                "host {host} does not say whether {name} has files outside volumes ({error}), so nothing was \
                 changed. Try again; `pontoon status` shows whether the host is down"
            ))
        })?;
        places.extend(found.in_servos.into_values().flatten());
    }
    Ok(places)
}
