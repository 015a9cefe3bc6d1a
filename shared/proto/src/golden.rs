//! Golden bytes of every message. A line never changes once it is released: machines of other versions could not read the message.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use expect_test::expect_file;
use pontoon_model::wire::{self, Wire};
use pontoon_model::*;

use crate::drills::{Isolate, IsolateReply};
use crate::*;

fn name<T: std::str::FromStr<Err = InvalidName>>(text: &str) -> T {
    text.parse().unwrap()
}

fn message<T: Wire + PartialEq + std::fmt::Debug>(text: &mut String, what: &str, value: &T) {
    let bytes = wire::encode(value).unwrap();
    assert_eq!(&wire::decode::<T>(&bytes).unwrap(), value);
    let (envelope, _) = wire::Envelope::read(&bytes).unwrap();
    let content: String = match u32::from(envelope.version) >= wire::JSON_LEVEL {
        true => String::from_utf8(envelope.payload.to_vec()).unwrap(),
        false => bytes.iter().map(|byte| format!("{byte:02x}")).collect(),
    };
    writeln!(text, "{} v{} {what} {content}", T::KIND, envelope.version).unwrap();
    // Any message becomes JSON once it has a field of a later level.
    assert_eq!(&wire::decode::<T>(&wire::encode_at(value, NEWEST_LEVEL).unwrap()).unwrap(), value);
}

fn blob() -> BlobRef {
    BlobRef { digest: Digest([0xAB; 32]), size: MemoryBytes(1234) }
}

pub(crate) fn agent_hello() -> AgentHello {
    AgentHello {
        host: name("a"),
        site: name("east"),
        incarnation: Incarnation(4),
        capacity: Capacity { memory: MemoryBytes::mib(1), cpu: CpuMillis(2000) },
        runtime: RuntimeKind::Docker,
        generation: 5,
        version: None,
        facts: HostFacts::default(),
        no_memory_limits: false,
        is_clone: false,
    }
}

pub(crate) fn typed_agent_hello() -> AgentHello {
    let facts = HostFacts {
        architecture: Some(Architecture::from_rust("aarch64")),
        blobs_at: Some("10.0.0.1:7720".parse().unwrap()),
        docker_silent: true,
        privileged: true,
        instance: Some(Digest([1; 32])),
        ..HostFacts::default()
    };
    AgentHello { version: Some("0.2.0".into()), facts, no_memory_limits: true, is_clone: true, ..agent_hello() }
}

fn agents(text: &mut String) {
    message(text, "AgentMessage::Hello", &AgentMessage::Hello(agent_hello()));
    let heartbeat = Heartbeat { sequence: 1, free_memory: MemoryBytes(2) };
    message(text, "AgentMessage::Heartbeat", &AgentMessage::Heartbeat(heartbeat));
    let report = ServoReport {
        servo: ServoId(3),
        status: ServoStatus::Ready,
        address: Some("127.0.0.1:20000".parse().unwrap()),
        restarts: 0,
        limits_enforced: true,
        waits_for: None,
        other_ports: 0,
    };
    message(text, "AgentMessage::Servos", &AgentMessage::Servos(vec![report]));
    let build = BuildReport { build: BuildId(5), outcome: BuildOutcome::Succeeded { bundle: blob() } };
    message(text, "AgentMessage::Build", &AgentMessage::Build(build));
    message(text, "AgentDirective::Assignment", &AgentDirective::Assignment(assignment(servo(), build_spec(), 0)));
    let request = LogRequest { host: name("a"), source: LogSource::Servo(ServoId(3)), follow: true, tail: Some(10) };
    message(text, "AgentDirective::LogWanted", &AgentDirective::LogWanted { stream: 8, request: request.clone() });
    let kept = LogSource::Kept { app: name("web"), since: Timestamp(7) };
    let kept = LogRequest { host: name("a"), source: kept, follow: false, tail: None };
    message(text, "LogRequest for kept output", &kept);
    message(text, "AgentDirective::LogUnwanted", &AgentDirective::LogUnwanted { stream: 8 });
    message(text, "AgentDirective::Reconnect", &AgentDirective::Reconnect);
    message(text, "AgentDirective::Controllers", &AgentDirective::Controllers { known: vec![known()] });
    message(text, "AgentDirective::Trust", &AgentDirective::Trust(trust()));
    message(text, "LogRequest", &request);
    message(text, "AgentMessage::OpenPorts", &AgentMessage::OpenPorts { why: Some("why".into()) });
    let report = BuildReport { build: BuildId(5), outcome: BuildOutcome::Succeeded { bundle: blob() } };
    let facts = BuildFacts { portable: true, log: Some(blob()), ..BuildFacts::default() };
    message(text, "AgentMessage::BuildEnded", &AgentMessage::BuildEnded { report, facts });
    let used =
        ServoUsage { servo: ServoId(3), cpu: CpuMillis(20), memory: MemoryBytes(4), received: Some(5), sent: None };
    let usage = HostUsage { cpu: CpuMillis(100), cores: 2, servos: vec![used], ..HostUsage::default() };
    message(text, "AgentMessage::Usage", &AgentMessage::Usage { usage: usage.clone() });
    message(text, "UsageRequest", &UsageRequest { from: ControllerId(1) });
    let reported = ReportedUsage { host: name("a"), heard_ms_ago: 7, usage };
    message(text, "HistoryRequest", &HistoryRequest { from: ControllerId(1), hours: true, after: 7 });
    message(text, "HistoryReply", &HistoryReply { slots: vec!["{}".into()] });
    message(text, "ScalingRequest", &ScalingRequest { from: ControllerId(1), app: name("shop") });
    message(text, "ScalingReply", &ScalingReply { json: "{}".into() });
    message(text, "UsageReply", &UsageReply { hosts: vec![reported] });
    let sources = BalancerSources { addresses: ["10.0.0.1".parse().unwrap()].into(), ..Default::default() };
    message(text, "AgentDirective::Sources", &AgentDirective::Sources(sources.clone()));
    message(text, "BalancerSources", &sources);
    let hosts = sources.addresses.clone();
    message(text, "BalancerSources with ports", &BalancerSources { ports: [80].into(), hosts, ..sources.clone() });
    message(text, "AppList", &AppList { apps: [name("shop")].into() });
    let request = TerminalRequest {
        host: name("a"),
        servo: ServoId(3),
        session: 9,
        resumes: true,
        command: "bash".into(),
        terminal: Some(ClientTerminal { columns: 80, rows: 24, kind: "xterm".into() }),
        ends_servo: true,
    };
    let wanted = AgentDirective::TerminalWanted { stream: 8, request: request.clone() };
    message(text, "AgentDirective::TerminalWanted", &wanted);
    message(text, "TerminalPart::Begin", &TerminalPart::Begin { stream: 8 });
    message(text, "TerminalPart::Request", &TerminalPart::Request(request));
    message(text, "TerminalPart::Refused", &TerminalPart::Refused { why: "why".into() });
    message(text, "TerminalPart::Packet", &TerminalPart::Packet(Bytes::from_static(b"data")));
    tunnels(text);
}

