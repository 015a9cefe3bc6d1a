//! What the cluster says of its backup target is compared with the files there.

use pontoon_core::data::{readiness, restorable};
use pontoon_core::operations::rescue::{Circumstances, inventory};
use pontoon_core::{State, level};
use pontoon_model::*;

use crate::cluster::target::Target;
use crate::cluster::{Cluster, HOSTS, open};
use crate::coverage::Depth;
use crate::name;

pub fn check(cluster: &mut Cluster, state: &State) {
    // Earlier levels only estimate what the target holds.
    let Some(row) = state.backups().filter(|_| state.feature_level() >= level::STORED_STATE) else { return };
    let target = cluster.targets.get(&row.target.url).cloned().unwrap_or_default();
    let parts = readiness::parts(state, &[].into(), cluster.now);
    for found in false_promises(&parts, &target, &row.target, cluster.now) {
        cluster.breaks("a rescue brings back what the cluster calls stored", found);
    }
    if row.check.files_at.is_some() {
        for found in falsely_restorable(state, &target, &row.target) {
            cluster.breaks("what is shown as restorable is in the target", found);
        }
    }
    for owner in state.volumes().filter(|row| !row.volumes.is_empty()).map(|row| &row.app) {
        if !parts.iter().any(|part| part.kind != RescuePartKind::Build && part.name.as_ref() == Some(owner)) {
            cluster.breaks("the answer about a rescue names all data", owner.to_string());
        }
    }
    let has_moved = |part: &RescuePart| {
        let is_former = |one: &VolumeSnapshot| restorable::obstacle(state, &one.location.place).is_some();
        let copies = part.name.as_ref().and_then(|app| state.copies_of(app));
        part.data_at.is_some() && copies.is_some_and(|copies| copies.snapshots.iter().any(is_former))
    };
    if parts.iter().any(has_moved) {
        cluster.coverage.reached(&Depth::DataInSecondTarget);
    }
}

/// Takes the first step of `pontoon rescue`, with nothing but the target and the kit.
fn false_promises(parts: &[RescuePart], target: &Target, kit: &BackupTarget, now: Timestamp) -> Vec<String> {
    let is_promised = |part: &&RescuePart| part.state == Readiness::Stored || part.data_at.is_some();
    let promised = parts.iter().filter(is_promised).filter(|part| part.kind != RescuePartKind::Kit);
    let opens = |(_, passphrase): &&(State, String)| *passphrase == open(&kit.passphrase);
    let Some((stored, _)) = target.latest.as_ref().filter(opens).filter(|_| !target.backups.is_empty()) else {
        return promised.map(|part| format!("{}, although the target has no state", part.title())).collect();
    };
    let sites = HOSTS.map(name).into();
    let circumstances = Circumstances { is_rehearsal: false, target: kit.clone(), sites, base_domain: None };
    let has_bundle = |digest: &Digest| target.bundles.contains(digest);
    let restored = stored.clone().into_next_epoch(None, now);
    let found = inventory(&restored, &circumstances, &target.losses(stored, kit), &has_bundle, now);
    let is_kept = |part: &RescuePart| {
        let Some(app) = &part.name else { return true };
        if part.kind == RescuePartKind::Build {
            return stored
                .live_release(app)
                .is_some_and(|live| live.blobs_for(None).all(|one| has_bundle(&one.digest)));
        }
        let data_at = found.parts.iter().find(|found| found.name == *app).and_then(|found| found.data_at);
        part.data_at.is_some() && data_at >= part.data_at
    };
    promised.filter(|part| !is_kept(part)).map(RescuePart::title).collect()
}

fn falsely_restorable(state: &State, target: &Target, own: &BackupTarget) -> Vec<String> {
    let (losses, mut found) = (target.losses(state, own), Vec::new());
    for app in state.copies().map(|row| &row.app) {
        let shown = restorable::copies(state, app);
        for snapshot in shown.snapshots.iter().filter(|snapshot| snapshot.loss.is_none()) {
            let is_elsewhere = |place: &Place| matches!(place, Place::Storage(url) if *url != own.url);
            let mut places = shown.wal_after(snapshot).map(|series| &series.place).chain([&snapshot.location.place]);
            if places.any(is_elsewhere) || losses[app].get(&snapshot.number).is_some_and(Option::is_some) {
                found.push(format!("snapshot {} of {app}", snapshot.number));
            }
        }
    }
    found
}
