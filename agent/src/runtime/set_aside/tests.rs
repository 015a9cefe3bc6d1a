use pontoon_model::ServoId;
use tempfile::TempDir;

use super::*;
use crate::runtime::written::tests::folder_with;

const SHOP: AppId = AppId(1);

fn keep(shelf: &Shelf, number: u64, layer: &TempDir) {
    let (folder, servo) = (format!("{}/{number}", SetAside::PARENT), ServoId(number));
    let record = SetAside { folder, app: SHOP, servo, at: Timestamp(number), ..SetAside::default() };
    shelf.keep(record, &Writable::new(vec![(layer.path().into(), "/".into())], Timestamp(0))).unwrap();
}

/// With what each servo has written, oldest first.
fn shelf_with(servos: &[&str]) -> (Shelf, TempDir) {
    let volumes = folder_with("");
    let shelf = Shelf::new(volumes.path().into());
    (1..).zip(servos).for_each(|(number, files)| keep(&shelf, number, &folder_with(files)));
    (shelf, volumes)
}

fn content(folder: &TempDir) -> String {
    let files = Folder::open(folder.path()).unwrap().files("".as_ref(), 100, &|_| true);
    let text = |path: &Path| format!("{}={}", path.display(), fs::read_to_string(folder.path().join(path)).unwrap());
    Vec::from_iter(files.iter().map(|file| text(&file.path))).join(" ")
}

#[test]
fn a_volume_gets_the_files_of_all_servos_and_no_version_is_lost_or_mixed() {
    let cases: [(&[&str], &str, bool, &str); 8] = [
        (&["data/a=1 data/c=3", "data/b=2 data/c=3"], "", true, "a=1 b=2 c=3"),
        (&["data/a=old", "data/a=new"], "a=shipped", true, "a=new .set-aside/s1/a=old"),
        (&["data/a=old"], "a=live", false, "a=live .set-aside/s1/a=old"),
        (
            &["data/a.db=1 data/a.db-wal=1", "data/a.db=2"],
            "",
            true,
            "a.db=2 .set-aside/s1/a.db=1 .set-aside/s1/a.db-wal=1",
        ),
        (&["app/a.db=rows"], "a.db=migrated a.db-wal=migrated", true, "a.db=rows"),
        (&["app/a.db="], "a.db=migrated", true, "a.db=migrated"),
        (&["app/a.db=rows", "app/a.db="], "", true, "a.db=rows"),
        (
            &["data/CURRENT=1 data/1=1", "data/CURRENT=2"],
            "",
            true,
            "CURRENT=2 .set-aside/s1/1=1 .set-aside/s1/CURRENT=1",
        ),
    ];
    for (servos, before, is_new, expected) in cases {
        let ((shelf, _volumes), volume) = (shelf_with(servos), folder_with(before));
        shelf.new_volumes().extend(is_new.then(|| volume.path().to_owned()));
        shelf.move_into(SHOP, "/data", volume.path()).unwrap();
        assert_eq!((content(&volume).as_str(), shelf.list()), (expected, Vec::new()), "{servos:?}");
    }
}

#[test]
fn a_volume_takes_only_what_its_own_app_wrote_at_its_path() {
    let (shelf, _volumes) = shelf_with(&["app/a.db app/data/photos/a app/data/keys/b"]);
    let volume = folder_with("");
    shelf.move_into(AppId(2), "/app/data/photos", volume.path()).unwrap();
    assert_eq!(content(&volume), "");
    shelf.move_into(SHOP, "/app/data/photos", volume.path()).unwrap();
    assert_eq!(content(&volume), "a=x");
    assert_eq!(Vec::from_iter(shelf.list()[0].kept.iter().map(|place| place.files)), [1, 1]);

    // What the app deletes does not come back.
    fs::remove_file(volume.path().join("a")).unwrap();
    shelf.move_into(SHOP, "/app/data/photos", volume.path()).unwrap();
    assert_eq!(content(&volume), "");
}

#[test]
fn no_link_is_read_or_written_through() {
    let ((shelf, _volumes), host) = (shelf_with(&[]), folder_with("secret"));
    let (layer, volume) = (folder_with("data/photos/a"), folder_with(""));
    std::os::unix::fs::symlink(host.path().join("secret"), layer.path().join("data/b")).unwrap();
    std::os::unix::fs::symlink(host.path(), volume.path().join("photos")).unwrap();
    keep(&shelf, 1, &layer);
    shelf.move_into(SHOP, "/data", volume.path()).unwrap();
    assert_eq!([content(&volume), content(&host)], [".set-aside/s1/photos/a=x", "secret=x"]);
}

#[test]
fn what_exceeds_the_limit_is_counted_and_the_rest_expires() {
    let ((shelf, _volumes), layer) = (shelf_with(&[]), folder_with("data/small"));
    fs::File::create(layer.path().join("data/large")).unwrap().set_len(SetAside::MOST_BYTES.0 + 1).unwrap();
    keep(&shelf, 1, &layer);
    shelf.remove_expired(Timestamp(1).plus(SetAside::KEPT_FOR)).unwrap();
    assert_eq!((shelf.list()[0].kept[0].files, shelf.list()[0].lost), (1, 1));
    shelf.remove_expired(Timestamp(2).plus(SetAside::KEPT_FOR)).unwrap();
    assert_eq!(shelf.folders().count(), 0);
}

#[test]
fn empty_folders_reach_the_volume() {
    let ((shelf, _volumes), layer, volume) = (shelf_with(&[]), folder_with("data/a"), folder_with(""));
    fs::create_dir_all(layer.path().join("data/tmp/parts")).unwrap();
    keep(&shelf, 1, &layer);
    shelf.move_into(SHOP, "/data", volume.path()).unwrap();
    assert!(volume.path().join("tmp/parts").is_dir());
}

#[test]
fn a_file_that_cannot_be_copied_is_counted_and_the_others_are_kept() {
    let ((shelf, _volumes), layer, mounted) = (shelf_with(&[]), folder_with("data/a data/b/c"), folder_with(""));
    let name = <std::ffi::OsStr as std::os::unix::ffi::OsStrExt>::from_bytes(b"caf\xe9.db");
    fs::write(layer.path().join(name), "x").unwrap();
    // The second layer hides a file of the first.
    let layers = vec![(layer.path().into(), "/".into()), (mounted.path().into(), "/data/b".into())];
    let record = SetAside { folder: format!("{}/1", SetAside::PARENT), ..SetAside::default() };
    shelf.keep(record, &Writable::new(layers, Timestamp(0))).unwrap();
    assert_eq!((shelf.list()[0].kept[0].files, shelf.list()[0].lost), (1, 2));
}

#[test]
fn a_loss_is_reported_even_if_nothing_can_be_written() {
    let (volumes, layer) = (folder_with(SetAside::PARENT), folder_with("data/a data/b"));
    let shelf = Shelf::new(volumes.path().into());
    let record = SetAside { folder: format!("{}/1", SetAside::PARENT), ..SetAside::default() };
    shelf.keep(record, &Writable::new(vec![(layer.path().into(), "/".into())], Timestamp(0))).unwrap_err();
    assert_eq!(Vec::from_iter(shelf.list().iter().map(|record| record.lost)), [2]);
    shelf.remove_expired(Timestamp(1).plus(SetAside::KEPT_FOR)).unwrap();
    assert_eq!(shelf.list(), []);
}

#[test]
fn a_search_that_has_not_seen_everything_is_reported() {
    let (shelf, _volumes) = shelf_with(&[&format!("data/{}a", "deep/".repeat(70))]);
    assert!(shelf.list()[0].has_loss());
}
