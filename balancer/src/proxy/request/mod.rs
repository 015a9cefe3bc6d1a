//! What happens to a request between the client and a servo: rules, retries, headers, bodies.

pub(crate) mod access;
pub(crate) mod attempts;
pub(crate) mod authority;
pub(crate) mod challenge;
pub(crate) mod compress;
pub(crate) mod context;
pub(crate) mod dashboard;
pub(crate) mod exchange;
pub(crate) mod forward;
pub(crate) mod headers;
pub(crate) mod health;
pub(crate) mod https;
pub(crate) mod members;
pub(crate) mod pages;
pub(crate) mod paths;
pub(crate) mod pipeline;
pub(crate) mod response_body;
pub(crate) mod rules;
pub(crate) mod tunnel;
pub(crate) mod websocket;
