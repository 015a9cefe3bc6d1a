//! Which of a host's images a build may use. Docker lets every build use all of them, by name or by the beginning of an id.
//!
//! Built apps are for nobody. An image that may have been pulled with a login is for those whom its registry admits. All others, such as
//! Pontoon's and those that the host's admin has put there, are base images.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::path::PathBuf;

use bollard::models::ImageInspect;
use bollard::query_parameters::InspectImageOptions;
use pontoon_kit::dockerfile::sources_of_trigger;
use pontoon_model::Digest;

use super::image::REPOSITORY;
use super::logins::Logins;
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::engine::socket::Failure;
use crate::runtime::docker::engine::{describe, status};

pub(super) const HUB: &str = "index.docker.io";

impl DockerRuntime {
    /// `may_download`: whether an `ONBUILD ADD` of a base image may fetch from the host's network.
    pub(in crate::runtime::docker) async fn check_images(
        &self,
        names: BTreeSet<String>,
        logins: &Logins,
        may_download: bool,
    ) -> Result<(), Failure> {
        let (mut open, mut seen) = (Vec::from_iter(names.iter().cloned()), names);
        while let Some(name) = open.pop() {
            let found = match self.engine.inspect_image(&name, None::<InspectImageOptions>).await {
                // The builder pulls it with the app's logins, or says what is wrong with the name.
                Err(error) if matches!(status(&error), Some(400 | 404)) => None,
                found => Some(found.map_err(|error| describe(&error))?),
            };
            if repository(&name) == REPOSITORY || found.as_ref().is_some_and(|image| !has_name(image, &name)) {
                return Err(format!(
                    "the image {name} cannot be used: a build may use base images, and those that it can pull with its app's logins, by name"
                )
                .into());
            }
            self.check_login(&name, found.is_some(), logins).await?;
            for trigger in found.and_then(|image| image.config?.on_build).unwrap_or_default() {
                let (images, downloads) = sources_of_trigger(&trigger);
                if downloads && !may_download {
                    return Err(format!(
                        "the image {name} has an ONBUILD ADD of a URL or a variable, which a project cannot use"
                    )
                    .into());
                }
                open.extend(images.into_iter().filter(|image| seen.insert(image.clone())));
            }
        }
        Ok(())
    }

    /// A file marks each repository for which some build had a login. Its lines are the hashes of the logins that the registry has
    /// accepted for an image, so that later builds work while it is down.
    pub(in crate::runtime::docker) async fn check_login(
        &self,
        name: &str,
        is_here: bool,
        logins: &Logins,
    ) -> Result<(), Failure> {
        let (repository, login) = (repository(name), logins.for_host(registry(name)));
        if is_ours(name) {
            return Ok(());
        }
        let folder = self.settings.caches.join("private");
        let path: PathBuf = folder.join(Digest::of(repository.as_bytes()).to_string());
        let accepted = pontoon_kit::file::read_if_there(&path)?;
        if accepted.is_none() && login.is_none() {
            return Ok(());
        }
        fs::create_dir_all(&folder)?;
        let mut marker = fs::File::options().create(true).append(true).open(&path)?;
        let proof = Digest::of(serde_json::json!([name, login]).to_string().as_bytes()).to_string();
        if !is_here || accepted.is_some_and(|lines| String::from_utf8_lossy(&lines).contains(&proof)) {
            return Ok(());
        }
        self.digest_in_registry(name, logins).await.map_err(|why| {
            format!(
                "the registry does not give {name} to this app ({why}); a private image needs `pontoon registry login`"
            )
        })?;
        Ok(writeln!(marker, "{proof}")?)
    }
}

/// False if Docker has taken `name` for an id.
fn has_name(image: &ImageInspect, name: &str) -> bool {
    image.repo_tags.iter().chain(&image.repo_digests).flatten().any(|own| repository(own) == repository(name))
}

/// Whether the image of this name is one of Pontoon's, which no registry has.
pub(super) fn is_ours(name: &str) -> bool {
    repository(name).starts_with("pontoon/")
}

/// Without tag and digest, and as short as Docker shows it.
pub(super) fn repository(name: &str) -> &str {
    let name = name.split('@').next().unwrap_or(name);
    let name = name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(name, _)| name);
    let name = ["docker.io/", "index.docker.io/"].iter().find_map(|hub| name.strip_prefix(hub)).unwrap_or(name);
    name.strip_prefix("library/").filter(|official| !official.contains('/')).unwrap_or(name)
}

pub(super) fn registry(name: &str) -> &str {
    let first = repository(name).split_once('/').map(|(first, _)| first);
    first.filter(|host| host.contains(['.', ':']) || *host == "localhost").unwrap_or(HUB)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_an_image_have_one_repository() {
        for (name, expected) in [
            ("docker.io/library/debian:12", ("debian", HUB)),
            ("index.docker.io/pontoon/bundle:ab@sha256:cd", (REPOSITORY, HUB)),
            ("localhost:5000/a/b", ("localhost:5000/a/b", "localhost:5000")),
            ("registry.example/a:1", ("registry.example/a", "registry.example")),
        ] {
            assert_eq!((repository(name), registry(name)), expected);
        }
    }
}
