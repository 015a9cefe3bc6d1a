//! Apps that are an image: built from a Dockerfile, or saved with `docker save`.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use pontoon_model::*;
use pontoon_proto::LogSource;

use crate::docker::{Scene, build, docker, get};
use crate::support::controller::Heard;
use crate::support::{bundle, servo, until};

/// Says who runs it, and where.
const SERVER: &str = r#"
use IO::Socket::INET; use Cwd;
my $listener = IO::Socket::INET->new(LocalPort => $ENV{PORT}, Listen => 9, ReuseAddr => 1) or die "listen: $!";
while (my $client = $listener->accept) {
    while (<$client>) { last if /^\r?\n$/ }
    my $text = join " ", $<, getcwd(), $ENV{PORT}, $ENV{GREETING}, `cat /built`;
    print $client "HTTP/1.1 200 OK\r\nContent-Length: ", length $text, "\r\n\r\n$text";
}
"#;
const DOCKERFILE: &str = r#"
FROM --platform=$BUILDPLATFORM pontoon/base:bookworm
ARG BUILD_NAME
ARG TARGETOS
RUN true \
    # for everybody
    && printf "$BUILD_NAME $TARGETOS" > /built
WORKDIR /srv
COPY --link server.pl .
USER 1234
ENV GREETING=moin
EXPOSE 3000
ENTRYPOINT ["perl"]
CMD ["server.pl"]
"#;

pub fn image_build(id: u64, source: BlobRef, runtime: &str) -> BuildSpec {
    let mut spec = build(id, source, Language::Procfile, Duration::from_secs(300));
    spec.runtime = Some(Runtime::new(runtime, &[]));
    if runtime == "dockerfile" {
        spec.dockerfile = Some("Dockerfile".into());
    }
    spec
}

fn image_servo(id: u64, bundle: BlobRef, command: &str) -> ServoSpec {
    let (env, runtime) = (Default::default(), Some(Runtime::new("dockerfile", &[])));
    ServoSpec { language: Language::Procfile, env, runtime, ..servo(id, bundle, command) }
}

pub fn one_off(id: u64, bundle: BlobRef, command: &str) -> ServoSpec {
    ServoSpec { one_off: true, listens: false, ..image_servo(id, bundle, command) }
}

pub async fn built(scene: &Scene, spec: BuildSpec) -> BlobRef {
    let id = spec.id.0;
    scene.controller.assign(vec![], vec![spec]);
    match scene.controller.until_build(id).await {
        BuildOutcome::Succeeded { bundle } => bundle,
        failed => panic!("{failed:?}"),
    }
}

