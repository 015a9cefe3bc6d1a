//! Runs the members of replicated services as the controllers have ordered, and reports what they do.
//!
//! One task for each member takes short steps, so that it notices new orders soon. Epochs, reports and the admission of
//! clients are the same for all kinds (docs/decisions/0037).

mod admission;
mod dialog;
mod postgres;
mod shell;
mod valkey;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::Backoff;
use pontoon_model::{
    AppName, Engine, MemberDisk, MemberId, MemberNotes, MemberOrders, MemberReport, MemberState, ServoId, Stage,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::board::BoardFeed;
use crate::runtime::Runtime;
use crate::traffic::internal::{Gate, Internal};
use postgres::Postgres;
use shell::Shell;
use valkey::Valkey;

/// Between two steps while clients wait for the next one, and while nothing is expected to happen.
const QUICK: Duration = Duration::from_millis(20);
const STEADY: Duration = Duration::from_millis(500);
/// After a step has failed.
const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(2));
/// How often the agents of the other members are tried.
const PROBE_EVERY: Duration = Duration::from_secs(10);
/// For how long it is reported that a member ran out of memory.
const MEMORY_NOTED: Duration = Duration::from_secs(3600);

pub(crate) type Reports = BTreeMap<ServoId, MemberReport>;
/// As in [`pontoon_proto::HostUsage`].
pub(crate) type Lag = BTreeMap<ServoId, BTreeMap<MemberId, u64>>;

/// What all members of this host share.
#[derive(Clone)]
pub(crate) struct Host {
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) internal: Arc<Internal>,
    pub(crate) reports: watch::Sender<Reports>,
    pub(crate) lag: watch::Sender<Lag>,
}

impl Host {
    pub(crate) async fn run(self, mut board: BoardFeed, shutdown: CancellationToken) {
        let mut running: BTreeMap<ServoId, (watch::Sender<MemberOrders>, AbortOnDropHandle<()>)> = BTreeMap::new();
        loop {
            let members = board.borrow_and_update().members.clone();
            running.retain(|servo, _| members.contains_key(servo));
            for (servo, (app, orders)) in members {
                let (known, _) = running.entry(servo).or_insert_with(|| {
                    let (sender, receiver) = watch::channel(orders.clone());
                    let outputs = Outputs {
                        host: self.clone(),
                        servo,
                        epoch: 0,
                        is_unchecked: true,
                        down_since: None,
                        ran_out_of_memory_at: None,
                    };
                    let task = match orders.engine {
                        Engine::Postgres => pontoon_kit::spawn(run_member::<Postgres>(outputs, app, receiver)),
                        Engine::Valkey => pontoon_kit::spawn(run_member::<Valkey>(outputs, app, receiver)),
                    };
                    (sender, AbortOnDropHandle::new(task))
                });
                if known.borrow().term.epoch != orders.term.epoch {
                    // Its task may be in the middle of a long step.
                    self.internal.gates.set(servo, None);
                }
                known.send_if_modified(|known| std::mem::replace(known, orders.clone()) != orders);
            }
            if !matches!(shutdown.run_until_cancelled(board.changed()).await, Some(Ok(()))) {
                return shutdown.cancelled().await;
            }
        }
    }
}

/// What others see of a member. All of it is removed when the member's task ends.
struct Outputs {
    host: Host,
    servo: ServoId,
    /// The newest one that is stored with its data.
    epoch: u64,
    /// As in [`MemberDisk`].
    is_unchecked: bool,
    /// Since when its steps have failed.
    down_since: Option<Instant>,
    ran_out_of_memory_at: Option<Instant>,
}

impl Outputs {
    fn report(&self, state: MemberState) {
        self.report_with_progress(state, None);
    }

