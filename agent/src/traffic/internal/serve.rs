//! Connects tunnels to the servos of this host.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{HostName, InternalTable, MemberUse, ServoId};
use pontoon_proto::{Tunnel, TunnelPart};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::carry::carry;
use super::{Internal, LOCAL_TIMEOUT};
use crate::runtime::Endpoint;

/// How long a client waits here for a new primary to open its gate. That is faster and cheaper than retries, each of which costs a
/// TLS handshake. Readers are refused at once, since another standby may take them.
const GATE_WAIT: Duration = Duration::from_secs(1);

impl Internal {
    /// Connects a tunnel from the host `from` to a servo of this host.
    pub(crate) async fn serve(
        self: Arc<Self>,
        from: HostName,
        servo: ServoId,
        port: u16,
        member: Option<MemberUse>,
        mut tunnel: Tunnel,
    ) {
        let _held = self.retirement.hold();
        let serving = async {
            let endpoint = self.endpoint(|endpoint| endpoint.servo == servo).await?;
            // The caller's table may not know yet that the servo is a member.
            let wanted = member.unwrap_or(MemberUse::Write);
            let pass = || {
                let table = self.table.borrow();
                admit(&table, &from, &endpoint)?;
                let is_member = is_member(&table, &endpoint);
                Ok::<_, io::Error>((self.gates.pass(servo, is_member.then_some(wanted))?, is_member))
            };
            if member == Some(MemberUse::Write) {
                let _ = timeout(GATE_WAIT, self.until_some(|| pass().ok())).await;
            }
            let activity = self.in_flight.add(servo);
            let (closed, was_member) = pass()?;
            let closed = async {
                if was_member {
                    return closed.await;
                }
                // If a single server becomes a member, its clients stay, and its gate applies to them once it has opened.
                let gated = || pass().ok().filter(|(_, is_member)| *is_member);
                self.until_some(gated).await.0.await
            };
            let stream = timeout(LOCAL_TIMEOUT, TcpStream::connect((endpoint.ip, port))).await??;
            tunnel.sender.send(TunnelPart::Accepted).await?;
            tokio::select! {
                biased;
                error = closed => Err(error),
                error = self.retirement.until_moved(member) => Err(error),
                result = carry(stream, &mut tunnel, Some(&activity)) => result,
            }
        };
        let result = serving.await;
        tunnel.close(result).await;
    }

    /// Calls `check` again whenever the table or a gate has changed.
    async fn until_some<T>(&self, check: impl Fn() -> Option<T>) -> T {
        let (mut tables, mut gates) = (self.table.subscribe(), self.gates.subscribe());
        loop {
            if let Some(found) = check() {
                return found;
            }
            tokio::select! {
                _ = tables.changed() => {}
                _ = gates.changed() => {}
            }
        }
    }
}

/// The caller's table may be older than this host's, or its host may not be entitled at all.
fn admit(table: &InternalTable, from: &HostName, to: &Endpoint) -> io::Result<()> {
    let routes = table.apps.get(&to.app).filter(|routes| routes.callers.contains(from));
    let routes =
        routes.ok_or_else(|| io::Error::other(format!("host {from} runs no app with a link to {}", to.app)))?;
    match routes.names.values().flatten().any(|target| target.servo == to.servo && target.rank.is_some()) {
        true => Ok(()),
        false => Err(io::Error::other(format!("servo {} takes no new connections", to.servo))),
    }
}

fn is_member(table: &InternalTable, to: &Endpoint) -> bool {
    let mut targets = table.apps.get(&to.app).into_iter().flat_map(|routes| routes.names.values().flatten());
    targets.any(|target| target.servo == to.servo && target.member.is_some())
}

#[cfg(test)]
mod tests {
    use pontoon_model::{InternalRoutes, InternalTarget};

    use super::*;

    #[test]
    fn only_hosts_of_linked_apps_reach_a_servo_and_only_while_it_is_ready() {
        let (linked, other): (HostName, HostName) = ("a".parse().unwrap(), "b".parse().unwrap());
        let to = Endpoint {
            servo: ServoId(1),
            app: "db".parse().unwrap(),
            ip: [127, 0, 0, 1].into(),
            names: vec![],
            own_network: None,
        };
        let table = |rank| {
            let target =
                InternalTarget { servo: to.servo, host: linked.clone(), agent: None, rank, port: None, member: None };
            let routes = InternalRoutes {
                names: [("server.internal".into(), vec![target])].into(),
                callers: [linked.clone()].into(),
            };
            InternalTable { apps: [(to.app.clone(), routes)].into() }
        };
        assert!(admit(&table(Some(0)), &linked, &to).is_ok());
        assert!(admit(&table(Some(0)), &other, &to).is_err());
        assert!(admit(&table(None), &linked, &to).is_err());
    }
}
