//! Checks that the backup target still is what the state says: shared by all controllers, written by this cluster alone, and complete
//! (docs/decisions/0048).

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_core::State;
use pontoon_core::command::{NoteKeptBackups, NoteStoredState, NoteTargetCheck};
use pontoon_core::data::readiness;
use pontoon_kit::next_tick;
use pontoon_model::{BackupsRow, Place, TargetFindings};
use tokio::time::{Instant, timeout};

use super::target::S3;
use super::task::CHECK_EVERY;
use super::{Bundles, Target, TargetError, latest, probe};
use crate::data::volumes::Copier;
use crate::leader::{LeaderTask, Term};

const ROUND_EVERY: Duration = Duration::from_secs(5 * 60);
/// Most rounds only show that a bucket answers, since stores charge for requests.
const FULL_ROUND_IN_BUCKET_EVERY: Duration = Duration::from_secs(60 * 60);
/// A week of WAL is 30 pages of a bucket's listing for each database.
const ROUND_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// While the target cannot be used, so that the problem ends soon after its cause.
const RETRY: Duration = Duration::from_secs(30);

pub(crate) struct TargetWatcher(pub(crate) Copier);

impl LeaderTask for TargetWatcher {
    const NAME: &'static str = "the check of the backup target";

    async fn lead(&mut self, _: &Term) {
        let (mut due, mut full_due) = (Instant::now(), Instant::now());
        loop {
            next_tick(CHECK_EVERY).await;
            let state = self.0.feed.snapshot();
            let (Some(row), Some(founding)) = (state.backups(), state.trust().founding()) else { continue };
            let is_due = Instant::now() >= due || row.check.is_due(self.0.feed.now());
            if !is_due {
                continue;
            }
            let is_routine = row.check.findings == TargetFindings::default() && !row.check.is_due(self.0.feed.now());
            let is_brief = is_routine && row.target.url.starts_with(S3) && Instant::now() < full_due;
            if !is_brief {
                full_due = Instant::now() + FULL_ROUND_IN_BUCKET_EVERY;
            }
            let note = self.round(&state, row, &founding.cluster, is_brief).await;
            due = Instant::now() + if is_usable(&note.findings) { ROUND_EVERY } else { RETRY };
            // Its findings may be those of another endpoint.
            let is_set_again = |now: &State| now.backups().is_none_or(|now| now.progress.since != row.progress.since);
            if self.0.feed.look(is_set_again) {
                continue;
            }
            let is_news = note.files_at.is_some() || note.findings != row.check.findings;
            if is_news && let Err(error) = self.0.commit(note).await {
                tracing::debug!(%error, "could not record a check of the backup target");
            }
        }
    }
}

fn is_usable(findings: &TargetFindings) -> bool {
    findings.error.is_none() && findings.unshared.is_empty()
}

impl TargetWatcher {
    async fn round(&self, state: &State, row: &BackupsRow, cluster: &str, is_brief: bool) -> NoteTargetCheck {
        let now = self.0.feed.now();
        let mut note = NoteTargetCheck {
            url: row.target.url.clone(),
            files_at: row.check.is_due(now).then_some(now),
            findings: row.check.findings.clone(),
            losses: Default::default(),
        };
        let checked = timeout(ROUND_TIMEOUT, self.check(state, row, cluster, is_brief, &mut note)).await;
        note.findings.error = match checked {
            Ok(checked) => checked.err().map(|error| error.to_string()),
            Err(_) => Some(format!("{} does not respond", row.target.url)),
        };
        note
    }