    fn report_with_progress(&self, state: MemberState, progress: Option<u64>) {
        self.host.reports.send_if_modified(|all| {
            let old = all.get(&self.servo).cloned();
            // One that fails again and again has been down all the time.
            let was_down = old.as_ref().is_some_and(|old| old.epoch == self.epoch && old.state.trouble().is_some());
            if was_down && matches!(state, MemberState::Starting | MemberState::Copying) {
                return false;
            }
            let unreachable = old.as_ref().map(|old| old.unreachable.clone()).unwrap_or_else(BTreeSet::new);
            let mut notes = old.as_ref().map(|old| old.notes.clone()).unwrap_or_default();
            if old.as_ref().is_some_and(|old| old.state != state) {
                notes.cannot_connect = None;
            }
            // Otherwise a switchover could begin before the next report.
            let is_current = matches!(state, MemberState::Streaming | MemberState::Serving { .. });
            let had_unreplicated_data = old.as_ref().is_some_and(|old| old.disk.has_unreplicated_data);
            let has_unreplicated_data = had_unreplicated_data && matches!(state, MemberState::Serving { .. });
            let disk = MemberDisk { is_unchecked: self.is_unchecked && !is_current, progress, has_unreplicated_data };
            let report = MemberReport { epoch: self.epoch, state, unreachable, notes, disk };
            let is_new = old.as_ref() != Some(&report);
            if is_new {
                tracing::info!(servo = %self.servo, epoch = self.epoch, state = ?report.state, "the state of a member has changed");
            }
            all.insert(self.servo, report);
            is_new
        });
    }

    /// Whether its last report shows that it has all writes: it has caught up, or has won the election.
    fn has_passed_check(&self, orders: &MemberOrders) -> bool {
        self.host.reports.borrow().get(&self.servo).is_some_and(|report| match report.state {
            MemberState::Streaming | MemberState::Serving { .. } => true,
            MemberState::Detached { .. } => report.epoch == orders.term.epoch && leads(orders),
            _ => false,
        })
    }

    /// Does nothing before the first report.
    fn note(&self, change: impl FnOnce(&mut MemberNotes)) {
        self.host.reports.send_if_modified(|all| {
            let Some(report) = all.get_mut(&self.servo) else { return false };
            let old = report.notes.clone();
            change(&mut report.notes);
            report.notes != old
        });
    }

    /// It stays in the reports for as long as the member serves.
    fn note_unreplicated_data(&self, has_any: bool) {
        self.host.reports.send_if_modified(|all| {
            let disk = all.get_mut(&self.servo).map(|report| &mut report.disk);
            disk.is_some_and(|disk| std::mem::replace(&mut disk.has_unreplicated_data, has_any) != has_any)
        });
    }

    fn open(&self, writes: bool) {
        self.host.internal.gates.set(self.servo, Some(Gate { epoch: self.epoch, writes }));
    }

    fn close(&self) {
        self.host.internal.gates.set(self.servo, None);
        self.host.lag.send_modify(|all| drop(all.remove(&self.servo)));
    }

    fn set_lag(&self, lag: BTreeMap<MemberId, u64>) {
        self.host.lag.send_modify(|all| drop(all.insert(self.servo, lag)));
    }
}

impl Drop for Outputs {
    fn drop(&mut self) {
        self.close();
        self.host.reports.send_modify(|all| drop(all.remove(&self.servo)));
    }
}

/// The server of a member, and how far it has come in the current epoch.
trait Member: Sized {
    const NAME: &str;

    async fn attach(runtime: Arc<dyn Runtime>, servo: ServoId) -> io::Result<Self>;

    fn shell(&mut self) -> &mut Shell;

    fn forget_role(&mut self);

    /// Whether it leads or follows.
    fn has_its_role(&self) -> bool;

    /// Returns the pause before the next step.
    async fn step(&mut self, outputs: &Outputs, orders: &MemberOrders) -> io::Result<Duration>;
}

