//! Serials, and what servos may do before theirs is confirmed.

use pontoon_proto::volumes::FoundSerial;

use super::*;
use crate::data::volumes::serial::{Serials, WAIT};

const FOLDER: &str = "shop/data.1";

impl Host {
    fn restart(&mut self) {
        self.volumes.serials = Serials::new(self.volumes.root.clone());
    }

    fn confirm(&self, known: u64, raise_to: u64) -> (Option<u64>, bool) {
        let roots = self.volumes.paths(&folders(1)).unwrap();
        let FoundSerial { serial, may_have_changed } = self.volumes.serials.confirm(&roots, known, raise_to).unwrap();
        (serial, may_have_changed)
    }
}

#[tokio::test]
async fn a_serial_rises_only_if_it_is_not_below_the_known_one() {
    assert_eq!(Host::new().confirm(3, 5).0, None);
    let host = Host::with("");
    let found = [(0, 5), (5, 1), (6, 9), (5, 7), (7, 7)].map(|(known, to)| host.confirm(known, to).0.unwrap());
    assert_eq!(found, [0, 5, 5, 5, 7]);
    let of_place = |(name, to)| host.volumes.serials.of_place(name, to).unwrap().serial.unwrap();
    assert_eq!([("a.1", 4), ("a.1", 0), ("a.1", 0), ("a.2", 0)].map(of_place), [0, 4, 4, 0]);
}

#[tokio::test(start_paused = true)]
async fn servos_wait_for_the_leader_and_a_start_without_it_is_remembered() {
    let mut host = Host::with("");
    assert!(host.volumes.serials.admit(FOLDER), "there is nothing to compare yet");
    host.confirm(0, 5);
    assert_eq!(host.confirm(9, 10), (Some(5), true), "an image with the memory");
    host.restart();
    assert_eq!(host.confirm(9, 10), (Some(5), false));
    assert!(!host.volumes.serials.admit(FOLDER));
    tokio::time::advance(WAIT).await;
    assert!(host.volumes.serials.admit(FOLDER));
    host.restart();
    assert_eq!(host.confirm(9, 10), (Some(5), true));
    host.confirm(5, 6);
    assert!(host.volumes.serials.admit(FOLDER));
    host.restart();
    assert_eq!(host.confirm(9, 10), (Some(6), false));
}

#[tokio::test(start_paused = true)]
async fn servos_keep_waiting_if_their_start_cannot_be_remembered() {
    let mut host = Host::with("");
    host.confirm(0, 5);
    host.restart();
    let state = host.volumes.root.join(FOLDER).with_added_extension(crate::data::volumes::folder::STATE);
    std::os::unix::fs::symlink("missing/folder", state.join("used-unconfirmed")).unwrap();
    tokio::time::advance(WAIT).await;
    assert!(!host.volumes.serials.admit(FOLDER));
    host.confirm(5, 6);
    assert!(host.volumes.serials.admit(FOLDER));
}

#[tokio::test]
async fn copies_are_listed_without_the_volumes() {
    let host =
        Host::with("touch own; cd ..; mkdir -p _wal.3.0 _snapshot.4 _repository.5/keys; : >_repository.5/keys/k");
    let listing = host.output(Transfer::ListCopies { app: "shop".parse().unwrap() }).await.unwrap();
    let paths = BTreeSet::from_iter(str::from_utf8(&listing).unwrap().lines());
    assert_eq!(paths, ["shop/_repository.5/keys/k", "shop/_snapshot.4", "shop/_wal.3.0"].into());
}
