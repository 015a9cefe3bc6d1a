//! Tells a client what it may do, by the same checks that its requests will meet.

use pontoon_api::access::permissions::Operations;
use pontoon_api::query::OperationsQuery;
use pontoon_api::{Endpoint, Needs};
use pontoon_core::State;
use pontoon_core::revision::Edited;
use pontoon_model::accounts::Role;

use crate::rest::caller::Caller;
use crate::rest::extract::{Json, Query, Snapshot};

pub(crate) async fn show(
    caller: Caller,
    Query(query): Query<OperationsQuery>,
    Snapshot(state): Snapshot,
) -> Json<Operations> {
    let mut operations = Operations::default();
    for &endpoint in Endpoint::ALL.iter().filter(|endpoint| is_allowed(&caller, &state, **endpoint, &query)) {
        operations.allowed.insert(endpoint.name().to_owned());
        if let Some(edited) = edited_by(endpoint, &query) {
            operations.revisions.insert(endpoint.name().to_owned(), state.revision(edited));
        }
    }
    Json(operations)
}

fn is_allowed(caller: &Caller, state: &State, endpoint: Endpoint, query: &OperationsQuery) -> bool {
    // The git settings of a project are under its name.
    let of_project =
        query.project.as_ref().filter(|_| query.app.is_none() && endpoint.path().starts_with("/v1/apps/{app}/git"));
    let name = query.app.as_ref().map(|app| app.as_str()).or(of_project.map(|project| project.as_str()));
    let path = endpoint.path().replace("{app}", name.unwrap_or_default());
    let needs_admin = matches!(endpoint, Endpoint::ConnectGit | Endpoint::DisconnectGit);
    if of_project.is_some_and(|project| needs_admin && caller.check_role(project, Role::Admin).is_err()) {
        return false;
    }
    let project = query.project.as_ref().filter(|_| path.contains("{project}"));
    let caller = caller.clone().calling(state, endpoint.needs(), &path);
    caller.check(state, endpoint.needs(), &path).is_ok()
        && project.is_none_or(|project| match endpoint.needs() {
            Needs::OwnApps | Needs::DeployApps => caller.check_project(state, project).is_ok(),
            Needs::ProjectAdmin => caller.check_role(project, Role::Admin).is_ok(),
            Needs::Any if state.project(project).is_some_and(|row| caller.can_read_project(row)) => true,
            _ => caller.check_role(project, Role::Viewer).is_ok(),
        })
}

fn edited_by(endpoint: Endpoint, query: &OperationsQuery) -> Option<Edited<'_>> {
    let (app, project) = (query.app.as_ref(), query.project.as_ref());
    match endpoint {
        Endpoint::ChangeEnv => app.map(Edited::Variables),
        Endpoint::SetScale => app.map(Edited::Scale),
        Endpoint::SetAutoscale => app.map(Edited::Autoscale),
        Endpoint::PutJob => app.map(Edited::Jobs),
        Endpoint::SetLimits => app.map(Edited::Limits),
        Endpoint::ConnectGit | Endpoint::SetPreviews => app.map(Edited::Git),
        Endpoint::ChangeLabels => app.map(Edited::Labels),
        Endpoint::SetBeside => app.map(Edited::Shares),
        Endpoint::SetMember => project.map(Edited::Members),
        Endpoint::ChangeProject => project.map(Edited::Project),
        Endpoint::SetQuota => project.map(Edited::Quota),
        Endpoint::SetProjectNetwork => project.map(Edited::Network),
        Endpoint::SetBackups => Some(Edited::Backups),
        Endpoint::SetAcme => Some(Edited::Acme),
        Endpoint::PutPool => Some(Edited::Pools),
        Endpoint::ChangeSignIn => Some(Edited::SignIn),
        Endpoint::ChangeUser => Some(Edited::Admins),
        Endpoint::LabelHost => Some(Edited::HostLabels),
        Endpoint::PutWebhook => Some(Edited::Webhooks),
        Endpoint::PutLogDrain => Some(Edited::LogDrains),
        _ => None,
    }
}
