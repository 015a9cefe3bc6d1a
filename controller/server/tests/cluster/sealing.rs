//! Secret values are in no file of a controller in plain text, and every controller of the cluster can decrypt them.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use pontoon_api::call;
use pontoon_api::query::BackupQuery;
use pontoon_consensus::{Compaction, Member};
use pontoon_controller::data::backup::{Place, restore};
use pontoon_kit::{Authority, Role};
use pontoon_model::ControllerId;
use serde_json::json;

use super::fake_agent::FakeAgent;
use super::nodes::{Cluster, archive, until};
use crate::nodes::{create_app, from_json, parsed};

const APP: &str = "shop-of-needles";
const NEEDLE: &str = "hunter2 is hidden in the hay";
const EAB: &str = "bmVlZGxlLW9mLWFuLWFjY291bnQ";

/// Files in `folder` that contain these bytes.
fn holding(folder: &Path, needle: &[u8]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap().map(Result::unwrap) {
        let path = entry.path();
        if path.is_dir() {
            found.extend(holding(&path, needle));
        } else if fs::read(&path).unwrap().windows(needle.len()).any(|part| part == needle) {
            found.push(path);
        }
    }
    found
}

async fn env(cluster: &Cluster, node: usize) -> Result<(), String> {
    let env = cluster.try_send(node, call::show_env(&parsed(APP))).await?;
    if env["NEEDLE"] == NEEDLE { Ok(()) } else { Err(env.to_string()) }
}

