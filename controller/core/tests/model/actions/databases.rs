//! The commands of `pontoon db`.

use std::collections::BTreeMap;

use pontoon_core::command::*;
use pontoon_core::data::volumes::standby_host;
use pontoon_core::operations::steps::{self, NewService};
use pontoon_model::operations::{ImportSource, ServiceUpdate, Step};

use super::*;
use pontoon_simulator::cluster::{person, services};

fn new_name(cluster: &Cluster, dice: &mut Dice) -> Option<AppName> {
    free_name(cluster, dice, &["db", "store", "orders"]).filter(|name| cluster.state.volumes_of(name).is_none())
}

fn running_primary(cluster: &Cluster, dice: &mut Dice) -> Option<AppName> {
    app_where(cluster, dice, |state, app| {
        is_database(state, app) && state.primary_of(app).is_none() && state.running_server_of(app).is_some()
    })
}

fn attachment(service: &AppName) -> BTreeMap<String, Link> {
    let variable = format!("{}_URL", service.as_str().to_uppercase().replace('-', "_"));
    [(service.to_string(), Link { variable: Some(variable), ..Link::to(service.clone()) })].into()
}

pub fn create_database(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (service, user) = (new_name(cluster, dice)?, app_where(cluster, dice, is_plain));
    let project = user.as_ref().and_then(|app| cluster.state.owning_project(app));
    let project = project.unwrap_or(project_or_default(cluster, dice));
    let kind = if dice.one_in(6) { dice.of(&["mariadb", ServiceSettings::VALKEY]) } else { ServiceSettings::POSTGRES };
    let has_replicas = dice.one_in(6) && kind == ServiceSettings::POSTGRES;
    let what = format!("db create {kind} {service} --project {project}, for {user:?}, replicas: {has_replicas}");
    let mut commands = vec![creation(&project, &service, [].into())];
    commands.extend(has_replicas.then(|| SetReplicated::new(service.clone(), Some(Layout::Three)).into()));
    commands.extend(services::set_up(cluster, &service, kind, None));
    let attach = user.map(|app| Step::Link { app, links: attachment(&service), replace: true, stage: false });
    let new = NewService { attach, has_replicas, is_undone: true, ..NewService::default() };
    cluster.start(what, steps::create_service(&service, project, new, person()), Some(commands))
}

pub fn fork_database(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (from, copy) = (running_primary(cluster, dice)?, new_name(cluster, dice)?);
    let (project, kind) = (cluster.state.owning_project(&from)?, cluster.state.service(&from)?.kind.clone());
    let mut commands = vec![creation(&project, &copy, [].into())];
    commands.extend(services::set_up(cluster, &copy, &kind, None));
    let new = NewService { data: Some((from.clone(), None)), is_undone: true, ..NewService::default() };
    cluster.start(
        format!("db fork {from} {copy}"),
        steps::create_service(&copy, project, new, person()),
        Some(commands),
    )
}

pub fn add_standby(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (primary, app) = (running_primary(cluster, dice)?, free_name(cluster, dice, &["standby"])?);
    let (project, kind) = (cluster.state.owning_project(&primary)?, cluster.state.service(&primary)?.kind.clone());
    let host = standby_host(&cluster.state, &primary, None).ok()?;
    let mut commands = vec![creation(&project, &app, [].into()), PlaceVolumes { app: app.clone(), host }.into()];
    commands.extend(services::set_up(cluster, &app, &kind, Some(&primary)));
    let plan = steps::create_service(&app, project, NewService::default(), person());
    cluster.start(format!("db standby {primary}"), plan, Some(commands))
}

pub fn promote_standby(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let primary = app_where(cluster, dice, |state, app| state.standby_of(app).is_some())?;
    start_task(cluster, primary, VolumeAction::Failover { lossless: false })
}

pub fn attach(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let service = running_primary(cluster, dice)?;
    let app = app_where(cluster, dice, |state, app| state.service(app).is_none())?;
    let command = services::link(cluster, &app, attachment(&service), false)?;
    cluster.request(format!("db attach {service} --app {app}"), command)
}

pub fn detach_all(cluster: &mut Cluster, service: &AppName) {
    for (app, label, _) in cluster.state.clone().links_to(service).filter(|(_, _, link)| link.variable.is_some()) {
        let (set, env) = Default::default();
        let command = ChangeLinks { app: app.clone(), set, unset: vec![label.clone()], env, stage: false };
        cluster.request(format!("db detach {service} --app {app}"), command);
    }
}

pub fn detach(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    detach_all(cluster, &app_where(cluster, dice, is_database)?);
    Some(())
}

pub fn rotate_password(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (service, keep_old) = (running_primary(cluster, dice)?, dice.one_in(6));
    let plan = steps::rotate_password(&cluster.state, &service, keep_old, person());
    let commands = services::prepare(cluster, &plan.steps[0])?;
    cluster.start(format!("db rotate-password {service}, keeping the old one: {keep_old}"), plan, Some(commands))
}

pub fn update_database(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let service = app_where(cluster, dice, is_database)?;
    let plan = steps::update_service(&cluster.state, &service, &ServiceUpdate::default(), true, person());
    let commands = services::prepare(cluster, &plan.steps[0])?;
    cluster.start(format!("db update {service}"), plan, Some(commands))
}

pub fn upgrade_database(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (service, is_rehearsal) = (running_primary(cluster, dice)?, dice.one_in(5));
    let plan =
        steps::upgrade_service(&cluster.state, &service, PostgresVersion::NEWEST, is_rehearsal, person()).ok()?;
    cluster.start(format!("db upgrade {service}, only a check: {is_rehearsal}"), plan, None)
}

pub fn enable_extension(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let service = running_primary(cluster, dice).filter(|name| cluster.state.postgres_version(name).is_some())?;
    cluster.state.service(&service)?.revision?;
    let extension = steps::Extension { name: "pg_cron", package: Some("cron"), needs_update: true, is_preloaded: true };
    let plan = steps::enable_extension(&cluster.state, &service, extension, person());
    cluster.start(format!("db extension {service} pg_cron"), plan, None)
}

pub fn stream_to_standby(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let service = running_primary(cluster, dice)?;
    cluster.state.service(&service)?.revision?;
    let mut plan = steps::update_service(&cluster.state, &service, &ServiceUpdate::default(), false, person());
    plan.steps.push(Step::AddMembers { service: service.clone(), layout: Layout::Two });
    cluster.start(format!("db replicas {service} 2 --stream"), plan, None)
}

pub fn import_dump(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let service = running_primary(cluster, dice)?;
    let plan = steps::import(&cluster.state, &service, ImportSource::Dump, true, person());
    cluster.start(format!("db import {service} --replace"), plan, None)
}

pub fn set_replicas(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let service = running_primary(cluster, dice)?;
    let layout = dice.of(&[Some(Layout::Three), Some(Layout::Three), Some(Layout::Two), None]);
    cluster.send(SetReplicated::new(service, layout))
}

/// All members but one are lost.
pub fn force_primary(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, |state, app| state.replicated(app).is_some())?;
    let (member, Member { host, .. }) = dice.recent(cluster.state.replicated(&app)?.members.clone())?;
    cluster.tell(format!("all hosts but {host} lose power"));
    cluster.agents.retain(|name, _| *name == host);
    cluster.settle();
    cluster.send(ForcePrimary { app, member });
    mend_hosts(cluster, dice)
}
