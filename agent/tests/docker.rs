//! Tests of the agent with a real Docker engine. Without Docker or the images they print SKIPPED and the reason, or
//! fail if PONTOON_REQUIRE_DOCKER=1.

use std::process::Command;
use std::time::{Duration, Instant};

use crate::support::controller::Heard;
use crate::support::{Controller, Host, PYTHON, bundle, servo, taken, until};
use pontoon_agent::config::RuntimeChoice;
use pontoon_kit::Authority;
use pontoon_model::*;
use pontoon_proto::LogSource;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub struct Scene {
    pub controller: Controller,
    pub host: Host,
}

impl Scene {
    pub async fn new(ports: &str) -> Option<Self> {
        docker_or_skip()?;
        let authority = Authority::create().unwrap();
        let controller = Controller::start(&authority).await;
        let mut host = Host::new(&authority, &[controller.address], RuntimeChoice::Docker, ports);
        host.start();
        Some(Self { controller, host })
    }

    pub fn container(&self, servo: u64) -> String {
        format!("pontoon-{}-s{servo}", self.host.config.cluster)
    }

    pub fn containers(&self) -> String {
        docker(&["ps", "-aq", "--filter", &format!("label=pontoon.cluster={}", self.host.config.cluster)])
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        let label = format!("label=pontoon.cluster={}", self.host.config.cluster);
        let cluster = format!("pontoon-{}", self.host.config.cluster);
        for id in docker(&["ps", "-aq", "--filter", &label]).lines() {
            docker(&["rm", "-f", id]);
        }
        for id in docker(&["network", "ls", "-q", "--filter", &label]).lines() {
            docker(&["network", "rm", id]);
        }
        docker(&["volume", "rm", &format!("{cluster}-cache-guestbook")]);
    }
}

