//! Replicated services, on simulated machines.

mod default_standby;
mod machines;
mod older_disks;
mod simulation;
mod troubles;
mod two_members;
mod valkey;

use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::data::replication::Survives;
use pontoon_core::planner::op::ReplicationChange as Change;
use pontoon_core::view::internal_names;
use pontoon_core::{RejectedKind, State, check};
use pontoon_model::*;

use crate::common::refused;
use machines::{Cluster, add_host, name};

const THREE_SITES: [&str; 3] = ["a/east", "b/west", "c/north"];

fn settled(hosts: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(hosts);
    run_until_settled(&mut cluster);
    cluster
}

#[track_caller]
fn run_until_settled(cluster: &mut Cluster) {
    cluster.changes.clear();
    cluster.run(20);
    assert!(cluster.members().is_settled(), "{:?}", cluster.members().row);
    assert_eq!((cluster.lost(), check::violations(&cluster.world.state)), (vec![], vec![]));
    assert!(cluster.world.plan().ops.is_empty());
}

fn primary(cluster: &Cluster) -> String {
    cluster.primary_host().unwrap().to_owned()
}

fn standbys(cluster: &Cluster) -> Vec<String> {
    cluster.members().standbys().map(|(_, member)| member.host.to_string()).collect()
}

fn count(cluster: &Cluster, which: fn(&Change) -> bool) -> usize {
    cluster.changes.iter().filter(|change| which(change)).count()
}

fn last_phase(cluster: &Cluster) -> Phase {
    cluster.world.state.deployments().last().unwrap().phase.clone()
}

#[test]
fn members_spread_over_sites_and_say_what_they_survive() {
    let cluster = settled(&["a/east", "b/east", "c/west", "d/west", "e/north"]);
    assert_eq!((cluster.member_hosts(), cluster.members().survives()), (vec!["a", "c", "e"], Survives::Site));
    let state = &cluster.world.state;
    assert_eq!(State::from_records(state.to_records().map(Result::unwrap)).unwrap().replications().count(), 1);

    let mut cluster = settled(&["a/east", "b/east", "c/west"]);
    assert_eq!(cluster.members().survives(), Survives::Host);
    add_host(&mut cluster.world, "d/north");
    cluster.hosts.push(name("d"));
    run_until_settled(&mut cluster);
    assert_eq!(cluster.members().survives(), Survives::Site);
}

#[test]
fn an_outage_of_one_member_is_survived_and_one_of_two_is_not() {
    use pontoon_core::what_if::outage::Effect::{ElectsPrimary, LosesMembers, LosesVolumes};
    let cluster = settled(&THREE_SITES);
    let (primary, standbys) = (primary(&cluster), standbys(&cluster));
    let [one, other] = [&*standbys[0], &standbys[1]];
    let effects = |hosts: &[&str], has_quorum| crate::outages::effects(&cluster.world, hosts, has_quorum);
    assert_eq!(effects(&[one], false), []);
    assert_eq!(effects(&[&primary], true), [ElectsPrimary]);
    assert_eq!(effects(&[&primary], false), [LosesMembers { left: 2 }]);
    assert_eq!(
        [effects(&[one, other], true), effects(&[&primary, one], true)],
        [[LosesMembers { left: 1 }], [LosesMembers { left: 1 }]]
    );
    assert_eq!(effects(&[&primary, one, other], true), [LosesVolumes { copy: None, why: None }]);
}

#[test]
fn too_few_hosts_are_refused() {
    let mut world = Cluster::single(&["a/east", "b/west"]);
    refused(
        world.apply(SetReplicated::new(name("db"), Some(Layout::Three))),
        RejectedKind::Conflict,
        "only 2 can run db",
    );
    assert!(world.state.replication_of(&name("db")).is_none());
}

#[test]
fn a_lost_primary_is_replaced_before_its_host_counts_as_lost_and_returns_as_a_standby() {
    let mut cluster = settled(&THREE_SITES);
    let old = primary(&cluster);
    cluster.lose(&old);
    cluster.run(6);
    assert!(cluster.members().is_serving() && primary(&cluster) != old && !cluster.members().can_fail_over());
    let state = &cluster.world.state;
    assert_eq!(state.volumes_of(&name("db")).unwrap().host.as_str(), primary(&cluster));
    assert_eq!(state.server_of(&name("db")).unwrap().host.as_str(), primary(&cluster));
    cluster.mend();
    run_until_settled(&mut cluster);
    assert_eq!(count(&cluster, |change| matches!(change, Change::Add { .. } | Change::Depose { .. })), 0);
}

#[test]
fn a_primary_is_left_alone_while_no_election_could_end() {
    let mut cluster = settled(&THREE_SITES);
    let (epoch, before) = (cluster.members().row.term.epoch, cluster.acknowledged.len());
    cluster.world.silent = vec![name(&primary(&cluster)), name(&standbys(&cluster)[0])];
    cluster.run(20);
    assert!(cluster.members().row.term.epoch == epoch && cluster.acknowledged.len() >= before + 80);
}

