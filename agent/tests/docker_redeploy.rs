//! What makes redeploys fast, with a real Docker engine.

use std::time::Duration;

use pontoon_model::*;
use pontoon_proto::LogSource;

use crate::docker::{Scene, docker, get};
use crate::docker_image::{built, exited, image_build, one_off};
use crate::support::{PYTHON, bundle, servo};

#[tokio::test]
async fn a_successor_waits_in_its_container_also_across_a_crash_of_the_agent() {
    let Some(mut scene) = Scene::new("22800-22849").await else { return };
    let files = scene.controller.put(bundle::server());
    let old = servo(1, files, "trap 'sleep 1; exit' TERM; python3 server.py & wait");
    let new = ServoSpec {
        replaces: Some(old.id),
        container_suffix: Some("web".into()),
        ..servo(2, files, "python3 server.py")
    };
    scene.controller.assign(vec![old.clone(), new.clone()], vec![]);
    scene.controller.until_servo(1, "ready").await;
    let label = format!("label=pontoon.cluster={}", scene.host.config.cluster);
    let container = || docker(&["ps", "-q", "--filter", &label, "--filter", "label=pontoon.servo=2"]);
    for is_first in [true, false] {
        let is_prepared = |heard: &crate::support::controller::Heard| {
            heard.servos.get(&new.id).is_some_and(|report| report.status == ServoStatus::Prepared)
        };
        scene
            .controller
            .until("it is prepared", |heard| is_prepared(heard).then_some(()).ok_or(format!("{:?}", heard.servos)))
            .await;
        assert_eq!(docker(&["top", &container()]).lines().count(), 2, "a heading and pontoon-init");
        if is_first {
            scene.host.kill().await;
            scene.controller.change(|heard| heard.servos.clear());
            scene.host.start();
        }
    }
    let (waiting, asked) = (container(), std::time::Instant::now());
    scene
        .controller
        .assign(vec![ServoSpec { desired: Desired::Stop, grace: Duration::from_secs(20), ..old }, new], vec![]);
    let address = scene.controller.until_servo(2, "ready").await.address.unwrap();
    assert!(asked.elapsed() >= Duration::from_secs(1), "it has started while the old one was stopping");
    assert_eq!((container(), get(address, "/").await.unwrap()), (waiting, "hello from guestbook".into()));

    let _ = get(address, "/die").await;
    scene.controller.until_servo(2, "exited").await;
    assert_eq!(scene.controller.until_servo(2, "ready").await.restarts, 1, "the gate stays open");
}

#[tokio::test]
async fn a_change_of_the_source_stores_no_package_again() {
    let Some(mut scene) = Scene::new("22850-22899").await else { return };
    let large =
        |scene: &Scene| scene.controller.heard(|heard| heard.blobs.values().filter(|blob| blob.len() > 10_000).count());
    for (id, required, layers) in
        [(1, "six==1.16.0", 1), (2, "six==1.16.0", 1), (3, "six==1.16.0", 1), (4, "six==1.17.0", 2)]
    {
        if id == 3 {
            scene.host.stop().await;
            scene.host.start();
        }
        let page = id.to_string();
        let source = bundle::source(&[("requirements.txt", "-r base.txt"), ("base.txt", required), ("page", &page)]);
        let build = BuildSpec::new(
            BuildId(id),
            "guestbook".parse().unwrap(),
            scene.controller.put(source),
            Language::Python,
            Duration::from_secs(120),
        );
        scene
            .controller
            .assign(vec![], vec![BuildSpec { runtime: Some(Runtime::new(PYTHON, &[])), layered: true, ..build }]);
        let outcome = scene.controller.until_build(id).await;
        let BuildOutcome::Succeeded { bundle } = outcome else { panic!("{outcome:?}") };
        assert_eq!(large(&scene), layers, "build {id}");
        let command =
            "python3 -c 'import six; print(end=f\" six=={six.__version__}\")' >>page && python3 -m http.server $PORT";
        scene.controller.assign(vec![servo(id, bundle, command)], vec![]);
        let address = scene.controller.until_servo(id, "ready").await.address.unwrap();
        assert_eq!(get(address, "/page").await.unwrap(), format!("{id} {required}"));
    }
}

#[tokio::test]
async fn a_changed_line_of_a_dockerfile_app_is_exported_alone_and_loads_whole() {
    const DOCKERFILE: &str = "FROM pontoon/base:bookworm\nCOPY cluster /\n\
        RUN rm /etc/issue && seq 50000 >/large && ln /large /linked\nCOPY page /\n";
    let Some(scene) = Scene::new("22900-22909").await else { return };
    let build = async |id: u64| {
        let files = [("Dockerfile", DOCKERFILE), ("cluster", &scene.host.config.cluster), ("page", &id.to_string())];
        let bundle = built(&scene, image_build(id, scene.controller.put(bundle::source(&files)), "dockerfile")).await;
        (bundle, scene.controller.heard(|heard| heard.blobs.values().map(|blob| blob.len()).sum::<usize>()))
    };
    let ((first, before), (second, after)) = (build(1).await, build(2).await);
    assert!(after - before < 10_000, "{before} bytes, then {after}");
    scene.controller.want_log(1, LogSource::Build(BuildId(2)), false, None);
    let (log, _) = scene.controller.until_log_end(1).await;
    let is_readable = std::fs::read_dir(docker(&["info", "--format", "{{.DockerRootDir}}/{{.Driver}}/l"])).is_ok();
    assert_eq!(log.iter().any(|line| line.contains("Exporting the whole image")), !is_readable, "{log:?}");

    // As on a host that has built neither.
    for bundle in [first, second] {
        let image = format!("pontoon/bundle:{}", bundle.digest.short());
        docker(&["image", "rm", "--force", &docker(&["image", "inspect", "--format", "{{.Id}}", &image])]);
    }
    let command = "test ! -e /etc/issue && echo $(tail -n 1 /linked) $(cat /page)";
    scene.controller.assign(vec![one_off(1, second, command)], vec![]);
    assert_eq!(exited(&scene, 1).await.last_lines, ["50000 2"]);
}
