//! Checks which certificates may call which gRPC method: every method against every kind of certificate.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use pontoon_api::call;
use pontoon_kit::{Authority, Credentials, Identity, Role, rpc};
use pontoon_model::{ControllerId, MachineRole};
use pontoon_proto::backups::ProbeRequest;
use pontoon_proto::network::NetworkRequest;
use pontoon_proto::services::{AgentsClient, BalancersClient, EnrolmentClient, PeersClient, RaftClient};
use pontoon_proto::{
    AdminTokenRequest, AgentMessage, BalancerMessage, ConnectedRequest, DescribeRequest, EdgeProgressRequest,
    HistoryRequest, InspectRequest, METHODS, MayCall, MeasureRequest, MembershipReply, MembershipRequest, RaftMessage,
    ReadIndexRequest, RejoinRequest, RelayBatch, RenewReply, RenewRequest, RequestStatsRequest, ScalingRequest,
    SealingKeysRequest, UsageRequest,
};
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Code, Response, Status, Streaming};
use tower::Service;

use super::nodes::{Cluster, until};
use super::{fake_agent, fake_balancer};
use crate::nodes::{from_json, parsed};

/// Written by hand: the methods of each service and the role that may call them.
const MATRIX: &[(&str, &[&str], MayCall)] = &[
    ("Agents", &["Session", "GetBlob", "PutBlob", "PushLog", "DeletedApps", "Terminal", "Tunnel"], MayCall::Agent),
    ("Neighbours", &["GetBlob"], MayCall::Agent),
    ("Balancers", &["Session"], MayCall::Balancer),
    ("Enrolment", &["Join", "Renew", "Revoked"], MayCall::Anybody),
    (
        "Peers",
        &[
            "Propose",
            "Describe",
            "ReadIndex",
            "Relay",
            "Rejoin",
            "ChangeMembers",
            "Inspect",
            "HasBlob",
            "GetBlob",
            "PutBlob",
            "OpenLog",
            "Audit",
            "CreateAdminToken",
            "Purge",
            "Measure",
            "Connected",
            "Requests",
            "OpenTail",
            "OpenTerminal",
            "Tunnel",
            "EdgeProgress",
            "Network",
            "ProbeTarget",
            "SealingKeys",
            "Usage",
            "Scaling",
            "History",
        ],
        MayCall::Controller,
    ),
    (
        "Raft",
        &["Append", "Vote", "PreVote", "SnapshotOffer", "Snapshot", "CompareLogs", "TransferLeader"],
        MayCall::Controller,
    ),
];

/// Much longer than any call takes.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The result of a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CallResult {
    /// It reached the service, whatever that answered.
    Accepted,
    /// The certificate has the wrong role.
    Forbidden,
    /// The caller has no certificate.
    Unknown,
    /// The connection was refused.
    Refused,
}

