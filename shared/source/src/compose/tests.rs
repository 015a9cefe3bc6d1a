use std::fs;

use super::*;

fn with_files(yaml: impl AsRef<[u8]>, files: &[(&str, &str)]) -> Result<Project, String> {
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::create_dir_all(folder.path().join(name).parent().unwrap()).unwrap();
        fs::write(folder.path().join(name), text).unwrap();
    }
    fs::write(folder.path().join("compose.yaml"), yaml).unwrap();
    let environment = [("SET", "shell"), ("EMPTY", "")].map(|(name, value)| (name.into(), value.into()));
    load(&folder.path().join("compose.yaml"), "shop".parse().ok(), environment.into())
        .map_err(|error| format!("{error:#}"))
}

/// A file with one service that has these keys.
fn with_keys(keys: &str) -> Result<Project, String> {
    with_files(format!("services:\n  a: {{ image: a, {keys} }}"), &[])
}

#[test]
fn variables_are_substituted_as_in_docker_compose() {
    for (text, value) in [
        ("$SET/${SET}x", "shell/shellx"),
        ("$$SET $ 5$ $1", "$SET $ 5$ $1"),
        ("${EMPTY:-a}|${EMPTY-b}|${NO-c}", "a||c"),
        ("${EMPTY:+a}|${EMPTY+b}|${NO+c}", "|b|"),
        ("${NO:-${NO:-$SET}} ${SET:-${NO:?unused}}", "shell shell"),
    ] {
        assert_eq!(with_keys(&format!("environment: ['V={text}']")).unwrap().services[0].env["V"], value);
    }
    assert_eq!(
        with_keys("ports: [80], environment: [V=$NO]").unwrap().notes,
        ["the variable NO is not set, so it is empty"]
    );
}

#[test]
fn the_environment_comes_from_anchors_files_and_the_shell() {
    let yaml = "x-env: &env { A: no, B: 022, C: true }\nservices:\n  a:\n    image: a\n    env_file: .env\n    environment:\n      <<: *env\n      SET:\n      a.b: '\"$$'";
    let files = [(".env", "A=overridden\nSET=file\nD=${A}!\nE='$A'\n")];
    let windows = format!("\u{feff}{}", yaml.replace('\n', "\r\n"));
    for bytes in
        [yaml.into(), windows.clone().into_bytes(), windows.encode_utf16().flat_map(u16::to_le_bytes).collect()]
    {
        let service = with_files(bytes, &files).unwrap().services.remove(0);
        assert_eq!(service.env.values().collect::<Vec<_>>(), ["no", "022", "true", "overridden!", "$A", "shell"]);
        assert_eq!(service.image.dockerfile, "FROM a\nENV a.b=\"\\\"\\$\"\n");
    }
}

