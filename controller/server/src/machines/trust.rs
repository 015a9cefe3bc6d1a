//! Join tokens, machines and their revocation, and the certificate authority.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::ErrorCode;
use pontoon_api::machines::trust::{Authority, Ca, CreateJoinToken, JoinToken, Machine, RetireAuthority};
use pontoon_consensus::StateFeed;
use pontoon_core::{State, command};
use pontoon_enrol::role_of;
use pontoon_kit::pki::{Fingerprint, JoinText};
use pontoon_model::{Digest, MachineRole, SiteName};

use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot, state_at};
use crate::rest::paging::{Paged, Paging};
use crate::rest::{Api, Cluster};
use crate::trust::{SignError, next_authority};

/// Default life of a join token: long enough to set up a machine, too short to be misused later.
const TOKEN_LIFE: Duration = Duration::from_secs(24 * 3600);

pub(crate) async fn create_token(
    Context(cluster): Context<Cluster>,
    key: Key,
    Json(body): Json<CreateJoinToken>,
) -> ApiResult<impl IntoResponse> {
    let state = cluster.feed.snapshot();
    let signing = state.trust().signing().ok_or_else(|| ApiError::from(SignError::NotFounded))?;
    let text = JoinText::make(role_of(body.role), Fingerprint(signing.fingerprint.0));
    let secret = Digest(JoinText::hash_of(&text.secret));
    let life = body.ttl_s.map_or(TOKEN_LIFE, Duration::from_secs);
    let uses = body.uses.unwrap_or(1);
    let create = command::CreateJoinToken { secret, role: body.role, site: body.site.clone(), life, uses };
    let (_, index) = cluster.propose(key, create).await?;
    let made = state_at(&cluster.feed, index).await?;
    let row = made.trust().token(&secret).map(|row| token(&cluster.feed, row));
    let row = row.ok_or_else(|| {
        ApiError::unavailable(
            "the token was created, but its secret was in an earlier response that was lost; create another",
        )
    })?;
    Ok(Applied { index, body: JoinToken { token: Some(text.to_string()), ..row } })
}

pub(crate) async fn tokens(
    Context(cluster): Context<Cluster>,
    paging: Paging<JoinToken>,
    Snapshot(state): Snapshot,
) -> Paged<JoinToken> {
    paging.page(state.trust().tokens().map(|row| token(&cluster.feed, row)))
}

pub(crate) async fn revoke_token(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(id): Path<String>,
) -> ApiResult<impl IntoResponse> {
    cluster.change(key, command::RevokeJoinToken { id }).await
}

pub(crate) async fn machines(paging: Paging<Machine>, Snapshot(state): Snapshot) -> Paged<Machine> {
    paging.page(state.trust().machines().map(|row| machine(&state, row)))
}

pub(crate) async fn revoke_machine(
    Context(api): Context<Api>,
    key: Key,
    Path((role, name)): Path<(MachineRole, String)>,
) -> ApiResult<impl IntoResponse> {
    let is_it = |member: &pontoon_consensus::MemberStatus| member.name.as_str() == name;
    if role == MachineRole::Controller && api.consensus.members().iter().any(is_it) {
        return Err(ApiError::new(
            ErrorCode::Conflict,
            format!("controller {name} is a member of the cluster; `pontoon controller remove {name}` first"),
        ));
    }
    api.cluster.change(key, command::RevokeMachine { role, name }).await
}

pub(crate) async fn ca(Snapshot(state): Snapshot) -> Json<Ca> {
    let trust = state.trust();
    let authorities = trust.authorities();
    let newest = authorities.len();
    let authorities = (1..).zip(&authorities).map(|(at, row)| Authority {
        fingerprint: row.fingerprint,
        certificate: row.certificate.clone(),
        made_at: row.made_at.0,
        signs: at == newest,
    });
    Json(Ca {
        authorities: authorities.collect(),
        behind: trust.behind(state.time()).map(|row| machine(&state, row)).collect(),
    })
}

pub(crate) async fn rotate_ca(Context(cluster): Context<Cluster>, key: Key) -> ApiResult<impl IntoResponse> {
    let next = next_authority(cluster.state_to_seal_by().await?.trust(), &cluster.sealing)?;
    cluster.change(key, next).await
}

pub(crate) async fn retire_ca(
    Context(cluster): Context<Cluster>,
    key: Key,
    Json(body): Json<RetireAuthority>,
) -> ApiResult<impl IntoResponse> {
    let former = cluster.feed.snapshot().trust().former().map(|row| row.fingerprint);
    let fingerprint = former.ok_or_else(|| {
        ApiError::new(
            ErrorCode::Conflict,
            "there is no former authority to retire; `pontoon ca rotate` creates a new one",
        )
    })?;
    cluster.change(key, command::RetireAuthority { fingerprint, force: body.force }).await
}

fn token(feed: &StateFeed, row: &pontoon_model::JoinToken) -> JoinToken {
    JoinToken {
        id: row.id(),
        role: row.role,
        site: row.site.clone(),
        made_at: feed.to_local_time(row.made_at),
        expires_at: feed.to_local_time(row.expires_at),
        uses_left: row.uses_left,
        token: None,
    }
}

fn machine(state: &State, row: &Arc<pontoon_model::Machine>) -> Machine {
    Machine {
        role: row.role,
        name: row.name.clone(),
        site: site_of(state, row.role, &row.name),
        joined_at: row.joined_at.0,
        certificate_ends: row.certificate_ends.0,
        key: row.key,
        signed_by: row.signed_by,
    }
}

/// The site that the machine itself has reported.
fn site_of(state: &State, role: MachineRole, name: &str) -> Option<SiteName> {
    match role {
        MachineRole::Controller => {
            state.controllers().find(|row| row.name.as_str() == name).map(|row| row.site.clone())
        }
        MachineRole::Agent => state.host(&name.parse().ok()?).map(|row| row.site.clone()),
        MachineRole::Balancer => state.balancer(&name.parse().ok()?).map(|row| row.site.clone()),
    }
}

impl From<SignError> for ApiError {
    fn from(error: SignError) -> Self {
        ApiError::unavailable(error.to_string())
    }
}
