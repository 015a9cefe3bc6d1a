//! Which keys values are sealed with. The state holds only ids of keys and sealed values, never the keys or the plain values.

use std::sync::Arc;

use pontoon_model::{
    AcmeAccount, AcmeRow, App, AppName, AuthorityRow, Build, Certificate, EdgeKeys, Overrides, Release, SealingKey,
    Secret, SecretPlace, UndoRow,
};

use super::commands::{AdoptSealingKey, Reseal, Resealed, RetireSealingKey};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// Limit at one time: the current key, and older ones until every value that they sealed is sealed with the current one.
pub const MOST_SEALING_KEYS: usize = 16;

impl State {
    /// If two leaders both propose a new key, only the first is adopted: the second does not follow the newest key.
    pub(crate) fn adopt_sealing_key(&mut self, command: &AdoptSealingKey) -> Outcome {
        let newest = self.trust.sealing_key().map(|key| key.id);
        if newest != command.follows {
            return Err(Rejected::conflict("there is a newer sealing key already"));
        }
        if self.trust.sealing.contains_key(&command.id) {
            return Err(Rejected::conflict("this sealing key is known already"));
        }
        if self.trust.sealing.len() >= MOST_SEALING_KEYS {
            return Err(Rejected::conflict(format!(
                "there are {MOST_SEALING_KEYS} sealing keys already; first seal the values of the older ones with the newest"
            )));
        }
        let row = SealingKey { id: command.id, made_at: self.header.time, sequence: self.header.index };
        self.change_trust(|trust| trust.sealing.insert(row.id, row.into()));
        Ok(Reply::Done)
    }

    pub(crate) fn retire_sealing_key(&mut self, command: &RetireSealingKey) -> Outcome {
        let id = command.id;
        if !self.trust.sealing.contains_key(&id) {
            return Err(Rejected::not_found("there is no such sealing key"));
        }
        if self.trust.sealing_key().is_some_and(|newest| newest.id == id) {
            return Err(Rejected::conflict("this is the current sealing key"));
        }
        if let Some(place) = self.sealed_with(id) {
            return Err(Rejected::conflict(format!("{place} is still sealed with this key")));
        }
        self.change_trust(|trust| trust.sealing.remove(&id));
        Ok(Reply::Done)
    }

    /// The values themselves do not change, so no release is made and no servo restarts.
    pub(crate) fn reseal(&mut self, command: &Reseal) -> Outcome {
        command.values.iter().try_for_each(|value| self.check_secret(&value.to))?;
        for value in command.values.iter().filter(|value| value.from != value.to) {
            self.reseal_one(value);
            self.change_trash(|rows| rows.reseal_one(value));
        }
        Ok(Reply::Done)
    }

    fn reseal_overrides(&mut self, app: &AppName, from: &Secret, to: &Secret) {
        let releases = self.releases(app).filter(|release| release.settings.overrides.as_ref() == Some(from));
        for mut release in releases.map(|release| Release::clone(release)).collect::<Vec<_>>() {
            release.settings.overrides = Some(to.clone());
            self.put_release(release);
        }
        let builds =
            self.builds.values().filter(|build| build.app == *app && build.settings.overrides.as_ref() == Some(from));
        for mut build in builds.map(|build| Build::clone(build)).collect::<Vec<_>>() {
            build.settings.overrides = Some(to.clone());
            self.put_build(build);
        }
    }

