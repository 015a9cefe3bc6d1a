//! What containers keep on the host outside their own layer: build caches and secret files. Also where Docker keeps
//! its own data.

pub(crate) mod caches;
pub(super) mod files;
pub(super) mod folders;
