//! Connected repositories, and the previews of their pull requests.

pub(crate) mod commands;
mod previews;
mod projects;
mod settings;
