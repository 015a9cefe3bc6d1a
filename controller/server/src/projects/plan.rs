//! Compares a translated compose file with what runs.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_core::command::{BuildSource, ServiceAction, ServicePlan};
use pontoon_core::{State, check_env_value, level};
use pontoon_model::{
    App, CollectMap, Completion, Deployed, Digest, Forwarding, Grant, Overrides, ProjectName, Scale, Secret,
    ServiceChange, VolumeSettings,
};
use pontoon_source::Detected;
use pontoon_source::compose::{Project, Service, grant_command};

use super::deploy::{Source, Wanted};
use super::difference::{self, Difference, deployed};
use crate::apps::env::place;
use crate::apps::releases::removes_web;
use crate::apps::scale::set_scale;
use crate::rest::Cluster;
use crate::rest::error::{ApiError, ApiResult};

/// Services that start together may exit until the others are up. These restarts take about a minute.
const START_RETRIES: u32 = 6;

/// Both by service.
pub(super) struct Plan {
    pub(super) services: BTreeMap<String, ServicePlan>,
    pub(super) changes: BTreeMap<String, Vec<Difference>>,
}

impl Plan {
    pub(super) fn new(cluster: &Cluster, state: &State, wanted: &Wanted, sources: &[Source]) -> ApiResult<Self> {
        let mut changes = BTreeMap::<String, Vec<Difference>>::new();
        let mut planned = Vec::new();
        for (service, source) in wanted.project.services.iter().zip(sources) {
            check_app(state, &wanted.project, service, &source.detected)?;
            check_renamed(state, wanted, service)?;
            let within = |error: ApiError| error.within(&service.name);
            let change = change_of(cluster, state, wanted, service, source).map_err(within)?;
            let overrides = seal_overrides(cluster, state, service).map_err(within)?;
            let mut own = difference::find(state, service, &change, overrides.as_ref());
            if own.is_empty() {
                let is_deployed = |name: &String| changes.get(name).is_some_and(|changes| !changes.is_empty());
                if wanted.pulls {
                    own.push(Difference::PulledAgain);
                } else if let Some((name, _)) =
                    service.needs.iter().find(|(name, need)| need.restarts && is_deployed(name))
                {
                    own.push(Difference::RestartsWith(name.clone()));
                }
            }
            let mut action = ServiceAction::Keep;
            if !own.is_empty() {
                let mut build = build(service, source, wanted.pulls);
                build.settings.overrides = overrides;
                let keeps_image =
                    !wanted.pulls && !own.iter().any(|difference| difference.needs_build(&build.settings));
                let both = Box::new((build, change));
                action = if keeps_image { ServiceAction::Reconfigure(both) } else { ServiceAction::Deploy(both) };
            }
            planned.push((service, action));
            changes.insert(service.name.clone(), own);
        }
        let starts_many = changes.values().filter(|own| !own.is_empty()).count() > 1;
        let planned = planned.into_iter().map(|(service, mut action)| {
            if starts_many
                && service.completion != Completion::Always
                && let ServiceAction::Deploy(both) | ServiceAction::Reconfigure(both) = &mut action
            {
                both.0.settings.start_retries = START_RETRIES;
            }
            let exposure = service.exposure.clone().unwrap_or_default();
            let own = || exposure.addresses.iter().filter(|address| !address.is_default);
            let domains = own().map(|address| address.domain.clone()).collect();
            let forwarded = own().filter(|address| address.forwarding != Forwarding::default());
            let forwarding = forwarded.map(|address| (address.domain.clone(), address.forwarding)).collect();
            let is_stored = state.feature_level() >= level::DEPENDENT_RESTARTS;
            let restarting = service.needs.iter().filter(|(_, need)| need.restarts && is_stored);
            let restarts_with = restarting.map(|(name, _)| name.clone()).collect();
            let (app, aliases, admission) = (service.app.clone(), service.aliases.clone(), exposure.admission);
            (service.name.clone(), ServicePlan { app, aliases, domains, action, restarts_with, forwarding, admission })
        });
        let managed = wanted.postgres.iter().map(|postgres| {
            let (app, aliases) = (postgres.app.clone(), postgres.aliases.clone());
            (
                postgres.service.clone(),
                ServicePlan {
                    app,
                    aliases,
                    domains: Vec::new(),
                    action: ServiceAction::Managed,
                    restarts_with: [].into(),
                    admission: Default::default(),
                    forwarding: Default::default(),
                },
            )
        });
        Ok(Self { services: planned.chain(managed).collect_map(), changes })
    }
}

pub(super) fn belongs_to(state: &State, app: &App, project: &ProjectName) -> bool {
    match &app.project {
        Some(own) => own == project && state.project_of(&app.name).is_some(),
        // Earlier versions marked the apps of a compose file with a label only.
        None => app.labels.get(pontoon_model::Project::LABEL).is_some_and(|own| own == project.as_str()),
    }
}