pub async fn exited(scene: &Scene, id: u64) -> Exit {
    match scene.controller.until_servo(id, "exited").await.status {
        ServoStatus::Exited(exit) => Exit::clone(&exit),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_dockerfile_is_built_and_its_image_runs_as_with_docker_run() {
    let Some(scene) = Scene::new("22400-22419").await else { return };
    let source = scene.controller.put(bundle::source(&[("Dockerfile", DOCKERFILE), ("server.pl", SERVER)]));
    let bundle = built(&scene, image_build(1, source, "dockerfile")).await;
    scene.controller.want_log(1, LogSource::Build(BuildId(1)), false, None);
    let (log, _) = scene.controller.until_log_end(1).await;
    assert!(log.iter().any(|line| line.ends_with("requests go to port 3000")), "{log:?}");

    let image = format!("pontoon/bundle:{}", bundle.digest.short());
    let own = docker(&["image", "inspect", "--format", "{{.Id}}", &image]);
    // As on a host that has not built it.
    docker(&["image", "rm", "--force", &own]);
    scene
        .controller
        .assign(vec![image_servo(1, bundle, ""), one_off(2, bundle, "-le 'print $ENV{GREETING}, $0'")], vec![]);
    let address = scene.controller.until_servo(1, "ready").await.address.unwrap();
    assert_eq!(get(address, "/").await.unwrap(), "1234 /srv 3000 moin pontoon linux");
    let dropped = docker(&["inspect", "--format", "{{.HostConfig.CapDrop}}", &scene.container(1)]);
    assert_eq!(dropped, "[]");
    let exit = exited(&scene, 2).await;
    assert_eq!((exit.code, &exit.last_lines[..]), (0, &["moin-e".to_owned()][..]), "{exit:?}");

    // An upload cannot give its names to images of this host.
    let name = format!("pontoon/test-{}:1", scene.host.config.cluster);
    docker(&["tag", &image, &name]);
    let saved = Command::new("docker").args(["save", &name]).output().unwrap();
    assert!(saved.status.success(), "{saved:?}");
    docker(&["rmi", &name]);
    let source = scene.controller.put(bundle::gzip(&saved.stdout));
    let uploaded = built(&scene, image_build(2, source, "image")).await;
    assert_eq!(docker(&["images", "--quiet", &name]), "");
    scene.controller.assign(vec![one_off(3, uploaded, "-e 'exit 7'")], vec![]);
    assert_eq!(exited(&scene, 3).await.code, 7);
}

#[tokio::test]
async fn a_user_may_write_to_a_new_volume_whose_folder_its_image_has_left_to_root() {
    let Some(scene) = Scene::new("22540-22549").await else { return };
    let dockerfile = "FROM pontoon/base:bookworm\nRUN mkdir /data && echo seed >/data/old\nUSER 1234\n";
    let source = scene.controller.put(bundle::source(&[("Dockerfile", dockerfile)]));
    let bundle = built(&scene, image_build(1, source, "dockerfile")).await;
    let volume = pontoon_model::VolumeMount { folder: "shop/data".into(), must_exist: false };
    let spec = ServoSpec { volumes: [("/data".into(), volume)].into(), ..one_off(1, bundle, "cp /data/old /data/new") };
    scene.controller.assign(vec![spec], vec![]);
    let exit = exited(&scene, 1).await;
    assert_eq!(exit.code, 0, "{exit:?}");
}

const WITH_MOUNTS: &str = r#"
ARG BASE=pontoon/base:bookworm
FROM $BASE AS tools
RUN echo tool >/tool
FROM $BASE
ARG RUN
RUN --mount=type=bind,source=token,target=/mnt/token --mount=type=cache,target=/cache --mount=from=tools,source=/tool,target=/tool \
    test -s /tool && ls /cache >/cached && cp /mnt/token /cache/ && wc -c </mnt/token >/length && echo "step $RUN"
CMD cat /length /cached; ls /tool /mnt/token /cache/token 2>/dev/null
"#;

#[tokio::test]
async fn mounts_exist_during_their_instruction_and_in_no_layer_of_the_image() {
    const TOKEN: &str = "not-for-the-image";
    let Some(scene) = Scene::new("22450-22459").await else { return };
    let source = scene.controller.put(bundle::source(&[("Dockerfile", WITH_MOUNTS), ("token", TOKEN)]));
    // Both apps mount a cache at the same path.
    for (id, app) in [(1, "shop"), (2, "blog")] {
        let mut spec = BuildSpec { app: app.parse().unwrap(), ..image_build(id, source, "dockerfile") };
        let run = format!("{}-{id}", scene.host.config.cluster);
        spec.env.insert("RUN".into(), run.clone());
        let bundle = built(&scene, spec).await;
        scene.controller.want_log(id, LogSource::Build(BuildId(id)), false, None);
        let (log, _) = scene.controller.until_log_end(id).await;
        assert!(log.contains(&format!("step {run}")), "{log:?}");
        scene.controller.assign(vec![one_off(id, bundle, "")], vec![]);
        assert_eq!(exited(&scene, id).await.last_lines, [TOKEN.len().to_string()]);
        let image = format!("pontoon/bundle:{}", bundle.digest.short());
        let script = format!("set -o pipefail; docker save {image} | {{ ! grep -ac {TOKEN}; }}");
        assert!(Command::new("bash").args(["-c", &script]).status().unwrap().success(), "a layer has the token");
    }

    let failing = "FROM pontoon/base:bookworm\nRUN --mount=type=tmpfs,target=/t printf why; exit 3\n";
    let source = scene.controller.put(bundle::source(&[("Dockerfile", failing)]));
    scene.controller.assign(vec![], vec![image_build(3, source, "dockerfile")]);
    let BuildOutcome::Failed { reason, last_lines } = scene.controller.until_build(3).await else { panic!("built") };
    assert!(reason.contains("code: 3") && last_lines.contains(&"why".to_owned()), "{reason} {last_lines:?}");
}

const WITH_NEWER_SYNTAX: &str = r#"
FROM pontoon/base:bookworm AS unused
RUN false
FROM pontoon/base:bookworm
COPY <<'EOF' /files/
it's $HOME
EOF
COPY --chmod=750 tool /files/
COPY . /context/
RUN --mount=type=secret,id=npm-token --mount=type=secret,id=absent <<EOF
set -e
wc -c </run/secrets/npm-token >/length
test ! -s /run/secrets/absent
EOF
CMD cat /files/EOF /length; stat -c '%a %u' /files/*; ls -A /context | xargs
"#;

#[tokio::test]
async fn heredocs_modes_and_secrets_work_as_with_docker_build() {
    const TOKEN: &str = "not-for-the-image";
    let Some(scene) = Scene::new("22460-22469").await else { return };
    let dockerfile = WITH_NEWER_SYNTAX.replace("absent", &scene.host.config.cluster).replace('\n', "\r\n");
    let source = scene.controller.put(bundle::source(&[("Dockerfile", &*dockerfile), ("tool", "")]));
    let mut spec = image_build(1, source, "dockerfile");
    spec.env.insert("NPM_TOKEN".into(), TOKEN.into());
    let bundle = built(&scene, spec).await;
    scene.controller.want_log(1, LogSource::Build(BuildId(1)), false, None);
    let (log, _) = scene.controller.until_log_end(1).await;
    assert!(log.iter().any(|line| line.contains("is missing, because the build has no variable")), "{log:?}");
    scene.controller.assign(vec![one_off(1, bundle, "")], vec![]);
    assert_eq!(exited(&scene, 1).await.last_lines, ["it's $HOME", "17", "644 0", "750 0", "Dockerfile tool"]);
    let script =
        format!("set -o pipefail; docker save pontoon/bundle:{} | {{ ! grep -ac {TOKEN}; }}", bundle.digest.short());
    assert!(Command::new("bash").args(["-c", &script]).status().unwrap().success(), "a layer has the token");
}

#[tokio::test]
async fn wildcards_work_as_with_buildkit_on_every_engine() {
    let Some(scene) = Scene::new("22950-22959").await else { return };
    for (id, copy) in [(1, "COPY *.txt /srv/\nCOPY .npmrc* /srv/"), (2, "COPY *.txt /srv")] {
        let dockerfile = format!("FROM pontoon/base:bookworm\n{copy}\nCMD ls /srv");
        let source =
            scene.controller.put(bundle::source(&[("Dockerfile", &*dockerfile), ("a.txt", ""), ("b.txt", "")]));
        let bundle = built(&scene, image_build(id, source, "dockerfile")).await;
        scene.controller.assign(vec![one_off(id, bundle, "")], vec![]);
        assert_eq!(exited(&scene, id).await.last_lines, ["a.txt", "b.txt"], "{copy}");
    }
}

#[tokio::test]
async fn a_build_has_its_memory_limit_also_above_two_gigabytes() {
    let Some(scene) = Scene::new("22470-22479").await else { return };
    let build = |id, limit, used| {
        let dockerfile = format!(
            "FROM pontoon/base:bookworm\nRUN dd if=/dev/zero of=/dev/null bs={used}M count=1 iflag=fullblock # {}\n",
            scene.host.config.cluster
        );
        let spec = image_build(id, scene.controller.put(bundle::source(&[("Dockerfile", dockerfile)])), "dockerfile");
        BuildSpec { size: Size { memory: MemoryBytes::mib(limit), ..spec.size }, ..spec }
    };
    scene.controller.assign(vec![], vec![build(1, 64, 200)]);
    let BuildOutcome::Failed { reason, .. } = scene.controller.until_build(1).await else { panic!("built") };
    assert!(reason.contains("ran out of memory: it had 64M of memory"), "{reason}");
    built(&scene, build(2, 3072, 2200)).await;
}

#[tokio::test]
async fn a_container_has_its_options_and_mounts_and_an_init_system_is_pid_1() {
    let Some(scene) = Scene::new("22480-22489").await else { return };
    let dockerfile = "FROM pontoon/base:bookworm\nENV PORT=3000\nEXPOSE 80\n\
        RUN mkdir -p /package/admin/s6-overlay /conf /.pontoon-mounts/0 && cd /.pontoon-mounts && touch /conf/old 0/new && ln -s / 1\n";
    let source = scene.controller.put(bundle::source(&[("Dockerfile", dockerfile)]));
    let bundle = built(&scene, image_build(1, source, "dockerfile")).await;
    let mount = |source| [("/conf".to_owned(), ImageMount { source, read_only: true })].into();
    let container = ContainerSettings {
        hostname: Some("queue".into()),
        read_only: true,
        shm_size: Some(MemoryBytes::mib(96)),
        tmpfs: [("/scratch".into(), "size=1m".into())].into(),
        ulimits: [("nofile".into(), (500, 600))].into(),
        extra_hosts: vec!["nas:192.0.2.5".into()],
        mounts: mount(0),
        has_no_memory_limit: true,
        ..Default::default()
    };
    let look = "echo $$ $PORT $(uname -n) $(ulimit -Sn) $(ls /conf) $(getent hosts nas) $(df -BM --output=size /dev/shm /scratch); \
                for folder in / /conf /scratch; do touch $folder/x 2>/dev/null && echo $folder; done; \
                dd if=/dev/zero of=/dev/null bs=400M count=1 iflag=fullblock status=none";
    let with = |id, container, command: &str| ServoSpec { container, ..one_off(id, bundle, command) };
    let servos = vec![
        with(1, container, look),
        with(2, ContainerSettings { init: Some(true), ..Default::default() }, "test $$ != 1 && echo child"),
        with(3, ContainerSettings { mounts: mount(1), ..Default::default() }, "ls /conf"),
    ];
    scene.controller.assign(servos, vec![]);
    let exit = exited(&scene, 1).await;
    assert_eq!(exit.last_lines, ["1 3000 queue 500 new 192.0.2.5 nas 1M-blocks 96M 1M", "/scratch"]);
    assert_eq!(exit.code, 0);
    assert_eq!(exited(&scene, 2).await.last_lines, ["child"]);
    assert!(exited(&scene, 3).await.reason.contains("has no file or folder"), "a link would lead to the host");

    scene.controller.assign(vec![], vec![]);
    let copy = scene.host.config.data_dir.join("mounts").join(ServoId(1).to_string());
    assert!(copy.parent().unwrap().exists());
    until("its copy is removed", || if copy.exists() { Err("it is there".into()) } else { Ok(()) }).await;
}

#[tokio::test]
async fn only_changed_layers_are_sent_and_only_missing_ones_are_fetched() {
    let Some(scene) = Scene::new("22440-22449").await else { return };
    let source = |text| {
        let dockerfile = format!("FROM pontoon/base:bookworm\nRUN echo {text} >/text\nCMD [\"cat\", \"/text\"]\n");
        scene.controller.put(bundle::source(&[("Dockerfile", dockerfile)]))
    };
    let first = built(&scene, image_build(1, source("one"), "dockerfile")).await;
    let known: BTreeSet<Digest> = scene.controller.heard(|heard| heard.blobs.keys().copied().collect());
    let all: usize = scene.controller.heard(|heard| heard.blobs.values().map(Vec::len).sum());
    assert!(all > 10_000_000, "{all}");
    let second = built(&scene, image_build(2, source("two"), "dockerfile")).await;
    let new = |heard: &Heard| {
        heard.blobs.iter().filter(|(digest, _)| !known.contains(digest)).map(|(_, blob)| blob.len()).sum()
    };
    let sent: usize = scene.controller.heard(new);
    assert!(sent < 100_000, "{sent} bytes");

    // As on a host that has the base image only.
    let folder = scene.host.config.data_dir.join("blobs");
    std::fs::read_dir(folder).unwrap().for_each(|entry| std::fs::remove_file(entry.unwrap().path()).unwrap());
    for bundle in [first, second] {
        let image = format!("pontoon/bundle:{}", bundle.digest.short());
        docker(&["image", "rm", "--force", &docker(&["image", "inspect", "--format", "{{.Id}}", &image])]);
    }
    scene.controller.assign(vec![one_off(1, second, "")], vec![]);
    assert_eq!(exited(&scene, 1).await.last_lines, ["two"]);
    let fetched = scene.controller.heard(|heard| heard.fetched.iter().filter(|blob| known.contains(blob)).count());
    if docker(&["info", "--format", "{{.DriverStatus}}"]).contains("containerd") {
        assert_eq!(fetched, 2, "the source, and the base layer, without which that store loads no image");
    } else {
        assert_eq!(fetched, 1, "the source");
    }
}

#[tokio::test]
async fn an_image_needs_no_shell() {
    let Some(scene) = Scene::new("22420-22429").await else { return };
    // The one static program that is surely here: its exit code shows that it ran.
    let data = &scene.host.config.data_dir;
    let mut program = None;
    until("the agent has written its init", || {
        let mut files = std::fs::read_dir(data).map_err(|error| error.to_string())?.flatten();
        let init = files.find(|file| file.file_name().to_string_lossy().starts_with("init-")).ok_or("not yet")?;
        program = Some(std::fs::read(init.path()).map_err(|error| error.to_string())?);
        Ok(())
    })
    .await;
    let dockerfile = "FROM scratch\nCOPY bin/tool /\nENTRYPOINT [\"/tool\"]\n".as_bytes().to_vec();
    let source =
        scene.controller.put(bundle::source(&[("Dockerfile", dockerfile), ("bin/tool", program.unwrap_or_default())]));
    let bundle = built(&scene, image_build(1, source, "dockerfile")).await;
    scene.controller.assign(vec![one_off(1, bundle, ""), one_off(2, bundle, "--grace 1 /nothing")], vec![]);
    assert_eq!((exited(&scene, 1).await.code, exited(&scene, 2).await.code), (125, 127));
}

/// A registry without any image, which says so only to the user `me` with the password `secret`. Counts the requests of that user.
pub fn empty_registry() -> (u16, Arc<AtomicU32>) {
    let (listener, logins) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::<AtomicU32>::default());
    let found = (listener.local_addr().unwrap().port(), Arc::clone(&logins));
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut request = [0; 4096];
            let _ = client.read(&mut request);
            let is_known = String::from_utf8_lossy(&request).contains("Basic bWU6c2VjcmV0");
            logins.fetch_add(is_known.into(), Ordering::Relaxed);
            let status =
                if is_known { "404 Not Found" } else { "401 Unauthorized\r\nWWW-Authenticate: Basic realm=\"r\"" };
            let body = r#"{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}"#;
            let head = format!("HTTP/1.1 {status}\r\nContent-Type: application/json\r\nConnection: close");
            let _ = write!(client, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        }
    });
    found
}

#[tokio::test]
async fn both_builders_log_in_to_a_registry_and_explain_a_missing_image() {
    let Some(scene) = Scene::new("22490-22499").await else { return };
    for (id, rest) in [(1, ""), (2, "RUN --mount=type=tmpfs,target=/t true")] {
        let (port, logins) = empty_registry();
        let source = bundle::source(&[("Dockerfile", format!("FROM 127.0.0.1:{port}/none:1\n{rest}"))]);
        let mut spec = image_build(id, scene.controller.put(source), "dockerfile");
        let config = format!(r#"{{"auths":{{"127.0.0.1:{port}":{{"auth":"bWU6c2VjcmV0"}}}}}}"#);
        spec.env.insert(BuildSpec::REGISTRY_LOGINS.into(), config);
        scene.controller.assign(vec![], vec![spec]);
        let BuildOutcome::Failed { reason, .. } = scene.controller.until_build(id).await else { panic!("{id}") };
        assert!(reason.contains("needs `pontoon registry login`"), "{reason}");
        assert!(logins.load(Ordering::Relaxed) > 0, "{reason}");
    }
}

#[tokio::test]
async fn failed_and_cancelled_dockerfiles_are_explained_and_leave_nothing() {
    let Some(scene) = Scene::new("22430-22439").await else { return };
    let seconds = (100_000 + std::process::id()).to_string();
    let sleep = &*format!("FROM pontoon/base:bookworm\nRUN [\"sleep\", \"{seconds}\"]\n");
    let cases = [
        (2, "FROM pontoon/base:bookworm\nRUN echo why; exit 3\n", "code: 3"),
        (3, "FROM pontoon/base:bookworm\nCOPY dist /\n", "`pontoon deploy -v`"),
        (4, sleep, "longer than 3 s"),
    ];
    let sources = cases.map(|(id, dockerfile, _)| {
        let source = scene.controller.put(bundle::source(&[("Dockerfile", dockerfile)]));
        let timeout = Duration::from_secs(if id == 4 { 3 } else { 60 });
        BuildSpec { timeout, ..image_build(id, source, "dockerfile") }
    });
    let again = BuildSpec { id: BuildId(5), timeout: Duration::from_secs(600), ..sources[2].clone() };
    scene.controller.assign(vec![], sources.to_vec());
    for (id, _, part) in cases {
        let BuildOutcome::Failed { reason, .. } = scene.controller.until_build(id).await else { panic!("{id}") };
        assert!(reason.contains(part), "{reason}");
    }
    let sleeps = |wanted: bool| {
        let processes = std::fs::read_dir("/proc").unwrap().flatten();
        let mut commands = processes.filter_map(|process| std::fs::read(process.path().join("cmdline")).ok());
        let is_there = commands.any(|command| command == format!("sleep\0{seconds}\0").as_bytes());
        if is_there == wanted { Ok(()) } else { Err(format!("its process is there: {is_there}")) }
    };
    until("it is stopped", || sleeps(false)).await;
    scene.controller.assign(vec![], vec![again]);
    until("it runs", || sleeps(true)).await;
    scene.controller.assign(vec![], vec![]);
    until("it is cancelled", || sleeps(false)).await;
}