    fn reseal_one(&mut self, Resealed { place, from, to }: &Resealed) {
        match place {
            SecretPlace::Env { app: name, name: variable } => {
                if let Some(app) = self.apps.get(name).filter(|app| app.env.get(variable) == Some(from)) {
                    let mut app = App::clone(app);
                    app.env.insert(variable.clone(), to.clone());
                    self.put_app(app);
                }
                let is_previous = |row: &&Arc<UndoRow>| {
                    row.app == *name && row.undo.env.get(variable).is_some_and(|value| value.as_ref() == Some(from))
                };
                for mut row in self.undo.values().filter(is_previous).cloned().collect::<Vec<_>>() {
                    Arc::make_mut(&mut row).undo.env.insert(variable.clone(), Some(to.clone()));
                    self.undo.insert(row.deployment, row);
                }
                if let Some(project) = self.project_of(name).map(|project| project.name.clone()) {
                    self.change_project(&project, |project| {
                        let steps = project.deploy.iter_mut().flat_map(|deploy| deploy.steps.values_mut());
                        let changes = steps.filter(|step| step.app == *name).filter_map(|step| step.change.as_mut());
                        let values = changes.filter_map(|change| change.env.get_mut(variable));
                        values.filter(|value| *value == from).for_each(|value| *value = to.clone());
                    });
                }
                // Releases hold copies of the value.
                let with_value: Vec<_> =
                    self.releases(name).filter(|release| release.env.get(variable) == Some(from)).cloned().collect();
                let is_known = |build: &&Arc<Build>| {
                    let plan = build.settings.preview.as_ref().filter(|_| build.app == *name);
                    plan.is_some_and(|plan| plan.env.get(variable) == Some(from))
                };
                let builds: Vec<_> = self.builds.values().filter(is_known).cloned().collect();
                for build in builds {
                    let mut build = Build::clone(&build);
                    let plan = build.settings.preview.as_mut();
                    plan.and_then(|plan| plan.env.insert(variable.clone(), to.clone()));
                    self.put_build(build);
                }
                for release in with_value {
                    let mut release = Release::clone(&release);
                    release.env.insert(variable.clone(), to.clone());
                    self.put_release(release);
                }
                if variable == Overrides::VARIABLE {
                    self.reseal_overrides(name, from, to);
                }
            }
            SecretPlace::Certificate(fingerprint) => {
                if let Some(row) = self.edge.certificate(fingerprint).filter(|row| row.key == *from).cloned() {
                    self.put_certificate_row(Certificate { key: to.clone(), ..Certificate::clone(&row) });
                }
            }
            SecretPlace::Authority(fingerprint) => {
                let row = self.trust.authorities.get(fingerprint).filter(|row| row.key == *from).cloned();
                if let Some(row) = row {
                    let row = AuthorityRow { key: to.clone(), ..AuthorityRow::clone(&row) };
                    self.change_trust(|trust| trust.authorities.insert(row.fingerprint, row.into()));
                }
            }
            SecretPlace::EdgeKeys => {
                if let Some(row) = self.edge.keys().filter(|row| row.keys.contains(from)).cloned() {
                    let keys = row.keys.iter().map(|key| if key == from { to } else { key }.clone()).collect();
                    self.change_edge(|edge| edge.keys = Some(EdgeKeys { keys, made_at: row.made_at }.into()));
                }
            }
            SecretPlace::AcmeExternal { kid } => {
                let Some(row) = self.acme.row.clone() else { return };
                let mut row = AcmeRow::clone(&row);
                let external = row.settings.external.as_mut();
                if let Some(external) = external.filter(|external| external.kid == *kid && external.hmac == *from) {
                    external.hmac = to.clone();
                    self.change_acme(|acme| acme.row = Some(row.into()));
                }
            }
            SecretPlace::Webhook { name } => {
                let hook = self.webhooks.as_mut().and_then(|row| Arc::make_mut(row).hooks.get_mut(name));
                let secrets = hook.into_iter().flat_map(|hook| [&mut hook.url, &mut hook.key]);
                secrets.filter(|secret| *secret == from).for_each(|secret| *secret = to.clone());
            }
            SecretPlace::Totp { user } => {
                let totp = self.users.get_mut(user).and_then(|user| Arc::make_mut(user).totp.as_mut());
                totp.filter(|totp| totp.secret == *from).into_iter().for_each(|totp| totp.secret = to.clone());
            }
            SecretPlace::IdentityProvider => {
                let secret = self.sign_in_mut().provider.iter_mut().map(|provider| &mut provider.client_secret);
                secret.filter(|secret| *secret == from).for_each(|secret| *secret = to.clone());
            }
            SecretPlace::Backups => {
                let secrets = self.backups.iter_mut().flat_map(|row| Arc::make_mut(row).target.secrets_mut());
                secrets.filter(|secret| *secret == from).for_each(|secret| *secret = to.clone());
            }
            SecretPlace::Git { app } => {
                let secrets = self.git.get_mut(app).into_iter().flat_map(|row| Arc::make_mut(row).secrets_mut());
                secrets.filter(|secret| *secret == from).for_each(|secret| *secret = to.clone());
            }
            SecretPlace::LogDrain { name } => {
                let drain = self.log_drains.as_mut().and_then(|row| Arc::make_mut(row).drains.get_mut(name));
                drain.filter(|drain| drain.url == *from).into_iter().for_each(|drain| drain.url = to.clone());
            }
            SecretPlace::Cloudflare { name } => {
                let token = self.cloudflare.as_mut().and_then(|row| Arc::make_mut(row).tokens.get_mut(name));
                token.filter(|token| *token == from).into_iter().for_each(|token| *token = to.clone());
            }
            SecretPlace::Pool { name } => {
                let pool = self.pools.get_mut(name).filter(|row| row.settings.secret == *from);
                pool.into_iter().for_each(|row| Arc::make_mut(row).settings.secret = to.clone());
            }
            SecretPlace::Repository { app } => self.change_copies(app, |copies| {
                let passwords = copies.repositories.iter_mut().map(|repository| &mut repository.password);
                passwords.filter(|password| *password == from).for_each(|password| *password = to.clone());
            }),
            SecretPlace::Project { project, name } => self.change_project(project, |project| {
                let value = project.variables.get_mut(name).filter(|value| *value == from);
                value.into_iter().for_each(|value| *value = to.clone());
            }),
            SecretPlace::AcmeAccount { url } => {
                let Some(row) = self.acme.row.clone() else { return };
                let with_value =
                    row.account.as_ref().filter(|account| account.url == *url && account.credentials == *from);
                if let Some(account) = with_value {
                    let account = Some(AcmeAccount { url: account.url.clone(), credentials: to.clone() });
                    let row = AcmeRow { account, ..AcmeRow::clone(&row) };
                    self.change_acme(|acme| acme.row = Some(row.into()));
                }
            }
        }
    }

    /// Once the cluster has a sealing key, refuses values that are not sealed with the newest one. This way no old form comes
    /// back after [`State::reseal`].
    pub(crate) fn check_secret(&self, secret: &Secret) -> Result<(), Rejected> {
        let seal = secret.seal().map_err(|error| Rejected::invalid(error.to_string()))?;
        match (self.trust.sealing_key(), seal) {
            (None, None) => Ok(()),
            (Some(newest), Some(seal)) if seal.key == newest.id => Ok(()),
            (None, Some(seal)) => {
                Err(Rejected::invalid(format!("a value is sealed with the unknown key {}", seal.key)))
            }
            (Some(_), _) => Err(Rejected::conflict("the sealing key has just changed; try again")),
        }
    }
}
