//! The database files that servos have written outside their volumes, as their agents have reported them.

use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_api::observability::usage::UnkeptFiles;
use pontoon_core::State;
use pontoon_core::data::adoption;
use pontoon_core::data::readiness::WrittenPaths;
use pontoon_model::{ProcessName, Servo, ServoId, Written};
use pontoon_proto::observed::Observed;
use pontoon_proto::{HostUsage, ReportedUsage};

use crate::rest::Api;

/// Those of all hosts.
pub(crate) async fn unkept_files(api: &Api, state: &State) -> Vec<UnkeptFiles> {
    reported(state, &api.usage.of_all(api.consensus.id(), &api.members.peers).await)
}

pub(crate) fn reported(state: &State, reports: &[ReportedUsage]) -> Vec<UnkeptFiles> {
    reports.iter().flat_map(|report| unkept_in(state, &report.usage)).collect()
}

/// The data that live servos have outside volumes, without what is disposable.
pub(crate) fn written<'a>(
    state: &'a State,
    reports: &'a [ReportedUsage],
) -> impl Iterator<Item = (&'a Servo, &'a Written)> {
    let of_servo = |(id, observed): (&ServoId, &'a Observed)| {
        let servo = state.servo(*id).filter(|servo| state.is_live(servo) && state.keeps_files_for(servo).is_some())?;
        let app = state.app(&servo.app)?;
        Some(
            observed.written.iter().filter(|place| !adoption::is_disposable(app, place)).map(|place| (&**servo, place)),
        )
    };
    reports.iter().flat_map(|report| &report.usage.observed).filter_map(of_servo).flatten()
}

/// The same without the loose files that have a volume already.
pub(crate) fn not_adopted<'a>(
    state: &'a State,
    reports: &'a [ReportedUsage],
) -> impl Iterator<Item = (&'a Servo, &'a Written)> {
    written(state, reports).filter(|(servo, place)| !adoption::is_adopted(state, &servo.app, &place.path))
}

pub(crate) fn written_paths(state: &State, reports: &[ReportedUsage]) -> WrittenPaths {
    let reported = BTreeSet::from_iter(reports.iter().flat_map(|report| report.usage.observed.keys()));
    let is_awaited = |servo: &&Arc<Servo>| {
        let is_searched = state.host(&servo.host).is_some_and(|host| adoption::can_be_asked(host));
        let has_files = servo.status.is_up() && state.is_live(servo) && state.keeps_files_for(servo).is_some();
        is_searched && has_files && !reported.contains(&servo.id)
    };
    let awaited = state.servos().filter(is_awaited).map(|servo| (servo.app.clone(), BTreeSet::new()));
    let mut paths = WrittenPaths::from_iter(awaited);
    for (servo, place) in written(state, reports) {
        paths.entry(servo.app.clone()).or_default().insert(place.path.clone());
    }
    paths
}

/// Without those of one-off servos, which no deployment replaces.
pub(crate) fn unkept_in(state: &State, usage: &HostUsage) -> impl Iterator<Item = UnkeptFiles> {
    usage.observed.iter().filter_map(|(id, observed)| {
        let paths = Vec::from_iter(observed.written.iter().filter_map(Written::certain_data).cloned());
        let servo = state.servo(*id).filter(|servo| servo.process != ProcessName::run() && !paths.is_empty())?;
        Some(UnkeptFiles {
            servo: *id,
            app: servo.app.clone(),
            paths,
            set_aside: state.keeps_files_for(servo).is_some(),
            is_adopted: state.app(&servo.app).is_some_and(|app| adoption::is_automatic(state, app)),
        })
    })
}
