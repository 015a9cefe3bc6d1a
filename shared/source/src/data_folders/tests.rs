use crate::inspect::Files;
use crate::{History, Inspection, detect};

const IMAGE: (&str, &str) = ("Dockerfile", "FROM node\nWORKDIR /opt/shop\nCOPY . .\nCMD serve");
const NODE: (&str, &str) = ("package.json", r#"{"name": "@acme/shop", "scripts": {"start": "node a.js"}}"#);
const FROM_SOURCE: (&str, &str) = ("pontoon.toml", "[build]\nruntime = 'node'");

fn with(history: &History, files: Files) -> String {
    let detected = detect(&Inspection::from_files(files), history).unwrap();
    Vec::from_iter(detected.data_folders.into_iter().flatten()).join(" ")
}

fn mounted(service: &str, volumes: &str, others: Files) -> String {
    let file = format!(
        "services:\n  db: {{image: postgres, volumes: ['db:/data/db']}}\n  a: {{{service}, volumes: [{volumes}]}}"
    );
    with(&History::default(), &[&[("compose.yaml", file.as_str())], others].concat())
}

#[test]
fn the_mounts_of_the_apps_own_service_count() {
    for (service, expected) in [
        ("build: .", "/srv/files"),
        ("build: {context: ./, dockerfile: Dockerfile}", "/srv/files"),
        ("image: 'ghcr.io/acme/shop:${TAG:-2}'", "/srv/files"),
        ("build: {dockerfile: Dockerfile.dev}", ""),
        ("build: ./worker", ""),
        ("image: acme/other", ""),
    ] {
        assert_eq!(mounted(service, "'files:/srv/files'", &[IMAGE, NODE]), expected, "{service}");
    }
}

#[test]
fn each_way_to_write_a_mount_is_read() {
    for mount in [
        "'./data:/data/:rw,z'",
        "'${DATA_PATH:-./data}:/data'",
        "'${DATA_PATH:?set it}:/data'",
        "'/srv/shop:/data'",
        "{type: volume, source: data, target: /data}",
    ] {
        assert_eq!(mounted("build: .", mount, &[IMAGE, ("data/.gitkeep", ""), ("data/a.db", "")]), "/data", "{mount}");
    }
}

#[test]
fn code_settings_and_built_files_never_become_a_volume() {
    let source = [IMAGE, ("src/a.js", ""), ("config/shop.yml", ""), ("Caddyfile", "")];
    for mount in [
        "'./src:/opt/shop/src'",
        "'code:/opt/shop/src'",
        "'code:/opt/shop'",
        "'./config:/config'",
        "'./Caddyfile:/srv/Caddyfile'",
        "'./local.json:/opt/shop/local.json'",
        "'./.env:/opt/shop/.env'",
        "'./dist:/opt/shop/dist'",
        "'modules:/opt/shop/node_modules'",
        "'/opt/shop/generated'",
        "'./keys:/keys:ro'",
        "{type: bind, source: ./keys, target: /keys, read_only: true}",
        "'/etc/localtime:/etc/localtime'",
        "'/var/run/docker.sock:/var/run/docker.sock'",
        "'data:${DATA}'",
        "'.:/opt/shop', 'gems:/gems'",
    ] {
        assert_eq!(mounted("build: .", mount, &source), "", "{mount}");
    }
}

#[test]
fn an_app_that_is_built_from_source_has_the_folders_of_its_image_below_its_own() {
    let volumes = "'a:/opt/shop/uploads', 'b:/data', 'c:/var/lib/nginx'";
    assert_eq!(mounted("build: .", volumes, &[IMAGE, NODE, FROM_SOURCE]), "/app/uploads /data");
    let dockerfile = ("Dockerfile", "FROM a\nVOLUME /var/www/shop/data /etc/nginx/ssl\nADD . /var/www/shop");
    assert_eq!(with(&History::default(), &[dockerfile, NODE, FROM_SOURCE]), "/app/data");
}

#[test]
fn a_framework_names_its_uploads_unless_they_go_elsewhere() {
    let (start, blobs) = (("Procfile", "web: a"), ("db/migrate/1_create_active_storage_tables.active_storage.rb", ""));
    let cases: [(Files, &str); 5] = [
        (&[start, ("Gemfile", "gem 'rails'"), blobs], "/app/storage"),
        (&[start, ("Gemfile", "gem 'rails'\ngem 'aws-sdk-s3'"), blobs], ""),
        (&[start, ("Gemfile", "gem 'rails'")], ""),
        (&[IMAGE, ("package.json", r#"{"dependencies": {"@strapi/strapi": "5"}}"#)], "/opt/shop/public/uploads"),
        (&[("index.php", ""), ("wp-includes/version.php", "")], "/app/wp-content/uploads"),
    ];
    for (files, expected) in cases {
        assert_eq!(with(&History::default(), files), expected, "{files:?}");
    }
}

#[test]
fn a_live_app_keeps_its_folders_and_gets_no_new_ones() {
    let live = History { live_has_web: Some(true), kept_folders: ["/old".to_owned()].into(), ..History::default() };
    let compose = ("compose.yaml", "services: {a: {build: ., volumes: ['a:/new']}}");
    assert_eq!(with(&live, &[IMAGE, compose]), "/old");
    assert_eq!(
        with(&History::default(), &[IMAGE, compose, ("pontoon.toml", "[container]\nimage_volumes = false")]),
        ""
    );
    assert_eq!(with(&History::default(), &[IMAGE, ("compose.yaml", "services: [")]), "");
}

#[test]
fn a_folder_that_has_a_volume_gets_no_second_one() {
    let (image, own) = (("Dockerfile", "FROM a\nVOLUME /data/"), ("pontoon.toml", "[volumes]\na.path = '/srv/a/b'"));
    assert_eq!(mounted("build: .", "'a:/data', 'b:/data/b', 'c:/srv/a', 'd:/files'", &[image, own]), "/files");
}
