//! A deployment that fails restores the settings that were changed for it, and no others.
//!
//! Commands do not take part in this: [`State::with_undo`] compares an app's settings before and after a command. If the command
//! started a deployment, the previous values are stored with it. Otherwise the change is final, and no failure takes it back.

use std::collections::BTreeMap;

use pontoon_model::{
    App, AppName, AutoscaleRules, CollectMap, Count, Deployment, DeploymentId, Link, Previous, ProcessName, Scale,
    Secret, Size, Undo, UndoRow,
};

use crate::state::State;

pub(crate) const ENV_RESTORED: &str = "the environment is as it was";
pub(crate) const SIZE_RESTORED: &str = "the size is as it was";
const COUNT_RESTORED: &str = "the number of servos is as it was";

/// The settings of an app that can change together with a deployment.
pub(crate) struct AppSettings {
    env: BTreeMap<String, Secret>,
    links: BTreeMap<String, Link>,
    counts: BTreeMap<ProcessName, Count>,
    sizes: BTreeMap<ProcessName, Size>,
    autoscale: BTreeMap<ProcessName, AutoscaleRules>,
}

impl AppSettings {
    fn undo_from(&self, after: &Self) -> Undo {
        Undo {
            env: difference(&self.env, &after.env),
            links: difference(&self.links, &after.links),
            counts: difference(&self.counts, &after.counts),
            sizes: difference(&self.sizes, &after.sizes),
            autoscale: difference(&self.autoscale, &after.autoscale),
        }
    }
}

/// The values in `wanted` of the keys in which `other` differs from it.
pub(crate) fn difference<K: Ord + Clone, V: PartialEq + Clone>(
    wanted: &BTreeMap<K, V>,
    other: &BTreeMap<K, V>,
) -> Previous<K, V> {
    let differing = wanted.keys().chain(other.keys()).filter(|key| wanted.get(key) != other.get(key));
    differing.map(|key| (key.clone(), wanted.get(key).cloned())).collect_map()
}

/// Applies a [`difference`].
pub(crate) fn patch<K: Ord, V>(map: &mut BTreeMap<K, V>, values: Previous<K, V>) {
    for (key, value) in values {
        match value {
            Some(value) => map.insert(key, value),
            None => map.remove(&key),
        };
    }
}

impl State {
    /// Runs a command that may change the settings of an app.
    pub(crate) fn with_undo<T>(&mut self, name: &AppName, command: impl FnOnce(&mut Self) -> T) -> T {
        let deployment = |state: &Self| state.app(name)?.deployment;
        let (before, running) = (self.app_settings(name), deployment(self));
        let result = command(self);
        match deployment(self).filter(|id| Some(*id) != running) {
            Some(started) => self.undo_with(started, name, before),
            None => {
                if let Some((before, after)) = before.zip(self.app_settings(name)) {
                    self.make_final(name, &before.undo_from(&after));
                }
            }
        }
        result
    }

    pub(crate) fn app_settings(&self, name: &AppName) -> Option<AppSettings> {
        let app = self.app(name).filter(|_| !self.predates_undo())?;
        Some(AppSettings {
            env: app.env.clone(),
            links: self.links.get(name).map(|row| row.links.clone()).unwrap_or_default(),
            counts: app.scale.iter().map(|(process, scale)| (process.clone(), scale.count.clone())).collect(),
            sizes: app.scale.iter().map(|(process, scale)| (process.clone(), scale.size)).collect(),
            autoscale: self.autoscale_of(name).map(|row| row.rules.clone()).unwrap_or_default(),
        })
    }

    /// Has a failure of `deployment` take back what has changed since `before`.
    pub(crate) fn undo_with(&mut self, deployment: DeploymentId, name: &AppName, before: Option<AppSettings>) {
        if let Some((before, after)) = before.zip(self.app_settings(name)) {
            self.edit_undo(deployment, name, |undo| undo.merge(before.undo_from(&after)));
        }
    }

    /// If the automatic rollback that has just begun fails, the newer release stays live, and needs its settings.
    pub(crate) fn undo_with_rollback(&mut self, name: &AppName, settings_of_live: Option<AppSettings>) {
        if !self.predates_undone_rollbacks()
            && let Some(rollback) = self.app(name).and_then(|app| app.deployment)
        {
            self.undo_with(rollback, name, settings_of_live);
        }
    }

