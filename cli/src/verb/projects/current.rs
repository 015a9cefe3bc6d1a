//! Reads a project from the cluster.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use pontoon_api::builds::settings::AppSettings;
use pontoon_api::data::services::{Kind, Service};
use pontoon_api::data::volumes::AppData;
use pontoon_api::git_sync::GitStatus;
use pontoon_api::query::AppQuery;
use pontoon_api::states::CommitState;
use pontoon_api::{AppScale, call};
use pontoon_model::git::preview_database;
use pontoon_model::{
    AppName, Domain, Failover, Link, PostgresVersion, ProcessName, ProjectName, ServiceSettings, SettingKey,
    SettingOrigin, Traffic,
};
use serde_json::Value;
use tokio::try_join;

use super::file::{self, Access, Attachment, Cores, Database, Job, Memory, ProjectFile, Repository, Scale};
use crate::client::{Client, ClientError, unless_forbidden};

/// Each takes nine requests at once.
const APPS_AT_ONCE: usize = 4;

pub(super) struct Current {
    pub(super) exists: bool,
    pub(super) file: ProjectFile,
    /// Of each of the file's apps.
    pub(super) facts: BTreeMap<AppName, Facts>,
    /// Of every app that the caller can see.
    pub(super) domains: BTreeMap<Domain, AppName>,
    /// The host names of those domains, such as `example.org` and `*.example.org`.
    pub(super) hosts: BTreeSet<String>,
    /// What the project has and no file can describe, in sentences.
    pub(super) left_out: Vec<String>,
}

/// What a plan needs to know of an app, beyond its part of the file.
#[derive(Default)]
pub(super) struct Facts {
    pub(super) is_live: bool,
    pub(super) has_volumes: bool,
    /// Own, shared and attached ones. `None` if the caller may not read them.
    pub(super) variables: Option<BTreeSet<String>>,
    /// Whether the caller may not read its stored settings.
    pub(super) hides_settings: bool,
    /// Those that are stored, and that the live release lacks, as after a failed deploy.
    pub(super) undeployed_settings: BTreeSet<SettingKey>,
    /// Whether the newest commit of its repository could not be deployed.
    pub(super) has_failed_commit: bool,
    pub(super) has_canary: bool,
    pub(super) links: BTreeMap<String, Link>,
    pub(super) scale: BTreeMap<ProcessName, AppScale>,
    pub(super) autoscaled: BTreeSet<ProcessName>,
    pub(super) traffic: Traffic,
    /// The apps and databases of its pull requests.
    pub(super) previews: Vec<String>,
    pub(super) left_out: Vec<&'static str>,
}

impl Current {
    pub(super) fn without_project(project: &ProjectName) -> Self {
        let (secrets, databases, apps) = Default::default();
        let (facts, domains, hosts, left_out) = Default::default();
        let file = ProjectFile { project: project.clone(), secrets, databases, apps };
        Self { exists: false, file, facts, domains, hosts, left_out }
    }

    pub(super) async fn read(client: &Client, project: &ProjectName) -> anyhow::Result<Self> {
        let (projects, mut apps, services, data, domains) = try_join!(
            client.send(call::list_projects().linearizable()),
            client.send(call::list_apps().linearizable()),
            client.send(call::list_services().linearizable()),
            unless_forbidden(client.send(call::list_data().linearizable())),
            client.send(call::list_domains(&AppQuery::default()).linearizable()),
        )?;
        let services = BTreeMap::from_iter(services.iter().map(|service| (&service.name, service)));
        let mut current = Self { exists: *project == ProjectName::of_other_apps(), ..Self::without_project(project) };
        apps.retain(|app| app.project.clone().unwrap_or_else(ProjectName::of_other_apps) == *project);
        let own = BTreeSet::from_iter(apps.iter().map(|app| app.name.clone()));
        // A token for single apps does not see their project.
        current.exists |= !apps.is_empty();
        let mut shared = BTreeMap::new();
        if let Some(found) = projects.into_iter().find(|found| found.name == *project) {
            let composed = found.services.iter().filter(|service| service.composed || service.image.is_some());
            let composed = BTreeSet::from_iter(composed.map(|service| &service.app));
            let note = |app| format!("{app} is left out, since a compose file describes it");
            current.left_out.extend(composed.iter().map(note));
            apps.retain(|app| !composed.contains(&app.name));
            if !found.variables.is_empty() {
                shared = unless_forbidden(client.send(call::show_project_env(project))).await?.unwrap_or_default();
            }
            (current.exists, current.file.secrets) = (true, found.variables.into_iter().collect());
        }
        let data = BTreeMap::from_iter(data.into_iter().flatten().map(|data| (data.app.clone(), data)));
        let (databases, apps): (Vec<_>, Vec<_>) = apps.iter().partition(|app| services.contains_key(&app.name));
        let reading = apps.into_iter().map(|app| read_app(client, app, data.get(&app.name), &shared));
        let read: Vec<_> = stream::iter(reading).buffered(APPS_AT_ONCE).try_collect().await?;
        let previews = BTreeSet::from_iter(read.iter().flat_map(|(_, _, facts)| facts.previews.clone()));
        for (name, app, facts) in read.into_iter().filter(|(name, ..)| !previews.contains(name.as_str())) {
            current.add_app(name, app, facts);
        }
        for app in databases.into_iter().filter(|app| !previews.contains(app.name.as_str())) {
            let service = services[&app.name];
            if Kind::named(&service.kind).is_err() || service.standby_of.is_some() || service.replaced {
                current.left_out.push(format!("{} is left out: it is a standby or a custom service", app.name));
                continue;
            }
            let database = read_database(client, app, service, data.get(&app.name)).await?;
            current.file.databases.insert(app.name.clone(), database);
        }
        for one in domains {
            current.add_domain(one.domain.parse()?, one.app);
        }
        let ports = client.send(call::list_ports(&AppQuery::default())).await?;
        let with_ports = ports.iter().map(|port| &port.app).filter(|app| own.contains(*app));
        let notes = Vec::from_iter(with_ports.map(|app| format!("a TCP port of {app} is left out")));
        current.left_out.extend(notes);
        Ok(current)
    }