fn tunnels(text: &mut String) {
    let request = |purpose| TunnelRequest { host: name("a"), purpose };
    let connect = request(Purpose::Connect { from: name("b"), servo: ServoId(3), port: 5432, member: None });
    message(text, "AgentDirective::TunnelWanted", &AgentDirective::TunnelWanted { stream: 8, request: connect });
    let target = InternalTarget {
        servo: ServoId(3),
        host: name("a"),
        agent: Some(known().grpc),
        rank: Some(1),
        port: None,
        member: None,
    };
    let routes = InternalRoutes { names: [("db".into(), vec![target])].into(), callers: [name("b")].into() };
    let table = InternalTable { apps: [(name("shop"), routes)].into() };
    message(text, "InternalTable", &table);
    message(text, "AgentDirective::Internal", &AgentDirective::Internal(table));
    let folder = || "shop/data.7".to_owned();
    for transfer in [
        Transfer::Pack { app: name("shop"), folders: [("data".into(), folder())].into(), stopped: true },
        Transfer::Dump { servo: ServoId(3), command: "dump".into() },
        Transfer::Read { folder: folder() },
        Transfer::Unpack { folders: [("data".into(), folder())].into(), bytes: 9 },
        Transfer::Store { folder: folder(), decompress: true },
        Transfer::Delete { folder: folder() },
    ] {
        message(text, "TunnelPart::Request", &TunnelPart::Request(request(Purpose::Transfer(transfer))));
    }
    message(text, "TunnelPart::Callback", &TunnelPart::Callback { stream: 8 });
    message(text, "TunnelPart::Accepted", &TunnelPart::Accepted);
    message(text, "TunnelPart::Data", &TunnelPart::Data(Bytes::from_static(b"data")));
    message(text, "TunnelPart::End", &TunnelPart::End);
    message(text, "TunnelPart::Failed", &TunnelPart::Failed { why: "why".into() });
}

fn known() -> KnownController {
    KnownController { site: name("east"), grpc: "127.0.0.1:7711".parse().unwrap(), dns_name: None }
}

fn trust() -> TrustUpdate {
    TrustUpdate { roots: "roots".into(), revoked: vec![Digest([3; 32])], renew: true }
}

fn enrolment(text: &mut String) {
    let request = JoinRequest {
        secret: "s".into(),
        role: MachineRole::Agent,
        name: "a".into(),
        site: Some(name("east")),
        request: Bytes::from_static(b"csr"),
    };
    message(text, "JoinRequest", &request);
    let contact = Contact {
        id: ControllerId(6),
        name: name("c"),
        site: name("east"),
        grpc: "127.0.0.1:7710".parse().unwrap(),
        rest: "127.0.0.1:7700".parse().unwrap(),
    };
    let admitted = Admitted {
        certificate: "cert".into(),
        roots: "roots".into(),
        cluster: "home".into(),
        controllers: vec![contact],
    };
    message(text, "JoinReply::Admitted", &JoinReply::Admitted(admitted.into()));
    message(text, "JoinReply::Refused", &JoinReply::Refused { why: "why".into() });
    message(text, "JoinReply::Unavailable", &JoinReply::Unavailable { why: "why".into() });
    let request = RenewRequest { role: MachineRole::Balancer, name: "lb".into(), request: Bytes::from_static(b"csr") };
    message(text, "RenewRequest", &request);
    message(text, "RevokedRequest", &RevokedRequest { role: MachineRole::Agent });
    message(text, "RevokedReply", &RevokedReply { keys: vec![Digest([3; 32])] });
    let renewed = RenewReply::Renewed { certificate: "cert".into(), roots: "roots".into() };
    message(text, "RenewReply::Renewed", &renewed);
    message(text, "RenewReply::Refused", &RenewReply::Refused { why: "why".into() });
    message(text, "RenewReply::Unavailable", &RenewReply::Unavailable { why: "why".into() });
}

fn servo() -> ServoSpec {
    ServoSpec {
        deployment: DeploymentId(2),
        language: Language::Python,
        env: [("A".to_owned(), "b".to_owned())].into(),
        ..ServoSpec::new(ServoId(3), name("web"), blob(), "serve")
    }
}

