//! Copies the new WAL of PostgreSQL services to their archives, and deletes what no base backup needs (docs/decisions/0038).

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use pontoon_core::State;
use pontoon_core::command::{AdvanceWalArchive, ArchiveStep};
use pontoon_core::data::older_volumes::Holder;
use pontoon_core::data::volumes::{Disposal, disposal};
use pontoon_core::data::wal_archive;
use pontoon_kit::next_tick;
use pontoon_model::{
    AppName, ArchivePosition, ChunkHeader, ChunkSeries, CopyKind, LastCopy, Place, Servo, Timestamp, WalHistory,
};
use pontoon_proto::Transfer;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::task::{DELETE_BACKOFF, POLL};
use super::{Copier, chunks, shortened};

/// At most a minute of writes may be lost, also if one round fails.
const INTERVAL: Duration = Duration::from_secs(20);
const RETRY: Duration = Duration::from_secs(5);
/// Failures are reported when they have lasted this long. Shorter ones are restarts and failovers.
const REPORT_AFTER: Duration = Duration::from_secs(30);
/// A round that takes longer has broken the promise of a minute.
const LATE_AFTER: Duration = Duration::from_secs(40);
/// How often the state learns that an idle server is still completely archived.
const IDLE_INTERVAL: Duration = Duration::from_secs(10 * 60);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// After an outage, a chunk has gigabytes.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// Chunks that are deleted for one entry in the log, and how many of them at a time.
const DELETE_BATCH: u64 = 500;
const DELETED_AT_ONCE: usize = 4;

type SeriesLock = Arc<tokio::sync::Mutex<Option<u64>>>;

/// For each service, the series that this leader appends to. Its lock allows one round at a time.
#[derive(Clone, Default)]
pub(crate) struct OwnSeries(Arc<Mutex<BTreeMap<AppName, SeriesLock>>>);

impl OwnSeries {
    pub(super) fn forget(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    fn of(&self, app: &AppName) -> SeriesLock {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(app.clone()).or_default().clone()
    }
}

pub(super) async fn archive_all(copier: &Copier) {
    let mut running: BTreeMap<AppName, AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        next_tick(POLL).await;
        let (state, now) = (copier.feed.snapshot(), copier.feed.now());
        let has_work = |app: &AppName| wal_archive::is_wanted(&state, app) || open_history(&state, app).is_some();
        running.retain(|app, _| has_work(app));
        for app in state.volumes().map(|row| &row.app).filter(|app| has_work(app)) {
            let start = || AbortOnDropHandle::new(pontoon_kit::spawn(copier.clone().keep_archiving(app.clone())));
            running.entry(app.clone()).or_insert_with(start);
            if wal_archive::is_first_base_due(&state, app, now)
                && let Err(error) = copier.advance(app, ArchiveStep::TakeFirstBase).await
            {
                tracing::debug!(%app, %error, "could not start a base backup");
            }
        }
    }
}

pub(super) async fn delete_expired(copier: &Copier) {
    let mut failed: BTreeMap<u64, Instant> = BTreeMap::new();
    loop {
        sleep(RETRY).await;
        failed.retain(|_, at| at.elapsed() < DELETE_BACKOFF);
        let state = copier.feed.snapshot();
        for app in state.copies().map(|row| &row.app) {
            for (series, chunks) in wal_archive::expired(&state, app) {
                if !failed.contains_key(&series.id)
                    && let Err(error) = copier.delete_chunks(&state, app, series, chunks).await
                {
                    tracing::warn!(%app, %error, place = %series.place, "cannot delete old WAL; retrying later");
                    failed.insert(series.id, Instant::now());
                }
            }
        }
    }
}

pub(super) fn open_history<'a>(state: &'a State, app: &AppName) -> Option<&'a WalHistory> {
    state.copies_of(app)?.archive.open()
}

