//! From a source to a release: uploads, downloads, `git push`, builds and the deployments that they lead to.

mod convert;
pub(crate) mod download;
pub(crate) mod git;
pub(crate) mod handlers;
pub(crate) mod release_storage;
pub(crate) mod source;

#[cfg(test)]
mod tests;
