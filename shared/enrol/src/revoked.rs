//! Asks other controllers for revoked keys, because a controller that was revoked itself may hide that from its machines.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use pontoon_kit::{Backoff, CancellationToken, Credentials, KeyId, Role, rpc};
use pontoon_proto::RevokedRequest;
use pontoon_proto::services::EnrolmentClient;
use tokio::time::{sleep, timeout};

use crate::machine_role;

/// Default interval. With ten thousand machines, each of three controllers gets about seventy requests a second, whose handshakes
/// take a tenth of a core. If one of three controllers lies, a machine learns the truth after two intervals at most.
pub const ASK_EVERY: Duration = Duration::from_secs(60);
/// Timeout of a request. Controllers answer from memory.
const ANSWER: Duration = Duration::from_secs(5);

/// Asks the `controllers` in turn which keys were revoked, one per interval `every`, until `stop`. Each request uses a new
/// connection. So a machine whose own controller was revoked learns that from another one, and its connection ends.
pub async fn watch_revocations(
    credentials: Credentials,
    controllers: impl Fn() -> Vec<SocketAddr> + Send,
    every: Duration,
    stop: CancellationToken,
) {
    // With jitter, because many machines start at the same time.
    let mut pause = Backoff::new(every, every);
    for turn in 0_usize.. {
        tokio::select! {
            () = sleep(pause.wait()) => {}
            () = stop.cancelled() => return,
        }
        let all = controllers();
        let Some(address) = turn.checked_rem(all.len()).map(|at| all[at]) else { continue };
        let asked = tokio::select! {
            asked = timeout(ANSWER, ask(&credentials, address)) => asked,
            () = stop.cancelled() => return,
        };
        match asked {
            Ok(Ok(keys)) => {
                if let Err(error) = credentials.add_revoked(&keys) {
                    tracing::error!(%address, %error, "cannot apply the list of revoked keys");
                }
            }
            // The controller is down, was revoked, or has an older version. The next turn asks another one.
            Ok(Err(why)) => tracing::debug!(%address, why, "a controller did not send the list of revoked keys"),
            Err(_) => tracing::debug!(%address, "a controller did not answer in time"),
        }
    }
}

async fn ask(credentials: &Credentials, address: SocketAddr) -> Result<BTreeSet<KeyId>, String> {
    let own = credentials.identity().peer().map_err(|error| error.to_string())?;
    let channel = rpc::channel(address, Role::Controller, credentials).map_err(|error| error.to_string())?;
    let request = RevokedRequest { role: machine_role(own.role) };
    let reply = EnrolmentClient::new(channel).revoked(request).await;
    let reply = reply.map_err(|status| status.message().to_owned())?.into_inner();
    Ok(reply.keys.into_iter().map(|key| KeyId(key.0)).collect())
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use pontoon_kit::{Authority, Identity, tls};
    use pontoon_model::Digest;
    use pontoon_proto::services::{Enrolment, EnrolmentServer};
    use pontoon_proto::{JoinReply, JoinRequest, RenewReply, RenewRequest, RevokedReply, TrustUpdate};
    use tokio::sync::watch;
    use tonic::transport::Channel;
    use tonic::{Request, Response, Status};

    use super::*;
    use crate::apply_trust;

    /// Much longer than anything here takes.
    const BOUND: Duration = Duration::from_secs(20);

    /// A controller that only reports these keys as revoked.
    struct Says(Vec<Digest>);

    impl Enrolment for Says {
        async fn join(&self, _: Request<JoinRequest>) -> Result<Response<JoinReply>, Status> {
            Err(Status::unimplemented("not here"))
        }

        async fn renew(&self, _: Request<RenewRequest>) -> Result<Response<RenewReply>, Status> {
            Err(Status::unimplemented("not here"))
        }

        async fn revoked(&self, _: Request<RevokedRequest>) -> Result<Response<RevokedReply>, Status> {
            Ok(Response::new(RevokedReply { keys: self.0.clone() }))
        }
    }

    async fn start(identity: Identity, says: Vec<Digest>) -> SocketAddr {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = rpc::server(crate::needs).add_service(EnrolmentServer::new(Says(says)));
        let incoming = tls::incoming(listener, Credentials::new(identity).unwrap());
        pontoon_kit::spawn(async move { server.serve_with_incoming(incoming).await });
        address
    }

    async fn answers(channel: &Channel) -> bool {
        let request = RevokedRequest { role: pontoon_model::MachineRole::Agent };
        timeout(BOUND, EnrolmentClient::new(channel.clone()).revoked(request)).await.is_ok_and(|asked| asked.is_ok())
    }

    #[tokio::test]
    async fn a_controller_that_hides_its_revocation_is_dropped_once_another_reports_it_and_stays_refused() {
        let authority = Authority::create().unwrap();
        let issue = |role, name| authority.issue(role, name).unwrap();
        let (liar, honest) = (issue(Role::Controller, "c1"), issue(Role::Controller, "c2"));
        let revoked = Digest(liar.key_id().unwrap().0);
        let (liar, honest) = (start(liar, vec![]).await, start(honest, vec![revoked]).await);
        let credentials = Credentials::new(issue(Role::Agent, "h1")).unwrap();
        let channel = |address| rpc::channel(address, Role::Controller, &credentials).unwrap();
        let (to_liar, to_honest) = (channel(liar), channel(honest));
        assert!(answers(&to_liar).await, "the machine is connected to it");

        let (stop, every) = (CancellationToken::new(), Duration::from_millis(20));
        pontoon_kit::spawn(watch_revocations(credentials.clone(), move || vec![liar, honest], every, stop.clone()));
        let since = Instant::now();
        while answers(&to_liar).await {
            assert!(since.elapsed() < BOUND, "it is still believed");
            sleep(Duration::from_millis(5)).await;
        }
        stop.cancel();
        // A late message of the revoked controller claims that no key was revoked.
        let now = TrustUpdate { roots: credentials.trust().roots, revoked: vec![], renew: false };
        apply_trust(&credentials, &watch::channel(0).0, now).unwrap();
        assert!(!answers(&to_liar).await && !answers(&channel(liar)).await, "it stays shut out");
        assert!(answers(&to_honest).await);
    }
}
