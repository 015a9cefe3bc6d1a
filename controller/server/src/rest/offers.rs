//! Offers an action only to those who may take it, and only if it would be accepted.

use axum::response::Response;
use pontoon_api::actions::{needs_admin_of_project, requests};
use pontoon_api::{Needs, Offer};
use pontoon_core::State;
use pontoon_model::accounts::Role;
use pontoon_model::{Action, ProjectName};

use super::caller::Caller;
use super::error::ApiError;

impl Caller {
    /// Keeps the `offers` that the caller can take now. If it may not take one, their `text` says whom to ask.
    pub(crate) fn restrict(&self, state: &State, offers: &mut Vec<Offer>, text: &mut String) {
        for Offer { action, .. } in offers.iter() {
            if let Some(source) = state.source_of_setting(action) {
                *text = text.replace(&action.to_string(), source);
            }
        }
        offers.retain(|offer| state.would_accept(&offer.action));
        let forbidden = Vec::from_iter(offers.extract_if(.., |offer| !self.may_take(state, &offer.action)));
        if let Some(first) = forbidden.first() {
            *text += &format!(". For “{}”, ask {}", first.title, whom_to_ask(state, &first.action));
        }
    }

    fn may_take(&self, state: &State, action: &Action) -> bool {
        let may_send = |needs, path: &str| self.clone().calling(state, needs, path).check(state, needs, path).is_ok();
        let has_role = |app| !needs_admin_of_project(action) || self.check_access(state, app, Role::Admin).is_ok();
        self.is_admin()
            || (requests(action).iter().all(|request| may_send(request.endpoint().needs(), request.target()))
                && action.app().is_none_or(has_role)
                && !creates_in_default_project(state, action)
                && action.project().is_none_or(|project| self.check_role(project, Role::Admin).is_ok()))
    }

    /// Adds the offers to the response of a refusal, which has none until its caller is known.
    pub(super) fn offer_with(&self, state: &State, refusal: ApiError) -> Response {
        let mut detail = refusal.into_detail();
        self.restrict(state, &mut detail.actions, &mut detail.message);
        ApiError::respond(detail)
    }
}

/// That project has no quota, so only admins of the cluster create apps there.
fn creates_in_default_project(state: &State, action: &Action) -> bool {
    let Action::CreateDatabase { app, .. } = action else { return false };
    state.owning_project(app) == Some(ProjectName::of_other_apps())
}

fn whom_to_ask(state: &State, action: &Action) -> String {
    let needs = Vec::from_iter(requests(action).iter().map(|request| request.endpoint().needs()));
    let project = action.project().cloned().or_else(|| state.owning_project(action.app()?));
    let needs_admin =
        needs_admin_of_project(action) || needs.iter().any(|one| matches!(one, Needs::AdminApp | Needs::ProjectAdmin));
    match project.filter(|_| !needs.contains(&Needs::Admin) && !creates_in_default_project(state, action)) {
        None => "an admin of the cluster".to_owned(),
        Some(project) if needs_admin => format!("an admin of the project {project}"),
        Some(project) => format!("a developer of the project {project}"),
    }
}
