use std::fs;

use pontoon_model::{Completion, Condition, Grant};

use super::*;

pub(super) const FILE: &str = "/home/shop/compose.yaml";

pub(super) fn tree(yaml: impl AsRef<[u8]>, files: &[(&str, &str)]) -> Upload {
    let mut upload = Upload::empty(&std::env::temp_dir()).unwrap();
    for (name, text) in files {
        upload.add(&Path::new(FILE).with_file_name(name), Entry::of(Kind::File), text.as_bytes()).unwrap();
    }
    upload.add(FILE.as_ref(), Entry::of(Kind::File), yaml.as_ref()).unwrap();
    upload
}

fn options() -> Options {
    let environment = [("SET", "shell"), ("EMPTY", ""), ("PWD", "/home/shop")];
    Options::new("shop".parse().unwrap(), environment.map(|(name, value)| (name.into(), value.into())).into())
}

fn with_files(yaml: impl AsRef<[u8]>, files: &[(&str, &str)]) -> Result<Project, String> {
    let project = load(&tree(yaml, files), FILE.as_ref(), &options());
    project.and_then(|project| project.check_values().map(|()| project)).map_err(|error| format!("{error:#}"))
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
        assert_eq!(service.overrides.env["a.b"], "\"$");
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
    assert_eq!(project.services[0].overrides.command.as_ref().unwrap(), &["join", "#general", "now"]);
}

