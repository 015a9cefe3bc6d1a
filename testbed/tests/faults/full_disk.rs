//! Controllers with full disks.

use anyhow::{Result, ensure};
use pontoon_api::call;
use pontoon_testbed::api::parsed;
use pontoon_testbed::controllers::{Controllers, Kind};
use pontoon_testbed::skip::disks_or_skip;
use pontoon_testbed::until;

use super::workload::{PATIENCE, Workload};
use super::{few, rounds, some};

/// Enough for the log of a short test.
const MIB: u64 = 64;

#[test]
fn controllers_with_full_disks_refuse_writes_with_a_clear_message_and_recover() -> Result<()> {
    if !disks_or_skip("full disks") {
        return Ok(());
    }
    let mut controllers = Controllers::start(&Kind { disk_mib: Some(MIB), ..Kind::of(3) })?;
    let workload = Workload::start(&controllers)?;
    for round in 0..rounds(2, 6) {
        workload.until_more(some())?;
        workload.forget_refusals();
        let leader = controllers.until_whole()?;
        let mut order = controllers.others(leader);
        // If the leader's disk is filled last, nothing is committed any more before it is reported full.
        order.insert(if round % 2 == 0 { 0 } else { order.len() }, leader);
        for &one in &order {
            controllers.disks[one].fill()?;
            if round % 2 == 1 && one != leader {
                until_said_to_be_full(&controllers, one, round)?;
            }
        }
        until("a write to be refused because the disk is full", PATIENCE, || {
            let refusals = workload.refusals();
            let full = |(status, why): &&(u16, String)| *status == 507 && why.contains("full");
            ensure!(refusals.iter().find(full).is_some(), "the last refusal: {:?}", refusals.last());
            Ok(())
        })?;
        for one in controllers.all() {
            ensure!(controllers.processes[one].is_running()?, "{} has ended", controllers.name(one));
            let (status, labels) = controllers.ask(one, call::show_labels(&parsed("oracle-0")))?;
            ensure!(status == 200, "what is there can be read on a full disk: {status} {labels}");
        }
        controllers.disks.iter().try_for_each(|disk| disk.make_room())?;
        workload.until_more(some())?;
        controllers.until_whole()?;
    }
    workload.finish(&mut controllers).map(drop)
}

/// Waits until `one` has logged once per round so far that its disk is full.
fn until_said_to_be_full(controllers: &Controllers, one: usize, round: usize) -> Result<()> {
    until("the full disk to be noticed", PATIENCE, || {
        let times = controllers.processes[one].log().matches("the disk of the Raft log is full").count();
        ensure!(times > round / 2, "{times} times");
        Ok(())
    })
}

#[test]
fn one_controller_with_a_full_disk_does_not_stop_writes() -> Result<()> {
    if !disks_or_skip("one full disk") {
        return Ok(());
    }
    let mut controllers = Controllers::start(&Kind { disk_mib: Some(MIB), ..Kind::of(3) })?;
    let workload = Workload::start(&controllers)?;
    for round in 0..rounds(2, 6) {
        workload.until_more(few())?;
        let leader = controllers.until_whole()?;
        let full = if round % 2 == 0 { controllers.others(leader)[0] } else { leader };
        controllers.disks[full].fill()?;
        // If it was the leader's disk, another controller leads now.
        workload.until_more(some())?;
        controllers.disks[full].make_room()?;
        controllers.until_whole()?;
    }
    workload.finish(&mut controllers).map(drop)
}

#[test]
fn a_controller_killed_with_a_full_disk_starts_again_when_there_is_room() -> Result<()> {
    if !disks_or_skip("killed with a full disk") {
        return Ok(());
    }
    let mut controllers = Controllers::start(&Kind { disk_mib: Some(MIB), ..Kind::of(3) })?;
    let workload = Workload::start(&controllers)?;
    workload.until_more(some())?;
    let leader = controllers.until_whole()?;
    let full = controllers.others(leader)[0];
    controllers.disks[full].fill()?;
    workload.until_more(some())?;
    controllers.kill(&[full])?;
    controllers.disks[full].make_room()?;
    controllers.restart(&[full])?;
    controllers.until_whole()?;
    workload.finish(&mut controllers).map(drop)
}
