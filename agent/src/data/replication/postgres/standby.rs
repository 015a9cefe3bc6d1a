//! The steps of a standby. In each epoch it first stops replicating and finds the end of its WAL. Then it follows the new primary, after a
//! rewind if it has WAL that the primary lacks.

use std::io;
use std::time::Duration;

use pontoon_model::{MemberState, WalPosition};
use serde::Deserialize;
use tokio::time::Instant;

use super::server::StartAs;
use super::server::{Data, Rewound, Shutdown, Status};
use super::{QUICK, Role, STEADY, Step, broken, down};

/// How long replay must have stood still if it ends before the received WAL does, in the middle of a record: three of its retries.
const REPLAY_SETTLED: Duration = Duration::from_millis(300);
/// How long the WAL receiver may take to exit before the server is restarted.
const RECEIVER_EXIT: Duration = Duration::from_secs(5);
/// How long a standby without a connection keeps its clients, and says nothing of it. That is enough to reconnect.
const RECONNECT: Duration = Duration::from_millis(700);
/// How long it may fail to replicate from a primary that answers, before it is rewound, and again before it is given up.
const STUCK: Duration = Duration::from_secs(15);
/// In bytes of WAL: a standby has caught up below the first, and has fallen behind above the second.
const LAG: (u64, u64) = (16 << 20, 128 << 20);
/// For replaying the WAL that was written during a copy or a rewind.
const START_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// For how long after a change it is watched closely.
const EAGER: Duration = Duration::from_secs(3);

const STATUS: &str = "SELECT pg_is_in_recovery() AS in_recovery, current_setting('primary_conninfo') <> '' AS has_primary, \
    coalesce(pg_last_wal_receive_lsn() - '0/0', 0) AS received, coalesce(pg_last_wal_replay_lsn() - '0/0', 0) AS replayed, \
    EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'startup' AND wait_event = 'RecoveryRetrieveRetryInterval') AS is_waiting, \
    CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() ELSE false END AS is_paused, \
    (SELECT row_to_json(receiver) FROM (SELECT pid, status = 'streaming' AS is_streaming, received_tli AS timeline, \
        coalesce(receive_start_lsn - '0/0', 0) AS start, \
        coalesce(latest_end_lsn - '0/0', 0) AS primary_end FROM pg_stat_wal_receiver) receiver) AS receiver, \
    to_regclass('public.pontoon_settings') IS NOT NULL AS has_settings";
/// Queries could hold up replay.
const CLEAR: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
    WHERE backend_type IN ('client backend', 'walsender') AND pid <> pg_backend_pid()";
/// Those from its time as the primary would keep WAL for ever.
const DROP_SLOTS: &str = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active";
const OTHER_SETTINGS: &str = "SELECT encode(content, 'base64') FROM public.pontoon_settings WHERE content <> pg_read_binary_file('postgresql.auto.conf')";

#[derive(Deserialize)]
struct Standby {
    in_recovery: bool,
    has_primary: bool,
    received: u64,
    replayed: u64,
    /// Replay has found no more WAL.
    is_waiting: bool,
    is_paused: bool,
    receiver: Option<Receiver>,
    has_settings: bool,
}

#[derive(Deserialize)]
struct Receiver {
    pid: u32,
    is_streaming: bool,
    timeline: u32,
    /// From where it has asked for WAL.
    start: u64,
    primary_end: u64,
}

pub(super) struct Detaching {
    began: Instant,
    is_ready: bool,
    /// Where replay has been waiting, and since when.
    waiting: Option<(u64, Instant)>,
    /// It could not follow the primary, although its position says that it can.
    must_rewind: bool,
}

pub(super) struct Detached {
    position: WalPosition,
    must_rewind: bool,
}

pub(super) struct Following {
    votes: bool,
    /// Whether the server accepts connections.
    is_ready: bool,
    was_rewound: bool,
    /// The process id of the WAL receiver at the last step.
    receiver: Option<u32>,
    began: Instant,
    /// When it last got new WAL, or was connected and had all there is.
    progress: (u64, Instant),
    /// Since when it has got nothing although the primary answers.
    stuck_since: Option<Instant>,
    state: MemberState,
}

