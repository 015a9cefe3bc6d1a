//! A replica that takes a stream, and the update after it. The tests play the mirror.

use pontoon_mirror::messages;
use pontoon_model::wire;
use pontoon_proto::mirror::{Change, Edit, Resume};
use pontoon_proto::volumes::{CopyState, Reading, Update};

use super::updates::{receiver, update};
use super::*;

async fn connect(replica: &Host, from: &str, folders: Folders, id: u64) -> (Tunnel, Resume) {
    let (near, far) = Tunnel::pair();
    pontoon_kit::spawn(replica.volumes.clone().receive_stream(from.parse().unwrap(), folders, id, far));
    let mut tunnel = near.accepted().await.unwrap();
    let resume = wire::decode(&tunnel.receiver.data().await.unwrap().unwrap()).unwrap();
    (tunnel, resume)
}

async fn is_refused(replica: &Host, from: &str, folders: Folders, id: u64) -> bool {
    matches!(connect(replica, from, folders, id).await.1, Resume::Refused { .. })
}

/// Returns the position that the replica reports for it.
async fn send(tunnel: &mut Tunnel, change: Change) -> io::Result<u64> {
    let bytes = [change, Change::Checkpoint].map(|change| messages::encode(&change).unwrap()).concat();
    tunnel.sender.send(TunnelPart::Data(bytes.into())).await?;
    Ok(u64::from_be_bytes(*tunnel.receiver.data().await?.unwrap().first_chunk().unwrap()))
}

fn rename(from: &str, to: &str) -> Change {
    Change::Rename { from: from.into(), to: to.into(), exchanges: false }
}

/// As the leader does it. Returns how many bytes the source has sent.
async fn catch_up(source: &Host, replica: &Host, id: u64) -> usize {
    let (mut sink, state) = receiver(replica, id).await;
    assert_eq!(state, CopyState::Streamed);
    let (app, reading) = ("shop".parse().unwrap(), Reading::Instant);
    let update =
        Update { app, folders: folders(1), generation: 2, base: None, id, reading, grantor: None, gets_list: true };
    let (mut tunnel, mut changes) = (source.open(Transfer::SendUpdate(update.into())).await.unwrap(), Vec::new());
    while let Some(part) = sink.receiver.data().await.unwrap().filter(|part| !part.is_empty()) {
        tunnel.sender.send(TunnelPart::Data(part)).await.unwrap();
    }
    tunnel.sender.send(TunnelPart::End).await.unwrap();
    while let Some(part) = tunnel.receiver.data().await.unwrap() {
        changes.extend(part);
    }
    feed(sink, &changes).await.unwrap();
    assert_eq!(listing(&replica.volume(2)), listing(&source.volume(1)), "update {id}");
    changes.len()
}

#[tokio::test]
async fn only_the_source_streams_and_only_to_its_replica_after_the_right_update() {
    let (source, replica) = (Host::with("echo 1 >one"), Host::with("echo other >one"));
    assert!(is_refused(&replica, "a", folders(2), 1).await);
    update(&source, &replica, 1).await;
    let with_another_volume = folders(2).into_iter().chain([("more".to_owned(), "shop/data.1".to_owned())]).collect();
    for (from, folders, id) in
        [("b", folders(2), 1), ("a", folders(2), 7), ("a", folders(1), 1), ("a", with_another_volume, 1)]
    {
        assert!(is_refused(&replica, from, folders.clone(), id).await, "{from} {folders:?} {id}");
    }
    assert_eq!(connect(&replica, "a", folders(2), 1).await.1, Resume::From(0));
}

