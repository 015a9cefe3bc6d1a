//! All that makes a release.

use pontoon_core::apps::data_folders::without_mount;
use pontoon_core::command::*;
use pontoon_core::operations::data_rollback::{Choice, DataRollback};
use pontoon_core::operations::image_update;
use pontoon_model::operations::Author;

use pontoon_core::what_if::success::{self, Prospect};

use super::*;
use pontoon_simulator::cluster::person;
use pontoon_simulator::cluster::programs::{Flaw, Program, number_of, volume};
use pontoon_simulator::oracles::{self, Chosen};

/// `shop` is also the name of a project, and of its group.
const APPS: [&str; 3] = ["web", "api", "shop"];

fn flaw(dice: &mut Dice) -> Option<Flaw> {
    dice.one_in(4).then(|| dice.of(&[Flaw::Build, Flaw::ReleaseCommand, Flaw::Start, Flaw::Start]))
}

fn source(cluster: &mut Cluster, app: &AppName, program: Program, has_volume: bool) -> BuildSource {
    let mut build = cluster.programs.source(app, program, &["web", "tcp-mqtt"]);
    (build.settings.source, build.settings.purpose) = (Some(build.source), Some(BuildPurpose::Live));
    let detected = if program.is_image { None } else { program.data_folder };
    build.settings.data_folders = Some(detected.into_iter().map(str::to_owned).collect());
    if has_volume {
        (build.settings.volumes, build.settings.in_place) = ([volume("data", "/data")].into(), Some(true));
    }
    build
}

fn send(cluster: &mut Cluster, build: BuildSource) -> Option<()> {
    let (program, settings) = (cluster.programs.get(build.source), &build.settings);
    let details = [
        program.is_image.then(|| "an image".to_owned()),
        program.data_folder.map(|folder| format!("files in {folder}")),
        settings.volumes.keys().next().map(|name| format!("the volume {name}")),
        settings.snapshots.map(|schedule| format!("{} snapshots, every {} s", schedule.keep, schedule.every_secs)),
        build.processes.get(&ProcessName::release()).map(|_| "a release command".to_owned()),
        build.beside.map(|_| "as a preview".to_owned()),
        program.flaw.map(|flaw| format!("fails at {flaw:?}")),
    ];
    let details = String::from_iter(details.into_iter().flatten().map(|detail| format!(", {detail}")));
    cluster.request(format!("deploy {}: program {}{details}", build.app, number_of(build.source)), build)
}

fn create_and_deploy(cluster: &mut Cluster, dice: &mut Dice, program: Program, has_volume: bool) -> Option<()> {
    let (app, project) = (free_name(cluster, dice, &APPS)?, project_or_default(cluster, dice));
    let create = creation(&project, &app, shared_variables(cluster, &project));
    cluster.request(format!("app create {app} --project {project}"), create.into_command::<Command>());
    let mut build = source(cluster, &app, program, has_volume);
    build.settings.snapshots =
        (has_volume && dice.one_in(2)).then(|| SnapshotSchedule { keep: 2, ..Default::default() });
    send(cluster, build)
}

pub fn new_app(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let has_volume = dice.one_in(4);
    create_and_deploy(cluster, dice, Program::default(), has_volume)
}

/// `project apply --prune` of a file in which an app with a domain has another name.
pub fn apply_renamed_app(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let DomainRow { app: old, domain, .. } = DomainRow::clone(dice.recent(cluster.state.edge().domains())?);
    let (new, project) = (free_name(cluster, dice, &APPS)?, cluster.state.owning_project(&old)?);
    cluster.settle();
    let program = Program { flaw: flaw(dice), ..Program::default() };
    let create = creation(&project, &new, shared_variables(cluster, &project)).into_command::<Command>();
    cluster.request(format!("apply: {old} becomes {new}"), create);
    cluster.state.app(&new)?;
    cluster.send(AwaitDomain { app: new.clone(), domain: domain.clone() });
    let build = source(cluster, &new, program, false);
    send(cluster, build);

    let (foreseen, prospect) = success::finish(&cluster.state, &new, cluster.now);
    let has_power = cluster.state.hosts().all(|host| cluster.agents.contains_key(&host.name));
    let is_foreseeable = program.flaw.is_none() && !cluster.failing_starts.contains(&new) && has_power;
    cluster.settle();
    let is_live = |state: &State| state.live_release(&new).is_some();
    if is_foreseeable && prospect != Prospect::Unknown && is_live(&foreseen) != is_live(&cluster.state) {
        cluster.breaks("a dry run foresees whether an app goes live", format!("{new}: {prospect:?}"));
    }

    let was_served =
        cluster.state.servos_of(&old).any(|servo| servo.process == ProcessName::web() && servo.status.is_up());
    cluster.send(MoveDomain { domain: domain.clone(), from: old.clone(), to: new.clone() });
    let has_moved = cluster.state.edge().domain(&domain).is_some_and(|row| row.app == new);
    if has_moved && was_served && cluster.state.live_release(&old).is_some() && !is_live(&cluster.state) {
        cluster.breaks("a domain moves only to an app that is ready", format!("{domain} to {new}"));
    }
    if has_moved {
        cluster.send(DestroyApp { name: old });
    }
    Some(())
}

