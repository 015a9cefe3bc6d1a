//! Says what a rescue would bring back now, and what not (docs/decisions/0075). Everything else shows this answer.
//!
//! A rescue knows only what the latest state in the target lists. So a copy counts once the leader has stored a state
//! that lists it, and until a check finds it missing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pontoon_model::Readiness::{Copying, Excluded, Missing, Pending, Stored};
use pontoon_model::{
    Action, Advice, App, AppName, BackupsRow, Digest, Fate, Readiness, Release, RescuePart, RescuePartKind as Kind,
    StoredData, StoredState, Timestamp, VolumeAction, VolumesRow, advice, list_paths,
};

use super::{adoption, rescue, volumes, wal_archive};
use crate::level;
use crate::state::State;

/// For the first copy of a new volume or release. A snapshot begins after five minutes, and may have to queue.
const FIRST_COPY_WITHIN: Duration = Duration::from_secs(30 * 60);
/// A copy is too old once a scheduled snapshot was missed, and this has passed for another try.
const RETRY_WITHIN: Duration = Duration::from_secs(3600);
/// The leader stores a state that has changed within this time.
const STATE_STORED_WITHIN: Duration = Duration::from_secs(35);

const FOLLOW: &str = "`pontoon backup show` follows the copy";

/// The paths of the data that live servos have outside volumes, as their hosts report them. An app without
/// paths has a servo whose host has not reported yet.
pub type WrittenPaths = BTreeMap<AppName, BTreeSet<String>>;

/// All parts of the cluster; none without a backup target.
pub fn parts(state: &State, written: &WrittenPaths, now: Timestamp) -> Vec<RescuePart> {
    let Some(row) = state.backups() else { return Vec::new() };
    let assumed;
    let stored = match row.stored.as_ref() {
        // Until the first check, snapshots from an earlier time with this target may be gone.
        _ if row.progress.last.is_none() || row.check.files_at.is_none() => None,
        None if state.feature_level() < level::STORED_STATE => {
            assumed = assumed_state(state, now);
            Some(&assumed)
        }
        stored => stored,
    };
    let target = Target { state, row, stored, now };
    let mut parts = vec![target.cluster_state()];
    parts.push(kit(row));
    parts.extend(state.volumes().filter(|row| !row.volumes.is_empty()).map(|row| target.data(row)));
    parts.extend(state.apps().filter_map(|app| outside_volumes(state, app, written)));
    parts.extend(live_releases(state).map(|release| target.build(release)));
    parts
}

/// What `state` gives a rescue once it is in the target, beside the bundles for which `has_bundle` holds.
pub fn stored_state(state: &State, has_bundle: &dyn Fn(&Digest) -> bool) -> StoredState {
    let build = |release: &Release| {
        let is_whole = release.blobs_for(None).all(|blob| has_bundle(&blob.digest));
        (release.app.clone(), is_whole.then_some(release.bundle.digest))
    };
    let data = |row: &VolumesRow| {
        let copy = rescue::newest_copy(state, row)?;
        Some((row.app.clone(), StoredData { taken_at: copy.snapshot.at, until: copy.at }))
    };
    StoredState {
        builds: live_releases(state).map(build).collect(),
        data: used_volumes(state).filter_map(data).collect(),
    }
}

/// Whether the target has a snapshot that a rescue would not find, because no state there lists it.
pub fn is_stored_state_behind(state: &State) -> bool {
    let Some(row) = state.backups().filter(|_| state.feature_level() >= level::STORED_STATE) else { return false };
    let Some(stored) = &row.stored else { return true };
    let is_listed = |app: &AppName, at| stored.data.get(app).is_some_and(|data| data.taken_at == at);
    used_volumes(state)
        .any(|row| rescue::newest_copy(state, row).is_some_and(|new| !is_listed(&row.app, new.snapshot.at)))
}

