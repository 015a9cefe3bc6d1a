//! Base backups, and what a restore replays after them.

use std::io;
use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use pontoon_core::data::{restorable, wal_archive};
use pontoon_model::{
    AppName, BaseBackup, BaseReason, Copies, Loss, RecoveryTarget, Servo, Timestamp, VolumeSnapshot, WalStart,
};
use tokio::time::timeout;

use super::Copier;
use super::archive::open_history;
use super::chunks::line;
use super::streams::Data;

/// For a last round that a restore can do without.
const OPTIONAL_ROUND: Duration = Duration::from_secs(15);

impl Copier {
    /// Before a base backup: the first chunk that it will need, or `None` if archiving is turned off.
    pub(super) async fn wal_start(&self, server: &Servo) -> io::Result<Option<WalStart>> {
        if !self.feed.look(|state| wal_archive::is_wanted(state, &server.app)) {
            return Ok(None);
        }
        self.archive(server, Duration::ZERO).await?;
        Ok(self.feed.look(|state| {
            open_history(state, &server.app).map(|open| WalStart { history: open.id, chunk: open.next_chunk })
        }))
    }

    /// After a base backup. The archive continues it only if no failover can discard its last WAL. Otherwise it still restores by itself,
    /// which is of no use as the first one of a history.
    pub(super) async fn finish_base(
        &self,
        server: &Servo,
        start: io::Result<Option<WalStart>>,
    ) -> io::Result<BaseBackup> {
        let finished_at = self.feed.now();
        let confirmed = match start {
            Ok(Some(start)) => self.backup_script(server, "confirm").await.map(|_| Some(start)),
            other => other,
        };
        let is_first = self.feed.look(|state| state.copies_of(&server.app).is_some_and(Copies::is_taking_first_base));
        let wal = if is_first { confirmed? } else { confirmed.unwrap_or(None) };
        Ok(BaseBackup { finished_at, wal, reason: BaseReason::Regular })
    }

    /// Archives the last writes of a service, if that is possible at once.
    pub(super) async fn try_to_archive(&self, app: &AppName) {
        let state = self.feed.snapshot();
        let Some(server) = state.running_server_of(app).filter(|_| open_history(&state, app).is_some()) else { return };
        if !matches!(timeout(OPTIONAL_ROUND, self.archive(server, Duration::ZERO)).await, Ok(Ok(()))) {
            tracing::warn!(%app, "cannot archive the last writes before a restore");
        }
    }

    /// What `backup.sh restore` reads: the target, the chunks, and the base backup.
    pub(super) async fn recovery(
        &self,
        app: &AppName,
        base: &VolumeSnapshot,
        target: RecoveryTarget,
    ) -> io::Result<Data> {
        let gone = || io::Error::other("the archived WAL is gone");
        let start = base.wal().ok_or_else(gone)?;
        let time = if let RecoveryTarget::Time(time) = target { Some(time) } else { None };
        match target {
            RecoveryTarget::Time(time) => self.catch_up(app, base, time).await?,
            RecoveryTarget::Now => self.catch_up(app, base, self.feed.now()).await?,
            RecoveryTarget::Latest => self.try_to_archive(app).await,
        }
        let state = self.feed.snapshot();
        let copies = state.copies_of(app).ok_or_else(gone)?;
        let mut history = copies.archive.history(start.history).ok_or_else(gone)?.clone();
        if let Some(series) = restorable::unreadable_wal(&state, copies, base)
            && time.is_some_and(|time| time <= series.follows.max(base.base.map_or(base.at, |base| base.finished_at)))
        {
            history.next_chunk = series.start;
        }
        let history = &history;
        let time_text = time.map(|time| jiff::Timestamp::from_millisecond(time.0.cast_signed())).transpose();
        let time_text = time_text.map_err(io::Error::other)?.map(|time| time.strftime("%F %T%.3f+00").to_string());
        let chunks = match base.loss {
            // Not even the first chunk may be there.
            Some(Loss::WalAfter(end)) if base.base.is_some_and(|base| end <= base.finished_at) => {
                stream::empty().boxed()
            }
            Some(Loss::WalAfter(end)) => self.read_chunks(&state, app, history, start.chunk, time.or(Some(end)))?,
            _ => self.read_chunks(&state, app, history, start.chunk, time)?,
        };
        let (copier, base) = (self.clone(), base.clone());
        // Opened last, because a transfer that stalls is ended.
        let base = stream::once(async move { copier.read(&base).await });
        let head = line(&format!("recover {}", time_text.unwrap_or_default()))?;
        Ok(head.chain(chunks).chain(line("base")?).chain(base.try_flatten()).boxed())
    }

    /// Makes sure that the archive after `base` has every commit from before `time`.
    async fn catch_up(&self, app: &AppName, base: &VolumeSnapshot, time: Timestamp) -> io::Result<()> {
        let is_covered = || {
            let state = self.feed.snapshot();
            let mut ranges = state.copies_of(app).into_iter().flat_map(Copies::restorable);
            ranges.any(|range| range.snapshot == base.number && range.until >= time)
        };
        if let Some(server) = self.feed.snapshot().running_server_of(app).filter(|_| !is_covered()) {
            let archived = self.archive(server, Duration::ZERO).await;
            archived.map_err(|error| io::Error::other(format!("cannot archive the last writes of {app}: {error}")))?;
        }
        match is_covered() {
            true => Ok(()),
            false => Err(io::Error::other(format!(
                "the archived WAL ends before that time; see `pontoon volume show --app {app}`"
            ))),
        }
    }
}
