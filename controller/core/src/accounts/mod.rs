//! People: their accounts, roles and sessions.

pub(crate) mod commands;
mod sign_in;
mod sign_in_settings;
mod users;