/// The files of the live releases that the target is known to have.
pub fn stored_bundles(state: &State) -> impl Iterator<Item = (&AppName, Digest)> {
    let stored = state.backups().and_then(|row| row.stored.as_ref());
    let is_stored = move |release: &&Release| {
        stored.and_then(|stored| stored.builds.get(&release.app)) == Some(&Some(release.bundle.digest))
    };
    let releases = live_releases(state).filter(is_stored);
    releases.flat_map(|release| release.blobs_for(None).map(|blob| (&release.app, blob.digest)))
}

/// A rescue restores no others.
fn used_volumes(state: &State) -> impl Iterator<Item = &VolumesRow> {
    state.volumes().map(|row| &**row).filter(|row| state.releases_with_volumes(&row.app).next().is_some())
}

fn live_releases(state: &State) -> impl Iterator<Item = &Release> {
    state.apps().filter_map(|app| state.live_release(&app.name)).map(|release| &**release)
}

/// Earlier feature levels cannot record what was stored, only that storing fails.
fn assumed_state(state: &State, now: Timestamp) -> StoredState {
    let mut stored = stored_state(state, &|_| true);
    let is_recent = |app: &AppName| {
        let mut ended = state.copies_of(app).into_iter().flat_map(|copies| &copies.ended);
        ended.any(|task| task.action == VolumeAction::Snapshot && now.since(task.at) < STATE_STORED_WITHIN)
    };
    stored.data.retain(|app, _| !is_recent(app));
    stored
}

struct Verdict {
    state: Readiness,
    why: Option<String>,
    next_step: Option<Advice>,
}

impl Verdict {
    const STORED: Self = Self { state: Stored, why: None, next_step: None };

    fn new(state: Readiness, why: impl Into<String>) -> Self {
        Self { state, why: Some(why.into()), next_step: (state == Copying).then(|| FOLLOW.into()) }
    }

    fn next_step(self, step: impl Into<Advice>) -> Self {
        Self { next_step: Some(step.into()), ..self }
    }

    fn about(self, kind: Kind, name: Option<&AppName>) -> RescuePart {
        let Self { state, why, next_step } = self;
        let (next_step, actions) = next_step.map(|step| (step.text, step.actions)).unzip();
        let actions = actions.unwrap_or_default();
        RescuePart { kind, name: name.cloned(), state, data_at: None, why, next_step, actions }
    }
}

fn kit(row: &BackupsRow) -> RescuePart {
    let verdict = match row.kit_saved_at {
        Some(_) => Verdict::STORED,
        None => Verdict::new(Missing, "nobody has confirmed that it is saved outside the cluster").next_step(
            "get it with `pontoon backup kit`, keep it outside the cluster, then run `pontoon backup kit --saved`",
        ),
    };
    verdict.about(Kind::Kit, None)
}

/// No snapshot has what is still in a container, or is set aside for a decision.
fn outside_volumes(state: &State, app: &App, written: &WrittenPaths) -> Option<RescuePart> {
    let name = &app.name;
    let in_servos = written.get(name).into_iter().flatten().filter(|path| !adoption::is_adopted(state, name, path));
    let set_aside = adoption::set_aside_of(state, app).map(|(_, copy)| copy);
    let undecided = set_aside.filter(|copy| matches!(copy.fate, Fate::Waiting | Fate::Undecided));
    // The problem of these copies has the action.
    let out_of_reach = adoption::if_out_of_reach(state, app).filter(|_| in_servos.clone().next().is_none());
    let paths = BTreeSet::from_iter(undecided.flat_map(|copy| &copy.kept).map(|place| &place.path).chain(in_servos));
    if paths.is_empty() {
        let why = "its host has not reported yet whether it has files outside volumes";
        let is_unknown = written.get(name).is_some_and(BTreeSet::is_empty);
        return is_unknown.then(|| Verdict::new(Pending, why).about(Kind::Files, Some(name)));
    }
    let why = format!("its files in {} are in no volume, and so in no snapshot", list_paths(paths));
    if state.adoption_of(name).is_some() {
        return Some(Verdict::new(Pending, format!("{why}; they are moving into one")).about(Kind::Files, Some(name)));
    }
    let next_step = out_of_reach.map_or_else(|| adoption::keep_or_dismiss(name), |step| step.text.into());
    let first = if state.feature_level() < level::ADOPTION { "after `pontoon upgrade --finalize`, " } else { "" };
    let next_step = next_step.within(|step| format!("{first}{step}"));
    Some(Verdict::new(Missing, why).next_step(next_step).about(Kind::Files, Some(name)))
}