fn container() -> ContainerSettings {
    use pontoon_model::{Completion, Confinement, HostAccess, HostMount, UdpPorts, VolumeUse};
    ContainerSettings {
        port: Some(3000),
        hostname: Some("queue".into()),
        init: Some(false),
        leaves_port: true,
        has_no_memory_limit: true,
        read_only: true,
        shm_size: Some(MemoryBytes(9)),
        tmpfs: [("/run".into(), "exec".into())].into(),
        ulimits: [("nofile".into(), (1, -1))].into(),
        extra_hosts: vec!["nas:10.0.0.1".into()],
        mounts: [("/etc/a".into(), ImageMount { source: 0, read_only: true })].into(),
        volume_mounts: [("/b".into(), VolumeUse { volume: "data".into(), read_only: true })].into(),
        has_no_cpu_limit: true,
        allows_new_privileges: true,
        keeps_stdin_open: true,
        cap_drop: ["ALL".into()].into(),
        sysctls: [("net.core.somaxconn".into(), "9".into())].into(),
        dns: vec!["10.0.0.2".into()],
        group_add: vec!["video".into()],
        stop_grace_secs: Some(9),
        completion: Completion::Early,
        uses_image_volumes: true,
        uses_image_health_check: true,
        host: HostAccess {
            mounts: [("/m".into(), HostMount { source: "/srv".into(), read_only: true })].into(),
            devices: [("/dev/dri".into(), "/dev/dri".into())].into(),
            gpus: true,
            capabilities: ["NET_ADMIN".into()].into(),
            udp: vec![UdpPorts { first: 1, last: 2, inside: 3 }],
            network: true,
            pid: true,
            unconfined: [Confinement::Seccomp].into(),
            privileged: true,
        },
        other_ports: Default::default(),
    }
}

fn build_spec() -> BuildSpec {
    BuildSpec::new(BuildId(5), name("web"), blob(), Language::Node, Duration::from_secs(900))
}

fn assignment(servo: ServoSpec, build: BuildSpec, level: u32) -> Assignment {
    Assignment {
        host: name("a"),
        generation: 7,
        servos: vec![servo],
        builds: vec![build],
        level,
        mirrors: Default::default(),
    }
}

/// The fields that level 5 has added.
fn level_5(text: &mut String) {
    message(text, "AgentMessage::Hello", &AgentMessage::Hello(typed_agent_hello()));
    message(text, "BalancerMessage::Hello", &BalancerMessage::Hello(typed_balancer_hello()));
    let runtime = Some(Runtime::new("dockerfile", &[]));
    let servo = ServoSpec {
        runtime: runtime.clone(),
        check_host: Some("web.localhost".into()),
        health_command: Some("check".into()),
        min_uptime: Some(Duration::from_secs(3)),
        stop_signal: Some("SIGINT".into()),
        replaces: Some(ServoId(2)),
        max_tasks: Some(9),
        max_disk: Some(MemoryBytes(1024)),
        files: [("/run/key".into(), "secret".into())].into(),
        volumes: [("/data".into(), VolumeMount { folder: "web/data.7".into(), must_exist: true })].into(),
        names: vec!["db".into()],
        container_suffix: Some("web.web".into()),
        ..servo()
    };
    let build =
        BuildSpec { runtime, dockerfile: Some("Dockerfile".into()), cache_id: Some(4), layered: true, ..build_spec() };
    message(text, "AgentDirective::Assignment", &AgentDirective::Assignment(assignment(servo, build, 5)));
    message(text, "AgentDirective::Runtimes", &AgentDirective::Runtimes(vec![Runtime::new("node-24", &[])]));
    let wall = Some(pontoon_model::Wall {
        project: name("team"),
        allowed: ["host:80".parse().unwrap()].into(),
        is_offline: true,
    });
    let build = BuildSpec {
        wall: wall.clone(),
        cache_owner: Some("team.1".into()),
        splits_layers: true,
        reports_tag: true,
        pinned: Some(pontoon_model::ImageTag { name: "ghost:5".into(), digest: None }),
        ..build_spec()
    };
    let walled = assignment(
        ServoSpec {
            wall,
            image_tag: Some("ghost:5".into()),
            base_image_of: Some(pontoon_model::Timestamp(5)),
            ..self::servo()
        },
        build,
        6,
    );
    message(text, "AgentDirective::Assignment with walls", &AgentDirective::Assignment(walled));
    let planned = assignment(
        ServoSpec { keeps_files_for: Some(pontoon_model::AppId(3)), ..self::servo() },
        BuildSpec { wants_report: true, previous: Some(blob()), ..build_spec() },
        7,
    );
    message(text, "AgentDirective::Assignment with a previous bundle", &AgentDirective::Assignment(planned));
    let adopting = ServoSpec { files_are_adopted: true, disposable: vec!["/app/thumbs".into()], ..self::servo() };
    let adopting = assignment(adopting, build_spec(), 8);
    message(text, "AgentDirective::Assignment with adoption", &AgentDirective::Assignment(adopting));
    let checked = assignment(ServoSpec { image_check: Some("check".into()), ..self::servo() }, build_spec(), 8);
    message(text, "AgentDirective::Assignment with an image's check", &AgentDirective::Assignment(checked));
    replicated_services(text);
}

