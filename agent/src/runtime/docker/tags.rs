//! The digests that tags point to. Docker asks the registries, so its proxies, mirrors and certificates apply.

use bollard::auth::DockerCredentials;
use pontoon_model::ImageTag;

use super::image_rights::{registry, repository, was_pulled};
use super::logins::Logins;
use super::{DockerRuntime, describe};

/// In bytes. `sha512:` and its digits fit.
const LONGEST_DIGEST: usize = 140;

impl DockerRuntime {
    pub(super) async fn digest_in_registry(&self, name: &str, logins: &Logins) -> Result<String, String> {
        let credentials = logins.for_host(registry(name)).cloned().map(|login| DockerCredentials {
            username: Some(login.username),
            password: Some(login.password),
            ..DockerCredentials::default()
        });
        let found = self.engine.inspect_registry_image(name, credentials).await.map_err(|error| describe(&error))?;
        let digest = found.descriptor.digest.filter(|digest| digest.len() <= LONGEST_DIGEST);
        digest.ok_or_else(|| "the registry's answer has no digest".to_owned())
    }

    /// The image that a build is about to get; `None` for one that was made on this host. If the tag moves before the pull, that only
    /// causes one needless update.
    pub(super) async fn tag_for_build(&self, name: &str, pulls: bool, logins: &Logins) -> Option<ImageTag> {
        let digest = match self.engine.inspect_image(name).await {
            Ok(image) if !pulls => {
                was_pulled(&image, name).then_some(())?;
                let known = image.repo_digests.iter().flatten().rfind(|own| repository(own) == repository(name));
                known.and_then(|own| Some(own.split_once('@')?.1.to_owned()))
            }
            _ => self.digest_in_registry(name, logins).await.ok(),
        };
        Some(ImageTag { name: name.to_owned(), digest })
    }
}
