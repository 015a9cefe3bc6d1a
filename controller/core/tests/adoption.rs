//! What an app writes outside its volumes becomes a volume before its only servo is replaced.

use std::collections::BTreeMap;

use pontoon_core::RejectedKind::Conflict;
use pontoon_core::command::*;
use pontoon_core::data::{adoption, readiness, volumes};
use pontoon_core::{Outcome, view};
use pontoon_model::*;

use crate::accounts::name;
use crate::common::{World, assignment, refused};
use crate::data_folders::queue;

/// A world with the hosts `a` and `b`, whose agents answer as the real ones do.
struct Scene {
    world: World,
    in_servos: BTreeMap<ServoId, (HostName, Vec<Written>)>,
    copies: Vec<(HostName, SetAside)>,
    moves: Vec<Move>,
    has_room: bool,
}

fn shop() -> AppName {
    name("shop")
}

fn volume(volume: &str, path: &str) -> ReleaseSettings {
    let volumes = [(volume.to_owned(), VolumeSettings { path: path.into(), size: None })].into();
    ReleaseSettings { volumes, in_place: Some(true), ..ReleaseSettings::default() }
}

impl Scene {
    fn with(settings: ReleaseSettings) -> Self {
        let mut world = World::with_apps();
        for host in ["a", "b"] {
            world.host(host, host, MemoryBytes::mib(4096));
            let architecture = Some(name("amd64"));
            let facts = HostFacts { architecture, privileged: true, level: NEWEST_LEVEL, ..HostFacts::default() };
            world.apply(DescribeHost { host: name(host), incarnation: Incarnation(1), facts }).unwrap();
        }
        let mut scene = Self { world, in_servos: [].into(), copies: vec![], moves: vec![], has_room: true };
        scene.deploy(settings);
        scene
    }

    fn new() -> Self {
        Self::with(ReleaseSettings::default())
    }

    fn app(&self) -> App {
        App::clone(self.world.state.app(&shop()).unwrap())
    }

    fn servos(&self) -> Vec<Servo> {
        self.world.state.servos_of(&shop()).filter(|one| one.one_off.is_none()).map(|one| Servo::clone(one)).collect()
    }

    /// In each servo. A path with a dot is a loose file.
    fn write(&mut self, paths: &[&str]) {
        let place = |path: &&str| Written { path: (*path).into(), is_loose: path.contains('.'), ..Written::default() };
        for servo in self.servos() {
            self.in_servos.insert(servo.id, (servo.host, paths.iter().map(place).collect()));
        }
    }

    fn deploy(&mut self, settings: ReleaseSettings) {
        self.world.build_with(&shop(), HealthCheck::default(), settings).unwrap();
        self.converge();
    }

    fn run(&mut self, command: impl Into<Command>) {
        self.world.apply(command).unwrap();
        self.converge();
    }

    fn scale(&mut self, count: u32) {
        let (process, anywhere) = (ProcessName::web(), Some(count));
        self.run(SetScale { app: shop(), process, anywhere, in_site: None, memory: None, cpu: None });
    }

    fn listings(&mut self) -> BTreeMap<HostName, WrittenOnHost> {
        let (app, state) = (self.app().id, &self.world.state);
        for (servo, (host, kept)) in self.in_servos.extract_if(.., |id, _| state.servo(*id).is_none()) {
            let folder = format!("{}/{servo}", SetAside::PARENT);
            self.copies.push((host, SetAside { folder, app, servo, kept, at: self.world.now, ..SetAside::default() }));
        }
        let mut all = BTreeMap::from(["a", "b"].map(|host| (name::<HostName>(host), WrittenOnHost::default())));
        for (servo, (host, places)) in &self.in_servos {
            all.get_mut(host).unwrap().in_servos.insert(*servo, places.clone());
        }
        self.copies.iter().for_each(|(host, copy)| all.get_mut(host).unwrap().set_aside.push(copy.clone()));
        all
    }

    fn step(&mut self, step: TaskStep) {
        let attempt = self.world.state.volume_task(&shop()).unwrap().attempt;
        self.world.apply(AdvanceVolumeTask { app: shop(), attempt, step }).unwrap();
    }

