//! The session with a controller, which sends tables and receives acknowledgements.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pontoon_enrol::{ControllerList, RenewalRequests, apply_trust};
use pontoon_kit::{Backoff, CancellationToken, Credentials, OwnAddress, Role, rpc};
use pontoon_model::epoch::{epoch_of, is_former};
use pontoon_model::{BalancerName, Reach, SiteName};
use pontoon_proto::services::BalancersClient;
use pontoon_proto::{
    BalancerAck, BalancerDirective, BalancerHello, BalancerMessage, KnownControllers, MAX_MESSAGE_BYTES, PortReport,
    REPORT_EVERY, SourceReport, session,
};
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::sync::watch;
use tokio::time::{self, Instant, MissedTickBehavior};
use tonic::Streaming;

use crate::handover::Progress;
use crate::hosts::Hosts;
use crate::proxy::ports::PortStatuses;
use crate::report::{PendingReport, Reporter};
use crate::status::Link;
use crate::table::{ApplyError, Table};
use crate::tail::SharedTails;

/// Acknowledgements are sent at least this often as a sign of life; controllers wait for several seconds.
const ACK_INTERVAL: Duration = Duration::from_secs(1);
/// Backoff between attempts, over all controllers. Short at first, because another controller takes over at once when
/// one dies; never long, so that balancers are soon back when a cluster restarts.
const FIRST_WAIT: Duration = Duration::from_millis(100);
const LONGEST_WAIT: Duration = Duration::from_secs(2);
/// Timeout for opening a session; longer than connecting may take.
const OPEN_TIMEOUT: Duration = Duration::from_secs(4);
/// A session that lasted this long resets the backoff.
const GOOD_SESSION: Duration = Duration::from_secs(5);
/// Queued messages. More than a few wait only if the controller reads slowly, and newer ones make them obsolete.
const MAX_QUEUED_MESSAGES: usize = 16;
/// How often tailed requests are sent.
const TAIL_EVERY: Duration = Duration::from_millis(250);

pub(crate) struct Session {
    pub(crate) name: BalancerName,
    pub(crate) site: SiteName,
    /// Address at which users reach this balancer, unless the machine has moved since.
    pub(crate) listen: SocketAddr,
    pub(crate) https_port: Option<u16>,
    pub(crate) own_address: OwnAddress,
    /// How other balancers reach this one; none if they cannot.
    pub(crate) reach: Option<Reach>,
    pub(crate) credentials: Credentials,
    /// Requests a new certificate.
    pub(crate) renewal: RenewalRequests,
    pub(crate) controllers: ControllerList,
    pub(crate) table: Arc<Table>,
    pub(crate) hosts: Arc<Hosts>,
    /// What to acknowledge, including a predecessor that is still running.
    pub(crate) progress: Arc<Progress>,
    /// Remembers which requests were reported.
    pub(crate) reporter: Mutex<Reporter>,
    /// Readers of live requests.
    pub(crate) tails: SharedTails,
    pub(crate) link: Arc<Link>,
    pub(crate) ports: PortStatuses,
    /// Set while this balancer is a name server.
    pub(crate) names_report: watch::Receiver<Option<PortReport>>,
    /// The addresses from which this balancer connects to servos.
    pub(crate) sources: watch::Receiver<Option<SourceReport>>,
}

struct OpenSession {
    outgoing: mpsc::Sender<BalancerMessage>,
    incoming: Streaming<BalancerDirective>,
}

#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error("cannot connect")]
    Endpoint(#[from] tonic::transport::Error),
    #[error("no answer within {OPEN_TIMEOUT:?}")]
    Slow,
    #[error("the controller refused or the connection broke: {}", .0.message())]
    Status(#[from] tonic::Status),
    #[error("this balancer's advertised name now leads to {0}")]
    Moved(IpAddr),
    #[error("the controller closed the session")]
    Closed,
    #[error("this controller has lost its connection to the other controllers")]
    Reconnect,
    #[error(
        "it belongs to an earlier cluster (epoch {}, version {given}), and this balancer's table is from a later one \
         (epoch {}, version {known}); or it is far behind",
        epoch_of(*given), epoch_of(*known)
    )]
    Former {
        /// Version of the controller's table.
        given: u64,
        known: u64,
    },
    #[error(transparent)]
    Resync(#[from] ApplyError),
}

