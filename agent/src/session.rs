//! The session with a controller. The agent sends a hello, reports and heartbeats; the controller sends assignments and
//! log requests.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use pontoon_enrol::{RenewalRequests, apply_trust};
use pontoon_kit::{Backoff, Credentials};
use pontoon_model::epoch::{epoch_of, is_former};
use pontoon_model::{Architecture, Assignment, BuildId, HostClone, HostFacts, HostName, ServoId, ServoReport};
use pontoon_proto::{
    AgentDirective, AgentHello, AgentMessage, BuildReport, Heartbeat, HostUsage, KnownControllers, Purpose,
    TunnelRequest, session,
};
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Streaming};

use crate::apps::terminals::Terminals;
use crate::board::BoardFeed;
use crate::builds::{base_images, build_log, image_tags};
use crate::controllers::{Client, Controllers};
use crate::data::replication::Reports;
use crate::host::machine::Machine;
use crate::machines::instance::Instance;
use crate::observability::logs::LogReader;
use crate::observability::observer::Observers;
use crate::traffic::firewall::{FirewallReport, Sources};
use crate::tunnels::{self, Tunnels};

/// Interval of heartbeats: a third of the time after which a host is suspect.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// After this time without a session, the next controller is tried.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);
/// Backoff before the next controller is tried: the agents of a failed controller reach the others within 2 s, but not
/// all at once.
const RETRY_FIRST: Duration = Duration::from_millis(200);
const RETRY_MOST: Duration = Duration::from_secs(2);
/// A session that lasted at least this long resets the backoff.
const GOOD_SESSION: Duration = Duration::from_secs(5);
/// Messages that are not sent yet. If the controller reads more slowly, later changes stay on the board and are sent
/// together.
const QUEUE: usize = 16;
/// Maximum of reports in one message: far below the limit of a message's size, even with the longest last lines.
const REPORTS_PER_MESSAGE: usize = 500;

/// Why a session has ended.
enum End {
    /// It is opened again immediately: the capacity is only part of the hello.
    CapacityChanged,
    /// Another machine runs as this host.
    RefusedAsClone,
    Failed(String),
}

impl<T: Into<String>> From<T> for End {
    fn from(why: T) -> Self {
        Self::Failed(why.into())
    }
}

/// Makes the hello, newly for every session.
pub(crate) type Introduce = Arc<dyn Fn() -> futures_util::future::BoxFuture<'static, AgentHello> + Send + Sync>;

pub(crate) struct Session {
    pub(crate) host: HostName,
    pub(crate) servo_ip: IpAddr,
    pub(crate) instance: Instance,
    pub(crate) controllers: Arc<Controllers>,
    pub(crate) board: BoardFeed,
    pub(crate) assignments: mpsc::Sender<Assignment>,
    pub(crate) introduce: Introduce,
    /// Whether a disk is nearly full. Then the next hello has a capacity of zero.
    pub(crate) low_disk: watch::Receiver<bool>,
    /// Whether the runtime does not answer. Then, too.
    pub(crate) silent: watch::Receiver<bool>,
    pub(crate) logs: LogReader,
    /// `None` unless the agent runs as root and uses Docker.
    pub(crate) tunnels: Option<Tunnels>,
    pub(crate) observers: Observers,
    /// The addresses of balancers, for the firewall.
    pub(crate) sources: watch::Sender<Sources>,
    pub(crate) firewall: watch::Receiver<FirewallReport>,
    /// Whether Docker's rules are gone, which is part of the hello.
    pub(crate) firewall_flushed: watch::Receiver<bool>,
    pub(crate) runtimes: watch::Sender<base_images::Wanted>,
    pub(crate) assigned_runtimes: watch::Sender<Option<base_images::Assigned>>,
    pub(crate) assigned_tags: watch::Sender<image_tags::Tags>,
    pub(crate) usage: watch::Receiver<HostUsage>,
    pub(crate) members: watch::Receiver<Reports>,
    pub(crate) credentials: Credentials,
    /// Requests for a new certificate.
    pub(crate) renewal: RenewalRequests,
}

