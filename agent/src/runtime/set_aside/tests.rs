use std::os::unix::fs::{MetadataExt, symlink};

use pontoon_model::{Fate, Move, ServoId, Timestamp};
use tempfile::TempDir;

use super::*;
use crate::runtime::written::tests::folder_with;

const SHOP: AppId = AppId(1);
const VOLUME: &str = "shop/data.1";

fn record(name: &str) -> SetAside {
    SetAside { folder: format!("{}/{name}", SetAside::PARENT), app: SHOP, servo: ServoId(1), ..SetAside::default() }
}

fn writable(layer: &TempDir) -> Writable {
    Writable::new(vec![(layer.path().into(), "/".into())], Timestamp(0))
}

/// With what each servo has written, as the copies `1`, `2` and so on, and a volume that has `before` if it exists.
fn shelf_with(servos: &[&str], before: &str) -> (Shelf, TempDir) {
    let volumes = folder_with(&String::from_iter(before.split_whitespace().map(|file| format!("{VOLUME}/{file} "))));
    let shelf = Shelf::new(volumes.path().into());
    for (number, files) in (1..).zip(servos) {
        shelf.finish(&mut Copy::new(record(&format!("{number}"))), &writable(&folder_with(files))).unwrap();
    }
    (shelf, volumes)
}

fn content(folder: &Path) -> String {
    let mut files = Folder::open(folder).map(|folder| folder.files("".as_ref(), 1000, &|_| true)).unwrap_or_default();
    files.retain(|file| !file.path.ends_with(LACKS_IMAGE) && !file.path.ends_with(RECORD));
    let text = |path: &Path| format!("{}={}", path.display(), fs::read_to_string(folder.join(path)).unwrap());
    Vec::from_iter(files.iter().map(|file| text(&file.path))).join(" ")
}

fn to_volume(copy: &str, path: &str, root: &str, wins: bool) -> Move {
    Move { copy: record(copy).folder, path: path.into(), folder: VOLUME.into(), root: root.into(), wins }
}

#[test]
fn a_volume_gets_the_files_of_all_servos_and_no_version_is_lost_or_mixed() {
    let cases: [(&[&str], &str, bool, &str, &str); 9] = [
        (&["data/a=1 data/c=3", "data/b=2 data/c=3"], "", false, "a=1 b=2 c=3", ""),
        (&["data/a=new", "data/a=old"], "", false, "a=new", "2/files/data/a=old"),
        (&["data/a=old"], "a=live", false, "a=live", "1/files/data/a=old"),
        (&["data/a=chosen"], "a=live", true, "a=chosen", "replaced/files/data/a=live"),
        (
            &["data/a.db=2", "data/a.db=1 data/a.db-wal=1"],
            "",
            false,
            "a.db=2",
            "2/files/data/a.db=1 2/files/data/a.db-wal=1",
        ),
        (
            &["data/a.db=2"],
            "a.db=1 a.db-wal=1",
            true,
            "a.db=2",
            "replaced/files/data/a.db=1 replaced/files/data/a.db-wal=1",
        ),
        (&["data/a.db="], "a.db=migrated", true, "a.db=migrated", ""),
        (&["data/a.db=", "data/a.db=rows"], "", false, "a.db=rows", ""),
        (
            &["data/CURRENT=2", "data/CURRENT=1 data/1=1"],
            "",
            false,
            "CURRENT=2",
            "2/files/data/1=1 2/files/data/CURRENT=1",
        ),
    ];
    for (servos, before, first_wins, in_volume, left) in cases {
        let (shelf, volumes) = shelf_with(servos, before);
        let moves = (1..=servos.len())
            .map(|number| to_volume(&number.to_string(), "/data", "/data", first_wins && number == 1));
        shelf.merge(&Vec::from_iter(moves), &record("replaced")).unwrap();
        let found = [VOLUME, SetAside::PARENT].map(|folder| content(&volumes.path().join(folder)));
        assert_eq!(found, [in_volume, left], "{servos:?}");
        let fate = if first_wins { Fate::Replaced } else { Fate::Conflicting };
        assert_eq!(
            Vec::from_iter(shelf.list().iter().map(|copy| copy.fate)),
            Vec::from_iter((!left.is_empty()).then_some(fate))
        );
    }
}

