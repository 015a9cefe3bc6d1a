//! Docker's official images, which other registries have too when Docker Hub refuses a host.

use super::image_rights::{HUB, registry, repository};

const MIRRORS: &str = include_str!("../../../../../images/mirrors");
/// An admin's own mirror, which replaces the public ones.
const OWN_MIRROR: &str = "PONTOON_IMAGE_REGISTRY";

/// What goes before the name of an official image, for each registry to try.
pub(in crate::runtime::docker) fn mirrors() -> Vec<String> {
    match std::env::var(OWN_MIRROR) {
        Ok(own) if !own.is_empty() => vec![own],
        _ => MIRRORS.lines().filter(|line| !line.starts_with('#')).map(str::to_owned).collect(),
    }
}

/// The name of an image in `mirror`, with its tag and digest; `None` unless it is an official one.
pub(in crate::runtime::docker) fn in_mirror(name: &str, mirror: &str) -> Option<String> {
    let repository = repository(name);
    let is_official = registry(name) == HUB && !repository.contains('/') && repository != "scratch";
    let short = name.rsplit('/').next().filter(|_| is_official)?;
    Some(format!("{mirror}/{short}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_official_images_have_a_name_in_a_mirror() {
        for (name, short) in [
            ("mongo:8.0", "mongo:8.0"),
            ("docker.io/library/node", "node"),
            ("docker.io/debian:13@sha256:ab", "debian:13@sha256:ab"),
        ] {
            assert_eq!(in_mirror(name, "m.example/library"), Some(format!("m.example/library/{short}")));
        }
        for name in ["scratch", "alice/shop:1", "pontoon/base:trixie", "ghcr.io/node", "localhost:5000/node"] {
            assert_eq!(in_mirror(name, "m.example"), None, "{name}");
        }
    }
}