impl Following {
    /// Whether it was stuck at each call for [`STUCK`].
    fn has_been_stuck(&mut self, is_stuck: bool) -> bool {
        self.stuck_since = is_stuck.then(|| self.stuck_since.unwrap_or_else(Instant::now));
        self.stuck_since.is_some_and(|since| since.elapsed() > STUCK)
    }
}

impl Step<'_> {
    pub(super) async fn start(&mut self, role: StartAs) -> io::Result<()> {
        let ignored = self.server.start(role, self.orders.may_commit_alone).await?;
        self.outputs.note(|notes| notes.ignored_settings = ignored);
        Ok(())
    }

    async fn is_expected(&mut self) -> io::Result<bool> {
        let answer = self.server.is_expected(self.orders).await?;
        self.outputs.note(|notes| notes.cannot_connect = answer.clone().err());
        Ok(answer == Ok(true))
    }

    pub(super) async fn begin_detaching(&mut self) -> io::Result<(Role, Duration)> {
        self.outputs.close();
        if self.orders.standalone {
            self.server.stop(Shutdown::Immediate).await?;
            return Ok(down("it is being restarted as a standby"));
        }
        match self.server.data().await? {
            Data::Missing if self.orders.votes => return Ok(broken("its data is gone")),
            Data::Missing => return self.copy().await,
            Data::Damaged => return Ok(broken("a rewind was interrupted")),
            Data::Incomplete if self.orders.has_primary() => {
                self.server.stop(Shutdown::Immediate).await?;
                return self.start_following(true).await;
            }
            // After a restart of the agent. Detaching would end the sessions of its readers.
            Data::Whole if self.is_following().await? => {
                self.server.replicate(Some(self.orders)).await?;
                // So that its first report says that it streams. After any other, the controllers would take its readers away.
                let receiver = self.standby().await?.receiver.map(|receiver| receiver.pid);
                return Ok((Role::Following(Following { receiver, ..self.following(true, false) }), QUICK));
            }
            Data::Incomplete | Data::Whole => {}
        }
        self.start_detaching(false).await
    }

    async fn is_following(&mut self) -> io::Result<bool> {
        Ok(self.orders.has_primary()
            && self.server.follows(self.orders.term.epoch).await?
            && self.server.status().await? == Status::Ready)
    }

    async fn start_detaching(&mut self, must_rewind: bool) -> io::Result<(Role, Duration)> {
        self.server.replicate(None).await?;
        let is_ready =
            self.server.status().await? == Status::Ready && self.server.row::<Standby>(STATUS).await?.in_recovery;
        if is_ready {
            self.server.execute(CLEAR).await?;
        } else {
            self.outputs.report(MemberState::Starting);
            self.server.stop(Shutdown::Immediate).await?;
            if self.orders.has_primary() {
                self.server.fetch_settings(self.orders).await?;
            }
            self.start(StartAs::Standby).await?;
        }
        Ok((Role::Detaching(Detaching { began: Instant::now(), is_ready, waiting: None, must_rewind }), Duration::ZERO))
    }

    async fn copy(&mut self) -> io::Result<(Role, Duration)> {
        self.outputs.report(MemberState::Copying);
        if !self.orders.has_primary() || !self.is_expected().await? {
            return Ok((Role::Unknown, STEADY));
        }
        self.server.copy(self.orders).await?;
        self.start_following(false).await
    }

    /// Whether a server that was started accepts connections.
    async fn has_started(&mut self) -> io::Result<bool> {
        match self.server.status().await? {
            Status::Stopped => Err(self.server.exited().await),
            status => Ok(status == Status::Ready),
        }
    }

    async fn standby(&mut self) -> io::Result<Standby> {
        let standby: Standby = self.server.row(STATUS).await?;
        if !standby.in_recovery {
            self.server.stop(Shutdown::Immediate).await?;
            return Err(io::Error::other("it was promoted outside Pontoon"));
        }
        if standby.is_paused {
            self.server.execute("SELECT pg_wal_replay_resume()").await?;
        }
        Ok(standby)
    }

    pub(super) async fn detach(&mut self, mut detaching: Detaching) -> io::Result<(Role, Duration)> {
        if !detaching.is_ready {
            detaching.is_ready = self.has_started().await?;
            if !detaching.is_ready && self.server.data().await? == Data::Incomplete {
                if self.orders.has_primary() {
                    return Ok((Role::Unknown, Duration::ZERO));
                }
                // Or the cluster would count on its report, and refuse a forced failover.
                if detaching.began.elapsed() > STUCK {
                    self.outputs.report(MemberState::Down { why: "it needs WAL from a primary to start".into() });
                }
            }
            let pause = if detaching.began.elapsed() < EAGER { 5 * QUICK } else { STEADY };
            return Ok((Role::Detaching(detaching), pause));
        }
        let standby = self.standby().await?;
        let is_attached = standby.has_primary || standby.receiver.is_some();
        if is_attached && detaching.began.elapsed() > RECEIVER_EXIT {
            // A receiver that waits for the primary to catch up does not exit, and that is when a rewind is due.
            self.server.stop(Shutdown::Immediate).await?;
            return self.start_detaching(detaching.must_rewind).await;
        }
        let is_at_end = standby.is_waiting && !is_attached;
        match detaching.waiting.filter(|(lsn, _)| *lsn == standby.replayed && !is_attached) {
            Some((lsn, since)) if is_at_end && (lsn >= standby.received || since.elapsed() > REPLAY_SETTLED) => {
                let (timeline, newest_timeline) = self.server.timelines().await?;
                let position = WalPosition { timeline, lsn };
                self.outputs.report(MemberState::Detached { position, newest_timeline });
                // Each retry is logged, and an election may take hours.
                self.server.configure(&[]).await?;
                return Ok((Role::Detached(Detached { position, must_rewind: detaching.must_rewind }), Duration::ZERO));
            }
            Some(_) => {}
            None => detaching.waiting = is_at_end.then(|| (standby.replayed, Instant::now())),
        }
        Ok((Role::Detaching(detaching), QUICK))
    }

    pub(super) async fn begin_following(&mut self, detached: Detached) -> io::Result<(Role, Duration)> {
        if !self.orders.has_primary() {
            // Notices if the server has exited.
            self.standby().await?;
            return Ok((Role::Detached(detached), STEADY));
        }
        let term = &self.orders.term;
        if term.is_continuation_of(detached.position) && !detached.must_rewind {
            self.server.replicate(Some(self.orders)).await?;
            self.server.execute(DROP_SLOTS).await?;
            return Ok((Role::Following(self.following(true, false)), QUICK));
        }
        if term.fork.is_some() && detached.position.timeline > term.timeline {
            return Ok(down(format!(
                "it has timeline {}, which is newer than the primary's",
                detached.position.timeline
            )));
        }
        // Until the rewind begins, it can take part in another election.
        if !self.is_expected().await? {
            return Ok((Role::Detached(detached), STEADY));
        }
        self.outputs.report(MemberState::Rewinding);
        match self.server.rewind(self.orders, detached.position).await? {
            Rewound::Done => self.start_following(true).await,
            Rewound::Failed(why) => Ok(broken(why)),
        }
    }

    async fn start_following(&mut self, was_rewound: bool) -> io::Result<(Role, Duration)> {
        self.outputs.report(MemberState::Starting);
        self.server.replicate(Some(self.orders)).await?;
        self.start(StartAs::Standby).await?;
        Ok((Role::Following(self.following(false, was_rewound)), 5 * QUICK))
    }

    fn following(&self, is_ready: bool, was_rewound: bool) -> Following {
        let (votes, began, state) = (self.orders.votes, Instant::now(), MemberState::Connecting);
        Following {
            votes,
            is_ready,
            was_rewound,
            receiver: None,
            began,
            progress: (0, began),
            stuck_since: None,
            state,
        }
    }

    pub(super) async fn follow(&mut self, mut following: Following) -> io::Result<(Role, Duration)> {
        if !self.orders.has_primary() {
            return Ok((Role::Unknown, Duration::ZERO));
        }
        let pause = if following.began.elapsed() < EAGER { 5 * QUICK } else { STEADY };
        if following.votes != self.orders.votes {
            self.server.replicate(Some(self.orders)).await?;
            following.votes = self.orders.votes;
        }
        if !following.is_ready {
            following.is_ready = self.has_started().await?;
            following.progress.1 = Instant::now();
            if following.is_ready {
                following.stuck_since = None;
                self.server.execute(DROP_SLOTS).await?;
            } else if following.began.elapsed() > STUCK {
                return Ok(self.check_slow_start(following).await);
            }
            return Ok((Role::Following(following), pause));
        }
        let standby = self.standby().await?;
        // A receiver also says that it streams in the moment before the primary refuses it.
        let before = std::mem::replace(&mut following.receiver, standby.receiver.as_ref().map(|receiver| receiver.pid));
        let receiver =
            standby.receiver.as_ref().filter(|receiver| receiver.is_streaming && before == Some(receiver.pid));
        // And while it waits for the rest of a record that a former primary has begun, and this one will never write.
        let receiver = receiver.filter(|receiver| receiver.start <= standby.replayed);
        let is_new = following.progress.0 != 0 && standby.replayed > following.progress.0;
        let term = self.orders.term;
        let is_current = |receiver: &&Receiver| {
            // After a restart, PostgreSQL only counts as received what goes beyond what it has replayed.
            let end = standby.received.max(standby.replayed);
            term.fork.is_none_or(|fork| receiver.timeline == term.timeline && end > fork.lsn)
        };
        following.progress =
            (standby.replayed, if is_new || receiver.is_some() { Instant::now() } else { following.progress.1 });
        match receiver.filter(is_current) {
            Some(receiver) => {
                let limit = if following.state == MemberState::Streaming { LAG.1 } else { LAG.0 };
                let is_behind = receiver.primary_end.saturating_sub(standby.replayed) > limit;
                following.state = if is_behind { MemberState::CatchingUp } else { MemberState::Streaming };
                (following.stuck_since, following.was_rewound) = (None, false);
                // What it shows is in two voters, on the primary's timeline, so no later primary will lack it.
                if following.votes {
                    self.outputs.open(false);
                }
                if standby.has_settings {
                    self.copy_settings().await?;
                }
            }
            None if following.progress.1.elapsed() < RECONNECT => {}
            None => {
                self.outputs.close();
                following.state = MemberState::Connecting;
            }
        }
        self.outputs.report(following.state.clone());
        if following.progress.1.elapsed() > STUCK {
            return self.check_stuck(following).await;
        }
        let is_in_doubt =
            receiver.is_none() && (following.receiver.is_some() || following.state != MemberState::Connecting);
        Ok((Role::Following(following), if is_in_doubt { 5 * QUICK } else { pause }))
    }

    /// A rewind needs the primary's WAL from the fork on. One that was copied after the fork has never had that.
    async fn check_slow_start(&mut self, mut following: Following) -> (Role, Duration) {
        if following.began.elapsed() > START_TIMEOUT {
            return broken(format!("it has not started within {} hours", START_TIMEOUT.as_secs() / 3600));
        }
        if following.has_been_stuck(self.server.asks_for_removed_wal().await) {
            return broken("the primary does not have the WAL that it needs to start");
        }
        (Role::Following(following), 4 * STEADY)
    }

    async fn copy_settings(&mut self) -> io::Result<()> {
        let settings = self.server.execute(OTHER_SETTINGS).await?;
        if settings.is_empty() { Ok(()) } else { self.server.write_settings(&settings).await }
    }

    /// The primary may have removed WAL that it needs. Or its own WAL may end within a record, or be on a timeline
    /// whose promotion was interrupted.
    async fn check_stuck(&mut self, mut following: Following) -> io::Result<(Role, Duration)> {
        let answers = self.is_expected().await?;
        match following.has_been_stuck(answers) {
            false => Ok((Role::Following(following), 4 * STEADY)),
            true if following.was_rewound => {
                Ok(broken("it cannot replicate from the primary, probably because it is too far behind"))
            }
            true => self.start_detaching(true).await,
        }
    }
}
