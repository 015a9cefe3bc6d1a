//! Tells a container from an earlier one with the same servo id.

use pontoon_model::{AppName, DeploymentId, Digest, ReleaseNumber, ServoSpec};

/// What a servo was created from. A container with another origin is another servo, even with the same id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    pub app: AppName,
    pub release: ReleaseNumber,
    pub deployment: DeploymentId,
    pub bundle: Digest,
    /// [`ServoSpec::data_owner`]
    pub data_owner: AppName,
}

impl Origin {
    pub fn of(spec: &ServoSpec) -> Self {
        let (app, data_owner) = (spec.app.clone(), spec.data_owner().clone());
        Self { app, release: spec.release, deployment: spec.deployment, bundle: spec.bundle.digest, data_owner }
    }
}