    pub(super) fn add_domain(&mut self, domain: Domain, owner: AppName) {
        if let Some(app) = self.file.apps.get_mut(&owner) {
            app.domains.insert(domain.clone());
        }
        self.hosts.insert(domain.host().to_owned());
        self.domains.insert(domain, owner);
    }

    fn add_app(&mut self, name: AppName, app: file::App, facts: Facts) {
        self.left_out.extend(facts.left_out.iter().map(|what| format!("the {what} of {name} are left out")));
        self.file.apps.insert(name.clone(), app);
        self.facts.insert(name, facts);
    }
}

async fn read_database(
    client: &Client,
    app: &pontoon_api::App,
    service: &Service,
    data: Option<&AppData>,
) -> Result<Database, ClientError> {
    let (size, members) = (app.scale.values().next(), service.replication.as_ref().filter(|one| !one.is_default));
    let failover = failover_of(data);
    let mut extensions = BTreeSet::new();
    if service.kind == ServiceSettings::POSTGRES {
        let releases = client.send(call::list_releases(&app.name)).await?;
        let packages = releases.iter().filter(|release| release.live).flat_map(|release| release.runtime.split(','));
        let names = packages.filter_map(|package| PostgresVersion::split(package)?.1.strip_prefix('-'));
        extensions.extend(names.filter(|name| *name != "pgvector").map(|name| name.replace("postgis-3", "postgis")));
    }
    Ok(Database {
        kind: service.kind.clone(),
        version: service.version,
        extensions,
        memory: size.map(|size| Memory(size.memory)),
        cpu: size.map(|size| Cores(size.cpu)),
        replicas: members.map(|members| members.replicas).or(failover.map(|_| 2)),
        strict: members.is_some_and(|members| members.strict),
        stream: members.is_some() && service.kind == ServiceSettings::VALKEY,
        failover,
        has_default_copy: has_default_replica(data) || service.replication.as_ref().is_some_and(|one| one.is_default),
    })
}