impl Session {
    /// Keeps a session open with any of the controllers, until `shutdown`.
    pub(crate) async fn run(self, shutdown: CancellationToken) {
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MOST);
        let mut has_warned = false;
        let terminals = Terminals::new(Arc::clone(&self.logs.runtime));
        if self.instance.is_clone() {
            tracing::error!("{}", self.instance.advice(&self.host));
        }
        while !shutdown.is_cancelled() {
            let is_clone = self.instance.is_clone();
            let address = self.controllers.list.current();
            let started = Instant::now();
            let ended = tokio::select! {
                ended = self.run_one(address, is_clone, &terminals) => ended,
                () = shutdown.cancelled() => return,
            };
            let ended = match ended {
                End::CapacityChanged => continue,
                End::RefusedAsClone => {
                    if !is_clone {
                        self.instance.refused.cancel();
                    }
                    shutdown.run_until_cancelled(tokio::time::sleep(HostClone::RETRY)).await;
                    continue;
                }
                End::Failed(why) => why,
            };
            if started.elapsed() >= GOOD_SESSION {
                backoff.reset();
                has_warned = false;
            }
            // Only once per outage, or it would fill the log.
            if !has_warned {
                tracing::warn!(controller = %address, why = ended, "no session with this controller; servos keep running, trying another");
            }
            has_warned = true;
            self.controllers.list.advance();
            tokio::select! {
                () = tokio::time::sleep(backoff.wait()) => {}
                () = shutdown.cancelled() => return,
            }
        }
    }

    /// Runs one session and returns why it ended.
    async fn run_one(&self, address: SocketAddr, is_clone: bool, terminals: &Terminals) -> End {
        let mut client = match self.controllers.client(address) {
            Ok(client) => client,
            Err(why) => return why.into(),
        };
        let (sender, receiver) = mpsc::channel(QUEUE);
        let mut low_disk = self.low_disk.clone();
        low_disk.mark_unchanged();
        let mut silent = self.silent.clone();
        let is_silent = *silent.borrow_and_update();
        let mut flushed = self.firewall_flushed.clone();
        let mut hello = (self.introduce)().await;
        hello.generation = self.board.borrow().generation;
        hello.is_clone = is_clone;
        hello.facts = HostFacts {
            architecture: Some(Architecture::from_rust(std::env::consts::ARCH)),
            blobs_at: self.controllers.blobs_at,
            docker_silent: is_silent,
            firewall_flushed: *flushed.borrow_and_update(),
            privileged: self.tunnels.is_some(),
            instance: self.instance.id,
            servo_ip: Some(self.servo_ip),
            level: pontoon_model::NEWEST_LEVEL,
            ..HostFacts::default()
        };
        let (request, opening) = session::request(receiver);
        if sender.send(AgentMessage::Hello(hello)).await.is_err() {
            return "the stream closed immediately".into();
        }
        let directives = match tokio::time::timeout(OPEN_TIMEOUT, client.session(request)).await {
            Ok(Ok(response)) => response,
            Ok(Err(status)) => return status.message().into(),
            Err(_) => return format!("no answer within {} s", OPEN_TIMEOUT.as_secs()).into(),
        };
        if let Err(refusal) = opening.answered(directives.metadata()) {
            return refusal.message().into();
        }
        tracing::info!(controller = %address, "session opened");
        let mut open = Open {
            session: self,
            sender,
            address,
            reported: Reported::default(),
            sequence: 0,
            log_streams: HashMap::new(),
            terminals,
        };
        tokio::select! {
            ended = open.run(directives.into_inner()) => ended,
            Ok(()) = low_disk.changed() => End::CapacityChanged,
            Ok(()) = silent.changed() => End::CapacityChanged,
            Ok(()) = flushed.changed() => End::CapacityChanged,
        }
    }
}

