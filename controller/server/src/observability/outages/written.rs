//! The data that live servos have outside volumes. It has no second copy, so it fails with their host.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::observability::outages::Gap;
use pontoon_api::problems::Severity::Critical;
use pontoon_api::states::GapKind;
use pontoon_core::State;
use pontoon_core::data::adoption;
use pontoon_model::{AppName, HostName, list_paths};
use pontoon_proto::ReportedUsage;

use super::gap;

/// Its paths, by app and host.
#[derive(Default)]
pub(crate) struct WrittenFiles(BTreeMap<AppName, BTreeMap<HostName, BTreeSet<String>>>);

impl WrittenFiles {
    pub(crate) fn of(state: &State, reports: &[ReportedUsage]) -> Self {
        let mut found = Self::default();
        let written = crate::apps::unkept::written(state, reports);
        for (servo, place) in written.filter(|(servo, place)| !adoption::is_adopted(state, &servo.app, &place.path)) {
            let hosts = found.0.entry(servo.app.clone()).or_default();
            hosts.entry(servo.host.clone()).or_default().insert(place.path.clone());
        }
        found
    }

    pub(super) fn has(&self, app: &AppName) -> bool {
        self.0.contains_key(app)
    }

    pub(super) fn gaps(&self, failed: &BTreeSet<HostName>) -> Vec<Gap> {
        let of_app = |(app, hosts): (&AppName, &BTreeMap<HostName, BTreeSet<String>>)| {
            let paths = BTreeSet::from_iter(failed.iter().filter_map(|host| hosts.get(host)).flatten());
            (!paths.is_empty()).then(|| lost_files(app, &list_paths(paths)))
        };
        self.0.iter().filter_map(of_app).collect()
    }
}

fn lost_files(app: &AppName, paths: &str) -> Gap {
    let message = format!("{app} loses the files that it has written to {paths}, which are in no volume");
    let next_step = format!(
        "keep them in one with `pontoon volume adopt --app {app}`, and then run `pontoon protect {app}`; or dismiss \
         the finding {}PATH if they do not matter",
        adoption::FINDING
    );
    Gap {
        next_step: Some(next_step),
        loses_writes: true,
        loses_writes_since: Some(0),
        ..gap(GapKind::Data, Critical, app, message)
    }
}
