//! The members of a project.

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::projects::{ProjectMember, SetMember};
use pontoon_core::command::{ChangeUser, UserChange};
use pontoon_model::ProjectName;
use pontoon_model::accounts::{Email, Role};

use crate::accounts::departure::change_roles;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::find_project;
use crate::rest::{Api, Cluster};

pub(crate) async fn list(
    caller: Caller,
    Path(project): Path<ProjectName>,
    paging: Paging<ProjectMember>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<ProjectMember>> {
    caller.check_role(&project, Role::Viewer)?;
    if project != ProjectName::of_other_apps() {
        find_project(&state, &project)?;
    }
    Ok(paging.page(state.users().filter_map(|user| {
        let role = *state.roles_of(user).projects.get(&project)?;
        Some(ProjectMember {
            user: user.email.clone(),
            role,
            by_group: user.roles.projects.get(&project) != Some(&role),
        })
    })))
}

pub(crate) async fn set(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Path(member): Path<(ProjectName, Email)>,
    Json(SetMember { role }): Json<SetMember>,
) -> ApiResult<Applied<Changed>> {
    change_roles(&api.cluster, &caller, key, command(&caller, member, Some(role))?).await
}

pub(crate) async fn remove(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(member): Path<(ProjectName, Email)>,
) -> ApiResult<Applied<Changed>> {
    change_roles(&cluster, &caller, key, command(&caller, member, None)?).await
}

/// A cluster admin may leave a project without an admin of its own.
fn command(caller: &Caller, (project, email): (ProjectName, Email), role: Option<Role>) -> ApiResult<ChangeUser> {
    caller.check_role(&project, Role::Admin)?;
    Ok(ChangeUser { email, change: UserChange::SetRole { project, role, force: caller.is_admin() } })
}
