//! `rollback --with-data` after other steps.

use pontoon_core::operations::data_rollback::{Choice, DataRollback};
use pontoon_core::operations::{Next, next, steps};
use pontoon_model::operations::{Author, ImportSource, Stop};

use super::*;
use crate::operations::{finish_task, operation, running_builds, source, store, volume_tasks};

fn app() -> AppName {
    name("shop")
}

/// v1 is live, and has `db` attached.
fn shop() -> World {
    shop_at(level::NEWEST)
}

fn shop_at(level: u32) -> World {
    let mut world = world_at(level);
    first_base(&mut world);
    add_shop(&mut world);
    world
}

pub(super) fn migrate_twice(world: &mut World) {
    add_shop(world);
    deploy(world, "bad");
}

fn add_shop(world: &mut World) {
    world.apply(CreateApp { name: app() }).unwrap();
    let set = [("db".into(), Link { variable: Some("URL".into()), ..Link::to(name("db")) })].into();
    let env = [("URL".into(), "url".into())].into();
    world.apply(ChangeLinks { app: app(), set, unset: Vec::new(), env, stage: true }).unwrap();
    deploy(world, "good");
}

/// Builds `code`, and starts its release command. Returns its restore point.
fn migrate(world: &mut World, code: &str, beside: Option<RunSideRelease>) -> Timestamp {
    world.tick(Duration::from_secs(60));
    let bundle = BlobRef { digest: Digest::of(code.as_bytes()), size: MemoryBytes(1000) };
    let preview = beside.map(|_| PreviewPlan { migrates: true, ..PreviewPlan::default() });
    let mut build =
        BuildSource { source: bundle, beside, ..source(&app(), ReleaseSettings { preview, ..Default::default() }) };
    build.processes.insert(ProcessName::release(), Process { command: "migrate".into() });
    world.apply(build).unwrap();
    world.settle();
    let Build { host, id, .. } = running_builds(world).remove(0);
    world.apply(ReportBuild { host: host.unwrap(), build: id, outcome: BuildOutcome::Succeeded { bundle } }).unwrap();
    world.settle();
    world.tick(Duration::from_secs(1));
    world.state.deployments().next_back().unwrap().restore_point.unwrap()
}

fn deploy(world: &mut World, code: &str) -> Timestamp {
    let at = migrate(world, code, None);
    world.converge();
    at
}

fn fail_deploy(world: &mut World, code: &str) -> Timestamp {
    let at = migrate(world, code, None);
    let deployment = world.state.app(&app()).unwrap().deployment.unwrap();
    world.apply(CancelDeployment { app: app(), deployment }).unwrap();
    world.converge();
    at
}

fn preview(world: &mut World, code: &str) {
    migrate(world, code, Some(RunSideRelease { share: 0, count: None }));
    world.converge();
    let release = ReleaseNumber(world.state.app(&app()).unwrap().releases_made);
    world.apply(EndSideRelease { app: app(), release, promote: false }).unwrap();
    world.converge();
}

fn change(world: &mut World, command: impl Into<Command>) {
    world.tick(Duration::from_secs(60));
    world.apply(command).unwrap();
    world.converge();
}

fn set_variable(world: &mut World) {
    change(world, ChangeEnv { app: app(), set: [("A".into(), "1".into())].into(), unset: Vec::new() });
}

fn planned(world: &World, to: Option<u32>) -> Result<(u32, Timestamp), String> {
    let rollback =
        DataRollback::chosen(&world.state, &app(), to.map(ReleaseNumber), Choice::Only).map_err(|why| why.message)?;
    Ok((rollback.to.0, rollback.point.at))
}

fn start_rollback(world: &mut World) -> OperationId {
    let plan = DataRollback::chosen(&world.state, &app(), None, Choice::Only).unwrap().plan(
        &world.state,
        false,
        Author::Cluster,
    );
    store(world, plan, None)
}

fn take_turn(world: &mut World, id: OperationId) {
    let row = operation(world, id);
    if let Next::Advance(advance) = next(&world.state, &row, &world.input()) {
        world.apply(AdvanceOperation { operation: id, step: row.step, advance }).unwrap();
        return;
    }
    volume_tasks(world).iter().for_each(|(owner, task)| finish_task(world, owner, task));
    world.converge();
}

