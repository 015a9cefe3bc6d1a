//! Compares a database, and the replicas and sizes that apps have too.

use pontoon_api::SetScale;
use pontoon_api::data::replication::SetReplicas;
use pontoon_api::data::services::{CreateService, Kind};
use pontoon_api::dry_run::AppChange;
use pontoon_model::{AppName, ServiceSettings};

use super::super::file::{Cores, Database, Memory};
use super::{Comparison, Phase};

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
        if self.wanted.file.apps.contains_key(name) {
            self.refuse(&[], format!("{name} is both an app and a database; rename one of them"));
        }
        if database.replicas.is_none() && (database.strict || database.stream || database.failover.is_some()) {
            self.refuse(&[], "strict, stream and failover need replicas = 2");
        }
        let (memory, cpu) = (database.memory.map(|memory| memory.0), database.cpu.map(|cores| cores.0));
        let size = SetScale { process: SERVER.parse().ok(), memory, cpu, ..SetScale::default() };
        match self.current.file.databases.get(name) {
            Some(now) if now.kind != kind => {
                self.refuse(&["kind"], format!("{name} is a {} database; give the new one another name", now.kind));
            }
            Some(now) => self.change_database(name, database, now, size),
            None => self.create_database(name, database, size),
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
        self.change(&[], Phase::Databases, what, AppChange::CreateDatabase(service.into()));
        if size.cpu.is_some() {
            let size = SetScale { memory: None, ..size };
            self.change(&["cpu"], Phase::Databases, describe_scale(&size), AppChange::Scale(size));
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
            self.change(&["memory"], Phase::Databases, describe_scale(&size), AppChange::Scale(size));
        }
        let extensions = Vec::from_iter(database.extensions.difference(&now.extensions).cloned());
        if !extensions.is_empty() {
            let what = format!("install {}", extensions.join(", "));
            self.change(&["extensions"], Phase::Databases, what, AppChange::AddExtensions(extensions));
        }
        self.replicas(Phase::Databases, database.wanted_replicas(), now.wanted_replicas(), now.has_default_copy);
    }

    pub(super) fn replicas(
        &mut self,
        phase: Phase,
        wanted: Option<SetReplicas>,
        now: Option<SetReplicas>,
        has_default_copy: bool,
    ) {
        let layout = |one: &SetReplicas| (one.replicas, one.strict, one.stream);
        let (layout_now, failover) = now.as_ref().map_or(((1, false, false), None), |now| (layout(now), now.failover));
        let failover = Some(failover.unwrap_or_default());
        let is_other = |wanted: &SetReplicas| {
            has_default_copy || layout(wanted) != layout_now || differs(&wanted.failover, &failover)
        };
        let Some(wanted) = wanted.filter(is_other) else { return };
        let what = format!("keep its data in {}", if wanted.replicas == 1 { "one place" } else { "several sites" });
        let what = what + &with_replicas(Some(wanted.replicas));
        // Members restart without a deployment, so a dry run does not show it.
        self.change(&["replicas"], phase, what, AppChange::Replicas(wanted)).restarts = true;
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
