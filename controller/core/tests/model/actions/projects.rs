//! Projects and their compose files.

use std::collections::BTreeMap;

use pontoon_core::command::*;
use pontoon_core::operations::steps::{self, Clones};
use pontoon_core::placement::groups::would_be_group;

use super::*;
use pontoon_simulator::cluster::programs::SHARED_FOLDER;
use pontoon_simulator::cluster::programs::{Flaw, Program, volume};
use pontoon_simulator::cluster::{open, person};

/// Services with their volumes. From one file to another, the database is renamed or hands its volume over.
const FILES: [&[(&str, Option<&str>)]; 6] = [
    &[("web", Some("files")), ("db", Some("data"))],
    &[("web", Some("files")), ("pg", Some("data"))],
    &[("web", Some("files")), ("db", Some("data")), ("worker", Some("files"))],
    &[("web", None), ("db", Some("data"))],
    &[("web", Some("files")), ("db", None), ("pg", Some("data"))],
    &[("web", Some("files"))],
];

type Variables = BTreeMap<String, Secret>;

pub fn creation(project: &ProjectName, app: &AppName, env: Variables) -> StepCommand {
    if *project == ProjectName::of_other_apps() {
        return CreateApp { name: app.clone() }.into();
    }
    AddToProject { project: project.clone(), app: app.clone(), create: true, env, keep: false }.into()
}

fn sealed_again(cluster: &Cluster, variables: &Variables, is_wanted: impl Fn(&String) -> bool) -> Variables {
    let wanted = variables.iter().filter(|(key, _)| is_wanted(key));
    wanted.map(|(key, value)| (key.clone(), cluster.seal(&open(value)))).collect()
}

pub fn shared_variables(cluster: &Cluster, project: &ProjectName) -> Variables {
    let Some(project) = cluster.state.project(project) else { return Variables::new() };
    sealed_again(cluster, &project.variables, |key| project.shared.contains(key))
}

fn free_project(cluster: &Cluster, dice: &mut Dice) -> Option<ProjectName> {
    dice.named(PROJECTS.map(name).into_iter().filter(|project| cluster.state.project(project).is_none()))
}

pub fn create_project(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let project = free_project(cluster, dice)?;
    cluster.request(format!("project create {project}"), CreateProject { project, copy: None })
}

pub fn move_app(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = if dice.one_in(4) { data_owner(cluster, dice)? } else { any_app(cluster, dice)? };
    let (project, keep) = (name(dice.of(&["shop", "blog", "default"])), dice.one_in(3));
    let (what, env) = (format!("app move {app} --to {project}, keep: {keep}"), shared_variables(cluster, &project));
    cluster.request(what, AddToProject { project, app, create: false, env, keep })
}

pub fn no_change(project: &ProjectName) -> ChangeProject {
    let (variables, grant, revoke, copies) = Default::default();
    ChangeProject {
        project: project.clone(),
        variables,
        grant,
        revoke,
        copies,
        lock: None,
        addresses: Default::default(),
    }
}

pub fn share_variable(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (project, value) = (any_project(cluster, dice)?, (!dice.one_in(4)).then(|| cluster.new_secret()));
    let what = format!("project env {} SHARED, in {project}", if value.is_some() { "set" } else { "unset" });
    let copy = Variables::from_iter(value.clone().map(|value| ("SHARED".into(), value)));
    let copies = cluster.state.apps_in(&project).map(|app| (app.name.clone(), copy.clone())).collect();
    cluster.request(what, ChangeProject { variables: [("SHARED".into(), value)].into(), copies, ..no_change(&project) })
}

pub fn lock_project(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let Project { name, is_locked, .. } = &**cluster.state.project(&any_project(cluster, dice)?)?;
    cluster.send(ChangeProject::lock(name.clone(), !is_locked))
}

pub fn grant(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let project = cluster.state.project(&any_project(cluster, dice)?)?;
    let mut change = no_change(&project.name);
    if project.grants.is_empty() {
        let host = project.group.as_ref()?.host.clone()?;
        change.grant.insert("web".into(), Grant { host, privileges: [name("gpu")].into() });
    } else {
        change.revoke.insert("web".into());
    }
    cluster.send(change)
}

/// With little room, or none.
pub fn set_quota(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let project = any_project(cluster, dice)?;
    let used = cluster.state.usage_of(&project);
    let (apps, servos) = (Some(used.apps + dice.below(2)), Some(used.servos + dice.below(3)));
    cluster.send(SetQuota { project, quota: Quota { apps, servos, ..Quota::default() } })
}

