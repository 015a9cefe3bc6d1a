//! Lists the trash, brings things back from it, and empties it (docs/decisions/0054).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::accounts::OneTimeCode;
use pontoon_api::data::trash::{self as api, Undeleted};
use pontoon_consensus::{Consensus, ProposeError};
use pontoon_core::State;
use pontoon_core::command::{PresentVariables, Purge, PurgeReason, Undelete};
use pontoon_core::operations::steps;
use pontoon_core::trash::{Returning, ReturningLink};
use pontoon_kit::next_tick;
use pontoon_model::accounts::Role;
use pontoon_model::{AppName, Deleted, Deletion, DeletionId};
use pontoon_proto::PurgeRequest;
use tonic::Status;

use super::services::urls;
use crate::access::on_controller::{self, LocalError};
use crate::accounts::guesses::Guesses;
use crate::accounts::totp;
use crate::apps::env;
use crate::apps::membership::shared_variables;
use crate::config::Config;
use crate::leader::{LeaderTask, Term};
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::operation::started_before;
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::parse_id;

const CHECK_EVERY: Duration = Duration::from_secs(60);

pub(crate) async fn list(
    caller: Caller,
    paging: Paging<api::Deletion>,
    Snapshot(state): Snapshot,
) -> Paged<api::Deletion> {
    let shown = state
        .trash()
        .rev()
        .filter(|deletion| caller.can_read_all() || check_role(&caller, &state, deletion, Role::Viewer).is_ok());
    paging.page(shown.map(|deletion| api::Deletion {
        id: deletion.id,
        what: deletion.what.clone(),
        project: deletion.project.clone(),
        user: deletion.user.clone(),
        deleted_at: deletion.at.0,
        kept_until: deletion.kept_until().0,
        downgrade: state.downgrade_by_restore(deletion.id),
    }))
}

/// A later project of the same name has no right to it.
fn check_role(caller: &Caller, state: &State, deletion: &Deletion, role: Role) -> ApiResult<()> {
    match (&deletion.what, state.project_of_deletion(deletion)) {
        (Deleted::Project(_), _) | (_, None) => caller.check_admin(""),
        (_, Some(project)) => caller.check_role(&project, role),
    }
}

pub(crate) async fn restore(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(id): Path<String>,
) -> ApiResult<Applied<Undeleted>> {
    let (id, state) = (parse_id(&id)?, cluster.state_to_seal_by().await?);
    if let Some(Applied { index, body }) = started_before(&state, key)? {
        return Ok(Applied { index, body: Undeleted { operation: body.id, notes: Vec::new() } });
    }
    let deletion = state.deletion(id).filter(|deletion| check_role(&caller, &state, deletion, Role::Viewer).is_ok());
    let deletion =
        deletion.ok_or_else(|| ApiError::not_found(format!("{id} is not in the trash; see `pontoon trash list`")))?;
    check_role(&caller, &state, deletion, Role::Admin)?;
    let (returning, restored) = state.returning(id)?;
    if let Some(project) = returning.apps.first().and_then(|app| restored.project_of(app)) {
        caller.check_project(&restored, &project.name)?;
    }
    let variables = present_variables(&cluster, &restored, &returning)?;
    let undelete = Undelete { deletion: id, variables };
    let (notes, commands) = (state.preview_undelete(&undelete)?, vec![undelete.into()]);
    let after = state.after(&commands)?;
    let is_deployed = |app: &AppName| state.app(app).is_some_and(|row| Some(row) != after.app(app));
    let linked = BTreeSet::from_iter(returning.links.into_iter().map(|one| one.from).filter(is_deployed));
    let apps = returning.apps.into_iter().chain(linked).collect();
    let plan = steps::undelete(&after, deletion, apps, caller.as_author());
    let Applied { index, body } = cluster.start_operation(key, plan, Some(commands)).await?;
    Ok(Applied { index, body: Undeleted { operation: body.id, notes } })
}

fn present_variables(
    cluster: &Cluster,
    restored: &State,
    returning: &Returning,
) -> ApiResult<BTreeMap<AppName, PresentVariables>> {
    let mut all = BTreeMap::<_, PresentVariables>::new();
    let apps = returning.apps.iter().filter_map(|app| restored.app(app));
    for app in apps.filter(|app| restored.takes_shared_variables(app)) {
        all.entry(app.name.clone()).or_default().shared =
            shared_variables(cluster, restored, &app.project_name(), &app.name)?;
    }
    for ReturningLink { from, name, link } in returning.links.iter().filter(|one| !one.is_replaced(restored)) {
        let urls = urls::current(cluster, restored, from, name, link)?;
        all.entry(from.clone()).or_default().urls.extend(env::sealed(cluster, restored, from, &urls)?);
    }
    Ok(all)
}

pub(crate) async fn purge(
    Context(cluster): Context<Cluster>,
    Context(guesses): Context<Guesses>,
    caller: Caller,
    key: Key,
    Path(id): Path<String>,
    Json(body): Json<OneTimeCode>,
) -> ApiResult<Applied<Changed>> {
    let deletion = parse_id(&id)?;
    let (admin, code) = totp::fresh_code(&cluster, &guesses, &caller, &body.code).await?;
    cluster.change(key, Purge { deletion, reason: PurgeReason::SecondFactor { admin, code } }).await
}

/// Asks the running controller of `config`, with its own key.
pub async fn purge_on_controller(config: &Config, deletion: DeletionId) -> Result<(), LocalError> {
    on_controller::call(config, async |mut peers| peers.purge(PurgeRequest { deletion }).await).await.map(drop)
}

/// Answers [`purge_on_controller`].
pub(crate) async fn purge_now(
    consensus: &Consensus,
    audit: &crate::audit::AuditLog,
    deletion: DeletionId,
) -> Result<(), Status> {
    match consensus.proposer().propose(Purge { deletion, reason: PurgeReason::OnController }.into()).await {
        Ok((_, index)) => {
            audit.record_purge(deletion, index);
            Ok(())
        }
        Err(ProposeError::Rejected(refusal)) => Err(Status::not_found(refusal.message)),
        Err(error) => Err(Status::unavailable(error.to_string())),
    }
}

pub(crate) struct Expiry(pub(crate) Cluster);

impl LeaderTask for Expiry {
    const NAME: &'static str = "emptying the trash";

    async fn lead(&mut self, _: &Term) {
        loop {
            next_tick(CHECK_EVERY).await;
            let (state, now) = (self.0.feed.snapshot(), self.0.feed.now());
            for deletion in Vec::from_iter(state.trash().filter(|one| one.kept_until() <= now).map(|one| one.id)) {
                if let Err(error) =
                    self.0.proposer.propose(Purge { deletion, reason: PurgeReason::Expired }.into()).await
                {
                    tracing::debug!(%error, %deletion, "could not empty the trash; trying again");
                }
            }
        }
    }
}
