//! The steps of a primary. Valkey answers a write before a standby has it, so writes are paused while none keeps up.

use std::io;
use std::time::Duration;

use pontoon_model::{CollectMap, MemberState, Protection, Stage};
use tokio::time::{Instant, sleep};

use super::server::{Info, Origin};
use super::{PROGRESS_EVERY, QUICK, Role, Step, down};
use crate::data::replication::admission::Admission;

const HEARTBEAT: Duration = Duration::from_millis(150);
/// How old the oldest write may be that no voter has. With one more step, that is the second that a failover may lose.
const MOST_LAG: Duration = Duration::from_millis(700);
/// For the standby to confirm the last write before a switchover. If it lacks one, the primary is elected again.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct Leading {
    admission: Admission,
    lag: Lag,
    is_paused: bool,
    progress_due: Instant,
    /// The revision and the password with which the standbys were let in.
    let_in: Option<(u32, String)>,
    /// The last one for which it was checked whether it may write alone, and the answer.
    protection: Option<(Protection, bool)>,
}

/// How far the voters are behind, in time.
struct Lag {
    /// A voter has every write from before this moment.
    safe_until: Instant,
    /// A later moment, and the offset that it had then.
    awaited: Option<(Instant, u64)>,
}

impl Lag {
    /// `own` was read after `at`.
    fn note(&mut self, at: Instant, own: u64, furthest: Option<u64>) {
        if let Some((then, _)) = self.awaited.take_if(|(_, offset)| furthest >= Some(*offset)) {
            self.safe_until = then;
        }
        if furthest >= Some(own) {
            self.safe_until = at;
        }
        self.awaited.get_or_insert((at, own));
    }

    fn is_too_large(&self) -> bool {
        self.safe_until.elapsed() > MOST_LAG
    }
}

impl Step<'_> {
    /// Only for a server that has run without a break since it reported its position, or for the single server.
    pub(super) async fn promote(&mut self) -> io::Result<(Role, Duration)> {
        self.server.note_origin(Origin { timeline: self.orders.term.timeline, is_primary: true }).await?;
        self.server.command("REPLICAOF NO ONE").await?;
        let info = self.server.info().await?;
        self.call_with_process("note_promoted", &info).await?;
        self.begin_leading().await
    }

    /// After a restart of the agent. A server that has restarted may have lost writes, so it waits for an election.
    pub(super) async fn resume_leading(&mut self) -> io::Result<(Role, Duration)> {
        let info = self.server.info().await?;
        if self.orders.standalone && matches!(self.orders.term.stage, Stage::Single | Stage::Securing) {
            return if info.is_on("loading") { Ok(self.starting()) } else { self.promote().await };
        }
        if self.call_with_process("was_promoted", &info).await? != "t" {
            return Ok(down("it was restarted"));
        }
        self.begin_leading().await
    }

    async fn call_with_process(&mut self, function: &str, info: &Info) -> io::Result<String> {
        let (epoch, process) = (self.orders.term.epoch.to_string(), info.field("run_id").unwrap_or_default());
        self.server.shell.call(&[function, &epoch, process]).await
    }

    async fn begin_leading(&mut self) -> io::Result<(Role, Duration)> {
        self.server.resume_writes().await?;
        let lag = Lag { safe_until: Instant::now(), awaited: None };
        let leading = Leading {
            admission: Admission::default(),
            lag,
            is_paused: false,
            progress_due: Instant::now(),
            let_in: None,
            protection: None,
        };
        Ok((Role::Leading(leading), Duration::ZERO))
    }

    pub(super) async fn lead(&mut self, mut leading: Leading) -> io::Result<(Role, Duration)> {
        let term = self.orders.term;
        if term.stage == Stage::HandingOver {
            return self.hand_over().await;
        }
        let wanted = Some((term.revision, self.orders.password.clone()));
        if leading.let_in != wanted {
            self.server.let_in(&self.orders.standbys, self.orders).await?;
            leading.let_in = wanted;
        }
        let (is_alone, at) = (self.is_alone(&mut leading).await?, Instant::now());
        let info = if leading.is_paused { self.server.info().await? } else { self.server.send_heartbeat().await? };
        if !info.is_primary() {
            return Ok(down("it was made a replica outside Pontoon"));
        }
        let (own, furthest) = (info.offset()?, info.furthest_voter());
        leading.lag.note(at, own, furthest);
        let must_wait = !is_alone && leading.lag.is_too_large();
        if must_wait {
            self.server.pause_writes().await?;
        } else if leading.is_paused {
            self.server.resume_writes().await?;
        }
        leading.is_paused = must_wait;
        if leading.progress_due <= at {
            self.server.note_progress(own).await?;
            leading.progress_due = at + PROGRESS_EVERY;
        }
        if is_alone {
            leading.admission.open_alone();
            leading.admission.wait_again();
        } else {
            leading.admission.note(own, furthest.filter(|_| !must_wait), Some(term.revision));
        }
        if leading.admission.is_open {
            self.outputs.open(true);
            self.outputs.set_lag(info.standbys().map(|one| (one.id, own.saturating_sub(one.offset))).collect_map());
            self.outputs.report(MemberState::Serving { confirmed: leading.admission.confirmed });
        } else {
            self.outputs.close();
            self.outputs.report(MemberState::Isolated);
        }
        Ok((Role::Leading(leading), HEARTBEAT))
    }

    /// Whether it may take writes that no standby gets.
    async fn is_alone(&mut self, leading: &mut Leading) -> io::Result<bool> {
        let term = self.orders.term;
        if leading.protection.is_none_or(|(known, _)| known != term.protection) {
            let suspension = self.server.shell.suspension_not_ended(&term).await?;
            let is_suspended = matches!(term.protection, Protection::Suspended { .. });
            if let Some(since) = suspension.filter(|_| !is_suspended) {
                self.server.shell.note_resumed(since).await?;
            }
            leading.protection = Some((term.protection, is_suspended && suspension.is_some()));
        }
        Ok(term.stage == Stage::Single || leading.protection.is_some_and(|(_, is_suspended)| is_suspended))
    }

    async fn hand_over(&mut self) -> io::Result<(Role, Duration)> {
        self.server.pause_writes().await?;
        let began = Instant::now();
        while began.elapsed() < HAND_OVER_TIMEOUT {
            let info = self.server.info().await?;
            if info.furthest_voter() >= Some(info.offset()?) {
                break;
            }
            sleep(QUICK).await;
        }
        Ok((Role::Stopped(MemberState::handed_over()), Duration::ZERO))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn writes_wait_within_a_second_of_the_last_one_that_a_voter_has() {
        let mut lag = Lag { safe_until: Instant::now(), awaited: None };
        let mut step = async |own: u64, voter: u64| {
            tokio::time::advance(HEARTBEAT).await;
            lag.note(Instant::now(), own, Some(voter));
            lag.is_too_large()
        };
        for own in 2..=20 {
            assert!(!step(own, own - 2).await, "a distant standby keeps up");
        }
        let mut own = 21;
        while !step(own, 18).await {
            own += 1;
            assert!(HEARTBEAT * (own as u32 - 18) < Duration::from_secs(1));
        }
        assert!(step(own, 19).await && !step(own, own).await);
    }
}
