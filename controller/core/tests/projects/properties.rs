//! What holds for a project after every sequence of commands and faults.

use std::time::Duration;

use pontoon_core::Command;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const SERVICES: [&str; 3] = ["a", "b", "c"];

#[derive(Debug, Clone)]
enum Step {
    /// Each bit chooses something of the file.
    Deploy(u8),
    FinishBuilds(&'static str),
    Cancel,
    Grant(&'static str),
    Revoke,
    Destroy(bool),
    DestroyApp(&'static str),
    Scale(&'static str, u32),
    Rollback(&'static str),
    Restart(&'static str),
    Run(&'static str),
    Exit(&'static str, i32),
    Unhealthy(&'static str),
    Move(&'static str),
    Drain(&'static str, bool),
    Silence(&'static str),
    Hear,
    Tick(u64),
    Obey,
    Converge,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    // The hosts have the same names.
    let one = || proptest::sample::select(&SERVICES[..]);
    let step = prop_oneof![
        6 => any::<u8>().prop_map(Step::Deploy),
        6 => Just(Step::FinishBuilds("none")),
        1 => one().prop_map(Step::FinishBuilds),
        1 => Just(Step::Cancel),
        2 => one().prop_map(Step::Grant),
        1 => Just(Step::Revoke),
        1 => any::<bool>().prop_map(Step::Destroy),
        1 => one().prop_map(Step::DestroyApp),
        2 => (one(), 0..4u32).prop_map(|(service, count)| Step::Scale(service, count)),
        1 => one().prop_map(Step::Rollback),
        1 => one().prop_map(Step::Restart),
        1 => one().prop_map(Step::Run),
        2 => (one(), -2..2).prop_map(|(service, code)| Step::Exit(service, code)),
        2 => one().prop_map(Step::Unhealthy),
        2 => one().prop_map(Step::Move),
        2 => (one(), any::<bool>()).prop_map(|(host, drain)| Step::Drain(host, drain)),
        2 => one().prop_map(Step::Silence),
        2 => Just(Step::Hear),
        4 => (1..40u64).prop_map(Step::Tick),
        4 => Just(Step::Obey),
        4 => Just(Step::Converge),
    ];
    proptest::collection::vec(step, 1..40)
}

fn file(bits: u8) -> Vec<Service> {
    let with = |bit: u8, service: Service, change: fn(Service) -> Service| match bits >> bit & 1 {
        0 => service,
        _ => change(service),
    };
    let a = with(0, service("a"), Service::with_volume);
    let a = if bits >> 5 == 0 { a.with_gpus() } else { a };
    let b = with(2, with(1, service("b"), Service::with_volume), |b| b.after("a"));
    let mut c = with(3, service("c"), |c| Service { count: 3, ..c });
    c.settings.health_command = Some("check".into());
    [a, b].into_iter().chain((bits >> 4 & 1 == 0).then_some(c)).collect()
}

/// Does what the leader and the agents do for the next step of a move.
fn advance_move(world: &mut World) {
    let Some(task) = world.state.volume_task(&group(world)).cloned() else { return };
    for step in [TaskStep::Copied(["files".into()].into()), TaskStep::Halt] {
        let _ = world.apply(AdvanceVolumeTask { app: group(world), attempt: task.attempt, step });
    }
}

fn report(world: &mut World, service: &str, status: ServoStatus) {
    if let Some(id) = world.state.servos_of(&app(service)).map(|servo| servo.id).min() {
        world.report(id, status);
    }
}

/// Commands may be refused, but there must be no panic and no broken invariant.
fn take(world: &mut World, step: &Step) {
    let (project, process) = (name("shop"), name("server"));
    let command: Command = match *step {
        Step::Deploy(bits) => return drop(begin(world, &file(bits), &bits.to_string())),
        Step::FinishBuilds(failing) => return finish_builds(world, failing),
        Step::Cancel => CancelProjectDeploy { project }.into(),
        Step::Grant(host) => return drop(grant(world, "a", host)),
        Step::Revoke => ChangeProject {
            project,
            variables: [].into(),
            grant: [].into(),
            revoke: ["a".into()].into(),
            copies: [].into(),
            lock: None,
            addresses: Default::default(),
        }
        .into(),
        Step::Destroy(volumes) => DestroyProject { project, volumes }.into(),
        Step::DestroyApp(service) => DestroyApp { name: app(service) }.into(),
        Step::Scale(service, count) => {
            let (app, anywhere) = (app(service), Some(count));
            SetScale { app, process, anywhere, in_site: None, memory: None, cpu: None }.into()
        }
        Step::Rollback(service) => Rollback { app: app(service), to: None }.into(),
        Step::Restart(service) => Restart { app: app(service) }.into(),
        Step::Run(service) => RunOneOff { app: app(service), command: "true".into() }.into(),
        Step::Exit(service, code) => {
            let exit = Exit { code, reason: "ended".into(), last_lines: Vec::new() };
            return report(world, service, ServoStatus::exited(exit));
        }
        Step::Unhealthy(service) => return report(world, service, ServoStatus::Unhealthy { http_status: None }),
        Step::Move(host) => StartVolumeTask::new(group(world), VolumeAction::Move { to: Some(name(host)) }).into(),
        Step::Drain(host, drain) => DrainHost { host: name(host), drain }.into(),
        Step::Silence(host) => return world.silent.push(name(host)),
        Step::Hear => return world.silent.clear(),
        Step::Tick(seconds) => return world.tick(Duration::from_secs(seconds)),
        Step::Obey => {
            world.obey();
            return drop(world.settle());
        }
        Step::Converge => {
            advance_move(world);
            return drop(world.converge());
        }
    };
    let _ = world.apply(command);
}

/// The hosts that are told to run a servo with a volume.
fn writers(world: &World) -> BTreeSet<HostName> {
    let has_volume = |servo: &Servo| {
        world.state.release(&servo.app, servo.release).is_some_and(|row| !row.settings.volumes.is_empty())
    };
    let running = world.state.servos().filter(|servo| servo.desired.is_run() && has_volume(servo));
    running.map(|servo| servo.host.clone()).collect()
}

/// It has another name than the project if a removed project has left data under that.
fn group(world: &World) -> AppName {
    let group = world.state.project(&name("shop")).and_then(|project| project.group.as_ref());
    group.map_or(name("shop"), |group| group.name.clone())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    /// `World::apply` checks the invariants, among them that no servo uses its host without a grant.
    #[test]
    fn volumes_are_written_on_one_host_and_a_healthy_group_comes_together(steps in steps()) {
        let mut world = world();
        for step in &steps {
            take(&mut world, step);
            let holder = world.state.volumes_of(&group(&world)).map(|row| row.host.clone());
            prop_assert!(writers(&world).iter().all(|host| Some(host) == holder.as_ref()), "{:?}", step);
        }
        take(&mut world, &Step::Hear);
        SERVICES.into_iter().for_each(|host| take(&mut world, &Step::Drain(host, false)));
        // Agents start servos again.
        let failing = world.state.servos().filter(|servo| {
            servo.desired.is_run() && matches!(servo.status, ServoStatus::Exited(_) | ServoStatus::Unhealthy { .. })
        });
        for id in failing.map(|servo| servo.id).collect::<Vec<_>>() {
            world.report(id, ServoStatus::Ready);
        }
        // Long enough for every timeout.
        for _ in 0..25 {
            [Step::Tick(12), Step::FinishBuilds("none"), Step::Converge].iter().for_each(|step| take(&mut world, step));
        }
        let Some(project) = world.state.project(&name("shop")) else { return Ok(()) };
        prop_assert!(project.running_deploy().is_none(), "{:?}", states(&world));
        for service in SERVICES.into_iter().filter(|service| world.state.app(&app(service)).is_some()) {
            let app = app(service);
            let may_run = world.state.live_release(&app).is_some_and(|live| {
                live.settings.container.host.is_empty() || project.grant_of(&app).is_some()
            });
            if may_run && world.state.app(&app).unwrap().scale_of(&name("server")).count.total() > 0 {
                let serving = world.state.servos_of(&app).filter(|servo| servo.one_off.is_none() && servo.desired.is_run());
                let hosts: Vec<_> = serving.map(|servo| servo.host.clone()).collect();
                prop_assert!(hosts.contains(&home(&world)), "{} is on {:?}, not on {}", service, hosts, home(&world));
            }
        }
    }
}