struct Target<'a> {
    state: &'a State,
    row: &'a BackupsRow,
    stored: Option<&'a StoredState>,
    now: Timestamp,
}

impl Target<'_> {
    fn cluster_state(&self) -> RescuePart {
        let (progress, findings) = (&self.row.progress, &self.row.check.findings);
        let has_backup = progress.last.as_ref().is_some_and(|last| !findings.lacks(&last.name));
        let verdict = if let Err(refusal) = self.state.check_target_is_open() {
            Verdict::new(Missing, refusal.message)
        } else if let Some(trouble) = progress.trouble.as_ref().filter(|_| !has_backup) {
            Verdict::new(Missing, format!("its backup has failed: {}", trouble.error))
                .next_step(advice!("fix that, then run {}", Action::MakeBackup))
        } else if !has_backup {
            Verdict::new(Copying, "the target has no backup of it yet")
        } else if let Some(error) = &self.row.latest_error {
            Verdict::new(Missing, format!("its latest changes cannot be stored: {error}"))
                .next_step("fix that; the cluster tries again every 30 s")
        } else if self.stored.is_none() {
            Verdict::new(Pending, "its latest changes are being stored")
        } else {
            Verdict::STORED
        };
        verdict.about(Kind::State, None)
    }

    fn build(&self, release: &Release) -> RescuePart {
        let verdict = match self.stored.and_then(|stored| stored.builds.get(&release.app)) {
            _ if !self.row.target.bundles => {
                Verdict::new(Excluded, "the target leaves out the built apps, so it needs a deploy after a rescue")
            }
            Some(Some(bundle)) if *bundle == release.bundle.digest => Verdict::STORED,
            Some(None) if !self.is_new(release.created_at) => {
                let command = match release.settings.service {
                    Some(_) => format!("`pontoon db update {}`", release.app),
                    None => "`pontoon deploy`".to_owned(),
                };
                Verdict::new(Copying, "the target does not have it yet")
                    .next_step(format!("{FOLLOW}; if no controller has it any more, {command} builds it again"))
            }
            _ => Verdict::new(Pending, "it is being uploaded"),
        };
        verdict.about(Kind::Build, Some(&release.app))
    }

    /// Whether something was created while this target was set, and may still wait for its first copy.
    fn is_new(&self, created_at: Timestamp) -> bool {
        created_at > self.row.progress.since && self.now.since(created_at) < FIRST_COPY_WITHIN
    }

    fn data(&self, row: &VolumesRow) -> RescuePart {
        let kind = match self.state.service(&row.app) {
            _ if self.state.group_named(&row.app).is_some() => Kind::Group,
            Some(_) => Kind::Database,
            None => Kind::Volumes,
        };
        if let Some(primary) = self.state.primary_of(&row.app) {
            let why = format!("it is a standby, which gets its data from {primary}");
            return Verdict::new(Excluded, why).about(kind, Some(&row.app));
        }
        if self.state.releases_with_volumes(&row.app).next().is_none() {
            return Verdict::new(Excluded, "no live release uses them").about(kind, Some(&row.app));
        }
        let listed = self.listed_copy(row);
        RescuePart {
            data_at: listed.map(|copy| copy.until),
            ..self.verdict_on_data(row, listed).about(kind, Some(&row.app))
        }
    }

    /// The newest copy that both this state and the stored one list.
    fn listed_copy(&self, row: &VolumesRow) -> Option<StoredData> {
        let stored = self.stored?.data.get(&row.app)?;
        // Otherwise it was deleted, or belongs to an earlier app of this name.
        self.state.copies_of(&row.app)?.snapshots.iter().find(|snapshot| snapshot.at == stored.taken_at)?;
        let copy = rescue::copies(self.state, row).filter(|copy| copy.snapshot.at <= stored.taken_at);
        let copy = copy.max_by_key(|copy| (copy.at, copy.snapshot.number))?;
        Some(StoredData { taken_at: copy.snapshot.at, until: copy.at.min(stored.until) })
    }

    fn verdict_on_data(&self, row: &VolumesRow, listed: Option<StoredData>) -> Verdict {
        let (state, app) = (self.state, &row.app);
        let every = Duration::from_secs(volumes::schedule(state, app).every_secs.into());
        let Some(copy) = rescue::newest_copy(state, row) else {
            return self.verdict_on_gap(row, "the target has no copy of it", self.are_new(row.volumes.values()));
        };
        let uncopied = Vec::from_iter(volumes::not_in(row, copy.snapshot));
        if let Some((name, volume)) = uncopied.first() {
            let gap = match volume.filled_at.filter(|_| copy.snapshot.volumes.contains(*name)) {
                Some(_) => format!("files were adopted, imported or restored into {name} after its last snapshot"),
                None => format!("the target has no copy of the volume {name}"),
            };
            return self.verdict_on_gap(row, &gap, self.are_new(uncopied.iter().map(|(_, volume)| *volume)));
        }
        // The data of a rescued cluster does not change until it is restored.
        let is_scheduled = !every.is_zero() && !state.awaits_rescue(row);
        if is_scheduled && volumes::must_replace_last_snapshot(state, row) {
            return self.verdict_on_gap(row, "the target lacks its newest backup", false);
        }
        let age = self.now.since(copy.at);
        if is_scheduled && age > 2 * every + RETRY_WITHIN {
            return self.verdict_on_gap(row, &format!("its newest copy is {} h old", age.as_secs() / 3600), false);
        }
        match listed.is_some_and(|listed| listed.taken_at == copy.snapshot.at) {
            true => Verdict::STORED,
            false => Verdict::new(Pending, "it is copied, and the state that lists the copy is being stored"),
        }
    }

    fn are_new<'v>(&self, mut volumes: impl Iterator<Item = &'v pontoon_model::Volume>) -> bool {
        volumes.all(|volume| self.is_new(volume.changed_at()))
    }

    /// `gap` says what the target lacks. This adds whether a snapshot will close it.
    fn verdict_on_gap(&self, row: &VolumesRow, gap: &str, is_new: bool) -> Verdict {
        let (state, app) = (self.state, &row.app);
        let take_one = state.snapshot_action(app);
        let under_way = |what: String| Verdict::new(if is_new { Pending } else { Copying }, format!("{gap}; {what}"));
        if let Some(task) = state.volume_task(app) {
            return under_way(format!("it is {}", task.progress()));
        }
        if volumes::schedule(state, app).every_secs == 0 {
            return Verdict::new(Excluded, format!("{gap}, and its scheduled snapshots are off"))
                .next_step(advice!("{} copies it once", take_one));
        }
        if let Err(refusal) = state.checked_action(app, &VolumeAction::Snapshot) {
            return Verdict::new(Missing, format!("{gap}, and none can be made")).next_step(refusal.message);
        }
        let is_scaled_to_zero = |row: &App| row.scale.values().any(|scale| scale.count.total() == 0);
        if wal_archive::is_between_primaries(state, app) && state.app(app).is_some_and(|row| is_scaled_to_zero(row)) {
            return Verdict::new(Missing, format!("{gap}, and none is made while it is scaled to 0"))
                .next_step(format!("start it with `pontoon scale server=1 --app {app}`"));
        }
        let retry = advice!("fix that, then run {}", take_one);
        if let Some(error) = volumes::failure_with_target(state, app) {
            return Verdict::new(Missing, format!("{gap}, and its last snapshot failed: {error}")).next_step(retry);
        }
        let last = state.copies_of(app).and_then(|copies| copies.snapshots.last());
        match last.and_then(|last| last.unverified.as_ref()) {
            Some(why) if !volumes::must_replace_last_snapshot(state, row) => {
                Verdict::new(Missing, format!("{gap}, and its last snapshot may not restore: {why}")).next_step(retry)
            }
            _ => under_way("it waits for its snapshot".to_owned()),
        }
    }
}