    fn adopt(&mut self, adoption: &Adoption) {
        if !self.has_room {
            return self.step(TaskStep::Fail("its disk has too little free space".into()));
        }
        self.step(TaskStep::Halt);
        self.world.converge();
        assert!(self.servos().is_empty() && adoption::is_stopped(&self.world.state, adoption));
        self.listings();
        self.copies.iter_mut().for_each(|(host, _)| *host = adoption.to.clone().unwrap());
        let found = self.listings();
        self.step(TaskStep::Found(found));
        self.step(TaskStep::AddVolumes);
        self.moves = adoption::moves(&self.world.state, &self.app(), adoption);
        self.copies.retain(|(_, copy)| self.moves.iter().all(|one| one.copy != copy.folder));
        let left = self.listings();
        self.step(TaskStep::Adopted(left));
    }

    fn converge(&mut self) {
        for _ in 0..6 {
            self.world.converge();
            let (app, hosts, now) = (self.app(), self.listings(), self.world.now);
            let is_check = adoption::due_checks(&self.world.state, now).next().is_some();
            self.world
                .apply(NoteWrittenFiles { app: shop(), id: app.id, is_check, deployment: app.deployment, hosts })
                .unwrap();
            if let Some(task) =
                volumes::next_task(&self.world.state, now).filter(|task| task.action != VolumeAction::Snapshot)
            {
                self.world.apply(task).unwrap();
            }
            if let Some(adoption) = self.world.state.adoption_of(&shop()).cloned() {
                self.adopt(&adoption);
            }
        }
        self.world.converge();
    }

    /// The paths at which its first servo has volumes.
    fn mounts(&self) -> String {
        let servo = self.servos().remove(0);
        let spec = assignment(&self.world.state, &servo.host).servos.into_iter().find(|spec| spec.id == servo.id);
        assert!(servo.status.is_up());
        Vec::from_iter(spec.unwrap().volumes.into_keys()).join(" ")
    }

    fn last_deployment(&self) -> Deployment {
        Deployment::clone(self.world.state.deployments().next_back().unwrap())
    }

    fn ask_adoption(&mut self) -> Outcome {
        let adoption = Adoption { takes_undecided: true, ..Adoption::automatic(shop()) };
        self.world.apply(StartVolumeTask::new(shop(), VolumeAction::Adopt(adoption)))
    }
}

#[test]
fn whatever_replaces_the_only_servo_makes_its_data_a_volume_first() {
    let causes: [fn(&mut Scene); 5] = [
        |scene| scene.deploy(ReleaseSettings::default()),
        |scene| scene.run(Restart { app: shop() }),
        |scene| scene.run(RestartServo { app: shop(), servo: scene.servos()[0].id }),
        |scene| scene.run(Rollback { app: shop(), to: None }),
        |scene| [0, 1].into_iter().for_each(|count| scene.scale(count)),
    ];
    for (number, cause) in causes.into_iter().enumerate() {
        let mut scene = Scene::new();
        scene.deploy(ReleaseSettings::default());
        scene.write(&["/app/uploads", "/app/a.db"]);
        let before = scene.servos().remove(0);
        cause(&mut scene);
        assert_eq!(scene.mounts(), "/.pontoon/files /app/uploads", "cause {number}");
        assert_eq!((&scene.servos()[0].host, scene.moves.len()), (&before.host, 2), "cause {number}");
        assert!(!scene.app().files.is_restarting);
    }
}

#[test]
fn no_successor_is_placed_until_the_host_has_answered_and_requests_are_held_during_the_pause() {
    let mut scene = Scene::new();
    scene.write(&["/app/uploads"]);
    scene.world.apply(Restart { app: shop() }).unwrap();
    assert_eq!(scene.world.converge(), []);

    scene.ask_adoption().unwrap();
    scene.step(TaskStep::Halt);
    let routes = view::route_table(&scene.world.state).routes;
    assert_eq!(routes.iter().find(|route| route.app == shop()).unwrap().reason, Route::REPLACED);
}

#[test]
fn a_drained_host_gets_the_volume_which_then_moves_like_any_other() {
    let mut scene = Scene::new();
    scene.write(&["/app/uploads"]);
    let host = scene.servos().remove(0).host;
    scene.run(DrainHost { host: host.clone(), drain: true });
    assert_eq!(scene.world.state.volumes_of(&shop()).unwrap().host, host);
    assert!(matches!(scene.world.state.volume_task(&shop()).unwrap().action, VolumeAction::Move { .. }));
}

