//! Copies the set-up of a project. Its apps get no release, since they would start with production's keys to other services.

use std::collections::BTreeMap;

use axum::extract::State as Context;
use pontoon_api::data::services::ChangeLinks;
use pontoon_api::projects::{CloneProject, ClonedProject};
use pontoon_core::State;
use pontoon_core::command::{CreateProject, ProjectCopy};
use pontoon_model::{AppName, Link, ProjectName, Secret};

use super::variables::{sealed, variables};
use crate::apps::env::place;
use crate::data::{fork, links, services};
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, state_at};
use crate::rest::params::{find_app, find_project};
use crate::rest::{Api, Cluster};

pub(crate) async fn clone(
    Context(api): Context<Api>,
    caller: Caller,
    Path(of): Path<ProjectName>,
    Json(CloneProject { to, with_data }): Json<CloneProject>,
) -> ApiResult<Applied<ClonedProject>> {
    let plan = plan(&*api.cluster.newest_state().await?, &of, &to, with_data)?;
    let command = |state: &State| {
        let variables = sealed(&api.cluster, state, &to, &variables(&api.cluster, state, &of)?)?;
        let apps = plan
            .apps
            .iter()
            .map(|(old, new)| Ok((old.clone(), (new.clone(), variables_for(&api.cluster, state, old, new)?))));
        let databases = plan.databases.iter().map(|(old, new)| Ok((old.clone(), (new.clone(), BTreeMap::new()))));
        let apps = apps.chain(databases).collect::<ApiResult<_>>()?;
        Ok(CreateProject { project: to.clone(), copy: Some(ProjectCopy { of: of.clone(), variables, apps }) })
    };
    let (_, index) = api.cluster.propose_sealed(Key::none().sent_by(&caller), command).await?;
    // A task of its own, which goes on if the client disconnects.
    let finishing = pontoon_kit::spawn(async move {
        finish(&api, index, &plan, with_data).await.map(|index| Applied { index, body: plan })
    });
    finishing.await.map_err(|error| ApiError::internal(&error))?.map_err(|error| {
        ApiError::conflict(format!(
            "{to} was created, but its databases or links are incomplete: {}. `pontoon project show {to}` lists what is there; destroy \
             that, and clone again",
            error.into_detail().message
        ))
    })
}

fn plan(state: &State, of: &ProjectName, to: &ProjectName, with_data: bool) -> ApiResult<ClonedProject> {
    let project = find_project(state, of)?;
    let mut plan = ClonedProject { apps: BTreeMap::new(), databases: BTreeMap::new(), notes: Vec::new() };
    if !project.services.is_empty() {
        plan.notes.push(format!(
            "the services of its compose file or template were not copied, nor their data; deploy that as {to}"
        ));
    }
    let is_copied = |name: &&AppName| project.service_of(name).is_none() && state.primary_of(name).is_none();
    let copied: Vec<_> =
        state.apps_in(of).filter(|app| app.preview_of.is_none()).map(|app| &app.name).filter(is_copied).collect();
    for &old in &copied {
        let rest = old.as_str().strip_prefix(of.as_str()).filter(|rest| rest.is_empty() || rest.starts_with('-'));
        let new = rest.map_or_else(|| format!("{to}-{old}"), |rest| format!("{to}{rest}"));
        let new = new
            .parse()
            .map_err(|error| ApiError::invalid(format!("{error}; choose a shorter name for the project")))?;
        let is_database = state.service(old).is_some();
        if is_database && state.live_release(old).is_none() {
            return Err(ApiError::conflict(format!(
                "{old} has not started yet, so it cannot be copied; wait for it, or destroy it"
            )));
        }
        if is_database { &mut plan.databases } else { &mut plan.apps }.insert(old.clone(), new);
        let left = [
            (state.edge().domains_of(old).next().is_some(), "its domains"),
            (state.edge().ports_of(old).next().is_some(), "its TCP ports"),
            (state.app(old).is_some_and(|app| !app.jobs.is_empty()), "the cron jobs that are not in its source"),
            (state.git_of(old).is_some(), "its git settings"),
            (state.replication_of(old).is_some() || state.standby_of(old).is_some(), "its standbys"),
            (with_data && !is_database && state.volumes_of(old).is_some(), "the files in its volumes"),
        ];
        let links = state
            .links_of(old)
            .filter(|(_, link)| !copied.contains(&&link.app))
            .map(|(_, link)| format!("its link to {}", link.app));
        let left: Vec<_> =
            left.into_iter().filter(|(is_left, _)| *is_left).map(|(_, what)| what.to_owned()).chain(links).collect();
        plan.notes.extend((!left.is_empty()).then(|| format!("not copied from {old}: {}", left.join(", "))));
    }
    Ok(plan)
}

/// Without the URLs of attached databases.
fn variables_for(
    cluster: &Cluster,
    state: &State,
    old: &AppName,
    new: &AppName,
) -> ApiResult<BTreeMap<String, Secret>> {
    let is_attachment = |name: &String| state.links_of(old).any(|(_, link)| link.variable.as_ref() == Some(name));
    let copy = |(name, value): (&String, &Secret)| {
        Ok((
            name.clone(),
            cluster.sealing.seal(
                state.trust(),
                &place(new, name),
                &cluster.sealing.open_one(&place(old, name), value)?,
            )?,
        ))
    };
    find_app(state, old)?.env.iter().filter(|(name, _)| !is_attachment(name)).map(copy).collect()
}

/// Starts the databases, and links the apps. Returns the index of the last change.
async fn finish(api: &Api, mut index: u64, plan: &ClonedProject, with_data: bool) -> ApiResult<u64> {
    let state = state_at(&api.cluster.feed, index).await?;
    for (old, new) in &plan.databases {
        state_at(&api.cluster.feed, services::set_up_like(api, new, old).await?).await?;
    }
    for (old, new) in &plan.databases {
        if with_data {
            fork::copy_data(&api.cluster, old, new).await?
        } else {
            fork::until_ready(&api.cluster, new).await?
        }
    }
    for (old, new) in &plan.apps {
        let copy = |(name, link): (&String, &Link)| {
            let app = plan.apps.get(&link.app).or(plan.databases.get(&link.app))?.clone();
            Some((name.clone(), Link { app, read: false, ..link.clone() }))
        };
        let change = ChangeLinks {
            set: state.links_of(old).filter_map(copy).collect(),
            unset: Vec::new(),
            replace: true,
            stage: true,
        };
        let caller = Caller::for_apps(plan.apps.values().chain(plan.databases.values()));
        let command = |state: &State| links::command(&api.cluster, &caller, state, new, &change);
        (_, index) = api.cluster.propose_sealed(Key::none(), command).await?;
    }
    Ok(index)
}