/// What was reported to the controller in this session.
#[derive(Default)]
struct Reported {
    any: bool,
    servos: BTreeMap<ServoId, Arc<ServoReport>>,
    builds: Vec<BuildId>,
}

struct Open<'a> {
    session: &'a Session,
    sender: mpsc::Sender<AgentMessage>,
    address: SocketAddr,
    reported: Reported,
    sequence: u64,
    log_streams: HashMap<u64, AbortHandle>,
    terminals: &'a Terminals,
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        // The readers of these logs were connected through this controller.
        self.log_streams.values().for_each(AbortHandle::abort);
    }
}

impl Open<'_> {
    async fn run(&mut self, mut directives: Streaming<AgentDirective>) -> End {
        let mut board = self.session.board.clone();
        board.mark_changed();
        let mut firewall = self.session.firewall.clone();
        firewall.mark_changed();
        let mut usage = self.session.usage.clone();
        let mut members = self.session.members.clone();
        members.mark_changed();
        let mut machine = Machine::new();
        let mut beat = tokio::time::interval(HEARTBEAT);
        loop {
            let sent = tokio::select! {
                changed = board.changed() => match changed {
                    Ok(()) => {
                        let messages = self.changes(&board);
                        self.send(messages).await
                    }
                    Err(_) => return "the agent is stopping".into(),
                },
                Ok(()) = firewall.changed() => {
                    let report = firewall.borrow_and_update().clone();
                    self.send(report.into_iter().collect()).await
                }
                Ok(()) = usage.changed() => {
                    let usage = usage.borrow_and_update().clone();
                    self.send(vec![AgentMessage::Usage { usage }]).await
                }
                Ok(()) = members.changed() => {
                    let reports = members.borrow_and_update().clone();
                    reports.is_empty() || self.send(vec![AgentMessage::Members(reports)]).await
                }
                _ = beat.tick() => {
                    beat.reset_at(pontoon_kit::next_tick(HEARTBEAT).deadline());
                    self.sequence += 1;
                    let beat = Heartbeat { sequence: self.sequence, free_memory: machine.memory().available };
                    self.send(vec![AgentMessage::Heartbeat(beat)]).await
                }
                directive = directives.message() => match directive {
                    Ok(Some(directive)) => match self.handle(directive).await {
                        Some(why) => return why.into(),
                        None => true,
                    },
                    Ok(None) => return "the controller closed the session".into(),
                    Err(status) if status.code() == Code::AlreadyExists => return End::RefusedAsClone,
                    Err(status) => return status.message().into(),
                },
            };
            if !sent {
                return "the stream was interrupted".into();
            }
        }
    }

    /// A new connection to the controller of this session.
    fn client(&self) -> Option<Client> {
        let client = self.session.controllers.dedicated_client(self.address);
        client.inspect_err(|why| tracing::warn!(why, "cannot answer a request of the controller")).ok()
    }

    async fn send(&self, messages: Vec<AgentMessage>) -> bool {
        for message in messages {
            if self.sender.send(message).await.is_err() {
                return false;
            }
        }
        true
    }

    /// Messages with everything that has changed on the board since the last call; the first call reports everything.
    fn changes(&mut self, board: &BoardFeed) -> Vec<AgentMessage> {
        let board = board.borrow().clone();
        let changed: Vec<ServoReport> = board
            .servos
            .iter()
            .filter(|(servo, report)| self.reported.servos.get(servo) != Some(report))
            .map(|(_, report)| ServoReport::clone(report))
            .collect();
        let mut messages: Vec<AgentMessage> =
            changed.chunks(REPORTS_PER_MESSAGE).map(|part| AgentMessage::Servos(part.to_vec())).collect();
        if messages.is_empty() && !self.reported.any {
            // The controller must also know that no servos run here.
            messages.push(AgentMessage::Servos(Vec::new()));
        }
        self.reported.any = true;
        self.reported.servos = board.servos.clone();
        self.reported.builds.retain(|build| board.builds.contains_key(build));
        for (build, outcome) in &board.builds {
            if let Some(outcome) = outcome.clone().filter(|_| !self.reported.builds.contains(build)) {
                self.reported.builds.push(*build);
                let report = BuildReport { build: *build, outcome };
                let facts = build_log::read_facts(&self.session.logs.builds, *build);
                messages.push(AgentMessage::BuildEnded { report, facts });
            }
        }
        messages
    }

    /// Handles a directive of the controller. Returns the reason if the session must end.
    async fn handle(&mut self, directive: AgentDirective) -> Option<String> {
        match directive {
            AgentDirective::Assignment(assignment) => {
                let known = self.session.board.borrow().generation;
                if is_former(assignment.generation, known) {
                    return Some(outdated_cluster(assignment.generation, known));
                }
                self.session.assigned_runtimes.send_replace(Some(base_images::assigned(&assignment.servos)));
                self.session.assigned_tags.send_replace(image_tags::of(&assignment));
                if self.session.assignments.send(assignment).await.is_err() {
                    return Some("the agent is stopping".into());
                }
            }
            AgentDirective::LogWanted { stream, request } => {
                self.log_streams.retain(|_, task| !task.is_finished());
                let reading = self.session.logs.clone().push(self.client()?, stream, request);
                self.log_streams.insert(stream, pontoon_kit::spawn(reading).abort_handle());
            }
            AgentDirective::LogUnwanted { stream } => {
                if let Some(task) = self.log_streams.remove(&stream) {
                    task.abort();
                }
            }
            AgentDirective::TerminalWanted { stream, request } => {
                // It outlives this session: its client may come back through another controller.
                pontoon_kit::spawn(self.terminals.clone().connect(self.client()?, stream, request));
            }
            AgentDirective::TunnelWanted {
                stream,
                request: TunnelRequest { purpose: Purpose::Inspect(servo), .. },
            } => {
                let observers = self.session.observers.clone();
                let serve = move |tunnel| async move { observers.serve(servo, tunnel).await };
                pontoon_kit::spawn(tunnels::call_back(self.client()?, stream, serve));
            }
            AgentDirective::TunnelWanted { stream, request } => {
                let all = self.session.tunnels.clone()?;
                pontoon_kit::spawn(tunnels::call_back(self.client()?, stream, |tunnel| {
                    all.serve(request.purpose, tunnel)
                }));
            }
            AgentDirective::Internal(table) => self.session.tunnels.as_ref()?.internal.set_table(table),
            AgentDirective::Trust(now) => {
                if let Err(error) = apply_trust(&self.session.credentials, &self.session.renewal, now) {
                    tracing::error!(%error, "cannot apply the cluster's list of trusted authorities");
                }
            }
            AgentDirective::Controllers { known } => {
                self.session.controllers.list.learn(KnownControllers { known }).await
            }
            AgentDirective::Sources(sources) => {
                self.session.sources.send_if_modified(|known| {
                    let sources = Some(sources);
                    let changed = *known != sources;
                    *known = sources;
                    changed
                });
            }
            // Each new session repeats the list, which must not cut a backoff short.
            AgentDirective::Runtimes(runtimes) if *self.session.runtimes.borrow() == runtimes => {}
            AgentDirective::Runtimes(runtimes) => drop(self.session.runtimes.send_replace(runtimes)),
            AgentDirective::Reconnect => return Some("the controller has lost its connection to the others".into()),
        }
        None
    }
}

/// Explains why an assignment is refused: it comes from a controller of an earlier cluster, from before a recovery or a
/// restore.
fn outdated_cluster(given: u64, known: u64) -> String {
    let (epoch, own) = (epoch_of(given), epoch_of(known));
    let which = match epoch == own {
        true => format!("an older cluster of the same epoch {epoch}, or is far behind"),
        false => format!("the older cluster of epoch {epoch}"),
    };
    format!(
        "the controller belongs to {which}; this host belongs to the cluster of epoch {own}. Its assignment is ignored (index {given}, \
         this host has {known})"
    )
}
