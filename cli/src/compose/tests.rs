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
    assert_eq!(with_keys("environment: [V=$NO]").unwrap().notes, ["the variable NO is not set, so it is empty"]);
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
    let notes = with_keys("healthcheck: { test: 'true', start_period: 20m }").unwrap().notes;
    assert_eq!(notes, ["ignored in services.a.healthcheck: start_period"]);
}

#[test]
fn services_start_in_order_and_other_keys_are_named() {
    let yaml = "configs: {}\nservices:\n  a: { image: a, ports: [80], privileged: true, restart: always }\n  b: { image: b, depends_on: [shop] }\n  shop: { image: c, container_name: My_DB }";
    let project = with_files(yaml, &[]).unwrap();
    assert_eq!(
        project.services.iter().map(|service| service.app.as_str()).collect::<Vec<_>>(),
        ["shop", "shop-b", "shop-a"]
    );
    assert_eq!(project.links["my_db"].app.as_str(), "shop");
    assert_eq!(project.notes, ["ignored in services.a: privileged", "ignored in the top level: configs"]);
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
