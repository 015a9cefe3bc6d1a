//! The cost of mutual TLS between machines: for a connection, for each message, and as a share of a write.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use pontoon_kit::{Authority, Credentials, Role, rpc, tls};
use pontoon_model::Digest;
use pontoon_proto::services::{Enrolment, EnrolmentClient, EnrolmentServer};
use pontoon_proto::{JoinReply, JoinRequest, RenewReply, RenewRequest, RevokedReply, RevokedRequest};
use tokio::net::TcpListener;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};
use tonic::{Request, Response, Status};

use crate::controllers::{Controllers, Shape};
use crate::http::Connection;
use crate::{figure, workload};

/// Number of connections of each kind.
const CONNECTIONS: usize = 200;
/// Number of calls on one connection.
const CALLS: u32 = 2_000;
/// Number of writes of one client, one after the other.
const WRITES: usize = 2_000;
/// Size of a command with its labels.
const MESSAGE: usize = 512;

/// Answers at once, so that only the transport is measured.
#[derive(Clone)]
struct Echo;

impl Enrolment for Echo {
    async fn join(&self, _: Request<JoinRequest>) -> Result<Response<JoinReply>, Status> {
        Err(Status::unimplemented("no part of this"))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewReply>, Status> {
        Ok(Response::new(RenewReply::Refused { why: request.into_inner().name }))
    }

    async fn revoked(&self, _: Request<RevokedRequest>) -> Result<Response<RevokedReply>, Status> {
        Err(Status::unimplemented("no part of this"))
    }
}

fn message() -> RenewRequest {
    RenewRequest {
        role: pontoon_model::MachineRole::Agent,
        name: "x".repeat(MESSAGE),
        request: Digest([0; 32]).0.to_vec().into(),
    }
}

pub(crate) fn run() -> Result<()> {
    let more = workload::runtime()?.block_on(async {
        let authority = Authority::create()?;
        let credentials = |role, id| anyhow::Ok(Credentials::new(authority.issue(role, id)?)?);
        let (server, client) = (credentials(Role::Controller, "a")?, credentials(Role::Agent, "h")?);
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let secured = listener.local_addr()?;
        let router = rpc::server(pontoon_enrol::needs).add_service(EnrolmentServer::new(Echo));
        pontoon_kit::spawn(router.serve_with_incoming(tls::incoming(listener, server)));
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let plain = listener.local_addr()?;
        let router = Server::builder().tcp_nodelay(true).add_service(EnrolmentServer::new(Echo));
        pontoon_kit::spawn(router.serve_with_incoming(TcpIncoming::from(listener).with_nodelay(Some(true))));

        let with_certificates = || rpc::channel(secured, Role::Controller, &client).context("a channel");
        let without = || {
            let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{plain}"))?;
            anyhow::Ok(endpoint.tcp_nodelay(true).connect_lazy())
        };
        // The first call opens the connection. The same call on a plain connection shows how much of it is not the
        // handshake.
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..CONNECTIONS {
            ours.push(first_call(with_certificates()?).await?);
            theirs.push(first_call(without()?).await?);
        }
        let milliseconds = |times: &[Duration]| figure::median_seconds(times) * 1_000.0;
        figure::print_beside("mtls_connect_and_call", milliseconds(&ours), "ms", "plain", milliseconds(&theirs));
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..figure::RUNS {
            ours.push(calls(with_certificates()?).await?);
            theirs.push(calls(without()?).await?);
        }
        let microseconds = |times: &[Duration]| figure::median_seconds(times) * 1e6;
        figure::print_beside("mtls_call", microseconds(&ours), "us", "plain", microseconds(&theirs));
        Ok::<_, anyhow::Error>(microseconds(&ours) - microseconds(&theirs))
    })?;
    share_of_a_write(more)
}

/// Apart from the disks, a write of one client waits for one call from the leader to the faster follower.
fn share_of_a_write(more: f64) -> Result<()> {
    let cluster = Controllers::start(Shape::LAN)?;
    workload::with_apps(&cluster)?;
    let leader = cluster.leader()?;
    let mut writes = workload::runtime()?.block_on(async {
        let mut connection = Connection::open(cluster.rest()[leader], cluster.token()).await?;
        let mut writes = Vec::with_capacity(WRITES);
        for n in 0..WRITES {
            let body = format!("{{\"set\":{{\"write\":\"{n:0>200}\"}},\"unset\":[]}}");
            let begun = Instant::now();
            connection.ok("PATCH", &workload::labels_path(n), &body).await?;
            writes.push(begun.elapsed().as_secs_f64() * 1e6);
        }
        anyhow::Ok(writes)
    })?;
    writes.sort_by(f64::total_cmp);
    let write = writes[writes.len() / 2];
    figure::print("one_client_write", write, "us");
    figure::print("mtls_share_of_one_client_write", more / write * 100.0, "%");
    Ok(())
}

async fn first_call(channel: Channel) -> Result<Duration> {
    let begun = Instant::now();
    EnrolmentClient::new(channel).renew(message()).await?;
    Ok(begun.elapsed())
}

/// Duration of one call, averaged over many in sequence.
async fn calls(channel: Channel) -> Result<Duration> {
    let mut client = EnrolmentClient::new(channel);
    client.renew(message()).await?;
    let begun = Instant::now();
    for _ in 0..CALLS {
        client.renew(message()).await?;
    }
    Ok(begun.elapsed() / CALLS)
}