impl Session {
    /// Keeps a session with one of the controllers until `shutdown`. Between sessions the table stays as it is.
    pub(crate) async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        let mut backoff = Backoff::new(FIRST_WAIT, LONGEST_WAIT);
        loop {
            let controller = self.controllers.current();
            let started = Instant::now();
            let ended = tokio::select! {
                ended = self.open_and_run(controller) => ended,
                () = shutdown.cancelled() => {
                    self.tails.end_all();
                    return self.link.set(None);
                }
            };
            let was_linked = self.link.controller().is_some();
            self.link.set(None);
            if was_linked || matches!(ended, Ended::Resync(_)) {
                tracing::info!(%controller, "session closed: {ended}");
            } else {
                tracing::debug!(%controller, "no session: {ended}");
            }
            if was_linked && started.elapsed() > GOOD_SESSION {
                backoff.reset();
            }
            // After a gap the same controller sends the whole table; after anything else, try the next controller.
            if !matches!(ended, Ended::Resync(_)) {
                self.controllers.advance();
            }
            tokio::select! {
                () = time::sleep(backoff.wait()) => {}
                () = shutdown.cancelled() => return,
            }
        }
    }

    async fn open_and_run(&self, controller: SocketAddr) -> Ended {
        let own_ip = self.own_address.find(None, &self.controllers.addresses());
        self.controllers.follow_own_machine(self.own_address.configured(), own_ip);
        match self.open(controller, own_ip).await {
            Ok(opened) => {
                self.link.set(Some(controller));
                tracing::info!(%controller, version = %self.table.version(), "session opened");
                // The loss of an own address ends the session by itself.
                let moved = self.own_address.changed(own_ip, Vec::new);
                let ended = tokio::select! {
                    Err(ended) = self.run_session(opened) => ended,
                    to = moved, if self.own_address.is_advertised() => Ended::Moved(to),
                };
                self.tails.end_all();
                ended
            }
            Err(ended) => ended,
        }
    }

    async fn open(&self, controller: SocketAddr, own_ip: IpAddr) -> Result<OpenSession, Ended> {
        let channel = rpc::channel(controller, Role::Controller, &self.credentials)?;
        let mut client = BalancersClient::new(channel)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let (outgoing, messages) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let current = |address: SocketAddr| match address.ip() == self.listen.ip() {
            true => SocketAddr::new(own_ip, address.port()),
            false => address,
        };
        let reach = self.reach.map(|reach| match reach {
            Reach::At(address) => Reach::At(current(address)),
            Reach::DialsOut => Reach::DialsOut,
        });
        let hello = BalancerHello {
            name: self.name.clone(),
            site: self.site.clone(),
            listen: current(self.listen),
            have: self.table.complete_version(),
            version: Some(pontoon_model::version::with_commit()),
            reach,
            https_port: self.https_port,
        };
        let (request, opening) = session::request(messages);
        outgoing.send(BalancerMessage::Hello(hello)).await.map_err(|_| Ended::Closed)?;
        let opened = time::timeout(OPEN_TIMEOUT, client.session(request)).await;
        let opened = opened.map_err(|_| Ended::Slow)??;
        opening.answered(opened.metadata())?;
        Ok(OpenSession { outgoing, incoming: opened.into_inner() })
    }

    async fn run_session(&self, opened: OpenSession) -> Result<std::convert::Infallible, Ended> {
        let OpenSession { outgoing, mut incoming } = opened;
        let mut reports = time::interval(REPORT_EVERY);
        reports.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut tail_ticks = time::interval(TAIL_EVERY);
        tail_ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut ticks = time::interval(ACK_INTERVAL);
        let (mut last_ack, mut last_busy) = (BalancerAck::default(), None);
        let (mut gets_edge, mut last_edge) = (false, None);
        let (mut ports, mut last_ports) = (self.ports.follow(), Vec::new());
        let (mut sources, mut last_sources) = (self.sources.clone(), None);
        loop {
            let mut due = false;
            tokio::select! {
                directive = incoming.message() => match directive?.ok_or(Ended::Closed)? {
                    BalancerDirective::Controllers { known } => self.controllers.learn(KnownControllers { known }).await,
                    BalancerDirective::Hosts(hosts) => self.hosts.learn(hosts).await,
                    directive => {
                        gets_edge |= matches!(directive, BalancerDirective::Edge(_));
                        self.handle_directive(directive)?;
                    }
                },
                () = self.progress.changed() => {}
                // The sender is a field of `self`, so this cannot fail.
                _ = ports.changed() => {}
                Ok(()) = sources.changed() => {}
                apps = self.table.wanted().next() => {
                    outgoing.send(BalancerMessage::Wake { apps }).await.map_err(|_| Ended::Closed)?;
                }
                _ = ticks.tick() => {
                    ticks.reset_at(pontoon_kit::next_tick(ACK_INTERVAL).deadline());
                    due = true;
                }
                _ = reports.tick() => self.report(&outgoing),
                _ = tail_ticks.tick(), if self.tails.any() => self.send_tails(&outgoing),
            }
            // In this order: servos removed by this version are then among the busy ones, which must be reported before
            // it is acknowledged.
            let now = self.progress.now();
            let busy = self.progress.busy();
            if last_busy.as_ref() != Some(&busy) {
                match outgoing.try_send(BalancerMessage::Busy(busy.clone())) {
                    Ok(()) => last_busy = Some(busy),
                    Err(TrySendError::Full(_)) => continue,
                    Err(TrySendError::Closed(_)) => return Err(Ended::Closed),
                }
            }
            if due || now != last_ack {
                match outgoing.try_send(BalancerMessage::Ack(now)) {
                    Ok(()) => last_ack = now,
                    // `last_ack` stays unchanged, so the next round sends a newer one.
                    Err(TrySendError::Full(_)) => {}
                    Err(TrySendError::Closed(_)) => return Err(Ended::Closed),
                }
            }
            let edge = Some(self.table.edge_version());
            // If the queue is full, the next round sends it.
            if gets_edge
                && edge != last_edge
                && let Some(version) = edge
                && outgoing.try_send(BalancerMessage::EdgeApplied(version)).is_ok()
            {
                last_edge = edge;
            }
            let now = Vec::from_iter(self.ports.reports().into_iter().chain(self.names_report.borrow().clone()));
            if now != last_ports && outgoing.try_send(BalancerMessage::Ports(now.clone())).is_ok() {
                last_ports = now;
            }
            let now = sources.borrow_and_update().clone();
            if now != last_sources
                && let Some(report) = now.clone()
                && outgoing.try_send(BalancerMessage::Sources(report)).is_ok()
            {
                last_sources = now;
            }
        }
    }

    /// Sends a report on requests. If the queue is full, the next report includes them.
    fn report(&self, outgoing: &mpsc::Sender<BalancerMessage>) {
        let mut reporter = self.reporter.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((report, totals)) = reporter.next(&self.table).map(PendingReport::split)
            && outgoing.try_send(BalancerMessage::Requests(report)).is_ok()
        {
            reporter.mark_reported(totals);
        }
    }

    /// Sends tailed requests, but leaves half of the queue to acknowledgements.
    fn send_tails(&self, outgoing: &mpsc::Sender<BalancerMessage>) {
        for chunk in self.tails.chunks() {
            if outgoing.capacity() <= MAX_QUEUED_MESSAGES / 2 {
                self.tails.lost(&chunk);
            } else if let Err(error) = outgoing.try_send(BalancerMessage::Tail(chunk))
                && let BalancerMessage::Tail(chunk) = error.into_inner()
            {
                self.tails.lost(&chunk);
            }
        }
    }

    fn handle_directive(&self, directive: BalancerDirective) -> Result<(), Ended> {
        match directive {
            BalancerDirective::Table(table) => self.handle_table(self.table.apply_table(&table))?,
            BalancerDirective::Piece(piece) => self.handle_table(self.table.apply_piece(&piece))?,
            BalancerDirective::Delta(delta) => self.table.apply_delta(&delta)?,
            BalancerDirective::Trust(now) => {
                if let Err(error) = apply_trust(&self.credentials, &self.renewal, now) {
                    tracing::error!(%error, "cannot apply the cluster's new certificate settings");
                }
            }
            BalancerDirective::Reconnect => return Err(Ended::Reconnect),
            BalancerDirective::Edge(table) => match self.table.apply_edge(&table) {
                Err(error @ ApplyError::Older { .. }) => tracing::warn!("ignored: {error}"),
                applied => applied?,
            },
            BalancerDirective::EdgeDelta(delta) => self.table.apply_edge_delta(&delta)?,
            BalancerDirective::Controllers { .. } | BalancerDirective::Hosts(_) => {}
            BalancerDirective::TailWanted { stream, request } => self.tails.begin(stream, request),
            BalancerDirective::TailUnwanted { stream } => self.tails.end(stream),
        }
        Ok(())
    }

    /// Handles the result of applying a whole table.
    fn handle_table(&self, taken: Result<(), ApplyError>) -> Result<(), Ended> {
        match taken {
            // The controller is behind. Once it has caught up, it sends a delta that does not fit, which leads to a new
            // session.
            Err(error @ ApplyError::Older { given, have }) => {
                if is_former(given.0, have.0) {
                    return Err(Ended::Former { given: given.0, known: have.0 });
                }
                tracing::warn!("ignored: {error}; if the cluster was created anew, remove this balancer's data folder");
                Ok(())
            }
            taken => Ok(taken?),
        }
    }
}
