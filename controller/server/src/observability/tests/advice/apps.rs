//! Causes the problems of hosts, projects and apps.

use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::level;
use pontoon_model::git::{Attempt, Check, GitRemote, GitSource, Outcome, Part};
use pontoon_model::*;
use pontoon_proto::observed::Observed;
use pontoon_proto::{BaseImageAge, HostUsage};
use pontoon_simulator::cluster::HOSTS;

use super::scene::{Scene, shop};
use crate::fixture::parsed;

pub(super) fn all_hosts_are_drained(scene: &mut Scene) {
    HOSTS.iter().for_each(|host| scene.run(DrainHost { host: parsed(host), drain: true }));
}

pub(super) fn the_other_hosts_are_drained(scene: &mut Scene) {
    HOSTS[1..].iter().for_each(|host| scene.run(DrainHost { host: parsed(host), drain: true }));
    scene.deploy();
}

/// As after an upgrade, which leaves the project `default` open.
pub(super) fn a_network_is_open(scene: &mut Scene) {
    scene.start_anew_at(level::SAFE_DEFAULTS - 1);
    scene.deploy_with_volume();
    scene.run(RaiseFeatureLevel { to: level::SAFE_DEFAULTS });
}

pub(super) fn a_project_is_above_its_quota(scene: &mut Scene) {
    let project: ProjectName = parsed("team");
    scene.apply(CreateProject { project: project.clone(), copy: None });
    let quota = Quota { apps: Some(3), disk: Some(MemoryBytes::mib(1024)), ..Quota::default() };
    scene.apply(SetQuota { project: project.clone(), quota });
    scene.apply(NoteDiskUse { project, used: MemoryBytes::mib(1500) });
    scene.after_action = |scene| assert_eq!(scene.sim.state.project(&parsed("team")).unwrap().quota.apps, Some(3));
}

/// For the servos that run now, whose successors have the renewed image.
fn report_replaced_images(scene: &Scene, written: &[Written]) {
    let ids = || scene.servos().into_iter().map(|spec| spec.id);
    let usage = HostUsage {
        old_base_images: ids().map(|id| (id, BaseImageAge { days: 90, is_replaced: true })).collect(),
        observed: ids().map(|id| (id, Observed { written: written.to_vec(), ..Observed::default() })).collect(),
        ..HostUsage::default()
    };
    scene.api.api.usage.record(&parsed("a"), usage);
}

pub(super) fn a_base_image_is_stale(scene: &mut Scene) {
    scene.deploy();
    report_replaced_images(scene, &[]);
}

pub(super) fn files_block_a_renewal(scene: &mut Scene) {
    const FILE: &str = "/app/a.db";
    scene.deploy();
    scene.scale(2);
    scene.sim.write_outside(&scene.servos()[0], (FILE, true));
    let written = Written { path: FILE.into(), is_loose: true, database: Some(FILE.into()), ..Written::default() };
    report_replaced_images(scene, &[written]);
}

fn report(scene: &mut Scene, servo: ServoId, status: ServoStatus, restarts: u32) {
    let Servo { host, address, .. } = Servo::clone(scene.sim.state.servo(servo).unwrap());
    let reports =
        vec![ServoReport { servo, status, address, restarts, limits_enforced: true, waits_for: None, other_ports: 0 }];
    scene.apply(ReportServos { incarnation: scene.sim.agents[&host].incarnation, host, reports });
}

fn exited(code: i32, reason: &str) -> ServoStatus {
    ServoStatus::exited(Exit { code, reason: reason.into(), last_lines: Vec::new() })
}

pub(super) fn a_servo_is_killed_for_its_memory(scene: &mut Scene) {
    scene.deploy_with_volume();
    let servo = scene.servos()[0].id;
    report(scene, servo, exited(137, "used more than its memory limit of 256M and was killed"), 2);
    report(scene, servo, ServoStatus::Ready, 3);
}

fn add_job(scene: &mut Scene) {
    scene.deploy();
    let job = Job { schedule: "@daily".into(), command: "tidy".into(), timezone: None, timeout_secs: None };
    scene.apply(SetJob { app: shop(), name: "tidy".into(), job: Some(job) });
}

pub(super) fn a_job_fails(scene: &mut Scene) {
    add_job(scene);
    scene.apply(RunJob { app: shop(), job: "tidy".into(), planned: scene.sim.now });
    let servo = scene.sim.state.servos().last().unwrap().id;
    report(scene, servo, exited(1, "exited with code 1"), 0);
}

pub(super) fn a_job_is_missed(scene: &mut Scene) {
    add_job(scene);
    scene.wait(Duration::from_hours(25));
}

fn connect(scene: &mut Scene) {
    scene.deploy();
    let (url, webhook_secret) = ("https://forge/shop".into(), "secret".into());
    let (token, deploy_key, host_key, forge, webhook_url) = Default::default();
    let remote = GitRemote { url, token, deploy_key, host_key, forge, webhook_secret, webhook_url, poll_secs: 60 };
    scene.apply(ChangeGit { app: shop(), change: GitChange::Connect(GitSource::default(), remote.into()) });
}

fn note(scene: &mut Scene, note: GitNote) {
    let generation = scene.sim.state.git_of(&shop()).unwrap().generation;
    scene.apply(NoteGit { app: shop(), generation, note: note.into() });
}

pub(super) fn a_repository_cannot_be_read(scene: &mut Scene) {
    connect(scene);
    let asked = scene.sim.state.git_of(&shop()).unwrap().asked;
    note(scene, GitNote::Checked(Part::Branch, Check { asked, error: Some("the forge is down".into()) }));
    scene.after_action = |scene| {
        let row = scene.sim.state.git_of(&shop()).unwrap().clone();
        assert_ne!(row.checks[&Part::Branch].asked, row.asked, "no check is due");
        note(scene, GitNote::Checked(Part::Branch, Check { asked: row.asked, error: None }));
    };
}

pub(super) fn a_commit_fails(scene: &mut Scene) {
    connect(scene);
    let commit = Commit { id: "a".repeat(40), author: "an author".into(), subject: "a change".into() };
    let (at, asked) = (scene.sim.now, scene.sim.state.git_of(&shop()).unwrap().asked);
    let (outcome, (tree, build, notes, operation)) = (Outcome::Failed("it lacks KEY".into()), Default::default());
    note(scene, GitNote::Head(Attempt { commit, at, asked, tree, build, outcome, notes, reported: true, operation }));
    scene.after_action = |scene| {
        let row = scene.sim.state.git_of(&shop()).unwrap().clone();
        let head = row.head.clone().unwrap();
        assert!(!row.has_tried(&head, &head.commit.id), "the commit is not tried again");
        note(scene, GitNote::Head(Attempt { outcome: Outcome::Live(ReleaseNumber(1)), ..head }));
    };
}

pub(super) fn an_order_keeps_failing(scene: &mut Scene) {
    const HOST: &str = "shop.example.org";
    scene.deploy();
    let (directory, (email, authority, external, except)) = ("https://ca.example.org/dir".into(), Default::default());
    scene.apply(SetAcme { settings: Some(AcmeSettings { directory, email, authority, external, except }) });
    scene.apply(AddDomain::new(shop(), parsed(HOST)));
    let (at, next_try) = (scene.sim.now, scene.sim.now.plus(Duration::from_hours(6)));
    let trouble = Some(Trouble { failures: 5, error: "no such name".into(), at });
    let order = OrderRow { host: HOST.into(), trouble, begun_at: at, next_try, suggested: None };
    scene.apply(NoteOrder { host: HOST.into(), order: Some(order) });
}
