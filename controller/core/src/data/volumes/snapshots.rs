//! Which snapshots are kept, and the repositories of the incremental ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pontoon_model::{
    AppName, BaseReason, Copies, Deletion, DumpState, Repository, Retention, SnapshotSchedule, Timestamp, VolumeAction,
    VolumeSnapshot, VolumeTask,
};

use crate::data::commands::NoteDamaged;
use crate::data::volumes;
use crate::data::wal_archive::apply::forget_unused_histories;
use crate::level::HOURLY_SNAPSHOTS;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

const HOUR: u64 = 3600 * 1000;
pub(super) const DAY: u64 = 24 * HOUR;
/// Up to each age, the first snapshot of every period of this length is kept. Each period is a multiple of the one before.
const PERIODS: [(u64, u64); 4] = [(DAY, HOUR), (7 * DAY, DAY), (91 * DAY, 7 * DAY), (u64::MAX, 28 * DAY)];
/// Of the snapshots on request that were pushed out early, so that a script in a loop cannot fill a disk. It is also
/// the highest `keep`.
const MOST_HELD: usize = 100;

impl State {
    pub(super) fn keep_snapshot(&mut self, app: &AppName, task: &VolumeTask, snapshot: &VolumeSnapshot) {
        self.change_task(app, |task| task.scratch.retain(|location| *location != snapshot.location));
        let before = self.copies_of(app).and_then(|copies| copies.retention);
        let schedule = volumes::schedule(self, app);
        let retention = Retention::following(before, schedule, self.header.time);
        let is_recorded = !self.predates_trash();
        let is_first = |copies: &Copies| copies.snapshots.iter().all(|known| known.location != snapshot.location);
        if snapshot.added.is_some() && self.copies_of(app).is_some_and(is_first) {
            // Only a backup of the cluster that knows a repository can restore from it. Fails if there is no backup target.
            let _ = self.ask_backup();
        }
        let (base, mut kept) = (snapshot.base.map(|base| self.described_base(app, base)), BTreeSet::new());
        let has_files = snapshot.dump_of.is_none() || base.is_some();
        let architecture = volumes::data_architecture(self, app).filter(|_| has_files).cloned();
        let keeps_daily_dumps = self.feature_level() >= HOURLY_SNAPSHOTS && volumes::own_schedule(self, app).is_none();
        let (service, postgres) = (self.service_setup(app), self.version_to_record(app));
        self.change_copies(app, |copies| {
            copies.retention = is_recorded.then_some(retention);
            copies.snapshots_made += 1;
            let history = base.and_then(|base| copies.archive.history(base.wal?.history));
            let archived_lsn = history.filter(|_| is_recorded).map(|history| history.end.lsn);
            copies.snapshots.push(VolumeSnapshot {
                number: copies.snapshots_made,
                base,
                architecture,
                archived_lsn,
                service,
                postgres,
                is_requested: is_recorded && !task.scheduled,
                ..snapshot.clone()
            });
            kept = retained(&copies.snapshots, retention.keep as usize);
            // Otherwise a few calls would delete all that is worth restoring.
            let counts = |one: &&VolumeSnapshot| !one.is_requested || snapshot.at.since(one.at) >= Deletion::KEPT;
            kept.extend(retained(
                &Vec::from_iter(copies.snapshots.iter().filter(counts).cloned()),
                retention.keep as usize,
            ));
            kept.extend(thinned(&copies.snapshots, retention.days, snapshot.at));
            if keeps_daily_dumps {
                kept.extend(daily_dumps(&copies.snapshots, retention.keep as usize));
            }
        });
        if !self.predates_rules() {
            self.change_copies(app, |copies| {
                renew_holds(copies, schedule);
                kept.extend(held(copies, &kept, snapshot.at));
            });
        }
        self.delete_snapshots(app, |number| !kept.contains(&number));
        if task.action != VolumeAction::Destroy {
            return self.end_volume_task(app, None);
        }
        // Somebody may have attached or locked it meanwhile. Then the task has the error, and the app stays.
        let refusal = self.check_detached(app).and(self.check_unprotected(app)).err();
        self.end_volume_task(app, refusal.map(|rejected| rejected.message));
        let _ = self.delete_app(app);
    }

