//! The roles of the person behind a request.

use std::collections::BTreeMap;

use pontoon_core::State;
use pontoon_model::accounts::{Email, Pending, Role, Roles};
use pontoon_model::{ApiToken, AppName};

use super::error::ApiError;

#[derive(Debug)]
pub(super) struct Person {
    pub(super) email: Email,
    /// None while something is pending.
    pub(super) roles: Roles,
    pub(super) pending: Option<Pending>,
    /// Also the names under which their projects keep data. Empty for a cluster admin.
    apps: BTreeMap<AppName, Role>,
}

impl Person {
    /// `None` for a token of the cluster.
    pub(super) fn behind(token: &ApiToken, state: &State) -> Option<Self> {
        let email = token.owner.clone()?;
        let found = state.roles_behind(token);
        let (pending, roles, mut apps) = (found.as_ref().err().copied(), found.unwrap_or_default(), BTreeMap::new());
        for (name, role) in roles.projects.iter().filter(|_| !roles.admin) {
            apps.extend(state.names_in(name).map(|name| (name.clone(), *role)));
        }
        Some(Self { email, roles, pending, apps })
    }

    pub(super) fn role_for(&self, app: &AppName) -> Option<Role> {
        if self.roles.admin { Some(Role::Admin) } else { self.apps.get(app).copied() }
    }

    /// Whether the person may still do all that they could `before`.
    pub(super) fn has_kept(&self, before: &Self, state: &State) -> bool {
        let has_kept = |(app, role): (&AppName, &Role)| state.app(app).is_none() || self.role_for(app) >= Some(*role);
        self.pending.is_none() && self.roles.includes(&before.roles) && before.apps.iter().all(has_kept)
    }

    pub(super) fn check_signed_in(&self) -> Result<(), ApiError> {
        let why = match self.pending {
            None => return Ok(()),
            Some(Pending::Code) => "has not finished signing in; enter the code of the second factor",
            Some(Pending::TotpSetup) => {
                "has no second factor, which this cluster requires; sign in to the dashboard and set one up"
            }
            Some(Pending::Sso) => "must use single sign-on; sign in to the dashboard through the identity provider",
        };
        Err(ApiError::forbidden(format!("{} {why}", self.email)))
    }

    /// It is the same whether or not a project exists.
    pub(super) fn lacks(&self, needed: &str) -> ApiError {
        ApiError::forbidden(format!(
            "{} ({}) may not do this: it needs {needed}; check the name, or ask an admin",
            self.email, self.roles
        ))
    }
}