fn check_app(state: &State, project: &Project, service: &Service, detected: &Detected) -> ApiResult<()> {
    let Some(app) = state.app(&service.app) else { return Ok(()) };
    let is_managed = state.service(&app.name).is_some();
    let is_its_own = state.project_of(&app.name).is_some() || belongs_to(state, app, &project.name);
    if is_managed || (app.live.is_some() && !is_its_own) {
        return Err(ApiError::conflict(format!(
            "the app {} exists and is not part of this project; choose another name for the project",
            app.name
        )));
    }
    // Somebody has asked for just that.
    if project.addresses.private.contains(&service.name) {
        return Ok(());
    }
    removes_web(state, &app.name, &detected.processes).map_or(Ok(()), |way_out| {
        let (name, app) = (&service.name, &app.name);
        Err(ApiError::conflict(match &service.withheld {
            Some(why) => format!(
                "{name} is to get no address, because {why}; but {app} serves requests now. To take its address away, \
                 {way_out} first. To keep it, protect it with `pontoon http auth password USER --app {app}`"
            ),
            None => format!(
                "{name} has no web process, so {app} would stop serving requests. Publish its HTTP port under `ports`. \
                 To remove web on purpose, {way_out} first"
            ),
        }))
    })
}

/// A service that was renamed would run twice on its volumes, which destroys most databases.
fn check_renamed(state: &State, wanted: &Wanted, service: &Service) -> ApiResult<()> {
    let Project { name, services, .. } = &wanted.project;
    let known = state.project(name).filter(|_| wanted.is_group && state.live_release(&service.app).is_none());
    let gone =
        known.into_iter().flat_map(|known| known.members()).filter(|app| services.iter().all(|one| one.app != **app));
    for live in gone.filter_map(|app| state.live_release(app)) {
        if let Some(volume) = live.settings.volumes.keys().find(|volume| service.volumes.contains_key(*volume)) {
            return Err(ApiError::conflict(format!(
                "the new service {} would share the volume {volume} with {1}, which is no longer in the file; run `pontoon app remove {1}` \
                 first, which keeps the volume",
                service.name, live.app
            )));
        }
    }
    Ok(())
}

fn build(service: &Service, source: &Source, pulls: bool) -> BuildSource {
    let build_memory = Some(source.detected.build_memory());
    let Detected { language, processes, health, settings, .. } = source.detected.clone();
    // Not in its source, or the next deploy would find that changed.
    let runtime = Some(settings.runtime_of(language).refreshed(pulls.then_some("pull")));
    let settings = Box::new(pontoon_model::ReleaseSettings { build_memory, runtime, ..settings });
    BuildSource { app: service.app.clone(), source: source.blob, language, processes, health, settings, beside: None }
}

fn seal_overrides(cluster: &Cluster, state: &State, service: &Service) -> ApiResult<Option<Secret>> {
    if *service.overrides() == Overrides::default() {
        return Ok(None);
    }
    let value = service.overrides().to_value();
    check_env_value(Overrides::VARIABLE, &value)?;
    let known = state.live_release(&service.app).and_then(|live| live.overrides());
    Ok(Some(cluster.sealing.seal_like(state.trust(), &Overrides::place(&service.app), &value, known)?))
}

fn change_of(
    cluster: &Cluster,
    state: &State,
    wanted: &Wanted,
    service: &Service,
    source: &Source,
) -> ApiResult<ServiceChange> {
    let app = state.app(&service.app);
    let variables = service.variables();
    let seal = |(name, value): (&String, &String)| {
        check_env_value(name, value)?;
        let known = app.and_then(|app| app.env.get(name));
        Ok((name.clone(), cluster.sealing.seal_like(state.trust(), &place(&service.app, name), value, known)?))
    };
    // What the file does not say gets a default once, and is then left to `pontoon scale`.
    let mut first = Scale::default_of(&service.process);
    (first.count.anywhere, first.size.memory) = (1, Service::MEMORY);
    let before = scale_now(state, service).cloned().unwrap_or(first);
    let scale = set_scale(&service.app, service.scale.clone()).applied_to(before);
    // A servo that can run outside the group finds the others through its links.
    let uses_links = !wanted.is_group || scale.count.total() > 1;
    let links: Vec<_> = wanted.project.services.iter().filter(|_| uses_links).map(|other| &other.aliases).collect();
    let copies = (!service.volumes.is_empty()).then_some(wanted.project.copies);
    let fingerprint = serde_json::json!([source.blob.digest, service.aliases, links, copies]).to_string();
    Ok(ServiceChange {
        needs: service.needs.iter().map(|(name, need)| (name.clone(), need.condition)).collect(),
        env: variables.iter().map(seal).collect::<ApiResult<_>>()?,
        process: service.process.clone(),
        scale,
        deployed: Deployed {
            image: service.image.description.clone(),
            variables: variables.keys().cloned().collect(),
            fingerprint: Digest::of(fingerprint.as_bytes()),
            bundle: None,
        },
    })
}

