//! A rollback brings back code, and leaves credentials, attachments, volumes and shared variables as they are.

use pontoon_core::Reply;

use super::after_other_steps::{create_in, live_env, set, share};
use super::*;

fn live(world: &World, app: &str) -> Release {
    Release::clone(world.state.live_release(&name(app)).unwrap())
}

fn roll_back(world: &mut World, to: &Release) {
    world.apply(Rollback { app: to.app.clone(), to: Some(to.number) }).unwrap();
    world.converge();
}

fn change_links(world: &mut World, unset: &[&str], env: &[(&str, &str)]) {
    let unset = unset.iter().map(|link| link.to_string()).collect();
    let env = env.iter().map(|(name, value)| (name.to_string(), Secret::from(*value))).collect();
    world.apply(ChangeLinks { app: name("shop"), set: [].into(), unset, env, stage: false }).unwrap();
    world.converge();
}

#[test]
fn a_service_keeps_its_password() {
    let mut world = world();
    set(&mut world, "db", ServiceSettings::PASSWORD, "old");
    let old = live(&world, "db");
    set(&mut world, "db", ServiceSettings::PASSWORD, "new");
    set(&mut world, "db", "TUNING", "bad");
    roll_back(&mut world, &old);
    assert_eq!(live_env(&world, "db"), "SERVICE_PASSWORD=new");
}

#[test]
fn neither_a_copy_of_a_rotated_url_nor_a_detached_one_returns() {
    let mut world = world();
    set(&mut world, "shop", "QUEUE_URL", "url");
    let old = live(&world, "shop");
    change_links(&mut world, &[], &[("DATABASE_URL", "new"), ("QUEUE_URL", "new")]);
    let canary = SetSideRelease { app: name("shop"), release: old.number, share: 10, count: None };
    refused(world.apply(canary), RejectedKind::Conflict, "DATABASE_URL that has been replaced");
    change_links(&mut world, &["db"], &[]);
    roll_back(&mut world, &old);
    assert_eq!(live_env(&world, "shop"), "QUEUE_URL=new");
}

#[test]
fn shared_variables_stay_and_own_ones_go_back() {
    let mut world = world();
    create_in(&mut world, "team", "api");
    ["CHANGED", "REMOVED"].into_iter().for_each(|variable| share(&mut world, "team", variable, Some("old")));
    set(&mut world, "api", "OWN", "old");
    world.build(&name("api")).unwrap();
    world.converge();
    let old = live(&world, "api");
    for (variable, value) in [("ADDED", Some("new")), ("CHANGED", Some("new")), ("REMOVED", None)] {
        share(&mut world, "team", variable, value);
    }
    set(&mut world, "api", "OWN", "new");
    roll_back(&mut world, &old);
    assert_eq!(live_env(&world, "api"), "ADDED=new CHANGED=new OWN=old");
}

#[test]
fn volumes_their_snapshots_and_generated_secrets_stay() {
    let mut world = world();
    let old = live(&world, "blog");
    let volume = |name: &str, path: &str| (name.to_owned(), VolumeSettings { path: path.into(), size: None });
    let settings = ReleaseSettings {
        volumes: [volume("data", "/moved"), volume("uploads", "/uploads")].into(),
        snapshots: Some(SnapshotSchedule { keep: 30, ..Default::default() }),
        generated_env: [("KEY".into(), "generated".into())].into(),
        ..old.settings.clone()
    };
    world.build_with(&name("blog"), HealthCheck::default(), settings.clone()).unwrap();
    world.converge();
    roll_back(&mut world, &old);
    let now = live(&world, "blog").settings;
    assert_eq!(now.volumes, [volume("data", &old.settings.volumes["data"].path), volume("uploads", "/uploads")].into());
    assert_eq!((now.snapshots, live_env(&world, "blog").as_str()), (settings.snapshots, "KEY=generated"));

    let good = live(&world, "blog");
    set(&mut world, "blog", "KEY", "overwritten by mistake");
    roll_back(&mut world, &good);
    assert_eq!(live_env(&world, "blog"), "KEY=generated");
}

#[test]
fn a_restart_that_supersedes_a_new_password_takes_it_along() {
    let mut world = world();
    let env = [("DATABASE_URL".into(), "new".into())].into();
    world.apply(ChangeLinks { app: name("shop"), set: [].into(), unset: vec![], env, stage: false }).unwrap();
    world.apply(Restart { app: name("shop") }).unwrap();
    world.converge();
    assert_eq!(live_env(&world, "shop"), "DATABASE_URL=new");
}

fn attach(app: &str) -> ChangeLinks {
    let set = [("db".into(), Link { variable: Some("URL".into()), ..Link::to(name("db")) })].into();
    ChangeLinks { app: name(app), set, unset: vec![], env: [("URL".into(), "url".into())].into(), stage: false }
}

#[test]
fn no_app_is_attached_with_a_password_that_may_never_go_live() {
    let mut world = world();
    let set = [(ServiceSettings::PASSWORD.into(), "new".into())].into();
    world.apply(ChangeEnv { app: name("db"), set, unset: vec![] }).unwrap();
    refused(world.apply(attach("blog")), RejectedKind::Conflict, "is getting a new password");
    world.converge();
    world.apply(attach("blog")).unwrap();
}

#[test]
fn an_attachment_during_the_first_deployment_reaches_the_servos() {
    let mut world = world();
    world.apply(CreateApp { name: name("new") }).unwrap();
    world.build(&name("new")).unwrap();
    world.apply(attach("new")).unwrap();
    world.converge();
    assert_eq!(live_env(&world, "new"), "URL=url");
}

#[test]
fn the_url_of_a_failed_attachment_does_not_return() {
    let mut world = world();
    let Ok(Reply::Release { number, deployment }) = world.apply(attach("blog")) else { panic!("no release") };
    world.apply(CancelDeployment { app: name("blog"), deployment }).unwrap();
    world.apply(Rollback { app: name("blog"), to: Some(number) }).unwrap();
    world.converge();
    assert_eq!(live_env(&world, "blog"), "");
}

#[test]
fn a_plain_rollback_after_a_change_of_variables_offers_both_meanings() {
    let mut world = world();
    let refusal = |world: &World| world.state.check_plain_rollback(world.state.app(&name("shop")).unwrap()).err();
    let good = live(&world, "shop").number;
    let Ok(Reply::Build(build)) = world.start_build(&name("shop")) else { panic!("no build") };
    world.settle();
    let host = world.state.build(build).unwrap().host.clone().unwrap();
    let bundle = BlobRef { digest: Digest([8; 32]), size: MemoryBytes(1000) };
    world.apply(ReportBuild { host, build, outcome: BuildOutcome::Succeeded { bundle } }).unwrap();
    world.converge();
    let bad = live(&world, "shop");
    assert_eq!(refusal(&world), None);

    set(&mut world, "shop", "KEY", "fresh");
    let message = refusal(&world).unwrap().message;
    assert!(message.contains(&format!("`pontoon rollback {good} --app shop`")), "{message}");
    assert!(message.contains(&format!("`pontoon rollback {} --with-env --app shop`", bad.number)), "{message}");

    // Undoing it changes only variables, too.
    roll_back(&mut world, &bad);
    assert!(refusal(&world).is_some());
    world.apply(RollbackFiles { app: name("shop"), to: Some(good) }).unwrap();
    world.converge();
    assert_eq!(refusal(&world), None);
}
