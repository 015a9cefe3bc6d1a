//! Tests of the agent with a scripted controller and the fake runtime.

use std::sync::Arc;
use std::time::Duration;

use pontoon_agent::AgentError;
use pontoon_agent::apps::journal::Journal;
use pontoon_agent::config::RuntimeChoice;
use pontoon_agent::runtime::fake::FakeRuntime;
use pontoon_kit::{Authority, CancellationToken, Identity, LockError};
use pontoon_model::epoch::beginning_of;
use pontoon_model::*;
use pontoon_proto::{AgentDirective, LogSource};

use crate::support::controller::Heard;
use crate::support::{Controller, Host, bundle, servo, taken, until};

struct Scene {
    authority: Authority,
    controller: Controller,
    host: Host,
    engine: FakeRuntime,
    bundle: BlobRef,
}

impl Scene {
    async fn new(ports: &str) -> Self {
        let authority = Authority::create().unwrap();
        let controller = Controller::start(&authority).await;
        Self::with(authority, controller, ports)
    }

    fn with(authority: Authority, controller: Controller, ports: &str) -> Self {
        let bundle = controller.put(bundle::server());
        let mut host = Host::new(&authority, &[controller.address], RuntimeChoice::Process, ports);
        let engine = FakeRuntime::new([127, 0, 0, 1].into());
        host.start_with(Arc::new(engine.clone()));
        Self { authority, controller, host, engine, bundle }
    }

    fn servo(&self, id: u64) -> ServoSpec {
        servo(id, self.bundle, "serve")
    }

    fn start_agent(&mut self) {
        self.host.start_with(Arc::new(self.engine.clone()));
    }
}

#[tokio::test]
async fn the_agent_sends_hello_and_heartbeats() {
    let scene = Scene::new("21000-21009").await;
    scene
        .controller
        .until("two heartbeats", |heard| match heard.heartbeats {
            0 | 1 => Err(format!("{} so far", heard.heartbeats)),
            _ => Ok(()),
        })
        .await;
    scene.controller.heard(|heard| {
        let hello = &heard.hellos[0];
        assert!(hello.incarnation > Incarnation(0));
        assert_eq!(hello.generation, 0);
        assert_eq!(hello.capacity.memory, MemoryBytes::mib(2048));
    });
}

/// After the revocation, its servos run on other hosts.
#[tokio::test]
async fn a_revoked_host_stops_its_servos_and_starts_none() {
    let mut scene = Scene::new("21190-21199").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    let identity = Identity::load(&scene.host.config.tls_dir).unwrap();
    scene.controller.revoke(identity.key_id().unwrap());
    let error = scene.host.ended().await;
    assert!(matches!(error, AgentError::Revoked { .. }), "{error}");
    let expected = ["host h1 was revoked", "`pontoon agent join ADDR --token TOKEN`"];
    assert!(expected.iter().all(|part| error.to_string().contains(part)), "{error}");
    assert_eq!(scene.engine.calls(), ["start s1", "stop s1", "remove s1"]);
    scene.start_agent();
    assert!(matches!(scene.host.ended().await, AgentError::Revoked { .. }));
    assert_eq!(scene.engine.calls().len(), 3, "nothing was started in between: {:?}", scene.engine.calls());
}

/// Otherwise controllers would ignore the first agent until its next restart.
#[tokio::test]
async fn a_second_agent_cannot_use_the_same_data_folder() {
    let scene = Scene::new("21180-21189").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    let second =
        pontoon_agent::run_with(scene.host.config.clone(), Arc::new(scene.engine.clone()), CancellationToken::new());
    let error = second.await.unwrap_err();
    assert!(matches!(error, AgentError::Lock(LockError::Held { holder: Some(_), .. })), "{error}");
    assert!(error.to_string().contains("stop the agent"), "{error}");
}

/// Controllers only accept the agent with the highest incarnation.
#[tokio::test]
async fn the_incarnation_increases_with_every_start() {
    let mut scene = Scene::new("21290-21299").await;
    let mut before = Incarnation(0);
    for life in ["the first", "the next", "without its data folder", "after the clock was set back"] {
        scene
            .controller
            .until(life, |heard| match heard.hellos.last().map(|hello| hello.incarnation) {
                Some(this) if this > before => {
                    before = this;
                    Ok(())
                }
                other => Err(format!("{other:?} after {before}")),
            })
            .await;
        scene.host.stop().await;
        let (data_dir, tls_dir) = (&scene.host.config.data_dir, &scene.host.config.tls_dir);
        match life {
            "the next" => std::fs::remove_dir_all(data_dir).unwrap(),
            "without its data folder" => {
                let mut journal = Journal::open(data_dir, tls_dir).unwrap();
                before = Incarnation(u64::MAX / 2);
                journal.change(|memory| memory.incarnation = before).unwrap();
            }
            _ => {}
        }
        scene.start_agent();
    }
}

