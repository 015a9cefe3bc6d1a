//! Hosts of a site that fetch blobs from each other.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use pontoon_agent::config::RuntimeChoice;
use pontoon_agent::runtime::fake::FakeRuntime;
use pontoon_kit::{Authority, Credentials, Role, rpc, tls};
use pontoon_model::*;
use pontoon_proto::services::{Neighbours, NeighboursClient, NeighboursServer};
use pontoon_proto::{BlobPart, BlobRequest, MAX_MESSAGE_BYTES, blobs};
use tokio::sync::Semaphore;
use tonic::{Code, Request, Response, Status};

use crate::support::{Controller, Host, servo};

/// Smaller blobs come from the controllers.
const SIZE: usize = 1_500_000;

type Parts = BoxStream<'static, Result<BlobPart, Status>>;

/// Another host, which answers every request with the same parts.
#[derive(Clone)]
struct Other(Arc<dyn Fn() -> Parts + Send + Sync>);

impl Neighbours for Other {
    type GetBlobStream = Parts;

    async fn get_blob(&self, _: Request<BlobRequest>) -> Result<Response<Parts>, Status> {
        Ok(Response::new((self.0)()))
    }
}

fn credentials(authority: &Authority, host: &str) -> Credentials {
    Credentials::new(authority.issue(Role::Agent, host).unwrap()).unwrap()
}

async fn other(authority: &Authority, answer: impl Fn() -> Parts + Send + Sync + 'static) -> SocketAddr {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let service = NeighboursServer::new(Other(Arc::new(answer))).max_encoding_message_size(MAX_MESSAGE_BYTES);
    let incoming = tls::incoming(listener, credentials(authority, "h2"));
    pontoon_kit::spawn(rpc::server(pontoon_enrol::needs).add_service(service).serve_with_incoming(incoming));
    address
}

fn parts_of(bytes: &[u8]) -> Vec<Result<BlobPart, Status>> {
    let blob = BlobRef { digest: Digest::of(bytes), size: MemoryBytes(bytes.len() as u64) };
    let data = bytes.chunks(blobs::PART_BYTES).map(|part| BlobPart::Data(part.to_vec().into()));
    std::iter::once(BlobPart::Begin(blob)).chain(data).map(Ok).collect()
}

struct Scene {
    authority: Authority,
    controller: Controller,
    _host: Host,
}

impl Scene {
    async fn new(ports: &str) -> Self {
        let authority = Authority::create().unwrap();
        let controller = Controller::start(&authority).await;
        let mut host = Host::new(&authority, &[controller.address], RuntimeChoice::Process, ports);
        host.start_with(Arc::new(FakeRuntime::new([127, 0, 0, 1].into())));
        Self { authority, controller, _host: host }
    }

    /// Requests a blob from the agent, as the agent of `host`.
    async fn get(&self, host: &str, blob: BlobRef) -> Result<Vec<u8>, Status> {
        self.controller.until("a session", |heard| heard.blobs_at.map(drop).ok_or_else(|| "none".into())).await;
        let address = self.controller.heard(|heard| heard.blobs_at.unwrap());
        let channel = rpc::channel(address, Role::Agent, &credentials(&self.authority, host)).unwrap();
        let mut client = NeighboursClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let mut parts = client.get_blob(BlobRequest { digest: blob.digest }).await?.into_inner();
        let mut bytes = Vec::new();
        while let Some(part) = parts.message().await? {
            if let BlobPart::Data(part) = part {
                bytes.extend_from_slice(&part);
            }
        }
        Ok(bytes)
    }
}

#[tokio::test]
async fn a_blob_comes_from_a_neighbour_and_from_a_controller_if_none_sends_it() {
    let scene = Scene::new("24000-24009").await;
    let run = async |id: u64, neighbours: Vec<SocketAddr>| {
        let bundle = scene.controller.put(vec![id as u8; SIZE]);
        scene.controller.change(|heard| heard.neighbours = neighbours);
        scene.controller.assign(vec![servo(id, bundle, "serve")], vec![]);
        scene.controller.until_servo(id, "ready").await;
        scene.controller.heard(|heard| heard.fetched.contains(&bundle.digest))
    };
    let good = |id: u8| other(&scene.authority, move || stream::iter(parts_of(&vec![id; SIZE])).boxed());
    assert!(!run(1, vec![good(1).await]).await, "the neighbour has sent it");

    let gone = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let ends_early = other(&scene.authority, || stream::iter(parts_of(&[2; SIZE]).into_iter().take(3)).boxed()).await;
    let fails = || stream::iter(parts_of(&[2; SIZE]).into_iter().take(3).chain([Err(Status::internal("disk"))]));
    let fails = other(&scene.authority, move || fails().boxed()).await;
    let sends_another = good(9).await;
    let bad = vec![gone, ends_early, fails, sends_another];
    assert!(run(2, bad.clone()).await, "no neighbour has sent it");
    assert!(!run(3, [bad, vec![good(3).await]].concat()).await, "the last one has");
}

#[tokio::test]
async fn a_host_serves_a_blob_only_to_those_that_may_have_it() {
    let scene = Scene::new("24010-24019").await;
    let bundle = scene.controller.put(vec![1; SIZE]);
    scene.controller.assign(vec![servo(1, bundle, "serve")], vec![]);
    scene.controller.until_servo(1, "ready").await;
    scene.controller.change(|heard| heard.trusted = ["h0".to_owned()].into());
    assert_eq!(scene.get("h0", bundle).await.unwrap(), vec![1; SIZE]);
    let refused = scene.get("h2", bundle).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied, "{refused}");
    let missing = BlobRef { digest: Digest::of(b"x"), ..bundle };
    assert_eq!(scene.get("h0", missing).await.unwrap_err().code(), Code::NotFound);
}

/// Otherwise both would fetch it from a controller.
#[tokio::test]
async fn a_later_host_waits_for_a_blob_that_an_earlier_one_is_fetching() {
    let scene = Scene::new("24020-24029").await;
    let bundle = scene.controller.put(vec![1; SIZE]);
    let (asked, rest) = (Arc::new(Semaphore::new(0)), Arc::new(Semaphore::new(0)));
    let slow = {
        let (asked, rest) = (Arc::clone(&asked), Arc::clone(&rest));
        move || {
            asked.add_permits(1);
            let rest = Arc::clone(&rest);
            let parts = stream::iter(parts_of(&[1; SIZE])).enumerate();
            let wait = move |(at, part)| {
                let rest = Arc::clone(&rest);
                async move {
                    if at == 2 {
                        rest.acquire().await.unwrap().forget();
                    }
                    part
                }
            };
            parts.then(wait).boxed()
        }
    };
    let source = other(&scene.authority, slow).await;
    scene.controller.change(|heard| {
        heard.neighbours = vec![source];
        heard.trusted = ["h0", "h2"].map(str::to_owned).into();
    });
    scene.controller.assign(vec![servo(1, bundle, "serve")], vec![]);
    asked.acquire().await.unwrap().forget();
    assert_eq!(scene.get("h0", bundle).await.unwrap_err().code(), Code::NotFound, "h1 may have to wait for it");
    let later = scene.get("h2", bundle);
    tokio::pin!(later);
    let soon = std::time::Duration::from_millis(50);
    assert!(tokio::time::timeout(soon, &mut later).await.is_err(), "it waits");
    rest.add_permits(1);
    assert_eq!(later.await.unwrap(), vec![1; SIZE]);
}
