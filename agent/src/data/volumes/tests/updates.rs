use std::fs;

use pontoon_model::wire;
use pontoon_proto::volumes::{CopyState, Reading, Update};
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::*;
use crate::data::volumes::update::Receiver;

pub(super) async fn receiver(replica: &Host, id: u64) -> (Tunnel, CopyState) {
    receiver_with_seal(replica, id, None).await
}

async fn receiver_with_seal(replica: &Host, id: u64, seal: Option<u64>) -> (Tunnel, CopyState) {
    let receive = Transfer::ReceiveUpdate { folders: folders(2), id, from: "a".parse().unwrap(), bytes: 0, seal };
    let mut tunnel = replica.open(receive).await.unwrap();
    let state = wire::decode(&tunnel.receiver.data().await.unwrap().unwrap()).unwrap();
    (tunnel, state)
}

async fn changes(source: &Host, base: Option<u64>, id: u64) -> Vec<u8> {
    let (app, reading) = ("shop".parse().unwrap(), Reading::Instant);
    let update = Update { app, folders: folders(1), generation: 2, base, id, reading, grantor: None, gets_list: false };
    source.output(Transfer::SendUpdate(Box::new(update))).await.unwrap()
}

/// Returns what was sent.
pub(super) async fn update(source: &Host, replica: &Host, id: u64) -> Vec<u8> {
    let (tunnel, state) = receiver(replica, id).await;
    let sent = changes(source, if let CopyState::Has { update } = state { Some(update) } else { None }, id).await;
    feed(tunnel, &sent).await.unwrap();
    assert_eq!(listing(&replica.volume(2)), listing(&source.volume(1)), "update {id}");
    sent
}

fn state_folder(replica: &Host) -> PathBuf {
    replica.volume(2).with_added_extension("state")
}

