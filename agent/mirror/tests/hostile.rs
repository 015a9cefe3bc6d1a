//! A replica writes only below its own folders, whatever it is sent.

use std::fs;
use std::os::unix::fs::symlink;

use pontoon_mirror::messages;
use pontoon_proto::mirror::{Change, Edit, NewFile, NewKind};
use pontoon_proto::volumes::Raw;

use crate::Folders;
use crate::files::{Detail, tree};
use crate::pair::{apply, roots};

#[test]
fn no_path_and_no_link_leads_a_replica_out_of_its_folders() {
    let Some(folders) = Folders::new() else { return };
    let (copy, outside) = (folders.get("copy"), folders.get("outside"));
    let secret = outside.join("a/secret");
    fs::write(&secret, "secret").unwrap();
    symlink(outside.join("a"), copy.join("a/folder")).unwrap();
    symlink(&secret, copy.join("a/file")).unwrap();
    fs::write(copy.join("a/own"), "").unwrap();
    let before = tree(&outside, Detail::WithTimes);

    let paths =
        ["a/../../outside/a/secret", "../outside/a/secret", "a/folder/secret", "a/folder/new", "a/file/", "a/.."];
    for path in paths.iter().map(Raw::from).chain([Raw::from(&secret), Raw::from("a/file")]) {
        let edits = [
            Edit::Write { offset: 0, length: 0 },
            Edit::Resize(0),
            Edit::Mode(0o777),
            Edit::Owner { uid: Some(7), gid: None },
            Edit::SetAttribute { name: "user.a".into(), value: "b".into() },
        ];
        let new = NewFile { kind: NewKind::File, mode: 0o600, umask: 0, uid: 0, gid: 0 };
        let others = [
            Change::Create { path: path.clone(), new },
            Change::Link { path: "a/linked".into(), first: path.clone() },
            Change::Edit { path: "a/linked".into(), edit: Edit::Resize(0), modified: (0, 0) },
            Change::Remove { path: "a/linked".into(), is_folder: false },
            Change::Link { path: path.clone(), first: "a/own".into() },
            Change::Rename { from: path.clone(), to: "a/own".into(), exchanges: true },
            Change::Rename { from: path.clone(), to: "a/own".into(), exchanges: true },
        ];
        let edits = edits.map(|edit| Change::Edit { path: path.clone(), edit, modified: (0, 0) });
        for change in edits.into_iter().chain(others) {
            let stream = messages::encode(&change).unwrap();
            // Most are refused. Some change the link itself.
            let _ = apply(&roots(&copy), 0, &mut &stream[..], None);
            assert_eq!(tree(&outside, Detail::WithTimes), before, "{change:?}");
        }
    }
}