    /// Deletes the snapshots with these numbers. The next snapshot frees what incremental ones took in their repository.
    pub(crate) fn delete_snapshots(&mut self, app: &AppName, which: impl Fn(u32) -> bool) {
        let all = self.copies_of(app).map(|copies| copies.snapshots.clone()).unwrap_or_default();
        for snapshot in all.into_iter().filter(|snapshot| which(snapshot.number) && snapshot.added.is_none()) {
            self.add_leftover(app, snapshot.location, "an old snapshot", Some(self.header.time));
        }
        self.change_copies(app, |copies| {
            copies.snapshots.retain(|snapshot| !which(snapshot.number));
            copies.held_until.retain(|number, _| !which(*number));
            forget_unused_histories(copies);
        });
        self.delete_empty_repositories(app);
    }

    fn delete_empty_repositories(&mut self, app: &AppName) {
        let mut empty = Vec::new();
        self.change_copies(app, |Copies { repositories, snapshots, .. }| {
            let is_empty = |one: &mut Repository| snapshots.iter().all(|snapshot| snapshot.location != one.location);
            empty.extend(repositories.extract_if(.., is_empty));
        });
        for repository in empty {
            // The cluster that this one was restored from may have added snapshots, and may still run.
            let (why, delete_at) = match repository.epoch == self.epoch() {
                true => ("old snapshots", Some(self.header.time)),
                false => ("snapshots from before the cluster was restored", None),
            };
            self.add_leftover(app, repository.location, why, delete_at);
        }
    }

    pub(super) fn create_repository(&mut self, app: &AppName, repository: &Repository) -> Result<(), Rejected> {
        self.check_secret(&repository.password)?;
        self.delete_empty_repositories(app);
        self.change_copies(app, |copies| copies.repositories.push(repository.clone()));
        Ok(())
    }

    pub(crate) fn note_damaged(&mut self, NoteDamaged { app, location, why }: &NoteDamaged) -> Outcome {
        let known = self.copies_of(app).and_then(|copies| copies.repository(location));
        known.ok_or_else(|| Rejected::not_found(format!("{app} no longer has that repository")))?;
        self.change_copies(app, |copies| {
            copies.repositories.iter_mut().for_each(|one| one.damaged |= one.location == *location);
            for snapshot in copies.snapshots.iter_mut().filter(|snapshot| snapshot.location == *location) {
                snapshot.unverified = Some(why.clone());
            }
        });
        Ok(Reply::Done)
    }
}

/// The numbers of the snapshots to keep. The first base backups of histories are counted apart, so that a few restores in search of the
/// right time push out no regular backup.
fn retained(snapshots: &[VolumeSnapshot], keep: usize) -> BTreeSet<u32> {
    let is_regular = |snapshot: &&VolumeSnapshot| snapshot.reason() == BaseReason::Regular;
    let newest = snapshots.iter().rev();
    let regular = newest.clone().filter(is_regular);
    let oldest = regular.clone().nth(keep.saturating_sub(1)).map_or(0, |snapshot| snapshot.number);
    let first_bases = newest.clone().filter(|snapshot| !is_regular(snapshot) && snapshot.number > oldest);
    // Dumps that could not be restored never push out the last good one.
    let is_verified = |snapshot: &&VolumeSnapshot| snapshot.is_intact();
    let has_dumps = |snapshot: &&VolumeSnapshot| snapshot.dumps.iter().any(|dump| dump.state == DumpState::Verified);
    let verified =
        [newest.clone().find(is_verified), regular.clone().find(is_verified), newest.clone().find(has_dumps)];
    let kept = regular.take(keep).chain(first_bases.take(keep)).chain(verified.into_iter().flatten());
    kept.map(|snapshot| snapshot.number).collect()
}