#[tokio::test]
async fn a_servo_is_started_reported_and_stopped() {
    let scene = Scene::new("21010-21019").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    let report = scene.controller.until_servo(1, "ready").await;
    let address = report.address.unwrap();
    assert!((21_010..=21_019).contains(&address.port()), "{address}");
    tokio::net::TcpStream::connect(address).await.unwrap();

    scene.controller.assign(vec![ServoSpec { desired: Desired::Stop, ..scene.servo(1) }], vec![]);
    scene.controller.until_servo(1, "gone").await;
    assert_eq!(scene.engine.calls(), ["start s1", "stop s1", "remove s1"]);
}

/// The journal cannot be written, as with a full disk.
#[tokio::test]
async fn servos_only_start_once_they_are_in_the_journal() {
    let scene = Scene::new("21300-21309").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    let (data_dir, aside) = (&scene.host.config.data_dir, scene.host.config.data_dir.with_extension("aside"));
    std::fs::rename(data_dir, &aside).unwrap();
    scene.controller.assign(vec![scene.servo(1), scene.servo(2)], vec![]);
    let report = scene.controller.until_servo(2, "exited").await;
    let ServoStatus::Exited(exit) = &report.status else { panic!("{report:?}") };
    assert!(exit.code == Exit::NOT_STARTED && exit.reason.contains("is the disk full?"), "{exit:?}");
    std::fs::rename(&aside, data_dir).unwrap();
    scene.controller.until_servo(2, "ready").await;
    assert_eq!(scene.engine.calls(), ["start s1", "start s2"]);
}

/// A build that has begun, and waits until the controller has `source`.
async fn waiting_build(scene: &Scene, source: &[u8]) -> BuildSpec {
    let source = BlobRef { digest: Digest::of(source), size: MemoryBytes(source.len() as u64) };
    let build = crate::docker::build(1, source, Language::Procfile, Duration::from_secs(60));
    scene.controller.assign(vec![], vec![build.clone()]);
    let log = scene.host.config.data_dir.join("builds/b1.log");
    until("the build begins", || log.exists().then_some(()).ok_or_else(|| "it has no log".into())).await;
    build
}

async fn assert_reaches_the_runtime(scene: &Scene) {
    let outcome = scene.controller.until_build(1).await;
    assert!(matches!(&outcome, BuildOutcome::Failed { reason, .. } if reason.contains("fake runtime")), "{outcome:?}");
}

#[tokio::test]
async fn the_end_of_a_build_is_reported_while_the_journal_cannot_be_written() {
    let scene = Scene::new("21760-21769").await;
    waiting_build(&scene, b"source").await;
    let (data_dir, tls_dir) = (&scene.host.config.data_dir, &scene.host.config.tls_dir);
    let journal = data_dir.join("journal");
    std::fs::remove_file(&journal).unwrap();
    std::fs::create_dir(&journal).unwrap();
    scene.controller.put(b"source".into());
    assert_reaches_the_runtime(&scene).await;

    std::fs::remove_dir(&journal).unwrap();
    until("the journal catches up", || journal.exists().then_some(()).ok_or_else(|| "it is missing".into())).await;
    assert!(Journal::open(data_dir, tls_dir).unwrap().memory().ended_builds.contains_key(&BuildId(1)));
}

/// As when its host was lost for a moment.
#[tokio::test]
async fn a_build_that_was_taken_away_and_is_given_back_runs_again() {
    let scene = Scene::new("21770-21779").await;
    let build = waiting_build(&scene, b"source").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.controller.put(b"source".into());
    scene.controller.assign(vec![], vec![build]);
    assert_reaches_the_runtime(&scene).await;
}

