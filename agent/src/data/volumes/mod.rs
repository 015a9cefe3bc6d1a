//! Copies, measures and deletes the folders of volumes. The controllers decide what is copied or deleted.
//!
//! [`capture`] reads volumes as they are at one instant, for a snapshot ([`restic`]), for an update of a replica or a move ([`update`]), or
//! for an [`archive`]. Whatever arrives is written through a [`tree`].

mod archive;
mod capture;
mod dump;
mod folder;
mod lease;
mod listing;
mod pause;
mod pipe;
mod records;
mod restic;
mod serial;
mod sizes;
mod stream;
#[cfg(test)]
mod tests;
mod transfer;
mod tree;
mod update;
mod walk;

pub(crate) use serial::Serials;
pub(crate) use sizes::{Sizes, measure};
pub(crate) use transfer::Volumes;

/// The folder of each volume on this host.
type Roots = std::collections::BTreeMap<String, std::path::PathBuf>;