/// The words are those of Docker Compose 5.5.
#[test]
fn a_command_ends_at_an_operator_of_a_shell_and_a_note_says_so() {
    for (line, words, is_cut) in [
        ("a b && c", &["a", "b"][..], true),
        ("a 2>&1", &["a"], true),
        ("a;b", &["a"], true),
        (r#"sh -c "a && \"b|\"" 'c;' \&"#, &["sh", "-c", "a && \"b|\"", "c;", "&"], false),
    ] {
        let project = with_keys(&format!("ports: [80], command: {}", json!(line))).unwrap();
        assert_eq!(project.services[0].overrides.command.as_ref().unwrap(), words);
        assert_eq!(project.notes.concat().contains("services.a.command ends at its"), is_cut, "{line}");
    }
}

#[test]
fn a_volume_that_may_be_misspelled_is_named() {
    let file = "services:
  a: { image: a, ports: [80], hostname: '', volumes: ['dta:/1', 'logs:/2', /3] }
  b: { image: b, volumes_from: [a] }
volumes: { data: , logs: }";
    let notes = with_files(file, &[]).unwrap().notes;
    assert_eq!(notes, ["the volume dta is not listed under `volumes`; if it is new, it starts empty"]);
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
    assert_eq!(project.services[0].image.dockerfile, "FROM x AS one\nARG V=1 V=\"2\"\n");
    assert_eq!(project.services[0].overrides.entrypoint.as_ref().unwrap(), &["run", "a b"]);
    assert!(project.services[0].manifest.contains("variables = false"), "only `args` reach the build");
}

#[test]
fn a_folder_that_can_be_written_is_always_a_volume() {
    let yaml =
        "services:\n  a:\n    image: a\n    volumes: [db_data:/db, ./new:/new, ./old:/old, ./conf:/conf:ro, /tmp/x]";
    let service = with_files(yaml, &[("old/a", ""), ("conf/a", "")]).unwrap().services.remove(0);
    assert_eq!(service.volumes.keys().collect::<Vec<_>>(), ["a-tmp-x", "db-data", "folder-new", "folder-old"]);
    assert_eq!(
        service.image.copies.values().map(|path| path.file_name().unwrap()).collect::<Vec<_>>(),
        ["old", "conf"]
    );
}

#[test]
fn a_volume_has_the_same_name_in_every_checkout() {
    let project = with_keys("volumes: ['${PWD}/store:/store']").unwrap();
    assert_eq!(project.services[0].volumes.keys().collect::<Vec<_>>(), ["folder-store"]);
}

#[test]
fn lines_of_an_env_file_may_end_in_cr() {
    let project = with_files("services: { a: { image: a, env_file: e } }", &[("e", "# a comment\rA=1\rB=2\r")]);
    assert_eq!(project.unwrap().services[0].env.values().collect::<Vec<_>>(), ["1", "2"]);
}

#[test]
fn ignored_keys_of_a_health_check_are_named() {
    let notes = with_keys("ports: [80], healthcheck: { test: 'true', colour: red }").unwrap().notes;
    assert_eq!(notes, ["ignored in services.a.healthcheck: colour"]);
}

#[test]
fn our_extension_is_named_where_it_is_wrong() {
    let notes = with_keys("ports: [80], x-pontoon: { replicas: 2 }").unwrap().notes;
    assert_eq!(notes, ["x-pontoon is ignored in a; move it to the top level"]);
    let refused = with_files("x-pontoon: { replicas: 3 }\nservices: { a: { image: a } }", &[]).err().unwrap();
    assert!(format!("{refused:#}").contains("x-pontoon: replicas must be 1 or 2"), "{refused:#}");
}

#[test]
fn services_start_in_order_and_other_keys_are_named() {
    let yaml = "models: {}\nservices:\n  a: { image: a, ports: [80], labels: [a], restart: always }\n  b: { image: b, depends_on: [shop] }\n  shop: { image: c, container_name: My_DB }";
    let project = with_files(yaml, &[]).unwrap();
    assert_eq!(
        project.services.iter().map(|service| service.app.as_str()).collect::<Vec<_>>(),
        ["shop", "shop-b", "shop-a"]
    );
    assert_eq!(Vec::from_iter(&project.services[0].aliases), ["my_db", "shop", "shop-shop-1"]);
    assert_eq!(project.notes, ["ignored in services.a: labels", "ignored in the top level: models"]);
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
    assert!(found.leaves_port && service.overrides.env["PORT"] == "1");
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
    assert_eq!((&*a.image.dockerfile, a.overrides.command.clone()), ("FROM base\n", Some(vec!["two".into()])));
    assert_eq!(a.volumes.keys().chain(db.volumes.keys()).collect::<Vec<_>>(), ["kept", "second", "folder-db-store"]);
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
    for (keys, reason) in [
        ("volumes: ['~/data:/data']", "~"),
        ("volumes: ['../../../../..:/host:ro']", "outside the project's folder"),
        ("volumes: ['/srv/../etc:/host']", "cannot be granted"),
        (r"volumes: ['C:\data:/data']", "C:"),
        ("volumes: ['./d:/d'] }\n  b: { image: b, volumes: ['./e/../d/sub:/d']", "./d"),
        ("volumes: ['./nginx.conf:/etc/nginx.conf']", "./nginx.conf does not exist"),
        ("volumes: ['./app:/app']", "add :ro"),
        ("environment: { A: 12345678901234567890123 }", "put the number in quotes"),
        ("user: a }\n  b: { image: 'b:${NO}'", "NO: it is part of an image's name"),
        ("depends_on: [a]", "part of a cycle"),
        ("ports: [http]", "services.a.ports: \"http\" is not a port"),
        ("user: \"a\\nRUN x\"", "must not contain a line break"),
        ("user: '${NO:?choose one}'", "NO: choose one\nStore them with `pontoon project env set shop NO=VALUE`"),
        ("user: '${SET/a/b}'", "not a valid substitution"),
        ("network_mode: 'service:b'", "services.a.network_mode"),
        ("extends: a", "services.a.extends: it is part of a cycle"),
        ("extends: b", "has no service b"),
        ("user: a }\ninclude: [compose.yaml]\nx: {", "include each other"),
        ("ports: [!reset 80]", "!reset must follow a key"),
        ("profiles: [web]", "set COMPOSE_PROFILES=web"),
        ("build: 'git@git.invalid:a.git'", "needs its https:// URL"),
        ("build: 'https://git.invalid/a.git#--upload-pack=x'", "is no branch"),
        ("ulimits: { rtprio: 99 }", "these are allowed"),
        ("configs: [c] }\nconfigs: { c: { file: /etc/passwd }", "does not exist in the project's folder"),
        ("[", "not valid YAML"),
        ("user: a, user: b", "key `user` is not allowed here"),
    ] {
        let error = with_keys(keys).err().unwrap_or_default();
        assert!(error.contains(reason), "{keys}: {error}");
    }
}

#[test]
fn the_name_of_a_project_is_the_same_on_every_system() {
    for (name, expected) in [("My_Shop", Some("my-shop")), ("caf\u{e9}", None), ("cafe\u{301}", None)] {
        let found = name_of(&tree(format!("name: {name}"), &[]), FILE.as_ref(), Values::new()).ok();
        assert_eq!(found.as_ref().map(|(name, _)| name.as_str()), expected);
    }
}

#[test]
fn the_templates_translate_without_notes() {
    let templates: Vec<_> =
        fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/compose")).unwrap().collect();
    assert_eq!(templates.len(), 6);
    for template in templates {
        let environment = ["URL", "DB_PASSWORD", "ADMIN_PASSWORD", "DOMAIN"].map(|name| (name.into(), "x".into()));
        let (files, name) = (tree(fs::read(template.unwrap().path()).unwrap(), &[]), options().name);
        let project = load(&files, FILE.as_ref(), &Options::new(name, environment.into())).unwrap();
        assert_eq!(project.notes, [""; 0]);
        assert_eq!(project.services.iter().filter(|service| service.is_web()).count(), 1, "{}", project.name);
    }
}

#[test]
fn whatever_is_of_the_host_needs_its_exact_grant() {
    for (keys, expected) in [
        ("volumes: ['/:/host']", "path:/"),
        ("volumes: ['/srv:/host:ro']", "path:/srv:ro"),
        ("volumes: [{ type: bind, source: /srv//b/, target: /host }]", "path:/srv/b"),
        ("volumes: ['/var/run/docker.sock:/var/run/docker.sock']", "path:/var/run/docker.sock"),
        ("devices: ['/dev/dri:/dev/dri'], cap_add: [NET_ADMIN, CHOWN]", "device:/dev/dri cap:NET_ADMIN"),
        ("ports: ['51820:51820/udp']", "udp:51820"),
        ("network_mode: host, pid: host, privileged: true", "host-network host-pid privileged"),
        ("deploy: { resources: { reservations: { devices: [{ capabilities: [gpu] }] } } }", "gpu"),
        ("security_opt: ['seccomp:unconfined']", "unconfined:seccomp"),
        ("volumes: ['data:/data', './conf:/conf']", ""),
    ] {
        let needed = Grant::lacking(None, &with_keys(keys).unwrap().services[0].host);
        assert_eq!(Vec::from_iter(needed.iter().map(Privilege::to_string)).join(" "), expected, "{keys}");
    }
}

#[test]
fn only_a_group_shares_volumes() {
    let yaml = "services:\n  a: { image: a, volumes: ['d:/d', './e:/e'] }\n  b: { image: b, volumes: ['d:/other:ro', './e:/e:ro'] }";
    let services = with_files(yaml, &[("e/file", "")]).unwrap().services;
    assert_eq!(Vec::from_iter(services[0].volumes.keys()), ["d", "folder-e"]);
    assert_eq!(Vec::from_iter(services[1].volumes.keys()), ["d", "folder-e"]);
    assert!(container(&services[1]).volume_mounts.values().all(|mount| mount.read_only));
    let alone = load(&tree(yaml, &[("e/file", "")]), FILE.as_ref(), &Options { is_group: false, ..options() });
    assert!(alone.err().unwrap().to_string().contains("a and b share the volume"));
}

#[test]
fn jobs_are_told_from_servers() {
    let yaml = "services:\n  a: { image: a }\n  b: { image: b, restart: 'no' }\n  c: { image: c, restart: always }\n  \
                d: { image: d, depends_on: { a: { condition: service_completed_successfully }, c: {} } }";
    let services = with_files(yaml, &[]).unwrap().services;
    let found: Vec<_> = services.iter().map(|service| (service.process.as_str(), service.completion)).collect();
    let (never, early) = (Completion::Never, Completion::Early);
    assert_eq!(found, [("release", never), ("server", Completion::Always), ("server", never), ("server", early)]);
    assert_eq!(
        Vec::from_iter(services[3].needs.values().map(|need| need.condition)),
        [Condition::Ready, Condition::Started]
    );
}

#[test]
fn an_alias_bomb_is_refused() {
    let level = |n: usize| format!("x-{n}: &a{n} [{}]\n", vec![format!("*a{}", n - 1); 9].join(", "));
    let yaml = format!("x-0: &a0 [x]\n{}services: {{ a: {{ image: a }} }}", (1..20).map(level).collect::<String>());
    assert!(with_files(yaml, &[]).err().unwrap().contains("too large or too complex"));
}

#[test]
fn an_upload_never_leads_to_the_files_of_the_controller() {
    let mut files = tree("services: { a: { image: a, env_file: link } }", &[]);
    files.add("/home/shop/link".as_ref(), Entry::of(Kind::Link("/etc/passwd".into())), std::io::empty()).unwrap();
    let error = format!("{:#}", load(&files, FILE.as_ref(), &options()).err().unwrap());
    assert!(error.contains("does not exist"), "{error}");
}

#[test]
fn passwords_in_commands_stay_out_of_the_source() {
    let files =
        tree("services: { a: { image: a, command: run --password $SET, healthcheck: { test: check $SET } } }", &[]);
    let service = load(&files, FILE.as_ref(), &options()).unwrap().services.remove(0);
    assert!(!(service.manifest.clone() + &service.image.dockerfile).contains("shell"));
    assert_eq!(service.overrides().to_value().matches("shell").count(), 2);
}

#[test]
fn only_a_plain_postgres_can_be_replaced() {
    let project = |db: &str, client: &str| {
        let database = "environment: { POSTGRES_USER: u, POSTGRES_PASSWORD: secret, POSTGRES_DB: d }";
        with_files(format!("services:\n  db: {{ {db}, {database} }}\n  a: {{ image: a, {client} }}"), &[]).unwrap()
    };
    let url = "environment: { URL: 'postgres://u:secret@db:5432/d?x=1' }";
    let mut plain = project("image: 'postgres:17'", url);
    assert_eq!(plain.replace_postgres().unwrap().password, "secret");
    assert_eq!(
        Vec::from_iter(plain.services.iter().map(|service| &*service.env["URL"])),
        ["postgres://app:secret@db:5432/app?x=1"]
    );
    assert!(project("image: postgis/postgis", url).replaceable_postgres().is_none());
    assert!(project("image: postgres", "command: run u:secret@db").replaceable_postgres().is_none());
}

fn names(project: &Project) -> Vec<&str> {
    project.services.iter().map(|service| service.name.as_str()).collect()
}

#[test]
fn compose_file_names_the_files_and_leaves_the_override_out() {
    let base = "services: { app: { image: a } }";
    let mut files = vec![
        ("compose.override.yaml", "services: { adminer: { image: b } }"),
        ("live.yaml", "services: { backup: { image: c } }"),
    ];
    assert_eq!(names(&with_files(base, &files).unwrap()), ["adminer", "app"]);
    for (list, expected) in [
        ("COMPOSE_FILE=compose.yaml:live.yaml", &["app", "backup"][..]),
        ("COMPOSE_FILE=./live.yaml,compose.yaml\r\nCOMPOSE_PATH_SEPARATOR=,", &["app", "backup"]),
        ("COMPOSE_FILE=live.yaml", &["backup"]),
        ("COMPOSE_FILE=", &["adminer", "app"]),
    ] {
        files.push((".env", list));
        assert_eq!(names(&with_files(base, &files).unwrap()), expected, "{list}");
    }
    files.push((".env", "COMPOSE_FILE=compose.yaml:gone.yaml"));
    assert!(with_files(base, &files).err().unwrap().contains("gone.yaml"));
}

#[test]
fn reset_and_override_drop_what_earlier_files_say() {
    let base = "services:\n  tool: { image: b }\n  app:\n    image: a\n    environment: [A=1, B=2]\n    ports: ['80:80']\n    volumes: ['old:/old']";
    let later = "services:\n  tool: !reset null\n  app:\n    x-any: [[a], { b: c }]\n    environment:\n      A: !reset\n      C: '!reset'\n    \
        ports: !reset []\n    volumes: !override\n      - new:/new";
    let project = with_files(base, &[("compose.override.yaml", later)]).unwrap();
    let [app] = &project.services[..] else { panic!("{:?}", names(&project)) };
    assert_eq!(Vec::from_iter(app.variables().keys()), ["B", "C"]);
    assert_eq!((Vec::from_iter(app.volumes.values().map(|volume| &*volume.path)), app.is_web()), (vec!["/new"], false));

    let extending = format!("{base}\n  copy:\n    extends: app\n    environment: !override {{ D: 4 }}");
    let project = with_files(extending, &[]).unwrap();
    let copy = project.services.iter().find(|service| service.name == "copy").unwrap();
    assert_eq!(Vec::from_iter(copy.variables().keys()), ["D"]);
}