/// A process that was scaled to zero in order to remove it starts again when it returns.
fn scale_now<'a>(state: &'a State, service: &Service) -> Option<&'a Scale> {
    let is_live = state.live_release(&service.app).is_some_and(|live| live.processes.contains_key(&service.process));
    state.app(&service.app)?.scale.get(&service.process).filter(|scale| is_live || scale.count.total() > 0)
}

/// The commands that grant what the services lack.
pub(super) fn missing_grants(state: &State, project: &Project) -> Vec<String> {
    let known = state.project(&project.name);
    let hosts: Vec<_> = state.hosts_that_belong().map(|host| &host.name).collect();
    let host = known.and_then(|known| known.pinned_to().or(known.group.as_ref()?.host.as_ref()));
    let host = host.or(hosts.first().copied().filter(|_| hosts.len() == 1)).map_or("HOST", |host| host.as_str());
    let command = |service: &Service| {
        let lacking = Grant::lacking(known.and_then(|known| known.grants.get(&service.name)), &service.host);
        (!lacking.is_empty()).then(|| grant_command(&project.name, &service.name, host, &lacking))
    };
    project.services.iter().filter_map(command).collect()
}

/// Where the project's quota or network makes a service work differently than in Docker Compose.
pub(super) fn notes_of_walls(state: &State, wanted: &Wanted, sources: &[Source]) -> Vec<String> {
    let (project, mut notes) = (&wanted.project.name, Vec::new());
    let known = state.project(project);
    let is_closed = known.is_none_or(|known| known.network == Some(BTreeSet::new()));
    for (service, source) in wanted.project.services.iter().zip(sources) {
        let (name, container) = (&service.name, &source.detected.settings.container);
        if container.has_no_memory_limit && known.is_some_and(|known| known.quota.memory.is_some()) {
            let memory = scale_now(state, service).map_or(Service::MEMORY, |scale| scale.size.memory);
            notes.push(format!(
                "{name} is limited to {memory}, as {project} has a memory quota; `mem_limit` gives it more"
            ));
        }
        if is_closed && !container.extra_hosts.is_empty() && !container.host.network {
            notes.push(format!(
                "{name} has `extra_hosts`, but reaches neither its host nor private networks; a cluster admin can run `pontoon project \
                 network {project} --allow host:PORT`"
            ));
        }
    }
    notes
}

/// What a deploy leaves as it is, although the file no longer has it.
pub(super) fn notes(state: &State, wanted: &Wanted) -> Vec<String> {
    let Project { name: project, services, .. } = &wanted.project;
    let apps: BTreeSet<_> =
        services.iter().map(|service| &service.app).chain(wanted.postgres.iter().map(|one| &one.app)).collect();
    let gone = state
        .apps()
        .filter(|app| belongs_to(state, app, project))
        .map(|app| &app.name)
        .filter(|app| !apps.contains(app));
    let mut notes: Vec<_> = gone
        .map(|app| {
            format!("{app} is no longer in the file, but was not removed; `pontoon app remove {app}` removes it")
        })
        .collect();
    if !wanted.is_group && services.len() > 1 {
        notes.push(format!("the apps of {project} have volumes of their own, so they keep their hosts and reach each other through links"));
    }
    for service in services {
        if service.scale.count.is_none() && scale_now(state, service).is_some_and(|scale| scale.count.total() == 0) {
            let (app, process) = (&service.app, &service.process);
            notes.push(format!("{app} stays scaled to zero; `pontoon scale {process}=1 --app {app}` starts it"));
        }
        let (variables, before) = (service.variables(), deployed(state, service).map(|old| &old.variables));
        let is_by_hand =
            |name: &&String| !variables.contains_key(*name) && before.is_none_or(|before| !before.contains(*name));
        let kept: Vec<_> =
            state.app(&service.app).into_iter().flat_map(|app| app.env.keys()).filter(is_by_hand).cloned().collect();
        if !kept.is_empty() {
            notes.push(format!("{} keeps variables that are not in the file: {}", service.app, kept.join(", ")));
        }
        for (name, volume) in state.live_release(&service.app).into_iter().flat_map(|live| &live.settings.volumes) {
            let may_be_of_image = *name == VolumeSettings::anonymous_name(&service.name, &volume.path);
            let is_mounted =
                |other: &Service| other.volumes.contains_key(name) && (wanted.is_group || other.app == service.app);
            if !may_be_of_image && !services.iter().any(is_mounted) {
                notes.push(format!(
                    "the file does not mount the volume {name} of {}; its files are kept but not used",
                    service.app
                ));
            }
        }
    }
    notes
}