#[test]
fn an_app_without_data_stays_without_volumes() {
    let mut scene = Scene::new();
    scene.run(DismissFinding { app: shop(), id: "no_volume:/app/thumbnails".into(), is_dismissed: true });
    scene.write(&["/app/thumbnails/small"]);
    scene.deploy(ReleaseSettings::default());
    assert_eq!((scene.mounts().as_str(), scene.app().live.unwrap().release), ("", ReleaseNumber(2)));
}

#[test]
fn without_room_the_deploy_fails_and_the_servo_goes_on() {
    let mut scene = Scene { has_room: false, ..Scene::new() };
    scene.write(&["/app/uploads"]);
    let before = scene.servos();
    scene.deploy(ReleaseSettings::default());
    assert!(matches!(scene.last_deployment().phase, Phase::Failed { reason, .. } if reason.contains("free space")));
    assert_eq!(scene.servos(), before);

    scene.world.tick(std::time::Duration::from_secs(1));
    scene.run(DrainHost { host: before[0].host.clone(), drain: true });
    assert_eq!(scene.servos(), before);
    assert!(adoption::failure(&scene.world.state, &scene.app(), scene.world.now).is_some());
}

#[test]
fn an_adopted_volume_belongs_to_the_present_until_it_is_removed() {
    let mut scene = Scene::new();
    scene.write(&["/app/uploads"]);
    scene.deploy(ReleaseSettings::default());
    assert_eq!(scene.last_deployment().adopted, [("app-uploads".into(), ["/app/uploads".into()].into())].into());
    scene.deploy(volume("other", "/data"));
    assert_eq!(scene.mounts(), "/app/uploads /data");
    scene.run(Rollback { app: shop(), to: Some(ReleaseNumber(1)) });
    assert_eq!(scene.mounts(), "/app/uploads /data");
    scene.deploy(volume("uploads", "/app/uploads"));
    assert_eq!(Vec::from_iter(scene.world.state.volumes_of(&shop()).unwrap().volumes.keys()), ["app-uploads", "other"]);
    refused(queue(&mut scene.world, &volume("app-uploads", "/app/public"), None), Conflict, "give that name");
    refused(queue(&mut scene.world, &volume("other", "/app/uploads"), None), Conflict, "give that name");

    scene.run(RemoveVolume { app: shop(), volume: "app-uploads".into() });
    scene.write(&["/app/uploads"]);
    scene.run(Rollback { app: shop(), to: Some(ReleaseNumber(2)) });
    assert_eq!(scene.mounts(), "");
}

#[test]
fn an_adopted_volume_is_mounted_again_when_it_comes_back_from_the_trash() {
    let mut scene = Scene::new();
    scene.write(&["/app/uploads"]);
    scene.deploy(ReleaseSettings::default());
    scene.run(RemoveVolume { app: shop(), volume: "app-uploads".into() });
    scene.deploy(ReleaseSettings::default());
    assert_eq!(scene.mounts(), "");

    let deletion = scene.world.state.trash().next().unwrap().id;
    scene.run(Undelete::new(deletion));
    assert_eq!((&*scene.mounts(), adoption::disposable(&scene.app()).count()), ("/app/uploads", 0));
    scene.deploy(ReleaseSettings::default());
    assert_eq!(scene.mounts(), "/app/uploads");
}

#[test]
fn a_file_that_was_written_without_its_volume_does_not_replace_the_one_from_the_trash() {
    let mut scene = Scene::new();
    scene.write(&["/app/a.db"]);
    scene.deploy(ReleaseSettings::default());
    scene.run(RemoveVolume { app: shop(), volume: "loose-files".into() });
    scene.write(&["/app/a.db"]);
    scene.moves.clear();
    scene.run(Undelete::new(DeletionId(1)));
    assert_eq!(Vec::from_iter(scene.moves.iter().map(|one| one.wins)), [false]);
}