pub fn new_app_with_volume(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    create_and_deploy(cluster, dice, Program::default(), true)
}

pub fn new_image_app(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    create_and_deploy(cluster, dice, Program { flaw: None, is_image: true, data_folder: Some("/data") }, false)
}

pub fn deploy(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, is_plain)?;
    let program = Program { flaw: flaw(dice), is_image: false, data_folder: dice.of(&[None, Some("/uploads")]) };
    let build = source(cluster, &app, program, dice.one_in(2));
    send(cluster, build)
}

fn migration(cluster: &mut Cluster, dice: &mut Dice) -> Option<BuildSource> {
    let attached = app_where(cluster, dice, |state, app| is_plain(state, app) && is_attached(state, app));
    let app = attached.or(app_where(cluster, dice, is_plain))?;
    Some(cluster.programs.source(&app, Program { flaw: flaw(dice), ..Program::default() }, &["web", "release"]))
}

pub fn migrate(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let build = migration(cluster, dice)?;
    send(cluster, build)
}

pub fn preview(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let build = migration(cluster, dice)?;
    send(cluster, BuildSource { beside: Some(RunSideRelease { share: 0, count: None }), ..build })
}

fn last_source(cluster: &Cluster, dice: &mut Dice) -> Option<BuildSource> {
    let last = cluster.state.newest_build(&app_where(cluster, dice, is_plain)?)?;
    let Build { app, source, language, processes, health, settings, .. } = Build::clone(last);
    Some(BuildSource { app, source, language, processes, health, settings: settings.into(), beside: None })
}

/// Adds a volume, with or without a new build.
pub fn store_settings(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let mut build = last_source(cluster, dice)?;
    build.settings.volumes.extend([volume("data", "/data")]);
    build.settings.in_place = Some(true);
    let (app, settings) = (build.app.clone(), [(name("volume.data"), "/data".into())].into());
    let (previous, deploy) = (cluster.state.app(&app)?.settings.clone(), (!dice.one_in(4)).then(|| build.into()));
    let told = format!("settings set volume.data=/data --app {app}{}", if deploy.is_some() { "" } else { " --stage" });
    cluster.request(told, StoreSettings { app, previous, settings, deploy })
}

pub fn deploy_again(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    send(cluster, last_source(cluster, dice)?)
}

pub fn change_schedule(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let mut build = last_source(cluster, dice)?;
    let (every_secs, keep) = dice.of(&[(300, 2), (300, 2), (86_400, 1), (86_400, 2)]);
    build.settings.snapshots = Some(SnapshotSchedule { every_secs, keep, ..SnapshotSchedule::default() });
    send(cluster, build)
}

/// With the commands of the first release. Agents answer a static site with that release's report.
pub fn deploy_as_released(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (BuildSource { app, source, processes, health, .. }, language) = (migration(cluster, dice)?, Language::Static);
    let what = format!("deploy {app}: program {}, a release command", number_of(source));
    if dice.one_in(2) {
        return cluster.request(what, StartBuild { app, source, language, processes, health });
    }
    cluster.request(
        what + ", as a canary",
        StartSideBuild { app, source, language, processes, health, share: 10, count: None },
    )
}

fn side_release(cluster: &Cluster, dice: &mut Dice) -> Option<(AppName, ReleaseNumber)> {
    let app = app_where(cluster, dice, |state, app| !state.edge().beside_of(app).is_empty())?;
    let release = dice.recent(cluster.state.edge().beside_of(&app))?.release()?;
    Some((app, release))
}

pub fn end_preview(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let ((app, release), promote) = (side_release(cluster, dice)?, dice.one_in(3));
    cluster.send(EndSideRelease { app, release, promote })
}

pub fn change_preview(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (app, release) = side_release(cluster, dice)?;
    cluster.send(SetSideRelease { app: app.clone(), release, share: 20, count: None });
    cluster.work_for(dice.below(4));
    cluster.send(RejectSideRelease { app, release, reason: "it has more errors".into() })
}

pub fn preview_earlier_release(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, |state, app| state.releases(app).count() > 1)?;
    let release = dice.recent(cluster.state.releases(&app).rev())?.number;
    cluster.send(SetSideRelease { app, release, share: dice.of(&[0, 20]), count: None })
}

