//! Accounts in the state, and what their owners may do.

use std::collections::BTreeMap;
use std::sync::Arc;

use pontoon_model::CollectMap;
use pontoon_model::accounts::{DashboardEntry, Email, Method, Pending, Roles, SignInSettings, User, Visitor};
use pontoon_model::{ApiToken, AppName};

use super::State;

impl State {
    pub fn users(&self) -> impl Iterator<Item = &Arc<User>> {
        self.users.values()
    }

    pub fn user(&self, email: &Email) -> Option<&Arc<User>> {
        self.users.get(email)
    }

    pub fn sign_in_settings(&self) -> &SignInSettings {
        &self.sign_in
    }

    /// With those of the person's groups.
    pub fn roles_of(&self, user: &User) -> Roles {
        user.groups.iter().filter_map(|group| self.sign_in.groups.get(group)).fold(user.roles.clone(), Roles::union)
    }

    /// The roles behind a personal token or session, or what keeps it from using them.
    pub fn roles_behind(&self, token: &ApiToken) -> Result<Roles, Pending> {
        let Some(user) = token.owner.as_ref().and_then(|owner| self.user(owner)) else { return Ok(Roles::default()) };
        let by_password = token.session.as_ref().is_some_and(|session| session.method == Method::Password);
        if self.sign_in.require_sso && (by_password || user.subject.is_none()) {
            Err(Pending::Sso)
        } else if token.session.as_ref().is_some_and(|session| session.needs_code) {
            Err(Pending::Code)
        } else if self.sign_in.require_totp && user.totp.is_none() {
            Err(Pending::TotpSetup)
        } else {
            Ok(self.roles_of(user))
        }
    }

    /// Sessions too, oldest first.
    pub fn tokens_of<'a>(&'a self, email: &'a Email) -> impl Iterator<Item = &'a Arc<ApiToken>> {
        self.api_tokens.values().filter(move |token| token.owner.as_ref() == Some(email))
    }

    /// The apps that only the members of their projects may visit.
    pub fn apps_for_members(&self) -> impl Iterator<Item = &AppName> {
        self.edge.access().filter(|row| row.access.members).map(|row| &row.app)
    }

    /// It is made of many tables, so `apply` compares it before and after the commands that may change it.
    pub(crate) fn dashboard_entry(&self) -> Option<DashboardEntry> {
        let address = self.edge.dashboard()?.clone();
        let apps = self.apps_for_members().filter_map(|name| self.app(name));
        let apps: BTreeMap<_, _> = apps.map(|app| (app.name.clone(), self.governing_project(app))).collect_map();
        let mut visitors = BTreeMap::new();
        for token in self.api_tokens.values().filter(|token| token.session.is_some() && !apps.is_empty()) {
            if let (Some(email), Some(ends), Ok(roles)) = (&token.owner, token.expires_at, self.roles_behind(token)) {
                let visitor = visitors.entry(email.clone()).or_insert(Visitor { roles, sessions: BTreeMap::new() });
                visitor.sessions.insert(token.id, ends);
            }
        }
        Some(DashboardEntry { address, apps, visitors })
    }

    pub(crate) fn put_user(&mut self, user: User) {
        self.users.insert(user.email.clone(), user.into());
    }

    pub(crate) fn change_users(&mut self, change: impl Fn(&mut User)) {
        for (email, mut user) in self.users.clone() {
            change(Arc::make_mut(&mut user));
            self.users.insert(email, user);
        }
    }

    pub(crate) fn sign_in_mut(&mut self) -> &mut SignInSettings {
        Arc::make_mut(&mut self.sign_in)
    }

    /// Of people and of groups.
    pub(crate) fn change_all_roles(&mut self, change: impl Fn(&mut Roles)) {
        self.change_users(|user| change(&mut user.roles));
        self.sign_in_mut().groups.retain(|_, roles| {
            change(roles);
            !roles.is_empty()
        });
    }

    pub(crate) fn remove_tokens_where(&mut self, is_over: impl Fn(&ApiToken) -> bool) {
        let over: Vec<_> = self.api_tokens.values().filter(|token| is_over(token)).map(|token| token.id).collect();
        over.into_iter().for_each(|id| self.remove_api_token(id));
    }
}