#[tokio::test]
async fn a_stream_goes_on_where_it_has_stopped_unless_a_change_has_failed() {
    let (source, replica) = (Host::with("echo 1 >one"), Host::new());
    update(&source, &replica, 1).await;
    let (mut first, _) = connect(&replica, "a", folders(2), 1).await;
    let position = send(&mut first, rename("data/one", "data/two")).await.unwrap();
    // The first connection still seems open.
    let (mut second, resume) = connect(&replica, "a", folders(2), 1).await;
    assert_eq!(resume, Resume::From(position));
    send(&mut second, rename("data/two", "data/three")).await.unwrap();
    assert!(send(&mut second, rename("data/one", "data/four")).await.is_err());
    assert!(is_refused(&replica, "a", folders(2), 1).await);
    catch_up(&source, &replica, 2).await;
    assert_eq!(connect(&replica, "a", folders(2), 2).await.1, Resume::From(0));
}

#[tokio::test]
async fn a_sealed_replica_has_what_it_has_reported_and_reports_no_more() {
    let (source, replica) = (Host::with("echo 1 >one"), Host::new());
    update(&source, &replica, 1).await;
    let (mut tunnel, _) = connect(&replica, "a", folders(2), 1).await;
    send(&mut tunnel, rename("data/one", "data/two")).await.unwrap();
    replica.output(Transfer::Seal { folders: folders(2), number: Some(3) }).await.unwrap();
    assert!(send(&mut tunnel, rename("data/two", "data/three")).await.is_err());
    assert!(is_refused(&replica, "a", folders(2), 1).await);
    assert_eq!(sh(&replica.volume(2), "ls"), "two\n");
}

#[tokio::test]
async fn the_update_after_a_stream_sends_only_what_the_replica_lacks() {
    let (source, replica) = (Host::with(&format!("{ODD_FILES}\nhead -c 3000000 /dev/urandom >large")), Host::new());
    update(&source, &replica, 1).await;
    let (mut tunnel, _) = connect(&replica, "a", folders(2), 1).await;
    // Both have the first change. The source has undone the second, and then made one of its own.
    source.sh("head -c 500000 /dev/urandom >streamed");
    sh(&replica.volume(2), &format!("cp -p {}/streamed .", source.volume(1).display()));
    send(&mut tunnel, rename("data/a", "data/moved")).await.unwrap();
    let shortened = Change::Edit { path: "data/random".into(), edit: Edit::Resize(290_000), modified: (1, 0) };
    send(&mut tunnel, shortened).await.unwrap();
    source.sh("echo x | dd of=large bs=1 seek=1000000 conv=notrunc");
    assert!(catch_up(&source, &replica, 2).await < 100_000);
}

#[tokio::test]
async fn the_update_after_a_stream_repairs_any_difference() {
    for seed in 0..3 {
        let (source, replica) = (Host::with("true"), Host::new());
        let mut random = <rand::rngs::StdRng as rand::SeedableRng>::seed_from_u64(seed);
        update(&source, &replica, 1).await;
        for id in 1..12 {
            assert_eq!(connect(&replica, "a", folders(2), id).await.1, Resume::From(0));
            sh(&replica.volume(2), &random_changes(&mut random));
            source.sh(&random_changes(&mut random));
            catch_up(&source, &replica, id + 1).await;
        }
    }
}

#[tokio::test]
async fn a_replica_says_where_it_differs_until_an_update_has_repaired_it() {
    let (source, replica) = (Host::with("echo 1 >one"), Host::new());
    update(&source, &replica, 1).await;
    let (mut tunnel, _) = connect(&replica, "a", folders(2), 1).await;
    sh(&replica.volume(2), "echo 2 >one");
    assert!(send(&mut tunnel, Change::Compare { path: "data/one".into(), offset: 0, fingerprint: 1 }).await.is_err());
    let resume = connect(&replica, "a", folders(2), 1).await.1;
    assert!(
        matches!(&resume, Resume::Refused { why } if why.contains("differs") && why.contains("data/one")),
        "{resume:?}"
    );
    catch_up(&source, &replica, 2).await;
    assert_eq!(connect(&replica, "a", folders(2), 2).await.1, Resume::From(0));
}
