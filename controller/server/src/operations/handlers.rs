//! Lists, shows and cancels operations.

use std::sync::Arc;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::operations as api;
use pontoon_api::query::AppQuery;
use pontoon_core::State;
use pontoon_core::command::CancelOperation;
use pontoon_core::operations::steps;
use pontoon_model::OperationId;
use pontoon_model::accounts::Role;
use pontoon_model::operations::{Kind, Operation, Plan};

use super::convert;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query, Snapshot, state_at};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::parse_id;

pub(crate) async fn list(
    Context(api): Context<Api>,
    caller: Caller,
    Query(query): Query<AppQuery>,
    paging: Paging<api::Operation>,
    Snapshot(state): Snapshot,
) -> Paged<api::Operation> {
    let waiting = api.wait_reasons.by_app(&state);
    let is_selected =
        |plan: &Plan| query.app.as_ref().is_none_or(|app| plan.steps.iter().any(|step| step.apps().contains(&app)));
    let shown = state.operations().rev().filter(|row| is_selected(&row.plan) && can_read(&caller, &state, row));
    paging.page(shown.map(|row| convert::operation(&caller, &state, row, &waiting)))
}

pub(crate) async fn show(
    Context(api): Context<Api>,
    caller: Caller,
    Path(id): Path<String>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<api::Operation>> {
    let row = find(&caller, &state, parse_id(&id)?)?;
    Ok(Json(convert::operation(&caller, &state, row, &api.wait_reasons.by_app(&state))))
}

pub(crate) async fn cancel(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Path(id): Path<String>,
) -> ApiResult<Applied<api::Operation>> {
    let id = parse_id(&id)?;
    let before = api.cluster.newest_state().await?;
    check_cancel(&caller, &before, &find(&caller, &before, id)?.plan)?;
    let (_, index) = api.cluster.propose(key, CancelOperation { operation: id }).await?;
    let state = state_at(&api.cluster.feed, index).await?;
    let row = state.operation(id).ok_or_else(|| no_such_operation(id))?;
    Ok(Applied { index, body: convert::operation(&caller, &state, row, &api.wait_reasons.by_app(&state)) })
}

pub(crate) async fn start_rescue(Context(api): Context<Api>, caller: Caller, key: Key) -> ApiResult<Applied<Changed>> {
    let state = api.cluster.state_to_seal_by().await?;
    if state.rescue().is_none() {
        return Err(ApiError::conflict(
            "`pontoon rescue` has not made this cluster; to restore data here, see `pontoon volume restore`",
        ));
    }
    if let Some(running) = state.running_operations().find(|operation| operation.plan.kind == Kind::Rescue) {
        return Ok(Applied { index: state.index(), body: Arc::clone(running) }.into());
    }
    Ok(api.cluster.start_operation(key, steps::rescue(caller.as_author()), Some(Vec::new())).await?.into())
}

fn find<'a>(caller: &Caller, state: &'a State, id: OperationId) -> ApiResult<&'a Arc<Operation>> {
    state.operation(id).filter(|row| can_read(caller, state, row)).ok_or_else(|| no_such_operation(id))
}

fn no_such_operation(id: OperationId) -> ApiError {
    ApiError::not_found(format!("there is no operation {id}; see `pontoon operation list`. Old ones are deleted"))
}

fn can_read(caller: &Caller, state: &State, operation @ Operation { plan, .. }: &Operation) -> bool {
    if state.is_of_namesake(operation) || plan.is_of_cluster() {
        return caller.can_read_all();
    }
    if caller.check_role(&plan.project, Role::Viewer).is_ok() {
        return true;
    }
    // A token for single apps. The name may be that of an app in another project by now.
    match &plan.app {
        Some(app) => {
            state.app(app).is_some_and(|row| row.project_name() == plan.project)
                && caller.check_access(state, app, Role::Viewer).is_ok()
        }
        None => state.project(&plan.project).is_some_and(|project| caller.can_read_project(project)),
    }
}

/// Cancelling may destroy what the operation has created, so it needs the same rights as creating that.
fn check_cancel(caller: &Caller, state: &State, plan: &Plan) -> ApiResult<()> {
    match (plan.kind, &plan.app) {
        (Kind::CloneProject | Kind::Drill | Kind::Rescue, _) => caller.check_admin(""),
        (Kind::CreateService | Kind::ForkService, Some(_)) => caller.check_role(&plan.project, Role::Admin),
        (_, Some(app)) => caller.check_access(state, app, Role::Developer),
        (_, None) => caller.check_project(state, &plan.project),
    }
}