pub fn cancel_deploy(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    deploy(cluster, dice)?;
    let Build { id: build, app, .. } = Build::clone(cluster.state.builds().last()?);
    cluster.work_for(dice.below(3));
    match cluster.state.app(&app)?.deployment {
        Some(deployment) => cluster.send(CancelDeployment { app, deployment }),
        None => cluster.send(CancelBuild { app, build }),
    }
}

pub fn promote(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, is_plain)?;
    let from = app_where(cluster, dice, |state, other| is_plain(state, other) && *other != app)?;
    cluster.send(PromoteRelease { app, release: cluster.state.live_release(&from)?.number, from, version: None })
}

/// `None` leaves the choice to the cluster.
fn earlier_release(cluster: &Cluster, dice: &mut Dice, app: &AppName) -> Option<ReleaseNumber> {
    let earlier = dice.recent(cluster.state.app(app)?.been_live.iter().rev().skip(1).rev().copied());
    dice.of(&[None, earlier])
}

pub fn roll_back(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, |state, app| state.service(app).is_none() && state.releases(app).count() > 1)?;
    let to = earlier_release(cluster, dice, &app);
    if dice.one_in(4) { cluster.send(RollbackFiles { app, to }) } else { cluster.send(Rollback { app, to }) }
}

pub fn roll_back_database(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, is_database)?;
    cluster.send(Rollback { to: earlier_release(cluster, dice, &app), app })
}

pub fn roll_back_with_data(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, is_attached)?;
    let to = earlier_release(cluster, dice, &app);
    let plan = DataRollback::chosen(&cluster.state, &app, to, Choice::Only).ok()?.plan(
        &cluster.state,
        dice.one_in(4),
        person(),
    );
    oracles::check_data_rollback(cluster, &app, &plan, if to.is_some() { Chosen::Release } else { Chosen::Nothing });
    cluster.start(format!("rollback --with-data --app {app}, to {to:?}"), plan, None)
}

pub fn choose_restore_point(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (app, state) = (app_where(cluster, dice, is_attached)?, cluster.state.clone());
    let row = dice.recent(state.deployments().filter(|row| row.app == app && row.restore_point.is_some()))?;
    let plan = DataRollback::chosen(&state, &app, None, Choice::Before(row.id)).ok()?.plan(&state, false, person());
    oracles::check_data_rollback(cluster, &app, &plan, Chosen::Moment);
    cluster.start(format!("rollback --with-data --app {app} --before {} (of {})", row.id, row.release), plan, None)
}

/// The tag of an app gets a new image, and a person or the maintenance window updates the app.
pub fn update_image(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let state = cluster.state.clone();
    let app = dice.recent(state.apps().filter(|app| state.image_tag(&app.name).is_some()))?.name.clone();
    let (source, old) = (state.image_build(&app).ok()?.source, cluster.programs.get(state.live_release(&app)?.bundle));
    let flaw = dice.of(&[None, Some(Flaw::Start)]);
    let data_folder = if dice.one_in(5) { old.data_folder.and(Some("/moved")) } else { old.data_folder };
    let image = cluster.programs.add(Program { flaw, is_image: true, data_folder });
    cluster.programs.registry.insert(source.digest, image);
    cluster.tell(format!("{app} has a new image, with the flaw {flaw:?} and files in {data_folder:?}"));
    if dice.one_in(3) {
        return cluster.start(format!("image update {app}"), image_update::plan(&state, &app, person()).ok()?, None);
    }
    cluster.apply(SetImageUpdates { app: app.clone(), is_automatic: true }).ok()?;
    if cluster.state.is_image_update_due(cluster.state.app(&app)?, &image.digest.to_string(), cluster.now) {
        let plan = image_update::plan(&cluster.state, &app, Author::Cluster).ok()?;
        cluster.start(format!("the cluster updates {app}"), plan, None);
    }
    Some(())
}

pub fn renew_base_image(cluster: &mut Cluster, _: &mut Dice) -> Option<()> {
    let outdated = cluster.containers().filter(|(_, spec)| !cluster.programs.get(spec.bundle).is_image);
    // As `renewable` in `controller/server/src/apps/maintenance.rs`.
    let is_safe = |app| cluster.state.live_release(app).is_some_and(|live| without_mount(&live.settings).is_empty());
    let outdated = outdated.filter(|(_, spec)| is_safe(&spec.app)).map(|(_, spec)| spec.id).collect();
    let app = cluster.state.next_base_image_move(&outdated, true, cluster.now)?.clone();
    cluster.send(RenewBaseImage { app })
}
