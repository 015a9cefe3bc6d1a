use pontoon_model::{Digest, SnapshotFile, Timestamp};
use pontoon_proto::volumes::{Backup, FileKind, RepositoryJob, RepositoryMessage, StoreRequest};
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::*;

const PASSWORD: &str = "0123456789abcdef";
const MONTH: u64 = 31 * 24 * 3600 * 1000;

struct Scene {
    source: Host,
    store: Host,
    snapshots: Vec<(Digest, Timestamp)>,
    now: Timestamp,
    /// The store goes away after this many requests.
    requests: usize,
    /// Runs in the volume after the first draft, when the final view has been taken.
    too_late: Option<&'static str>,
}

impl Scene {
    fn new(script: &str) -> Self {
        Self {
            source: Host::with(script),
            store: Host::new(),
            snapshots: Vec::new(),
            now: Timestamp(MONTH),
            requests: usize::MAX,
            too_late: None,
        }
    }

    fn repository(&self) -> PathBuf {
        self.store.volumes.root.join("shop/_repository.1")
    }

    /// Passes messages on as the leader does. Returns the last message and the output.
    async fn run(
        &self,
        host: &Host,
        password: &str,
        job: RepositoryJob,
    ) -> io::Result<(Option<RepositoryMessage>, Vec<u8>)> {
        let mut store = self.store.open(Transfer::StoreRepository { folder: "shop/_repository.1".into() }).await?;
        let mut worker = host.open(Transfer::UseRepository { password: password.into(), job }).await?;
        let (mut last, mut output, mut requests) = (None, Vec::new(), 0..self.requests);
        let (mut too_late, mut has_draft) = (self.too_late, false);
        while let Some((message, body)) = worker.receiver.message().await? {
            match message {
                RepositoryMessage::Request(request) => {
                    if let Some(script) = too_late.take_if(|_| has_draft) {
                        host.sh(script);
                    }
                    has_draft |= matches!(request, StoreRequest::Write(file) if file.kind == FileKind::Snapshot);
                    requests.next().ok_or(io::ErrorKind::ConnectionAborted)?;
                    store.sender.send_message(&message, &body).await?;
                    let (answer, body) = store.receiver.message().await?.unwrap();
                    worker.sender.send_message(&answer, &body).await?;
                }
                RepositoryMessage::Output => output.extend(body.concat()),
                message => last = Some(message),
            }
        }
        Ok((last, output))
    }

    /// Returns how many bytes it has added, or how the repository is damaged.
    async fn back_up(&mut self) -> io::Result<Result<u64, String>> {
        let (parent, keep) = (self.snapshots.last().copied(), self.snapshots.iter().map(|(id, _)| *id).collect());
        let job = Backup { app: "shop".parse().unwrap(), folders: folders(1), parent, keep, at: self.now };
        match self.run(&self.source, PASSWORD, RepositoryJob::Backup(job)).await?.0 {
            Some(RepositoryMessage::Stored { id, added, .. }) => {
                self.snapshots.push((id, self.now));
                Ok(Ok(added))
            }
            Some(RepositoryMessage::Damaged { why }) => Ok(Err(why)),
            other => panic!("{other:?}"),
        }
    }

    async fn restored(&self, index: usize, password: &str) -> io::Result<String> {
        let (host, snapshot) = (Host::new(), self.snapshots[index].0);
        let restored = self.run(&host, password, RepositoryJob::Restore { snapshot, folders: folders(2) }).await;
        assert_eq!(host.volume(2).exists(), restored.is_ok());
        restored.map(|_| listing(&host.volume(2)))
    }
}

