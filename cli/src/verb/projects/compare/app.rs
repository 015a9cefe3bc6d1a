//! Compares an app.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::SetScale;
use pontoon_api::apps::jobs::PutJob;
use pontoon_api::builds::settings::{ChangeSettings, DeployedCode};
use pontoon_api::data::replication::SetReplicas;
use pontoon_api::manifest::Manifest;
use pontoon_api::traffic::edge::ChangeAccess;
use pontoon_model::{AppName, ProcessName, Traffic};
use pontoon_source::Schedule;

use super::super::current::{Facts, fields_of};
use super::super::export::provides;
use super::super::file::{Access, App, Job};
use super::database::{describe_scale, differs};
use super::{Action, Comparison, Phase, names};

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
            if !self.is_name_free(name) {
                return;
            }
            self.change(&[], Phase::Apps, "create the app", Action::CreateApp);
        }
        let (now, facts) = existing.unwrap_or((&empty.0, &empty.1));
        let (pair, first) = (Pair { name, app, now, facts }, self.plan.changes.len());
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
            self.change(&["secrets"], Phase::Settings, what, Action::Secrets(secrets)).restarts = facts.is_live;
        }
        self.settings(pair);
        self.repository(pair);
        self.volume_replicas(pair);
        self.check_restart(pair, first);
    }

    /// A change that needs a build or a copy cannot take over the deployment of another one.
    fn check_restart(&mut self, Pair { name, facts, .. }: Pair<'_>, first: usize) {
        let restarts = Vec::from_iter(self.plan.changes[first..].iter().filter(|change| change.restarts));
        let alone = restarts.iter().find_map(|change| match change.action {
            Action::Settings(_) => Some("settings"),
            Action::Connect(_) | Action::Sync => Some("repository"),
            Action::Replicas(_) => Some("replicas"),
            _ => None,
        });
        if facts.has_canary && !restarts.is_empty() {
            self.plan.notes.push(format!("the restart of {name} can end its canary"));
        }
        if let Some(key) = alone.filter(|_| restarts.len() > 1) {
            self.refuse(&[key], format!("{name} would restart twice; change its {key} in an apply of its own"));
        }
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
            let note = format!("the secrets and job commands of {name} were not compared; you may not read them");
            self.plan.notes.extend((!app.secrets.is_empty() || !app.jobs.is_empty()).then_some(note));
            return BTreeMap::new();
        };
        let is_provided = |secret: &&String| manifest.is_some_and(|manifest| provides(manifest, secret));
        self.secrets(app.secrets.difference(present).filter(|secret| !is_provided(secret)))
    }

    fn access(&mut self, Pair { app, now, .. }: Pair<'_>) {
        let (Access { www, login, members, allow_from }, now) = (&app.access, &now.access);
        let login = login.as_ref().filter(|_| now.login.is_none());
        let login = login.and_then(|secret| self.secret(&["access", "login"], secret));
        if login.as_ref().is_some_and(|login| !login.contains(':')) {
            self.refuse(&["access", "login"], "the value of this secret must be USER:PASSWORD");
        }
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
            self.change(&["access"], Phase::Settings, what, Action::Access(change));
        }
    }

    fn traffic(&mut self, Pair { app, facts, .. }: Pair<'_>) {
        let now = fields_of(&facts.traffic).unwrap_or_default();
        let mut changed = BTreeMap::new();
        for (key, value) in &app.http {
            if !now.contains_key(key) {
                self.refuse(&["http", key], format!("there is no key {key}; there are {}", names(&now)));
                continue;
            }
            let fields = now.clone().into_iter().chain([(key.clone(), value.clone())]).collect();
            let merged = serde_json::from_value::<Traffic>(fields).map_err(|error| format!("{key}: {error}"));
            match merged.and_then(|merged| merged.check().map(|()| merged)) {
                Ok(merged) if merged == facts.traffic => {}
                Ok(_) => drop(changed.insert(key.clone(), value.clone())),
                Err(why) => self.refuse(&["http", key], why),
            }
        }
        if !changed.is_empty() {
            let shown = changed.iter().map(|(key, value)| format!("{key} = {:.40}", value.to_string()));
            let what = format!("set {}", Vec::from_iter(shown).join(", "));
            self.change(&["http"], Phase::Settings, what, Action::Traffic(changed));
        }
    }

    fn jobs(&mut self, pair @ Pair { app, now, facts, .. }: Pair<'_>) {
        let longest = pontoon_model::Job::LONGEST_TIMEOUT.as_secs();
        let timeout = |job: &Job| job.timeout_seconds.map_or(3600, u64::from);
        // Whoever may not read the variables does not get the commands either.
        let command = |job: &Job| Some(job.command.clone()).filter(|_| facts.variables.is_some());
        let meaning = |job: &Job| (job.schedule.clone(), command(job), job.timezone.clone(), timeout(job));
        for (name, job) in &app.jobs {
            let keys = ["jobs", name.as_str()];
            if let Err(why) = Schedule::parse(&job.schedule, job.timezone.as_deref()) {
                self.refuse(&keys, format!("the job {why}"));
            } else if job.command.trim().is_empty() || !(1..=longest).contains(&timeout(job)) {
                self.refuse(&keys, "a job needs a command, and a timeout of 1 second to 24 hours");
            } else if !pair.gets_release() {
                self.refuse(&keys, "a job needs a release; give the app a source or a repository");
            } else if now.jobs.get(name).map(meaning) != Some(meaning(job)) {
                let Job { schedule, command, timezone, timeout_seconds } = job.clone();
                let what = format!("run the job {name} at {schedule}");
                let job = PutJob { schedule, command, timezone, timeout_seconds };
                self.change(&keys, Phase::Releases, what, Action::PutJob(name.clone(), job));
            }
        }
        for name in now.jobs.keys().filter(|name| !app.jobs.contains_key(*name)) {
            if self.prunes(&format!("the job {name}")) {
                self.change(&[], Phase::Removals, format!("remove the job {name}"), Action::RemoveJob(name.clone()));
            }
        }
    }

    fn scale(&mut self, pair @ Pair { name, app, facts, .. }: Pair<'_>) {
        for (process, scale) in &app.scale {
            let (keys, mut scale) = (["scale", process.as_str()], scale.request(process));
            scale.sites.iter_mut().for_each(|sites| sites.retain(|_, count| *count > 0));
            let now = facts.scale.get(process);
            if facts.is_live && now.is_none() {
                let known = Vec::from_iter(facts.scale.keys().map(ProcessName::as_str)).join(", ");
                self.refuse(&keys, format!("{name} has no process {process}; deploy it first. It has {known}"));
                continue;
            }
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
            self.check_scale(&keys, &scale);
            // Before the first deploy, a count alone would keep the size in pontoon.toml from being used.
            let phase = if resizes || !pair.gets_release() { Phase::Settings } else { Phase::Releases };
            self.change(&keys, phase, describe_scale(&scale), Action::Scale(scale)).restarts = resizes && facts.is_live;
        }
    }

    fn settings(&mut self, Pair { name, app, now, facts }: Pair<'_>) {
        if facts.hides_settings {
            let note = format!("the settings of {name} were not compared, since you may not read them");
            return self.plan.notes.extend((!app.settings.is_empty()).then_some(note));
        }
        let mut set = app.settings.clone();
        set.retain(|key, value| now.settings.get(key) != Some(value) || facts.undeployed_settings.contains(key));
        for (key, value) in &set {
            if let Err(why) = key.check(value) {
                self.refuse(&["settings", &key.to_string()], why);
            }
        }
        if set.is_empty() {
            return;
        }
        let what = format!("use the settings {}", Vec::from_iter(set.keys().map(ToString::to_string)).join(", "));
        let deploy = if facts.is_live { DeployedCode::Live } else { DeployedCode::Nothing };
        let change = ChangeSettings { set, unset: Vec::new(), deploy };
        self.change(&["settings"], Phase::Settings, what, Action::Settings(change)).restarts = facts.is_live;
    }

    fn volume_replicas(&mut self, pair @ Pair { name, app, now, facts }: Pair<'_>) {
        let replicas = app.replicas.unwrap_or(1);
        self.check_replicas("", SetReplicas { replicas, strict: false, stream: false, failover: app.failover });
        if replicas > 1 && (!pair.gets_release() || facts.is_live && !facts.has_volumes) {
            return self
                .refuse(&["replicas"], format!("{name} has no volumes to replicate; use scale for more servos"));
        }
        self.replicas(Phase::Releases, app.wanted_replicas(), now.wanted_replicas());
    }
}

impl Pair<'_> {
    pub(super) fn gets_release(self) -> bool {
        self.facts.is_live || self.app.source.is_some() || self.app.repository.is_some()
    }
}
