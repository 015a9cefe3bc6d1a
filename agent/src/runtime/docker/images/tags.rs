//! The digests that tags point to. Docker asks the registries, so its proxies, mirrors and certificates apply.

use bollard::Docker;
use bollard::auth::DockerCredentials;
use bollard::errors::Error as EngineError;
use bollard::models::{DistributionInspect, ImageInspect};
use bollard::query_parameters::InspectImageOptions;
use pontoon_model::ImageTag;

use super::image_rights::{HUB, is_ours, registry, repository};
use super::logins::Logins;
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::engine::{describe, status};

/// In bytes. `sha512:` and its digits fit.
const LONGEST_DIGEST: usize = 140;

impl DockerRuntime {
    pub(in crate::runtime::docker) async fn digest_in_registry(
        &self,
        name: &str,
        logins: &Logins,
    ) -> Result<String, String> {
        let found = ask_registry(&self.engine, name, logins).await.map_err(|error| describe(&error))?;
        let digest = found.descriptor.digest.filter(|digest| digest.len() <= LONGEST_DIGEST);
        digest.ok_or_else(|| "the registry's answer has no digest".to_owned())
    }

    /// The image that a build is about to get; `None` for one that was made on this host. If the tag moves before the pull, that only
    /// causes one needless update.
    pub(in crate::runtime::docker) async fn tag_for_build(
        &self,
        name: &str,
        pulls: bool,
        logins: &Logins,
    ) -> Option<ImageTag> {
        let digest = match self.engine.inspect_image(name, None::<InspectImageOptions>).await {
            Ok(image) if !pulls => Some(pulled_digest(&self.engine, &image, name, logins).await.ok().flatten()?),
            _ => self.digest_in_registry(name, logins).await.ok(),
        };
        Some(ImageTag { name: name.to_owned(), digest })
    }
}

async fn ask_registry(engine: &Docker, name: &str, logins: &Logins) -> Result<DistributionInspect, EngineError> {
    let credentials = logins.for_host(registry(name)).cloned().map(|login| DockerCredentials {
        username: Some(login.username),
        password: Some(login.password),
        ..DockerCredentials::default()
    });
    engine.inspect_registry_image(name, credentials).await
}

/// Docker Hub denies access to a repository that does not exist. With a login, 401 may also mean a wrong password.
fn is_not_found(error: &EngineError, name: &str, logins: &Logins) -> bool {
    match status(error) {
        Some(403 | 404) => true,
        Some(401) => logins.for_host(registry(name)).is_none(),
        _ => false,
    }
}

/// Whether an image that was made on this host has the name of one in a registry. That one counts then. Docker Hub is
/// not asked, since every short name would be its own.
pub(in crate::runtime::docker) async fn is_in_named_registry(
    engine: &Docker,
    name: &str,
    logins: &Logins,
) -> Result<bool, String> {
    let host = registry(name);
    // Podman gives local images the second one.
    if [HUB, "localhost"].contains(&host) {
        return Ok(false);
    }
    match ask_registry(engine, name, logins).await {
        Ok(_) => Ok(true),
        Err(error) if is_not_found(&error, name, logins) => Ok(false),
        Err(error) => Err(format!(
            "cannot ask {host} for {name}: {}. Try again later. To deploy this host's image instead, give it a name \
             without a registry with `docker tag`",
            describe(&error)
        )),
    }
}

/// The digest with which `image` was pulled as `name`; `None` if somebody has built or loaded it on this host.
pub(in crate::runtime::docker) async fn pulled_digest(
    engine: &Docker,
    image: &ImageInspect,
    name: &str,
    logins: &Logins,
) -> Result<Option<String>, String> {
    let Some(pinned) = image.repo_digests.iter().flatten().rfind(|own| repository(own) == repository(name)) else {
        return Ok(None);
    };
    let digest = pinned.split_once('@').map(|(_, digest)| digest.to_owned());
    // With containerd's image store, every image has a digest. A name without a registry may then be either.
    let is_unclear = image.descriptor.is_some() && registry(name) == HUB;
    if !is_unclear {
        return Ok(digest);
    }
    if is_ours(name) {
        return Ok(None);
    }
    match ask_registry(engine, pinned, logins).await {
        Ok(_) => Ok(digest),
        Err(error) if is_not_found(&error, name, logins) => Ok(None),
        Err(error) => Err(format!(
            "cannot ask Docker Hub whether this host's {name} is the newest: {}. Try again later, or deploy a file \
             from `docker save` with `pontoon deploy --image FILE`",
            describe(&error)
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::runtime::docker::engine::mock::MockEngine;

    #[tokio::test]
    async fn a_local_image_with_the_name_of_a_registry_counts_only_if_that_has_none() {
        let engine = MockEngine::start(|_, path| match path.rsplit(':').next() {
            Some("pushed/json") => (200, json!({ "Descriptor": { "digest": "sha256:ab" }, "Platforms": [] })),
            Some("down/json") => (500, json!({ "message": "connection refused" })),
            _ => (404, json!({ "message": "manifest unknown" })),
        });
        let asked = async |name| is_in_named_registry(&engine.client(), name, &Logins::parse(None).unwrap()).await;
        assert_eq!(asked("registry.example/shop:pushed").await, Ok(true));
        assert_eq!(asked("registry.example/shop:local").await, Ok(false));
        assert!(asked("registry.example/shop:down").await.unwrap_err().contains("connection refused"));
        assert_eq!(asked("shop:down").await, Ok(false));
    }

    #[tokio::test]
    async fn with_the_image_store_of_containerd_only_the_registry_knows_whether_an_image_was_pulled() {
        let engine = MockEngine::start(|_, path| match path.rsplit(':').next() {
            Some("ab/json") => (200, json!({ "Descriptor": { "digest": "sha256:ab" }, "Platforms": [] })),
            Some("403/json") => (403, json!({ "message": "requested access to the resource is denied" })),
            Some("429/json") => (429, json!({ "message": "toomanyrequests" })),
            Some("500/json") => (500, json!({ "message": "no such host" })),
            _ => (404, json!({ "message": "manifest unknown" })),
        });
        let asked = async |pinned: &str, has_descriptor: bool| {
            let image = json!({ "RepoDigests": [pinned], "Descriptor": has_descriptor.then(|| json!({})) });
            let (image, logins) = (serde_json::from_value(image).unwrap(), Logins::parse(None).unwrap());
            pulled_digest(&engine.client(), &image, repository(pinned), &logins).await
        };
        assert!(asked("ghost@sha256:429", true).await.unwrap_err().contains("toomanyrequests"));
        assert!(asked("ghost@sha256:500", true).await.unwrap_err().contains("no such host"));
        let pulled = async |pinned: &str, has_descriptor: bool| asked(pinned, has_descriptor).await.unwrap();
        assert_eq!(pulled("ghost@sha256:403", true).await, None);
        assert_eq!(pulled("ghost@sha256:ab", true).await.as_deref(), Some("sha256:ab"));
        assert_eq!(pulled("ghost@sha256:cd", true).await, None);
        assert_eq!(pulled("pontoon/base@sha256:ab", true).await, None);
        assert_eq!(pulled("ghost@sha256:cd", false).await.as_deref(), Some("sha256:cd"));
        assert_eq!(pulled("registry.example/ghost@sha256:cd", true).await.as_deref(), Some("sha256:cd"));
    }
}
