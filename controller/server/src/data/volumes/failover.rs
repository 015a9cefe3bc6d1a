//! Promotes the standby of a service.
//!
//! A running PostgreSQL primary hands over every write: it keeps serving until the standby is close behind, then it stops, and the
//! standby is promoted only if its WAL ends with the primary's shutdown checkpoint. Otherwise the task fails, and the primary starts
//! again. The queries go through the service's `connect` command, so they also work for services that were created earlier.

use std::io;
use std::time::Duration;

use pontoon_core::State;
use pontoon_core::command::TaskStep;
use pontoon_model::Servo;
use tokio::time::{Instant, sleep};

use super::attempt::Attempt;

/// For each command. A checkpoint writes all changed pages, and a standby replays all that it has received before it is promoted.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// How long the standby may take to catch up while the primary serves.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// How long it may take to replay the rest. The service is down meanwhile.
const FINAL_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(300);

/// On the primary: how much WAL it has written, and how much of it the standby has replayed. No row if the standby is not connected.
const POSITIONS: &str = "SELECT pg_current_wal_lsn() - '0/0', coalesce(replay_lsn - '0/0', 0) \
    FROM pg_stat_replication JOIN pg_replication_slots ON active_pid = pid WHERE slot_name = 'standby'";
/// On the standby, after `CHECKPOINT`: whether its last record is a shutdown checkpoint. Only that kind is its own redo point, and with
/// a page header it has less than 200 bytes. An earlier attempt may have promoted the standby already.
const HAS_SHUTDOWN: &str = "SELECT NOT pg_is_in_recovery() OR checkpoint_lsn = redo_lsn \
    AND greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - checkpoint_lsn < 200 FROM pg_control_checkpoint()";

impl Attempt<'_> {
    pub(super) async fn fail_over(&self, state: &State, lossless: bool) -> io::Result<TaskStep> {
        let standby = state.standby_of(self.app).and_then(|name| state.server_of(name).zip(state.service(name)));
        let found = standby.and_then(|(servo, service)| Some((servo, service, service.promote.as_ref()?)));
        let (standby, service, promote) = found.ok_or_else(|| io::Error::other("the standby is not running"))?;
        let is_halted = state.volume_task(self.app).is_some_and(|task| task.halted);
        let primary = state.running_server_of(self.app);
        match primary {
            Some(primary) if service.has_wal() => self.catch_up(primary, standby).await?,
            Some(_) => self.check_health(state, standby).await?,
            None if lossless && !is_halted => return Err(self.would_lose(standby, "the primary has just gone down")),
            None => {}
        }
        self.halt().await?;
        if lossless || (primary.is_some() && service.has_wal()) {
            self.await_shutdown_checkpoint(standby).await?;
        }
        let promoted = self.copier.run_in(standby, promote, COMMAND_TIMEOUT).await?;
        promoted.map(|_| TaskStep::Promoted).map_err(|why| io::Error::other(format!("the promote command {why}")))
    }

    /// Waits until the standby has replayed all that the primary had written one poll earlier.
    async fn catch_up(&self, primary: &Servo, standby: &Servo) -> io::Result<()> {
        // Makes the shutdown quick, and keeps an earlier shutdown checkpoint from being the standby's last.
        self.query(primary, &["CHECKPOINT"]).await?;
        let (deadline, mut written_before) = (Instant::now() + CATCH_UP_TIMEOUT, u64::MAX);
        loop {
            let row = self.query(primary, &[POSITIONS]).await?;
            let Some((written, replayed)) = positions(&row)? else {
                return Err(self.would_lose(standby, "it does not follow the primary"));
            };
            if replayed >= written_before {
                return Ok(());
            }
            if Instant::now() > deadline {
                let (lag, minutes) =
                    (written.saturating_sub(replayed).div_ceil(1 << 20), CATCH_UP_TIMEOUT.as_secs() / 60);
                return Err(self.would_lose(standby, &format!("it is still {lag} MiB behind after {minutes} minutes")));
            }
            written_before = written;
            sleep(POLL).await;
        }
    }

    async fn await_shutdown_checkpoint(&self, standby: &Servo) -> io::Result<()> {
        let deadline = Instant::now() + FINAL_TIMEOUT;
        while self.query(standby, &["CHECKPOINT", HAS_SHUTDOWN]).await? != "t" {
            if Instant::now() > deadline {
                return Err(self.would_lose(standby, "the last ones did not reach it when the primary stopped"));
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// All that can be checked for other kinds of services. The standby's state in the cluster lags by more than a minute.
    async fn check_health(&self, state: &State, standby: &Servo) -> io::Result<()> {
        let check = state.live_release(&standby.app).and_then(|release| release.settings.health_command.as_ref());
        let Some(check) = check else { return Ok(()) };
        let checked = self.copier.run_in(standby, check, COMMAND_TIMEOUT).await?;
        checked.map(drop).map_err(|why| self.would_lose(standby, &format!("its health check {why}")))
    }

    fn would_lose(&self, standby: &Servo, why: &str) -> io::Error {
        let (app, process, standby) = (self.app, &standby.process, &standby.app);
        io::Error::other(format!(
            "{standby} would lose writes, because {why}. {app} stays the primary. Try again later, or replace the standby; to \
             accept the loss, run `pontoon scale {process}=0 --app {app}` first"
        ))
    }

    /// Runs SQL statements, which must not contain characters that a shell expands in double quotes.
    async fn query(&self, servo: &Servo, statements: &[&str]) -> io::Result<String> {
        let psql = self.copier.feed.look(|state| state.service(&servo.app)?.connect.clone());
        let psql = psql.ok_or_else(|| io::Error::other(format!("{} has no connect command", servo.app)))?;
        let command = statements.iter().fold(format!("{psql} -XqAt"), |line, sql| format!("{line} -c \"{sql}\""));
        let printed = self.copier.run_in(servo, &command, COMMAND_TIMEOUT).await?;
        printed.map_err(|why| io::Error::other(format!("cannot compare WAL positions: psql in {} {why}", servo.app)))
    }
}

/// Parses the result of [`POSITIONS`].
fn positions(row: &str) -> io::Result<Option<(u64, u64)>> {
    let parsed = row.split_once('|').and_then(|(written, replayed)| written.parse().ok().zip(replayed.parse().ok()));
    match parsed {
        None if !row.is_empty() => Err(io::Error::other(format!("cannot compare WAL positions: psql printed {row:?}"))),
        parsed => Ok(parsed),
    }
}