    /// Keeps the settings that `changed` names, even if a deployment that changed them earlier fails.
    pub(super) fn make_final(&mut self, name: &AppName, changed: &Undo) {
        let Some(app) = self.app(name) else { return };
        for id in [app.deployment, app.live.map(|live| live.deployment)].into_iter().flatten() {
            if self.undo.contains_key(&id) {
                self.edit_undo(id, name, |undo| undo.exclude(changed));
            }
        }
    }

    /// A deployment that supersedes another goes live with that one's settings, so it also fails with them.
    pub(crate) fn inherit_undo(&mut self, from: DeploymentId, to: DeploymentId) {
        if let Some(row) = self.undo.remove(&from) {
            self.edit_undo(to, &row.app, |undo| undo.merge(row.undo.clone()));
        }
    }

    /// Like [`State::redirect_links`], for the links that a failure would restore.
    pub(crate) fn redirect_undone_links(&mut self, from: &AppName, to: Option<&AppName>) {
        for row in self.undo.clone().values() {
            for (name, link) in row.undo.links.iter().filter_map(|(name, link)| Some((name, link.as_ref()?))) {
                self.edit_undo(row.deployment, &row.app, |undo| match to {
                    _ if link.app != *from => {}
                    Some(to) => drop(undo.links.insert(name.clone(), Some(Link { app: to.clone(), ..link.clone() }))),
                    None => {
                        undo.links.insert(name.clone(), None);
                        undo.env.extend(link.variable.clone().map(|variable| (variable, None)));
                    }
                });
            }
        }
    }

    /// An app that is being detached from the service, and gets its former URL back if that fails.
    pub(crate) fn being_detached_from(&self, service: &AppName) -> Option<&AppName> {
        let is_attachment = |link: &Link| link.app == *service && link.variable.is_some();
        self.undo.values().find(|row| row.undo.links.values().flatten().any(is_attachment)).map(|row| &row.app)
    }

    fn edit_undo(&mut self, deployment: DeploymentId, app: &AppName, change: impl FnOnce(&mut Undo)) {
        let mut undo = self.undo.remove(&deployment).map(|row| row.undo.clone()).unwrap_or_default();
        change(&mut undo);
        if undo != Undo::default() {
            self.undo.insert(deployment, UndoRow { deployment, app: app.clone(), undo }.into());
        }
    }

    /// Restores the settings that were changed for a deployment. Returns `reason` with what was restored.
    pub(crate) fn undo_settings(&mut self, failed: &Deployment, reason: &str) -> String {
        let restored = match self.predates_undo() {
            false => self.apply_undo(failed),
            true => self.guess_undo(failed),
        };
        restored.into_iter().fold(reason.to_owned(), |reason, what| format!("{reason}; {what} before"))
    }

    fn apply_undo(&mut self, failed: &Deployment) -> Vec<&'static str> {
        let name = &failed.app;
        let found = self.undo.remove(&failed.id).zip(self.app(name).cloned()).zip(self.app_settings(name));
        let Some(((row, app), mut settings)) = found else { return Vec::new() };
        let Undo { env, links, counts, sizes, autoscale } = row.undo.clone();
        let restored = [
            (!env.is_empty(), ENV_RESTORED),
            (!links.is_empty(), "the links are as they were"),
            (!sizes.is_empty(), SIZE_RESTORED),
            (counts.iter().any(|(process, count)| count.is_some() || !sizes.contains_key(process)), COUNT_RESTORED),
            (!autoscale.is_empty(), "the autoscaling rules are as they were"),
        ];
        let urls = Vec::from_iter(links.keys().filter_map(|link| settings.links.get(link)?.variable.clone()));
        if !links.is_empty() {
            self.edit_links(name, |all| patch(all, links));
        }
        if !autoscale.is_empty() {
            patch(&mut settings.autoscale, autoscale);
            self.put_autoscale_rules(name, settings.autoscale);
        }
        patch(&mut settings.env, env);
        patch(&mut settings.counts, counts);
        patch(&mut settings.sizes, sizes);
        let mut undone = App { env: settings.env, scale: BTreeMap::new(), ..App::clone(&app) };
        for process in settings.counts.keys().chain(settings.sizes.keys()) {
            let Scale { count, size } = Scale::default_of(process);
            let count = settings.counts.get(process).cloned().unwrap_or(count);
            undone.scale.insert(process.clone(), Scale { count, size: *settings.sizes.get(process).unwrap_or(&size) });
        }
        self.put_app(undone);
        self.note_managed_env(name, urls.iter());
        // Before the first release there is only `[scale]` to take back, which is not worth a mention.
        restored.into_iter().filter(|(changed, _)| *changed && app.live.is_some()).map(|(_, what)| what).collect()
    }
}