/// Calls a method with an empty body.
async fn call(channel: &mut Channel, path: &str) -> CallResult {
    let request = http::Request::builder()
        .method("POST")
        .uri(path)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Body::empty())
        .unwrap();
    if std::future::poll_fn(|cx| channel.poll_ready(cx)).await.is_err() {
        return CallResult::Refused;
    }
    let Ok(answer) = tokio::time::timeout(TIMEOUT, channel.call(request)).await.expect("an answer") else {
        return CallResult::Refused;
    };
    // The status is in the headers if the call was refused, and otherwise after the body.
    let Some(status) = Status::from_header_map(answer.headers()) else { return CallResult::Accepted };
    match status.code() {
        // Only this message is about the role; services refuse callers for other reasons, too.
        Code::PermissionDenied if status.message().contains("methods that require the role") => CallResult::Forbidden,
        Code::Unauthenticated => CallResult::Unknown,
        _ => CallResult::Accepted,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_method_accepts_exactly_the_certificates_of_the_matrix() {
    let known: BTreeSet<(String, MayCall)> = METHODS.iter().map(|(path, who)| ((*path).to_owned(), *who)).collect();
    let by_hand = MATRIX.iter().flat_map(|(service, methods, who)| {
        methods.iter().map(move |method| (format!("/pontoon.{service}/{method}"), *who))
    });
    assert_eq!(known, by_hand.collect(), "the matrix has a row for each method, and no other");

    let cluster = Cluster::start(1).await;
    until("the authority to be kept", async || {
        let machines = cluster.send(0, call::list_machines()).await;
        if machines.as_array().is_some_and(|all| !all.is_empty()) { Ok(()) } else { Err(machines.to_string()) }
    })
    .await;
    let authority = &cluster.authority;
    let as_credentials = |identity| Credentials::new(identity).unwrap();
    let of = |role, name: &str| as_credentials(authority.issue(role, name).unwrap());
    let ended = |role| {
        let identity = authority.issue(role, "ended").unwrap();
        let request = Identity::request(&identity.key).unwrap();
        let certificate = authority.certify(role, "ended", &request, Duration::ZERO).unwrap();
        as_credentials(Identity { certificate, ..identity })
    };
    let foreign = |role| {
        let identity = Authority::create().unwrap().issue(role, "foreign").unwrap();
        as_credentials(Identity { ca: authority.certificate().to_owned(), ..identity })
    };
    let anybody = of(Role::Agent, "x");
    let roles = [Role::Controller, Role::Agent, Role::Balancer];
    let ended = roles.map(ended);
    // Each is good for the rest of the second it was made in.
    let over = ended.iter().map(|one| one.identity().validity().unwrap().ends).max().unwrap() + Duration::from_secs(1);
    while SystemTime::now() < over {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let mut credentials: Vec<(String, Option<Role>, Channel)> = Vec::new();
    let mut add = |kind: String, role, channel: Result<Channel, _>| credentials.push((kind, role, channel.unwrap()));
    let address = cluster.grpc(0);
    for (role, ended) in roles.into_iter().zip(&ended) {
        add(role.to_string(), Some(role), rpc::channel(address, Role::Controller, &of(role, "known")));
        add(format!("ended {role}"), None, rpc::channel(address, Role::Controller, ended));
        add(format!("foreign {role}"), None, rpc::channel(address, Role::Controller, &foreign(role)));
        // One that is known to the controllers, and then no longer.
        let revoked = revoked(&cluster, role).await;
        add(format!("revoked {role}"), None, rpc::channel(address, Role::Controller, &revoked));
    }
    add("none".into(), None, rpc::anonymous_channel(address, Role::Controller, &anybody));

    let mut cells = 0;
    for (path, who) in METHODS {
        for (kind, role, channel) in &mut credentials {
            let became = call(channel, path).await;
            let expected = match (&**kind, *role, who) {
                ("none", _, MayCall::Anybody) => CallResult::Accepted,
                ("none", ..) => CallResult::Unknown,
                (_, None, _) => CallResult::Refused,
                (_, Some(_), MayCall::Anybody) => CallResult::Accepted,
                (_, Some(role), who) if pontoon_enrol::needs(path) == Some(pontoon_kit::guard::Needs::Role(role)) => {
                    assert_ne!(*who, MayCall::Anybody);
                    CallResult::Accepted
                }
                _ => CallResult::Forbidden,
            };
            assert_eq!(became, expected, "{kind} calls {path}");
            cells += 1;
        }
    }
    assert_eq!(cells, METHODS.len() * 13);
    cluster.stop_all().await;
}

/// A machine that joined and was then shut out.
async fn revoked(cluster: &Cluster, role: Role) -> Credentials {
    use pontoon_enrol::{Who, join};
    let folder = tempfile::tempdir().unwrap();
    let made =
        cluster.send(0, call::create_join_token(&from_json(serde_json::json!({"role": role.to_string()})))).await;
    let token = made["token"].as_str().unwrap().parse().unwrap();
    let who = Who { role, name: "gone", site: None };
    join(cluster.grpc(0), &token, &who, folder.path()).await.unwrap();
    let credentials = Credentials::new(Identity::load(folder.path()).unwrap()).unwrap();
    cluster.try_send(0, call::revoke_machine(parsed(role), "gone")).await.unwrap();
    until("it to be refused", async || {
        let mut channel = rpc::channel(cluster.grpc(0), Role::Controller, &credentials).unwrap();
        match call(&mut channel, "/pontoon.Agents/Session").await {
            CallResult::Refused => Ok(()),
            became => Err(format!("{became:?}")),
        }
    })
    .await;
    credentials
}

/// What a method says to whom has a certificate of its role, and says in its first message that it is another: the controller
/// `c0`, whose id is 1, or the host or balancer `one`. None for methods whose messages do not say who sends them.
async fn as_another(cluster: &Cluster, path: &str) -> Option<Result<(), Status>> {
    let channel = |role| {
        let credentials = Credentials::new(cluster.authority.issue(role, "other").unwrap()).unwrap();
        rpc::channel(cluster.grpc(0), Role::Controller, &credentials).unwrap()
    };
    let (mut peers, mut raft) =
        (PeersClient::new(channel(Role::Controller)), RaftClient::new(channel(Role::Controller)));
    let from = ControllerId(1);
    let grpc = cluster.grpc(0);
    let refused = |why: String| Err(Status::permission_denied(why));
    // Raft's layouts are the controllers' own, and frozen: who leads by the sender's word, and the log's end.
    let vote = (9_u64, from.0, true);
    let last = None::<(u64, u64)>;
    Some(match path {
        "/pontoon.Agents/Session" => {
            let hello = tokio_stream::iter([AgentMessage::Hello(fake_agent::hello("one"))]);
            first_of(AgentsClient::new(channel(Role::Agent)).session(crate::opening(hello)).await).await
        }
        "/pontoon.Balancers/Session" => {
            let hello = tokio_stream::iter([BalancerMessage::Hello(fake_balancer::hello("one", 0))]);
            first_of(BalancersClient::new(channel(Role::Balancer)).session(crate::opening(hello)).await).await
        }
        "/pontoon.Enrolment/Renew" => {
            let key = cluster.authority.issue(Role::Controller, "other").unwrap().key;
            let request = Identity::request(&key).unwrap().into();
            let request = RenewRequest { role: MachineRole::Controller, name: "c0".into(), request };
            match EnrolmentClient::new(channel(Role::Controller)).renew(request).await.unwrap().into_inner() {
                RenewReply::Refused { why } => refused(why),
                _ => Ok(()),
            }
        }
        "/pontoon.Peers/Describe" => peers.describe(DescribeRequest { from }).await.map(drop),
        "/pontoon.Peers/ReadIndex" => peers.read_index(ReadIndexRequest { from }).await.map(drop),
        "/pontoon.Peers/Relay" => {
            peers.relay(RelayBatch { from, hosts: Vec::new(), balancers: Vec::new() }).await.map(drop)
        }
        "/pontoon.Peers/Rejoin" => peers.rejoin(RejoinRequest::Replace { new: from, grpc }).await.map(drop),
        "/pontoon.Peers/ChangeMembers" => {
            let join = MembershipRequest::Join { id: from, grpc, voter: true, empty: false };
            match peers.change_members(join).await.unwrap().into_inner() {
                MembershipReply::Refused { why } => refused(why),
                _ => Ok(()),
            }
        }
        "/pontoon.Peers/Inspect" => peers.inspect(InspectRequest { from }).await.map(drop),
        "/pontoon.Peers/Measure" => peers.measure(MeasureRequest { from }).await.map(drop),
        "/pontoon.Peers/Connected" => peers.connected(ConnectedRequest { from }).await.map(drop),
        "/pontoon.Peers/Requests" => peers.requests(RequestStatsRequest { from, app: None }).await.map(drop),
        "/pontoon.Peers/History" => peers.history(HistoryRequest { from, hours: false, after: 0 }).await.map(drop),
        "/pontoon.Peers/CreateAdminToken" => {
            peers.create_admin_token(AdminTokenRequest { hash: pontoon_model::Digest::of(b"") }).await.map(drop)
        }
        "/pontoon.Peers/Purge" => {
            peers.purge(pontoon_proto::PurgeRequest { deletion: pontoon_model::DeletionId(1) }).await.map(drop)
        }
        "/pontoon.Peers/Scaling" => {
            peers.scaling(ScalingRequest { from, app: "shop".parse().unwrap() }).await.map(drop)
        }
        "/pontoon.Peers/ProbeTarget" => {
            let (url, file) = (String::new(), String::new());
            let (endpoint, region, access_key, secret_key, session_token) = (None, None, None, None, None);
            let request = ProbeRequest {
                from,
                url,
                endpoint,
                region,
                access_key,
                secret_key,
                session_token,
                host_key: None,
                file,
            };
            peers.probe_target(request).await.map(drop)
        }
        "/pontoon.Peers/Network" => peers.network(NetworkRequest { from }).await.map(drop),
        "/pontoon.Peers/Usage" => peers.usage(UsageRequest { from }).await.map(drop),
        "/pontoon.Peers/EdgeProgress" => peers.edge_progress(EdgeProgressRequest { from }).await.map(drop),
        "/pontoon.Peers/SealingKeys" => peers.sealing_keys(SealingKeysRequest { from, offered: None }).await.map(drop),
        "/pontoon.Raft/Append" => {
            let append = tokio_stream::iter([raft_message(620, &(vote, last, last, Vec::<u8>::new()))]);
            first_of(raft.append(append).await).await
        }
        "/pontoon.Raft/Vote" => raft.vote(raft_message(622, &(vote, last, false))).await.map(drop),
        "/pontoon.Raft/PreVote" => raft.pre_vote(raft_message(622, &(vote, last, false))).await.map(drop),
        "/pontoon.Raft/SnapshotOffer" => raft.snapshot_offer(raft_message(629, &(1_u64, 1_u64))).await.map(drop),
        "/pontoon.Raft/Snapshot" => {
            let membership = (last, (Vec::<u64>::new(), Vec::<u64>::new()));
            let begin = raft_message(624, &(vote, (last, membership), 1_u64, 1_u64, 0_u64));
            raft.snapshot(tokio_stream::iter([begin])).await.map(drop)
        }
        "/pontoon.Raft/CompareLogs" => {
            // Bytes without a length before them.
            let json: [u8; 30] = *br#"{"from":1,"to":1,"message":{}}"#;
            let body = pontoon_model::wire::seal(631, 7, &json).unwrap().into();
            raft.compare_logs(RaftMessage { body }).await.map(drop)
        }
        "/pontoon.Raft/TransferLeader" => raft.transfer_leader(raft_message(627, &(vote, 1_u64, last))).await.map(drop),
        "/pontoon.Agents/GetBlob"
        | "/pontoon.Agents/PutBlob"
        | "/pontoon.Agents/PushLog"
        | "/pontoon.Agents/DeletedApps"
        | "/pontoon.Agents/Terminal"
        | "/pontoon.Agents/Tunnel"
        | "/pontoon.Peers/Tunnel"
        | "/pontoon.Neighbours/GetBlob"
        | "/pontoon.Enrolment/Join"
        | "/pontoon.Enrolment/Revoked"
        | "/pontoon.Peers/Propose"
        | "/pontoon.Peers/HasBlob"
        | "/pontoon.Peers/GetBlob"
        | "/pontoon.Peers/PutBlob"
        | "/pontoon.Peers/OpenLog"
        | "/pontoon.Peers/OpenTail"
        | "/pontoon.Peers/OpenTerminal"
        | "/pontoon.Peers/Audit" => return None,
        new => panic!("{new} has no row: what does it say to whom calls itself another?"),
    })
}

/// From controller 1 to controller 1.
fn raft_message(kind: u16, message: &impl serde::Serialize) -> RaftMessage {
    RaftMessage { body: pontoon_model::wire::seal(kind, 1, &(1_u64, 1_u64, message)).unwrap().into() }
}

async fn first_of<T>(answer: Result<Response<Streaming<T>>, Status>) -> Result<(), Status> {
    let mut answers = answer?.into_inner();
    tokio::time::timeout(TIMEOUT, answers.message()).await.expect("an answer").map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_is_heard_as_another_by_any_method() {
    let cluster = super::trust::founded(1).await;
    let mut cells = 0;
    for (path, _) in METHODS {
        let Some(message) = as_another(&cluster, path).await else { continue };
        let status = message.expect_err(path);
        assert_eq!(status.code(), Code::PermissionDenied, "{path}: {status}");
        cells += 1;
    }
    assert_eq!(cells, METHODS.len() - 18);
    let known = cluster.send(0, call::list_controllers()).await;
    assert_eq!(known.as_array().map(Vec::len), Some(1), "{known}");
    cluster.stop_all().await;
}