fn replicated_services(text: &mut String) {
    let (member, primary, position) = (MemberId(2), MemberId(1), WalPosition { timeline: 2, lsn: 9 });
    let term = Term {
        epoch: 7,
        stage: Stage::Protected,
        primary,
        timeline: 3,
        fork: Some(position),
        revision: 4,
        ..Term::default()
    };
    let (standbys, password) = ([member].into(), "secret".into());
    let orders = MemberOrders {
        member,
        term,
        votes: true,
        standalone: true,
        standbys,
        password,
        may_commit_alone: false,
        engine: Default::default(),
    };
    let group = Some(pontoon_model::GroupSpec {
        name: name("shop"),
        aliases: ["a".into()].into(),
        local_names: ["b".into()].into(),
    });
    let (entrypoint, arguments) = (Some(vec!["run".into()]), Some(vec!["now".into()]));
    let assignment = assignment(
        ServoSpec {
            member: Some(orders),
            leased: true,
            container: container(),
            group,
            entrypoint,
            arguments,
            ..servo()
        },
        build_spec(),
        5,
    );
    message(text, "AgentDirective::Assignment", &AgentDirective::Assignment(assignment));
    let state = MemberState::Detached { position, newest_timeline: 3 };
    let report = MemberReport {
        epoch: 7,
        state,
        unreachable: [name("b")].into(),
        notes: Default::default(),
        disk: Default::default(),
    };
    message(text, "AgentMessage::Members", &AgentMessage::Members([(ServoId(3), report)].into()));
    let usage = HostUsage { lag: [(ServoId(3), [(member, 9)].into())].into(), ..HostUsage::default() };
    message(text, "AgentMessage::Usage", &AgentMessage::Usage { usage });
}

pub(crate) fn balancer_hello() -> BalancerHello {
    let listen = "127.0.0.1:8000".parse().unwrap();
    BalancerHello {
        name: name("lb"),
        site: name("east"),
        listen,
        have: RouteVersion(3),
        version: None,
        reach: None,
        https_port: None,
    }
}

pub(crate) fn typed_balancer_hello() -> BalancerHello {
    let reach = Some(Reach::At("10.0.0.1:7730".parse().unwrap()));
    BalancerHello { version: Some("0.2.0".into()), reach, ..balancer_hello() }
}

fn balancers(text: &mut String) {
    message(text, "BalancerMessage::Hello", &BalancerMessage::Hello(balancer_hello()));
    let ack = BalancerAck { applied: RouteVersion(4), drained: RouteVersion(3) };
    message(text, "BalancerMessage::Ack", &BalancerMessage::Ack(ack));
    let mut counts = RequestCounts { requests: 9, statuses: [0, 7, 0, 1, 1], ..RequestCounts::default() };
    counts.latency[3] = 9;
    let load = ServoLoad { servo: ServoId(3), in_flight: 2, ejected: true };
    let app = AppReport { app: name("web"), counts, in_flight: 4, servos: vec![load] };
    message(text, "BalancerMessage::Requests", &BalancerMessage::Requests(RequestReport { apps: vec![app] }));
    let line = RequestLine {
        at: Timestamp(9),
        client: "10.0.0.1".into(),
        method: "GET".into(),
        host: "web.localhost".into(),
        path: "/".into(),
        protocol: "http/1.1".into(),
        status: 200,
        bytes: 5,
        micros: 1_500,
        servo: Some(ServoId(3)),
        request_id: Some("r".into()),
    };
    let chunk = TailChunk { stream: 8, balancer: Some(name("lb")), lines: vec![line], left_out: 2 };
    message(text, "BalancerMessage::Tail", &BalancerMessage::Tail(chunk.clone()));
    message(text, "TailChunk", &chunk);
    let request = TailRequest { app: name("web"), status_from: 500, status_to: 599 };
    message(text, "TailRequest", &request);
    message(text, "BalancerDirective::TailWanted", &BalancerDirective::TailWanted { stream: 8, request });
    message(text, "BalancerDirective::TailUnwanted", &BalancerDirective::TailUnwanted { stream: 8 });
    let question = RequestStatsRequest { from: ControllerId(1), app: Some(name("web")) };
    message(text, "RequestStatsRequest", &question);
    let row = RequestsRow {
        app: name("web"),
        balancer: name("lb"),
        heard_ms_ago: 1,
        windows: [counts; 3],
        in_flight: 4,
        servos: vec![load],
    };
    message(text, "RequestStatsReply", &RequestStatsReply { rows: vec![row] });
    message(text, "BalancerMessage::EdgeApplied", &BalancerMessage::EdgeApplied(RouteVersion(4)));
    let reports =
        vec![PortReport { port: 1883, problem: None }, PortReport { port: 5432, problem: Some("taken".into()) }];
    message(text, "BalancerMessage::Ports", &BalancerMessage::Ports(reports));
    message(text, "BalancerMessage::Busy", &BalancerMessage::Busy(Some(vec![ServoId(3)])));
    let sources = SourceReport { addresses: ["2001:db8::1".parse().unwrap()].into(), complete: true };
    message(text, "BalancerMessage::Sources", &BalancerMessage::Sources(sources));
    message(text, "BalancerMessage::Wake", &BalancerMessage::Wake { apps: [name("web")].into() });
    let target =
        RouteServo { id: ServoId(3), site: name("east"), address: "127.0.0.1:20000".parse().unwrap(), suspect: false };
    let route = Arc::new(Route {
        host: "web.localhost".into(),
        app: name("web"),
        release: Some(ReleaseNumber(1)),
        servos: vec![target],
        reason: String::new(),
    });
    let table = RouteTable { version: RouteVersion(4), routes: vec![route.clone()] };
    message(text, "BalancerDirective::Table", &BalancerDirective::Table(table));
    let piece = RoutePiece { version: RouteVersion(4), first: true, last: false, routes: vec![route.clone()] };
    message(text, "BalancerDirective::Piece", &BalancerDirective::Piece(piece));
    let delta = RouteDelta {
        from: RouteVersion(3),
        to: RouteVersion(4),
        changed: vec![route],
        removed: vec!["old.localhost".into()],
    };
    message(text, "BalancerDirective::Delta", &BalancerDirective::Delta(delta));
    message(text, "BalancerDirective::Reconnect", &BalancerDirective::Reconnect);
    message(text, "BalancerDirective::Controllers", &BalancerDirective::Controllers { known: vec![known()] });
    message(text, "BalancerDirective::Trust", &BalancerDirective::Trust(trust()));
    let port =
        EdgeEntry::Port { port: 1883, app: name("mq"), route: "tcp:mq".into(), settings: PortSettings::default() };
    let split = EdgeEntry::Split {
        app: name("web"),
        route: "web.localhost".into(),
        beside: "web--v2.localhost".into(),
        share: 10,
    };
    let keys = EdgeEntry::Keys(vec![Secret("key".into())]);
    let entries: Vec<_> = [keys, port, split].into_iter().map(Arc::new).collect();
    let table = EdgeTable { version: RouteVersion(4), entries: entries.clone() };
    message(text, "BalancerDirective::Edge", &BalancerDirective::Edge(table));
    let https = EdgeEntry::Https { main_hosts: [("web.localhost".into(), "a.example".into())].into() };
    let table = EdgeTable { version: RouteVersion(4), entries: vec![https.into()] };
    message(text, "BalancerDirective::Edge with redirects", &BalancerDirective::Edge(table));
    let domain = "a.example/v1".parse().unwrap();
    let stripped = EdgeEntry::Domain { domain, route: "web:9001:web".into(), strips_prefix: true };
    let table = EdgeTable { version: RouteVersion(4), entries: vec![stripped.into()] };
    message(text, "BalancerDirective::Edge with a prefix", &BalancerDirective::Edge(table));
    let hello = BalancerHello { https_port: Some(443), ..balancer_hello() };
    message(text, "BalancerMessage::Hello with HTTPS", &BalancerMessage::Hello(hello));
    let (changed, removed) = (entries, vec![EdgeKey::Port(5432), EdgeKey::Split(name("web"))]);
    let delta = EdgeDelta { from: RouteVersion(4), to: RouteVersion(5), changed, removed };
    message(text, "BalancerDirective::EdgeDelta", &BalancerDirective::EdgeDelta(delta));
    let traffic = EdgeEntry::App { app: name("web"), traffic: Traffic::default() };
    let table = EdgeTable { version: RouteVersion(4), entries: vec![Arc::new(traffic)] };
    message(text, "BalancerDirective::Edge with traffic settings", &BalancerDirective::Edge(table));
}

