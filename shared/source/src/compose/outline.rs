//! What people are shown of a project before it is deployed.

use anyhow::ensure;
use pontoon_api::projects::{PlannedService, PlannedValue, ProjectPlan};
use pontoon_model::ProjectName;

use super::{Project, Service};

impl Project {
    /// As for a project that does not exist yet.
    pub fn plan(&self) -> ProjectPlan {
        ProjectPlan {
            project: self.name.clone(),
            is_update: false,
            services: self.services.iter().map(Service::planned).collect(),
            notes: self.notes.clone(),
            missing_grants: Vec::new(),
            deploy: None,
            operation: None,
            template_digest: None,
            replaceable_postgres: None,
            file: None,
            other_files: Vec::new(),
            is_ambiguous: false,
            values: self.values.clone(),
            addresses: self.addresses.clone(),
        }
    }

    /// A project with missing values can be shown, but must not be deployed.
    pub fn check_values(&self) -> anyhow::Result<()> {
        check_values(&self.name, &self.values)
    }
}

pub(super) fn check_values(project: &ProjectName, values: &[PlannedValue]) -> anyhow::Result<()> {
    let missing = Vec::from_iter(values.iter().filter(|value| value.is_missing()));
    let lines = String::from_iter(missing.iter().map(|value| format!("\n  {}: {}", value.name, value.detail)));
    let advice = ProjectPlan::how_to_store(project, values).unwrap_or_default();
    ensure!(missing.is_empty(), "it needs these values:{lines}\n{advice}");
    Ok(())
}

impl Service {
    fn planned(&self) -> PlannedService {
        let mut urls = self.exposure.iter().flat_map(|exposure| &exposure.addresses).map(|address| &address.url);
        let volume = |(name, volume): (&String, &super::mounts::Volume)| format!("{name} at {}", volume.path);
        PlannedService {
            changes: vec![format!("new: {}", self.image.description)],
            url: urls.next().cloned(),
            other_urls: urls.cloned().collect(),
            access: self.exposure.as_ref().and_then(|exposure| exposure.restriction()),
            may_be_public: self.may_be_public,
            volumes: self.volumes.iter().map(volume).collect(),
            ..PlannedService::unchanged(&self.name, &self.app)
        }
    }
}
