//! Valkey with a streaming standby, under producers and workers in three sites.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::lab::queue::{Queue, Way, span};
use pontoon_testbed::lab::{MemberRole, Options, Role, Site};
use pontoon_testbed::{skip, until};

const WAYS: [Way; 4] = [Way::Plain, Way::Confirmed, Way::Celery, Way::BullMq];
const JOBS: &str = Queue::NAME;

enum MayLose {
    Nothing,
    /// Celery may drop or delay a job that a worker is taking when its connection closes.
    JobsInHand,
    OneSecond,
}

/// Accounts for every write and job that was acknowledged since the last check.
struct Audit<'a> {
    queue: &'a Queue,
    since: Instant,
    primary: Site,
    standby: Site,
}

impl Audit<'_> {
    fn check(&mut self, after: &str, may_lose: MayLose) -> Result<()> {
        let (producers, replication) = (&self.queue.producers, self.queue.until_healthy().context(after.to_owned())?);
        let standby = replication.members.iter().find(|member| member.role == MemberRole::Standby);
        (self.primary, self.standby) = (replication.primary()?, standby.context("no standby")?.host);
        until("a confirmed write", PATIENCE, || producers.write(Site::A, Way::Confirmed))?;
        let since = std::mem::replace(&mut self.since, Instant::now());
        let pause = producers.history(Way::Plain).longest_pause(since..self.since);
        for (way, acknowledged) in WAYS.map(|way| (way, producers.acknowledged_since(way, since))) {
            // Celery looks for the jobs of a lost worker every 100 s.
            let lost = until(&format!("{way:?} after {after}"), 3 * PATIENCE, || {
                let lost = producers.missing(way, &acknowledged)?;
                let may_lose = match may_lose {
                    MayLose::Nothing => false,
                    MayLose::JobsInHand => way == Way::Celery,
                    MayLose::OneSecond => way != Way::Confirmed,
                };
                let is_recent = lost.last().is_some_and(|last| last.at.elapsed() < Duration::from_secs(5));
                let is_allowed = may_lose && !is_recent && span(&lost) <= Duration::from_secs(1);
                ensure!(lost.is_empty() || is_allowed, "{} are missing, over {:?}", lost.len(), span(&lost));
                Ok(lost.len())
            })?;
            println!("{after}: {way:?}: {lost} of {} lost, after a pause of {pause:.1?}", acknowledged.len());
        }
        Ok(())
    }
}

fn protected(test: impl FnOnce(&Queue, &mut Audit<'_>) -> Result<()>) -> Result<()> {
    if !skip::lab_or_skip("replicated Valkey") {
        return Ok(());
    }
    Queue::run(Options::default(), &WAYS, |queue| {
        let mut audit = Audit { queue, since: Instant::now(), primary: Site::A, standby: Site::B };
        command(queue, "SET first kept")?;
        queue.lab.ok(&["db", "replicas", JOBS, "2", "--stream"])?;
        audit.check("the new standby", MayLose::Nothing)?;
        test(queue, &mut audit)?;
        ensure!(command(queue, "GET first")? == "kept");
        Ok(())
    })
}

fn command(queue: &Queue, line: &str) -> Result<String> {
    let args = Vec::from_iter(["db", "connect", JOBS, "--"].into_iter().chain(line.split(' ')));
    Ok(queue.lab.ok(&args)?.trim().to_owned())
}

#[test]
fn queues_lose_at_most_a_second_and_nothing_that_was_confirmed() -> Result<()> {
    protected(|queue, audit| {
        let (lab, machines) = (&queue.lab, &queue.lab.machines);
        machines.power_off(&[audit.primary])?;
        queue.until_served(&audit.primary.others())?;
        machines.power_on(&[audit.primary])?;
        audit.check("the loss of the primary's site", MayLose::OneSecond)?;

        lab.cut_off(audit.primary)?;
        queue.until_served(&audit.primary.others())?;
        ensure!(queue.producers.write(audit.primary, Way::Plain).is_err(), "two primaries take writes");
        lab.heal()?;
        audit.check("a cut", MayLose::OneSecond)?;

        lab.kill_servos(audit.primary, JOBS)?;
        queue.until_other_primary(audit.primary)?;
        audit.check("a crash", MayLose::OneSecond)?;

        lab.wipe_volumes(audit.primary, JOBS)?;
        queue.until_other_primary(audit.primary)?;
        audit.check("the loss of the primary's files", MayLose::OneSecond)?;

        machines.power_off(&[audit.standby])?;
        std::thread::sleep(Duration::from_secs(2));
        queue.until_served(&audit.standby.others())?;
        machines.power_on(&[audit.standby])?;
        audit.check("the loss of the standby's site", MayLose::JobsInHand)
    })
}

#[test]
fn a_standby_keeps_up_with_the_chores_of_its_service() -> Result<()> {
    protected(|queue, audit| {
        let lab = &queue.lab;
        command(queue, "CONFIG SET maxmemory-policy volatile-ttl")?;
        lab.ok(&["restart", "--app", JOBS])?;
        queue.until_other_primary(audit.primary)?;
        audit.check("a switchover", MayLose::Nothing)?;
        ensure!(command(queue, "CONFIG GET maxmemory-policy")?.ends_with("volatile-ttl"));

        lab.upgrade(audit.primary, Role::Agent)?;
        lab.ok(&["db", "backup", JOBS])?;
        lab.ok(&["db", "export", JOBS, "jobs.rdb"])?;
        audit.check("a backup", MayLose::Nothing)?;

        let refused = lab.run(&["drill", &audit.primary.name(), "--yes"])?.failed(1)?;
        ensure!(refused.contains("switch over first"), "{refused}");
        // The drill would probe the producers with HTTP, which they do not speak.
        lab.ok(&["app", "remove", "queue", "--yes"])?;
        let report = crate::drill::drill(lab, audit.standby, || Ok(()))?.ok()?;
        ensure!(report.contains(JOBS), "{report}");
        lab.ok(&["trash", "restore", "queue"])?;
        queue.until_healthy()?;

        command(queue, "DEL first")?;
        lab.ok(&["db", "restore", JOBS, "--yes"])?;
        queue.until_healthy()?;
        lab.ok(&["db", "rotate-password", JOBS])?;
        queue.until_healthy()?;

        lab.machines.power_off(&Site::THREE)?;
        lab.machines.power_on(&Site::THREE)?;
        queue.until_healthy()?;
        lab.ok(&["db", "replicas", JOBS, "1"])?;
        queue.until_served(&Site::THREE)
    })
}
