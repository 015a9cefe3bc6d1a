//! Sources and bundles: their formats, and how they get to this host.

pub mod archive;
pub(crate) mod assets;
pub(crate) mod blobs;
mod from_neighbours;
pub(crate) mod handover;
pub(crate) mod hashing;
pub(crate) mod layers;
pub(crate) mod saved_image;
