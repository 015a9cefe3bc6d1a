//! What the scopes of a token allow, whoever owns it.

use std::collections::BTreeMap;

use pontoon_core::State;
use pontoon_model::{ApiToken, AppName, Scope, TokenAccess};

/// The access that the scopes for apps and projects give to each app, and to the names under which those projects keep data.
#[derive(Debug, Default)]
pub(super) struct ScopedApps(BTreeMap<AppName, TokenAccess>);

impl ScopedApps {
    pub(super) fn of(token: &ApiToken, state: Option<&State>) -> Self {
        let mut apps = BTreeMap::new();
        for (scope, access) in token.scopes.iter().filter_map(|scope| Some((scope, Scope::access(scope)?))) {
            let of_project = state.zip(scope.project()).into_iter().flat_map(|(state, name)| state.names_in(name));
            for app in scope.app().into_iter().chain(of_project) {
                apps.entry(app.clone()).and_modify(|known| *known = access.max(*known)).or_insert(access);
            }
        }
        Self(apps)
    }

    pub(super) fn access_to(&self, app: &AppName) -> Option<TokenAccess> {
        self.0.get(app).copied()
    }

    /// Whether no app has been moved out of reach since `before`.
    pub(super) fn has_kept(&self, before: &Self, state: &State) -> bool {
        before.0.iter().all(|(app, access)| state.app(app).is_none() || self.access_to(app) >= Some(*access))
    }
}