#[test]
fn no_restore_is_advised_while_a_member_has_newer_data() {
    let mut cluster = settled(&THREE_SITES);
    cluster.world.silent = vec![name(&primary(&cluster)), name(&standbys(&cluster)[0])];
    cluster.run(20);
    let failover = VolumeAction::UseReplica { how: Default::default(), synced_at: None };
    for action in [VolumeAction::Snapshot, failover] {
        refused(
            cluster.world.apply(StartVolumeTask::new(name("db"), action)),
            RejectedKind::Conflict,
            "another member",
        );
    }
}

#[test]
fn the_last_member_waits_until_it_is_forced() {
    let mut cluster = settled(&THREE_SITES);
    let (last, kept) = cluster.members().standbys().next().map(|(id, member)| (id, member.clone())).unwrap();
    let force = ForcePrimary { app: name("db"), member: last };
    cluster.world.apply(StartVolumeTask::new(name("db"), VolumeAction::Snapshot)).unwrap();
    refused(cluster.world.apply(force.clone()), RejectedKind::Conflict, "nothing to force");
    cluster.lose(&primary(&cluster));
    cluster.lose(&standbys(&cluster)[1]);
    cluster.world.tick(Duration::from_secs(3600));
    cluster.run(20);
    assert!(!cluster.members().is_serving() && cluster.members().row.members.len() == 3);
    refused(cluster.world.apply(SetReplicated::new(name("db"), None)), RejectedKind::Conflict, "not serving");

    cluster.world.apply(force).unwrap();
    cluster.world.converge();
    let (state, db) = (&cluster.world.state, name("db"));
    assert_eq!(state.copies_of(&db).unwrap().failures(&VolumeAction::Snapshot).count(), 1, "the backup gives way");
    let spec = crate::common::assignment(state, &kept.host).servos.remove(0);
    assert!(!spec.env.contains_key(ReplicationRow::MEMBER_VARIABLE) && spec.member.unwrap().standalone);
    assert_eq!(spec.volumes["/data"], VolumeMount { folder: format!("db/data.{}", kept.generation), must_exist: true });
    let leftovers = &state.copies_of(&db).unwrap().leftovers;
    assert!(leftovers.len() == 2 && leftovers.iter().all(|leftover| leftover.delete_at.is_none()), "{leftovers:?}");
}

#[test]
fn a_member_is_replaced_after_half_an_hour_and_at_once_if_its_data_is_gone() {
    let mut cluster = settled(&["a/east", "b/west", "c/north", "d/south"]);
    let away = standbys(&cluster).remove(0);
    cluster.lose(&away);
    cluster.run(10);
    cluster.world.tick(Duration::from_secs(29 * 60));
    cluster.run(5);
    assert!(cluster.member_hosts().contains(&&*away) && cluster.member_hosts().len() == 3);
    cluster.world.tick(Duration::from_secs(60));
    run_until_settled(&mut cluster);
    assert!(!cluster.member_hosts().contains(&&*away));

    cluster.wipe(&name(&primary(&cluster)));
    run_until_settled(&mut cluster);
    assert_eq!(count(&cluster, |change| matches!(change, Change::Remove { .. })), 1);
}

#[test]
fn a_restart_is_one_switchover_and_needs_all_members() {
    let mut cluster = settled(&THREE_SITES);
    let before: Vec<ServoId> = cluster.world.state.servos().map(|servo| servo.id).collect();
    cluster.world.apply(Restart { app: name("db") }).unwrap();
    cluster.changes.clear();
    for _ in 0..20 {
        cluster.run(1);
        assert!(cluster.world.state.servos().filter(|servo| servo.desired.is_run()).count() >= 2);
    }
    assert!(cluster.world.state.servos().all(|servo| !before.contains(&servo.id)));
    assert_eq!(count(&cluster, |change| matches!(change, Change::HandOver { .. })), 1);
    assert_eq!(count(&cluster, |change| matches!(change, Change::Depose { .. })), 1);
    assert!(matches!(last_phase(&cluster), Phase::Done { .. }));

    cluster.lose(&standbys(&cluster)[0]);
    cluster.run(10);
    cluster.world.apply(Restart { app: name("db") }).unwrap();
    let written = cluster.acknowledged.len();
    cluster.run(2);
    let waiting = cluster.world.plan().waiting;
    assert!(waiting[&name("db")].iter().any(|why| why.contains("is not running")), "{waiting:?}");
    cluster.run(60);
    assert!(matches!(last_phase(&cluster), Phase::Failed { reason, .. } if reason.contains("is not running")));
    assert_eq!(cluster.acknowledged.len(), written + 62 * 4);
}

#[test]
fn a_restart_does_not_wait_for_ever_for_a_standby_that_runs_but_does_not_replicate() {
    let mut cluster = settled(&THREE_SITES);
    cluster.cut_off.insert(name(&standbys(&cluster)[0]));
    cluster.run(1);
    cluster.world.apply(Restart { app: name("db") }).unwrap();
    cluster.run(62);
    assert!(matches!(last_phase(&cluster), Phase::Failed { reason, .. } if reason.contains("does not replicate")));
}