/// The numbers of the first good dump of each of the last `days` with one. Hourly ones alone would span only hours.
fn daily_dumps(snapshots: &[VolumeSnapshot], days: usize) -> Vec<u32> {
    let dumps = snapshots.iter().filter(|one| one.dump_of.is_some() && one.base.is_none() && one.is_intact());
    let scheduled = Vec::from_iter(dumps.filter(|one| !one.is_requested));
    let by_day = scheduled.chunk_by(|one, other| one.at.0 / DAY == other.at.0 / DAY);
    by_day.rev().take(days).map(|of_day| of_day[0].number).collect()
}

/// Updates [`Copies::held_until`] after a snapshot was added.
fn renew_holds(Copies { snapshots, held_until, .. }: &mut Copies, schedule: SnapshotSchedule) {
    let Some((new, earlier)) = snapshots.split_last() else { return };
    let (grace, recorded) = (new.at.plus(Deletion::KEPT), std::mem::take(held_until));
    let (before, after) = (expiries(earlier, schedule), expiries(snapshots, schedule));
    for number in earlier.iter().map(|snapshot| snapshot.number) {
        // There is no record of a snapshot from an earlier feature level, or from the trash.
        let expected = recorded.get(&number).copied().unwrap_or(grace);
        let expected = expected.max(before.get(&number).copied().unwrap_or_default());
        let until = match after.get(&number) {
            Some(expiry) => expected.max(*expiry),
            None => expected.min(grace),
        };
        held_until.insert(number, until);
    }
    held_until.insert(new.number, after.get(&new.number).copied().unwrap_or(grace));
}

/// For each snapshot that `keep` retains: when scheduled snapshots alone would push it out.
fn expiries(snapshots: &[VolumeSnapshot], schedule: SnapshotSchedule) -> BTreeMap<u32, Timestamp> {
    let Some(newest) = snapshots.last() else { return BTreeMap::new() };
    let every = Duration::from_secs(schedule.every_secs.into());
    let expiry = |number: u32| {
        if every.is_zero() {
            return Timestamp(u64::MAX);
        }
        let newer = snapshots.iter().filter(|one| one.number > number && one.reason() == BaseReason::Regular).count();
        newest.at.plus(every * schedule.keep.saturating_sub(newer as u32).max(1))
    };
    retained(snapshots, schedule.keep as usize).into_iter().map(|number| (number, expiry(number))).collect()
}

/// The numbers of the snapshots that stay besides `kept`. The oldest come first, so a long burst only loses its own.
fn held(copies: &Copies, kept: &BTreeSet<u32>, now: Timestamp) -> Vec<u32> {
    let is_held = |one: &&VolumeSnapshot| copies.held_until.get(&one.number).is_some_and(|until| now < *until);
    let all = copies.snapshots.iter().filter(is_held).filter(|one| !kept.contains(&one.number));
    let requested = all.clone().filter(|one| one.is_requested).take(MOST_HELD);
    requested.chain(all.filter(|one| !one.is_requested)).map(|one| one.number).collect()
}

/// The numbers of the incremental snapshots that are kept for their age. Most of a damaged repository is still of use, but it
/// takes no place from an intact one.
fn thinned(snapshots: &[VolumeSnapshot], days: u32, now: Timestamp) -> Vec<u32> {
    let mut periods = BTreeSet::new();
    let is_first = |snapshot: &&VolumeSnapshot| {
        let is_damaged = !snapshot.is_intact();
        let age = now.0.saturating_sub(snapshot.at.0);
        let period = PERIODS.iter().find(|(oldest, _)| age < *oldest).filter(|_| age < u64::from(days) * DAY);
        // It also stands for the shorter periods that it is in.
        let new: Vec<_> = PERIODS
            .iter()
            .filter(|(_, length)| periods.insert((is_damaged, *length, snapshot.at.0 / length)))
            .collect();
        period.is_some_and(|period| new.contains(&period))
    };
    let incremental = snapshots.iter().filter(|snapshot| snapshot.added.is_some());
    incremental.filter(is_first).map(|snapshot| snapshot.number).collect()
}