fn peers(text: &mut String) {
    message(text, "BlobRequest", &BlobRequest { digest: Digest([0xAB; 32]) });
    message(text, "BlobPart::Begin", &BlobPart::Begin(blob()));
    message(text, "BlobPart::Data", &BlobPart::Data(Bytes::from_static(b"abc")));
    message(text, "BlobStored", &BlobStored { blob: blob(), copies: 2 });
    message(text, "BlobPresence", &BlobPresence { present: true });
    let line = LogLine { at: Some(Timestamp(9)), stderr: true, text: "boom".into() };
    message(text, "LogChunk", &LogChunk { stream: 8, lines: vec![line], end: Some(String::new()) });
    message(text, "LogPushed", &LogPushed { lines: 1 });
    message(text, "ProposeRequest", &ProposeRequest { commands: vec![Bytes::from_static(b"x")] });
    let applied = ProposeReply::Applied { outcomes: vec![Bytes::from_static(b"y")], index: 3 };
    message(text, "ProposeReply::Applied", &applied);
    message(text, "ProposeReply::NotLeader", &ProposeReply::NotLeader { leader: Some(ControllerId(1)) });
    message(text, "ProposeReply::Busy", &ProposeReply::Busy { reason: "full".into() });
    message(text, "ProposeReply::Unsure", &ProposeReply::Unsure { leader: Some(ControllerId(1)) });
    message(text, "ProposeReply::NeedsLevel", &ProposeReply::NeedsLevel { reason: "old".into() });
    message(text, "ProposeReply::DiskFull", &ProposeReply::DiskFull { reason: "full".into() });
    message(text, "ProposeReply::Refused", &ProposeReply::Refused { reason: "no".into() });
    message(text, "DescribeRequest", &DescribeRequest { from: ControllerId(1) });
    message(text, "Described", &Described { feature_level: 2, version: "0.1.0".into() });
    message(text, "ReadIndexRequest", &ReadIndexRequest { from: ControllerId(1) });
    message(text, "ReadIndexReply::Index", &ReadIndexReply::Index(7));
    message(text, "ReadIndexReply::NotLeader", &ReadIndexReply::NotLeader { leader: Some(ControllerId(1)) });
    message(text, "ReadIndexReply::Unavailable", &ReadIndexReply::Unavailable { reason: "cut off".into() });
    let heartbeat = Heartbeat { sequence: 1, free_memory: MemoryBytes(2) };
    let batch = RelayBatch {
        from: ControllerId(1),
        hosts: vec![(name("a"), Incarnation(4), heartbeat)],
        balancers: vec![(name("lb"), BalancerAck { applied: RouteVersion(4), drained: RouteVersion(3) })],
    };
    message(text, "RelayBatch", &batch);
    message(text, "Relayed", &Relayed { accepted: true });
    message(text, "RejoinRequest::May", &RejoinRequest::May);
    let grpc = "127.0.0.1:7711".parse().unwrap();
    message(text, "RejoinRequest::Replace", &RejoinRequest::Replace { new: ControllerId(9), grpc });
    message(text, "RejoinReply::NotLeader", &RejoinReply::NotLeader { leader: Some(ControllerId(1)) });
    message(text, "RejoinReply::Yes", &RejoinReply::Yes);
    message(text, "RejoinReply::Wait", &RejoinReply::Wait { why: "why".into() });
    message(text, "RejoinReply::Refused", &RejoinReply::Refused { why: "why".into() });
    message(text, "AuditRequest", &AuditRequest { since: Timestamp(9), limit: 100 });
    let offered = Some(Bytes::from_static(b"key"));
    message(text, "SealingKeysRequest", &SealingKeysRequest { from: ControllerId(6), offered });
    let keys = vec![Bytes::from_static(b"key")];
    message(text, "SealingKeysReply", &SealingKeysReply { kept: true, keys });
    message(text, "AuditReply", &AuditReply { records: vec![Bytes::from_static(b"{}")] });
    message(text, "RaftMessage", &RaftMessage { body: Bytes::from_static(b"z") });
}

