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
        for (servo, place) in crate::apps::unkept::not_adopted(state, reports) {
            let hosts = found.0.entry(servo.app.clone()).or_default();
            hosts.entry(servo.host.clone()).or_default().insert(place.path.clone());
        }
        found
    }

    pub(super) fn has(&self, app: &AppName) -> bool {
        self.0.contains_key(app)
    }

    pub(super) fn gaps(&self, failed: &BTreeSet<HostName>) -> impl Iterator<Item = (&AppName, Gap)> {
        self.0.iter().filter_map(|(app, hosts)| {
            let paths = BTreeSet::from_iter(failed.iter().filter_map(|host| hosts.get(host)).flatten());
            (!paths.is_empty()).then(|| (app, lost_files(app, &list_paths(paths))))
        })
    }
}

fn lost_files(app: &AppName, paths: &str) -> Gap {
    let message = format!("{app} loses the files that it has written to {paths}, which are in no volume");
    let gap = gap(GapKind::Data, Critical, app, message).next_step(Some(adoption::keep_or_dismiss(app)));
    Gap { loses_writes: true, loses_writes_since: Some(0), ..gap }
}
