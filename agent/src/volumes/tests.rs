use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::pack::FirstPass;
use super::unpack::unpack;

fn sh(folder: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    output.stdout.escape_ascii().to_string()
}

/// Everything that a copy must keep.
fn listing(folder: &Path) -> String {
    sh(folder, r"{ find . -printf '%p %y %m %U:%G %n %Ts %l\n'; find . -type f -exec md5sum {} +; } | sort")
}

fn first_pass(folder: &Path) -> (FirstPass, Vec<u8>) {
    let mut archive = Vec::new();
    (FirstPass::write([("data".into(), folder.to_owned())].into(), &mut archive).unwrap(), archive)
}

fn restored(archive: &[u8]) -> io::Result<String> {
    let copy = tempfile::tempdir()?;
    unpack(zstd::Decoder::new(archive)?, &[("data", copy.path())].into())?;
    Ok(listing(copy.path()))
}

fn later() -> Instant {
    Instant::now() + Duration::from_secs(600)
}

#[test]
fn a_copy_has_the_same_names_links_modes_and_times() {
    let volume = tempfile::tempdir().unwrap();
    let script = r#"mkdir -m 700 private empty; echo 1 >private/a; ln private/a b; ln -s /etc outside; ln -s ../gone dangling
        echo 2 >"$(printf 'odd \377\n name')"; echo 3 >"$(printf '%0200d' 0)"; touch -d 2001-02-03 .removed; chmod 400 b
        mkdir -m 3775 shared; echo 4 >shared/tool; chmod 6755 shared/tool"#;
    sh(volume.path(), script);
    assert_eq!(restored(&first_pass(volume.path()).1).unwrap(), listing(volume.path()));
}

#[test]
fn a_snapshot_has_the_state_of_its_second_pass() {
    let volume = tempfile::tempdir().unwrap();
    sh(
        volume.path(),
        "mkdir -p gone/deep to-link; for f in gone/deep/a to-link/passwd same-size to-folder; do echo old >$f; done",
    );
    let (first, mut archive) = first_pass(volume.path());
    sh(
        volume.path(),
        "rm -r gone to-link to-folder; ln -s elsewhere to-link; mkdir to-folder; echo new | tee same-size to-folder/a",
    );
    first.write_changes(&mut archive, later()).unwrap();
    assert_eq!(restored(&archive).unwrap(), listing(volume.path()));
}

#[test]
fn the_second_pass_skips_old_files_unless_their_folder_was_renamed() {
    let volume = tempfile::tempdir().unwrap();
    sh(volume.path(), "mkdir a b; echo 1 >a/f; echo 2 >b/f; head -c 100000 /dev/urandom >large; touch -d 2001-02-03 .");
    let (mut first, mut archive) = first_pass(volume.path());
    first.began = i64::MAX;
    sh(volume.path(), "mv a c; mv b a; touch -d 2001-02-03 .");
    let before = archive.len();
    first.write_changes(&mut archive, later()).unwrap();
    assert!(archive.len() - before < 10_000);
    assert_eq!(restored(&archive).unwrap(), listing(volume.path()));
    assert!(first_pass(volume.path()).0.write_changes(io::sink(), Instant::now()).is_err(), "the pause is bounded");
}

#[test]
fn a_damaged_or_short_archive_is_refused() {
    let volume = tempfile::tempdir().unwrap();
    sh(volume.path(), "head -c 100000 /dev/urandom >large");
    let mut archive = first_pass(volume.path()).1;
    assert!(restored(&archive[..archive.len() - 1]).is_err() && restored(&[]).is_err());
    archive[50_000] ^= 1;
    assert!(restored(&archive).is_err());
}

#[test]
fn nothing_is_written_through_a_link() {
    let place = tempfile::tempdir().unwrap();
    sh(
        place.path(),
        "mkdir data copy other; ln -s ../other data/link; touch other/f; tar cf a.tar data data/link/f; rm other/f",
    );
    let copy = place.path().join("copy");
    let error =
        unpack(fs::File::open(place.path().join("a.tar")).unwrap(), &BTreeMap::from([("data", &*copy)])).unwrap_err();
    assert!(error.to_string().contains("outside its volumes"), "{error}");
    assert!(!place.path().join("other/f").exists());
}
