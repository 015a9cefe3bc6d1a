//! The dashboard's address, the identity provider, and what signing in requires.

use pontoon_model::accounts::{DashboardAddress, IdentityProvider, Method, ProviderKind, Roles};

use super::commands::SignInChange;
use crate::outcome::Rejected;
use crate::state::State;

const MAX_GROUPS: usize = 200;
/// In bytes; enough for a distinguished name of LDAP.
const MAX_GROUP_NAME: usize = 256;

impl State {
    pub(crate) fn change_sign_in(&mut self, change: &SignInChange) -> Result<(), Rejected> {
        let had_admin = self.cluster_admins().next().is_some();
        match change {
            SignInChange::Address(address) => self.set_dashboard(address.as_ref())?,
            SignInChange::Provider(provider) => self.set_provider(provider.as_ref())?,
            SignInChange::Rules { groups, require_sso, require_totp, allow_from } => {
                groups.iter().try_for_each(|(name, roles)| self.set_group(name, roles))?;
                if *require_sso == Some(true) && !self.cluster_admins().any(|admin| admin.subject.is_some()) {
                    return Err(Rejected::conflict(
                        "no cluster admin has used single sign-on yet, so all could be locked out; sign in that way first",
                    ));
                }
                let settings = self.sign_in_mut();
                settings.require_sso = require_sso.unwrap_or(settings.require_sso);
                settings.require_totp = require_totp.unwrap_or(settings.require_totp);
                if let Some(list) = allow_from {
                    settings.allow_from = list.clone();
                }
            }
        }
        // Whoever has a token of the cluster keeps access.
        if had_admin && self.actor.is_some() && self.cluster_admins().next().is_none() {
            return Err(Rejected::conflict(
                "no cluster admin could sign in after this; first invite one, with `pontoon user create EMAIL --admin`",
            ));
        }
        Ok(())
    }

    fn set_dashboard(&mut self, address: Option<&DashboardAddress>) -> Result<(), Rejected> {
        let obstacle = match address {
            Some(DashboardAddress { host, .. }) => {
                let owner =
                    self.edge.domains_at(host).next().map(|row| row.app.clone()).or(self.owner_of_default_host(host));
                owner.map(|app| format!("{host} belongs to the app {app}; choose another host name"))
            }
            None if self.sign_in.provider.is_some() => {
                Some("single sign-on needs the dashboard's address; run `pontoon sign-in disconnect` first".into())
            }
            None => {
                let previews = self.git.values().filter(|row| row.previews.as_ref().is_some_and(|rules| rules.members));
                self.apps_for_members().chain(previews.map(|row| &row.app)).next().map(|app| {
                    format!("members sign in to {app} or its previews at this address; turn that off first: see `pontoon http auth members --help`")
                })
            }
        };
        obstacle.map_or(Ok(()), |why| Err(Rejected::conflict(why)))?;
        let before = std::mem::replace(&mut std::sync::Arc::make_mut(&mut self.edge).dashboard, address.cloned());
        self.remove_unserved(before.map(|before| before.host).as_slice());
        Ok(())
    }

    pub(crate) fn check_has_dashboard(&self, what: &str) -> Result<(), Rejected> {
        self.edge.dashboard().map(drop).ok_or_else(|| {
            Rejected::invalid(format!(
                "{what} needs an address for the dashboard; a cluster admin sets it with `pontoon dashboard on`"
            ))
        })
    }

    /// Refuses a change if an app `would_own` the dashboard's host name after it.
    pub(crate) fn check_not_dashboard(&self, would_own: impl FnOnce(&str) -> bool) -> Result<(), Rejected> {
        match self.edge.dashboard().filter(|address| would_own(&address.host)) {
            Some(address) => Err(Rejected::conflict(format!(
                "{} is the dashboard's host name, so no app can have it; choose another name",
                address.host
            ))),
            None => Ok(()),
        }
    }

    fn set_provider(&mut self, provider: Option<&IdentityProvider>) -> Result<(), Rejected> {
        if let Some(provider) = provider {
            self.check_has_dashboard("single sign-on")?;
            self.check_secret(&provider.client_secret)?;
        }
        if self.sign_in.provider.as_ref().map(|old| &old.url) != provider.map(|new| &new.url) {
            if self.sign_in.require_sso {
                return Err(Rejected::invalid(
                    "single sign-on is required; run `pontoon sign-in require --sso off` first",
                ));
            }
            // Ids and groups mean nothing at another provider.
            self.change_users(|user| (user.subject, user.groups) = Default::default());
            self.remove_tokens_where(|token| {
                token.session.as_ref().is_some_and(|session| session.method == Method::Sso)
            });
            self.sign_in_mut().groups.clear();
            self.sign_in_mut().removed.values_mut().for_each(|subject| *subject = None);
        }
        self.sign_in_mut().provider = provider.cloned();
        Ok(())
    }

    fn set_group(&mut self, name: &str, roles: &Roles) -> Result<(), Rejected> {
        self.check_roles(roles)?;
        let name = &match self.sign_in.provider.as_ref().map(|provider| provider.kind) {
            Some(ProviderKind::Oidc) => name.to_owned(),
            Some(ProviderKind::Github) => name.to_ascii_lowercase(),
            None => {
                return Err(Rejected::conflict(
                    "groups belong to an identity provider; run `pontoon sign-in connect` first",
                ));
            }
        };
        let groups = &mut self.sign_in_mut().groups;
        if roles.is_empty() {
            let unknown =
                || Rejected::not_found(format!("the group {name:?} has no roles; see `pontoon sign-in show`"));
            return groups.remove(name).map(drop).ok_or_else(unknown);
        }
        groups.insert(name.to_owned(), roles.clone());
        if groups.len() > MAX_GROUPS || !(1..=MAX_GROUP_NAME).contains(&name.len()) || name.contains(char::is_control) {
            return Err(Rejected::invalid(format!(
                "up to {MAX_GROUPS} groups can have roles, with names of 1 to {MAX_GROUP_NAME} bytes without control characters"
            )));
        }
        Ok(())
    }
}
