//! Compares an app.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::SetScale;
use pontoon_api::apps::jobs::PutJob;
use pontoon_api::builds::settings::{ChangeSettings, DeployedCode};
use pontoon_api::dry_run::AppChange;
use pontoon_api::manifest::Manifest;
use pontoon_api::traffic::edge::ChangeAccess;
use pontoon_model::{AppName, Traffic};

use super::super::current::{Facts, fields_of};
use super::super::export::provides;
use super::super::file::{Access, App, Job};
use super::database::{describe_scale, differs};
use super::{Comparison, Phase, Problem, keys_of, names};

/// An app as the file wants it, and as it is now. A new one is empty.
#[derive(Clone, Copy)]
pub(super) struct Pair<'a> {
    pub(super) name: &'a AppName,
    pub(super) app: &'a App,
    pub(super) now: &'a App,
    pub(super) facts: &'a Facts,
}

impl Comparison<'_> {
    pub(super) fn app(&mut self, name: &AppName, app: &App) {
        let empty = (App::default(), Facts { variables: Some(BTreeSet::new()), ..Facts::default() });
        let existing = self.current.file.apps.get(name).zip(self.current.facts.get(name));
        if existing.is_none() {
            self.change(&[], Phase::Apps, "create the app", AppChange::CreateApp);
        }
        let (now, facts) = existing.unwrap_or((&empty.0, &empty.1));
        let pair = Pair { name, app, now, facts };
        let manifest = self.source(pair);
        self.access(pair);
        self.traffic(pair);
        self.domains(pair);
        self.jobs(pair);
        self.scale(pair);
        let secrets = self.missing_secrets(pair, manifest.as_ref());
        self.links(pair);
        if !secrets.is_empty() {
            let what = format!("set the secrets {}", names(&secrets));
            self.change(&["secrets"], Phase::Settings, what, AppChange::Secrets(secrets));
        }
        self.settings(pair);
        self.repository(pair);
        self.volume_replicas(pair);
    }

    fn missing_secrets(&mut self, pair: Pair<'_>, manifest: Option<&Manifest>) -> BTreeMap<String, String> {
        let Pair { name, app, now, facts } = pair;
        for secret in now.secrets.difference(&app.secrets) {
            if manifest.is_none_or(|manifest| !provides(manifest, secret)) {
                self.keep(&format!("the secret {secret}"), "only `pontoon env unset` removes it");
            }
        }
        for secret in app.secrets.iter().filter(|secret| app.attach.contains_key(*secret)) {
            self.refuse(&["secrets", secret], format!("{secret} is also an attachment; remove one of them"));
        }
        let Some(present) = &facts.variables else {
            let note = format!("the job commands of {name} were not compared; you may not read them");
            self.plan.notes.extend((!app.jobs.is_empty()).then_some(note));
            let (line, message) =
                (self.wanted.line(Some(name), &["secrets"]), format!("you may not check the secrets of {name}"));
            self.plan.forbidden.extend((!app.secrets.is_empty()).then_some(Problem { line, message }));
            return BTreeMap::new();
        };
        let is_provided = |secret: &&String| manifest.is_some_and(|manifest| provides(manifest, secret));
        self.secrets(app.secrets.difference(present).filter(|secret| !is_provided(secret)))
    }

    fn access(&mut self, Pair { app, now, .. }: Pair<'_>) {
        let (Access { www, login, members, allow_from }, now) = (&app.access, &now.access);
        let login = login.as_ref().filter(|_| now.login.is_none());
        let login = login.and_then(|secret| self.secret(&["access", "login"], secret));
        let allow_from = allow_from.clone().filter(|ranges| *ranges != now.allow_from.clone().unwrap_or_default());
        let change = ChangeAccess {
            version: None,
            www: differs(www, &now.www).then_some(*www),
            login: login.map(Some),
            members: members.filter(|members| *members != now.members.unwrap_or(false)),
            allow_from: allow_from.map(Vec::from_iter),
        };
        let ranges = |ranges: &Vec<_>| Vec::from_iter(ranges.iter().map(ToString::to_string)).join(", ");
        let parts = [
            change.www.map(|_| "change the redirect of www".to_owned()),
            change.login.as_ref().map(|_| "ask for a password".to_owned()),
            change.members.map(|members| format!("set members = {members}")),
            change.allow_from.as_ref().map(|allowed| format!("set allow_from = [{}]", ranges(allowed))),
        ];
        let what = Vec::from_iter(parts.into_iter().flatten()).join("; ");
        if !what.is_empty() {
            self.change(&["access"], Phase::Settings, what, AppChange::Access(change));
        }
    }

    fn traffic(&mut self, Pair { app, facts, .. }: Pair<'_>) {
        if app.http.is_empty() {
            return;
        }
        let now = fields_of(&facts.traffic).unwrap_or_default();
        let mut changed = app.http.clone();
        changed.retain(|key, value| {
            let fields = now.clone().into_iter().chain([(key.clone(), value.clone())]).collect();
            !now.contains_key(key) || serde_json::from_value::<Traffic>(fields).ok().as_ref() != Some(&facts.traffic)
        });
        if !changed.is_empty() {
            let shown = changed.iter().map(|(key, value)| format!("{key} = {:.40}", value.to_string()));
            let what = format!("set {}", Vec::from_iter(shown).join(", "));
            let keys = Vec::from_iter(changed.keys().cloned());
            self.change(&keys_of("http", &keys), Phase::Settings, what, AppChange::Traffic(changed));
        }
    }

    fn jobs(&mut self, Pair { app, now, facts, .. }: Pair<'_>) {
        let timeout = |job: &Job| job.timeout_seconds.map_or(3600, u64::from);
        // Whoever may not read the variables does not get the commands either.
        let command = |job: &Job| facts.variables.is_some().then(|| job.command.clone());
        let meaning = |job: &Job| (job.schedule.clone(), command(job), job.timezone.clone(), timeout(job));
        for (name, job) in &app.jobs {
            let keys = ["jobs", name.as_str()];
            if now.jobs.get(name).map(meaning) != Some(meaning(job)) {
                let Job { schedule, command, timezone, timeout_seconds } = job.clone();
                let what = format!("run the job {name} at {schedule}");
                let job = PutJob { schedule, command, timezone, timeout_seconds };
                self.change(&keys, Phase::Releases, what, AppChange::PutJob(name.clone(), job));
            }
        }
        for name in now.jobs.keys().filter(|name| !app.jobs.contains_key(*name)) {
            if self.prunes(&format!("the job {name}")) {
                self.change(&[], Phase::Removals, format!("remove the job {name}"), AppChange::RemoveJob(name.clone()));
            }
        }
    }

    fn scale(&mut self, pair @ Pair { app, facts, .. }: Pair<'_>) {
        for (process, scale) in &app.scale {
            let (keys, mut scale) = (["scale", process.as_str()], scale.request(process));
            scale.sites.iter_mut().for_each(|sites| sites.retain(|_, count| *count > 0));
            let now = facts.scale.get(process);
            if scale.count.is_some() && facts.autoscaled.contains(process) {
                self.refuse(&keys, format!("{process} is autoscaled; leave out its count"));
                continue;
            }
            let scale = SetScale {
                count: scale.count.filter(|count| Some(*count) != now.map(|now| now.count)),
                sites: scale.sites.filter(|sites| Some(sites) != now.map(|now| &now.sites)),
                memory: scale.memory.filter(|memory| Some(*memory) != now.map(|now| now.memory)),
                cpu: scale.cpu.filter(|cpu| Some(*cpu) != now.map(|now| now.cpu)),
                ..scale
            };
            let resizes = scale.memory.is_some() || scale.cpu.is_some();
            if !resizes && scale.count.is_none() && scale.sites.is_none() {
                continue;
            }
            let phase = if !resizes && self.gives_domain_away(pair) {
                Phase::Removals
            } else if resizes || !pair.gets_release() {
                Phase::Settings
            } else {
                // Before the first deploy, a count alone would keep the size in pontoon.toml from being used.
                Phase::Releases
            };
            self.change(&keys, phase, describe_scale(&scale), AppChange::Scale(scale));
        }
    }

    fn settings(&mut self, Pair { name, app, now, facts }: Pair<'_>) {
        if facts.hides_settings {
            let note = format!("the settings of {name} were not compared, since you may not read them");
            return self.plan.notes.extend((!app.settings.is_empty()).then_some(note));
        }
        let mut set = app.settings.clone();
        set.retain(|key, value| now.settings.get(key) != Some(value) || facts.undeployed_settings.contains(key));
        if set.is_empty() {
            return;
        }
        let keys = Vec::from_iter(set.keys().map(ToString::to_string));
        let what = format!("use the settings {}", keys.join(", "));
        let deploy = if facts.is_live { DeployedCode::Live } else { DeployedCode::Nothing };
        let change = ChangeSettings { set, unset: Vec::new(), deploy };
        self.change(&keys_of("settings", &keys), Phase::Settings, what, AppChange::Settings(change));
    }

    fn volume_replicas(&mut self, Pair { app, now, .. }: Pair<'_>) {
        if app.failover.is_some() && app.replicas.is_none() {
            self.refuse(&["failover"], "failover needs replicas = 2");
        }
        self.replicas(Phase::Releases, app.wanted_replicas(), now.wanted_replicas(), now.has_default_copy);
    }
}

impl Pair<'_> {
    pub(super) fn gets_release(self) -> bool {
        self.facts.is_live || self.app.source.is_some() || self.app.repository.is_some()
    }
}
