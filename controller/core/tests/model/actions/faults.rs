//! Time, failures, and what happens to the whole cluster.

use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::data::older_volumes::Holder;
use pontoon_core::level;
use pontoon_core::operations::rescue::Circumstances;
use pontoon_core::operations::steps;
use pontoon_model::operations::drill::Drill;

use super::*;
use pontoon_simulator::cluster::target::File;
use pontoon_simulator::cluster::{HOSTS, person};
use pontoon_simulator::oracles;

fn wait(cluster: &mut Cluster, minutes: u64) -> Option<()> {
    cluster.tell(format!("{} h {} min pass", minutes / 60, minutes % 60));
    cluster.now = cluster.now.plus(Duration::from_mins(minutes));
    Some(())
}

pub fn wait_minutes(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    wait(cluster, dice.of(&[6, 6, 20, 90]))
}

pub fn wait_days(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    wait(cluster, 60 * dice.of(&[25, 47, 49, 7 * 24]))
}

pub fn change_leader(cluster: &mut Cluster, _: &mut Dice) -> Option<()> {
    cluster.tell("the leader changes");
    cluster.change_leader();
    Some(())
}

pub fn finalize_upgrade(cluster: &mut Cluster, _: &mut Dice) -> Option<()> {
    // What the former level has let through shows its conflicts first.
    cluster.settle();
    oracles::after_step(cluster);
    (cluster.state.feature_level() + 1..=level::NEWEST).try_for_each(|to| cluster.send(RaiseFeatureLevel { to }));
    oracles::after_upgrade(cluster);
    Some(())
}

pub fn cancel(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let operation = dice.recent(cluster.state.running_operations())?;
    cluster.request(format!("cancel {}", operation.plan.title()), CancelOperation { operation: operation.id })
}

pub fn crash(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, is_live)?;
    cluster.tell(format!("the servos of {app} crash"));
    cluster.crash(&app);
    Some(())
}

pub fn fail_next_start(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = any_app(cluster, dice)?;
    cluster.tell(format!("the next servo of {app} will exit at its start"));
    cluster.failing_starts.insert(app);
    Some(())
}

pub fn fail_next_task(cluster: &mut Cluster, _: &mut Dice) -> Option<()> {
    cluster.tell("the next volume task will fail");
    cluster.fails_next_task = true;
    Some(())
}

pub fn lose_host(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let host: HostName = name(dice.named(HOSTS)?);
    cluster.agents.remove(&host)?;
    cluster.tell(format!("host {host} loses power"));
    Some(())
}

pub fn reboot_host(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    lose_host(cluster, dice)?;
    cluster.settle();
    mend_hosts(cluster, dice)
}

pub fn drain_host(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    cluster.send(DrainHost { host: name(dice.named(HOSTS)?), drain: true })
}

pub fn mend_hosts(cluster: &mut Cluster, _: &mut Dice) -> Option<()> {
    cluster.tell("all hosts are back");
    cluster.start_machines();
    for host in cluster.state.clone().hosts().filter(|host| host.facts.drained_since.is_some()) {
        cluster.send(DrainHost { host: host.name.clone(), drain: false });
    }
    Some(())
}

pub fn drill(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let drill = Drill { site: name(dice.of(&HOSTS)), predicted: vec![], probes: vec![], unprobed: vec![] };
    cluster.start("drill", steps::drill(drill, person()), None)
}

pub fn damage_snapshot(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = data_owner(cluster, dice)?;
    let snapshot = dice.recent(&cluster.state.copies_of(&app)?.snapshots)?.clone();
    match snapshot.added {
        Some(_) => cluster.send(NoteDamaged { app, location: snapshot.location, why: "a bad chunk".into() }),
        None => {
            cluster.remove_file(&snapshot.location.place, &File::Snapshot(snapshot.digest));
            cluster.send(NoteLosses { losses: [(app, [(snapshot.number, Some(Loss::Files))].into())].into() })
        }
    }
}

/// Only the serial goes back. `tests/older_disks.rs` is about the files.
pub fn turn_disk_back(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = volume_owner(cluster, dice)?;
    let folders = Holder::source(cluster.state.volumes_of(&app)?).paths();
    cluster.send(NoteCopy { app: app.clone(), folders: folders.clone(), copy: LastCopy::at(9, CopyKind::Snapshot) });
    cluster.send(NoteOlderFolders { app, folders, found: 4, of_replica: 0, may_have_changed: !dice.one_in(3) })
}

/// All machines are lost, and new ones get their names.
pub fn rescue(cluster: &mut Cluster, _: &mut Dice) -> Option<()> {
    let target = cluster.state.backups()?.target.clone();
    let sites = HOSTS.map(name).into();
    let circumstances = Circumstances { is_rehearsal: false, target, sites, base_domain: None };
    cluster.state = cluster.state.clone().into_next_epoch(None, cluster.now).into_rescue(&circumstances);
    (cluster.agents, cluster.leader) = Default::default();
    oracles::note_disaster(cluster);
    cluster.start_machines();
    cluster.check_target();
    cluster.start("all machines are lost; rescue", steps::rescue(person()), None)
}
