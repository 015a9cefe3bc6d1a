//! No app or project grows beyond its quota. `apps::limits` counts what they use.

use std::collections::BTreeSet;

use pontoon_model::Quota;

use super::Change;
use crate::outcome::Rejected;

pub(super) fn check(Change { before, after, apps }: &Change<'_>) -> Result<(), Rejected> {
    for name in BTreeSet::from_iter(apps.iter().filter_map(|app| after.app(app)?.project.as_ref())) {
        // A project that is cloned, or returns from the trash, may have been over a lowered quota already.
        if before.project(name).is_some_and(|project| project.quota != Quota::default()) {
            after.check_quota(name, before.usage_of(name), after.usage_of(name))?;
        }
    }
    apps.iter().try_for_each(|app| before.check_growth_of(app, after))
}
