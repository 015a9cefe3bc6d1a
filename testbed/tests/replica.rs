//! An app with a replicated volume on the three-site lab.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::lab::{Journal, Role, Site};
use pontoon_testbed::world::{Scenario, World};
use pontoon_testbed::{scenarios, until};

pub const WITH_A_HOME: &[Scenario] = scenarios![
    a_short_cut_loses_no_write,
    protect_makes_the_failover_automatic_and_waits_until_it_is,
    the_app_leaves_a_site_that_is_killed_or_cut_off_and_never_runs_twice,
    the_lease_ends_without_the_agent_and_a_flapping_link_never_gives_two_writers,
    full_disks_and_a_blackout_leave_a_usable_replica
];
pub const IN_THREE_SITES: &[Scenario] = scenarios![
    the_app_keeps_serving_without_its_replica_or_the_controllers_and_moves_without_loss,
    the_app_restarts_without_loss_when_its_mirror_is_killed
];

/// Longer than a lease.
const OUTAGE: Duration = Duration::from_secs(30);
/// Well below a restart after a lost lease, and loose enough for a busy machine.
const SHORT_PAUSE: Duration = Duration::from_secs(5);

/// For the state to say that an app goes on without its replica.
const WITHOUT_REPLICA: Duration = Duration::from_secs(7);

/// Causes a fault of the site with the volume, and ends it once the app runs elsewhere.
fn fail_over(
    journal: &Journal,
    what: &str,
    cause: impl Fn(Site) -> Result<()>,
    end: impl Fn(Site) -> Result<()>,
) -> Result<()> {
    let ((old, _), begun) = (journal.sites()?, Instant::now());
    cause(old)?;
    journal.until_left(old)?;
    let pause = journal.longest_pause(begun);
    end(old)?;
    journal.lab.until_hosts_up()?;
    let lost = journal.check()?;
    ensure!(lost.is_zero(), "{what} has lost the writes of {lost:?}");
    eprintln!("{what}: down for {pause:.1?}");
    Ok(())
}

fn the_app_leaves_a_site_that_is_killed_or_cut_off_and_never_runs_twice(world: &World) -> Result<()> {
    let journal = &world.journal;
    journal.until_in_sync()?;
    let (lab, machines) = (&journal.lab, &journal.lab.machines);
    lab.move_leader(journal.sites()?.0)?;
    fail_over(journal, "a power cut", |site| machines.power_off(&[site]), |site| machines.power_on(&[site]))?;
    let shown = lab.ok(&["volume", "show", "--app", Journal::NAME])?;
    ensure!(shown.contains("took over, with every answered write"), "{shown}");

    journal.until_in_sync()?;
    lab.move_leader(journal.sites()?.0)?;
    let heal = |_| {
        sleep(Duration::from_secs(90));
        lab.heal()
    };
    fail_over(journal, "a partition", |site| lab.cut_off(site), heal)
}

fn a_short_cut_loses_no_write(world: &World) -> Result<()> {
    let journal = &world.journal;
    let lab = &journal.lab;
    journal.until_in_sync()?;
    lab.move_leader(journal.sites()?.1)?;
    let newest_loss = || anyhow::Ok(journal.data()?.leftovers.iter().filter_map(|one| one.has_writes_after).max());
    let earlier = newest_loss()?;
    let (lost, status) = (journal.fail_over_by_short_cut()?, lab.run(&["status"])?.stdout);
    let is_reported = newest_loss()? > earlier || (earlier.is_none() && status.contains("may lack what it wrote"));
    ensure!(lost.is_zero() && !is_reported, "lost the writes of {lost:?}: {status}");
    Ok(())
}

fn the_lease_ends_without_the_agent_and_a_flapping_link_never_gives_two_writers(world: &World) -> Result<()> {
    let journal = &world.journal;
    journal.until_in_sync()?;
    let lab = &journal.lab;
    let signal = |signal| move |site| lab.signal(site, Role::Agent, signal);
    fail_over(journal, "a paused agent", signal(Signal::SIGSTOP), signal(Signal::SIGCONT))?;
    journal.until_in_sync()?;
    let (site, _) = journal.sites()?;
    for seconds in [2, 6, 11, 4, 15] {
        lab.cut_off(site)?;
        sleep(Duration::from_secs(seconds));
        lab.heal()?;
        sleep(Duration::from_secs(3));
    }
    lab.until_hosts_up()?;
    until("the failover to end", PATIENCE, || {
        let data = journal.data()?;
        ensure!(data.task.is_none(), "{data:?}");
        Ok(())
    })?;
    journal.check().map(drop)
}