#[test]
fn an_app_from_the_trash_waits_for_the_files_of_a_container_that_is_still_stopping() {
    let mut scene = Scene::new();
    scene.write(&["/app/a.db"]);
    let (servo, (host, places)) = scene.in_servos.clone().pop_first().unwrap();
    scene.world.apply(DestroyApp { name: shop() }).unwrap();
    scene.world.converge();
    scene.world.apply(Undelete::new(DeletionId(1))).unwrap();
    let (app, found) = (scene.app(), WrittenOnHost { in_servos: [(servo, places)].into(), set_aside: vec![] });
    let hosts = [(host, found)].into();
    let check = NoteWrittenFiles { app: shop(), id: app.id, is_check: true, deployment: app.deployment, hosts };
    scene.world.apply(check).unwrap();
    scene.world.converge();
    assert_eq!(scene.servos(), []);
    scene.converge();
    assert_eq!(scene.mounts(), Written::LOOSE_FILES);
}

#[test]
fn the_next_app_of_its_name_mounts_what_an_app_has_adopted() {
    let mut scene = Scene::new();
    scene.write(&["/app/a.db", "/app/uploads"]);
    scene.deploy(ReleaseSettings::default());
    let mounts = scene.mounts();
    scene.world.apply(DestroyApp { name: shop() }).unwrap();
    scene.world.apply(CreateApp { name: shop() }).unwrap();
    scene.deploy(ReleaseSettings::default());
    assert_eq!((scene.mounts(), scene.world.state.volumes_of(&shop()).unwrap().volumes.len()), (mounts, 2));
}

#[test]
fn a_file_enters_only_the_volume_that_has_its_path() {
    let mut scene = Scene::with(volume("data", "/data"));
    scene.write(&["/app/a.db", "/app/storage"]);
    let mut settings = volume("data", "/data");
    settings.volumes.extend(volume("photos", "/app/storage/photos").volumes);
    scene.deploy(settings);
    let moves = scene.moves.iter().map(|one| format!("{}>{}", one.path, one.folder.split(['/', '.']).nth(1).unwrap()));
    assert_eq!(
        Vec::from_iter(moves),
        ["/app/storage/photos>photos", "/app/storage>app-storage", "/app/a.db>loose-files"]
    );
}

#[test]
fn adopting_keeps_the_live_code_after_a_failed_deploy() {
    let mut scene = Scene { has_room: false, ..Scene::new() };
    scene.write(&["/app/uploads"]);
    scene.deploy(ReleaseSettings::default());
    scene.has_room = true;
    scene.ask_adoption().unwrap();
    scene.converge();
    assert_eq!((scene.mounts().as_str(), scene.servos()[0].release), ("/app/uploads", ReleaseNumber(1)));
    assert_eq!(scene.app().releases_made, 2);
}

#[test]
fn the_data_of_several_servos_waits_for_a_decision_and_never_expires() {
    let mut scene = Scene::new();
    scene.scale(2);
    scene.write(&["/app/uploads"]);
    scene.run(Restart { app: shop() });
    let leftovers = scene.world.state.copies_of(&shop()).unwrap().leftovers.clone();
    let fates = leftovers.iter().map(|one| (one.written.as_ref().unwrap().fate, one.delete_at));
    assert_eq!((Vec::from_iter(fates), scene.mounts()), (vec![(Fate::Undecided, None); 2], String::new()));

    scene.ask_adoption().unwrap();
    scene.converge();
    assert_eq!((scene.mounts().as_str(), scene.moves.len()), ("/app/uploads", 2));
    assert_eq!(scene.servos()[0].host, scene.servos()[1].host);
    assert_eq!(scene.world.state.copies_of(&shop()).unwrap().leftovers, []);
}

#[test]
fn no_servo_stops_for_a_smaller_scale_on_the_word_of_an_earlier_check() {
    for (from, to) in [(2, 1), (1, 0)] {
        let mut scene = Scene::new();
        scene.scale(2);
        scene.scale(from);
        scene.write(&["/app/uploads"]);
        let (process, anywhere) = (ProcessName::web(), Some(to));
        let smaller = SetScale { app: shop(), process, anywhere, in_site: None, memory: None, cpu: None };
        scene.world.apply(smaller).unwrap();
        assert_eq!(scene.world.converge(), [], "{from} to {to}");
    }
}