#[test]
fn a_deployment_fails_if_its_members_go_down_when_they_are_promoted() {
    let mut cluster = settled(&THREE_SITES);
    cluster.world.apply(Restart { app: name("db") }).unwrap();
    cluster.bad_deployment = cluster.world.state.app(&name("db")).unwrap().deployment;
    cluster.run(30);
    assert!(
        matches!(last_phase(&cluster), Phase::Failed { reason, .. } if reason.contains("went down as the primary"))
    );
    run_until_settled(&mut cluster);
    assert!(cluster.world.state.servos().all(|servo| Some(servo.deployment) != cluster.bad_deployment));
}

#[test]
fn a_service_that_was_stopped_elects_a_primary_again_unless_its_volume_was_removed() {
    let mut cluster = settled(&THREE_SITES);
    let scale = |cluster: &mut Cluster, count| {
        let (app, process) = (name("db"), ProcessName::web());
        let command = SetScale { app, process, anywhere: Some(count), in_site: None, memory: None, cpu: None };
        cluster.world.apply(command).unwrap();
        cluster.run(2);
    };
    scale(&mut cluster, 0);
    assert_eq!(cluster.world.state.servos().count(), 0);
    scale(&mut cluster, 1);
    run_until_settled(&mut cluster);

    scale(&mut cluster, 0);
    cluster.world.apply(RemoveVolume { app: name("db"), volume: "data".into() }).unwrap();
    assert!(cluster.members().row.members.is_empty());
    assert_eq!(cluster.world.state.copies_of(&name("db")).unwrap().leftovers.len(), 3);
}

#[test]
fn a_drained_host_is_emptied_with_or_without_a_spare_one() {
    for hosts in [&THREE_SITES[..], &["a/east", "b/west", "c/north", "d/south"]] {
        let mut cluster = settled(hosts);
        let host: HostName = name(&primary(&cluster));
        cluster.world.apply(DrainHost { host: host.clone(), drain: true }).unwrap();
        cluster.run(20);
        assert!(cluster.members().is_serving() && cluster.world.state.servos_on(&host).next().is_none());
        assert_eq!(cluster.members().is_settled(), hosts.len() == 4);

        // The next one has to wait for the first.
        let next: HostName = name(&standbys(&cluster).into_iter().find(|other| other != host.as_str()).unwrap());
        cluster.world.apply(DrainHost { host: next.clone(), drain: true }).unwrap();
        cluster.run(10);
        assert_eq!(cluster.world.state.servos_on(&next).count(), usize::from(hosts.len() == 3));
        cluster.world.apply(DrainHost { host, drain: false }).unwrap();
        cluster.run(20);
        assert!(cluster.members().is_serving() && cluster.world.state.servos_on(&next).next().is_none());
    }
}

#[test]
fn a_link_writes_to_the_primary_and_reads_from_the_nearest_standby() {
    let mut cluster = settled(&THREE_SITES);
    let near: HostName = name(&standbys(&cluster)[1]);
    let table = internal_names::table(&cluster.world.state, &near);
    let ranked = |port| {
        let mut targets = table.apps[&name("db")].targets(ReplicationRow::MEMBERS_NAME, port).unwrap().clone();
        targets.sort_by_key(|target| target.rank);
        targets.into_iter().map(|target| target.host.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(ranked(5432), [primary(&cluster)]);
    assert_eq!(ranked(5433), [near.to_string(), standbys(&cluster).remove(0), primary(&cluster)]);

    cluster.world.apply(DestroyApp { name: name("db") }).unwrap();
    let state = &cluster.world.state;
    assert!(state.replications().next().is_none() && state.copies_of(&name("db")).unwrap().leftovers.len() == 3);
}

#[test]
fn the_first_switchover_waits_for_the_archive_and_for_a_running_backup() {
    let (mut cluster, app) = (Cluster::new(&THREE_SITES), name::<AppName>("db"));
    let server = cluster.world.state.server_of(&app).unwrap().id;
    let position = ArchivePosition { system: 1, timeline: 1, lsn: 0 };
    let begin = ArchiveStep::Begin { server, after: None, position };
    cluster.world.apply(AdvanceWalArchive { app: app.clone(), step: begin }).unwrap();
    let history = cluster.world.state.index();
    let switchovers = |cluster: &mut Cluster| {
        cluster.run(20);
        count(cluster, |change| matches!(change, Change::HandOver { .. }))
    };
    assert_eq!(switchovers(&mut cluster), 0, "only the first server has the WAL from before the copies");

    cluster.world.apply(StartVolumeTask::new(app.clone(), VolumeAction::Snapshot)).unwrap();
    let attempt = cluster.world.state.index();
    let archived = ArchiveStep::Idle { history, at: cluster.world.now };
    cluster.world.apply(AdvanceWalArchive { app: app.clone(), step: archived }).unwrap();
    assert_eq!(switchovers(&mut cluster), 0);
    cluster.world.apply(AdvanceVolumeTask { app, attempt, step: TaskStep::Fail("it has ended".into()) }).unwrap();
    assert_eq!(switchovers(&mut cluster), 1);
}