    /// After an error, `note` keeps the earlier findings for what was not checked.
    async fn check(
        &self,
        state: &State,
        row: &BackupsRow,
        cluster: &str,
        is_brief: bool,
        note: &mut NoteTargetCheck,
    ) -> Result<(), TargetError> {
        let (copier, url, own, now) = (&self.0, &row.target.url, state.backup_writer(), self.0.feed.now());
        let access = Target::access(&row.target, &copier.sealing).map_err(|error| TargetError::local(&error))?;
        let target = Target::open(url, &access)?;
        if !state.is_target_open() {
            if note.files_at.is_some() {
                note.losses = copier.changed_losses(state, &target, url).await?;
            }
            return Ok(());
        }
        copier.check_place(&Place::Storage(url.clone())).await.map_err(|error| TargetError::local(&error))?;
        target.mark(cluster, own, now).await?;
        if is_brief {
            return Ok(());
        }
        note.findings.unshared = probe::ask(copier.own, &copier.peers.others(), url, &access).await?;

        // What a lost predecessor wrote last is recent, too.
        let alone_since = own.took_over_at.unwrap_or(own.since);
        let others = target.recent_writers(cluster, own, now).await?.into_iter();
        note.findings.other_writers = others.filter(|one| one.wrote_at > alone_since).map(|one| one.folder).collect();

        let place = target.place_of(&own.folder);
        let stored = BTreeSet::from_iter(place.list(Some(cluster)).await?.into_iter().map(|backup| backup.name));
        let lost_last = row.progress.last.as_ref().map(|last| &last.name).filter(|name| !stored.contains(*name));
        let has_recovered = !is_usable(&row.check.findings) && note.findings.unshared.is_empty();
        if note.files_at.is_some() || lost_last.is_some() || has_recovered {
            note.losses = copier.changed_losses(state, &target, url).await?;
            // A slow host must not look like a target that does not respond.
            let deadline = Instant::now() + ROUND_TIMEOUT / 2;
            let unchecked = copier.check_repositories(state, url, &note.losses, deadline).await;
            let mut missing = self.lost_backups(row, &stored).await?;
            missing.extend(lost_last.cloned());
            let of_latest = self.lost_of_latest(state, row, &latest::folder(&place, cluster)).await?;
            note.findings.set_missing(&Vec::from_iter(missing.into_iter().chain(of_latest)));
            note.files_at = Some(now);
            // Without a request that is no problem, since each snapshot checks its own repository.
            if row.check.asked > row.check.files_at && !unchecked.is_empty() {
                let apps = unchecked.join(", ");
                return Err(TargetError::Local(format!("could not check the snapshots of {apps}")));
            }
        }
        Ok(())
    }

    /// The scheduled backups that are not among `stored`. They cannot be made again, so each is reported once.
    async fn lost_backups(&self, row: &BackupsRow, stored: &BTreeSet<String>) -> Result<BTreeSet<String>, TargetError> {
        // Retention may have removed some during the check.
        let still_kept = self.0.feed.look(|state| state.backups().map(|row| row.kept.clone())).unwrap_or_default();
        let lost = &(&row.kept & &still_kept) - stored;
        if !lost.is_empty() {
            let note = NoteKeptBackups { url: row.target.url.clone(), added: BTreeSet::new(), removed: lost.clone() };
            self.0.commit(note).await.map_err(|error| TargetError::local(&error))?;
        }
        Ok(lost)
    }

    /// Names what is gone of the latest state and its builds. They no longer count until the leader has stored them again.
    async fn lost_of_latest(
        &self,
        state: &State,
        row: &BackupsRow,
        latest: &Target,
    ) -> Result<Vec<String>, TargetError> {
        let Some(mut stored) = row.stored.clone() else { return Ok(Vec::new()) };
        let (has_state, bundles) = (!latest.list(None).await?.is_empty(), Bundles::digests(latest).await?);
        // The bundles of releases that were removed during the check are gone on purpose.
        let wanted: BTreeSet<_> = self.0.feed.look(State::kept_blobs);
        let lacking =
            readiness::stored_bundles(state).filter(|(_, one)| wanted.contains(one) && !bundles.contains(one));
        let mut lost = Vec::from_iter((!has_state).then(|| "the latest state".to_owned()));
        for app in BTreeSet::from_iter(lacking.map(|(app, _)| app)) {
            stored.builds.insert(app.clone(), None);
            lost.push(format!("the build of {app}"));
        }
        if !lost.is_empty() {
            let note = NoteStoredState { since: row.progress.since, stored: has_state.then_some(stored) };
            self.0.commit(note).await.map_err(|error| TargetError::local(&error))?;
        }
        Ok(lost)
    }
}