fn members(text: &mut String) {
    let (id, grpc) = (ControllerId(9), "127.0.0.1:7711".parse().unwrap());
    let join = MembershipRequest::Join { id, grpc, voter: true, empty: true };
    message(text, "MembershipRequest::Join", &join);
    message(text, "MembershipRequest::Promote", &MembershipRequest::Promote { name: name("north") });
    message(text, "MembershipRequest::Remove", &MembershipRequest::Remove { name: name("north"), force: true });
    message(text, "MembershipRequest::Transfer", &MembershipRequest::Transfer { to: Some(name("north")) });
    message(text, "MembershipRequest::Demote", &MembershipRequest::Demote { name: name("north") });
    message(text, "MembershipRequest::IsMember", &MembershipRequest::IsMember { id });
    message(text, "MembershipReply::NotLeader", &MembershipReply::NotLeader { leader: Some(ControllerId(1)) });
    message(text, "MembershipReply::Done", &MembershipReply::Done);
    message(text, "MembershipReply::Wait", &MembershipReply::Wait { why: "why".into() });
    message(text, "MembershipReply::Refused", &MembershipReply::Refused { why: "why".into() });
    message(text, "MembershipReply::Unknown", &MembershipReply::Unknown { term: 3, why: "why".into() });
    message(text, "InspectRequest", &InspectRequest { from: ControllerId(1) });
    let inspected = Inspected {
        version: "0.1.0".into(),
        feature_level: 2,
        term: 3,
        applied: 4,
        last: 5,
        free_disk: 6,
        clock: 7,
        missing_blobs: 8,
        wants_vote: false,
        is_disk_full: false,
    };
    message(text, "Inspected", &inspected);
    message(text, "Inspected of level 6", &Inspected { wants_vote: true, is_disk_full: true, ..inspected });
    message(text, "MeasureRequest", &MeasureRequest { from: ControllerId(1) });
    let measured = MeasuredReply {
        flush_us: 1,
        heartbeat_us: 2,
        election_min_us: 3,
        election_max_us: 4,
        auto: true,
        round_trips_us: vec![(ControllerId(5), 6)],
        warning: Some("why".into()),
    };
    message(text, "MeasuredReply", &measured);
    message(text, "ConnectedRequest", &ConnectedRequest { from: ControllerId(1) });
    let machine = ConnectedMachine {
        role: MachineRole::Balancer,
        name: "lb".into(),
        version: Some("0.1.0".into()),
        dns_problem: None,
    };
    message(text, "ConnectedReply", &ConnectedReply { machines: vec![machine] });
    message(text, "EdgeProgressRequest", &EdgeProgressRequest { from: ControllerId(1) });
    message(text, "EdgeProgress", &EdgeProgress { balancers: vec![(name("lb"), RouteVersion(4))] });
}