#[test]
fn a_merge_that_was_interrupted_between_a_journal_and_its_database_is_completed() {
    let (shelf, volumes) = shelf_with(&["app/a.db=rows app/a.db-wal=more"], "app/other=x");
    let wal = volumes.path().join(record("1").folder).join("files/app/a.db-wal");
    fs::rename(wal, volumes.path().join(VOLUME).join("app/a.db-wal")).unwrap();
    shelf.merge(&[to_volume("1", "/app/a.db", "/", false)], &record("replaced")).unwrap();
    assert_eq!(content(&volumes.path().join(VOLUME)), "app/a.db=rows app/a.db-wal=more app/other=x");
    assert_eq!(shelf.list(), []);
}

#[test]
fn a_loose_file_that_is_replaced_stays_a_loose_file() {
    let (shelf, _volumes) = shelf_with(&["app/a.db=new"], "app/a.db=old");
    shelf.merge(&[to_volume("1", "/app/a.db", "/", true)], &record("replaced")).unwrap();
    let places = shelf.list().into_iter().flat_map(|copy| copy.kept);
    assert_eq!(Vec::from_iter(places.map(|place| (place.path, place.is_loose))), [("/app/a.db".to_owned(), true)]);
}

#[test]
fn below_level_8_a_volume_takes_only_what_its_own_app_wrote_at_its_path() {
    let (shelf, volumes) = shelf_with(&["app/a.db data/photos/a data/keys/b"], "shipped=x");
    let volume = volumes.path().join(VOLUME);
    shelf.move_into(AppId(2), "/data/photos", VOLUME, true).unwrap();
    assert_eq!(content(&volume), "shipped=x");
    shelf.move_into(SHOP, "/data/photos", VOLUME, true).unwrap();
    assert_eq!(content(&volume), "a=x shipped=x");
    assert_eq!(Vec::from_iter(shelf.list()[0].kept.iter().map(|place| place.files)), [1, 1]);

    // What the app deletes does not come back.
    fs::remove_file(volume.join("a")).unwrap();
    shelf.move_into(SHOP, "/data/photos", VOLUME, false).unwrap();
    assert_eq!(content(&volume), "shipped=x");
}

#[test]
fn no_link_is_read_or_written_through() {
    let ((shelf, volumes), host, layer) = (shelf_with(&[], "x"), folder_with("secret"), folder_with("data/photos/a"));
    let volume = volumes.path().join(VOLUME);
    symlink(host.path().join("secret"), layer.path().join("data/b")).unwrap();
    symlink(host.path(), volume.join("photos")).unwrap();
    shelf.finish(&mut Copy::new(record("1")), &writable(&layer)).unwrap();
    let moves = [to_volume("1", "/data/photos/a", "/data", false), to_volume("1", "/data", "/data", false)];
    shelf.merge(&moves, &record("replaced")).unwrap();
    assert_eq!([content(&volume), content(host.path())], ["x=x", "secret=x"]);
    assert!(volume.join("b").is_symlink());
    assert_eq!(shelf.list()[0].fate, Fate::Conflicting);
}

#[test]
fn the_last_pass_has_all_that_changed_after_the_first_and_leaves_the_rest_alone() {
    let (shelf, volumes) = shelf_with(&[], "");
    let layer = folder_with("data/same data/changed=aa data/gone data/old/a app/gone.db app/a.db=1 app/a.db-wal=1");
    let (mut copy, writable, at) = (Copy::new(record("1")), writable(&layer), |path| layer.path().join(path));
    shelf.begin(&mut copy, &writable, None).unwrap();
    let copied = volumes.path().join(record("1").folder);
    let inode = fs::metadata(temporary(&copied).join("files/data/same")).unwrap().ino();
    assert_eq!(shelf.list(), []);

    // With the same length and time, as some programs write.
    let time = fs::metadata(at("data/changed")).unwrap().modified().unwrap();
    fs::write(at("data/changed"), "ab").unwrap();
    fs::File::open(at("data/changed")).unwrap().set_modified(time).unwrap();
    ["data/gone", "app/gone.db", "app/a.db-wal"].map(at).iter().try_for_each(fs::remove_file).unwrap();
    fs::rename(at("data/old"), at("data/new")).unwrap();
    fs::write(at("app/a.db"), "22").unwrap();
    fs::create_dir_all(at("data/tmp/parts")).unwrap();
    shelf.finish(&mut copy, &writable).unwrap();
    assert_eq!(content(&copied.join(FILES)), content(layer.path()));
    assert_eq!(fs::metadata(copied.join("files/data/same")).unwrap().ino(), inode);
    assert!(copied.join("files/data/tmp/parts").is_dir());
}