pub fn clone_project(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (of, to, state) = (any_project(cluster, dice)?, free_project(cluster, dice)?, &cluster.state);
    let variables = sealed_again(cluster, &state.project(&of)?.variables, |_| true);
    let mut copy = ProjectCopy { of: of.clone(), variables, apps: BTreeMap::new() };
    let (mut apps, mut databases) = (BTreeMap::new(), BTreeMap::new());
    for App { name: old, env, preview_of, .. } in state.apps_in(&of).map(|app| &**app) {
        if preview_of.is_some() || state.project_of(old).is_some() || state.primary_of(old).is_some() {
            continue;
        }
        let (new, is_app) = (name::<AppName>(&format!("{to}-{old}")), state.service(old).is_none());
        let env = sealed_again(cluster, env, |key| is_app && !key.ends_with("_URL"));
        copy.apps.insert(old.clone(), (new.clone(), env));
        if is_app { &mut apps } else { &mut databases }.insert(old.clone(), new);
    }
    let clones = Clones { apps: &apps, databases: &databases, with_data: dice.one_in(2) };
    let (what, plan) = (format!("project clone {of} {to}"), steps::clone_project(state, &of, &to, clones, person()));
    cluster.start(what, plan, Some(vec![CreateProject { project: to, copy: Some(copy) }.into()]))
}

pub fn deploy_compose(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (project, file): (ProjectName, _) = (name(dice.named(PROJECTS)?), dice.of(&FILES));
    let failing = dice.one_in(8).then(|| dice.of(file).0);
    let mut services = BTreeMap::new();
    for &(service, mounted) in file {
        let (app, flaw) = (name(&format!("{project}-{service}")), (failing == Some(service)).then_some(Flaw::Start));
        let is_foreign = is_live(&cluster.state, &app) && cluster.state.project_of(&app).is_none();
        if is_foreign || cluster.state.service(&app).is_some() {
            return None;
        }
        let action = service_action(cluster, dice, &app, mounted, flaw);
        let restarts = service == "web" && cluster.state.feature_level() >= pontoon_core::level::DEPENDENT_RESTARTS;
        let others = file.iter().map(|(other, _)| (*other).to_owned()).filter(|other| restarts && other != service);
        let (aliases, restarts_with) = ([service.into()].into(), others.collect());
        services.insert(
            service.to_owned(),
            ServicePlan {
                app,
                aliases,
                domains: vec![],
                action,
                restarts_with,
                admission: Default::default(),
                forwarding: Default::default(),
            },
        );
    }
    let domain = dice.one_in(6).then(|| dice.of(&DOMAINS));
    services.get_mut("web")?.domains.extend(domain.map(name::<Domain>));
    let is_group = would_be_group(&cluster.state, &project, services.values().map(|plan| &plan.app));
    let variables = Variables::from_iter(dice.one_in(4).then(|| ("PASSWORD".into(), cluster.new_secret())));
    let what = format!("deploy {project}: {file:?}, failing: {failing:?}, domain: {domain:?}, {:?}", variables.keys());
    let (plan, (local_variables, copies, template, near)) =
        (steps::deploy_project(&project, person()), Default::default());
    let deploy = DeployProject {
        project: project.clone(),
        is_group,
        services,
        variables,
        local_variables,
        copies,
        template,
        near,
        compose: Default::default(),
    };
    cluster.start(what, plan, Some(vec![deploy.into()]));
    if dice.one_in(12) {
        cluster.work_for(dice.below(4));
        cluster.send(CancelProjectDeploy { project });
    }
    Some(())
}

fn service_action(
    cluster: &mut Cluster,
    dice: &mut Dice,
    app: &AppName,
    mounted: Option<&str>,
    flaw: Option<Flaw>,
) -> ServiceAction {
    let process = if app.as_str().ends_with("web") { "web" } else { "server" };
    let data_folder = mounted.map(|name| if name == "files" { SHARED_FOLDER } else { "/data" });
    let mut build = cluster.programs.source(app, Program { flaw, is_image: true, data_folder }, &[process]);
    build.settings.volumes.extend(mounted.zip(data_folder).map(|(name, path)| volume(name, path)));
    build.settings.container.uses_image_volumes = true;
    build.settings.build_env.insert(Runtime::DOCKERFILE.into(), Runtime::COMPOSE_DOCKERFILE.into());
    let (variables, fingerprint) = (["MODE".into()].into(), build.source.digest);
    let change = ServiceChange {
        needs: [].into(),
        env: [("MODE".into(), cluster.new_secret())].into(),
        process: name(process),
        scale: Scale { count: Count::anywhere(1), size: Size::default() },
        deployed: Deployed { image: "image:1".into(), variables, fingerprint, bundle: None },
    };
    let has_volumes =
        cluster.state.live_release(app).is_some_and(|live| live.settings.volumes == build.settings.volumes);
    match (has_volumes && flaw.is_none(), dice.below(4)) {
        (true, 0 | 1) => ServiceAction::Keep,
        (true, 2) => ServiceAction::Reconfigure((build, change).into()),
        _ => ServiceAction::Deploy((build, change).into()),
    }
}
