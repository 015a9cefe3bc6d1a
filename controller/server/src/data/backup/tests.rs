use std::time::Duration;

use futures_util::TryStreamExt;
use pontoon_backup::verify;
use pontoon_core::command::{CreateApp, FoundTrust};
use pontoon_core::{Command, Entry, KeyedCommand, State};
use pontoon_kit::{Authority, CancellationToken};
use pontoon_model::{ControllerId, Digest, IdempotencyKey, Secret, Timestamp};

use super::*;
use pontoon_consensus::Member;

/// The state of a cluster with `apps` apps and an authority.
fn state(apps: u64) -> State {
    let authority = Authority::create().unwrap();
    let found = FoundTrust {
        cluster: "test".into(),
        certificate_life: 3600,
        fingerprint: Digest(authority.fingerprint().unwrap().0),
        certificate: authority.certificate().into(),
        key: Secret(authority.key().into()),
    };
    let mut state = State::default();
    let create = |n: u64| Command::from(CreateApp { name: format!("app-{n}").parse().unwrap() });
    let commands = std::iter::once(Command::from(found)).chain((1..=apps).map(create));
    let commands = commands.zip(1..).map(|(command, n)| KeyedCommand { key: IdempotencyKey(n), command }).collect();
    let raise = |to: u32| {
        let command = Command::from(pontoon_core::command::RaiseFeatureLevel { to });
        vec![KeyedCommand { key: IdempotencyKey(u128::MAX - u128::from(to)), command }]
    };
    for (index, commands) in [(1, raise(2)), (2, raise(3)), (3, commands)] {
        let outcomes = state.apply(index, &Entry { time: Timestamp(index), commands });
        assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    }
    state
}

async fn bytes_of(state: State) -> Vec<u8> {
    let source = Source {
        state: state.into(),
        cluster: "test".into(),
        keys: Vec::new(),
        bundles: None,
        patience: Duration::MAX,
    };
    let parts: Vec<_> = stream(source, (), CancellationToken::new()).try_collect().await.unwrap();
    parts.concat()
}

fn records(state: &State) -> Vec<Vec<u8>> {
    state.to_records().collect::<Result<_, _>>().unwrap()
}

fn place(folder: &std::path::Path) -> Place<'_> {
    let own = Member { id: ControllerId(77), name: "new".parse().unwrap(), grpc: "127.0.0.1:1".parse().unwrap() };
    Place { folder, own }
}

fn entries(folder: &std::path::Path) -> usize {
    std::fs::read_dir(folder).unwrap().count()
}

#[tokio::test]
async fn a_backup_reads_back_record_by_record() {
    // Enough for more than one tar entry.
    let state = state(10_000);
    let bytes = bytes_of(state.clone()).await;
    let contents = verify(&bytes[..]).unwrap();
    assert_eq!((contents.manifest.cluster.as_str(), contents.manifest.index), ("test", 3));
    assert_eq!(contents.records, records(&state));
    assert_eq!(contents.end.records, records(&state).len() as u64);
    assert!(bytes.len() > 1024 * 1024, "{}", bytes.len());
    // It is a valid tar archive.
    let names: Vec<_> = tar::Archive::new(&bytes[..])
        .entries()
        .unwrap()
        .map(|entry| entry.unwrap().path().unwrap().to_string_lossy().into_owned())
        .collect();
    assert_eq!((names[0].as_str(), names.last().unwrap().as_str()), ("manifest.json", "end.json"));
}

#[tokio::test]
async fn a_truncated_or_damaged_backup_is_refused_and_nothing_is_created() {
    let bytes = bytes_of(state(3)).await;
    let parent = tempfile::tempdir().unwrap();
    let folder = parent.path().join("controller");
    let refused = |bytes: &[u8]| {
        let error = restore(bytes, None, &place(&folder), |_| Ok(())).unwrap_err();
        assert_eq!(entries(parent.path()), 0, "{error}");
        error
    };
    for len in (0..bytes.len()).step_by(509) {
        let error = refused(&bytes[..len]);
        assert!(matches!(error, BackupError::Read(ReadError::Damaged { .. })), "{len}: {error}");
    }
    // The last four blocks, the end entry and tar's two empty blocks, are not part of the checksum.
    let summed = bytes.len() - 4 * 512;
    for at in (0..summed).step_by(101) {
        let mut other = bytes.clone();
        other[at] ^= 1;
        refused(&other);
    }
    assert!(matches!(refused(&[&bytes[..], &[0; 512]].concat()), BackupError::Read(ReadError::Damaged { .. })));
}

#[tokio::test]
async fn a_later_format_or_another_file_is_refused_with_an_explanation() {
    let bytes = bytes_of(state(1)).await;
    let text = String::from_utf8_lossy(&bytes[..1024]).into_owned();
    let at = text.find("\"format\":1").unwrap();
    let mut later = bytes.clone();
    later[at + 9] = b'3';
    let error = verify(&later[..]).unwrap_err().to_string();
    assert!(error.contains("format 3") && error.contains("or a newer one"), "{error}");
    let error = verify(&[b'x'; 4096][..]).unwrap_err();
    assert!(matches!(error, ReadError::Foreign { .. }), "{error}");
}

#[tokio::test]
async fn a_folder_that_is_not_empty_is_left_alone() {
    let bytes = bytes_of(state(1)).await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("mine");
    std::fs::write(&file, b"x").unwrap();
    for place_at in [folder.path(), &file] {
        let error = restore(&bytes[..], None, &place(place_at), |_| Ok(())).unwrap_err();
        assert!(matches!(error, BackupError::NotEmpty { .. }), "{error}");
    }
    assert_eq!((entries(folder.path()), std::fs::read(&file).unwrap()), (1, b"x".to_vec()));
    // If the last step fails, nothing is left.
    let empty = tempfile::tempdir().unwrap();
    let inner = empty.path().join("c");
    let error = restore(&bytes[..], None, &place(&inner), |_| Err("no".into())).unwrap_err();
    assert!(matches!(error, BackupError::Finish(_)), "{error}");
    assert_eq!(entries(empty.path()), 0);
}