#[tokio::test]
async fn a_snapshot_keeps_everything_and_stores_only_what_is_new() {
    let mut scene = Scene::new(&format!("{ODD_FILES}\nhead -c 12000000 /dev/urandom >large; echo secret-text >plain"));
    let first = listing(&scene.source.volume(1));
    assert!(scene.back_up().await.unwrap().unwrap() > 12_300_000);
    assert!(scene.back_up().await.unwrap().unwrap() < 10_000);
    scene.source.sh("head -c 100000 /dev/urandom >>large; mv random renamed");
    assert!(scene.back_up().await.unwrap().unwrap() < 2_300_000);
    assert_eq!(scene.restored(0, PASSWORD).await.unwrap(), first);
    assert_eq!(scene.restored(2, PASSWORD).await.unwrap(), listing(&scene.source.volume(1)));
    assert_eq!(sh(&scene.repository(), "ls snapshots | wc -l; grep -rl -e secret-text -e renamed . || true"), "3\n");
    assert!(scene.restored(0, "wrong").await.unwrap_err().to_string().contains("password"));
}

#[tokio::test]
async fn random_changes_are_all_seen_and_pruning_harms_no_snapshot_that_is_kept() {
    let (mut scene, mut random, mut listings) = (Scene::new("true"), StdRng::seed_from_u64(1), Vec::new());
    for _ in 0..12 {
        scene.source.sh(&random_changes(&mut random));
        scene.back_up().await.unwrap().unwrap();
        listings.push(listing(&scene.source.volume(1)));
        if scene.snapshots.len() > 2 {
            scene.snapshots.remove(0);
            listings.remove(0);
        }
        assert_eq!(scene.restored(0, PASSWORD).await.unwrap(), listings[0]);
    }
    assert_eq!(sh(&scene.repository(), "ls snapshots | wc -l"), "3\n");
}

#[tokio::test]
async fn a_prune_waits_until_a_fifth_of_the_snapshots_have_expired() {
    let mut scene = Scene::new("echo 1 >file");
    let mut stored = Vec::new();
    for _ in 0..9 {
        scene.back_up().await.unwrap().unwrap();
        scene.snapshots.drain(..scene.snapshots.len().saturating_sub(5));
        stored.push(sh(&scene.repository(), "ls snapshots | wc -l").trim().to_owned());
    }
    assert_eq!(stored, ["1", "2", "3", "4", "5", "6", "7", "6", "7"]);
}

#[tokio::test]
async fn files_with_equal_sizes_and_times_are_told_apart_when_their_folders_are_swapped() {
    let mut scene = Scene::new("mkdir a b; for n in $(seq 20); do echo 1 >a/$n; echo 2 >b/$n; done");
    scene.back_up().await.unwrap().unwrap();
    scene.source.sh("mv a c; mv b a; mv c b");
    scene.back_up().await.unwrap().unwrap();
    assert_eq!(scene.restored(1, PASSWORD).await.unwrap(), listing(&scene.source.volume(1)));
}

#[tokio::test]
async fn a_file_of_a_renamed_folder_may_change_while_it_is_stored() {
    // So that the files are older than the first snapshot.
    let mut scene = Scene::new("mkdir old; echo 1 >old/changed; echo 2 >old/removed; sleep 3.1");
    scene.back_up().await.unwrap().unwrap();
    scene.source.sh("mv old new");
    scene.too_late = Some("echo 3 >new/changed; rm new/removed");
    scene.back_up().await.unwrap().unwrap();
    assert_eq!(scene.restored(1, PASSWORD).await.unwrap(), listing(&scene.source.volume(1)));
    assert_eq!(sh(&scene.repository(), "ls snapshots | wc -l"), "2\n");
}

#[tokio::test]
async fn a_snapshot_that_is_interrupted_at_any_request_harms_nothing() {
    let mut scene = Scene::new("head -c 100000 /dev/urandom >one");
    for round in 0..2 {
        for requests in 0.. {
            scene.requests = requests;
            if let Ok(stored) = scene.back_up().await {
                stored.unwrap();
                break;
            }
        }
        scene.requests = usize::MAX;
        assert_eq!(scene.restored(round, PASSWORD).await.unwrap(), listing(&scene.source.volume(1)));
        scene.source.sh("head -c 100000 /dev/urandom >two");
    }
}

