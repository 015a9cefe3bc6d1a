//! Enables an extension of PostgreSQL: installs it, has the server load it, and creates it.

use pontoon_api::data::services::EnableExtension;
use pontoon_core::operations::steps::{self, Extension};
use pontoon_model::{AppName, PostgresVersion};

use super::{find, runtime_of, settings_of};
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::Key;
use crate::rest::operation::{Started, started_before};

/// Those that need more than CREATE EXTENSION: each with the end of its package's name, and whether it is preloaded.
const KNOWN: [(&str, Option<&str>, bool); 11] = [
    ("pg_stat_statements", None, true),
    ("pg_cron", Some("cron"), true),
    ("pg_hint_plan", Some("pg-hint-plan"), true),
    ("pg_qualstats", Some("pg-qualstats"), true),
    ("pg_squeeze", Some("squeeze"), true),
    ("pg_wait_sampling", Some("pg-wait-sampling"), true),
    ("pgaudit", Some("pgaudit"), true),
    ("timescaledb", Some("timescaledb"), true),
    ("pg_partman", Some("partman"), false),
    ("pg_repack", Some("repack"), false),
    ("postgis", Some("postgis-3"), false),
];
/// PostgreSQL's limit, in bytes.
const LONGEST_NAME: usize = 63;

pub(super) async fn start(
    cluster: &Cluster,
    caller: &Caller,
    key: Key,
    service: &AppName,
    EnableExtension { name, preload }: EnableExtension,
) -> ApiResult<Started> {
    let state = cluster.state_to_seal_by().await?;
    if let Some(started) = started_before(&state, key)? {
        return Ok(started);
    }
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if !is_plain || !(1..=LONGEST_NAME).contains(&name.len()) {
        return Err(ApiError::invalid(format!("{name:?} is not the name of an extension, such as pg_cron")));
    }
    let found = find(&state, service)?;
    if found.version.is_none() || found.standby_of.is_some() || !found.is_running() {
        return Err(ApiError::conflict(format!(
            "{service} is not a running PostgreSQL primary; see `pontoon db list`"
        )));
    }
    steps::servers_of(&state, service).into_iter().try_for_each(|server| caller.check_change(&state, server))?;
    let name = name.to_ascii_lowercase();
    let known = KNOWN.into_iter().find(|(known, package, _)| *known == name || *package == Some(&name));
    let (name, package, is_preloaded) = known.unwrap_or((&name, None, false));
    let is_installed = |wanted: &str| {
        let mut packages = runtime_of(&state, service).into_iter().flat_map(|runtime| runtime.packages());
        packages.any(|package| PostgresVersion::split(package).is_some_and(|(_, rest)| rest.get(1..) == Some(wanted)))
    };
    let package = package.filter(|package| !is_installed(package));
    let needs_update = package.is_some() || !settings_of(&state, service)?.is_current();
    let extension = Extension { name, package, needs_update, is_preloaded: is_preloaded || preload };
    cluster.start_operation(key, steps::enable_extension(&state, service, extension, caller.as_author()), None).await
}
