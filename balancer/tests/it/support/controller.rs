//! The controller's side of a session, controlled by the test.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::pin::Pin;

use pontoon_kit::{Authority, Credentials, KeyId, Role, Trust, rpc, tls};
use pontoon_model::RouteVersion;
use pontoon_proto::services::{Balancers, BalancersServer};
use pontoon_proto::{BalancerAck, BalancerDirective, BalancerHello, BalancerMessage};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};

use super::within;

/// A listening controller; dropping it closes its sessions.
pub struct Controller {
    pub address: SocketAddr,
    credentials: Credentials,
    sessions: mpsc::Receiver<Session>,
    task: JoinHandle<()>,
}

/// One session with a balancer.
pub struct Session {
    pub hello: BalancerHello,
    incoming: Streaming<BalancerMessage>,
    outgoing: mpsc::Sender<Result<BalancerDirective, Status>>,
}

struct Service {
    sessions: mpsc::Sender<Session>,
}

impl Balancers for Service {
    type SessionStream = Pin<Box<dyn Stream<Item = Result<BalancerDirective, Status>> + Send>>;

    async fn session(
        &self,
        request: Request<Streaming<BalancerMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let peer = rpc::caller(&request, Role::Balancer)?;
        let mut incoming = request.into_inner();
        let (outgoing, directives) = mpsc::channel(8);
        let sessions = self.sessions.clone();
        // Like every real controller, it answers before it reads the hello.
        pontoon_kit::spawn(async move {
            let hello = match incoming.message().await {
                Ok(Some(BalancerMessage::Hello(hello))) => hello,
                _ => return drop(outgoing.send(Err(Status::invalid_argument("Hello comes first"))).await),
            };
            assert_eq!(peer.id, hello.name.as_str());
            // The test may be over.
            let _ = sessions.send(Session { hello, incoming, outgoing }).await;
        });
        Ok(pontoon_proto::session::response(directives, pontoon_model::NEWEST_LEVEL))
    }
}

impl Drop for Controller {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Controller {
    pub async fn start(authority: &Authority) -> Self {
        let credentials = Credentials::new(authority.issue(Role::Controller, "c1").unwrap()).unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (sender, sessions) = mpsc::channel(8);
        let server = rpc::server(pontoon_enrol::needs).add_service(BalancersServer::new(Service { sessions: sender }));
        let incoming = tls::incoming(listener, credentials.clone());
        let task = pontoon_kit::spawn(async move { server.serve_with_incoming(incoming).await.unwrap() });
        Self { address, credentials, sessions, task }
    }

    /// Refuses this key from now on.
    pub fn revoke(&self, key: KeyId) {
        let revoked = BTreeSet::from([key]);
        self.credentials.set_trust(&Trust { revoked, ..self.credentials.trust() }).unwrap();
    }

    /// The next session a balancer opens.
    pub async fn session(&mut self) -> Session {
        within("a balancer's Hello", self.sessions.recv()).await.unwrap()
    }
}

impl Session {
    pub async fn send(&self, directive: BalancerDirective) {
        self.outgoing.send(Ok(directive)).await.unwrap();
    }

    /// The first acknowledgement that `wanted` accepts.
    pub async fn ack(&mut self, wanted: impl Fn(BalancerAck) -> bool) -> BalancerAck {
        within("the acknowledgement", async {
            loop {
                match self.incoming.next().await.expect("the session goes on").unwrap() {
                    BalancerMessage::Ack(ack) if wanted(ack) => return ack,
                    BalancerMessage::Hello(_) => panic!("Hello comes once"),
                    _ => {}
                }
            }
        })
        .await
    }

    /// The next version of the edge table that the balancer acknowledges.
    pub async fn edge_applied(&mut self) -> RouteVersion {
        within("the acknowledgement", async {
            loop {
                match self.incoming.next().await.expect("the session goes on").unwrap() {
                    BalancerMessage::EdgeApplied(version) => return version,
                    BalancerMessage::Hello(_) => panic!("Hello comes once"),
                    _ => {}
                }
            }
        })
        .await
    }

    /// Waits for the first message for which `wanted` returns something, and returns that.
    pub async fn told<T>(&mut self, wanted: impl Fn(BalancerMessage) -> Option<T>) -> T {
        within("the message", async {
            loop {
                let message = self.incoming.next().await.expect("the session goes on").unwrap();
                if let Some(told) = wanted(message) {
                    return told;
                }
            }
        })
        .await
    }

    /// Waits until the balancer closes the session.
    pub async fn ended(mut self) {
        within("the session's end", async { while let Some(Ok(_)) = self.incoming.next().await {} }).await;
    }
}
