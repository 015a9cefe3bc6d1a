//! Which base images of a real Docker engine are renewed and removed.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use pontoon_agent::runtime::Runtime as _;
use pontoon_agent::runtime::docker::{DockerRuntime, DockerSettings};
use pontoon_model::{Digest, Runtime};
use serde_json::json;

use crate::docker::{docker, docker_or_skip};

fn archive(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, name, *content).unwrap();
    }
    builder.into_inner().unwrap()
}

/// Only a loaded image can have an earlier date.
fn load_old_image(name: &str, folder: &Path) {
    let layer = archive(&[("name", name.as_bytes())]);
    let config = json!({
        "architecture": "amd64", "os": "linux", "created": "2026-01-01T00:00:00Z",
        "config": { "Labels": { "pontoon.recipe": "test" } },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{}", Digest::of(&layer))] },
    });
    let manifest = json!([{ "Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"] }]).to_string();
    let files = [
        ("config.json", &config.to_string().into_bytes()[..]),
        ("manifest.json", manifest.as_bytes()),
        ("layer.tar", &layer),
    ];
    let path = folder.join("image.tar");
    fs::write(&path, archive(&files)).unwrap();
    assert!(docker(&["load", "--input", path.to_str().unwrap()]).contains(name));
}

#[tokio::test]
async fn an_old_image_is_renewed_while_it_is_used_and_removed_five_weeks_later() {
    let Some(()) = docker_or_skip() else { return };
    let (place, cluster) = (tempfile::tempdir().unwrap(), format!("renewal{}", std::process::id()));
    let (builder, calls) = (place.path().join("builder"), place.path().join("calls"));
    fs::write(&builder, format!("#!/bin/sh\necho \"$@\" $DOCKER_AUTH_CONFIG >>{}\n", calls.display())).unwrap();
    fs::set_permissions(&builder, Permissions::from_mode(0o755)).unwrap();
    let runtime = Runtime::new("static", std::slice::from_ref(&cluster));
    load_old_image(&runtime.run_image(), place.path());
    let folder = |name| place.path().join(name);
    let settings = DockerSettings {
        cluster,
        host: "a".parse().unwrap(),
        listen_ip: [127, 0, 0, 1].into(),
        temporary: folder("tmp"),
        volumes: folder("volumes"),
        mounts: folder("mounts"),
        caches: folder("caches"),
        init: folder("init"),
        ca_bundle: None,
        image_builder: Some(builder),
        group_networks: Default::default(),
        blocks_metadata: false,
    };
    let engine = DockerRuntime::connect(settings).await.unwrap();
    let exists = || !docker(&["images", "--quiet", &runtime.run_image()]).is_empty();
    let logins = r#"{"auths":{"a.example":{"auth":"bWU6YTpi"}}}"#;

    engine.maintain_base_images([(runtime.clone(), Some(logins.to_owned()))].into(), false).await.unwrap();
    let (renewed, is_kept) = (fs::read_to_string(&calls).unwrap_or_default(), exists());
    let record = folder("caches").join("base-images").join(runtime.run_image().replace('/', "-"));
    File::open(record).unwrap().set_modified(SystemTime::now() - Duration::from_hours(36 * 24)).unwrap();
    engine.maintain_base_images([].into(), false).await.unwrap();
    engine.leave(true).await.unwrap();

    assert_eq!(renewed, format!("image build --runtime {runtime} --run-only --renew {logins}\n"));
    assert_eq!((is_kept, exists()), (true, false));
    assert_eq!(fs::read_to_string(&calls).unwrap(), renewed);
}