/// The values are those of `docker compose config` 5.5.
#[test]
fn env_files_are_read_as_in_docker_compose() {
    let cases = [
        ("e", r#"V="\$SET $SET""#, "$SET shell"),
        ("e", r#"V="\\$SET""#, r"\shell"),
        ("e", "V=\"a\n\\$SET\"", "a\n$SET"),
        ("e", "V='$$SET'", "$$SET"),
        ("[first, e]", "V=$FIRST", "1"),
        ("e, environment: [OWN=own]", "V=$OWN", "own"),
        ("[{ path: e, format: raw }]", "# a=b\r\n\r\n V=\"$SET\" #c\r\n", "\"$SET\" #c"),
    ];
    let read = cases.map(|(files, text, _)| {
        let yaml = format!("services:\n  a: {{ image: a, env_file: {files} }}");
        with_files(yaml, &[("first", "FIRST=1"), ("e", text)]).unwrap().services[0].env["V"].clone()
    });
    assert_eq!(read, cases.map(|(_, _, value)| value));
}

#[test]
fn a_command_has_no_comments() {
    let project = with_keys("command: 'join #general now'").unwrap();
    assert_eq!(project.services[0].image.dockerfile, "FROM a\nCMD [\"join\",\"#general\",\"now\"]\n");
}

#[test]
fn only_an_http_port_that_is_open_to_all_becomes_public() {
    for (ports, process, port) in [
        ("'8080:80'", "web", Some(80)),
        ("'2222:22', { target: 3000, published: 80 }", "web", Some(3000)),
        ("'0.0.0.0:5432:5432/tcp'", "tcp", Some(5432)),
        ("'127.0.0.1:80:80', '[::1]:80:80', '10.0.0.2:80:80', '53:53/udp'", "server", None),
    ] {
        let service = with_keys(&format!("ports: [{ports}]")).unwrap().services.remove(0);
        assert_eq!(service.process.as_str(), process);
        assert_eq!(
            service.image.dockerfile.lines().nth(1),
            port.map(|port| format!("LABEL pontoon.port=\"{port}\"")).as_deref()
        );
    }
}

#[test]
fn a_build_has_its_stage_and_arguments() {
    let yaml = "services:\n  a:\n    build: { context: src, target: one, args: [V=2] }\n    entrypoint: run 'a b'";
    let project = with_files(yaml, &[("src/Dockerfile", "FROM x AS one\nARG V=1\nFROM y\n")]).unwrap();
    assert_eq!(
        project.services[0].image.dockerfile,
        "FROM x AS one\nARG V=1 V=\"2\"\nENTRYPOINT [\"run\",\"a b\"]\nCMD []\n"
    );
    assert!(project.services[0].manifest.contains("variables = false"), "only `args` reach the build");
}

#[test]
fn a_folder_that_can_be_written_is_always_a_volume() {
    let yaml =
        "services:\n  a:\n    image: a\n    volumes: [db_data:/db, ./new:/new, ./old:/old, ./conf:/conf:ro, /tmp/x]";
    let service = with_files(yaml, &[("old/a", ""), ("conf/a", "")]).unwrap().services.remove(0);
    assert_eq!(service.volumes.keys().collect::<Vec<_>>(), ["db-data", "new", "old", "tmp-x"]);
    assert_eq!(
        service.image.copies.values().map(|path| path.file_name().unwrap()).collect::<Vec<_>>(),
        ["old", "conf"]
    );
}

#[test]
fn a_volume_has_the_same_name_in_every_checkout() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("compose.yaml");
    fs::write(&file, "services: { a: { image: a, volumes: ['${PWD}/store:/store'] } }").unwrap();
    let project = load(&file, "shop".parse().ok(), [("PWD".into(), folder.path().display().to_string())].into());
    assert_eq!(project.unwrap().services[0].volumes.keys().collect::<Vec<_>>(), ["store"]);
}

#[test]
fn lines_of_an_env_file_may_end_in_cr() {
    let project = with_files("services: { a: { image: a, env_file: e } }", &[("e", "# a comment\rA=1\rB=2\r")]);
    assert_eq!(project.unwrap().services[0].env.values().collect::<Vec<_>>(), ["1", "2"]);
}

#[test]
fn ignored_keys_of_a_health_check_are_named() {
    let notes = with_keys("ports: [80], healthcheck: { test: 'true', start_period: 20m }").unwrap().notes;
    assert_eq!(notes, ["ignored in services.a.healthcheck: start_period"]);
}

#[test]
fn services_start_in_order_and_other_keys_are_named() {
    let yaml = "models: {}\nservices:\n  a: { image: a, ports: [80], privileged: true, restart: always }\n  b: { image: b, depends_on: [shop] }\n  shop: { image: c, container_name: My_DB }";
    let project = with_files(yaml, &[]).unwrap();
    assert_eq!(
        project.services.iter().map(|service| service.app.as_str()).collect::<Vec<_>>(),
        ["shop", "shop-b", "shop-a"]
    );
    assert_eq!(project.links["my_db"].app.as_str(), "shop");
    assert_eq!(project.notes, ["ignored in services.a: privileged", "ignored in the top level: models"]);
}

fn container(service: &Service) -> pontoon_model::ContainerSettings {
    pontoon_api::manifest::Manifest::parse(&service.manifest).unwrap().settings().container
}

#[test]
fn options_of_a_container_are_passed_on_and_only_a_stated_limit_is_one() {
    let keys = "ports: [80], hostname: queue, shm_size: 1gb, tmpfs: '/run/:size=1m', mem_reservation: 2g, environment: [PORT=1], \
                ulimits: { core: 0, nofile: { soft: 10, hard: 20 } }, extra_hosts: ['a:10.0.0.1', 'b=[::1]'], \
                volumes: [{ type: tmpfs, target: /t, tmpfs: { size: 1k } }]";
    let project = with_keys(keys).unwrap();
    let (service, found) = (&project.services[0], container(&project.services[0]));
    assert_eq!(project.notes, [""; 0]);
    assert_eq!((found.hostname.as_deref(), found.shm_size), (Some("queue"), "1G".parse().ok()));
    assert_eq!(found.tmpfs, [("/run".into(), "size=1m".into()), ("/t".into(), "size=1024".into())].into());
    assert_eq!(found.ulimits, [("core".into(), (0, 0)), ("nofile".into(), (10, 20))].into());
    assert_eq!(found.extra_hosts, ["a:10.0.0.1", "b:::1"]);
    assert!(found.leaves_port && service.image.dockerfile.ends_with("ENV PORT=\"1\"\n"));
    assert_eq!((found.has_no_memory_limit, service.scale.memory), (true, "2G".parse().ok()));
    assert!(!container(&with_keys("mem_limit: 1g").unwrap().services[0]).has_no_memory_limit);
}

#[test]
fn configs_and_files_are_mounted() {
    let yaml = "services:\n  a: { image: a, volumes: ['./f:/data/f'], configs: [one, { source: two, target: /etc/two }] }\n\
                configs: { one: { content: $SET }, two: { file: f } }";
    let service = with_files(yaml, &[("f", "")]).unwrap().services.remove(0);
    let mounts: Vec<_> =
        container(&service).mounts.into_iter().map(|(path, to)| (path, to.source, to.read_only)).collect();
    assert_eq!(mounts, [("/data/f".into(), 0, false), ("/etc/two".into(), 1, true)]);
    assert!(
        service.manifest.contains("\"/one\" = \"COMPOSE_CONFIG_ONE\"") && service.env["COMPOSE_CONFIG_ONE"] == "shell"
    );
}

#[test]
fn profiles_choose_services_and_one_can_run_the_image_of_another() {
    let yaml =
        "services:\n  a: { image: shop, profiles: [web] }\n  b: { image: 'shop:latest', build: ., profiles: [tools] }";
    let project = with_files(yaml, &[(".env", "COMPOSE_PROFILES=x, web"), ("Dockerfile", "FROM own")]).unwrap();
    assert_eq!(project.services.iter().map(|service| &*service.image.dockerfile).collect::<Vec<_>>(), ["FROM own\n"]);
    assert!(
        project.notes[0].contains("COMPOSE_PROFILES=tools") && project.notes[1].contains("no service gets an address")
    );
}

/// The results are those of `docker compose config` 5.5.
#[test]
fn overrides_extended_and_included_files_are_merged_with_their_own_paths() {
    let yaml = "include: [db/compose.yaml]\nservices:\n  a:\n    extends: { file: base/common.yaml, service: app }\n    \
                environment: [B=own]\n    command: [one]\n    volumes: ['first:/data', 'kept:/kept']\nvolumes: { first: , second: , kept: }";
    let files = [
        (
            "compose.override.yaml",
            "services: { a: { environment: { C: later }, command: two, volumes: ['second:/data'] } }",
        ),
        (
            "base/common.yaml",
            "services:\n  root: { build: ., env_file: e }\n  app: { extends: root, environment: { B: base, C: base } }",
        ),
        ("base/Dockerfile", "FROM base"),
        ("base/e", "A=file"),
        ("db/compose.yaml", "services: { db: { image: 'db:$TAG-$SET', volumes: ['./store:/store'] } }"),
        ("db/.env", "TAG=17\nSET=lost"),
    ];
    let [a, db] = &with_files(yaml, &files).unwrap().services[..] else { panic!("not two") };
    assert_eq!(a.env.values().collect::<Vec<_>>(), ["file", "own", "later"]);
    assert_eq!(a.image.dockerfile, "FROM base\nCMD [\"two\"]\n");
    assert_eq!(a.volumes.keys().chain(db.volumes.keys()).collect::<Vec<_>>(), ["kept", "second", "db-store"]);
    assert_eq!(db.image.dockerfile, "FROM db:17-shell\n");
}

#[test]
fn an_override_file_may_be_empty_and_its_errors_name_it() {
    let with_override = |text| with_files("services: { a: { image: a } }", &[("compose.override.yml", text)]);
    assert_eq!(with_override("# later").unwrap().services.len(), 1);
    assert!(with_override("[").err().unwrap().contains("compose.override.yml: it is not valid YAML"));
}

#[test]
fn what_cannot_work_is_refused_with_its_reason() {
    let outside = "apps cannot mount files of their host";
    for (keys, reason) in [
        ("volumes: ['/:/host']", outside),
        ("volumes: ['../../../../../../../..:/host:ro']", outside),
        ("volumes: [{ type: bind, source: /, target: /host }]", outside),
        ("volumes: ['~/data:/data']", outside),
        (r"volumes: ['C:\data:/data']", outside),
        ("volumes: ['d:/d'] }\n  b: { image: b, volumes: ['d:/d']", "a and b share the volume d"),
        ("volumes: ['./no/../../other:/host']", outside),
        ("volumes: ['./d:/d'] }\n  b: { image: b, volumes: ['./e/../d/sub:/d']", "a and b share the volume ./d"),
        ("volumes: ['./nginx.conf:/etc/nginx.conf']", "./nginx.conf does not exist"),
        ("volumes: ['./app:/app']", "add :ro"),
        ("environment: { A: 12345678901234567890123 }", "put the number in quotes"),
        ("depends_on: [a]", "part of a cycle"),
        ("ports: [http]", "services.a.ports: \"http\" is not a port"),
        ("user: \"a\\nRUN x\"", "must not contain a line break"),
        ("user: '${NO:?choose one}'", "services.a.user: set the variable NO, in .env or in your shell: choose one"),
        ("user: '${SET/a/b}'", "not a valid substitution"),
        ("network_mode: host", "services.a.network_mode is not supported"),
        ("extends: a", "services.a.extends: it is part of a cycle"),
        ("extends: b", "has no service b"),
        ("user: a }\ninclude: [compose.yaml]\nx: {", "include each other"),
        ("user: a }\n  b:\n    ports: !reset []\nx: {", "!reset is not supported"),
        ("profiles: [web]", "set COMPOSE_PROFILES=web"),
        ("build: 'https://git.invalid/a.git#main'", "not supported as the context"),
        ("ulimits: { rtprio: 99 }", "these are allowed"),
        ("configs: [c] }\nconfigs: { c: { file: /etc/passwd }", "does not exist in the project's folder"),
        ("[", "not valid YAML"),
    ] {
        let error = with_keys(keys).err().unwrap_or_default();
        assert!(error.contains(reason), "{keys}: {error}");
    }
}

#[test]
fn the_name_of_a_project_is_the_same_on_every_system() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (name, app) in [("My_Shop", Some("my-shop-a")), ("caf\u{e9}", None), ("cafe\u{301}", None)] {
        fs::write(&file, format!("name: {name}\nservices: {{ a: {{ image: a }} }}")).unwrap();
        let project = load(file.path(), None, BTreeMap::new()).ok();
        assert_eq!(project.as_ref().map(|project| project.services[0].app.as_str()), app);
    }
}

#[test]
fn the_templates_translate_without_notes() {
    let templates: Vec<_> =
        fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/compose")).unwrap().collect();
    assert_eq!(templates.len(), 6);
    for template in templates {
        let environment = ["URL", "DB_PASSWORD", "ADMIN_PASSWORD", "DOMAIN"].map(|name| (name.into(), "x".into()));
        let project = load(&template.unwrap().path(), None, environment.into()).unwrap();
        assert_eq!(project.notes, [""; 0]);
        assert_eq!(project.services.iter().filter(|service| service.is_web()).count(), 1, "{}", project.name);
    }
}
