//! Connects a client to a servo behind a name, for as long as the name leads there.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::Backoff;
use pontoon_model::{AppName, InternalTable, InternalTarget, MemberUse};
use pontoon_proto::{Purpose, Tunnel, TunnelPart, TunnelRequest};
use rand::seq::SliceRandom;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::Internal;
use super::carry::carry;
use super::reach::Way;

/// How long a new connection waits for a servo: enough for a database to restart.
const HOLD: Duration = Duration::from_secs(30);
const RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(500));
/// For the last bytes from a servo that is gone.
pub(super) const LINGER: Duration = Duration::from_secs(2);

/// What a servo of `app` has connected to.
#[derive(Clone, Copy)]
pub(super) struct Destination<'a> {
    pub(super) app: &'a AppName,
    pub(super) name: &'a str,
    pub(super) port: u16,
}

impl Destination<'_> {
    fn targets<'t>(&self, table: &'t InternalTable) -> &'t [InternalTarget] {
        table.apps.get(self.app).and_then(|routes| routes.targets(self.name, self.port)).map_or(&[], Vec::as_slice)
    }
}

/// Why a servo has not taken a connection.
enum Failure {
    Unreachable(io::Error),
    Refused(io::Error),
}

impl Internal {
    /// Returns when the connection has ended; with an error if no servo has taken it.
    pub(super) async fn connect(self: &Arc<Self>, stream: TcpStream, to: Destination<'_>) -> io::Result<()> {
        let _held = self.retirement.hold();
        let (target, mut tunnel, way) = self.dial(to).await?;
        // Commits must not depend on a controller. A standby reconnects by itself, which a client may not do.
        let is_detour = way == Way::Relayed && target.member == Some(MemberUse::Replicate);
        let result = tokio::select! {
            biased;
            () = self.until_unlinked(to, &target) => Err(io::Error::other("the name no longer points to this servo")),
            () = self.until_reachable(&target.host), if is_detour => Err(io::Error::other("the direct way works again")),
            error = self.retirement.until_moved(target.member) => Err(error),
            result = carry(stream, &mut tunnel, None) => result,
        };
        tunnel.close(result).await;
        Ok(())
    }

    /// After a detach or a failover, the app must not go on writing to the old database.
    async fn until_unlinked(&self, to: Destination<'_>, target: &InternalTarget) {
        // A single server may become a member while the connection is open.
        let mut is_member = target.member.is_some();
        let is_gone = |table: &InternalTable| {
            let listed = to.targets(table).iter().find(|listed| listed.servo == target.servo);
            listed.inspect(|listed| is_member = listed.member.is_some()).is_none()
        };
        self.until_table(is_gone).await;
        if !is_member {
            sleep(LINGER).await;
        }
    }

    async fn until_table(&self, is_wanted: impl FnMut(&InternalTable) -> bool) {
        // Cannot fail, as `self` has the sender.
        let _ = self.table.subscribe().wait_for(is_wanted).await;
    }

    /// Tries all servos again and again, the best first, until one accepts or the time is up.
    async fn dial(self: &Arc<Self>, to: Destination<'_>) -> io::Result<(InternalTarget, Tunnel, Way)> {
        let mut last = io::Error::other("no servo is ready, or the link was removed");
        let trying = async {
            let mut backoff = Backoff::new(RETRY.0, RETRY.1);
            'tables: loop {
                let known = to.targets(&self.table.borrow()).to_vec();
                let mut ready: Vec<_> = known.iter().filter(|target| target.rank.is_some()).collect();
                ready.shuffle(&mut rand::rng());
                ready.sort_by_key(|target| target.rank);
                for target in ready {
                    // An attempt to reach a dead host takes seconds.
                    let opened = tokio::select! {
                        biased;
                        () = self.until_table(|table| is_superseded(target, &known, to.targets(table))) => continue 'tables,
                        opened = self.open(target, to.port) => opened,
                    };
                    last = match opened {
                        Ok((tunnel, way)) => return (target.clone(), tunnel, way),
                        // Its gate may open at any moment, and clients wait for that during a switchover.
                        Err(Failure::Refused(error))
                            if matches!(target.member, Some(MemberUse::Write | MemberUse::Read)) =>
                        {
                            backoff.reset();
                            error
                        }
                        Err(Failure::Refused(error) | Failure::Unreachable(error)) => error,
                    };
                }
                if timeout(backoff.wait(), self.until_table(|table| to.targets(table) != known)).await.is_ok() {
                    backoff.reset();
                }
            }
        };
        let Destination { app, name, port } = to;
        timeout(HOLD, trying).await.map_err(|_| io::Error::other(format!("{app} cannot reach {name}:{port}: {last}")))
    }

    async fn open(self: &Arc<Self>, target: &InternalTarget, port: u16) -> Result<(Tunnel, Way), Failure> {
        let (from, servo, member) = (self.host.clone(), target.servo, target.member);
        let port = target.port.unwrap_or(port);
        let (tunnel, way) = if target.host == self.host {
            let (near, far) = Tunnel::pair();
            pontoon_kit::spawn(Arc::clone(self).serve(from, servo, port, member, far));
            (near, Way::Direct)
        } else {
            let purpose = Purpose::Connect { from, servo, port, member };
            let request = TunnelPart::Request(TunnelRequest { host: target.host.clone(), purpose });
            self.reach(&target.host, target.agent, request).await.map_err(Failure::Unreachable)?
        };
        Ok((tunnel.accepted().await.map_err(Failure::Refused)?, way))
    }
}

/// Whether `target` has changed, or a better one has appeared. Other changes must not restart an attempt: during a large deployment
/// they may come faster than a distant host answers.
fn is_superseded(target: &InternalTarget, before: &[InternalTarget], now: &[InternalTarget]) -> bool {
    let is_better = |other: &InternalTarget| other.rank.is_some() && other.rank < target.rank;
    !now.contains(target) || now.iter().any(|other| is_better(other) && !before.contains(other))
}