#[test]
fn files_that_enter_a_volume_after_its_snapshot_need_another() {
    let (mut scene, minutes) = (Scene::new(), std::time::Duration::from_mins);
    crate::backups::set_target(&mut scene.world);
    for round in 0..2 {
        scene.world.tick(minutes(1));
        scene.write(&["/app/uploads"]);
        scene.ask_adoption().unwrap();
        scene.converge();
        // More tasks than the state remembers.
        for _ in 0..11 {
            scene.ask_adoption().unwrap();
            scene.converge();
        }
        let parts = readiness::parts(&scene.world.state, &[].into(), scene.world.now);
        let why = parts.into_iter().find(|part| part.kind == RescuePartKind::Volumes).unwrap().why.unwrap();
        assert!(why.contains(["no copy", "were adopted"][round]), "{why}");

        scene.world.tick(minutes(1) / 10);
        let task = volumes::next_task(&scene.world.state, scene.world.now).expect("a snapshot is due");
        scene.world.apply(task).unwrap();
        let location = Location { place: Place::Storage(crate::backups::URL.into()), path: round.to_string() };
        let names = scene.world.state.volumes_of(&shop()).unwrap().volumes.keys().cloned().collect();
        scene.step(TaskStep::Reserve(vec![location.clone()]));
        scene.step(TaskStep::Stored(VolumeSnapshot::new(scene.world.now, location, 1, Digest::of(b""), names).into()));
        assert_eq!(volumes::next_task(&scene.world.state, scene.world.now), None);
    }
    scene.world.tick(minutes(1));
    let restore = VolumeAction::Restore { snapshot: 1, to: None, until: None, from: None };
    scene.world.apply(StartVolumeTask::new(shop(), restore)).unwrap();
    let row = scene.world.state.volumes_of(&shop()).unwrap().clone();
    let attempt = scene.world.state.volume_task(&shop()).unwrap().attempt;
    let folders = row.volumes.keys().map(|name| Location::on(&row.host, VolumesRow::folder_of(&shop(), name, attempt)));
    scene.step(TaskStep::Reserve(folders.collect()));
    scene.step(TaskStep::Halt);
    scene.world.converge();
    scene.step(TaskStep::Copied(row.volumes.keys().cloned().collect()));
    scene.world.converge();
    scene.world.tick(minutes(6));
    assert!(volumes::next_task(&scene.world.state, scene.world.now).is_some(), "the restore needs a snapshot too");
}

#[test]
fn a_person_s_adoption_asks_every_host() {
    let (scene, usual) = (Scene::new(), Adoption::automatic(shop()));
    let asked = |adoption| adoption::hosts_to_ask(&scene.world.state, &scene.app(), &adoption).len();
    assert_eq!((asked(usual.clone()), asked(Adoption { takes_undecided: true, ..usual })), (1, 2));
}

#[test]
fn a_second_servo_starts_with_the_files_of_the_first() {
    let mut scene = Scene::new();
    scene.write(&["/app/uploads"]);
    scene.scale(2);
    let hosts = Vec::from_iter(scene.servos().into_iter().map(|servo| servo.host));
    assert_eq!((scene.mounts().as_str(), scene.moves.len()), ("/app/uploads", 1));
    assert!(matches!(&hosts[..], [first, second] if first == second), "{hosts:?}");
    assert_eq!(scene.world.state.copies_of(&shop()).unwrap().leftovers, []);

    let mut without_data = Scene::new();
    without_data.scale(2);
    assert_eq!((without_data.servos().len(), without_data.mounts()), (2, String::new()));
}

#[test]
fn a_second_servo_in_another_site_waits_while_the_first_has_files() {
    let mut scene = Scene::new();
    scene.write(&["/app/uploads"]);
    let (before, in_site) = (scene.servos(), Some([(name("a"), 1), (name("b"), 1)].into()));
    let (process, anywhere) = (ProcessName::web(), Some(0));
    scene.run(SetScale { app: shop(), process, anywhere, in_site, memory: None, cpu: None });
    assert_eq!(scene.servos(), before);
    let why = adoption::failure(&scene.world.state, &scene.app(), scene.world.now).unwrap();
    assert!(why.contains("several sites"), "{why}");

    scene.run(DismissFinding { app: shop(), id: "no_volume:/app/uploads".into(), is_dismissed: true });
    assert_eq!(scene.servos().len(), 2);
}