pub fn docker(args: &[&str]) -> String {
    let output = Command::new("docker").args(args).output().expect("docker is on the PATH");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

pub fn docker_or_skip() -> Option<()> {
    let Err(why) = usable() else { return Some(()) };
    assert!(std::env::var("PONTOON_REQUIRE_DOCKER").as_deref() != Ok("1"), "Docker is required: {why}");
    println!("SKIPPED: {why}");
    None
}

fn usable() -> Result<(), String> {
    let works = |args: &[&str]| Command::new("docker").args(args).output().is_ok_and(|output| output.status.success());
    if !works(&["version"]) {
        return Err("Docker is not running".into());
    }
    for runtime in [Runtime::new(PYTHON, &[]), Language::Procfile.into()] {
        for image in [runtime.run_image(), runtime.build_image()] {
            if !works(&["image", "inspect", &image]) {
                return Err(format!("image {image} is not on this host; run `pontoon image build`"));
            }
        }
    }
    Ok(())
}

pub async fn get(address: std::net::SocketAddr, path: &str) -> std::io::Result<String> {
    let mut stream = tokio::net::TcpStream::connect(address).await?;
    stream.write_all(format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer.rsplit("\r\n").next().unwrap_or_default().to_owned())
}

#[tokio::test]
async fn the_life_cycle_of_a_servo_in_docker() {
    let Some(mut scene) = Scene::new("22000-22049").await else { return };
    let bundle = scene.controller.put(bundle::server());
    let spec = servo(1, bundle, "python3 server.py");
    scene.controller.assign(vec![spec.clone()], vec![]);
    let ready = scene.controller.until_servo(1, "ready").await;
    let address = ready.address.unwrap();
    assert_eq!(get(address, "/").await.unwrap(), "hello from guestbook");
    assert!(ready.limits_enforced);
    let inspected = docker(&[
        "inspect",
        "--format",
        "{{.Config.User}} {{.HostConfig.Memory}} {{.HostConfig.MemorySwap}} {{.HostConfig.PidsLimit}} {{.HostConfig.CapDrop}} {{.HostConfig.SecurityOpt}} {{.HostConfig.RestartPolicy.Name}}",
        &scene.container(1),
    ]);
    assert_eq!(inspected, "10001:10001 134217728 134217728 256 [ALL] [no-new-privileges] no");
    let init = docker(&["exec", &scene.container(1), "cat", "/proc/1/cmdline"]);
    assert!(init.starts_with("/.pontoon/init"), "{init}");

    // The app exits: this is reported with its last lines, then it is started again on the same port.
    let began = Instant::now();
    let _ = get(address, "/die").await;
    let exited = scene.controller.until_servo(1, "exited").await;
    let took = began.elapsed();
    println!("FIGURE agent.crash_reported {} ms", took.as_millis());
    // The goal is 0.2 s. This limit only checks that an event was used, and not the regular check every 10 s.
    assert!(took < Duration::from_secs(3), "{took:?}");
    let exited = match exited.status {
        // It is reported immediately, and again with its last lines.
        ServoStatus::Exited(exit) if exit.last_lines.is_empty() => {
            until("its last lines are reported", || {
                let newest = scene.controller.heard(|heard| heard.servos[&ServoId(1)].clone());
                match &newest.status {
                    ServoStatus::Exited(exit) if exit.last_lines.is_empty() => Err("not yet".into()),
                    _ => Ok(()),
                }
            })
            .await;
            let has_lines = |report: &&ServoReport| matches!(&report.status, ServoStatus::Exited(exit) if !exit.last_lines.is_empty());
            scene
                .controller
                .heard(|heard| heard.reports.iter().find(has_lines).cloned())
                .expect("last lines are reported")
        }
        _ => exited,
    };
    let ServoStatus::Exited(exit) = exited.status else { unreachable!() };
    assert_eq!(exit.code, 3, "{exit:?}");
    assert!(exit.last_lines.iter().any(|line| line == "listening on 8080"), "{exit:?}");
    let again = scene.controller.until_servo(1, "ready").await;
    assert_eq!((again.address, again.restarts), (ready.address, 1));

    // The agent is killed: the servo keeps running and is adopted.
    scene.host.kill().await;
    assert_eq!(get(address, "/").await.unwrap(), "hello from guestbook");
    let reports = scene.controller.heard(|heard| heard.reports.len());
    scene.host.start();
    scene
        .controller
        .until("it is adopted", |heard| match &heard.reports[reports..] {
            [] => Err("no report".into()),
            [first, ..] => {
                assert_eq!((&first.status, first.address), (&ServoStatus::Ready, Some(address)));
                Ok(())
            }
        })
        .await;

    // The log contains the output of both processes.
    scene.controller.want_log(1, LogSource::Servo(ServoId(1)), false, None);
    let (lines, end) = scene.controller.until_log_end(1).await;
    assert_eq!(lines.iter().filter(|line| *line == "listening on 8080").count(), 2, "{lines:?}");
    assert_eq!(end, "");

    // After it is stopped, nothing is left of it.
    scene.controller.assign(vec![ServoSpec { desired: Desired::Stop, ..spec }], vec![]);
    scene.controller.until_servo(1, "gone").await;
    assert_eq!(scene.containers(), "");
}

#[tokio::test]
async fn killed_and_removed_containers_are_replaced() {
    let Some(scene) = Scene::new("22050-22099").await else { return };
    let bundle = scene.controller.put(bundle::server());
    scene.controller.assign(vec![servo(1, bundle, "python3 server.py")], vec![]);
    let ready = scene.controller.until_servo(1, "ready").await;
    docker(&["kill", &scene.container(1)]);
    let exited = scene.controller.until_servo(1, "exited").await;
    assert!(matches!(exited.status, ServoStatus::Exited(exit) if exit.reason.starts_with("killed by signal 9")));
    scene.controller.until_servo(1, "ready").await;
    docker(&["pause", &scene.container(1)]);
    let paused = || match docker(&["inspect", "--format", "{{.State.Paused}}", &scene.container(1)]).trim() {
        "false" => Ok(()),
        paused => Err(format!("paused: {paused}")),
    };
    until("it to continue", paused).await;
    docker(&["rm", "-f", &scene.container(1)]);
    scene
        .controller
        .until("it is created again", |heard| match &heard.servos[&ServoId(1)] {
            report if report.restarts == 2 && report.status == ServoStatus::Ready => Ok(()),
            report => Err(format!("{report:?}")),
        })
        .await;
    scene.controller.heard(|heard| assert_eq!(heard.servos[&ServoId(1)].address, ready.address));
}

#[tokio::test]
async fn a_port_taken_by_another_program_is_replaced() {
    let Some(scene) = Scene::new("22350-22369").await else { return };
    let bundle = scene.controller.put(bundle::server());
    scene.controller.assign(vec![servo(1, bundle, "python3 server.py")], vec![]);
    let before = scene.controller.until_servo(1, "ready").await.address.unwrap();
    let _ = get(before, "/die").await;
    // It is started again after one second.
    let other = taken(before.port()).await;
    scene.controller.until_servo(1, "exited").await;
    let after = scene.controller.until_servo(1, "ready").await.address.unwrap();
    assert_ne!(after, before);
    assert_eq!(get(after, "/").await.unwrap(), "hello from guestbook");
    drop(other);
}

#[tokio::test]
async fn a_removed_network_is_created_again_and_cleaned_up_at_the_end() {
    let Some(mut scene) = Scene::new("22340-22349").await else { return };
    let network = format!("pontoon-{}", scene.host.config.cluster);
    until("the network is there", || if networks(&network) == 1 { Ok(()) } else { Err("none".into()) }).await;
    docker(&["network", "rm", &network]);
    let bundle = scene.controller.put(bundle::server());
    scene.controller.assign(vec![servo(1, bundle, "python3 server.py")], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.host.stop().await;
    assert_ne!(scene.containers(), "", "servos keep running when the agent exits");
    pontoon_agent::remove_everything(&scene.host.config).await.unwrap();
    assert_eq!((scene.containers().as_str(), networks(&network)), ("", 0));
}

/// Before version 25, Docker lets several agents create networks with the same name at the same time.
#[tokio::test]
async fn duplicate_networks_are_removed() {
    let Some(scene) = Scene::new("22370-22379").await else { return };
    let network = format!("pontoon-{}", scene.host.config.cluster);
    let is_there = |heard: &Heard| if heard.hellos.is_empty() { Err("no".into()) } else { Ok(()) };
    scene.controller.until("the agent is connected", is_there).await;
    let ids = || docker(&["network", "ls", "-q", "--filter", &format!("name={network}")]);
    let duplicates = api_version() < (1, 44);
    until("several networks exist", || {
        ids().lines().for_each(|id| drop(docker(&["network", "rm", id])));
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| docker(&["network", "create", &network]));
            }
        });
        if networks(&network) > usize::from(duplicates) { Ok(()) } else { Err("too few".into()) }
    })
    .await;
    let bundle = scene.controller.put(bundle::server());
    scene.controller.assign(vec![servo(1, bundle, "python3 server.py")], vec![]);
    scene.controller.until_servo(1, "ready").await;
    assert_eq!(networks(&network), 1);
}

