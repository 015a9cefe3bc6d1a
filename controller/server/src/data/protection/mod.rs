//! Second copies without asking: their settings, and what people are told. All decisions are the core's.

mod room;
pub(crate) mod task;

use std::collections::BTreeSet;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::data::protection::{MissingCopy, SecondCopies, SetSecondCopies};
use pontoon_api::data::volumes::Volume;
use pontoon_core::command::{self, Command, ProtectionScope};
use pontoon_core::data::protection::{self, Change};
use pontoon_core::data::volumes;
use pontoon_core::{State, level};
use pontoon_model::accounts::Role;
use pontoon_model::{AppName, Failover, MemoryBytes, ProjectName, Sites};

use super::volumes::describe;
use super::volumes::owner::Owner;
use crate::apps::unkept;
use crate::machines::controllers::votes;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::{Api, Cluster};

pub(crate) async fn show(Context(api): Context<Api>, caller: Caller, Snapshot(state): Snapshot) -> Json<SecondCopies> {
    let is_visible = |owner: &&AppName| state.apps_of_owner(owner).iter().all(|app| caller.can_read(app));
    let owners = state.volumes().map(|row| &row.app).filter(is_visible);
    let needs = |owner| Some((owner, protection::needed_with(&state, owner, Some(Failover::Auto))?));
    let lacking = Vec::from_iter(owners.filter_map(needs).filter(|(_, change)| *change != Change::RemoveStandby));
    let measured = if lacking.is_empty() { Vec::new() } else { describe::all(&api, &state).await };
    let projects = state.projects().filter(|project| caller.can_read_project(project)).map(|row| row.name.clone());
    let of_project = |name| state.second_copies_of(&name).map(|is_on| (name, is_on));
    let apps = state.apps().filter(|app| caller.can_read(&app.name));
    let failover = state.protection().sites.failover;
    Json(SecondCopies {
        enabled: state.protection().second_copies.unwrap_or(true),
        projects: projects.chain([ProjectName::of_other_apps()]).filter_map(of_project).collect(),
        apps: apps.filter_map(|app| Some((app.name.clone(), app.second_copies?))).collect(),
        failover,
        is_failover_stale: state.feature_level() >= level::SECOND_COPIES && failover != possible_failover(&api, &state),
        round_trip_ms: longest_nearest(&state.protection().sites),
        missing: lacking.into_iter().map(|(owner, change)| cost(&state, owner, change, &measured)).collect(),
    })
}

/// What the sites allow now. The leader records it in the state.
fn possible_failover(api: &Api, state: &State) -> Option<Failover> {
    let members = api.consensus.members();
    let voters = state.controllers().filter(|row| members.iter().any(|one| one.id == row.id && votes(one)));
    protection::failover_of_sites(state, voters.map(|row| &row.site))
}

pub(crate) fn cost(state: &State, owner: &AppName, change: Change, measured: &[Volume]) -> MissingCopy {
    let has_standby = change == Change::AddStandby;
    MissingCopy {
        app: owner.clone(),
        memory: if has_standby { volumes::total_memory(state, owner) } else { MemoryBytes(0) },
        disk: measured.iter().filter(|volume| volume.app == *owner).map(|volume| volume.used).sum(),
        restarts: !has_standby,
    }
}

fn longest_nearest(sites: &Sites) -> Option<u32> {
    let names = BTreeSet::from_iter(sites.round_trips.iter().flat_map(|(one, others)| others.keys().chain([one])));
    names.iter().filter_map(|one| names.iter().filter_map(|other| sites.round_trip_ms(one, other)).min()).max()
}

/// For `pontoon status`. It names no app, since everybody sees it.
pub(crate) fn summary(state: &State) -> Option<String> {
    let failover = state.protection().sites.failover?;
    let owners = state.volumes().filter(|row| !row.volumes.is_empty() && state.primary_of(&row.app).is_none());
    let are_copied = Vec::from_iter(owners.map(|row| protection::has_second_copy(state, &row.app)));
    let copied = are_copied.iter().filter(|is_copied| **is_copied).count();
    let count = match are_copied.len() {
        0 => "no app has data yet".to_owned(),
        all => format!("in another site for {copied} of {all} apps and databases with data"),
    };
    let advice = match (failover, state.protection().second_copies) {
        (_, Some(false)) => "they are off for the cluster, and `pontoon protect --cluster` turns them on",
        (Failover::Auto, _) => "`pontoon status --sites` says what the loss of each site would cost",
        (Failover::Manual, _) => {
            "they take over by themselves only with controllers in three sites. If a site is lost for good, run \
             `pontoon volume failover` for each of its apps. If that leaves no quorum, run `pontoon controller \
             recover` first (docs/cluster/replace-controller.md)"
        }
    };
    Some(format!("{count}; {advice}"))
}

pub(crate) async fn set_of_cluster(
    Context(cluster): Context<Cluster>,
    key: Key,
    Json(SetSecondCopies { enabled }): Json<SetSecondCopies>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::SetSecondCopies { of: ProtectionScope::Cluster, is_on: enabled }).await
}

pub(crate) async fn set_of_project(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(project): Path<ProjectName>,
    Json(SetSecondCopies { enabled }): Json<SetSecondCopies>,
) -> ApiResult<Applied<Changed>> {
    caller.check_role(&project, Role::Admin)?;
    cluster.change(key, command::SetSecondCopies { of: ProtectionScope::Project(project), is_on: enabled }).await
}

pub(crate) async fn set_of_app(
    Context(api): Context<Api>,
    key: Key,
    Owner(owner): Owner,
    Snapshot(state): Snapshot,
    Json(SetSecondCopies { enabled }): Json<SetSecondCopies>,
) -> ApiResult<Applied<Changed>> {
    let set = command::SetSecondCopies { of: ProtectionScope::App(owner.clone()), is_on: enabled };
    let begin = first_step(&api, &state.with_second_copies(&set)?, &owner).await;
    let (mut outcomes, index) = api.cluster.propose_all(key, vec![set.into(), begin]).await?;
    let begun = outcomes.pop().transpose();
    outcomes.pop().transpose()?;
    let kept = format!("the setting of {owner} was saved, but its copy has not changed yet; the cluster keeps trying");
    begun.map_err(|rejected| ApiError::from(rejected).within(&kept))?;
    Ok(Applied { index, body: Changed { index, ..Changed::default() } })
}

/// The restart for a mirror also adopts what the app has written.
async fn first_step(api: &Api, state: &State, owner: &AppName) -> Command {
    let protect = command::Protect { owner: owner.clone() }.into();
    if protection::needed(state, owner).is_some() {
        return protect;
    }
    let usage = api.usage.of_all(api.consensus.id(), &api.members.peers).await;
    let writers = unkept::not_adopted(state, &usage).filter(|(servo, _)| state.data_owner(&servo.app) == owner);
    let mut apps = writers.filter_map(|(servo, _)| state.app(&servo.app));
    apps.find_map(|app| protection::adoption_of(state, app, api.cluster.feed.now())).map_or(protect, Command::from)
}
