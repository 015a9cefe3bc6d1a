//! Moves a domain to another app of its project.

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::traffic::edge::{AwaitDomain, MoveDomain};
use pontoon_core::{Command, Reply, command, level};
use pontoon_model::accounts::Role;
use pontoon_model::{AppName, Certificate, CertificateOrigin};

use super::edge::{addition, parse};
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Json, Key, Path};
use crate::rest::state_copy::StateCopy;

pub(crate) async fn move_domain(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(to): Path<AppName>,
    Json(MoveDomain { domain, from }): Json<MoveDomain>,
) -> ApiResult<Applied<Changed>> {
    let (state, domain) = (cluster.newest_state().await?, parse(&domain)?);
    caller.check_access(&state, &from, Role::Developer)?;
    let add = addition(&state, &caller, &to, &domain)?;
    let whole = command::MoveDomain { domain: domain.clone(), from: from.clone(), to };
    if state.feature_level() >= level::DOMAIN_MOVES {
        return cluster.change(key, whole).await;
    }
    // Until an upgrade is finalized, the same rules are tried on a copy, and older commands share one entry of the log.
    if !key.is_answered(&state) {
        cluster.around(&StateCopy::of(state.at_level(level::DOMAIN_MOVES))).change(Key::none(), whole).await?;
    }
    let is_dropped = |row: &Certificate| {
        row.origin == CertificateOrigin::Ordered && row.names.iter().any(|name| name == domain.host())
    };
    let dropped = state.edge().certificates().filter(|row| is_dropped(row));
    let restored = dropped.map(|row| Command::from(command::PutCertificate { certificate: Certificate::clone(row) }));
    let mut commands = vec![command::RemoveDomain { app: from, domain: domain.clone() }.into(), add.into()];
    commands.extend(restored);
    let (outcomes, index) = cluster.propose_all(key, commands).await?;
    outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))?;
    Ok((Reply::Done, index).into())
}

pub(crate) async fn await_domain(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(app): Path<AppName>,
    Json(AwaitDomain { domain }): Json<AwaitDomain>,
) -> ApiResult<Applied<Changed>> {
    let (state, domain) = (cluster.newest_state().await?, parse(&domain)?);
    if state.feature_level() >= level::DOMAIN_MOVES {
        return cluster.change(key, command::AwaitDomain { app, domain }).await;
    }
    // A refusal would keep a project's file from being applied during an upgrade.
    let note = format!(
        "until the upgrade is finalized, {app} is deployed with its default host name as PONTOON_DOMAIN; if it reads \
         that variable, deploy it again once it has {domain}"
    );
    Ok(Applied {
        index: state.index(),
        body: Changed { index: state.index(), notes: vec![note], ..Changed::default() },
    })
}