fn api_version() -> (u32, u32) {
    let version = docker(&["version", "--format", "{{.Server.APIVersion}}"]);
    let (major, minor) = version.split_once('.').expect("major.minor");
    (major.parse().unwrap(), minor.parse().unwrap())
}

fn networks(name: &str) -> usize {
    docker(&["network", "ls", "-q", "--filter", &format!("name={name}")]).lines().count()
}

#[tokio::test]
async fn failures_in_docker_are_reported() {
    let Some(scene) = Scene::new("22100-22149").await else { return };
    let bundle = scene.controller.put(bundle::server());
    let health = HealthCheck { path: None, timeout: Duration::from_millis(1500) };
    let deaf = ServoSpec { command: "sleep 1000".into(), health, ..servo(1, bundle, "") };
    let absent = servo(2, bundle, "no-such-program");
    let failing = servo(3, bundle, "python3 -c 'print(\"the reason\"); raise SystemExit(7)'");
    let one_off = ServoSpec { one_off: true, listens: false, ..servo(4, bundle, "cat name.txt") };
    let compound = ServoSpec { one_off: true, listens: false, ..servo(5, bundle, "X=1 env | grep '^X='; exit 5") };
    let health = HealthCheck { path: None, timeout: Duration::from_secs(5) };
    let command = "python3 -c 'import socket; socket.create_server((\"\", 3000)).accept()'";
    let fixed_port = ServoSpec { health, ..servo(6, bundle, command) };
    scene.controller.assign(vec![deaf, absent, failing, one_off, compound, fixed_port], vec![]);
    for (id, reason, last) in [
        (1, "not ready within 1 s: nothing listens on port 8080 or any other", None),
        (2, "exited with code 127", None),
        (3, "exited with code 7", Some("the reason")),
        (4, "exited with code 0", Some("guestbook")),
        (5, "exited with code 5", Some("X=1")),
        (6, "but the app listens on 0.0.0.0:3000. ", None),
    ] {
        scene
            .controller
            .until(&format!("s{id}: {reason}"), |heard| {
                let is_reported = heard.reports.iter().filter(|report| report.servo == ServoId(id)).any(|report| {
                    matches!(&report.status, ServoStatus::Exited(exit)
                        if exit.reason.contains(reason) && last.is_none_or(|last| exit.last_lines.iter().any(|line| line == last)))
                });
                is_reported.then_some(()).ok_or_else(|| format!("{:?}", heard.servos.get(&ServoId(id))))
            })
            .await;
    }
    scene.controller.want_log(1, LogSource::Servo(ServoId(4)), true, None);
    assert_eq!(scene.controller.until_log_end(1).await, (vec!["guestbook".to_owned()], String::new()));
    docker(&["rm", "-f", &scene.container(4)]);
    scene.controller.want_log(2, LogSource::Servo(ServoId(4)), true, None);
    assert_eq!(scene.controller.until_log_end(2).await, (vec![], String::new()));
}

