//! What must hold, whatever has happened.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_api::apps::jobs::Job;
use pontoon_api::apps::servos::Servo;
use pontoon_api::data::volumes::AppData;
use pontoon_api::operations::Operation;
use pontoon_api::problems::ProblemKind;
use pontoon_api::states::{RunState, ServoState};
use pontoon_api::{Status, call};
use pontoon_kit::clock::unix_millis;

use super::{Failure, WEB, World, backups, leftovers, valkey, walls};
use crate::api::parsed;
use crate::cluster::PATIENCE;
use crate::lab::journal::{Content, history};
use crate::lab::{Journal, Site};
use crate::until;

/// For the cluster to become healthy after its faults.
const RECOVERY: Duration = Duration::from_secs(180);
const SERVED_WITHIN: Duration = Duration::from_secs(5);
/// Longer than the pause and two requests of that visitor.
const SERVED_BY_NAME_WITHIN: Duration = Duration::from_secs(12);
/// The first is true of any site behind NAT, and the second of the apps that have one copy on purpose. The others tell
/// what has happened, and go away with time or when a person has seen them.
const EXPECTED: &[ProblemKind] = &[
    ProblemKind::MembersUnreachable,
    ProblemKind::NotProtected,
    ProblemKind::WritesLost,
    ProblemKind::OlderVolumeReplaced,
    ProblemKind::AppServerErrors,
    ProblemKind::SevereFinding,
    ProblemKind::AppSlow,
    ProblemKind::JobFailed,
    ProblemKind::SnapshotFailed,
    ProblemKind::WalArchiveGap,
];
/// They may wait for the next update or check, which takes minutes. So only the last check waits for them.
const OF_COPIES: &[ProblemKind] = &[
    ProblemKind::ReplicaBehind,
    ProblemKind::ReplicaUnusable,
    ProblemKind::WalArchiveFailing,
    ProblemKind::BackupOverdue,
    ProblemKind::StateNotInTarget,
    ProblemKind::BuildNotInTarget,
    ProblemKind::DataNotInTarget,
    ProblemKind::BackupTargetUnusable,
    ProblemKind::NoRemoteSnapshot,
    ProblemKind::TestRestoreFailed,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Check {
    Effects,
    ApiWrites,
    Commits,
    ValkeyWrites,
    Backups,
    VolumeLoss,
    OneWriter,
    Health,
    Notes,
    Status,
    Walls,
    Leftovers,
}

impl Check {
    /// In an order in which the planted fault of one does not disturb the next.
    pub(crate) const ALL: [Self; 12] = [
        Self::Health,
        Self::Status,
        Self::Effects,
        Self::Notes,
        Self::Walls,
        Self::Leftovers,
        Self::ApiWrites,
        Self::Backups,
        Self::Commits,
        Self::ValkeyWrites,
        Self::VolumeLoss,
        Self::OneWriter,
    ];

    /// All but the backups, which take minutes. The first failure is reported, so losses come before lesser faults.
    const AFTER_FAULTS: [Self; Self::ALL.len() - 1] = [
        Self::Health,
        Self::Commits,
        Self::ValkeyWrites,
        Self::OneWriter,
        Self::VolumeLoss,
        Self::Notes,
        Self::ApiWrites,
        Self::Walls,
        Self::Effects,
        Self::Status,
        Self::Leftovers,
    ];

    pub(crate) fn run(self, world: &World) -> Result<()> {
        match self {
            Self::Effects => world.operator().check(world),
            Self::Notes => world.operator().notes.check(world),
            Self::Walls => walls::check(world),
            Self::Leftovers => leftovers::check(world),
            Self::Status => {
                let (written, content) = (world.journal.written(), journal_content(world)?);
                world.observer.check_status(world, &history::losses(&written, &content.rows)?)
            }
            Self::ApiWrites => {
                let since = Instant::now();
                until("a read of the labels", PATIENCE, || world.labels.is_served(since))?;
                world.labels.check()
            }
            Self::Commits if world.has_replicas() => world.database.check(),
            Self::Commits => world.database.check_primary(),
            Self::ValkeyWrites if !world.settings.more_databases => Ok(()),
            Self::ValkeyWrites => world.valkey.check(world, valkey::SERVICE, Instant::now()),
            Self::Backups => backups::check(world),
            Self::VolumeLoss => {
                let (written, content) = (world.journal.writers.written(), journal_content(world)?);
                content.check()?;
                let losses = history::losses(&written, &content.rows)?;
                ensure!(world.has_replicas() || losses.is_empty(), "{:?} is lost without a failover", losses[0][0]);
                // The next scenario counts only its own.
                world.journal.lost.lock().unwrap().extend(losses.iter().map(|lost| lost[0].number));
                losses.into_iter().try_for_each(|lost| world.observer.check_loss(lost))?;
                check_real_apps(world)
            }
            Self::OneWriter => history::check_one_writer(&world.journal.writers.written()),
            Self::Health => until_healthy(world, RECOVERY),
        }
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Effects => "a command ends, and had its effect if it succeeded",
            Self::ApiWrites => "no acknowledged write to the API is lost",
            Self::Commits => "no acknowledged commit is lost, or missing from a standby",
            Self::ValkeyWrites => "Valkey loses no write that it has confirmed",
            Self::Backups => "every backup restores",
            Self::VolumeLoss => "a volume loses no more than predicted",
            Self::OneWriter => "a volume has one writer",
            Self::Notes => "single copies lose nothing but what a restore discards",
            Self::Status => "`status` agrees with what the clients saw",
            Self::Walls => "the projects are apart",
            Self::Leftovers => "nothing is left behind",
            Self::Health => "the cluster becomes healthy without help",
        })
    }
}

