//! The database files that servos have written outside their volumes, as their agents have reported them.

use pontoon_api::observability::usage::UnkeptFiles;
use pontoon_core::State;
use pontoon_model::ProcessName;
use pontoon_proto::{HostUsage, ReportedUsage};

use crate::rest::Api;

/// Those of all hosts.
pub(crate) async fn unkept_files(api: &Api, state: &State) -> Vec<UnkeptFiles> {
    reported(state, &api.usage.of_all(api.consensus.id(), &api.members.peers).await)
}

pub(crate) fn reported(state: &State, reports: &[ReportedUsage]) -> Vec<UnkeptFiles> {
    reports.iter().flat_map(|report| unkept_in(state, &report.usage)).collect()
}

/// Without those of one-off servos, which no deployment replaces.
pub(crate) fn unkept_in(state: &State, usage: &HostUsage) -> impl Iterator<Item = UnkeptFiles> {
    usage.unkept.iter().filter_map(|(id, paths)| {
        let servo = state.servo(*id).filter(|servo| servo.process != ProcessName::run())?;
        Some(UnkeptFiles {
            servo: *id,
            app: servo.app.clone(),
            paths: paths.clone(),
            set_aside: state.keeps_files_for(servo).is_some(),
            is_adopted: state.app(&servo.app).is_some_and(|app| pontoon_core::data::adoption::is_automatic(state, app)),
        })
    })
}
