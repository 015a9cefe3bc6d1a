//! Disks whose fdatasync takes a tenth of a second or more, through the kernel's throttle of block devices for one
//! controller's process and its own disk.

use anyhow::{Context, Result, ensure};
use pontoon_api::call;
use pontoon_testbed::controllers::{Controllers, Kind};
use pontoon_testbed::disk::Slow;
use pontoon_testbed::skip::{can_or_skip, disks_or_skip};
use pontoon_testbed::until;

use super::workload::{PATIENCE, Workload};
use super::{few, rounds, some};

/// Write requests per second. A group commit takes three or four, which is about 100 ms: as long as a heartbeat of the
/// `lan` profile, and shorter than its election timeout, within which a vote must be on disk.
const WRITES: u32 = 40;

/// Half the duration of such a flush, and far more than on any other disk of these tests.
const SLOW_FLUSH_US: u64 = 50_000;

fn slow(controllers: &Controllers, one: usize) -> Result<Slow> {
    let pid = controllers.processes[one].pid().context("it does not run")?;
    controllers.disks[one].slow(controllers.name(one), pid, WRITES)
}

/// Waits until `one` has measured that its flushes are slow.
fn until_slow(controllers: &Controllers, one: usize) -> Result<()> {
    until("flushes to be slow", PATIENCE, || {
        let rows = controllers.get(one, call::list_controllers())?;
        let row = rows.as_array().context("not a list")?.iter().find(|row| row["name"] == controllers.name(one));
        let flush = row.and_then(|row| row["timing"]["flush_us"].as_u64()).context("not measured")?;
        ensure!(flush >= SLOW_FLUSH_US, "the slowest take {flush} us");
        Ok(())
    })
}

#[test]
fn one_slow_disk_does_not_stop_writes_and_three_only_slow_them_down() -> Result<()> {
    if !disks_or_skip("slow disks") {
        return Ok(());
    }
    let mut controllers = Controllers::start(&Kind { disk_mib: Some(64), ..Kind::of(3) })?;
    if !can_or_skip("slow disks", slow(&controllers, 0).map(drop)) {
        return Ok(());
    }
    let workload = Workload::start(&controllers)?;
    for _ in 0..rounds(1, 5) {
        let leader = controllers.until_whole()?;
        for one in [leader, controllers.others(leader)[0]] {
            let slow = slow(&controllers, one)?;
            workload.until_more(some())?;
            until_slow(&controllers, one)?;
            drop(slow);
        }
        let all = controllers.all().map(|one| slow(&controllers, one)).collect::<Result<Vec<_>>>()?;
        workload.until_more(some())?;
        // Killed in the middle of a slow flush.
        let leader = controllers.until_led(&controllers.all().collect::<Vec<_>>())?;
        controllers.kill(&[leader])?;
        workload.until_more(few())?;
        drop(all);
        controllers.restart(&[leader])?;
        workload.until_more(few())?;
    }
    workload.finish(&mut controllers).map(drop)
}