/// Sets a variable, and then enough other values to trigger snapshots.
async fn fill(cluster: &Cluster) {
    cluster.send(0, create_app(APP)).await;
    cluster.send(1, call::change_env(&parsed(APP), &from_json(json!({"set": {"NEEDLE": NEEDLE}})))).await;
    for n in 0..12 {
        cluster
            .send(2, call::change_env(&parsed(APP), &from_json(json!({"set": {"HAY": format!("{n}").repeat(10_000)}}))))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secrets_are_never_on_disk_in_plain_text_and_are_decrypted_where_they_are_used() {
    let mut cluster = Cluster::start(3).await;
    for node in 0..3 {
        cluster.stop(node).await;
    }
    for node in 0..3 {
        let store = Compaction { snapshot_bytes: 64 * 1024, kept_bytes: 64 * 1024 };
        cluster.launch_as(node, |config| config.store = store);
    }
    cluster.leader().await;
    fill(&cluster).await;
    let made = Authority::create().unwrap().issue(Role::Balancer, "a.example").unwrap();
    cluster.send(0, call::put_certificate(&from_json(json!({"chain": made.certificate, "key": made.key})))).await;
    let acme = json!({"directory": "https://127.0.0.1:1/dir", "email": "you@a.example", "agree_tos": true,
        "eab_kid": "kid", "eab_hmac": EAB});
    cluster.send(1, call::set_acme(&from_json(acme))).await;

    // Builds and authorised clients get the value.
    let agent = FakeAgent::start(&cluster, "h1", 1).await;
    let source = cluster.upload(0, APP, archive(&[("index.html", "x")])).await;
    cluster.send(0, call::start_build(&parsed(APP), &from_json(json!({"source": source["digest"]})))).await;
    until("the agent to be given the value", async || match agent.value_of("NEEDLE") {
        Some(value) if value == NEEDLE => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
    for node in 0..3 {
        until("the value to be shown", async || env(&cluster, node).await).await;
        until("a snapshot with the app", async || {
            let snapshot = cluster.data_dir(node).join("raft/snapshots");
            if holding(&snapshot, APP.as_bytes()).is_empty() { Err("there is none".to_owned()) } else { Ok(()) }
        })
        .await;
    }
    // Setting the same value again is no change and makes no release. Compare only the releases' numbers, because one
    // may go live meanwhile.
    let releases = async || {
        let all = cluster.send(0, call::list_releases(&parsed(APP))).await;
        all.as_array().unwrap().iter().map(|release| release["number"].clone()).collect::<Vec<_>>()
    };
    let before = until("the first release", async || {
        Some(releases().await).filter(|all| !all.is_empty()).ok_or("there is none".to_owned())
    })
    .await;
    cluster.send(2, call::change_env(&parsed(APP), &from_json(json!({"set": {"NEEDLE": NEEDLE}})))).await;
    assert_eq!(releases().await, before);

    agent.stop();
    let line_of = |key: &str| key.lines().nth(1).expect("a line of the key").to_owned();
    let keys = [line_of(&made.key), line_of(cluster.authority.key())];
    for node in 0..3 {
        cluster.stop(node).await;
        let folder = cluster.data_dir(node);
        for needle in [NEEDLE, "11111111111111111111", EAB, &keys[0], &keys[1]] {
            assert_eq!(holding(&folder, needle.as_bytes()), Vec::<PathBuf>::new(), "{needle}");
        }
        // Check that the search works: the app's name is in the log and in a snapshot.
        let found = holding(&folder, APP.as_bytes());
        let is_in = |part: &str| found.iter().any(|path| path.to_string_lossy().contains(part));
        assert!(is_in("snapshots") && found.len() >= 2, "{found:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_that_joins_or_lost_its_sealing_keys_gets_them_from_the_others() {
    let mut cluster = Cluster::start(3).await;
    fill(&cluster).await;
    let newcomer = cluster.join_one();
    until("the newcomer to show the value", async || env(&cluster, newcomer).await).await;
    let mode = fs::metadata(cluster.tls(newcomer).join("sealing.keys")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let lost = (cluster.leader().await + 1) % 3;
    cluster.stop(lost).await;
    fs::remove_file(cluster.tls(lost).join("sealing.keys")).unwrap();
    cluster.launch(lost);
    until("the keys to be there again", async || env(&cluster, lost).await).await;
    assert_eq!(keys_of(&cluster, lost), keys_of(&cluster, newcomer));
    cluster.stop_all().await;
}

/// A controller replays its log when it starts, and does not know of its newest key at first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_are_kept_when_every_controller_starts_again() {
    let mut cluster = Cluster::start(3).await;
    cluster.send(0, create_app(APP)).await;
    cluster.send(1, call::change_env(&parsed(APP), &from_json(json!({"set": {"NEEDLE": NEEDLE}})))).await;
    let before = keys_of(&cluster, 0);
    for round in 0..3 {
        for node in 0..3 {
            cluster.stop(node).await;
        }
        for node in 0..3 {
            cluster.launch(node);
        }
        for node in 0..3 {
            until("the value to be shown again", async || env(&cluster, node).await).await;
            // Only the length: whether a key is marked as in use depends on what the controller had applied when it
            // stopped.
            assert_eq!(keys_of(&cluster, node).len(), before.len(), "round {round}");
        }
    }
    cluster.stop_all().await;
}

fn keys_of(cluster: &Cluster, node: usize) -> Vec<u8> {
    fs::read(cluster.tls(node).join("sealing.keys")).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_controller_that_lost_its_sealing_keys_explains_it_and_a_backup_restores_them() {
    let mut cluster = Cluster::start(1).await;
    cluster.send(0, create_app(APP)).await;
    cluster.send(0, call::change_env(&parsed(APP), &from_json(json!({"set": {"NEEDLE": NEEDLE}})))).await;
    let backup = until("a backup", async || cluster.try_bytes(0, call::backup(&BackupQuery::default())).await).await;

    cluster.stop(0).await;
    fs::remove_file(cluster.tls(0).join("sealing.keys")).unwrap();
    cluster.launch(0);
    cluster.leader().await;
    let message =
        until("a refusal that says why", async || match cluster.try_send(0, call::show_env(&parsed(APP))).await {
            Err(message) if message.contains("sealing.keys") => Ok(message),
            other => Err(format!("{other:?}")),
        })
        .await;
    assert!(
        message.starts_with("503")
            && message.contains("the variable NEEDLE of")
            && message.contains("restore the file"),
        "{message}"
    );
    let refused = cluster
        .try_send(0, call::change_env(&parsed(APP), &from_json(json!({"set": {"OTHER": "x"}}))))
        .await
        .unwrap_err();
    assert!(refused.contains("sealing.keys"), "values that nobody could decrypt are not stored: {refused}");
    let refused = cluster.try_bytes(0, call::backup(&BackupQuery::default())).await.unwrap_err();
    assert!(refused.contains("sealing.keys"), "no backup is made that could not be read: {refused}");
    cluster.stop(0).await;

    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("restored");
    let own = Member { id: ControllerId(99), name: "c0".parse().unwrap(), grpc: cluster.grpc(0) };
    let id = own.id;
    restore(&backup[..], None, &Place { folder: &folder, own }, |_| Ok(())).unwrap();
    assert_eq!(holding(&folder.join("data"), NEEDLE.as_bytes()), Vec::<PathBuf>::new());
    cluster.launch_as(0, |config| {
        (config.id, config.founding) = (id, None);
        config.members[0].id = id;
        (config.data_dir, config.tls_dir) = (folder.join("data"), folder.join("tls"));
    });
    until("the value in the restored cluster", async || env(&cluster, 0).await).await;
    cluster.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rotating_the_authority_reseals_everything_with_a_new_key_and_removes_the_former_one() {
    let mut cluster = Cluster::start(3).await;
    fill(&cluster).await;
    let before = keys_of(&cluster, 0);
    until("the authority to be changed", async || cluster.try_send(0, call::rotate_ca()).await).await;
    for node in 0..3 {
        until("one key, and another than before", async || {
            let now = keys_of(&cluster, node);
            let is_other = now != before && now.len() == before.len();
            if is_other { Ok(()) } else { Err(format!("{} bytes, {} before", now.len(), before.len())) }
        })
        .await;
        env(&cluster, node).await.unwrap();
    }
    cluster.send(1, call::change_env(&parsed(APP), &from_json(json!({"set": {"MORE": "x"}})))).await;
    for node in 0..3 {
        cluster.stop(node).await;
    }
}