fn finish(world: &mut World, id: OperationId) -> Option<Stop> {
    (0..12).for_each(|_| take_turn(world, id));
    operation(world, id).outcome.unwrap().stop
}

#[test]
fn after_a_plain_rollback_only_the_data_goes_back() {
    let mut world = shop();
    let at = deploy(&mut world, "bad");
    change(&mut world, Rollback { app: app(), to: None });
    assert_eq!(planned(&world, None), Ok((3, at)));
    assert_eq!(planned(&world, Some(1)), Ok((1, at)));
}

#[test]
fn an_earlier_preview_or_change_of_variables_is_not_the_restore_point() {
    let mut world = shop();
    preview(&mut world, "feature");
    set_variable(&mut world);
    let at = deploy(&mut world, "bad");
    assert_eq!(planned(&world, None), Ok((3, at)));
    assert_eq!(planned(&world, Some(1)), Ok((1, at)));
}

#[test]
fn of_several_candidates_none_is_chosen() {
    type Action = fn(&mut World);
    let (fails, succeeds): (Action, Action) = (|world| _ = fail_deploy(world, "bad"), |world| _ = deploy(world, "bad"));
    let previews: Action = |world| preview(world, "bad");
    let cases = [
        [fails, fails],
        [succeeds, succeeds],
        [fails, succeeds],
        [previews, succeeds],
        [succeeds, previews],
        [succeeds, set_variable],
    ];
    for actions in cases {
        let mut world = shop();
        actions.iter().for_each(|action| action(&mut world));
        let refusal = planned(&world, None).unwrap_err();
        for row in world.state.deployments().rev().take(2) {
            assert!(refusal.contains(&format!("{}:", row.id)), "{refusal}");
            let chosen = DataRollback::chosen(&world.state, &app(), None, Choice::Before(row.id)).unwrap();
            assert_eq!(Some(chosen.point.at), row.restore_point);
        }
    }
}

#[test]
fn a_migration_is_not_undone_twice() {
    let mut world = shop();
    deploy(&mut world, "bad");
    let id = start_rollback(&mut world);
    assert_eq!(finish(&mut world, id), None);
    assert!(planned(&world, None).unwrap_err().contains("already"));
    begin(&mut world).unwrap();
    first_base(&mut world);
    let at = deploy(&mut world, "bad");
    assert_eq!(planned(&world, None), Ok((3, at)));
}

#[test]
fn a_hotfix_stops_the_rollback() {
    for (turns, level) in (0..6).flat_map(|turns| [(turns, level::OLDEST), (turns, level::NEWEST)]) {
        let mut world = shop_at(level);
        deploy(&mut world, "bad");
        let id = start_rollback(&mut world);
        (0..turns).for_each(|_| take_turn(&mut world, id));
        let volumes = world.state.volumes_of(&name("db")).cloned();
        if copies(&world).archive.open().is_none() {
            // The hotfix waits for this.
            begin(&mut world).unwrap();
            first_base(&mut world);
        }
        deploy(&mut world, "hotfix");
        assert!(finish(&mut world, id).is_some(), "after {turns} turns");
        assert_eq!(world.state.live_release(&app()).unwrap().bundle.digest, Digest::of(b"hotfix"));
        assert_eq!(world.state.volumes_of(&name("db")).cloned(), volumes, "the migration of the hotfix was undone");
    }
}

