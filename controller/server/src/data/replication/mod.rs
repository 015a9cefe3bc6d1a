//! Replicated services: what people ask of them, and what they are shown. All decisions are the planner's.

pub(crate) mod describe;
pub(crate) mod problems;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::data::replication::{ForceFailover, ReplicasSet, SetReplicas};
use pontoon_api::data::services::UpdateService;
use pontoon_core::command;
use pontoon_core::data::replication::check_room;
use pontoon_core::data::{volume_replica, volumes};
use pontoon_model::operations::Step;
use pontoon_model::{AppName, Capability, Failover, Layout, ServiceSettings};

use super::services::update::{self, Update};
use crate::builds::start::Builder;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::params::find_app;
use crate::rest::{Api, Cluster};

/// How a service keeps its data in other places.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Replicas {
    None,
    /// The server's own replication.
    Members(Layout),
    /// A replica of its volumes.
    Volumes(Failover),
}

impl Replicas {
    pub(super) fn of(
        kind: &str,
        &SetReplicas { replicas: count, strict, failover, stream }: &SetReplicas,
    ) -> ApiResult<Self> {
        let refusal = match (kind == ServiceSettings::POSTGRES, count, failover) {
            (_, 2, None) if stream && !strict && kind == ServiceSettings::VALKEY => {
                return Ok(Self::Members(Layout::Two));
            }
            _ if stream => "--stream is only for Valkey with 2 replicas, without --failover and --strict".into(),
            (true, 2, None) => return Ok(Self::Members(if strict { Layout::StrictTwo } else { Layout::Two })),
            _ if strict => "strict mode is only for PostgreSQL with 2 replicas".into(),
            (_, 1, None) => return Ok(Self::None),
            (true, 3, None) => return Ok(Self::Members(Layout::Three)),
            (false, 2, _) => return Ok(Self::Volumes(failover.unwrap_or_default())),
            (_, 1, _) | (true, 2 | 3, _) => {
                "--failover is only for 2 replicas of other kinds than PostgreSQL, which always fails over".into()
            }
            (true, ..) => format!("a PostgreSQL service has 1, 2 or 3 replicas, not {count}"),
            (false, ..) => format!(
                "only a service of the kind postgres can have 3 replicas; a {kind} service has 1 or 2, not {count}"
            ),
        };
        Err(ApiError::invalid(refusal))
    }

    /// For an app that is no service.
    fn of_app(wanted: &SetReplicas) -> ApiResult<Option<Failover>> {
        match *wanted {
            SetReplicas { replicas: 1, strict: false, failover: None, stream: false } => Ok(None),
            SetReplicas { replicas: 2, strict: false, failover, stream: false } => {
                Ok(Some(failover.unwrap_or_default()))
            }
            _ => Err(ApiError::invalid("the volumes of an app have 1 or 2 replicas, and --failover only with 2")),
        }
    }

    pub(super) fn layout(self) -> Option<Layout> {
        if let Self::Members(layout) = self { Some(layout) } else { None }
    }

    pub(super) fn of_volumes(self) -> Option<Failover> {
        if let Self::Volumes(failover) = self { Some(failover) } else { None }
    }
}

pub(crate) async fn set_replicas(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
    Snapshot(state): Snapshot,
    Json(mut body): Json<SetReplicas>,
) -> ApiResult<Applied<ReplicasSet>> {
    volume_replica::setting::check_no_group(&state, &app)?;
    find_app(&state, &app)?;
    let of_volumes = volume_replica::declared(&state, &app);
    let is_postgres = state.service(&app).is_some_and(|service| service.kind == ServiceSettings::POSTGRES);
    // Asking for two copies again must not turn their automatic failover off.
    if body.replicas == 2 && !body.stream {
        body.failover = body.failover.or(volume_replica::wanted(&state, &app).filter(|_| !is_postgres));
    }
    let service = state.live_release(&app).and_then(|release| release.settings.service.as_ref());
    let Some(service) = service else {
        let set = command::SetVolumeReplica { app, replica: Replicas::of_app(&body)? };
        let Applied { index, body: Changed { deployment, .. } } = api.cluster.change(key, set).await?;
        return Ok(Applied { index, body: ReplicasSet { deployment, ..ReplicasSet::default() } });
    };
    let has_members = state.replication_of(&app).is_some();
    // Asking for two copies again must not exchange the standby for a weaker one.
    body.stream |=
        has_members && service.kind == ServiceSettings::VALKEY && (body.replicas, body.failover) == (2, None);
    let replicas = Replicas::of(&service.kind, &body)?;
    let set = command::SetReplicated::new(app.clone(), replicas.layout());
    let replicated = set.replicated;
    let mut then = None;
    let first = if replicas.of_volumes() != of_volumes && !replicated {
        Vec::from_iter((has_members || replicas == Replicas::None).then(|| set.into()))
    } else if body.stream && (!service.is_current() || of_volumes.is_some()) {
        if let Some(row) = state.volumes_of(&app) {
            check_room(&state, &app, &row.host, volumes::total_memory(&state, &app), Layout::Two)?;
        }
        then = Some(Step::AddMembers { service: app.clone(), layout: Layout::Two });
        Vec::new()
    } else if replicated && !service.supports.contains(&Capability::Replicas) {
        // Its server becomes the first member as it is, and the others start with the new release.
        vec![set.into()]
    } else {
        let (_, index) = api.cluster.propose(key, set).await?;
        return Ok(Applied { index, body: ReplicasSet::default() });
    };
    let update = Update { service: &app, how: &UpdateService::default(), replica: replicas.of_volumes(), first, then };
    let Applied { index, body: operation } = update::start(&Builder::of(&api), &caller, key, update).await?;
    let build = operation.begun.first().and_then(|begun| begun.build);
    Ok(Applied { index, body: ReplicasSet { build, operation: Some(operation.id), deployment: None } })
}

pub(crate) async fn force(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<ForceFailover>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::ForcePrimary { app, member: body.member }).await
}
