//! Finds the sealed values in the state.

use std::collections::BTreeSet;

use pontoon_model::{Overrides, SealingKeyId, Secret, SecretPlace};

use super::State;

impl State {
    /// Every value that is sealed or should be, with its place. An environment variable appears once for the app and once for
    /// each release that has it.
    pub fn secrets(&self) -> impl Iterator<Item = (SecretPlace, &Secret)> {
        self.with_trash().flat_map(Self::own_secrets)
    }

    fn own_secrets(&self) -> impl Iterator<Item = (SecretPlace, &Secret)> {
        let apps = self.apps.values().map(|app| (&app.name, &app.env));
        let releases = self.releases.values().map(|release| (&release.app, &release.env));
        let previews =
            self.builds.values().filter_map(|build| Some((&build.app, &build.settings.preview.as_ref()?.env)));
        let steps = self.projects.values().flat_map(|row| &row.deploy).flat_map(|deploy| deploy.steps.values());
        let steps = steps.filter_map(|step| Some((&step.app, &step.change.as_ref()?.env)));
        let environments = apps.chain(releases).chain(previews).chain(steps).flat_map(|(app, env)| {
            env.iter().map(|(name, value)| (SecretPlace::Env { app: app.clone(), name: name.clone() }, value))
        });
        let settings = self.releases.values().map(|release| (&release.app, &release.settings));
        let settings = settings.chain(self.builds.values().map(|build| (&build.app, &build.settings)));
        let overrides =
            settings.filter_map(|(app, settings)| Some((Overrides::place(app), settings.overrides.as_ref()?)));
        let previous = self.undo.values().flat_map(|row| {
            let place = |name: &String| SecretPlace::Env { app: row.app.clone(), name: name.clone() };
            row.undo.env.iter().filter_map(move |(name, value)| Some((place(name), value.as_ref()?)))
        });
        let certificates = self.edge.certificates.values();
        let certificates = certificates.map(|row| (SecretPlace::Certificate(row.fingerprint), &row.key));
        let keys = self.edge.keys.iter().flat_map(|row| &row.keys).map(|key| (SecretPlace::EdgeKeys, key));
        let acme = self.acme.row.as_deref();
        let external = acme.and_then(|row| row.settings.external.as_ref());
        let external = external.map(|row| (SecretPlace::AcmeExternal { kid: row.kid.clone() }, &row.hmac));
        let account = acme.and_then(|row| row.account.as_ref());
        let account = account.map(|row| (SecretPlace::AcmeAccount { url: row.url.clone() }, &row.credentials));
        let authorities = self.trust.authorities.values();
        let authorities = authorities.map(|row| (SecretPlace::Authority(row.fingerprint), &row.key));
        let hooks = self.webhooks.iter().flat_map(|row| &row.hooks);
        let hooks = hooks.flat_map(|(name, hook)| {
            [&hook.url, &hook.key].map(|secret| (SecretPlace::Webhook { name: name.clone() }, secret))
        });
        let backups = self.backups.iter().flat_map(|row| row.target.secrets());
        let backups = backups.map(|secret| (SecretPlace::Backups, secret));
        let drains = self.log_drains.iter().flat_map(|row| &row.drains);
        let drains = drains.map(|(name, drain)| (SecretPlace::LogDrain { name: name.clone() }, &drain.url));
        let pools = self.pools.values();
        let pools = pools.map(|row| (SecretPlace::Pool { name: row.name.clone() }, &row.settings.secret));
        let repositories = self.copies().flat_map(|row| {
            row.copies.repositories.iter().map(|one| (SecretPlace::Repository { app: row.app.clone() }, &one.password))
        });
        let of_projects = self.projects.values().flat_map(|row| {
            let place = |name: &String| SecretPlace::Project { project: row.name.clone(), name: name.clone() };
            row.variables.iter().map(move |(name, value)| (place(name), value))
        });
        let of_git = self
            .git
            .values()
            .flat_map(|row| row.secrets().map(|secret| (SecretPlace::Git { app: row.app.clone() }, secret)));
        let of_users = self
            .users()
            .filter_map(|user| Some((SecretPlace::Totp { user: user.email.clone() }, &user.totp.as_ref()?.secret)));
        let of_provider = self.sign_in.provider.iter().map(|row| (SecretPlace::IdentityProvider, &row.client_secret));
        let of_cloudflare = self.cloudflare.iter().flat_map(|row| &row.tokens);
        let of_cloudflare = of_cloudflare.map(|(name, token)| (SecretPlace::Cloudflare { name: name.clone() }, token));
        environments
            .chain(overrides)
            .chain(of_users)
            .chain(of_provider)
            .chain(of_cloudflare)
            .chain(of_git)
            .chain(of_projects)
            .chain(repositories)
            .chain(previous)
            .chain(pools)
            .chain(drains)
            .chain(backups)
            .chain(hooks)
            .chain(authorities)
            .chain(certificates)
            .chain(keys)
            .chain(external)
            .chain(account)
    }

    /// The place of a value that is sealed with this key, if there is one.
    pub fn sealed_with(&self, key: SealingKeyId) -> Option<SecretPlace> {
        self.secrets().find(|(_, secret)| secret.is_sealed_with(key)).map(|(place, _)| place)
    }

    pub(crate) fn sealing_violations(&self) -> Vec<String> {
        let broken = |(place, secret): (SecretPlace, &Secret)| match secret.seal() {
            Ok(None) => None,
            Ok(Some(seal)) if self.trust.sealing.contains_key(&seal.key) => None,
            Ok(Some(seal)) => Some(format!("{place} is sealed with {}, which is forgotten", seal.key)),
            Err(error) => Some(format!("{place}: {error}")),
        };
        // Report a value that several releases share only once.
        let found: BTreeSet<_> = self.secrets().filter_map(broken).collect();
        found.into_iter().collect()
    }
}
