//! A machine that keeps a session as an agent or a balancer does, applies trust updates, and runs nothing.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use pontoon_enrol::{Renewal, apply_trust};
use pontoon_kit::{CancellationToken, Credentials, Identity, Role, rpc};
use pontoon_proto::services::{AgentsClient, BalancersClient};
use pontoon_proto::{AgentDirective, AgentMessage, BalancerDirective, BalancerMessage};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};

use super::{fake_agent, fake_balancer};

pub struct Machine {
    pub credentials: Credentials,
    stop: CancellationToken,
    /// Sessions that have begun, and that have ended.
    begun: Arc<AtomicU64>,
    ended: Arc<AtomicU64>,
    last_end: Arc<std::sync::Mutex<String>>,
}

impl Machine {
    /// With what is in `folder`; connects to the first of `controllers`, then to the next.
    pub fn start(host: &str, folder: &Path, controllers: Vec<SocketAddr>) -> Self {
        let credentials = Credentials::new(Identity::load(folder).unwrap()).unwrap();
        let machine = Self {
            credentials: credentials.clone(),
            stop: CancellationToken::new(),
            begun: Arc::default(),
            ended: Arc::default(),
            last_end: Arc::default(),
        };
        let (renewal, asked) = watch::channel(0);
        let renewing = Renewal { credentials: credentials.clone(), folder: PathBuf::from(folder), asked };
        let known = controllers.clone();
        pontoon_kit::spawn(renewing.keep(move || known.clone(), machine.stop.clone()));
        let (host, begun, ended) = (host.to_owned(), machine.begun.clone(), machine.ended.clone());
        let last_end = machine.last_end.clone();
        let work = async move {
            for address in controllers.iter().cycle() {
                let end = session(*address, &credentials, &host, &renewal, &begun).await;
                *last_end.lock().unwrap() = format!("{end:?}");
                ended.fetch_add(1, Ordering::SeqCst);
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        pontoon_kit::spawn(machine.stop.clone().run_until_cancelled_owned(work));
        machine
    }

    /// Sessions in which a controller has answered.
    pub fn begun(&self) -> u64 {
        self.begun.load(Ordering::SeqCst)
    }

    /// Sessions and tries of one that are over.
    pub fn ended(&self) -> u64 {
        self.ended.load(Ordering::SeqCst)
    }

    /// How the last one ended.
    pub fn last_end(&self) -> String {
        self.last_end.lock().unwrap().clone()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

async fn session(
    address: SocketAddr,
    credentials: &Credentials,
    host: &str,
    renewal: &watch::Sender<u64>,
    begun: &AtomicU64,
) -> Result<(), Status> {
    let channel = rpc::channel(address, Role::Controller, credentials).unwrap();
    let follow = |now| apply_trust(credentials, renewal, now).unwrap();
    if credentials.identity().peer().unwrap().role == Role::Balancer {
        let (_outbox, opening) = opening(BalancerMessage::Hello(fake_balancer::hello(host, 0))).await;
        let inbound = BalancersClient::new(channel).session(opening).await?.into_inner();
        return listen(inbound, begun, |directive| {
            if let BalancerDirective::Trust(now) = directive {
                follow(now);
            }
        })
        .await;
    }
    let (_outbox, opening) = opening(AgentMessage::Hello(fake_agent::hello(host))).await;
    let inbound = AgentsClient::new(channel).session(opening).await?.into_inner();
    listen(inbound, begun, |directive| {
        if let AgentDirective::Trust(now) = directive {
            follow(now);
        }
    })
    .await
}

/// The request that opens a session, and what keeps it open.
async fn opening<M: std::fmt::Debug>(hello: M) -> (mpsc::Sender<M>, Request<ReceiverStream<M>>) {
    let (outbox, outbound) = mpsc::channel(64);
    outbox.send(hello).await.unwrap();
    let opening = crate::opening(ReceiverStream::new(outbound));
    (outbox, opening)
}

async fn listen<D>(mut inbound: Streaming<D>, begun: &AtomicU64, hear: impl Fn(D)) -> Result<(), Status> {
    let mut first = true;
    while let Some(directive) = inbound.message().await? {
        if std::mem::take(&mut first) {
            begun.fetch_add(1, Ordering::SeqCst);
        }
        hear(directive);
    }
    Ok(())
}
