//! Copies, measures and deletes the folders of volumes. The controllers decide what is copied or deleted.
//!
//! An archive is one or two tar.zst streams, one after the other. The first has all files, each volume in a folder of its name. The
//! second has what changed while the first was written, and ends with the file `.removed`: the paths that are gone, separated by NUL.

mod folder;
mod pack;
mod pause;
mod sizes;
#[cfg(test)]
mod tests;
mod transfer;
mod unpack;
mod walk;

pub(crate) use folder::NewFolder;
pub(crate) use sizes::{Sizes, measure};
pub(crate) use transfer::Volumes;

const REMOVED: &str = ".removed";
