//! Follows the advice. Each case causes a problem on a simulated cluster, and takes each of its actions through the
//! dashboard. The action must be accepted, break no oracle of the model test, and end the problem.

mod apps;
mod backups;
mod refusals;
mod scene;
mod volumes;

use std::collections::BTreeSet;

use pontoon_api::problems::ProblemKind as Kind;
use pontoon_api::states::FindingCode;
use scene::Scene;

/// They need real machines, and `testbed/tests/advice.rs` has them.
const OF_LOST_MACHINES: [Kind; 3] = [Kind::ControllerDown, Kind::HostLost, Kind::BalancerDisconnected];

macro_rules! cases {
    ($($kind:ident: $($module:ident::$cause:ident),+;)*) => {
        const FOLLOWED: &[Kind] = &[$(Kind::$kind),*];

        $($(
            #[tokio::test]
            async fn $cause() {
                follow(Kind::$kind, $module::$cause).await;
            }
        )+)*
    };
}

cases! {
    NoHosts: apps::all_hosts_are_drained;
    ProjectNetworkOpen: apps::a_network_is_open;
    ProjectDiskFull: apps::a_project_is_above_its_quota;
    BaseImageStale: apps::a_base_image_is_stale;
    RenewalBlocked: apps::files_block_a_renewal;
    ProcessOutOfMemory: apps::a_servo_is_killed_for_its_memory;
    JobFailed: apps::a_job_fails;
    JobMissed: apps::a_job_is_missed;
    GitSyncFailing: apps::a_repository_cannot_be_read;
    GitDeployFailed: apps::a_commit_fails;
    CertificateMissing: apps::an_order_keeps_failing;
    NotProtected: volumes::a_volume_has_no_replica, volumes::a_database_has_no_standby,
        apps::the_other_hosts_are_drained;
    VolumeHostLost: volumes::only_a_snapshot_is_left, volumes::a_replica_is_left, volumes::an_archive_is_left,
        volumes::a_standby_is_left;
    ServiceNotReady: volumes::one_member_is_left;
    VolumeBlocksDrain: volumes::a_move_fails_in_a_drain;
    AdoptionFailed: volumes::an_adoption_fails;
    FilesUndecided: volumes::files_are_set_aside, volumes::files_are_set_aside_on_a_lost_host;
    SnapshotFailed: volumes::a_snapshot_fails;
    NoRemoteSnapshot: volumes::a_second_host_joins_after_a_snapshot;
    TestRestoreFailed: volumes::the_dump_of_a_service_cannot_be_loaded;
    DumpFailed: volumes::the_dump_of_an_image_cannot_be_loaded;
    WritesLost: volumes::a_host_returns_after_a_restore;
    VolumeWentBack: volumes::a_disk_goes_back;
    OlderVolumeReplaced: volumes::an_unchanged_disk_goes_back;
    StateNotInTarget: backups::the_first_backup_fails;
    DataNotInTarget: backups::the_first_snapshot_fails, backups::files_are_in_no_volume;
    SnapshotMissing: backups::a_drive_with_snapshots_is_not_mounted;
    BackupMissing: backups::a_drive_with_backups_is_not_mounted;
    BackupTargetUnusable: backups::a_check_fails;
}

async fn follow(kind: Kind, cause: fn(&mut Scene)) {
    for choice in 0.. {
        let mut scene = Scene::start().await;
        cause(&mut scene);
        // Otherwise the cluster could end it by itself, and the action prove nothing.
        scene.sim.settle();
        let problems = scene.problems().await;
        let problem = problems.iter().find(|problem| problem.kind == kind && !problem.actions.is_empty());
        let problem = problem.unwrap_or_else(|| panic!("no {kind} with an action among {problems:#?}"));
        let (offer, step) = (&problem.actions[choice], problem.next_step.as_deref().unwrap());
        assert!(step.contains(&format!("`{}`", offer.command)), "{step} lacks {}", offer.command);

        scene.take(offer).await;
        let mut left = scene.problems().await.into_iter().find(|other| other.id() == problem.id());
        if let Some(next) = left.take_if(|_| scene.is_ended_only_by_first_action && choice > 0) {
            scene.take(&next.actions[0]).await;
            left = scene.problems().await.into_iter().find(|other| other.id() == problem.id());
        }
        assert_eq!(left, None, "after {}:\n{}", offer.command, scene.sim.story.join("\n"));
        if choice + 1 == problem.actions.len() {
            return;
        }
    }
}

/// The other findings need real apps, and `testbed/tests/advice.rs` has them.
#[tokio::test]
async fn more_memory_ends_the_finding_of_a_killed_servo() {
    let mut scene = Scene::start().await;
    apps::a_servo_is_killed_for_its_memory(&mut scene);
    let finding = scene.findings().await.remove(0);
    assert_eq!(finding.code, FindingCode::LowMemory);
    scene.take(&finding.actions[0]).await;
    assert_eq!(scene.findings().await, []);
}

#[test]
fn each_kind_with_an_action_has_a_case() {
    let followed = BTreeSet::from_iter(FOLLOWED.iter().chain(&OF_LOST_MACHINES));
    assert_eq!(followed, BTreeSet::from_iter(Kind::WITH_ACTION));
}