#[test]
fn two_operations_never_replace_the_same_data() {
    for (first, second) in [(0, 0), (0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
        let mut world = shop();
        deploy(&mut world, "bad");
        let (state, db) = (&world.state, name("db"));
        let rollback =
            DataRollback::chosen(state, &app(), None, Choice::Only).unwrap().plan(state, false, Author::Cluster);
        let import = steps::import(state, &db, ImportSource::Dump, true, Author::Cluster);
        let commands: [Command; 3] = [
            StartOperation { plan: rollback, commands: None }.into(),
            StartOperation { plan: import, commands: None }.into(),
            StartVolumeTask::new(db, VolumeAction::restore(1, None)).into(),
        ];
        world.apply(commands[first].clone()).unwrap();
        refused(world.apply(commands[second].clone()), RejectedKind::Conflict, "pontoon operation cancel");
    }
}

#[test]
fn after_a_rollback_over_two_deploys_the_code_never_goes_forward() {
    let mut world = shop();
    let (first, second) = (deploy(&mut world, "bad"), deploy(&mut world, "worse"));
    change(&mut world, Rollback { app: app(), to: Some(ReleaseNumber(1)) });
    assert!(planned(&world, None).unwrap_err().contains("several"));
    assert_eq!(planned(&world, Some(1)), Ok((1, first)));
    assert_eq!(DataRollback::chosen(&world.state, &app(), None, Choice::At(second)).unwrap().to, ReleaseNumber(4));
}

#[test]
fn a_migration_right_after_a_restore_waits_for_the_backup_that_can_undo_it() {
    let mut world = shop();
    restore(&mut world, 1);
    world.build_of(&app(), &["web", "release"]).unwrap();
    world.converge();
    assert_eq!(world.state.deployments().next_back().unwrap().restore_point, None);
    begin(&mut world).unwrap();
    first_base(&mut world);
    world.converge();
    assert!(world.state.deployments().next_back().unwrap().restore_point.is_some());
}

fn deploy_and_undo(world: &mut World, code: &str) {
    deploy(world, code);
    let id = start_rollback(world);
    assert_eq!(finish(world, id), None);
    begin(world).unwrap();
    first_base(world);
}

#[test]
fn a_restore_can_bring_an_undone_migration_back() {
    let mut world = shop();
    deploy_and_undo(&mut world, "bad");
    let db = name("db");
    let plan = steps::volume_task(&world.state, &db, VolumeAction::restore(2, None), Author::Cluster);
    let id = store(&mut world, plan, None);
    assert_eq!(finish(&mut world, id), None);
    begin(&mut world).unwrap();
    first_base(&mut world);
    deploy(&mut world, "bad");
    assert!(planned(&world, None).unwrap_err().contains("several"));
}

#[test]
fn a_rollback_to_code_whose_migration_was_undone_migrates_again() {
    let mut world = shop();
    deploy_and_undo(&mut world, "bad");
    deploy(&mut world, "other");
    change(&mut world, Rollback { app: app(), to: Some(ReleaseNumber(2)) });
    assert!(planned(&world, None).unwrap_err().contains("several"));
}

#[test]
fn no_second_migration_is_undone_unasked() {
    let mut world = shop();
    ["first", "second"].into_iter().for_each(|code| _ = deploy(&mut world, code));
    deploy_and_undo(&mut world, "third");
    change(&mut world, Rollback { app: app(), to: Some(ReleaseNumber(1)) });
    assert!(planned(&world, None).unwrap_err().contains("several"));
}

#[test]
fn a_migration_during_which_the_app_was_removed_keeps_its_restore_point() {
    let mut world = shop();
    let at = migrate(&mut world, "bad", None);
    let deletion = crate::trash::destroy(&mut world, "shop");
    crate::trash::undelete(&mut world, deletion);
    assert_eq!(planned(&world, None), Ok((1, at)));
}

fn attach(world: &mut World, service: &str, read_only: bool) {
    let variable = service.to_uppercase();
    let set =
        [(service.into(), Link { variable: Some(variable.clone()), read_only, ..Link::to(name(service)) })].into();
    let env = [(variable, "url".into())].into();
    world.apply(ChangeLinks { app: app(), set, unset: Vec::new(), env, stage: true }).unwrap();
}

#[test]
fn only_what_the_release_command_could_write_to_goes_back() {
    for level in [pontoon_core::level::OLDEST, level::NEWEST] {
        let mut world = shop_at(level);
        ["read", "later", "upgraded"].into_iter().for_each(|one| service(&mut world, one, &[Capability::WalArchive]));
        attach(&mut world, "read", true);
        attach(&mut world, "upgraded", true);
        deploy(&mut world, "bad");
        attach(&mut world, "later", false);
        // Only the record tells that this link was read-only.
        attach(&mut world, "upgraded", level < level::NEWEST);
        let rollback = DataRollback::chosen(&world.state, &app(), None, Choice::Only).unwrap();
        assert_eq!(rollback.databases, [(name("db"), 1)]);
        assert_eq!(rollback.out_of_reach, ["later", "read", "upgraded"].map(name::<AppName>));
    }
}

#[test]
fn a_database_that_has_become_read_only_since_the_migration_goes_back() {
    let mut world = shop();
    let at = deploy(&mut world, "bad");
    attach(&mut world, "db", true);
    assert_eq!(planned(&world, None), Ok((1, at)));
}