#[tokio::test]
async fn drained_servos_keep_running_and_unassigned_ones_are_removed() {
    let scene = Scene::new("21020-21029").await;
    scene.controller.assign(vec![scene.servo(1), scene.servo(2)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.controller.until_servo(2, "ready").await;
    let desired = Desired::Drain { since_version: 1, since: Timestamp(0) };
    scene.controller.assign(vec![ServoSpec { desired, ..scene.servo(1) }], vec![]);
    until("only s1 runs", || match scene.engine.running()[..] {
        [ServoId(1)] => Ok(()),
        ref other => Err(format!("{other:?} run")),
    })
    .await;
}

#[tokio::test]
async fn a_servo_starts_when_the_one_that_it_replaces_has_ended() {
    let scene = Scene::new("21350-21359").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    let mut new = scene.servo(2);
    new.replaces = Some(ServoId(1));
    scene.controller.assign(vec![scene.servo(1), new.clone()], vec![]);
    scene.controller.until_servo(2, "prepared").await;
    let old = ServoSpec { desired: Desired::Stop, ..scene.servo(1) };
    scene.controller.assign(vec![old, new], vec![]);
    scene.controller.until_servo(2, "ready").await;
    assert_eq!(scene.engine.calls(), ["start s1", "prepare s2", "stop s1", "remove s1", "start s2"]);
}

#[tokio::test]
async fn a_crashed_servo_is_reported_and_started_again() {
    let scene = Scene::new("21030-21039").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    let before = scene.controller.until_servo(1, "ready").await;
    scene.engine.crash(ServoId(1), 3);
    let report = scene.controller.until_servo(1, "exited").await;
    let ServoStatus::Exited(exit) = report.status else { unreachable!() };
    assert!(exit.code == 3 && exit.reason.starts_with("exited with code 3 after"), "{exit:?}");
    assert_eq!(exit.last_lines, ["output of s1"]);
    assert_eq!(report.address, None);
    let after = scene.controller.until_servo(1, "ready").await;
    assert_eq!((after.restarts, after.address), (1, before.address));
}

#[tokio::test]
async fn a_crash_is_reported_with_its_last_lines_although_they_come_after_the_backoff() {
    let scene = Scene::new("21240-21249").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.engine.delay_logs(std::time::Duration::from_secs(2));
    scene.engine.crash(ServoId(1), 3);
    scene.controller.until_servo(1, "exited").await;
    assert_eq!(scene.controller.until_servo(1, "ready").await.restarts, 1);
    let statuses = scene.controller.heard(|heard| Vec::from_iter(heard.reports.iter().map(|one| one.status.clone())));
    let has_lines = |status: &ServoStatus| matches!(status, ServoStatus::Exited(exit) if !exit.last_lines.is_empty());
    assert!(statuses.iter().any(has_lines), "{statuses:?}");
}

#[tokio::test]
async fn an_exit_that_the_runtime_has_caused_is_told_from_a_crash() {
    use pontoon_agent::runtime::RuntimeEvent::{Changed, Disconnected, Stopping};
    use pontoon_model::Exit;

    let scene = Scene::new("21960-21969").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    for (event, code) in [(Stopping(ServoId(1)), Exit::INTERRUPTED), (Disconnected, Exit::INTERRUPTED), (Changed, 0)] {
        scene.controller.until_servo(1, "ready").await;
        scene.engine.announce(event).await;
        // As an app does that handles SIGTERM.
        scene.engine.crash(ServoId(1), 0);
        let report = scene.controller.until_servo(1, "exited").await;
        assert!(matches!(&report.status, ServoStatus::Exited(exit) if exit.code == code), "{event:?}: {report:?}");
    }
}

#[tokio::test]
async fn a_job_that_has_failed_is_not_started_again_unless_it_was_killed() {
    let scene = Scene::new("21990-21999").await;
    let mut jobs = vec![scene.servo(1), scene.servo(2)];
    jobs.iter_mut().for_each(|job| job.container.completion = pontoon_model::Completion::Always);
    scene.controller.assign(jobs, vec![]);
    // The second one is restarted twice, so the first has had time for that.
    for (id, code) in [(1, 3), (2, 137), (2, 137)] {
        scene.controller.until_servo(id, "ready").await;
        scene.engine.crash(ServoId(id), code);
        scene.controller.until_servo(id, "exited").await;
    }
    scene.controller.until_servo(2, "ready").await;
    assert_eq!(scene.engine.calls().iter().filter(|call| *call == "start s1").count(), 1);
}

#[tokio::test]
async fn a_servo_that_never_listens_is_stopped_with_a_reason() {
    let scene = Scene::new("21040-21049").await;
    let health = HealthCheck { path: None, timeout: std::time::Duration::from_millis(300) };
    scene.controller.assign(vec![ServoSpec { command: "silent".into(), health, ..scene.servo(1) }], vec![]);
    let report = scene.controller.until_servo(1, "exited").await;
    let ServoStatus::Exited(exit) = report.status else { unreachable!() };
    assert!(exit.code == -1 && exit.reason.contains("nothing listens on port"), "{exit:?}");
    assert_eq!(exit.last_lines, ["output of s1"]);
    until("the process was stopped", || match scene.engine.running().is_empty() {
        true => Ok(()),
        false => Err("it is still running".into()),
    })
    .await;
}

#[tokio::test]
async fn only_some_servos_start_at_the_same_time() {
    const SERVOS: u64 = 60;
    let scene = Scene::new("21400-21499").await;
    let health = HealthCheck { path: None, timeout: std::time::Duration::from_millis(400) };
    let silent = |id| ServoSpec { command: "silent".into(), health: health.clone(), ..scene.servo(id) };
    scene.controller.assign((1..=SERVOS).map(silent).collect(), vec![]);
    // Each servo gives up its slot after its timeout. Servos that are being stopped still count as running here.
    let mut most = 0;
    until("every servo was started", || {
        most = most.max(scene.engine.running().len());
        let calls = scene.engine.calls();
        let missing = (1..=SERVOS).filter(|id| !calls.contains(&format!("start s{id}"))).count();
        if missing == 0 { Ok(()) } else { Err(format!("{missing} were not started")) }
    })
    .await;
    assert!(most <= 2 * 16, "{most} started at the same time");
}

#[tokio::test]
async fn a_one_off_runs_only_once_even_if_its_container_is_removed() {
    let mut scene = Scene::new("21050-21059").await;
    let one_off = ServoSpec { one_off: true, listens: false, ..scene.servo(1) };
    scene.controller.assign(vec![one_off.clone()], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.engine.crash(ServoId(1), 0);
    scene.controller.until_servo(1, "exited").await;
    scene.host.stop().await;
    scene.engine.vanish(ServoId(1));
    scene.start_agent();
    scene
        .controller
        .until("the agent is back", |heard| match heard.hellos.len() {
            2 => Ok(()),
            count => Err(format!("{count} hellos")),
        })
        .await;
    // When the other servo is ready, the agent has handled the assignment.
    scene.controller.assign(vec![one_off, scene.servo(2)], vec![]);
    scene.controller.until_servo(2, "ready").await;
    scene.controller.until_servo(1, "exited").await;
    assert_eq!(scene.engine.calls(), ["start s1", "start s2"]);
}

#[tokio::test]
async fn a_servo_without_a_health_check_is_ready_only_after_its_minimum_uptime() {
    let scene = Scene::new("21390-21399").await;
    let worker =
        |id, millis| ServoSpec { listens: false, min_uptime: Some(Duration::from_millis(millis)), ..scene.servo(id) };
    scene.controller.assign(vec![worker(1, 600_000), worker(2, 200)], vec![]);
    scene.controller.until_servo(2, "ready").await;
    until("both are started", || if scene.engine.calls().len() == 2 { Ok(()) } else { Err("not yet".into()) }).await;
    scene.engine.crash(ServoId(1), 127);
    scene.controller.until_servo(1, "exited").await;
    let was_ready = |report: &ServoReport| report.servo == ServoId(1) && report.status.is_up();
    assert!(!scene.controller.heard(|heard| heard.reports.iter().any(was_ready)));
}

#[tokio::test]
async fn the_exit_of_a_one_off_is_reported_again_after_its_container_is_removed() {
    let mut scene = Scene::new("21170-21179").await;
    scene.host.stop().await;
    scene.host.config.stop_servos_on_exit = true;
    scene.start_agent();
    let one_off = ServoSpec { one_off: true, listens: false, ..scene.servo(1) };
    scene.controller.assign(vec![one_off], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.engine.crash(ServoId(1), 4);
    let reported = scene.controller.until_servo(1, "exited").await;
    assert!(matches!(&reported.status, ServoStatus::Exited(exit) if exit.code == 4), "{reported:?}");
    scene.host.stop().await;
    let reports = scene.controller.heard(|heard| heard.reports.len());
    scene.start_agent();
    scene
        .controller
        .until("it is reported again", |heard| match &heard.reports[reports..] {
            [] => Err("no report".into()),
            [first, ..] => {
                assert_eq!(first.status, reported.status);
                Ok(())
            }
        })
        .await;
    assert_eq!(scene.engine.calls(), ["start s1", "stop s1", "remove s1"]);
}

#[tokio::test]
async fn a_restarted_agent_reports_the_same_exit_of_a_one_off() {
    let mut scene = Scene::new("21180-21189").await;
    let one_off = ServoSpec { one_off: true, listens: false, ..scene.servo(1) };
    scene.controller.assign(vec![one_off.clone()], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.engine.crash(ServoId(1), 4);
    let reported = scene.controller.until_servo(1, "exited").await;
    scene.host.stop().await;
    let reports = scene.controller.heard(|heard| heard.reports.len());
    scene.start_agent();
    // When the other servo is ready, the agent has had enough time to send a different report.
    scene.controller.assign(vec![one_off, scene.servo(2)], vec![]);
    scene.controller.until_servo(2, "ready").await;
    scene.controller.heard(|heard| {
        let again: Vec<_> = heard.reports[reports..].iter().filter(|report| report.servo == ServoId(1)).collect();
        assert!(!again.is_empty() && again.iter().all(|report| report.status == reported.status), "{again:?}");
    });
}

#[tokio::test]
async fn an_unreported_exit_survives_a_restart_of_the_agent() {
    let mut scene = Scene::new("21210-21219").await;
    let one_off = ServoSpec { one_off: true, listens: false, ..scene.servo(1) };
    scene.controller.assign(vec![one_off], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.controller.stop().await;
    scene.host.stop().await;
    scene.engine.crash(ServoId(1), 4);
    scene.host.config.stop_servos_on_exit = true;
    scene.start_agent();
    scene.host.stop().await;
    assert_eq!(scene.engine.calls(), ["start s1", "stop s1", "remove s1"]);
    scene.start_agent();
    scene.controller.start_again().await;
    let reported = scene.controller.until_servo(1, "exited").await;
    assert!(matches!(&reported.status, ServoStatus::Exited(exit) if exit.code == 4), "{reported:?}");
}

#[tokio::test]
async fn a_restarted_agent_adopts_running_servos_as_ready() {
    let mut scene = Scene::new("21060-21069").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    let before = scene.controller.until_servo(1, "ready").await;
    scene.host.kill().await;
    let reports = scene.controller.heard(|heard| heard.reports.len());
    scene.start_agent();
    scene
        .controller
        .until("the agent is back", |heard| match &heard.reports[reports..] {
            [] => Err("no report".into()),
            [first, ..] if *first == before => Ok(()),
            other => panic!("reported {other:?}"),
        })
        .await;
    scene.controller.heard(|heard| assert!(heard.hellos.last().unwrap().incarnation > heard.hellos[0].incarnation));
    assert_eq!(scene.engine.calls(), ["start s1"]);
}

#[tokio::test]
async fn servos_start_again_at_the_new_address_of_their_host() {
    let mut scene = Scene::new("21220-21229").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.host.stop().await;
    let reports = scene.controller.heard(|heard| heard.reports.len());
    let new = [127, 0, 0, 2].into();
    scene.host.config.listen_ip = new;
    scene.engine = scene.engine.moved_to(new);
    scene.start_agent();
    scene
        .controller
        .until("the servo is ready at the new address", |heard| match heard.reports[reports..].last() {
            Some(report) if report.address.is_some_and(|address| address.ip() == new) => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
    assert_eq!(scene.engine.calls(), ["start s1", "stop s1", "remove s1", "start s1"]);
}

#[tokio::test]
async fn servos_and_ports_survive_a_damaged_journal() {
    let mut scene = Scene::new("21070-21079").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    let before = scene.controller.until_servo(1, "ready").await;
    scene.host.stop().await;
    std::fs::write(scene.host.config.data_dir.join("journal"), b"nonsense").unwrap();
    let reports = scene.controller.heard(|heard| heard.reports.len());
    scene.start_agent();
    scene
        .controller
        .until("it is reported again", |heard| match heard.reports[reports..].last() {
            Some(report) if *report == before => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
    assert_eq!(scene.engine.calls(), ["start s1"]);
}

#[tokio::test]
async fn servos_are_restarted_without_a_controller() {
    let mut scene = Scene::new("21080-21089").await;
    scene.controller.assign(vec![scene.servo(1), scene.servo(2)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.controller.until_servo(2, "ready").await;
    scene.controller.stop().await;
    scene.engine.crash(ServoId(1), 1);
    until("s1 runs again", || match scene.engine.calls().last().map(String::as_str) {
        Some("restart s1") => Ok(()),
        _ => Err(format!("{:?}", scene.engine.calls())),
    })
    .await;
    assert_eq!(scene.engine.running(), [ServoId(1), ServoId(2)]);
    scene.controller.start_again().await;
    let report = scene.controller.until_servo(1, "ready").await;
    assert_eq!(report.restarts, 1);
}

#[tokio::test]
async fn a_restarted_agent_starts_missing_servos_without_a_controller() {
    let mut scene = Scene::new("21090-21099").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.host.stop().await;
    scene.controller.stop().await;
    scene.engine.vanish(ServoId(1));
    scene.start_agent();
    until("s1 runs", || match scene.engine.running()[..] {
        [ServoId(1)] => Ok(()),
        _ => Err(format!("{:?}", scene.engine.calls())),
    })
    .await;
}

#[tokio::test]
async fn a_stop_that_fails_is_tried_again_after_a_pause() {
    let scene = Scene::new("21590-21599").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.engine.fail_stops(2);
    let began = std::time::Instant::now();
    scene.controller.assign(vec![], vec![]);
    until("it is removed", || match scene.engine.calls() {
        calls if calls == ["start s1", "stop s1", "stop s1", "stop s1", "remove s1"] => Ok(()),
        calls => Err(format!("{calls:?}")),
    })
    .await;
    assert!(began.elapsed() >= Duration::from_secs(2), "three tries took only {:?}", began.elapsed());
}

#[tokio::test]
async fn nothing_is_removed_before_the_first_assignment() {
    let mut scene = Scene::new("21100-21109").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.host.stop().await;
    // The same runtime, but an agent without a journal and a controller that has not sent an assignment yet.
    let fresh = Controller::start(&scene.authority).await;
    let mut other = Host::new(&scene.authority, &[fresh.address], RuntimeChoice::Process, "21100-21109");
    other.start_with(Arc::new(scene.engine.clone()));
    fresh.until_servo(1, "ready").await;
    assert_eq!(scene.engine.running(), [ServoId(1)]);
    fresh.assign(vec![], vec![]);
    until("it is removed", || match scene.engine.running().is_empty() {
        true => Ok(()),
        false => Err("it runs".into()),
    })
    .await;
}

#[tokio::test]
async fn servos_can_be_stopped_with_the_agent_and_return_with_it() {
    let mut scene = Scene::new("21160-21169").await;
    scene.host.stop().await;
    scene.host.config.stop_servos_on_exit = true;
    scene.start_agent();
    scene.controller.assign(vec![scene.servo(1), scene.servo(2)], vec![]);
    let before = scene.controller.until_servo(1, "ready").await;
    scene.controller.stop().await;
    scene.host.stop().await;
    assert_eq!(scene.engine.running(), []);
    scene.start_agent();
    until("both run again, without a controller", || match scene.engine.running().len() {
        2 => Ok(()),
        count => Err(format!("{count} run")),
    })
    .await;
    tokio::net::TcpStream::connect(before.address.unwrap()).await.unwrap();
}

#[tokio::test]
async fn an_older_assignment_is_ignored() {
    let scene = Scene::new("21110-21119").await;
    scene.controller.assign(vec![], vec![]);
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    let old = Assignment {
        host: HostName::new("h1").unwrap(),
        generation: 1,
        servos: vec![],
        builds: vec![],
        level: 0,
        mirrors: Default::default(),
    };
    scene.controller.send(AgentDirective::Assignment(old));
    scene.controller.assign(vec![scene.servo(1), scene.servo(2)], vec![]);
    scene.controller.until_servo(2, "ready").await;
    assert_eq!(scene.engine.calls(), ["start s1", "start s2"]);
}

/// Former clusters are the one that a backup was taken from, and those that were restored earlier from the same backup.
#[tokio::test]
async fn controllers_of_former_clusters_are_ignored_even_after_a_restart() {
    let now = |seconds: u64| Timestamp(1_800_000_000_000 + seconds * 1_000);
    let (restored, lagging) = (beginning_of(1, now(86_400)), beginning_of(1, now(86_400)) - 1_000);
    let assign = |generation, servos| {
        let host = HostName::new("h1").unwrap();
        AgentDirective::Assignment(Assignment {
            host,
            generation,
            servos,
            builds: vec![],
            level: NEWEST_LEVEL,
            mirrors: Default::default(),
        })
    };
    let authority = Authority::create().unwrap();
    let (former, current) = (Controller::start(&authority).await, Controller::start(&authority).await);
    let bundle = current.put(bundle::server());
    let mut host = Host::new(&authority, &[former.address, current.address], RuntimeChoice::Process, "21180-21189");
    let engine = FakeRuntime::new([127, 0, 0, 1].into());
    host.start_with(Arc::new(engine.clone()));
    let hellos = |controller: &Controller| controller.heard(|heard| heard.hellos.len());
    let until_hello = async |controller: &Controller, count: usize| {
        until("a session", || if hellos(controller) >= count { Ok(()) } else { Err("no hello".into()) }).await;
    };
    until_hello(&former, 1).await;
    former.send(AgentDirective::Reconnect);
    until_hello(&current, 1).await;
    current.send(assign(restored, vec![servo(1, bundle, "serve")]));
    current.until_servo(1, "ready").await;
    // A controller that is only behind belongs to the same cluster, so the agent keeps its session.
    current.send(assign(lagging, vec![]));
    let (mut at_former, mut at_current) = (1, 1);
    for (round, generation) in [7, beginning_of(1, now(0)) + 5_000_000, 8].into_iter().enumerate() {
        if round == 2 {
            host.stop().await;
            host.start_with(Arc::new(engine.clone()));
            at_former += 1;
        } else {
            current.send(AgentDirective::Reconnect);
            at_former += 1;
        }
        until_hello(&former, at_former).await;
        former.send(assign(generation, vec![]));
        at_current += 1;
        until_hello(&current, at_current).await;
        current.until_servo(1, "ready").await;
    }
    current.send(assign(restored + 1, vec![servo(1, bundle, "serve"), servo(2, bundle, "serve")]));
    current.until_servo(2, "ready").await;
    assert_eq!(engine.calls().iter().filter(|call| call.starts_with("stop")).count(), 0, "{:?}", engine.calls());
}

#[tokio::test]
async fn the_agent_connects_to_another_controller_when_asked() {
    let authority = Authority::create().unwrap();
    let (first, second) = (Controller::start(&authority).await, Controller::start(&authority).await);
    let mut host = Host::new(&authority, &[first.address, second.address], RuntimeChoice::Process, "21120-21129");
    host.start_with(Arc::new(FakeRuntime::new([127, 0, 0, 1].into())));
    let said_hello = |controller: &Controller| controller.heard(|heard| heard.hellos.len());
    until("a session with the first controller", || match said_hello(&first) {
        1 => Ok(()),
        _ => Err("no hello".into()),
    })
    .await;
    assert_eq!(said_hello(&second), 0);
    first.send(AgentDirective::Reconnect);
    until("a session with the second controller", || match said_hello(&second) {
        1 => Ok(()),
        _ => Err("no hello".into()),
    })
    .await;
}

#[tokio::test]
async fn a_servo_that_returns_errors_is_ready_but_reported_as_unhealthy() {
    let scene = Scene::new("21230-21239").await;
    let with_http_check = |id, command: &str| {
        let mut spec = scene.servo(id);
        spec.command = command.into();
        spec.check_host = Some("shop.localhost".into());
        spec.health.timeout = Duration::from_millis(100);
        spec
    };
    // Controllers of the first release do not send a domain. Then a TCP connection is sufficient.
    let with_tcp_check = ServoSpec { check_host: None, ..with_http_check(3, "errs") };
    scene.controller.assign(vec![with_http_check(1, "serve"), with_http_check(2, "errs"), with_tcp_check], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.controller.until_servo(3, "ready").await;
    let report = scene.controller.until_servo(2, "unhealthy").await;
    assert_eq!(report.status, ServoStatus::Unhealthy { http_status: Some(500) });
    assert!(report.address.is_some());
}

#[tokio::test]
async fn a_missing_bundle_is_reported() {
    let scene = Scene::new("21130-21139").await;
    let missing = BlobRef { digest: Digest::of(b"missing"), size: MemoryBytes(7) };
    scene.controller.assign(vec![servo(1, missing, "serve")], vec![]);
    let report = scene.controller.until_servo(1, "exited").await;
    let ServoStatus::Exited(exit) = report.status else { unreachable!() };
    assert!(exit.reason.contains("cannot fetch blob"), "{exit:?}");
    scene.controller.put(b"missing".to_vec());
    scene.controller.until_servo(1, "ready").await;
}

#[tokio::test]
async fn a_servo_fails_if_no_port_is_free() {
    let scene = Scene::new("21140-21140").await;
    scene.controller.assign(vec![scene.servo(1), scene.servo(2)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    let report = scene.controller.until_servo(2, "exited").await;
    let ServoStatus::Exited(exit) = report.status else { unreachable!() };
    assert!(exit.reason.contains("no free port in 21140-21140"), "{exit:?}");
}

#[tokio::test]
async fn ports_of_other_programs_are_skipped() {
    let _others = [taken(21_190).await, taken(21_192).await];
    let scene = Scene::new("21190-21192").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    let report = scene.controller.until_servo(1, "ready").await;
    assert_eq!(report.address.unwrap().port(), 21_191);
}

#[tokio::test]
async fn a_port_that_is_no_longer_free_is_replaced() {
    let scene = Scene::new("21200-21209").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    let before = scene.controller.until_servo(1, "ready").await.address.unwrap();
    scene.engine.crash(ServoId(1), 1);
    let _other = taken(before.port()).await;
    scene.controller.until_servo(1, "exited").await;
    let after = scene.controller.until_servo(1, "ready").await.address.unwrap();
    assert_ne!(after, before);
    assert_eq!(scene.engine.calls(), ["start s1", "restart s1", "start s1"]);
    scene.controller.heard(|heard| {
        let is_port_error =
            |report: &&ServoReport| matches!(&report.status, ServoStatus::Exited(exit) if exit.reason.contains("port"));
        assert_eq!(heard.reports.iter().find(is_port_error), None, "this is not a failure of the app");
    });
}

#[tokio::test]
async fn logs_of_unknown_servos_end_with_an_error() {
    let scene = Scene::new("21150-21159").await;
    scene.controller.assign(vec![scene.servo(1)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.controller.want_log(1, LogSource::Servo(ServoId(1)), false, None);
    assert_eq!(scene.controller.until_log_end(1).await, (vec!["output of s1".to_owned()], String::new()));
    scene.controller.want_log(2, LogSource::Servo(ServoId(9)), false, None);
    scene.controller.want_log(3, LogSource::Servo(ServoId(9)), true, None);
    scene
        .controller
        .until("the log stream is opened before the first line", |heard| match heard.logs.contains_key(&3) {
            true => Ok(()),
            false => Err("nothing was pushed".into()),
        })
        .await;
    scene.controller.heard(|heard| assert_eq!(heard.log_ends.get(&3), None));
    let (lines, end) = scene.controller.until_log_end(2).await;
    assert!(lines.is_empty() && end.contains("s9 is not on this host"), "{end}");
}

#[tokio::test]
async fn the_build_cache_of_a_deleted_app_expires() {
    let mut scene = Scene::new("21310-21319").await;
    scene.host.stop().await;
    let config = &scene.host.config;
    let used = |app: &str| config.data_dir.join(format!("caches/pontoon-{}-cache-{app}", config.cluster));
    std::fs::create_dir_all(config.data_dir.join("caches")).unwrap();
    let (shop, gone) = (used("shop"), used("gone"));
    [&shop, &gone].into_iter().for_each(|file| std::fs::write(file, "").unwrap());
    scene.controller.change(|heard| heard.deleted = ["gone".parse().unwrap()].into());
    scene.start_agent();
    let last_use = |file| std::fs::metadata(file).unwrap().modified().unwrap();
    let expired = std::time::SystemTime::UNIX_EPOCH;
    until("it has expired", || if last_use(&gone) == expired { Ok(()) } else { Err("not yet".into()) }).await;
    assert!(last_use(&shop) > expired);
}

#[tokio::test]
async fn servos_that_wait_for_their_base_image_say_so_and_hold_up_no_others() {
    let scene = Scene::new("21700-21749").await;
    let node = Runtime::new("node-24", &[]);
    scene.engine.set_missing_image(Some(node.clone()));
    // More than may start at the same time.
    let waiting = (1..=20).map(|id| ServoSpec { runtime: Some(node.clone()), ..scene.servo(id) });
    scene.controller.assign(waiting.chain([scene.servo(21)]).collect(), vec![]);
    assert_eq!(scene.controller.until_servo(21, "ready").await.waits_for, None);
    let count =
        |heard: &Heard| heard.servos.values().filter(|servo| servo.waits_for == Some(WaitsFor::BaseImage)).count();
    scene.controller.until("20 wait", |heard| (count(heard) == 20).then_some(()).ok_or(count(heard).to_string())).await;
    assert_eq!(scene.engine.running(), [ServoId(21)]);
    scene.engine.set_missing_image(None);
    for id in 1..=20 {
        assert_eq!(scene.controller.until_servo(id, "ready").await.waits_for, None);
    }
}

#[tokio::test]
async fn base_images_are_built_before_a_servo_needs_them() {
    let scene = Scene::new("21750-21759").await;
    scene.controller.until("a session", |heard| heard.hellos.first().map(drop).ok_or("none".into())).await;
    scene.controller.send(AgentDirective::Runtimes(["node-24", "static"].map(|name| Runtime::new(name, &[])).into()));
    until("both are built", || match scene.engine.calls() {
        calls if calls == ["provide node-24", "provide static"] => Ok(()),
        calls => Err(format!("{calls:?}")),
    })
    .await;
}
