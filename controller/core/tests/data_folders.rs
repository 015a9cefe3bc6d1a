//! Files that an app means to keep are kept, or its owner is told.

use pontoon_core::RejectedKind::Conflict;
use pontoon_core::apps::data_folders;
use pontoon_core::command::*;
use pontoon_core::{Outcome, Reply};
use pontoon_model::*;

use crate::accounts::name;
use crate::common::{World, refused};

pub(crate) fn world() -> World {
    let mut world = World::with_apps();
    world.host("a", "east", MemoryBytes::mib(4096));
    let facts = HostFacts { architecture: Some(name("amd64")), privileged: true, ..HostFacts::default() };
    world.apply(DescribeHost { host: name("a"), incarnation: Incarnation(1), facts }).unwrap();
    world
}

pub(crate) fn blob() -> BlobRef {
    BlobRef { digest: Digest([7; 32]), size: MemoryBytes(1000) }
}

fn detected() -> ReleaseSettings {
    ReleaseSettings { data_folders: Some([].into()), ..ReleaseSettings::default() }
}

fn with_volume(volume: &str, path: &str) -> ReleaseSettings {
    let volumes = [(volume.to_owned(), VolumeSettings { path: path.into(), size: None })].into();
    ReleaseSettings { volumes, in_place: Some(true), ..detected() }
}

pub(crate) fn queue(world: &mut World, settings: &ReleaseSettings, beside: Option<RunSideRelease>) -> Outcome {
    let processes = [(ProcessName::web(), Process { command: "serve".into() })].into();
    let (language, health, settings) = (Language::Procfile, HealthCheck::default(), settings.clone().into());
    world.apply(BuildSource { app: name("shop"), source: blob(), language, processes, health, settings, beside })
}

/// Deploys an image with these `VOLUME`s. Returns the live volumes, and the notes.
fn deploy(world: &mut World, settings: &ReleaseSettings, declared: &[&str]) -> (String, String) {
    let Ok(Reply::Build(build)) = queue(world, settings, None) else { panic!("no build") };
    world.settle();
    let image =
        ImageFacts { volumes: declared.iter().map(|path| (*path).to_owned()).collect(), ..ImageFacts::default() };
    let facts = BuildFacts { image: Some(image), portable: true, ..BuildFacts::default() };
    world
        .apply(EndBuild { host: name("a"), build, outcome: BuildOutcome::Succeeded { bundle: blob() }, facts })
        .unwrap();
    world.converge();
    let live = world.state.live_release(&name("shop")).unwrap();
    assert_eq!(live.reason, ReleaseReason::Deploy { build });
    let volumes: Vec<_> =
        live.settings.volumes.iter().map(|(name, volume)| format!("{name}:{}", volume.path)).collect();
    (volumes.join(" "), data_folders::notes(&world.state, settings, live).join("\n"))
}

#[test]
fn a_new_app_gets_a_volume_and_keeps_it() {
    let mut world = world();
    let rails = ReleaseSettings { data_folders: Some(["/rails/storage".into()].into()), ..detected() };
    for _ in 0..2 {
        let (volumes, notes) = deploy(&mut world, &rails, &["/database/", "/tmp", "/var/log/nginx"]);
        assert_eq!(volumes, "database:/database rails-storage:/rails/storage");
        assert!(notes.starts_with("note: the app keeps files in /database") && !notes.contains("warning"), "{notes}");
        assert_eq!(world.state.live_release(&name("shop")).unwrap().settings.in_place, Some(true));
    }
    refused(queue(&mut world, &rails, Some(RunSideRelease { share: 10, count: None })), Conflict, "has volumes");
}

#[test]
fn an_app_with_several_servos_is_told_the_line_to_add_and_one_that_runs_already_adopts_its_files() {
    let two = Scale { count: Count::anywhere(2), size: Size::default() };
    let several = ReleaseSettings { initial_scale: [(ProcessName::web(), two)].into(), ..detected() };
    let (mut running, mut large) = (world(), world());
    deploy(&mut running, &detected(), &[]);
    assert_eq!(deploy(&mut running, &detected(), &["/database"]), Default::default());
    let (volumes, notes) = deploy(&mut large, &several, &["/database"]);
    assert_eq!(volumes, "");
    assert!(notes.starts_with("warning: ") && notes.contains(r#"database = { path = "/database" }"#), "{notes}");
    for mut world in [large, running] {
        assert_eq!(
            deploy(&mut world, &with_volume("data", "/database"), &["/database"]),
            ("data:/database".into(), String::new())
        );
    }
    assert_eq!(
        deploy(&mut world(), &ReleaseSettings::default(), &["/database"]),
        Default::default(),
        "it was turned off"
    );
}

#[test]
fn a_renamed_volume_does_not_start_empty() {
    let mut world = world();
    deploy(&mut world, &with_volume("db", "/data"), &[]);
    refused(
        queue(&mut world, &with_volume("postgres", "/data"), None),
        Conflict,
        "the files of shop are in the volume db",
    );
    let (_, notes) = deploy(&mut world, &detected(), &[]);
    assert!(notes.contains("does not mount the volume db"), "{notes}");
    refused(
        queue(&mut world, &with_volume("postgres", "/data"), None),
        Conflict,
        "the files of shop are in the volume db",
    );
    assert_eq!(deploy(&mut world, &with_volume("other", "/srv"), &[]).0, "other:/srv");
    assert_eq!(deploy(&mut world, &with_volume("db", "/srv"), &[]).0, "db:/srv", "it exists, so it is not empty");
}