fn copies_of_volumes(text: &mut String) {
    use std::os::unix::ffi::OsStrExt;

    use crate::volumes::*;

    let folders = || Folders::from([("data".into(), "shop/data.7".into())]);
    let (app, id, folder) = (|| name("shop"), Digest([1; 32]), || "shop/_repository.7".to_owned());
    let grantor = Some(Grantor { host: name("b"), agent: Some(known().grpc), folders: folders() });
    let update = Update {
        app: app(),
        folders: folders(),
        generation: 8,
        base: Some(1),
        id: 2,
        reading: Reading::Instant,
        grantor,
        gets_list: false,
    };
    let backup = Backup {
        app: app(),
        folders: folders(),
        parent: Some((id, Timestamp(4))),
        keep: [id].into(),
        at: Timestamp(5),
    };
    let jobs = [
        RepositoryJob::Backup(backup),
        RepositoryJob::Restore { snapshot: id, folders: folders() },
        RepositoryJob::Export { snapshot: id, path: "data".into() },
        RepositoryJob::List { snapshot: id, path: "data".into() },
        RepositoryJob::Check { snapshot: id },
    ];
    let transfers = jobs.map(|job| Transfer::UseRepository { password: "p".into(), job }).into_iter().chain([
        Transfer::StoreRepository { folder: folder() },
        Transfer::SendUpdate(update.into()),
        Transfer::ReceiveUpdate { folders: folders(), id: 2, from: name("a"), bytes: 9, seal: None },
        Transfer::Seal { folders: folders(), number: None },
        Transfer::Import { folder: folder(), to_servo_user: true, outside_links: true },
        Transfer::ReceiveUpdate { folders: folders(), id: 2, from: name("a"), bytes: 9, seal: Some(4) },
        Transfer::Seal { folders: folders(), number: Some(4) },
        Transfer::Sync { folders: folders() },
        Transfer::VolumeSerial { folders: folders(), known: 4, raise_to: 9 },
        Transfer::PlaceSerial { writer: 5, raise_to: 9 },
        Transfer::ListCopies { app: "web".parse().unwrap() },
        Transfer::FindWritten { app: pontoon_model::AppId(3), disposable: vec!["/app/thumbs".into()], copies: true },
        Transfer::MergeWritten {
            moves: vec![pontoon_model::Move {
                copy: "_set-aside/s1-a".into(),
                path: "/app/a.db".into(),
                folder: "web/loose-files.7".into(),
                root: "/".into(),
                wins: true,
            }],
            replaced: Box::default(),
        },
    ]);
    let leases = [Purpose::GrantLeases { app: app() }, Purpose::AskLease { from: name("b"), folders: folders() }];
    let dump =
        DumpOrder { app: app(), servo: ServoId(3), database: pontoon_model::Database::Postgres, folder: folder() };
    let of_level_6 =
        [Purpose::Upgrade(pontoon_model::UpgradeStep::Try { previous: true, seconds: 9 }), Purpose::Dump(dump)];
    for purpose in
        transfers.map(Purpose::Transfer).chain(leases).chain(of_level_6).chain([Purpose::Inspect(ServoId(3))])
    {
        message(text, "TunnelPart::Request", &TunnelPart::Request(TunnelRequest { host: name("a"), purpose }));
    }

    let (path, odd) = (|| Raw::from("data/a"), || Raw::from(std::ffi::OsStr::from_bytes(b"\xff")));
    let attributes =
        || Attributes { mode: 0o644, uid: 1, gid: 2, modified: (3, 4), extended: vec![("user.a".into(), odd())] };
    for change in [
        Change::Remove { path: odd() },
        Change::Folder { path: path(), attributes: attributes() },
        Change::Symlink { path: path(), target: odd(), attributes: attributes() },
        Change::HardLink { path: path(), first: odd() },
        Change::Open { path: path(), patch: true },
        Change::Write { offset: 1, length: 2 },
        Change::Close { size: 3, attributes: attributes() },
    ] {
        message(text, "Change", &change);
    }
    message(text, "FoundSerial", &FoundSerial { serial: Some(3), may_have_changed: true });
    for state in [CopyState::Empty, CopyState::Has { update: 2 }, CopyState::Unusable { why: "why".into() }] {
        message(text, "CopyState", &state);
    }
    let file = RepositoryFile { kind: FileKind::Pack, id };
    let requests = [
        StoreRequest::List(FileKind::Index),
        StoreRequest::Read(file, Some((1, 2))),
        StoreRequest::Write(file),
        StoreRequest::Remove(file),
        StoreRequest::Verify(file),
    ];
    let (stored, damaged) =
        (RepositoryMessage::Stored { id, size: 1, added: 2 }, RepositoryMessage::Damaged { why: "why".into() });
    let others = [
        RepositoryMessage::Output,
        stored,
        damaged,
        RepositoryMessage::Done,
        RepositoryMessage::Missing,
        RepositoryMessage::Corrupt,
    ];
    requests
        .map(RepositoryMessage::Request)
        .iter()
        .chain(&others)
        .for_each(|one| message(text, "RepositoryMessage", one));
}

fn backups(text: &mut String) {
    let some = |text: &str| Some(text.to_owned());
    let request = crate::backups::ProbeRequest {
        from: ControllerId(1),
        url: "s3://b".into(),
        endpoint: some("https://s3.example.org"),
        region: some("r"),
        access_key: some("a"),
        secret_key: Some("s".into()),
        session_token: Some("t".into()),
        host_key: some("ssh-ed25519 A"),
        file: "f".into(),
    };
    message(text, "ProbeRequest", &request);
    message(text, "PurgeRequest", &PurgeRequest { deletion: pontoon_model::DeletionId(1) });
    message(text, "Purged", &Purged {});
    message(text, "ProbeReply", &crate::backups::ProbeReply { error: some("why") });
}

fn network(text: &mut String) {
    use crate::network::*;

    let (address, round_trip): (std::net::SocketAddr, _) =
        ("10.0.0.1:7710".parse().unwrap(), Some(Duration::from_millis(12)));
    let ways = [Some(Way::Direct), Some(Way::Plain), Some(Way::Reverse), Some(Way::Relayed("a".into())), None];
    let paths = ways.map(|way| Path { role: MachineRole::Agent, name: "b".into(), way, round_trip }).into();
    let presence = Presence { callee: Some(Callee::Controller(address)), paths, is_stuck_joining: true };
    let finds = [Callee::Agent(name("a")), Callee::Balancer(name("lb"))].map(|callee| ToRelay::Find { id: 1, callee });
    for one in [ToRelay::Presence(presence), ToRelay::Ping(round_trip)].into_iter().chain(finds) {
        message(text, "ToRelay", &one);
    }
    let ticket = Ticket([7; 16]);
    for one in [FromRelay::Pong, FromRelay::Found { id: 1, ticket: Some(ticket) }, FromRelay::CallBack(ticket)] {
        message(text, "FromRelay", &one);
    }
    message(text, "NetworkRequest", &NetworkRequest { from: ControllerId(1) });
    let machine =
        PresentMachine { role: MachineRole::Balancer, name: "lb".into(), round_trip, presence: Presence::default() };
    let reply =
        NetworkReply { controller: "a".into(), machines: vec![machine], released_balancers: vec!["old".into()] };
    message(text, "NetworkReply", &reply);
    let host = KnownHost { name: name("a"), site: name("east"), servo_ip: Some(address.ip()), agent: Some(address) };
    let hosts = KnownHosts { hosts: vec![host] };
    message(text, "KnownHosts", &hosts);
    message(text, "BalancerDirective::Hosts", &BalancerDirective::Hosts(hosts));
    let named = KnownController { dns_name: Some("home.example.org".into()), ..known() };
    message(text, "KnownControllers", &KnownControllers { known: vec![named] });
    message(text, "ServoRequest", &ServoRequest { servo: ServoId(3), address });
    [ServoReply::Connected, ServoReply::Refused].iter().for_each(|one| message(text, "ServoReply", one));
    message(text, "Isolate", &Isolate { own_site: [address.ip()].into(), other_sites: [address].into() });
    [IsolateReply::Done, IsolateReply::Failed { why: "no".into() }]
        .iter()
        .for_each(|one| message(text, "IsolateReply", one));
}