#[tokio::test]
async fn twenty_servos_of_one_bundle_start() {
    let Some(scene) = Scene::new("22150-22249").await else { return };
    let bundle = scene.controller.put(bundle::server());
    let began = Instant::now();
    scene.controller.assign((1..=20).map(|id| servo(id, bundle, "python3 server.py")).collect(), vec![]);
    scene
        .controller
        .until("all are ready", |heard| {
            let ready = heard.servos.values().filter(|report| report.status == ServoStatus::Ready).count();
            if ready == 20 { Ok(()) } else { Err(format!("{ready} of 20 are ready")) }
        })
        .await;
    println!("FIGURE agent.twenty_servos_ready {} ms", began.elapsed().as_millis());
    let ports: std::collections::BTreeSet<u16> =
        scene.controller.heard(|heard| heard.servos.values().map(|report| report.address.unwrap().port()).collect());
    assert_eq!(ports.len(), 20);
}

pub fn build(id: u64, source: BlobRef, language: Language, timeout: Duration) -> BuildSpec {
    BuildSpec {
        env: [("BUILD_NAME".to_owned(), "pontoon".to_owned())].into(),
        size: Size { memory: MemoryBytes::mib(512), cpu: CpuMillis(2000) },
        ..BuildSpec::new(BuildId(id), AppName::new("guestbook").unwrap(), source, language, timeout)
    }
}

#[tokio::test]
async fn source_is_built_and_run_with_its_output() {
    let Some(scene) = Scene::new("22250-22299").await else { return };
    let script = "#!/bin/sh\nset -e\necho building $BUILD_NAME as $(id -u)\ntest -w /cache\nsleep 0.3\necho built-by-script > name.txt\n";
    let source = scene.controller.put(bundle::source(&[("bin/build", script), ("run.sh", "cat name.txt\n")]));
    scene.controller.assign(vec![], vec![build(1, source, Language::Procfile, Duration::from_secs(60))]);
    scene
        .controller
        .until("the agent has a session", |heard| if heard.heartbeats > 0 { Ok(()) } else { Err("none".into()) })
        .await;
    scene.controller.want_log(1, LogSource::Build(BuildId(1)), true, None);
    let outcome = scene.controller.until_build(1).await;
    let BuildOutcome::Succeeded { bundle } = outcome else { panic!("{outcome:?}") };
    let (lines, end) = scene.controller.until_log_end(1).await;
    assert!(lines.iter().any(|line| line.contains("building pontoon as 10001")), "{lines:?}");
    assert_eq!(end, "");
    assert_eq!(scene.containers(), "", "the build container is removed");

    let one_off = ServoSpec {
        one_off: true,
        listens: false,
        language: Language::Procfile,
        env: Default::default(),
        ..servo(1, bundle, "sh run.sh")
    };
    scene.controller.assign(vec![one_off], vec![]);
    let report = scene.controller.until_servo(1, "exited").await;
    assert!(
        matches!(&report.status, ServoStatus::Exited(exit) if exit.code == 0 && exit.last_lines == ["built-by-script"]),
        "{report:?}"
    );
}

#[tokio::test]
async fn a_python_app_with_a_requirement_is_built() {
    let Some(scene) = Scene::new("22330-22339").await else { return };
    let source = scene.controller.put(bundle::source(&[
        ("requirements.txt", "itsdangerous==2.2.0\n"),
        ("app.py", "import itsdangerous; print('has', itsdangerous.__name__)\n"),
    ]));
    let mut spec = build(1, source, Language::Python, Duration::from_secs(120));
    spec.runtime = Some(Runtime::new(PYTHON, &[]));
    scene.controller.assign(vec![], vec![spec]);
    let outcome = scene.controller.until_build(1).await;
    let BuildOutcome::Succeeded { bundle } = outcome else { panic!("{outcome:?}") };
    let one_off = ServoSpec { one_off: true, listens: false, ..servo(1, bundle, "python3 app.py") };
    scene.controller.assign(vec![one_off], vec![]);
    let report = scene.controller.until_servo(1, "exited").await;
    let exit = match report.status {
        ServoStatus::Exited(exit) => exit,
        other => panic!("{other:?}"),
    };
    assert_eq!((exit.code, exit.last_lines), (0, vec!["has itsdangerous".to_owned()]));
}

