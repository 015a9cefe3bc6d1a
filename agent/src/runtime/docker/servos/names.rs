//! The names of servos' containers: `pontoon-CLUSTER-SERVO`, followed by `-APP.PROCESS`.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use pontoon_model::{ServoId, ServoSpec};

/// The names of the containers that were listed or created. Most calls only know a servo's id.
#[derive(Debug)]
pub(in crate::runtime::docker) struct ContainerNames {
    cluster: String,
    known: Mutex<HashMap<ServoId, String>>,
}

impl ContainerNames {
    pub(in crate::runtime::docker) fn new(cluster: &str) -> Self {
        Self { cluster: cluster.to_owned(), known: Mutex::default() }
    }

    pub(in crate::runtime::docker) fn of(&self, servo: ServoId) -> String {
        self.known().get(&servo).cloned().unwrap_or_else(|| self.short(servo))
    }

    /// The name for a new container. A leftover keeps its name, so that Docker refuses a second one.
    pub(in crate::runtime::docker) fn choose(&self, spec: &ServoSpec) -> String {
        let suffix = spec.container_suffix.as_ref().map(|suffix| format!("-{suffix}")).unwrap_or_default();
        self.known().entry(spec.id).or_insert_with(|| self.short(spec.id) + &suffix).clone()
    }

    /// `name` is from Docker's list, which begins it with a slash.
    pub(in crate::runtime::docker) fn found(&self, servo: ServoId, name: &str) {
        self.known().insert(servo, name.trim_start_matches('/').to_owned());
    }

    pub(in crate::runtime::docker) fn forget(&self, servo: ServoId) {
        self.known().remove(&servo);
    }

    fn short(&self, servo: ServoId) -> String {
        format!("pontoon-{}-{servo}", self.cluster)
    }

    fn known(&self) -> MutexGuard<'_, HashMap<ServoId, String>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::spec;

    #[test]
    fn a_new_container_names_its_app_and_an_existing_one_keeps_its_name() {
        let names = ContainerNames::new("home");
        let named = |id| ServoSpec { container_suffix: Some("shop.web".into()), ..spec(id) };
        assert_eq!(names.choose(&named(1)), "pontoon-home-s1-shop.web");
        assert_eq!(names.of(ServoId(1)), "pontoon-home-s1-shop.web");
        assert_eq!(names.choose(&spec(2)), "pontoon-home-s2");
        names.found(ServoId(3), "/pontoon-home-s3");
        assert_eq!(names.choose(&named(3)), "pontoon-home-s3");
        names.forget(ServoId(3));
        assert_eq!(names.choose(&named(3)), "pontoon-home-s3-shop.web");
    }
}