fn the_app_keeps_serving_without_its_replica_or_the_controllers_and_moves_without_loss(world: &World) -> Result<()> {
    let journal = &world.journal;
    journal.until_in_sync()?;
    let (lab, (own, replica), begun) = (&journal.lab, journal.sites()?, Instant::now());
    lab.machines.power_off(&[replica])?;
    sleep(OUTAGE);
    let (pause, status) = (journal.longest_pause(begun), lab.run(&["status"])?.stdout);
    ensure!(pause < WITHOUT_REPLICA && status.contains("goes on without its replica"), "{pause:?}: {status}");
    lab.machines.power_on(&[replica])?;
    lab.until_hosts_up()?;
    journal.until_in_sync()?;

    let begun = Instant::now();
    Site::THREE.into_iter().try_for_each(|site| lab.stop_role(site, Role::Controller))?;
    lab.signal(own, Role::Agent, Signal::SIGKILL)?;
    lab.signal(replica, Role::Agent, Signal::SIGKILL)?;
    sleep(OUTAGE);
    Site::THREE.into_iter().try_for_each(|site| lab.start_role(site, Role::Controller))?;
    lab.until_hosts_up()?;
    let pause = journal.longest_pause(begun);
    ensure!(pause < SHORT_PAUSE && journal.sites()?.0 == own, "the app paused for {pause:?}");

    let moved = lab.ok(&["volume", "failover", "--app", Journal::NAME])?;
    ensure!(moved.contains("No write was lost") && journal.check()?.is_zero(), "{moved}");
    journal.until_in_sync()?;
    lab.ok(&["volume", "move", "--app", Journal::NAME])?;
    ensure!(journal.check()?.is_zero());
    Ok(())
}

fn the_app_restarts_without_loss_when_its_mirror_is_killed(world: &World) -> Result<()> {
    let journal = &world.journal;
    journal.until_in_sync()?;
    let (own, _) = journal.sites()?;
    let mirror = "-f '^pontoon-mirror .*/journal$'";
    for signal in ["KILL", "STOP"] {
        let before = journal.lab.machines.on(own, &format!("pgrep {mirror}"))?;
        journal.lab.machines.on(own, &format!("pkill -{signal} {mirror}"))?;
        until("another mirror", 2 * PATIENCE, || {
            ensure!(journal.lab.machines.on(own, &format!("pgrep {mirror}"))? != before, "it is still there");
            Ok(())
        })?;
        journal.until_served()?;
        journal.until_in_sync()?;
        ensure!(journal.check()?.is_zero() && journal.sites()?.0 == own);
    }
    let machines = &journal.lab.machines;
    fail_over(journal, "a power cut after that", |site| machines.power_off(&[site]), |site| machines.power_on(&[site]))
}

fn full_disks_and_a_blackout_leave_a_usable_replica(world: &World) -> Result<()> {
    let journal = &world.journal;
    journal.until_in_sync()?;
    let (lab, machines, (own, replica)) = (&journal.lab, &journal.lab.machines, journal.sites()?);
    until("the replica to fail", 2 * PATIENCE, || {
        // Each time, since an agent with a full disk removes unused images and build caches.
        machines.disk(replica)?.fill()?;
        sleep(Duration::from_millis(500));
        let error = journal.data()?.replica.and_then(|replica| replica.error);
        ensure!(error.as_ref().is_some_and(|why| why.contains("space")), "{error:?}");
        Ok(())
    })?;
    journal.until_served()?;
    machines.disk(replica)?.make_room()?;
    journal.until_in_sync()?;
    until("the app's writes to fail", 2 * PATIENCE, || {
        machines.disk(own)?.fill()?;
        let since = Instant::now();
        sleep(Duration::from_secs(2));
        ensure!(journal.written().last().is_none_or(|last| last.sent < since), "it still takes numbers");
        Ok(())
    })?;
    machines.disk(own)?.make_room()?;
    journal.until_served()?;
    journal.until_in_sync()?;
    ensure!(journal.check()?.is_zero());

    machines.power_off(&Site::THREE)?;
    machines.power_on(&own.others())?;
    journal.until_left(own)?;
    machines.power_on(&[own])?;
    lab.until_hosts_up()?;
    journal.check().map(drop)
}

fn protect_makes_the_failover_automatic_and_waits_until_it_is(world: &World) -> Result<()> {
    let journal = &world.journal;
    let lab = &journal.lab;
    journal.until_in_sync()?;
    lab.ok(&["volume", "replicas", "2", "--failover", "manual", "--app", Journal::NAME])?;
    let protected = lab.run(&["protect", Journal::NAME, "--yes"])?;
    ensure!(protected.stderr.contains("gets automatic failover to its replica"), "{protected:?}");
    ensure!(protected.stdout.contains("journal fails over to"), "{protected:?}");

    let refused = lab.run(&["db", "replicas", Journal::NAME, "1"])?.failed(1)?;
    ensure!(refused.contains("there is no service") && journal.data()?.replica.is_some(), "{refused}");
    let repeated = lab.ok(&["volume", "replicas", "2", "--app", Journal::NAME])?;
    ensure!(repeated.contains("auto failover") && repeated.contains("in sync"), "{repeated}");
    Ok(())
}