#[test]
fn a_large_file_keeps_its_holes() {
    let ((shelf, volumes), layer) = (shelf_with(&[], ""), folder_with("data/small"));
    let large = fs::File::create(layer.path().join("data/large")).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&large, b"middle", 3 << 30).unwrap();
    large.set_len(5 << 30).unwrap();
    shelf.finish(&mut Copy::new(record("1")), &writable(&layer)).unwrap();
    let (copy, mut middle) = (fs::File::open(volumes.path().join("_set-aside/1/files/data/large")).unwrap(), [0; 6]);
    std::os::unix::fs::FileExt::read_exact_at(&copy, &mut middle, 3 << 30).unwrap();
    assert_eq!((&middle, copy.metadata().unwrap().len()), (b"middle", 5 << 30));
    assert!(copy.metadata().unwrap().blocks() < 10_000);
}

#[test]
fn files_that_are_too_many_to_list_or_whose_names_are_not_text_are_kept_too() {
    let layer = folder_with(&String::from_iter((0..MOST_PLACES + 5).map(|number| format!("app/{number}.db "))));
    let name = <std::ffi::OsStr as std::os::unix::ffi::OsStrExt>::from_bytes(b"caf\xe9.db");
    fs::write(layer.path().join("app").join(name), "x").unwrap();
    let (shelf, volumes) = shelf_with(&[], "");
    shelf.finish(&mut Copy::new(record("1")), &writable(&layer)).unwrap();
    let kept = shelf.list().remove(0).kept;
    assert_eq!((kept.len(), kept[MOST_PLACES].files), (MOST_PLACES + 1, 6));
    shelf
        .merge(&Vec::from_iter(kept.iter().map(|place| to_volume("1", &place.path, "/", false))), &record("r"))
        .unwrap();
    assert_eq!(
        (fs::read_dir(volumes.path().join(VOLUME).join("app")).unwrap().count(), shelf.list()),
        (MOST_PLACES + 6, vec![])
    );
}

#[test]
fn a_copy_that_fails_is_reported_until_it_succeeds() {
    let (volumes, layer) = (folder_with(SetAside::PARENT), folder_with("data/a data/b"));
    let (shelf, mut copy) = (Shelf::new(volumes.path().into()), Copy::new(record("1")));
    shelf.finish(&mut copy, &writable(&layer)).unwrap_err();
    assert!(matches!(&shelf.list()[..], [failed] if failed.error.is_some() && failed.kept[0].path == "/data"));
    fs::remove_file(volumes.path().join(SetAside::PARENT)).unwrap();
    shelf.finish(&mut copy, &writable(&layer)).unwrap();
    assert!(matches!(&shelf.list()[..], [kept] if kept.error.is_none() && kept.kept[0].files == 2));
}

#[test]
fn a_copy_of_version_1_1_is_listed_and_never_expires() {
    let old = r#"{"folder":"_set-aside/s1-a","app":1,"servo":1,"at":5,"kept":[{"path":"/data","files":1}],"lost":2,"is_incomplete":true}"#;
    let volumes =
        folder_with(&format!("_set-aside/s1-a/files/data/a _set-aside/s1-a/record.json={old} _set-aside/s2-b.new/a"));
    for folder in ["s1-a", "s2-b.new"] {
        fs::File::open(volumes.path().join("_set-aside").join(folder))
            .unwrap()
            .set_modified(std::time::UNIX_EPOCH)
            .unwrap();
    }
    let shelf = Shelf::new(volumes.path().into());
    shelf.collect_garbage().unwrap();
    assert_eq!((shelf.folders().count(), shelf.of_app(SHOP)[0].fate), (1, Fate::Waiting));
}
