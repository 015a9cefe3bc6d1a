//! Starts the import of a dump into a service.

use pontoon_api::data::services::ImportService;
use pontoon_core::operations::steps;
use pontoon_model::AppName;
use pontoon_model::accounts::Role;
use pontoon_model::operations::ImportSource;

use super::find;
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::Key;
use crate::rest::operation::{Started, started_before};

pub(super) async fn start(
    cluster: &Cluster,
    caller: &Caller,
    key: Key,
    name: &AppName,
    wanted: ImportService,
) -> ApiResult<Started> {
    let state = cluster.state_to_seal_by().await?;
    if let Some(started) = started_before(&state, key)? {
        return Ok(started);
    }
    caller.check_change(&state, name)?;
    if let ImportSource::Service(other) = &wanted.source {
        caller.check_access(&state, other, Role::Developer)?;
    }
    let service = find(&state, name)?;
    if let Some(why) = service.cannot_transfer("import dumps") {
        return Err(ApiError::conflict(why));
    }
    if let Some(primary) = &service.standby_of {
        return Err(ApiError::conflict(format!("{name} is a standby, which is read-only; import into {primary}")));
    }
    if let ImportSource::Service(other) = &wanted.source {
        let other = find(&state, other)?;
        if let Some(why) = other.cannot_transfer("export dumps") {
            return Err(ApiError::conflict(why));
        }
        if other.name == *name || other.kind != service.kind {
            return Err(ApiError::conflict(format!(
                "--from needs another {} service than {name}; see `pontoon db list`",
                service.kind
            )));
        }
        if let Some((theirs, ours)) = other.version.zip(service.version).filter(|(theirs, ours)| theirs > ours) {
            return Err(ApiError::conflict(format!(
                "{} has PostgreSQL {theirs}, and {name} only {ours}; \
                 run `pontoon db upgrade {name} --version {theirs}` \
                 first",
                other.name
            )));
        }
    }
    let plan = steps::import(&state, name, wanted.source, wanted.replace, caller.as_author());
    cluster.start_operation(key, plan, None).await
}