impl Copier {
    async fn keep_archiving(self, app: AppName) {
        let (mut due, mut failing_since, mut known) = (Instant::now(), None, None);
        loop {
            next_tick(POLL).await;
            let state = self.feed.snapshot();
            let Some(server) = state.running_server_of(&app) else {
                failing_since = None;
                continue;
            };
            // A new primary has no slot that holds its WAL yet.
            let is_known = known.replace(server.id) == Some(server.id);
            // A switchover waits for that.
            let is_awaited = failing_since.is_none() && wal_archive::lags_behind_members(&state, &app).is_some();
            if is_known && !is_awaited && Instant::now() < due {
                continue;
            }
            let started = Instant::now();
            let round = match wal_archive::is_wanted(&state, &app) {
                true => self.archive_in_time(server, if is_awaited { Duration::ZERO } else { IDLE_INTERVAL }).await,
                false => self.stop_archiving(&state, server).await,
            };
            let Err(error) = round else {
                (due, failing_since) = (started + INTERVAL, None);
                continue;
            };
            due = Instant::now() + RETRY;
            let is_reported = state.copies_of(&app).is_some_and(|copies| copies.archive.error.is_some());
            if failing_since.get_or_insert(started).elapsed() >= REPORT_AFTER && !is_reported {
                tracing::warn!(%app, %error, "cannot archive WAL");
                // If this fails, the next round tries again.
                let _ = self.advance(&app, ArchiveStep::Fail(shortened(&error))).await;
            }
        }
    }

    /// Like [`Self::archive`], but reports a round that takes too long. Its chunk clears the report.
    async fn archive_in_time(&self, server: &Servo, max_lag: Duration) -> io::Result<()> {
        let mut round = pin!(self.archive(server, max_lag));
        if let Ok(result) = timeout(LATE_AFTER, &mut round).await {
            return result;
        }
        let why =
            "copying it is slower than the server writes it, so the commits of more than a minute are in no backup yet";
        if self.feed.look(|state| state.copies_of(&server.app).is_some_and(|copies| copies.archive.error.is_none())) {
            // The round matters more than the report.
            let _ = self.advance(&server.app, ArchiveStep::Fail(why.to_owned())).await;
        }
        round.await
    }

    async fn stop_archiving(&self, state: &State, server: &Servo) -> io::Result<()> {
        if wal_archive::has_base_backups(state, &server.app) {
            self.backup_script(server, "release").await?;
        }
        self.advance(&server.app, ArchiveStep::End).await.map(drop)
    }

    /// Archives all that `server` has committed. If there is nothing new, the state learns that only if it lags by `max_lag`.
    pub(super) async fn archive(&self, server: &Servo, max_lag: Duration) -> io::Result<()> {
        let own = self.own_series.of(&server.app);
        let round = async { self.round(server, &mut *own.lock().await, max_lag).await };
        // A tunnel to a lost host may take long to fail.
        let is_replaced =
            |state: &State| state.running_server_of(&server.app).is_none_or(|running| running.id != server.id);
        let replaced = self.until(|state| is_replaced(state).then_some(()));
        tokio::select! {
            result = timeout(CHUNK_TIMEOUT, round) => result?,
            () = replaced => Err(io::Error::other("the server has stopped")),
        }
    }

    async fn round(&self, server: &Servo, own: &mut Option<u64>, max_lag: Duration) -> io::Result<()> {
        let (app, state, at) = (&server.app, self.feed.snapshot(), self.feed.now());
        let open = open_history(&state, app);
        let from = open.map(|open| format!("{} {}", open.end.system, arguments(open.end))).unwrap_or_default();
        let (to, continues) = parse_position(&self.backup_script(server, &format!("position {from}")).await?)?;
        let is_failing = state.copies_of(app).is_some_and(|copies| copies.archive.error.is_some());
        let step = match open.filter(|_| continues) {
            None => ArchiveStep::Begin { server: server.id, after: open.map(|open| open.id), position: to },
            Some(open) if open.end != to => return self.store_chunk(server, open, own, at, to).await,
            Some(open) if is_failing || at.since(open.until) >= max_lag => {
                // A state that has gone back in time with the server would take the time between for idle.
                let row = state.volumes_of(app).ok_or_else(|| io::Error::other("the volumes are gone"))?;
                self.check_place(&wal_archive::chunk_place(&state, row)).await?;
                ArchiveStep::Idle { history: open.id, at }
            }
            Some(_) => return Ok(()),
        };
        self.advance(app, step).await.map(drop)
    }