fn streams(text: &mut String) {
    use pontoon_model::{Hold, MirrorOrders, StreamOrders};

    use crate::mirror::*;
    use crate::volumes::{CopyState, Folders, Raw, Reading, StreamAnswer, StreamQuestion, Update};

    let (folders, why) = (|| Folders::from([("data".into(), "shop/data.7".into())]), || "why".to_owned());
    let hold = Some(Hold { stream: 2, is_strict: true });
    let stream = Some(StreamOrders { id: 2, host: name("b"), agent: Some(known().grpc), folders: folders(), hold });
    let mirrors = [(name("shop"), MirrorOrders { folders: folders(), stream })].into();
    let orders = Assignment { host: name("a"), generation: 7, servos: vec![], builds: vec![], level: 8, mirrors };
    message(text, "Assignment with mirrors", &orders);

    let (app, reading) = (name("shop"), Reading::Instant);
    let update =
        Update { app, folders: folders(), generation: 8, base: None, id: 2, reading, grantor: None, gets_list: true };
    let questions = [
        StreamQuestion::Exists,
        StreamQuestion::CaughtUp,
        StreamQuestion::Confirm,
        StreamQuestion::ConfirmStopped,
        StreamQuestion::Watch,
    ];
    let others = [
        Purpose::Stream { from: name("b"), folders: folders(), id: 2 },
        Purpose::Transfer(Transfer::SendUpdate(update.into())),
    ];
    for purpose in
        questions.map(|question| Purpose::AskStream { app: name("shop"), id: 2, question }).into_iter().chain(others)
    {
        message(text, "TunnelPart::Request", &TunnelPart::Request(TunnelRequest { host: name("a"), purpose }));
    }
    message(text, "CopyState", &CopyState::Streamed);
    for answer in [
        StreamAnswer::Yes { is_strict: true },
        StreamAnswer::Failed { why: why(), worked_for: Some(Duration::from_secs(3)) },
        StreamAnswer::Unavailable { why: why() },
    ] {
        message(text, "StreamAnswer", &answer);
    }
    [Resume::From(9), Resume::Refused { why: why() }].iter().for_each(|resume| message(text, "Resume", resume));

    let path = || Raw::from("data/a");
    let create =
        |kind| Change::Create { path: path(), new: NewFile { kind, mode: 0o666, umask: 0o22, uid: 1, gid: 2 } };
    let edits = [
        Edit::Write { offset: 1, length: 2 },
        Edit::Resize(3),
        Edit::Allocate { offset: 1, length: 2, mode: 3 },
        Edit::Owner { uid: Some(1), gid: None },
        Edit::Mode(0o600),
        Edit::SetAttribute { name: "user.a".into(), value: "b".into() },
        Edit::RemoveAttribute("user.a".into()),
        Edit::Touch,
        Edit::Sync { only_data: true },
    ];
    let of_names = [
        Change::Link { path: path(), first: "data/b".into() },
        Change::Remove { path: path(), is_folder: true },
        Change::Rename { from: path(), to: "data/b".into(), exchanges: true },
        Change::Compare { path: path(), offset: 1, fingerprint: 2 },
        Change::Checkpoint,
    ];
    let created = [NewKind::File, NewKind::Folder, NewKind::Symlink("b".into())].map(create);
    let edits = edits.map(|edit| Change::Edit { path: path(), edit, modified: (3, 4) });
    created.iter().chain(&edits).chain(&of_names).for_each(|change| message(text, "mirror::Change", change));

    let requests = [
        MirrorRequest::Status,
        MirrorRequest::Mount(folders()),
        MirrorRequest::Gate { pid: 5 },
        MirrorRequest::Hold(hold),
        MirrorRequest::Begin { stream: 2 },
        MirrorRequest::End { stream: 2, why: why() },
        MirrorRequest::Connect { stream: 2, from: 9 },
        MirrorRequest::Settle,
        MirrorRequest::Confirm { stream: 2 },
        MirrorRequest::Exit,
    ];
    requests.iter().for_each(|request| message(text, "MirrorRequest", request));
    let stream =
        Some(StreamStatus { id: 2, has_changes: true, has_replica: true, lag: std::time::Duration::from_millis(1500) });
    let status = MirrorStatus { mounted: folders(), gated: [5].into(), hold, stream, ended: Some(why()) };
    [MirrorAnswer::Done(status), MirrorAnswer::Failed { why: why() }]
        .iter()
        .for_each(|answer| message(text, "MirrorAnswer", answer));
}

#[test]
fn golden_bytes_of_every_message() {
    let mut text = String::new();
    agents(&mut text);
    balancers(&mut text);
    peers(&mut text);
    members(&mut text);
    message(&mut text, "KnownControllers", &KnownControllers { known: vec![known()] });
    enrolment(&mut text);
    message(&mut text, "AdminTokenRequest", &AdminTokenRequest { hash: Digest([0xCD; 32]) });
    message(&mut text, "AdminTokenReply", &AdminTokenReply { id: TokenId(7) });
    level_5(&mut text);
    copies_of_volumes(&mut text);
    network(&mut text);
    backups(&mut text);
    streams(&mut text);
    expect_file!["../tests/golden/messages.txt"].assert_eq(&text);
}
