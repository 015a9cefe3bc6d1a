//! Takes one step of an operation, on behalf of its author.

use std::time::Duration;

use pontoon_api::data::services::ChangeLinks;
use pontoon_core::command::{Advance, AdvanceOperation, StepCommand};
use pontoon_core::data::{volume_replica, wal_archive};
use pontoon_core::operations::{Next, next};
use pontoon_core::{PlanInput, State};
use pontoon_kit::shell::quoted;
use pontoon_model::operations::{Cause, Kind, Operation, Script, Step, Stop};
use pontoon_model::{AppName, OperationId, Timestamp};

use super::{Operator, unkept};
use crate::apps::unkept::unkept_files;
use crate::data::links;
use crate::data::services::{create, password, update};
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Key, state_at};

const ROLES_TIMEOUT: Duration = Duration::from_secs(60);
/// ANALYZE reads a sample of each table.
const SCRIPT_TIMEOUT: Duration = Duration::from_hours(2);
/// Of a stored reason, in bytes.
const MAX_REASON: usize = 2_000;

impl Operator {
    /// A refusal ends the operation. Errors that may pass are returned.
    pub(super) async fn advance(&self, id: OperationId, leader_since: Timestamp) -> ApiResult<()> {
        let cluster = &self.api.cluster;
        let input = PlanInput { now: cluster.feed.now(), leader_since };
        let state = cluster.state_to_seal_by().await?;
        let Some(operation) = state.operation(id) else { return Ok(()) };
        let due = next(&state, operation, &input);
        let refusal = match self.take(&state, operation, due.clone()).await {
            Err(error) if !error.is_transient() => error,
            taken => return taken,
        };
        // Another leader may have taken the step, another task may have come first, or the sealing key may be new.
        let now = cluster.newest_state().await?;
        let is_unchanged = now.operation(id) == Some(operation)
            && next(&now, operation, &input) == due
            && now.trust().sealing_key() == state.trust().sealing_key();
        if is_unchanged { self.fail(operation, Cause::Refused, &refusal.into_detail().message).await } else { Ok(()) }
    }

    pub(super) async fn fail(&self, operation: &Operation, cause: Cause, reason: &str) -> ApiResult<()> {
        let stop = Stop::because(cause, &reason[..reason.floor_char_boundary(MAX_REASON)]);
        self.propose(operation, Advance::Stop(stop)).await
    }

    async fn take(&self, state: &State, operation: &Operation, next: Next) -> ApiResult<()> {
        let Some(step) = operation.current() else { return Ok(()) };
        let advance = match next {
            Next::Wait(_) | Next::Trouble(_) | Next::Pipe { .. } | Next::Drill => return Ok(()),
            Next::Advance(Advance::Begin(commands)) => {
                authorize(state, operation, step)?;
                Advance::Begin(commands)
            }
            Next::Prepare => Advance::Begin(self.prepare(state, &authorize(state, operation, step)?, step).await?),
            Next::Advance(advance) => advance,
        };
        if operation.plan.kind == Kind::UpdateImage
            && let Some(stop) = unkept::stop(state, operation, &advance, &unkept_files(&self.api, state).await)
        {
            return self.propose(operation, Advance::Stop(stop)).await;
        }
        self.propose(operation, advance).await
    }

    pub(super) async fn propose(&self, operation: &Operation, advance: Advance) -> ApiResult<()> {
        let cluster = &self.api.cluster;
        let command = AdvanceOperation { operation: operation.id, step: operation.step, advance };
        let (_, index) = cluster.propose(Key::none(), command).await?;
        state_at(&cluster.feed, index).await.map(drop)
    }

    /// The commands that begin a step. This may be repeated, and stores nothing in the state.
    async fn prepare(&self, state: &State, caller: &Caller, step: &Step) -> ApiResult<Vec<StepCommand>> {
        let cluster = &self.api.cluster;
        match step {
            Step::Create { service, like: Some(original) } => {
                create::commands_like(&self.builder, state, service, original).await
            }
            Step::Update { service, how } => {
                update::commands(&self.builder, state, service, how, volume_replica::declared(state, service)).await
            }
            Step::Link { app, links, replace, stage } => {
                let change = ChangeLinks { set: links.clone(), unset: Vec::new(), replace: *replace, stage: *stage };
                Ok(vec![links::command(cluster, caller, state, app, &change)?.into()])
            }
            Step::AddPassword { service } => Ok(vec![password::add(cluster, state, service)?]),
            Step::UpdateRoles { service } => {
                self.run(state, service, &["accounts"], "update its roles", ROLES_TIMEOUT).await
            }
            Step::Run { service, script } => {
                let (arguments, purpose) = match script {
                    Script::Analyze => (vec!["analyze"], "collect statistics"),
                    Script::Preload(name) => (vec!["extension", "preload", name], "preload the extension"),
                    Script::CreateExtension(name) => (vec!["extension", "create", name], "create the extension"),
                };
                self.run(state, service, &arguments, purpose, SCRIPT_TIMEOUT).await
            }
            Step::GivePassword { service } => password::give(cluster, caller, state, service),
            Step::LeadOutside { site } => self.lead_outside(state, site).await.map(|()| Vec::new()),
            _ => Err(ApiError::invalid(format!("{step} was started without its commands"))),
        }
    }

    /// Runs `service.sh` in the primary, which leaves no commands to propose. Doing it again changes nothing.
    async fn run(
        &self,
        state: &State,
        service: &AppName,
        arguments: &[&str],
        purpose: &str,
        limit: Duration,
    ) -> ApiResult<Vec<StepCommand>> {
        let primary = state.running_server_of(service);
        let primary = primary.ok_or_else(|| ApiError::unavailable(format!("{service} has no primary")))?;
        let command =
            arguments.iter().fold("bash service.sh".to_owned(), |line, word| format!("{line} {}", quoted(word)));
        let printed = self.copier.terminals.run(primary, &command, limit).await;
        let printed = printed.map_err(|error| ApiError::unavailable(error.to_string()))?;
        let has_switched = |now: &State| {
            wal_archive::is_between_primaries(now, service)
                || now.running_server_of(service).is_none_or(|server| server.id != primary.id)
        };
        match printed.code {
            0 => Ok(Vec::new()),
            _ if self.api.cluster.feed.look(has_switched) => {
                Err(ApiError::unavailable(format!("{service} is restarting")))
            }
            _ => Err(ApiError::conflict(format!("{service} cannot {purpose}: {}", printed.failure()))),
        }
    }
}

/// The author may have lost their rights since the start.
fn authorize(state: &State, operation: &Operation, step: &Step) -> ApiResult<Caller> {
    let caller = Caller::author_of(&operation.plan, state)?;
    if operation.plan.is_of_cluster() {
        caller.check_admin("")?;
    }
    step.apps().into_iter().try_for_each(|app| caller.check_change(state, app))?;
    Ok(caller)
}