fn check_real_apps(world: &World) -> Result<()> {
    let Some(apps) = &world.real_apps else { return Ok(()) };
    let writes = apps.writes(&world.lab, Site::A)?;
    world.timeline.note(format_args!("the real apps: {writes}"));
    writes.check()
}

pub(crate) fn after_faults(world: &World) -> Result<(), Failure> {
    let begun = Instant::now();
    world.operator().tidy_up(world).map_err(|error| Failure::Product(Check::Health, error))?;
    for check in Check::AFTER_FAULTS {
        check.run(world).map_err(|error| Failure::Product(check, error))?;
    }
    world.timeline.note(format_args!("healthy and checked after {:.0?}", begun.elapsed()));
    Ok(())
}

pub(crate) fn at_the_end(world: &World, calm_since: u64) -> Result<(), Failure> {
    Check::Backups.run(world).map_err(|error| Failure::Product(Check::Backups, error))?;
    let copies = until("cron jobs and copies to go on", 2 * RECOVERY, || {
        std::thread::sleep(Duration::from_secs(1));
        has_no_problems(world, &[])?;
        if world.has_replicas() {
            is_replica_updated(world, calm_since)?;
        }
        let jobs: Vec<Job> = world.api.send(call::list_jobs(&parsed(WEB)))?;
        let mut runs = jobs.iter().flat_map(|job| &job.runs);
        let is_recent = |at: u64| at > calm_since && at < unix_millis();
        ensure!(
            runs.any(|run| run.ended.is_some_and(is_recent) && run.state == RunState::Succeeded),
            "no cron job has run: {jobs:?}"
        );
        Ok(())
    });
    copies.map_err(|error| Failure::Product(Check::Health, error))
}

fn is_replica_updated(world: &World, since: u64) -> Result<()> {
    let replica = world.api.send::<AppData>(call::show_data(&parsed(Journal::NAME)))?.replica;
    let synced_at = replica.as_ref().and_then(|replica| replica.synced_at);
    ensure!(synced_at.is_some_and(|at| at.0 > since), "the journal's replica is not updated: {replica:?}");
    Ok(())
}

pub(super) fn until_replica_updated(world: &World) -> Result<()> {
    let since = unix_millis();
    until("an update of the replica", 2 * RECOVERY, || {
        std::thread::sleep(Duration::from_secs(1));
        is_replica_updated(world, since)
    })
}

/// Waits until `status` has no problem, the database has all its members, and every client is served.
pub(crate) fn until_healthy(world: &World, limit: Duration) -> Result<()> {
    let since = Instant::now();
    until("a healthy cluster", limit, || {
        std::thread::sleep(Duration::from_millis(500));
        let recent = since.max(Instant::now() - SERVED_WITHIN);
        world.database.ledger.all_served(&Site::THREE, recent)?;
        world.visitors.all_served(recent)?;
        world.visitors.is_served_by_name(since.max(Instant::now() - SERVED_BY_NAME_WITHIN))?;
        world.labels.is_served(recent)?;
        ensure!(world.journal.writers.last().is_some_and(|last| last.sent > recent), "the journal takes no numbers");
        if world.has_replicas() {
            let replication = world.database.replication()?;
            ensure!(replication.is_healthy(), "{replication:?}");
        }
        if world.settings.more_databases {
            world.valkey.is_healthy(world, since)?;
        }
        has_no_operation(world)?;
        has_no_problems(world, OF_COPIES)
    })
}

pub(super) fn has_no_operation(world: &World) -> Result<()> {
    let operations: Vec<Operation> = world.api.send(call::list_operations(&Default::default()).linearizable())?;
    let running = operations.iter().find(|operation| operation.ended_at.is_none());
    ensure!(running.is_none(), "an operation has not ended: {running:?}");
    Ok(())
}

/// Whether it explains no outage.
pub(super) fn is_harmless(kind: ProblemKind) -> bool {
    EXPECTED.contains(&kind) || OF_COPIES.contains(&kind)
}

fn has_no_problems(world: &World, except: &[ProblemKind]) -> Result<()> {
    let mut problems = world.api.send::<Status>(call::show_status())?.problem_details;
    problems.retain(|problem| !EXPECTED.contains(&problem.kind) && !except.contains(&problem.kind));
    ensure!(problems.is_empty(), "{:?}", Vec::from_iter(problems.iter().map(|one| format!("{}: {one}", one.kind))));
    Ok(())
}

pub(crate) fn journal_content(world: &World) -> Result<Content> {
    until("the content of the journal", PATIENCE, || {
        let servos: Vec<Servo> = world.api.send(call::list_servos(&parsed(Journal::NAME)).linearizable())?;
        let servo = servos.iter().find(|servo| servo.state == ServoState::Ready).context("no servo is ready")?;
        Content::of(world.lab.address_of(servo)?.1)
    })
}