async fn run_member<M: Member>(mut outputs: Outputs, app: AppName, mut orders: watch::Receiver<MemberOrders>) {
    let _probing =
        AbortOnDropHandle::new(pontoon_kit::spawn(probe(outputs.host.clone(), outputs.servo, app, orders.clone())));
    let (mut backoff, mut has_run) = (Backoff::new(RETRY.0, RETRY.1), false);
    loop {
        let state = match M::attach(Arc::clone(&outputs.host.runtime), outputs.servo).await {
            Ok(mut server) => {
                has_run = true;
                let Err(error) = drive(&mut server, &mut outputs, &mut orders, &mut backoff).await;
                outputs.close();
                if server.shell().ran_out_of_memory().await {
                    outputs.ran_out_of_memory_at = Some(Instant::now());
                    outputs.note(|notes| notes.ran_out_of_memory = true);
                    MemberState::Down { why: format!("{} was killed, because it ran out of memory", M::NAME) }
                } else {
                    MemberState::Down { why: error.to_string() }
                }
            }
            // Its container is being created. For a primary that is reason enough to elect another.
            Err(_) if !has_run && !leads(&orders.borrow()) => MemberState::Starting,
            Err(error) => MemberState::Down { why: error.to_string() },
        };
        outputs.close();
        // Without its container the stored epoch is not known. These two states are true in any epoch.
        outputs.epoch = outputs.epoch.max(orders.borrow().term.epoch);
        outputs.report(state);
        outputs.down_since.get_or_insert_with(Instant::now);
        let _ = tokio::time::timeout(if has_run { backoff.wait() } else { STEADY }, orders.changed()).await;
    }
}

/// Takes steps until one fails.
async fn drive(
    server: &mut impl Member,
    outputs: &mut Outputs,
    feed: &mut watch::Receiver<MemberOrders>,
    backoff: &mut Backoff,
) -> io::Result<std::convert::Infallible> {
    outputs.epoch = server.shell().stored_epoch().await?;
    outputs.is_unchecked = server.shell().call(&["is_checked"]).await? != "t";
    loop {
        let orders = feed.borrow_and_update().clone();
        if outputs.is_unchecked && outputs.has_passed_check(&orders) {
            server.shell().call(&["note_checked"]).await?;
            outputs.is_unchecked = false;
        }
        if orders.term.epoch > outputs.epoch {
            outputs.close();
            server.shell().store_epoch(orders.term.epoch).await?;
            outputs.epoch = orders.term.epoch;
            server.forget_role();
        }
        if outputs.ran_out_of_memory_at.take_if(|at| at.elapsed() > MEMORY_NOTED).is_some() {
            outputs.note(|notes| notes.ran_out_of_memory = false);
        }
        let pause = if orders.term.epoch < outputs.epoch {
            // These orders are from before it reported its position, or from a cluster that was restored from a backup.
            outputs.report(MemberState::Starting);
            server.forget_role();
            STEADY
        } else {
            server.step(outputs, &orders).await?
        };
        if server.has_its_role() {
            backoff.reset();
            outputs.down_since = None;
        }
        tokio::select! {
            () = sleep(pause) => {}
            Ok(()) = feed.changed() => {}
            error = server.shell().ended() => return Err(error),
        }
    }
}

fn leads(orders: &MemberOrders) -> bool {
    orders.term.primary == orders.member && orders.term.stage != Stage::Electing
}

/// Keeps the list of unreachable hosts in the member's report up to date.
async fn probe(host: Host, servo: ServoId, app: AppName, mut orders: watch::Receiver<MemberOrders>) {
    loop {
        let unreachable = host.internal.unreachable_hosts(&app).await;
        host.reports.send_if_modified(|all| {
            all.get_mut(&servo)
                .is_some_and(|report| std::mem::replace(&mut report.unreachable, unreachable) != report.unreachable)
        });
        let revision = orders.borrow().term.revision;
        let _ = tokio::time::timeout(PROBE_EVERY, async {
            orders.wait_for(|orders| orders.term.revision != revision).await.is_ok()
        })
        .await;
        sleep(STEADY).await;
    }
}
