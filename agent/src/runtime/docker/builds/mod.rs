//! Turns a source into a bundle, in a temporary container or from a Dockerfile. Trials run here too, since they have
//! the limits of a build.

mod build;
mod buildkit;
pub(super) mod bundle;
mod classic;
pub(super) mod dockerfile;
mod downloads;
pub(super) mod export;
mod kill_switch;
mod layer_store;
mod recipe;
mod trial;
