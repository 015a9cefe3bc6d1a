//! Container labels. With them an agent can recognize its containers even if it has lost all its data.

use std::collections::HashMap;

use pontoon_model::{AppName, Digest, ServoId, ServoSpec};

use crate::runtime::OwnNetwork;
use crate::runtime::docker::DockerSettings;
use crate::runtime::origin::Origin;

pub(in crate::runtime::docker) const CLUSTER: &str = "pontoon.cluster";
pub(in crate::runtime::docker) const HOST: &str = "pontoon.host";
pub(in crate::runtime::docker) const SERVO: &str = "pontoon.servo";
pub(in crate::runtime::docker) const BUILD: &str = "pontoon.build";
pub(super) const BUNDLE: &str = "pontoon.bundle";
/// The [`OwnNetwork`] of a container, or that a network is.
pub(in crate::runtime::docker) const GROUP: &str = "pontoon.group";
/// Only if that is not its app.
const DATA_OWNER: &str = "pontoon.data-owner";
/// Set if it replaces that of the image, as JSON.
const ENTRYPOINT: &str = "pontoon.entrypoint";
const KEEPS_FILES_FOR: &str = "pontoon.keeps-files-for";
const ONE_OFF: &str = "pontoon.one-off";
const NAMES: &str = "pontoon.names";
const APP: &str = "pontoon.app";
const RELEASE: &str = "pontoon.release";
/// The deployment of the servo.
const GENERATION: &str = "pontoon.generation";

/// Labels of all containers of this agent.
pub(in crate::runtime::docker) fn own(settings: &DockerSettings) -> HashMap<String, String> {
    HashMap::from([(CLUSTER.into(), settings.cluster.clone()), (HOST.into(), settings.host.to_string())])
}

/// Labels of the container of a servo.
pub(in crate::runtime::docker) fn of_servo(settings: &DockerSettings, spec: &ServoSpec) -> HashMap<String, String> {
    let mut labels = own(settings);
    labels.extend([
        (SERVO.into(), spec.id.0.to_string()),
        (APP.into(), spec.app.to_string()),
        (RELEASE.into(), spec.release.0.to_string()),
        (GENERATION.into(), spec.deployment.0.to_string()),
        (BUNDLE.into(), spec.bundle.digest.to_string()),
    ]);
    labels.extend((!spec.names.is_empty()).then(|| (NAMES.into(), spec.names.join(","))));
    labels.extend(OwnNetwork::of(spec).map(|network| (GROUP.into(), network.to_string())));
    labels.extend((*spec.data_owner() != spec.app).then(|| (DATA_OWNER.into(), spec.data_owner().to_string())));
    labels.extend(spec.entrypoint.as_ref().map(|words| (ENTRYPOINT.into(), serde_json::json!(words).to_string())));
    labels.extend(spec.keeps_files_for.map(|app| (KEEPS_FILES_FOR.into(), app.to_string())));
    labels.extend(spec.one_off.then(|| (ONE_OFF.into(), true.to_string())));
    labels
}

/// The group that has the container's network to itself. The names of all other networks have a dot.
pub(in crate::runtime::docker) fn group(labels: &HashMap<String, String>) -> Option<AppName> {
    let network = labels.get(GROUP)?;
    network.strip_prefix("group.").unwrap_or(network).parse().ok()
}

/// The app or group whose mirror holds the container's answers. A service without volumes answers for the others.
pub(in crate::runtime::docker) fn answers_for(labels: &HashMap<String, String>) -> Option<AppName> {
    group(labels).or_else(|| Some(origin(labels)?.data_owner))
}

pub(in crate::runtime::docker) fn is_one_off(labels: &HashMap<String, String>) -> bool {
    labels.contains_key(ONE_OFF)
}

pub(in crate::runtime::docker) fn keeps_files_for(labels: &HashMap<String, String>) -> Option<pontoon_model::AppId> {
    labels.get(KEEPS_FILES_FOR)?.parse().ok()
}

pub(in crate::runtime::docker) fn entrypoint(labels: &HashMap<String, String>) -> Option<Vec<String>> {
    serde_json::from_str(labels.get(ENTRYPOINT)?).ok()
}

/// The internal names that a container was created with. Its spec may have others by now.
pub(in crate::runtime::docker) fn names(labels: &HashMap<String, String>) -> Vec<String> {
    labels.get(NAMES).into_iter().flat_map(|names| names.split(',')).map(str::to_owned).collect()
}

/// A Docker filter that matches the containers of this agent.
pub(in crate::runtime::docker) fn filter(settings: &DockerSettings) -> HashMap<&'static str, Vec<String>> {
    let wanted = own(settings).into_iter().map(|(name, value)| format!("{name}={value}")).collect();
    HashMap::from([("label", wanted)])
}

/// The servo that runs in a container with these labels.
pub(in crate::runtime::docker) fn servo(labels: &HashMap<String, String>) -> Option<ServoId> {
    labels.get(SERVO)?.parse().ok().map(ServoId)
}

/// What the servo in a container with these labels was created from.
pub(in crate::runtime::docker) fn origin(labels: &HashMap<String, String>) -> Option<Origin> {
    Some(Origin {
        data_owner: AppName::new(labels.get(DATA_OWNER).or(labels.get(APP))?).ok()?,
        app: AppName::new(labels.get(APP)?).ok()?,
        release: labels.get(RELEASE)?.parse().ok()?,
        deployment: labels.get(GENERATION)?.parse().ok()?,
        bundle: labels.get(BUNDLE)?.parse::<Digest>().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::docker::engine::mock::settings;
    use crate::testing::spec;

    #[test]
    fn a_service_without_volumes_answers_for_its_group() {
        let (shop, own): (AppName, _) = ("shop".parse().unwrap(), spec(7).app);
        for (network, owner) in [
            (OwnNetwork::Group(shop.clone()), &shop),
            (OwnNetwork::OpenGroup(shop.clone()), &shop),
            (OwnNetwork::Project("shop".parse().unwrap()), &own),
            (OwnNetwork::Offline(Some(shop.clone())), &own),
        ] {
            let mut labels = of_servo(&settings(), &spec(7));
            labels.insert(GROUP.into(), network.to_string());
            assert_eq!(answers_for(&labels).as_ref(), Some(owner), "{network}");
        }
    }

    #[test]
    fn servos_are_recognized_by_their_labels() {
        let settings = settings();
        let labels = of_servo(&settings, &spec(7));
        assert_eq!(servo(&labels), Some(ServoId(7)));
        assert_eq!(origin(&labels), Some(Origin::of(&spec(7))));
        let filter = &filter(&settings)["label"];
        assert!(filter.contains(&"pontoon.cluster=dev".into()) && filter.contains(&"pontoon.host=h1".into()));
        assert_eq!(servo(&HashMap::new()), None);
    }
}