/// `shared` has the project's variables. Values are only compared with those.
async fn read_app(
    client: &Client,
    app: &pontoon_api::App,
    data: Option<&AppData>,
    shared: &BTreeMap<String, String>,
) -> anyhow::Result<(AppName, file::App, Facts)> {
    let name = &app.name;
    let (env, links, jobs, traffic, access, git, settings, autoscale, beside) = try_join!(
        unless_forbidden(client.send(call::show_env(name))),
        client.send(call::list_links(name)),
        client.send(call::list_jobs(name)),
        client.send(call::show_traffic(name)),
        client.send(call::show_access(name)),
        client.send(call::show_git(name)),
        unless_forbidden(client.send(call::show_settings(name))),
        client.send(call::show_autoscale(name)),
        client.send(call::list_beside(name)),
    )?;
    let pulls = git.previews.iter().flat_map(|previews| &previews.pull_requests).filter_map(|pull| pull.app.as_ref());
    let head = git.connection.as_ref().and_then(|connection| connection.head.as_ref());
    let left_out = [
        ("rules for autoscaling", !autoscale.rules.is_empty()),
        ("previews of pull requests", git.previews.is_some()),
        ("settings for `git push`", git.connection.is_none() && git.source != Default::default()),
        ("labels", !app.labels.is_empty()),
    ];
    let facts = Facts {
        is_live: app.live.is_some(),
        has_volumes: data.is_some_and(|data| !data.volumes.is_empty()),
        variables: env.as_ref().map(|env| env.keys().cloned().collect()),
        hides_settings: settings.is_none(),
        undeployed_settings: settings.as_ref().map(undeployed).unwrap_or_default(),
        has_failed_commit: head.is_some_and(|head| head.state == CommitState::Failed),
        has_canary: beside.iter().any(|release| release.share > 0),
        links: links.clone(),
        scale: app.scale.clone(),
        autoscaled: autoscale.rules.into_keys().collect(),
        traffic: traffic.settings,
        previews: pulls.flat_map(|preview| [preview.to_string(), preview_database(preview.as_str())]).collect(),
        left_out: left_out.into_iter().filter_map(|(what, is_there)| is_there.then_some(what)).collect(),
    };
    let failover = failover_of(data);
    let mut described = file::App {
        replicas: failover.map(|_| 2),
        failover,
        has_default_copy: has_default_replica(data),
        scale: scale_of(&facts),
        settings: settings.map(|settings| settings.stored).unwrap_or_default(),
        http: unusual(&facts.traffic)?,
        access: Access {
            www: access.www,
            login: access.user.map(|_| "LOGIN".to_owned()),
            members: access.members.then_some(true),
            allow_from: Some(BTreeSet::from_iter(access.allow_from)).filter(|ranges| !ranges.is_empty()),
        },
        repository: repository_of(git),
        ..file::App::default()
    };
    for (host, link) in links {
        match link.variable.clone() {
            Some(variable) => drop(described.attach.insert(variable, Attachment::of(link))),
            None => drop(described.links.insert(host, file::Link::of(link))),
        }
    }
    let own = env.into_iter().flatten().filter(|(variable, value)| shared.get(variable) != Some(value));
    described.secrets = own.map(|(variable, _)| variable).filter(|own| !described.attach.contains_key(own)).collect();
    for job in jobs.into_iter().filter(|job| job.editable) {
        let pontoon_api::apps::jobs::Job { name, schedule, command, timezone, timeout_seconds, .. } = job;
        described.jobs.insert(name.parse()?, Job { schedule, command, timezone, timeout_seconds });
    }
    Ok((name.clone(), described, facts))
}

fn has_default_replica(data: Option<&AppData>) -> bool {
    data.and_then(|data| data.replica.as_ref()).is_some_and(|replica| replica.is_default)
}

/// `None` without a replica that somebody has asked for.
fn failover_of(data: Option<&AppData>) -> Option<Failover> {
    Some(data?.replica.as_ref().filter(|replica| !replica.is_default)?.failover)
}

/// A release from before feature level 7 does not tell its settings.
fn undeployed(AppSettings { stored, live, .. }: &AppSettings) -> BTreeSet<SettingKey> {
    let is_used = |key, value: &String| {
        live.get(key).is_some_and(|used| used.value == *value || used.origin == SettingOrigin::Manifest)
    };
    let unused = stored.iter().filter(|(key, value)| !live.is_empty() && !is_used(*key, value));
    unused.map(|(key, _)| key.clone()).collect()
}

fn scale_of(facts: &Facts) -> BTreeMap<ProcessName, Scale> {
    let describe = |(process, scale): (&ProcessName, &AppScale)| {
        let count = (!facts.autoscaled.contains(process)).then_some(scale.count);
        let sites = Some(scale.sites.clone()).filter(|sites| !sites.is_empty());
        let (memory, cpu) = (Some(Memory(scale.memory)), Some(Cores(scale.cpu)));
        (process.clone(), Scale::Table { count, memory, cpu, sites })
    };
    facts.scale.iter().map(describe).collect()
}

pub(super) fn fields_of(traffic: &Traffic) -> serde_json::Result<BTreeMap<String, Value>> {
    serde_json::from_value(traffic.fields()?)
}

fn unusual(traffic: &Traffic) -> serde_json::Result<BTreeMap<String, Value>> {
    let (mut fields, usual) = (fields_of(traffic)?, fields_of(&Traffic::default())?);
    fields.retain(|name, value| usual.get(name) != Some(value));
    Ok(fields)
}

fn repository_of(GitStatus { source, connection, .. }: GitStatus) -> Option<Repository> {
    let connection = connection?;
    Some(Repository {
        token: connection.forge.map(|_| "REPOSITORY_TOKEN".to_owned()),
        deploy_key: (!connection.url.starts_with("http")).then(|| "DEPLOY_KEY".to_owned()),
        url: connection.url,
        branch: source.branch,
        dir: source.dir,
        manifest: source.manifest,
        watch: source.watch,
        tags: source.tags,
        wait_for_ci: source.wait_for_ci,
        poll_seconds: Some(connection.poll_seconds),
        forge_url: None,
    })
}