#[tokio::test]
async fn a_cache_that_a_power_loss_has_torn_is_not_taken_for_a_damaged_repository() {
    for tear in ["truncate -s 0", "shred --exact"] {
        let mut scene = Scene::new("mkdir a; echo 1 >a/file");
        for _ in 0..2 {
            scene.back_up().await.unwrap().unwrap();
        }
        let torn =
            sh(&scene.source.volumes.root, &format!("find . -path '*/cache/*' -type f -print -exec {tear} {{}} +"));
        assert!(torn.contains("index"), "{torn}");
        scene.back_up().await.unwrap().unwrap();
        assert_eq!(scene.restored(2, PASSWORD).await.unwrap(), listing(&scene.source.volume(1)));
    }
}

#[tokio::test]
async fn a_damaged_repository_fails_a_restore_and_is_found_by_a_later_snapshot() {
    let largest = "$(ls -S data/*/* | head -1)";
    for (damage, waits, why) in [
        (format!("printf xxxx | dd of={largest} bs=1 seek=5000 conv=notrunc"), MONTH, "is damaged"),
        (format!("rm {largest}"), 0, "is missing"),
        ("rm index/*".into(), 0, ""),
        ("rm -r ./*".into(), 0, "it was missing"),
    ] {
        let mut scene = Scene::new("head -c 100000 /dev/urandom >one");
        scene.back_up().await.unwrap().unwrap();
        sh(&scene.repository(), &damage);
        let error = scene.restored(0, PASSWORD).await.unwrap_err().to_string();
        assert!(error.contains("the snapshot is damaged"), "{error}");
        scene.now.0 += waits;
        let found = scene.back_up().await.unwrap().expect_err(&damage);
        assert!(found.contains(why), "{found}");
    }
}

#[tokio::test]
async fn a_check_misses_any_pack_or_index() {
    let mut scene = Scene::new("true");
    for file in ["one", "two"] {
        scene.source.sh(&format!("head -c 100000 /dev/urandom >{file}"));
        scene.back_up().await.unwrap().unwrap();
    }
    let check = || scene.run(&scene.store, PASSWORD, RepositoryJob::Check { snapshot: scene.snapshots[1].0 });
    check().await.unwrap();
    for file in sh(&scene.repository(), "ls data/*/* index/*").lines() {
        sh(&scene.repository(), &format!("mv {file} away"));
        assert!(check().await.unwrap_err().to_string().contains("the snapshot is damaged"), "{file}");
        sh(&scene.repository(), &format!("mv away {file}"));
    }
}

#[tokio::test]
async fn a_snapshot_is_listed_and_exported() {
    let mut scene = Scene::new(ODD_FILES);
    scene.back_up().await.unwrap().unwrap();
    let snapshot = scene.snapshots[0].0;
    let names = async |path: &str| {
        let (_, json) = scene.run(&scene.store, PASSWORD, RepositoryJob::List { snapshot, path: path.into() }).await?;
        io::Result::Ok(
            serde_json::from_slice::<Vec<SnapshotFile>>(&json)?.into_iter().map(|file| file.name).collect::<Vec<_>>(),
        )
    };
    assert_eq!(
        [names("").await.unwrap(), names("data/shared/").await.unwrap(), names("data/a.b").await.unwrap()],
        [["data"], ["tool"], ["a.b"]]
    );
    assert!(names("data/a.b/c").await.unwrap_err().to_string().contains("has no"));

    let (_, archive) =
        scene.run(&scene.store, PASSWORD, RepositoryJob::Export { snapshot, path: "data".into() }).await.unwrap();
    let target = Host::new();
    let import = Transfer::Import { folder: folders(2)["data"].clone(), to_servo_user: false, outside_links: true };
    feed(target.open(import).await.unwrap(), &archive).await.unwrap();
    assert_eq!(listing(&target.volume(2)), listing(&scene.source.volume(1)));
}
