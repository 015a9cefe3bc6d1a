//! Compares a database, and the replicas and sizes that apps have too.

use pontoon_api::SetScale;
use pontoon_api::data::replication::SetReplicas;
use pontoon_api::data::services::{CreateService, Kind};
use pontoon_model::{AppName, ServiceSettings, Size};

use super::super::file::{Cores, Database, Memory};
use super::{Action, Comparison, Phase};

/// The process type of every built-in service.
const SERVER: &str = "server";

impl Comparison<'_> {
    pub(super) fn database(&mut self, name: &AppName, database: &Database) {
        let kind = match Kind::named(&database.kind) {
            Ok(kind) => kind.name,
            Err(_) => return self.refuse(&["kind"], "the kind must be postgres, mariadb, valkey or mongodb"),
        };
        if kind != ServiceSettings::POSTGRES && (database.version.is_some() || !database.extensions.is_empty()) {
            self.refuse(&["kind"], "only PostgreSQL has a version and extensions; remove these keys");
        }
        if let Some(Err(why)) = database.version.map(|version| version.check()) {
            self.refuse(&["version"], why);
        }
        if self.wanted.file.apps.contains_key(name) {
            self.refuse(&[], format!("{name} is both an app and a database; rename one of them"));
        }
        let Database { replicas, strict, stream, failover, .. } = *database;
        self.check_replicas(kind, SetReplicas { replicas: replicas.unwrap_or(1), strict, stream, failover });
        let (memory, cpu) = (database.memory.map(|memory| memory.0), database.cpu.map(|cores| cores.0));
        let size = SetScale { process: SERVER.parse().ok(), memory, cpu, ..SetScale::default() };
        self.check_scale(&["memory"], &size);
        match self.current.file.databases.get(name) {
            Some(now) if now.kind != kind => {
                self.refuse(&["kind"], format!("{name} is a {} database; give the new one another name", now.kind));
            }
            Some(now) => self.change_database(name, database, now, size),
            None if self.is_name_free(name) => self.create_database(name, database, size),
            None => {}
        }
    }

    fn create_database(&mut self, name: &AppName, database: &Database, size: SetScale) {
        let Database { ref kind, version, replicas, strict, stream, failover, .. } = *database;
        let service = CreateService {
            kind: Some(kind.clone()),
            version,
            memory: size.memory,
            extensions: database.extensions.iter().cloned().collect(),
            replicas,
            strict,
            stream,
            failover,
            project: Some(self.plan.project.clone()),
            remove_if_failed: true,
            ..CreateService::named(name.clone())
        };
        let what = format!("create an empty {kind} database{}", with_replicas(replicas));
        self.change(&[], Phase::Databases, what, Action::CreateDatabase(service.into()));
        if size.cpu.is_some() {
            let size = SetScale { memory: None, ..size };
            self.change(&["cpu"], Phase::Databases, describe_scale(&size), Action::Scale(size));
        }
    }

    fn change_database(&mut self, name: &AppName, database: &Database, now: &Database, size: SetScale) {
        match database.version.zip(now.version) {
            Some((wanted, has)) if wanted > has => self.refuse(
                &["version"],
                format!("{name} has PostgreSQL {has}; first run `pontoon db upgrade {name} --version {wanted}`"),
            ),
            Some((wanted, has)) if wanted < has => {
                self.refuse(&["version"], format!("{name} has PostgreSQL {has}, which is later; correct the file"));
            }
            _ => {}
        }
        if differs(&database.memory, &now.memory) || differs(&database.cpu, &now.cpu) {
            self.change(&["memory"], Phase::Databases, describe_scale(&size), Action::Scale(size)).restarts = true;
        }
        let extensions = Vec::from_iter(database.extensions.difference(&now.extensions).cloned());
        if !extensions.is_empty() {
            let what = format!("install {}", extensions.join(", "));
            self.change(&["extensions"], Phase::Databases, what, Action::AddExtensions(extensions)).restarts = true;
        }
        self.replicas(Phase::Databases, database.wanted_replicas(), now.wanted_replicas());
    }

    pub(super) fn replicas(&mut self, phase: Phase, wanted: Option<SetReplicas>, now: Option<SetReplicas>) {
        let meaning = |one: &SetReplicas| (one.replicas, one.strict, one.stream, one.failover.unwrap_or_default());
        let now = now.as_ref().map_or((1, false, false, Default::default()), meaning);
        let Some(wanted) = wanted.filter(|wanted| meaning(wanted) != now) else { return };
        let what = format!("keep its data in {}", if wanted.replicas == 1 { "one place" } else { "several sites" });
        let what = what + &with_replicas(Some(wanted.replicas));
        self.change(&["replicas"], phase, what, Action::Replicas(wanted)).restarts = true;
    }

    /// `kind` is empty for an app.
    pub(super) fn check_replicas(
        &mut self,
        kind: &str,
        SetReplicas { replicas, strict, stream, failover }: SetReplicas,
    ) {
        let is_postgres = kind == ServiceSettings::POSTGRES;
        let why = if !(1..=if is_postgres { 3 } else { 2 }).contains(&replicas) {
            "replicas must be 1 or 2, or 3 for PostgreSQL"
        } else if strict && !(is_postgres && replicas == 2) {
            "strict is only for PostgreSQL with replicas = 2"
        } else if stream && !(kind == ServiceSettings::VALKEY && replicas == 2) {
            "stream is only for Valkey with replicas = 2"
        } else if failover.is_some() && (is_postgres || stream || replicas != 2) {
            "failover needs replicas = 2, and is not for PostgreSQL or with stream"
        } else if (1..replicas as usize).contains(&self.current.hosts.len()) {
            "the cluster has fewer hosts than these replicas need; add hosts, or lower the number"
        } else {
            return;
        };
        self.refuse(&["replicas"], why);
    }

    pub(super) fn check_scale(&mut self, keys: &[&str], scale: &SetScale) {
        let hosts = &self.current.hosts;
        if scale.memory.is_some_and(|memory| memory < Size::MIN_MEMORY) {
            self.refuse(keys, format!("a servo needs at least {} of memory", Size::MIN_MEMORY));
        }
        // A pool may yet rent a larger machine, or one in another site.
        if hosts.is_empty() || self.current.has_pools {
            return;
        }
        if !hosts.iter().any(|host| Some(host.memory) >= scale.memory) {
            self.refuse(keys, "no host has that much memory; see `pontoon host list`");
        }
        if !hosts.iter().any(|host| Some(host.cpu) >= scale.cpu) {
            self.refuse(keys, "no host has that many cores; see `pontoon host list`");
        }
        for site in scale.sites.iter().flat_map(|sites| sites.keys()) {
            if hosts.iter().all(|host| host.site != *site) {
                self.refuse(keys, format!("there is no host in the site {site}; see `pontoon host list`"));
            }
        }
    }
}

/// A value that the file leaves out stays.
pub(super) fn differs<T: PartialEq>(wanted: &Option<T>, now: &Option<T>) -> bool {
    wanted.is_some() && wanted != now
}

pub(super) fn describe_scale(SetScale { process, count, sites, memory, cpu }: &SetScale) -> String {
    let servos = |count: u32| crate::output::counted(count.into(), "servo");
    let in_sites = sites.iter().flatten().map(|(site, count)| format!("{} in {site}", servos(*count)));
    let memory = memory.map(|memory| format!("{} of memory", String::from(Memory(memory))));
    let parts = count
        .map(servos)
        .into_iter()
        .chain(in_sites)
        .chain(memory)
        .chain(cpu.map(|cpu| format!("{} cores", f64::from(Cores(cpu)))));
    format!("scale {} to {}", crate::output::or_none(process.as_ref()), Vec::from_iter(parts).join(", "))
}

fn with_replicas(replicas: Option<u32>) -> String {
    replicas.filter(|count| *count > 1).map(|count| format!(", with {count} replicas")).unwrap_or_default()
}
