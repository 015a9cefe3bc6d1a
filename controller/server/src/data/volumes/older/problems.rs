//! What `status` says after a machine has gone back in time.

use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_core::data::older_volumes::{time_of_copy, way_to_newer};
use pontoon_kit::clock;
use pontoon_model::{Action, Advice, AppName, Place, RestoreTo, VolumeAction, VolumesRow, advice};

use crate::machines::problems::controllers::RECOVER;

pub(crate) fn of_state(state: &State) -> Option<Problem> {
    let places = Vec::from_iter(state.newer_places());
    let (consequence, to_newer) = match places.first()? {
        Place::Storage(_) => (
            "No backups are made until you choose",
            "to get the newer data, run `pontoon rescue KIT root@HOST` with an empty machine (`pontoon backup kit` \
             prints the kit)",
        ),
        Place::Host(_) => (
            "Nothing is changed there until you choose",
            "to get the newer state, put the controller's newer disk back, or run `pontoon backup restore`",
        ),
    };
    let names = Vec::from_iter(places.iter().map(Place::describe)).join(" and ");
    let message = format!(
        "this cluster has gone back in time, as after a return to a disk image, and is older than {names}. \
         {consequence}"
    );
    let step = format!("{to_newer}. To go on with the older data instead, {RECOVER}. Neither deletes the other copy");
    Some(Problem::new(Critical, Kind::ClusterWentBack, Problem::CLUSTER, message).next_step(step))
}

pub(crate) fn of_volumes(state: &State, VolumesRow { app, host, .. }: &VolumesRow) -> Option<Problem> {
    if state.older_volumes(app).is_none() {
        return replaced(state, app);
    }
    let mut message = format!("its volumes on {host} have gone back in time, as after a return to a disk image");
    if let Some(error) = error_of_last_restore(state, app) {
        message += &format!(". The last attempt to use a copy failed: {error}");
    }
    let step = match state.volume_task(app) {
        Some(task) => format!("wait; it is {}", task.action).into(),
        None => Advice::from("it has the older files, and no copies are made until you choose. ")
            .and(to_newer(state, app))
            .and(advice!("; {} goes on with the older files", Action::KeepVolumes { app: app.clone() })),
    };
    Some(Problem::of_app(Critical, Kind::VolumeWentBack, app, message).next_step(step))
}

fn error_of_last_restore<'a>(state: &'a State, app: &AppName) -> Option<&'a str> {
    let task = state.copies_of(app)?.ended.last()?;
    let uses_copy = matches!(task.action, VolumeAction::Restore { .. } | VolumeAction::UseReplica { .. });
    uses_copy.then_some(task.error.as_ref()?.as_str())
}

fn to_newer(state: &State, app: &AppName) -> Advice {
    if let Some(standby) = state.standby_of(app) {
        return format!("`pontoon db failover {standby}` continues on its standby, once {app} is scaled to 0").into();
    }
    let task = way_to_newer(state, app);
    let Some(time) = task.as_ref().and_then(|task| time_of_copy(state, app, task)) else {
        return format!("Its newest copy cannot be used, and `pontoon volume show --app {app}` lists the others")
            .into();
    };
    let action = match task {
        Some(VolumeAction::Restore { snapshot, until, .. }) => {
            let to = if until.is_some() { RestoreTo::EndOfArchive } else { RestoreTo::NewestSnapshot };
            Action::Restore { app: app.clone(), snapshot, to, time }
        }
        _ => Action::FailOver { app: app.clone(), is_host_up: true, loses_after: Some(time) },
    };
    let time = clock::rfc3339(time.0 / 1000);
    advice!("{} continues on its copy of {time}, and sets these files aside", action)
}

/// Until somebody has pruned the older files.
fn replaced(state: &State, app: &AppName) -> Option<Problem> {
    let kept = state.copies_of(app)?.leftovers.iter().filter(|leftover| leftover.delete_at.is_none());
    let (time, old) = kept.rev().find_map(|leftover| Some((leftover.replaced_by_copy_of?, &leftover.location)))?;
    let message = format!(
        "its volumes on {} went back in time, so it continued on its copy of {}, without later writes",
        old.place,
        clock::rfc3339(time.0 / 1000)
    );
    let step = advice!(
        "`pontoon volume show --app {app}` lists the folders with the older files; copy what you need, and run {}",
        Action::Prune { app: app.clone() }
    );
    Some(Problem::of_app(Warning, Kind::OlderVolumeReplaced, app, message).next_step(step))
}