#[tokio::test]
async fn a_copy_keeps_everything_and_gets_only_the_blocks_that_differ() {
    let (source, replica) = (Host::with(&format!("{ODD_FILES}\nhead -c 3000000 /dev/urandom >large")), Host::new());
    assert!(update(&source, &replica, 1).await.len() > 3_300_000);
    assert!(update(&source, &replica, 2).await.len() < 100);
    source.sh(r#"echo x | dd of=large bs=1 seek=1000000 conv=notrunc; python3 -c 'import os; os.removexattr("random", "user.tag")'"#);
    assert!(update(&source, &replica, 3).await.len() < 40_000);

    // The source has lost its list.
    source.sh("rm -r a ../data.1.state");
    assert!(update(&source, &replica, 4).await.len() > 3_300_000);
}

#[tokio::test]
async fn an_update_that_is_cut_off_changes_nothing() {
    let (source, replica) = (Host::with("head -c 300000 /dev/urandom >one"), Host::new());
    let first = changes(&source, None, 1).await;
    assert!(feed(receiver(&replica, 1).await.0, &first[..first.len() / 2]).await.is_err());
    assert!(replica.output(Transfer::Seal { folders: folders(3), number: None }).await.is_err());
    assert_eq!(receiver(&replica, 1).await.1, CopyState::Empty);
    update(&source, &replica, 2).await;

    let before = listing(&replica.volume(2));
    source.sh("echo 2 >a; head -c 300000 /dev/urandom >one");
    let sent = changes(&source, Some(2), 3).await;
    for end in [sent.len() / 2, sent.len() - 1] {
        assert!(feed(receiver(&replica, 3).await.0, &sent[..end]).await.is_err());
        assert_eq!(listing(&replica.volume(2)), before);
    }
    assert!(update(&source, &replica, 4).await.len() < 310_000);
}

#[tokio::test]
async fn a_former_replica_is_read_only_after_its_interrupted_update() {
    let (source, replica) = (Host::with("echo 1 >a"), Host::new());
    update(&source, &replica, 1).await;
    source.sh("echo 22 >a");
    fs::write(state_folder(&replica).join("journal.2"), changes(&source, Some(1), 2).await).unwrap();
    replica.output(Transfer::Pack { app: "shop".parse().unwrap(), folders: folders(2), stopped: false }).await.unwrap();
    assert_eq!(fs::read_to_string(replica.volume(2).join("a")).unwrap(), "22\n");
}

/// The crash comes after some of the journal's changes, or after all.
#[tokio::test]
async fn random_changes_arrive_also_if_the_agent_dies_while_it_applies_them() {
    for seed in 0..3 {
        let (source, replica, mut random) = (Host::with("true"), Host::new(), StdRng::seed_from_u64(seed));
        update(&source, &replica, 1).await;
        for id in (2..30).step_by(2) {
            // Two passes, as in a capture.
            let mut journal = Vec::new();
            for pass in [id, id + 1] {
                source.sh(&random_changes(&mut random));
                journal.extend(zstd::decode_all(&changes(&source, Some(pass - 1), pass).await[..]).unwrap());
            }
            let path = state_folder(&replica).join(format!("journal.{}", id + 1));
            let part = &journal[..rand::RngExt::random_range(&mut random, 0..=2 * journal.len()).min(journal.len())];
            fs::write(&path, zstd::encode_all(part, 1).unwrap()).unwrap();
            let roots = replica.volumes.paths(&folders(2)).unwrap();
            let _ = Receiver::open(roots, &"a".parse().unwrap()).unwrap().state(None);

            fs::write(&path, zstd::encode_all(&journal[..], 1).unwrap()).unwrap();
            assert_eq!(receiver(&replica, 99).await.1, CopyState::Has { update: id + 1 });
            let without_folder_times = |text: String| {
                text.lines()
                    .map(|line| if line.contains(" d ") { line.rsplitn(3, ' ').last().unwrap() } else { line })
                    .collect::<Vec<_>>()
                    .join("\n")
            };
            let [copy, original] =
                [replica.volume(2), source.volume(1)].map(|folder| without_folder_times(listing(&folder)));
            assert_eq!(copy, original, "seed {seed}, update {id}");
        }
    }
}

#[tokio::test]
async fn a_sealed_copy_takes_no_update_and_grants_no_lease() {
    let (source, replica) = (Host::with("echo 1 >one"), Host::new());
    let is_granted = async |host: &str| {
        let (near, far) = Tunnel::pair();
        pontoon_kit::spawn(replica.volumes.clone().grant_lease(host.parse().unwrap(), folders(2), far));
        near.accepted().await.is_ok()
    };
    assert!(!is_granted("a").await);
    update(&source, &replica, 1).await;
    assert!(is_granted("a").await && !is_granted("other").await);
    replica.output(Transfer::Seal { folders: folders(2), number: None }).await.unwrap();
    assert!(!is_granted("a").await);
    assert!(matches!(receiver(&replica, 2).await.1, CopyState::Unusable { .. }));

    // A folder that is no copy is never written to.
    fs::remove_dir_all(state_folder(&replica)).unwrap();
    assert!(matches!(receiver(&replica, 2).await.1, CopyState::Unusable { .. }));
    assert_eq!(listing(&replica.volume(2)), listing(&source.volume(1)));
}

#[tokio::test]
async fn only_the_holder_of_the_newest_seal_can_still_update_a_copy() {
    let (source, replica) = (Host::with("echo 1 >one"), Host::new());
    let seal =
        async |number| replica.output(Transfer::Seal { folders: folders(2), number: Some(number) }).await.unwrap();
    let is_refused = async |seal| matches!(receiver_with_seal(&replica, 3, seal).await.1, CopyState::Unusable { .. });
    update(&source, &replica, 1).await;
    source.sh("echo 2 >two");
    seal(20).await;
    // A former leader's request may arrive late.
    seal(10).await;
    assert!(is_refused(None).await && is_refused(Some(10)).await);

    let (tunnel, state) = receiver_with_seal(&replica, 2, Some(20)).await;
    assert_eq!(state, CopyState::Has { update: 1 });
    feed(tunnel, &changes(&source, Some(1), 2).await).await.unwrap();
    assert_eq!(listing(&replica.volume(2)), listing(&source.volume(1)));
    seal(21).await;
    assert!(is_refused(Some(20)).await);

    replica.output(Transfer::Seal { folders: folders(2), number: None }).await.unwrap();
    assert!(is_refused(Some(21)).await);
}