    async fn store_chunk(
        &self,
        server: &Servo,
        history: &WalHistory,
        own: &mut Option<u64>,
        at: Timestamp,
        to: ArchivePosition,
    ) -> io::Result<()> {
        let (app, state, number) = (&server.app, self.feed.snapshot(), history.next_chunk);
        let row = state.volumes_of(app).ok_or_else(|| io::Error::other("the volumes are gone"))?;
        let place = wal_archive::chunk_place(&state, row);
        match place {
            // The next backup of the latest state claims it, and only that makes this chunk known there.
            Place::Storage(_) => self.check_place(&place).await?,
            Place::Host(_) => self.claim_place(&place).await?,
        }
        let mut raised = self.raise_source(&Holder::source(row)).await?;
        let series = match history.series.last().filter(|last| Some(last.id) == *own && last.place == place) {
            Some(last) => last.clone(),
            None => {
                let id =
                    self.advance(app, ArchiveStep::BeginSeries { history: history.id, place: place.clone() }).await?;
                let writer = state.backup_writer().folder.clone();
                ChunkSeries { id: *own.insert(id), place, start: number, end: number, writer, follows: history.until }
            }
        };
        let (location, chunk) =
            (chunks::location(&state, app, &series, number), ChunkHeader { at, from: history.end, to });
        if matches!(location.place, Place::Host(_)) {
            // A host never overwrites what a failed round has left.
            self.delete(&location).await?;
        }
        let command = format!("bash backup.sh chunk {} {}", arguments(chunk.from), arguments(to));
        let content = self.tunnels.open(&server.host, Transfer::Dump { servo: server.id, command }).await?.into_bytes();
        self.store(&location, chunks::with_header(&chunk, content)?, 0).await?;
        self.pass_on_to_standbys(Holder::standbys(&state, row), &mut raised).await;
        self.note_copy(app, raised.folders, LastCopy::at(raised.serial, CopyKind::Wal { history: history.id })).await?;
        // A proposal that seems to fail may still be applied, so its chunk must never be written again.
        *own = None;
        self.advance(app, ArchiveStep::Append { series: series.id, chunk }).await?;
        *own = Some(series.id);
        Ok(())
    }

    async fn delete_chunks(
        &self,
        state: &State,
        app: &AppName,
        series: &ChunkSeries,
        chunks: Range<u64>,
    ) -> io::Result<()> {
        let before = match disposal(state, &chunks::location(state, app, series, chunks.start)) {
            Disposal::Wait => return Ok(()),
            Disposal::Forget => chunks.end,
            Disposal::Delete => {
                self.check_place(&series.place).await?;
                let batch = chunks.start..chunks.end.min(chunks.start + DELETE_BATCH);
                let delete = |number| async move { self.delete(&chunks::location(state, app, series, number)).await };
                stream::iter(batch.clone()).map(Ok).try_for_each_concurrent(DELETED_AT_ONCE, delete).await?;
                batch.end
            }
        };
        self.advance(app, ArchiveStep::Deleted { series: series.id, before }).await.map(drop)
    }

    /// Returns what the script has printed.
    pub(super) async fn backup_script(&self, server: &Servo, arguments: &str) -> io::Result<String> {
        let printed = self.run_in(server, &format!("bash backup.sh {arguments}"), COMMAND_TIMEOUT).await?;
        printed.map_err(|why| io::Error::other(format!("backup.sh {why}")))
    }

    /// Returns the index of the entry.
    async fn advance(&self, app: &AppName, step: ArchiveStep) -> io::Result<u64> {
        Ok(self.commit(AdvanceWalArchive { app: app.clone(), step }).await?.1)
    }
}

fn arguments(ArchivePosition { timeline, lsn, .. }: ArchivePosition) -> String {
    format!("{timeline} {lsn}")
}

/// The end of the server's WAL, and whether it continues the archive.
fn parse_position(printed: &str) -> io::Result<(ArchivePosition, bool)> {
    let parse = || {
        let [system, timeline, lsn, verdict] = printed.split(' ').collect::<Vec<_>>()[..] else { return None };
        let position =
            ArchivePosition { system: system.parse().ok()?, timeline: timeline.parse().ok()?, lsn: lsn.parse().ok()? };
        Some((position, verdict == "continues"))
    };
    parse().ok_or_else(|| io::Error::other(format!("backup.sh printed {printed:?} instead of a WAL position")))
}
