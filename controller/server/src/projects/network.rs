//! What the containers of a project may connect to, and where that is not enforced.

use axum::extract::State as Context;
use pontoon_api::problems::{Problem, ProblemKind, Severity};
use pontoon_api::projects::{ProjectChanged, ProjectNetwork};
use pontoon_core::command::SetProjectNetwork;
use pontoon_core::{State, level};
use pontoon_model::accounts::Role;
use pontoon_model::{Action, ProjectName, advice};

use crate::apps::membership::with_restarts;
use crate::rest::Cluster;
use crate::rest::change::Applied;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Json, Key, Path};

pub(crate) async fn set(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(project): Path<ProjectName>,
    Json(ProjectNetwork { allowed }): Json<ProjectNetwork>,
) -> ApiResult<Applied<ProjectChanged>> {
    let before = cluster.newest_state().await?;
    let applied = cluster.change(key, SetProjectNetwork { project: project.clone(), allowed }).await?;
    with_restarts(&cluster, &before, &project, applied).await
}

pub(crate) fn problems(state: &State) -> Vec<Problem> {
    let all = state.projects().map(|row| row.name.clone()).chain([ProjectName::of_other_apps()]);
    let in_use = all.filter(|name| state.apps_in(name).next().is_some());
    in_use.filter_map(|name| problem(state, &name)).collect()
}

fn problem(state: &State, name: &ProjectName) -> Option<Problem> {
    let has_developers = || state.users().any(|user| state.roles_of(user).projects.get(name) >= Some(&Role::Developer));
    let (why, next_step) = match state.network_of(name) {
        // It cannot be closed yet, and its apps are those of the cluster's admins until somebody else may change them.
        None if *name == ProjectName::of_other_apps() && state.feature_level() < level::SAFE_DEFAULTS => {
            has_developers().then_some(())?;
            (String::new(), "`pontoon app move` moves them into a project, whose network is closed".into())
        }
        None => {
            let close = Action::CloseNetwork { project: name.clone() };
            let allow = format!("`pontoon project network {name} --allow DESTINATION`");
            (String::new(), advice!("{} ends that, and {allow} keeps what they need", close))
        }
        Some(_) => {
            let mut hosts = state
                .apps_in(name)
                .flat_map(|app| state.servos_of(&app.name))
                .filter_map(|servo| state.host(&servo.host));
            let host = hosts.find(|host| !host.facts.privileged).filter(|_| has_developers())?;
            (format!(" on {}", host.name), "run its agent as root, with Docker".into())
        }
    };
    let message = format!(
        "the apps and builds of the project {name}{why} can reach the ports of their host, and its private networks"
    );
    Some(Problem::new(Severity::Warning, ProblemKind::ProjectNetworkOpen, name, message).next_step(next_step))
}