#[test]
fn a_promoted_release_goes_live_with_the_files_of_the_live_servo() {
    for share in [0, 10] {
        let mut scene = Scene::new();
        scene.deploy(ReleaseSettings::default());
        let (live, release) = (scene.servos().remove(0).id, ReleaseNumber(1));
        scene.run(SetSideRelease { app: shop(), release, share, count: None });
        scene.write(&["/app/uploads"]);
        scene.in_servos.retain(|id, _| *id == live);
        scene.world.apply(EndSideRelease { app: shop(), release, promote: true }).unwrap();
        scene.world.converge();
        assert_eq!(scene.app().live.unwrap().release, ReleaseNumber(2), "share {share}");
        scene.converge();
        let releases = Vec::from_iter(scene.servos().iter().map(|servo| servo.release));
        assert_eq!((releases, scene.mounts().as_str()), (vec![release], "/app/uploads"), "share {share}");
        assert_eq!((scene.app().live.unwrap().release, scene.app().deployment), (release, None), "share {share}");
    }
}

#[test]
fn no_canary_takes_requests_without_the_files_of_the_live_servo() {
    let mut scene = Scene::new();
    scene.deploy(ReleaseSettings::default());
    scene.write(&["/app/uploads"]);
    scene.world.apply(SetSideRelease { app: shop(), release: ReleaseNumber(1), share: 10, count: None }).unwrap();
    assert_eq!(scene.world.converge(), []);
    scene.converge();
    assert!(matches!(scene.last_deployment().phase, Phase::Failed { reason, .. } if reason.contains("without one")));
    assert_eq!((scene.servos().len(), scene.mounts().as_str()), (1, "/app/uploads"));
}

#[test]
fn an_app_stays_at_one_servo_while_it_has_a_loose_file_that_is_no_database() {
    for (path, servos) in [("/app/a.db", 2), ("/app/store.json", 1)] {
        let mut scene = Scene::new();
        scene.write(&[path]);
        scene.scale(2);
        assert_eq!((scene.servos().len(), scene.mounts().as_str()), (servos, Written::LOOSE_FILES), "{path}");
        let (process, anywhere) = (ProcessName::web(), Some(3));
        let again = SetScale { app: shop(), process, anywhere, in_site: None, memory: None, cpu: None };
        assert_eq!(scene.world.apply(again.clone()).is_ok(), servos == 2, "{path}");
        // The last step of the refusal's advice.
        scene.run(DismissFinding { app: shop(), id: format!("{}{path}", adoption::FINDING), is_dismissed: true });
        scene.run(again);
        assert_eq!((scene.servos().len(), scene.mounts().as_str()), (3, Written::LOOSE_FILES), "{path}");
    }
}

#[test]
fn several_servos_do_not_go_back_to_code_that_uses_a_loose_file() {
    let mut scene = Scene::new();
    scene.write(&["/app/store.json"]);
    scene.deploy(volume("data", "/data"));
    let id = format!("{}/app/store.json", adoption::FINDING);
    scene.run(DismissFinding { app: shop(), id, is_dismissed: true });
    scene.scale(2);
    let rollback = Rollback { app: shop(), to: Some(ReleaseNumber(1)) };
    let refusal = scene.world.apply(rollback.clone()).unwrap_err().message;
    assert!(refusal.contains("may use /app/store.json again"), "{refusal}");
    scene.scale(1);
    scene.run(rollback);
}

#[test]
fn no_new_volume_hides_a_part_of_one_that_has_files() {
    let mut scene = Scene::with(volume("data", "/data"));
    scene.write(&["/app/var"]);
    scene.run(Restart { app: shop() });
    for (path, is_refused) in [("/data/uploads", true), ("/app/var/uploads", true), ("/database", false)] {
        let mut settings = volume("data", "/data");
        settings.volumes.extend(volume("up", path).volumes);
        let refusal = queue(&mut scene.world, &settings, None).err();
        assert_eq!(refusal.is_some_and(|why| why.message.contains("would hide the files")), is_refused, "{path}");
    }
}

#[test]
fn the_servo_of_a_promoted_preview_is_the_one_whose_files_are_looked_for() {
    let mut scene = Scene::new();
    scene.world.build_beside(&shop(), 0, None).unwrap();
    scene.converge();
    scene.run(EndSideRelease { app: shop(), release: ReleaseNumber(2), promote: true });
    let live = scene.servos().into_iter().find(|servo| servo.release == ReleaseNumber(2)).unwrap();
    assert_eq!(scene.app().files.last[&ProcessName::web()], (live.id, live.host));
}
