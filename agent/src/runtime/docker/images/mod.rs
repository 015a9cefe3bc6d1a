//! The images on a host: base images, the images of bundles and of apps, and the registries that they come from.

pub(super) mod base_image;
pub(super) mod image;
pub(super) mod image_builder;
mod image_rights;
pub(super) mod logins;
pub(super) mod official;
pub(super) mod own_image;
pub(super) mod pulled;
pub(super) mod renewal;
pub(super) mod tags;