#[tokio::test]
async fn failed_builds_are_explained_and_cleaned_up() {
    let Some(scene) = Scene::new("22300-22309").await else { return };
    let failing = "#!/bin/sh\necho the last word\nexit 4\n";
    let failing = scene.controller.put(bundle::source(&[("bin/build", failing)]));
    let endless = scene.controller.put(bundle::source(&[("bin/build", "#!/bin/sh\nsleep 1000\n")]));
    let no_archive = scene.controller.put(b"not an archive".to_vec());
    let no_dns = "#!/bin/sh\necho 'pip: Temporary failure in name resolution'\nexit 1\n";
    let no_dns = scene.controller.put(bundle::source(&[("bin/build", no_dns)]));
    scene.controller.assign(
        vec![],
        vec![
            build(1, failing, Language::Procfile, Duration::from_secs(60)),
            build(2, endless, Language::Procfile, Duration::from_secs(2)),
            build(3, no_archive, Language::Procfile, Duration::from_secs(60)),
            build(4, no_dns, Language::Procfile, Duration::from_secs(60)),
        ],
    );
    for (id, why, last) in [
        (1, "exit code", "the last word"),
        (2, "longer than 2 s", ""),
        (3, "cannot be unpacked", ""),
        (4, "host h1 cannot resolve names", "host h1 cannot resolve names"),
    ] {
        let outcome = scene.controller.until_build(id).await;
        let BuildOutcome::Failed { reason, last_lines } = outcome else { panic!("{outcome:?}") };
        assert!(reason.contains(why), "{reason}");
        assert!(last_lines.iter().any(|line| line.contains(last)), "{last_lines:?}");
    }
    assert_eq!(scene.containers(), "");
}

#[tokio::test]
async fn cancelled_builds_are_stopped() {
    let Some(scene) = Scene::new("22310-22319").await else { return };
    let endless = scene.controller.put(bundle::source(&[("bin/build", "#!/bin/sh\nsleep 1000\n")]));
    scene.controller.assign(vec![], vec![build(1, endless, Language::Procfile, Duration::from_secs(600))]);
    until("it runs", || if scene.containers().is_empty() { Err("no container".into()) } else { Ok(()) }).await;
    scene.controller.assign(vec![], vec![]);
    until("it is removed", || if scene.containers().is_empty() { Ok(()) } else { Err("still there".into()) }).await;
    scene.controller.heard(|heard| assert!(heard.builds.is_empty(), "{:?}", heard.builds));
}

#[tokio::test]
async fn builds_of_a_killed_agent_are_removed() {
    let Some(mut scene) = Scene::new("22320-22329").await else { return };
    let endless = scene.controller.put(bundle::source(&[("bin/build", "#!/bin/sh\nsleep 1000\n")]));
    scene.controller.assign(vec![], vec![build(1, endless, Language::Procfile, Duration::from_secs(600))]);
    until("it runs", || if scene.containers().is_empty() { Err("no container".into()) } else { Ok(()) }).await;
    let first = scene.containers();
    scene.host.kill().await;
    scene.controller.assign(vec![], vec![]);
    scene.host.start();
    until("it is removed", || if scene.containers() != first { Ok(()) } else { Err("still there".into()) }).await;
}

#[tokio::test]
async fn a_release_starts_again_after_its_base_image_was_pruned() {
    let Some(scene) = Scene::new("22700-22709").await else { return };
    // Names of its own, as other tests need the real image. This agent cannot build any.
    let [pruned, other] =
        ["pruned", "other"].map(|label| Runtime::new(PYTHON, &[format!("{label}-{}", scene.host.config.cluster)]));
    docker(&["tag", &Runtime::new(PYTHON, &[]).run_image(), &pruned.run_image()]);
    let bundle = scene.controller.put(bundle::bundle(&[("unique", &scene.host.config.cluster)]));
    let spec = |id, runtime: &Runtime| ServoSpec {
        runtime: Some(runtime.clone()),
        ..servo(id, bundle, "python3 -m http.server $PORT")
    };
    scene.controller.assign(vec![spec(1, &pruned)], vec![]);
    scene.controller.until_servo(1, "ready").await;
    assert!(docker(&["image", "rm", &pruned.run_image()]).contains("Untagged"));
    scene.controller.assign(vec![spec(1, &pruned), spec(2, &pruned), spec(3, &other)], vec![]);
    scene.controller.until_servo(2, "ready").await;
    let status = scene.controller.until_servo(3, "exited").await.status;
    assert!(matches!(&status, ServoStatus::Exited(exit) if exit.reason.contains("is not on this host")), "{status:?}");
}
