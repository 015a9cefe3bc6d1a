//! Golden bytes of every command, row and outcome. A line never changes once it is released: data on users' disks could not be read
//! any more (docs/decisions/0002).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::net::IpAddr;
use std::time::Duration;

use expect_test::expect_file;
use pontoon_core::command::*;
use pontoon_core::revision::Edited;
use pontoon_core::{
    Command, Entry, KeyedCommand, Op, Rejected, RejectedKind, Reply, State, decode_outcome, encode_outcome,
};
use pontoon_model::operations::drill::{Drill, Measured, Probe, Probed};
use pontoon_model::wire::{self, Envelope, Wire};
use pontoon_model::*;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

fn name<T: std::str::FromStr<Err = InvalidName>>(text: &str) -> T {
    text.parse().unwrap()
}

fn blob() -> BlobRef {
    BlobRef { digest: Digest([0xAB; 32]), size: MemoryBytes(1234) }
}

fn processes() -> BTreeMap<ProcessName, Process> {
    BTreeMap::from([(ProcessName::web(), Process { command: "serve".into() })])
}

fn health() -> HealthCheck {
    HealthCheck { path: Some("/up".into()), timeout: Duration::from_secs(60) }
}

fn settings() -> ReleaseSettings {
    ReleaseSettings { watch_secs: Some(5), ..ReleaseSettings::default() }
}

fn exit() -> Exit {
    Exit { code: 1, reason: "exited".into(), last_lines: vec!["boom".into()] }
}

fn domain() -> Domain {
    "*.example.org/shop".parse().unwrap()
}

fn access() -> Access {
    let login = Login::new("team", "00:11");
    Access { www: Some(Www::Remove), login: Some(login), ..Access::default() }
}

fn traffic() -> Traffic {
    Traffic {
        affinity: true,
        retry_statuses: [502].into(),
        hold_ms: 1,
        servo_requests: 2,
        body_bytes: 3,
        rate: 4,
        error_page: "page".into(),
        ..Traffic::default()
    }
}

fn certificate() -> Certificate {
    Certificate {
        fingerprint: Digest([5; 32]),
        names: vec!["*.example.org".into()],
        chain: "chain".into(),
        key: Secret("key".into()),
        begins: Timestamp(8),
        ends: Timestamp(9),
        origin: CertificateOrigin::Uploaded,
    }
}

fn acme_settings() -> AcmeSettings {
    AcmeSettings {
        directory: "https://acme.example.org/dir".into(),
        email: "you@example.org".into(),
        authority: Some("root".into()),
        external: Some(ExternalAccount { kid: "kid".into(), hmac: Secret("hmac".into()) }),
        except: ["b.example.org".to_owned()].into(),
    }
}

fn acme_account() -> AcmeAccount {
    AcmeAccount { url: "https://acme.example.org/account/1".into(), credentials: Secret("key".into()) }
}

fn trouble() -> Trouble {
    Trouble { failures: 2, error: "why".into(), at: Timestamp(8) }
}

fn order() -> OrderRow {
    OrderRow {
        host: "a.example.org".into(),
        trouble: Some(trouble()),
        begun_at: Timestamp(7),
        next_try: Timestamp(9),
        suggested: None,
    }
}

fn challenge() -> Challenge {
    Challenge {
        host: "a.example.org".into(),
        kind: ChallengeKind::TlsAlpn01,
        token: "token".into(),
        key_authorization: "token.print".into(),
    }
}

fn port_settings() -> PortSettings {
    PortSettings { proxy_protocol: ProxyHeader::V2, idle_ms: 1_000, connections: 7 }
}

fn places() -> [SecretPlace; 10] {
    [
        SecretPlace::Env { app: name("web"), name: "A".into() },
        SecretPlace::Certificate(Digest([5; 32])),
        SecretPlace::EdgeKeys,
        SecretPlace::AcmeExternal { kid: "kid".into() },
        SecretPlace::AcmeAccount { url: "https://acme.example.org/account/1".into() },
        SecretPlace::Authority(Digest([1; 32])),
        SecretPlace::Webhook { name: "ops".into() },
        SecretPlace::Backups,
        SecretPlace::LogDrain { name: "logs".into() },
        SecretPlace::Pool { name: "rented".into() },
    ]
}

fn resealed(place: SecretPlace) -> Resealed {
    Resealed { place, from: "b".into(), to: Secret::sealed(SealingKeyId(2), &[9; Secret::SEAL + 1]) }
}

pub(crate) fn commands() -> Vec<Command> {
    let app: AppName = name("web");
    let host: HostName = name("a");
    let capacity = Capacity { memory: MemoryBytes::mib(1), cpu: CpuMillis(2000) };
    let size = Size { memory: MemoryBytes::mib(1), cpu: CpuMillis(500) };
    let report = ServoReport {
        servo: ServoId(3),
        status: ServoStatus::exited(exit()),
        address: Some("127.0.0.1:20000".parse().unwrap()),
        restarts: 2,
        limits_enforced: true,
        waits_for: None,
        other_ports: 0,
    };
    vec![
        CreateApp { name: app.clone() }.into(),
        DestroyApp { name: app.clone() }.into(),
        SetScale {
            app: app.clone(),
            process: ProcessName::web(),
            anywhere: Some(2),
            in_site: Some(BTreeMap::from([(name("east"), 1)])),
            memory: Some(MemoryBytes::mib(1)),
            cpu: None,
        }
        .into(),
        ChangeEnv { app: app.clone(), set: BTreeMap::from([("A".into(), "b".into())]), unset: vec!["C".into()] }.into(),
        StartBuild {
            app: app.clone(),
            source: blob(),
            language: Language::Python,
            processes: processes(),
            health: health(),
        }
        .into(),
        Rollback { app: app.clone(), to: Some(ReleaseNumber(3)) }.into(),
        Restart { app: app.clone() }.into(),
        RunOneOff { app: app.clone(), command: "ls".into() }.into(),
        EndOneOff { app: app.clone(), servo: ServoId(3) }.into(),
        RegisterHost {
            name: host.clone(),
            site: name("east"),
            incarnation: Incarnation(4),
            capacity,
            runtime: RuntimeKind::Docker,
        }
        .into(),
        ReportServos { host: host.clone(), incarnation: Incarnation(4), reports: vec![report] }.into(),
        ReportBuild { host: host.clone(), build: BuildId(5), outcome: BuildOutcome::Succeeded { bundle: blob() } }
            .into(),
        RegisterBalancer { name: name("lb"), site: name("east"), listen: "127.0.0.1:8000".parse().unwrap() }.into(),
        RegisterController {
            id: ControllerId(6),
            name: name("c"),
            site: name("east"),
            grpc: "127.0.0.1:7710".parse().unwrap(),
            rest: "127.0.0.1:7700".parse().unwrap(),
            dns_name: None,
        }
        .into(),
        ChangeSettings { base_domain: "example.org".into() }.into(),
        ChangeLabels {
            app: app.clone(),
            set: [("team".into(), "blue".into())].into_iter().collect(),
            unset: vec!["old".into()],
        }
        .into(),
        RaiseFeatureLevel { to: 2 }.into(),
        Reseal { values: places().map(resealed).into() }.into(),
        FoundTrust {
            cluster: "home".into(),
            certificate_life: 3600,
            fingerprint: Digest([1; 32]),
            certificate: "cert".into(),
            key: Secret("key".into()),
        }
        .into(),
        CreateJoinToken {
            secret: Digest([2; 32]),
            role: MachineRole::Agent,
            site: Some(name("east")),
            life: Duration::from_secs(60),
            uses: 2,
        }
        .into(),
        RevokeJoinToken { id: "020202020202".into() }.into(),
        AdmitMachine {
            token: Digest([2; 32]),
            role: MachineRole::Agent,
            name: "a".into(),
            site: None,
            key: Digest([3; 32]),
            signed_by: Digest([1; 32]),
            certificate_ends: Timestamp(9),
        }
        .into(),
        NoteCertificate {
            role: MachineRole::Balancer,
            name: "lb".into(),
            key: Digest([3; 32]),
            signed_by: Digest([1; 32]),
            certificate_ends: Timestamp(9),
        }
        .into(),
        RevokeMachine { role: MachineRole::Controller, name: "c".into() }.into(),
        RotateAuthority {
            follows: Digest([1; 32]),
            fingerprint: Digest([4; 32]),
            certificate: "next".into(),
            crossed: "crossed".into(),
            key: Secret("key".into()),
        }
        .into(),
        RetireAuthority { fingerprint: Digest([1; 32]), force: true }.into(),
        AdoptSealingKey { follows: Some(SealingKeyId(1)), id: SealingKeyId(2) }.into(),
        RetireSealingKey { id: SealingKeyId(1) }.into(),
        ApplyPlan { ops: ops(app.clone(), host, size) }.into(),
        RemoveController { id: ControllerId(6) }.into(),
        CreateApiToken {
            hash: Digest([0xCD; 32]),
            name: "CI".into(),
            scopes: [Scope::Admin, Scope::Read, Scope::Deploy(app.clone())].into(),
            ttl: Some(Duration::from_secs(86_400)),
        }
        .into(),
        AdoptApiToken { hash: Digest([0xCD; 32]) }.into(),
        RevokeApiToken { id: TokenId(9) }.into(),
        NoteTokenUse { uses: vec![(TokenId(9), Timestamp(8))] }.into(),
        SetTiming { heartbeat_ms: 250 }.into(),
        AddDomain::new(app.clone(), domain()).into(),
        RemoveDomain { app: app.clone(), domain: domain() }.into(),
        MoveDomain { domain: domain(), from: app.clone(), to: name("shop") }.into(),
        AwaitDomain { app: app.clone(), domain: domain() }.into(),
        SetTraffic { app: app.clone(), traffic: traffic(), after: Some(7) }.into(),
        PutCertificate { certificate: certificate() }.into(),
        RemoveCertificate { fingerprint: Digest([5; 32]) }.into(),
        RotateEdgeKeys { follows: Some(Digest([6; 32])), key: Secret("key".into()) }.into(),
        SetAcme { settings: Some(acme_settings()) }.into(),
        NoteAcmeAccount { of: 7, account: Some(acme_account()), trouble: Some(trouble()) }.into(),
        NoteOrder { host: "a.example.org".into(), order: Some(order()) }.into(),
        SetChallenge { host: "a.example.org".into(), challenge: Some(challenge()) }.into(),
        AddPort {
            app: app.clone(),
            process: name("tcp-mqtt"),
            port: Some(1883),
            range: (10_000, 10_999),
            settings: port_settings(),
        }
        .into(),
        RemovePort { app: app.clone(), port: 1883 }.into(),
        SetSideRelease { app: app.clone(), release: ReleaseNumber(3), share: 10, count: Some(2) }.into(),
        EndSideRelease { app: app.clone(), release: ReleaseNumber(3), promote: true }.into(),
        StartSideBuild {
            app: app.clone(),
            source: blob(),
            language: Language::Python,
            processes: processes(),
            health: health(),
            share: 10,
            count: Some(2),
        }
        .into(),
        RegisterPeer { name: name("lb"), reach: Some(Reach::At("127.0.0.1:7720".parse().unwrap())) }.into(),
        BuildSource {
            app: app.clone(),
            source: blob(),
            language: Language::Python,
            processes: processes(),
            health: health(),
            settings: settings().into(),
            beside: Some(RunSideRelease { share: 10, count: Some(2) }),
        }
        .into(),
        SetAccess { app: app.clone(), access: access(), after: Some(7) }.into(),
        SetSources { balancer: name("lb"), addresses: sources(), complete: true }.into(),
        SetOpenPorts { host: name("a"), why: Some("why".into()) }.into(),
        DescribeHost { host: name("a"), incarnation: Incarnation(4), facts: facts() }.into(),
        EndBuild {
            host: name("a"),
            build: BuildId(5),
            outcome: BuildOutcome::Succeeded { bundle: blob() },
            facts: BuildFacts { portable: true, log: Some(blob()), ..BuildFacts::default() },
        }
        .into(),
        CancelBuild { app: app.clone(), build: BuildId(5) }.into(),
        RunJob { app: app.clone(), job: "tidy".into(), planned: Timestamp(9) }.into(),
        CancelDeployment { app: app.clone(), deployment: DeploymentId(6) }.into(),
        NameRelease { app: app.clone(), release: ReleaseNumber(2), version: "1.1.0".into() }.into(),
        RollbackFiles { app: app.clone(), to: Some(ReleaseNumber(1)) }.into(),
        RestartServo { app: app.clone(), servo: ServoId(3) }.into(),
        RejectSideRelease { app: app.clone(), release: ReleaseNumber(2), reason: "why".into() }.into(),
        StageEnv { app: app.clone(), set: BTreeMap::from([("A".into(), "b".into())]), unset: vec!["C".into()] }.into(),
        PutWebhook { name: "ops".into(), hook: webhook() }.into(),
        RemoveWebhook { name: "ops".into() }.into(),
        NoteDelivery { name: "ops".into(), upto: 7, trouble: Some(trouble()) }.into(),
        Announce {
            key: "certificate/1".into(),
            event: Webhook::CERTIFICATE_ENDS.into(),
            text: "it ends".into(),
            details: [("host".into(), "a.example.org".into())].into(),
            app: None,
        }
        .into(),
        RunInRelease { app: app.clone(), release: ReleaseNumber(2), command: "ls".into() }.into(),
        DrainHost { host: name("a"), drain: true }.into(),
        LabelHost {
            host: name("a"),
            set: [("disk".into(), "ssd".into())].into_iter().collect(),
            unset: vec!["old".into()],
        }
        .into(),
        SetBackups { target: Some(backup_target()) }.into(),
        AskBackup {}.into(),
        NoteBackup { stored: Some(stored_backup()), trouble: Some(trouble()) }.into(),
        PutLogDrain { name: "logs".into(), drain: log_drain() }.into(),
        RemoveLogDrain { name: "logs".into() }.into(),
        NoteLogDrain { name: "logs".into(), upto: Timestamp(6), dropped: 2, trouble: Some(trouble()) }.into(),
        SetAutoscale { app: name("web"), rules: [(ProcessName::web(), autoscale_rules())].into() }.into(),
        ReportMetric { app: name("web"), values: [("queue".into(), 7)].into() }.into(),
        ScaleByRules { app: name("web"), process: ProcessName::web(), to: 3, why: "why".into() }.into(),
        PutPool { name: "rented".into(), settings: pool_settings() }.into(),
        RemovePool { name: "rented".into() }.into(),
        ChangePool {
            name: "rented".into(),
            change: PoolChange::Made { machine: name("rented-7"), id: "i-1".into() },
            why: "why".into(),
        }
        .into(),
        RemoveVolume { app: name("web"), volume: "data".into() }.into(),
        PlaceVolumes { app: name("web"), host: name("a") }.into(),
        StartVolumeTask::new(name("web"), VolumeAction::restore(2, Some(name("a")))).into(),
        AdvanceVolumeTask { app: name("web"), attempt: 7, step: TaskStep::Stored(snapshot().into()) }.into(),
        PruneVolumes { app: name("web"), snapshots: true }.into(),
        ForgetLeftover { app: name("web"), location: snapshot().location }.into(),
        AdvanceWalArchive { app: name("db"), step: ArchiveStep::Append { series: 4, chunk: chunk() } }.into(),
        ChangeLinks {
            app: name("web"),
            set: [("db".into(), link())].into(),
            unset: vec!["old".into()],
            env: [("URL".into(), "u".into())].into(),
            stage: true,
        }
        .into(),
        SetReplicated::new(name("db"), Some(Layout::Three)).into(),
        ForcePrimary { app: name("db"), member: MemberId(2) }.into(),
        AdvanceReplica { app: name("web"), step: ReplicaStep::Synced { generation: 4, at: Timestamp(5) } }.into(),
        BeginImport { app: name("web"), volume: "data".into() }.into(),
        NoteLatestBackup { error: Some("why".into()) }.into(),
        NoteDamaged { app: name("web"), location: Location::on(&name("a"), "p".into()), why: "why".into() }.into(),
        ReportMembers { host: name("a"), incarnation: Incarnation(4), reports: member_reports() }.into(),
        NoteClone { host: name("a"), address: Some([10, 0, 0, 1].into()) }.into(),
        deploy_project().into(),
        CancelProjectDeploy { project: name("shop") }.into(),
        ChangeProject {
            project: name("shop"),
            variables: [("A".into(), Some("b".into())), ("B".into(), None)].into(),
            grant: project().grants,
            revoke: ["db".into()].into(),
            copies: [].into(),
            lock: None,
            addresses: Default::default(),
        }
        .into(),
        DestroyProject { project: name("shop"), volumes: true }.into(),
        SetTemplateSource { name: "all".into(), url: Some("https://example.org/meta.json".into()) }.into(),
        NoteDnsFailover { trouble: Some(DnsTrouble::NoAddress) }.into(),
        PromoteRelease {
            app: name("web"),
            from: name("staging"),
            release: ReleaseNumber(3),
            version: Some("1.0".into()),
        }
        .into(),
        ChangeGit { app: name("web"), change: GitChange::Approve { number: 7, commit: "a".repeat(40) } }.into(),
        NoteGit {
            app: name("web"),
            generation: 4,
            note: GitNote::OpenPreview { number: 7, trusted: true, env: crate::git::rules().env }.into(),
        }
        .into(),
        ActAs { token: TokenId(7), commands: 1 }.into(),
        ChangeUser {
            email: user().email,
            change: UserChange::EnableTotp { totp: user().totp.unwrap(), keep: TokenId(7) },
        }
        .into(),
        SignIn {
            email: user().email,
            proof: Proof::Code { session: TokenId(7), code: Code::Step(9) },
            token: Digest([1; 32]),
            client: "c".into(),
            from: [192, 0, 2, 1].into(),
        }
        .into(),
        ChangeSignIn { change: SignInChange::Provider(Some(crate::accounts::provider("https://id"))) }.into(),
        CreateProject {
            project: name("new"),
            copy: Some(ProjectCopy {
                of: name("old"),
                variables: [].into(),
                apps: [(name("a"), (name("b"), [].into()))].into(),
            }),
        }
        .into(),
        SetQuota {
            project: name("team"),
            quota: Quota { apps: Some(1), servos: Some(2), memory: Some(MemoryBytes(3)), disk: None },
        }
        .into(),
        AddToProject {
            project: name("team"),
            app: name("web"),
            create: true,
            env: [("A".into(), "b".into())].into(),
            keep: false,
        }
        .into(),
        SetJob { app: name("web"), name: "tidy".into(), job: Some(nightly()) }.into(),
        IfUnchanged { revision: Digest::of(b"null") }.into(),
        TakeOverBackups {}.into(),
        AskTargetCheck {}.into(),
        NoteTargetCheck {
            url: "s3://b".into(),
            files_at: Some(Timestamp(5)),
            findings: target_findings(),
            losses: [(name("db"), [(1, None), (2, Some(Loss::Files)), (3, Some(Loss::WalAfter(Timestamp(4))))].into())]
                .into(),
        }
        .into(),
        #[cfg(feature = "next-level")]
        NextLevelProbe { app, note: "n".into() }.into(),
        StartOperation { plan: operation().plan, commands: Some(vec![CreateApp { name: name("db") }.into()]) }.into(),
        AdvanceOperation { operation: OperationId(1), step: 2, advance: Advance::Begin(Vec::new()) }.into(),
        CancelOperation { operation: OperationId(1) }.into(),
        SetProjectNetwork {
            project: name("team"),
            allowed: ["host:80", "10.0.0.0/8"].map(|text| text.parse().unwrap()).into(),
        }
        .into(),
        NoteDiskUse { project: name("team"), used: MemoryBytes(5) }.into(),
        NoteUpload { app: name("shop"), source: Digest([7; 32]) }.into(),
        NoteDrill { operation: OperationId(1), measured: measured() }.into(),
        ConfirmRecoveryKit {}.into(),
        NoteFence { url: "s3://b".into(), is_fenced: true }.into(),
        RaiseSerial { place: Place::Storage("s3://b".into()) }.into(),
        NoteNewerPlace { place: Place::Host(name("a")) }.into(),
        NoteCopy {
            app: name("db"),
            folders: vec!["db/data.7".into()],
            copy: LastCopy::at(9, CopyKind::Wal { history: 3 }),
        }
        .into(),
        NoteOlderFolders {
            app: name("db"),
            folders: vec!["db/data.7".into()],
            found: 4,
            of_replica: 9,
            may_have_changed: true,
        }
        .into(),
        KeepOlderVolumes { app: name("db") }.into(),
        NoteLosses { losses: [(name("db"), [(2, Some(Loss::Files))].into())].into() }.into(),
        NoteStoredState { since: Timestamp(4), stored: Some(stored_state()) }.into(),
        NoteKeptBackups { url: "s3://b".into(), added: ["new".into()].into(), removed: ["old".into()].into() }.into(),
        NoteWrittenFiles {
            app: name("web"),
            id: AppId(4),
            is_check: true,
            deployment: Some(DeploymentId(3)),
            hosts: written(),
        }
        .into(),
        NoteHttpsPort { balancer: name("lb"), port: Some(443) }.into(),
        SuggestRenewal { certificate: Digest([7; 32]), at: Timestamp(9) }.into(),
        ProtectApp { app: name("db"), is_protected: true }.into(),
        DismissFinding { app: name("web"), id: "page_fails".into(), is_dismissed: true }.into(),
        Undelete::new(DeletionId(1)).into(),
        Purge {
            deletion: DeletionId(1),
            reason: PurgeReason::SecondFactor { admin: user().email, code: Code::Step(7) },
        }
        .into(),
        RenewBaseImage { app: name("shop") }.into(),
        SetMaintenance {
            maintenance: Maintenance { timezone: Some("Europe/Berlin".into()), ..Maintenance::default() },
        }
        .into(),
        ServeZone { is_on: true }.into(),
        NoteZone { zone: zone() }.into(),
        SetVolumeReplica { app: name("shop"), replica: Some(Failover::Auto) }.into(),
        SetCloudflare { name: "example.org".into(), token: Some("token".into()) }.into(),
        DeployImage { app: name("shop"), build: BuildId(4) }.into(),
        SetImageUpdates { app: name("shop"), is_automatic: true }.into(),
        store_settings().into(),
        NoteCollations { app: name("db"), have_changed: true }.into(),
        SetSecondCopies { of: ProtectionScope::Project(name("team")), is_on: true }.into(),
        NoteSites { sites: sites() }.into(),
        Protect { owner: name("shop") }.into(),
    ]
}

fn store_settings() -> StoreSettings {
    let source = crate::data_folders::blob();
    let settings = Box::new(ReleaseSettings {
        source: Some(source),
        effective: [(
            SettingKey::Volume("data".into()),
            Setting { value: "/data".into(), origin: SettingOrigin::Stored },
        )]
        .into(),
        purpose: Some(BuildPurpose::Side { share: 10, count: Some(1) }),
        awaited_env: ["DATABASE_URL".into()].into(),
        ..ReleaseSettings::default()
    });
    let (language, (processes, health)) = (Language::Python, Default::default());
    let deploy = BuildSource { app: name("shop"), source, language, processes, health, settings, beside: None };
    StoreSettings {
        app: name("shop"),
        previous: SettingKey::FIXED.map(|key| (key, "1".into())).into(),
        settings: [(SettingKey::Volume("data".into()), "/data".into())].into(),
        deploy: Some(deploy.into()),
    }
}

fn measured() -> Measured {
    let probe = |of| Probe {
        sent: 9,
        failed: 2,
        longest_pause_ms: 700,
        lost: Some(0),
        ..Probe::new(of, Duration::from_secs(10))
    };
    let probes = [Probed::Requests(name("shop")), Probed::Commits(name("db")), Probed::Changes].map(probe).into();
    Measured { isolated_secs: 120, is_returning: true, probes, unprobed: vec!["blog".into()] }
}

fn rows_with_ids(text: &mut Samples, deletion: Deletion) {
    let (id, at) = (ProjectId(3), Timestamp(5));
    let linked = [(name("db"), AppId(4))].into();
    let folders = [(name("db"), [("data".into(), "db/data.3".into())].into())].into();
    row(text, "Deletion with ids", &Deletion { owner: Some(id), linked, tokens: 1, folders, ..deletion });
    row(text, "Operation with ids", &operations::Operation { owner: Some(id), ..operation() });
    row(text, "Project with ids", &Project { id, has_name_since: 8, ..Project::new(name("team"), at) });
    let copies = Copies { has_no_project: true, former_project: Some(id), ..Copies::default() };
    row(text, "CopiesRow with ids", &CopiesRow { app: name("db"), copies });
    let permits = Permits {
        volumes: [("data".into(), name("worker"))].into(),
        links: [id].into(),
        hosts: [("example.org".into(), id)].into(),
    };
    let app = App {
        id: AppId(4),
        permits,
        dismissed: ["page_fails".into()].into(),
        managed_env: [("KEY".into(), ReleaseNumber(2))].into(),
        ..App::new(name("web"), at)
    };
    row(text, "App with ids", &app);
    row(text, "App with settings", &App { settings: store_settings().settings, ..App::new(name("web"), at) });
    row(text, "App.awaited_host", &App { awaited_host: Some("example.org".into()), ..App::new(name("web"), at) });
    row(text, "AddDomain.near", &AddDomain { near: [id].into(), ..AddDomain::new(name("web"), domain()) });
    let (project, (services, variables, local_variables, copies, template)) = (name("team"), Default::default());
    let near = [id].into();
    let deploy = DeployProject {
        project,
        is_group: true,
        services,
        variables,
        local_variables,
        copies,
        template,
        near,
        compose: Default::default(),
    };
    row(text, "DeployProject.near", &deploy);
    let present =
        PresentVariables { urls: [("URL".into(), "a".into())].into(), shared: [("A".into(), "b".into())].into() };
    row(text, "Undelete.variables", &Undelete { deletion: DeletionId(1), variables: [(name("web"), present)].into() });
}

fn rows_with_versions(text: &mut Samples, at: Timestamp) {
    let (postgres, mut copies) = (Some(PostgresVersion(16)), Copies { has_changed_collations: true, ..copies(at) });
    copies.snapshots[0].postgres = postgres;
    copies.leftovers[0].saved_as =
        Some(SavedAs { number: 3, volume: "data".into(), task: 6, postgres, by_upgrade: true });
    copies.ended[0].action = VolumeAction::Upgrade { version: PostgresVersion(18), is_rehearsal: true, generation: 7 };
    row(text, "CopiesRow.postgres", &CopiesRow { app: name("db"), copies });
    let volumes = [(
        "data".into(),
        Volume { created_at: at, generation: 7, has_files: false, postgres, adopted: None, filled_at: None },
    )]
    .into();
    row(text, "VolumesRow.postgres", &VolumesRow { app: name("db"), host: name("a"), volumes });
    let links = [("db".into(), Link { read_only: true, ..link() })].into();
    row(text, "LinksRow.read_only", &LinksRow { app: name("web"), links });
}

fn set_aside() -> SetAside {
    let (path, database) = ("/app/a.db".to_owned(), Some("/app/a.db".into()));
    let kept = vec![Written { path, is_loose: true, files: 1, size: MemoryBytes(2), database, has_uploads: true }];
    let (folder, release, error) = ("_set-aside/s1-a".into(), Some(ReleaseNumber(2)), Some("why".into()));
    SetAside { folder, app: AppId(4), servo: ServoId(1), at: Timestamp(5), kept, release, fate: Fate::Undecided, error }
}

fn written() -> std::collections::BTreeMap<HostName, WrittenOnHost> {
    [(name("a"), WrittenOnHost { in_servos: [(ServoId(2), set_aside().kept)].into(), set_aside: vec![set_aside()] })]
        .into()
}

fn rows_of_adoption(text: &mut Samples, deployment: &Deployment) {
    let (at, adopted) = (Timestamp(5), [("app-uploads".to_owned(), ["/app/uploads".to_owned()].into())]);
    row(text, "Deployment.adopted", &Deployment { adopted: adopted.clone().into(), ..deployment.clone() });
    let mut store = store_settings();
    store.deploy.iter_mut().for_each(|deploy| deploy.settings.adopted = adopted.clone().into());
    row(text, "ReleaseSettings.adopted", &store);
    let mut store = store_settings();
    for deploy in store.deploy.iter_mut() {
        (deploy.settings.is_forced, deploy.settings.image_check) = (true, Some("probe".into()));
        deploy.settings.preview = Some(PreviewPlan { migrates: true, is_unmigrated: true, ..Default::default() });
        deploy.settings.for_variables_of = Some(ReleaseNumber(2));
    }
    row(text, "ReleaseSettings.is_forced", &store);
    let check = Some(FileCheck { deployment: Some(DeploymentId(3)), at, has_data: true });
    let files = AppFiles { last: [(ProcessName::web(), (ServoId(2), name("a")))].into(), check, is_restarting: true };
    let mount = VolumeSettings { path: "/uploads".into(), size: None };
    let adopted = Some(AdoptedVolume { app: name("web"), mount, paths: ["/uploads".into()].into() });
    let volume =
        Volume { created_at: at, generation: 7, has_files: true, postgres: None, adopted, filled_at: Some(at) };
    let volumes = VolumesRow { app: name("web"), host: name("a"), volumes: [("uploads".into(), volume)].into() };
    row(text, "Volume.adopted", &volumes);
    row(text, "App.files", &App { files, ..App::new(name("web"), at) });
    let mut copies = copies(at);
    copies.leftovers[0].written = Some(set_aside());
    let adoption =
        Adoption { app: name("web"), to: Some(name("a")), takes_undecided: true, prefer: Some("s1-a".into()) };
    copies.ended[0].action = VolumeAction::Adopt(adoption);
    row(text, "CopiesRow.written", &CopiesRow { app: name("web"), copies });
    for step in [TaskStep::Found(written()), TaskStep::AddVolumes, TaskStep::Adopted(written())] {
        row(text, "AdvanceVolumeTask.adoption", &AdvanceVolumeTask { app: name("web"), attempt: 7, step });
    }
}

fn sites() -> Sites {
    Sites {
        failover: Some(Failover::Auto),
        round_trips: [(name("east"), [(name("west"), 12)].into())].into(),
        too_full: [(name("web"), [name("a")].into())].into(),
    }
}

fn rows_of_second_copies(text: &mut Samples) {
    let at = Timestamp(5);
    row(text, "App.second_copies", &App { second_copies: Some(false), ..App::new(name("web"), at) });
    row(text, "Project.second_copies", &Project { second_copies: Some(false), ..Project::new(name("team"), at) });
    for of in [ProtectionScope::Cluster, ProtectionScope::App(name("web"))] {
        row(text, "SetSecondCopies.of", &SetSecondCopies { of, is_on: false });
    }
    let mut copies = Copies { has_default_mirror: true, rules_out_standby: true, ..copies(at) };
    copies.ended[0].action = VolumeAction::Mirror;
    row(text, "CopiesRow.has_default_mirror", &CopiesRow { app: name("web"), copies });
    row(text, "TaskStep::Mirrored", &AdvanceVolumeTask { app: name("web"), attempt: 7, step: TaskStep::Mirrored });
    let returns_to = Some(MemberId(2));
    row(text, "ReplicationRow.is_default", &ReplicationRow { is_default: true, returns_to, ..replication(at) });
    let mut store = store_settings();
    store.deploy.iter_mut().for_each(|deploy| deploy.settings.declines_replica = true);
    row(text, "ReleaseSettings.declines_replica", &store);
    let mut store = store_settings();
    for deploy in store.deploy.iter_mut() {
        let (variable, scheme) = ("DATABASE_URL".into(), "postgresql+asyncpg".into());
        deploy.settings.database_variables = [DatabaseVariables::Scheme { variable, is_postgres: true, scheme }].into();
        deploy.settings.follows_declarations = true;
    }
    row(text, "ReleaseSettings.follows_declarations", &store);
    let (project, (services, variables, local_variables, template, near)) = (name("team"), Default::default());
    let copies = CopySettings { declines_replica: true, ..CopySettings::default() };
    let deploy = DeployProject {
        project,
        is_group: true,
        services,
        variables,
        local_variables,
        copies,
        template,
        near,
        compose: Default::default(),
    };
    row(text, "CopySettings.declines_replica", &deploy);
}

fn rows_of_streams(text: &mut Samples) {
    let (at, why) = (Timestamp(5), || "why".to_owned());
    let mut copies = replicated_copies(at);
    copies.replica.iter_mut().for_each(|replica| replica.streaming = Streaming::InSync { id: 2 });
    row(text, "Replica.streaming", &CopiesRow { app: name("web"), copies });
    let stages = [
        Streaming::Unavailable { why: why() },
        Streaming::Starting { id: 2 },
        Streaming::Joining { id: 2 },
        Streaming::Alone { why: why(), was_in_sync: true },
    ];
    let events = [
        StreamEvent::CaughtUp,
        StreamEvent::Confirmed { at, is_strict: true },
        StreamEvent::Failed { why: why(), worked_until: Some(at) },
    ];
    let updates = stages.map(|streaming| ReplicaStep::Updated { generation: 8, at, streaming });
    for step in updates.into_iter().chain(events.map(|event| ReplicaStep::Stream { id: 2, event })) {
        row(text, "AdvanceReplica.streaming", &AdvanceReplica { app: name("web"), step });
    }
}

fn rows_with_locks_and_holds(text: &mut Samples) {
    let (at, Size { memory, cpu }) = (Timestamp(5), Size::default());
    row(text, "ChangeProject.lock", &ChangeProject::lock(name("team"), true));
    row(text, "Project.is_locked", &Project { is_locked: true, ..Project::new(name("team"), at) });
    let (packages, variables) = (["postgis".into()].into(), ["A".into()].into());
    let service = Some(ServiceSetup { kind: "postgres".into(), packages, memory, cpu, has_replicas: true, variables });
    let snapshot = VolumeSnapshot::new(at, Location::on(&name("a"), "db/1".to_owned()), 1, Digest([1; 32]), [].into());
    let snapshots = vec![VolumeSnapshot { service, ..snapshot }];
    let copies = Copies { snapshots, held_until: [(2, at)].into(), ..Copies::default() };
    row(text, "CopiesRow.held_until", &CopiesRow { app: name("db"), copies });
}

fn operation() -> operations::Operation {
    use operations::{Author, Backup, Begun, ImportSource, Kind, Plan, ServiceUpdate, Step, Stop};
    let service = || name::<AppName>("db");
    let backup = Some(Backup { snapshot: 3, until: Some(RecoveryTarget::Latest) });
    let steps = vec![
        Step::Create { service: service(), like: Some(name("old")) },
        Step::Update { service: service(), how: ServiceUpdate::default() },
        Step::Replicate { service: service() },
        Step::BackUp { service: service() },
        Step::Restore { service: service(), from: name("old"), backup, host: Some(name("h")) },
        Step::Start { service: service() },
        Step::Link { app: name("web"), links: [("db".into(), link())].into(), replace: true, stage: false },
        Step::AddPassword { service: service() },
        Step::UpdateRoles { service: service() },
        Step::GivePassword { service: service() },
        Step::AwaitOldServos { service: service() },
        Step::RevokePassword { service: service() },
        Step::Import { service: service(), source: ImportSource::Service(name("old")), replace: true },
        Step::Volumes { app: service(), action: VolumeAction::Snapshot },
        Step::CopyProject { of: name("team") },
        Step::DeployProject { project: name("team") },
        Step::LeadOutside { site: name("east") },
        Step::Drill(Drill {
            site: name("east"),
            predicted: vec!["db".into()],
            probes: measured().probes,
            unprobed: vec!["a".into()],
        }),
        Step::RescueData,
        Step::RescueApps,
        Step::Undelete { what: Deleted::App(service()), apps: vec![service()] },
        Step::RollBack { app: name("web"), to: ReleaseNumber(2), keep_env: true },
    ];
    let author = Author::Person { email: user().email, scopes: [Scope::Admin].into() };
    let begun = Begun {
        index: 8,
        build: Some(BuildId(1)),
        deployments: vec![DeploymentId(2)],
        servo: Some(ServoId(3)),
        reverted: None,
        result: None,
    };
    operations::Operation {
        id: OperationId(1),
        owner: None,
        started_at: Timestamp(5),
        plan: Plan {
            kind: Kind::ForkService,
            app: Some(service()),
            project: name("team"),
            author,
            steps,
            created: vec![service()],
        },
        step: 0,
        since: Timestamp(5),
        begun: vec![begun],
        interrupted: Some("old was destroyed".into()),
        outcome: Some(operations::Outcome {
            at: Timestamp(6),
            stop: Some(Stop::failed("no")),
            left: Some("db".into()),
        }),
        measured: Some(Box::new(measured())),
        based_on: None,
        keeps_data: false,
    }
}

fn operation_with_results() -> operations::Operation {
    use operations::StepResult::*;
    let results = [Snapshot(1), Replaced(2), ReplacedAt(Timestamp(5)), ReplacedIntoDump, SameImage];
    let stop = Some(operations::Stop::because(operations::Cause::Overtaken, "no"));
    operations::Operation {
        begun: results.map(|result| operations::Begun { result: Some(result), ..Default::default() }).into(),
        outcome: Some(operations::Outcome { at: Timestamp(6), stop, left: None }),
        based_on: Some(ReleaseNumber(2)),
        keeps_data: true,
        ..operation()
    }
}

fn user() -> accounts::User {
    let secret = Some(accounts::OneTimeSecret { hash: Digest([1; 32]), expires_at: Timestamp(9) });
    accounts::User {
        email: crate::accounts::email("dev"),
        roles: accounts::Roles { admin: true, projects: [(name("team"), accounts::Role::Developer)].into() },
        invitation: secret,
        password: Some("hash".into()),
        totp: Some(accounts::Totp {
            since: Default::default(),
            secret: "key".into(),
            last_step: 8,
            recovery_codes: [Digest([2; 32])].into(),
        }),
        subject: Some("1".into()),
        groups: ["ops".into()].into(),
        device: secret,
        signed_in_at: Some(Timestamp(5)),
        addresses: vec![[192, 0, 2, 1].into()],
    }
}

fn service_change() -> ServiceChange {
    let (fingerprint, bundle) = (Digest([1; 32]), Some(Digest([2; 32])));
    ServiceChange {
        needs: [("db".into(), Condition::Ready), ("queue".into(), Condition::Started)].into(),
        env: [("A".into(), "b".into())].into(),
        process: ProcessName::web(),
        scale: Scale::default_of(&ProcessName::web()),
        deployed: Deployed { image: "nginx".into(), variables: ["A".into()].into(), fingerprint, bundle },
    }
}

fn project() -> Project {
    use StepState::*;
    let privileges = "path:/a path:/b:ro device:/dev/dri gpu cap:NET_ADMIN udp:1 udp:2-3 host-network host-pid unconfined:label privileged";
    let grant =
        Grant { host: name("a"), privileges: privileges.split(' ').map(|text| text.parse().unwrap()).collect() };
    let (app, deployed) = (name("shop-web"), Some(service_change().deployed));
    let step = |state| Step {
        app: name("shop-web"),
        state,
        change: None,
        build: Some(BuildId(5)),
        deployment: Some(DeploymentId(6)),
    };
    let others = [Built(ReleaseNumber(2)), Starting, Done, Unchanged, Failed("why".into()), Skipped].map(step);
    let steps = [Step { change: Some(service_change()), ..step(Building) }].into_iter().chain(others);
    let deploy = ProjectDeploy {
        id: 7,
        started_at: Timestamp(9),
        steps: ('a'..).map(String::from).zip(steps).collect(),
        links: [("db".into(), link())].into(),
        copies: CopySettings {
            replica: Some(Failover::Auto),
            snapshots: Some(SnapshotSchedule::default()),
            ..Default::default()
        },
    };
    Project {
        services: [(
            "web".into(),
            ProjectService {
                app,
                aliases: ["web".into()].into(),
                is_managed: false,
                deployed,
                needs: [].into(),
                restarts_with: [].into(),
            },
        )]
        .into(),
        variables: [("A".into(), "b".into())].into(),
        local_variables: ["B".into()].into(),
        grants: [("web".into(), grant)].into(),
        group: Some(Group { name: name("shop"), host: Some(name("a")), left_behind: [ServoId(3)].into() }),
        template: Some(TemplateOrigin {
            source: "all".into(),
            name: "shop".into(),
            domains: [("web".into(), "a.org".into())].into(),
        }),
        deploy: Some(deploy),
        ..Project::new(name("shop"), Timestamp(8))
    }
}

fn rows_of_dialects(text: &mut Samples) {
    use pontoon_model::{AddressChoices, Admission, ComposeSettings, ContainerSettings, Forwarding};
    let addresses = AddressChoices { public: vec!["web:9001=a.org".parse().unwrap()], private: ["db".into()].into() };
    let (folder, file) = (Some(Digest([1; 32])), Some("compose.yaml".into()));
    let compose = ComposeSettings { folder, file, fills_variables: true, addresses: addresses.clone() };
    row(text, "Project.compose", &Project { compose: compose.clone(), ..Project::new(name("team"), Timestamp(5)) });
    row(text, "ChangeProject.addresses", &ChangeProject { addresses, ..ChangeProject::lock(name("team"), true) });
    let forwarding = Forwarding { port: Some(9001), strips_prefix: true };
    let forwarded = DomainRow { domain: domain(), app: name("web"), added_at: Timestamp(5), forwarding };
    row(text, "DomainRow.forwarding", &forwarded);
    let login = Some(Login { others: [("ann".into(), "$apr1$".into())].into(), ..Login::new("team", "00:11") });
    let access = Access { login: login.clone(), paths: vec!["/api".into()], ..Access::default() };
    row(text, "AccessRow.paths", &AccessRow { app: name("web"), access, version: 2 });
    let admission = Admission { login, allow_from: vec!["10.0.0.0/8".parse().unwrap()], paths: vec!["/api".into()] };
    let mut deploy = DeployProject { compose, ..deploy_project() };
    deploy.services.retain(|_, plan| matches!(plan.action, ServiceAction::Deploy(_)));
    for plan in deploy.services.values_mut() {
        (plan.forwarding, plan.admission) = (vec![(domain(), forwarding)], admission.clone());
        if let ServiceAction::Deploy(both) = &mut plan.action {
            both.0.settings.container = ContainerSettings { other_ports: [9001].into(), ..Default::default() };
        }
    }
    row(text, "DeployProject.compose", &deploy);
}

fn deploy_project_with_restarts() -> DeployProject {
    let mut deploy = deploy_project();
    deploy.services.retain(|_, plan| plan.action == ServiceAction::Keep);
    deploy.services.values_mut().for_each(|plan| plan.restarts_with = ["db".into()].into());
    deploy
}

fn deploy_project() -> DeployProject {
    let (app, language) = (name::<AppName>("shop-web"), Language::Node);
    let settings =
        Box::new(ReleaseSettings { start_retries: 6, build_secrets: [("id".into(), "A".into())].into(), ..settings() });
    let source = BuildSource {
        app: app.clone(),
        source: blob(),
        language,
        processes: processes(),
        health: health(),
        settings,
        beside: None,
    };
    let actions =
        [ServiceAction::Keep, ServiceAction::Managed, ServiceAction::Deploy(Box::new((source, service_change())))];
    let plans = actions.map(|action| ServicePlan {
        app: app.clone(),
        aliases: ["web".into()].into(),
        domains: vec![domain()],
        action,
        restarts_with: [].into(),
        admission: Default::default(),
        forwarding: Default::default(),
    });
    let Project { name, variables, template, .. } = project();
    let services = ('a'..).map(String::from).zip(plans).collect();
    DeployProject {
        near: [].into(),
        project: name,
        is_group: true,
        services,
        variables,
        local_variables: ["B".into()].into(),
        copies: CopySettings::default(),
        template,
        compose: Default::default(),
    }
}

fn project_ops() -> Vec<Op> {
    use pontoon_core::planner::op::ProjectChange::*;
    let (deploy, service) = (7, || "web".to_owned());
    let changes = [
        Place { host: name("a") },
        Start { deploy, service: service() },
        End { deploy, service: service(), failure: Some("why".into()) },
    ];
    changes.map(|change| Op::ChangeProject { project: name("shop"), change }).into()
}

fn backup_target() -> BackupTarget {
    BackupTarget {
        url: "s3://backups/home".into(),
        endpoint: Some("https://s3.example.org".into()),
        region: Some("eu-1".into()),
        access_key: Some("AK".into()),
        secret_key: Some("secret".into()),
        passphrase: "passphrase".into(),
        every_s: 86_400,
        bundles: true,
        host_key: None,
    }
}

fn git_row() -> git::GitRow {
    let (commit, at) = (Commit::new(&"a".repeat(40), "Tea", "Add tea").unwrap(), Timestamp(9));
    let attempt = |outcome| {
        let (commit, tree, notes) = (commit.clone(), Some("b".into()), vec!["note".into()]);
        Some(git::Attempt {
            commit,
            at,
            asked: 2,
            tree,
            build: Some(BuildId(3)),
            outcome,
            notes,
            reported: true,
            operation: None,
        })
    };
    git::GitRow {
        source: git::GitSource { branch: Some("main".into()), dir: Some("web".into()), ..Default::default() },
        remote: Some(crate::git::remote("https://forge/me/shop")),
        previews: Some(crate::git::rules()),
        deliveries: vec![(at, Digest([1; 32]))],
        approved: [(7, commit.id.clone())].into(),
        checks: [(git::Part::Branch, git::Check { asked: 2, error: Some("why".into()) })].into(),
        head: attempt(git::Outcome::Live(ReleaseNumber(1))),
        pulls: [(7, git::PullRequest { attempt: attempt(git::Outcome::Failed("why".into())), comment: Some(5) })]
            .into(),
        ..git::GitRow::new(name("shop"))
    }
}

fn autoscale_rules() -> AutoscaleRules {
    AutoscaleRules {
        min: 1,
        max: 9,
        requests: Some(10),
        cpu: Some(70),
        memory: Some(80),
        response_ms: Some(500),
        metrics: [("queue".into(), 100)].into(),
        commands: [("queue".into(), "bin/queue".into())].into(),
        at_least: [("mon-fri 7-19".into(), 4)].into(),
        timezone: Some("Europe/Berlin".into()),
        forecast: ForecastMode::On,
        sleep_after_s: Some(900),
    }
}

fn pool_settings() -> PoolSettings {
    let template = MachineTemplate {
        provider: Provider::Ec2,
        site: name("ec2"),
        region: "eu-central-1".into(),
        kind: "t3.small".into(),
        image: "ami-1".into(),
        options: [("subnet".into(), "subnet-1".into())].into(),
        endpoint: Some("http://127.0.0.1:1".into()),
    };
    PoolSettings {
        template,
        min: 1,
        max: 3,
        account: Some("AK".into()),
        secret: "secret".into(),
        version: 7,
        dry_run: true,
    }
}

fn member_report(state: MemberState) -> MemberReport {
    MemberReport {
        epoch: 7,
        state,
        unreachable: [name("b")].into(),
        notes: Default::default(),
        disk: Default::default(),
    }
}

fn member_notes() -> MemberNotes {
    MemberNotes {
        cannot_connect: Some("why".into()),
        ran_out_of_memory: true,
        ignored_settings: [("ssl_cert_file".into(), "why".into())].into(),
        has_asynchronous_commits: true,
    }
}

fn member_reports() -> BTreeMap<ServoId, MemberReport> {
    use MemberState::*;
    let (position, why) = (WalPosition { timeline: 2, lsn: 9 }, || "why".into());
    let detached = Detached { position, newest_timeline: 3 };
    let standbys = [Starting, Copying, detached, Rewinding, Connecting, CatchingUp, Streaming];
    let others = [Isolated, Serving { confirmed: Some(4) }, Down { why: why() }, Broken { why: why() }];
    (1..).map(ServoId).zip(standbys.into_iter().chain(others).map(member_report)).collect()
}

fn replication(at: Timestamp) -> ReplicationRow {
    let member = |standing| Member {
        host: name("a"),
        generation: 7,
        standing,
        servo: Some(ServoId(3)),
        standalone: true,
        report: Some(member_report(MemberState::Streaming)),
        reported_at: at,
        away_since: Some(at),
    };
    let (primary, fork) = (MemberId(1), Some(WalPosition { timeline: 2, lsn: 9 }));
    let standings = [Standing::Voter, Standing::Joining, Standing::Leaving { revision: 4 }];
    ReplicationRow {
        app: name("db"),
        version: 8,
        term: Term { epoch: 7, stage: Stage::HandingOver, primary, timeline: 3, fork, revision: 4, ..Term::default() },
        since: at,
        why: Some("why".into()),
        members: (1..).map(MemberId).zip(standings.map(member)).collect(),
        last_member: MemberId(3),
        layout: Layout::Three,
        is_default: false,
        returns_to: None,
    }
}

fn replication_ops() -> Vec<Op> {
    use pontoon_core::planner::op::ReplicationChange::*;
    let (member, why) = (MemberId(2), || "why".into());
    let changes = [
        Begin,
        Add { host: name("a") },
        Place { member, deployment: DeploymentId(6) },
        Admit { member },
        Retire { member },
        Remove { member },
        NoteAway { member, away: true },
        Secure,
        Protect,
        HandOver { why: why() },
        Depose { why: why() },
        Elect { member, fork: WalPosition { timeline: 2, lsn: 9 }, timeline: 3 },
    ];
    changes.map(|change| Op::Replicate { app: name("db"), version: 8, change }).into()
}

fn link() -> Link {
    Link {
        app: name("db"),
        process: Some(name("server")),
        variable: Some("URL".into()),
        standby: true,
        read: false,
        read_only: false,
    }
}

fn zone() -> Zone {
    let addresses = BTreeSet::from([[192, 0, 2, 1].into()]);
    let balancer = ZoneBalancer { addresses: addresses.clone(), port: 80, is_name_server: true };
    let balancers = [(name("a"), balancer)].into();
    Zone { name: "apps.example.org".into(), serial: 3, balancers, delegation: addresses, faults: vec!["why".into()] }
}

fn snapshot() -> VolumeSnapshot {
    let location = Location { place: Place::Storage("s3://b".into()), path: "p".into() };
    VolumeSnapshot {
        number: 2,
        dump_of: Some("postgres".into()),
        unverified: Some("why".into()),
        ..VolumeSnapshot::new(Timestamp(5), location, 9, Digest::of(b"d"), ["data".into()].into())
    }
}

fn copies(at: Timestamp) -> Copies {
    let (location, action) =
        (Location::on(&name("a"), "web/data.7".into()), VolumeAction::Move { to: Some(name("a")) });
    Copies {
        snapshots_made: 2,
        snapshots: vec![snapshot()],
        leftovers: vec![Leftover {
            location: location.clone(),
            since: at,
            why: "why".into(),
            delete_at: Some(at),
            has_writes_after: None,
            replaced_by_copy_of: None,
            saved_as: None,
            written: None,
        }],
        task: Some(VolumeTask {
            only: [].into(),
            id: 7,
            started_at: at,
            action,
            attempt: 8,
            halted: true,
            scratch: vec![location],
            loader: Some(ServoId(3)),
            scheduled: false,
        }),
        ended: vec![EndedTask {
            id: 6,
            action: VolumeAction::Snapshot,
            at,
            error: Some(TaskError::Failed("why".into())),
        }],
        ..Copies::default()
    }
}

fn replicated_copies(at: Timestamp) -> Copies {
    let (location, of) = (snapshot().location, [("data".into(), "web/data.7".into())].into());
    let leftover = Leftover {
        location: location.clone(),
        since: at,
        why: "why".into(),
        delete_at: None,
        has_writes_after: Some(at),
        replaced_by_copy_of: None,
        saved_as: None,
        written: None,
    };
    let actions = [
        VolumeAction::UseReplica { how: Takeover::Automatic, synced_at: Some(at) },
        VolumeAction::Import { volume: "data".into(), generation: 3 },
    ];
    Copies {
        snapshots: vec![VolumeSnapshot { added: Some(4), ..snapshot() }],
        leftovers: vec![leftover],
        ended: actions.map(|action| EndedTask { id: 6, action, at, error: None }).into(),
        repositories: vec![Repository { location, password: "p".into(), epoch: 1, damaged: true }],
        replica: Some(Replica {
            host: name("b"),
            generation: 8,
            of,
            synced_at: Some(at),
            took_secs: 2,
            error: Some("why".into()),
            fenced: true,
            streaming: Streaming::Off,
        }),
        ..Copies::default()
    }
}

fn chunk() -> ChunkHeader {
    let from = ArchivePosition { system: 7, timeline: 1, lsn: 100 };
    ChunkHeader { at: Timestamp(5), from, to: ArchivePosition { timeline: 2, lsn: 200, ..from } }
}

fn archived_copies(at: Timestamp) -> Copies {
    let base =
        BaseBackup { finished_at: at, wal: Some(WalStart { history: 3, chunk: 1 }), reason: BaseReason::NewHistory };
    let series = vec![ChunkSeries {
        id: 4,
        place: Place::Host(name("a")),
        start: 1,
        end: 9,
        writer: String::new(),
        follows: Timestamp(0),
    }];
    let history = WalHistory {
        id: 3,
        began_at: at,
        follows_gap: true,
        is_open: true,
        until: at,
        end: chunk().to,
        next_chunk: 9,
        series,
    };
    Copies {
        snapshots: vec![VolumeSnapshot { base: Some(base), ..snapshot() }],
        archive: WalArchive { histories: vec![history], error: Some("why".into()), first_base_task: Some(6) },
        task: copies(at).task.map(|task| VolumeTask { scheduled: true, ..task }),
        ..Copies::default()
    }
}

fn log_drain() -> LogDrain {
    let (url, app) = ("syslog://logs.example.org:601".into(), Some(name("web")));
    LogDrain { url, app, requests: true, upto: Timestamp(5), dropped: 7, trouble: Some(trouble()) }
}

fn target_findings() -> TargetFindings {
    TargetFindings {
        error: Some("why".into()),
        unshared: [(name("b"), "why".into())].into(),
        other_writers: ["restored-5".into()].into(),
        missing_backup: Some("a.backup".into()),
    }
}

fn stored_state() -> StoredState {
    StoredState {
        builds: [(name("db"), None), (name("web"), Some(blob().digest))].into(),
        data: [(name("db"), StoredData { taken_at: Timestamp(4), until: Timestamp(5) })].into(),
    }
}

fn stored_backup() -> StoredBackup {
    StoredBackup { name: "home/a.backup".into(), at: Timestamp(5), size: 7 }
}

fn webhook() -> Webhook {
    Webhook {
        url: "https://a.example.org/hook".into(),
        key: "key".into(),
        events: [Webhook::HOST_LOST.to_owned()].into(),
        app: Some(name("web")),
        upto: 7,
        trouble: Some(trouble()),
    }
}

fn sources() -> BTreeSet<IpAddr> {
    ["10.0.0.1", "2001:db8::1"].map(|address| address.parse().unwrap()).into()
}

fn facts() -> HostFacts {
    HostFacts { architecture: Some("arm64".parse().unwrap()), ..HostFacts::default() }
}

fn ops(app: AppName, host: HostName, size: Size) -> Vec<Op> {
    let (servo, build, deployment, version) = (ServoId(3), BuildId(5), DeploymentId(6), 7);
    vec![
        Op::SetHostState { host: host.clone(), version, state: HostState::Lost },
        Op::PlaceServo { app: app.clone(), process: ProcessName::web(), deployment, host: host.clone(), size },
        Op::DrainServo { servo, version },
        Op::StopServo { servo, version },
        Op::ForgetServo { servo, version },
        Op::PlaceBuild { build, version, host },
        Op::QueueBuild { build, version },
        Op::FailBuild { build, version, reason: "why".into() },
        Op::MixDeployment { deployment, version },
        Op::SwitchDeployment { deployment, version },
        Op::FinishDeployment { deployment, version },
        Op::FailDeployment { deployment, version, reason: "why".into(), last_lines: vec!["boom".into()] },
        Op::ForgetRelease { app: app.clone(), number: ReleaseNumber(1) },
        Op::ForgetBuild { build },
        Op::ForgetDeployment { deployment },
        Op::ForgetBalancer { name: name("lb"), version },
        Op::RunReleaseCommand { deployment, version, host: name("a"), size },
        Op::StartDeployment { deployment, version },
        Op::EndWatch { deployment, version },
        Op::BringBack { deployment, version, reason: "why".into(), last_lines: vec!["boom".into()] },
        Op::GiveUpServo { servo, version, reason: "why".into() },
        Op::Rebuild { app, release: ReleaseNumber(1), architecture: "arm64".parse().unwrap() },
        Op::RunPostdeploy { deployment, version, host: name("a"), size },
        Op::ReplaceServo { deployment, version, old: servo },
    ]
}

/// One line of a golden file: bincode as hex with its envelope, JSON as text.
fn line(text: &mut String, name: &str, bytes: &[u8]) {
    let (envelope, _) = Envelope::read(bytes).unwrap();
    let content = match u32::from(envelope.version) >= wire::JSON_LEVEL {
        true => String::from_utf8(envelope.payload.to_vec()).unwrap(),
        false => hex(bytes),
    };
    writeln!(text, "{} v{} {name} {content}", envelope.kind, envelope.version).unwrap();
}

/// The samples in the format that they need, and in that of the newest level.
#[derive(Default)]
struct Samples {
    lowest: String,
    json: String,
    revisions: String,
}

#[test]
fn golden_bytes_of_every_command() {
    let commands = commands();
    let sampled: Vec<&str> = commands.iter().map(Command::name).collect();
    assert_eq!(sampled, Command::NAMES, "every command has a sample");
    let (mut text, mut levels) = (Samples::default(), String::new());
    for command in commands.iter().chain(&commands_with_later_fields()) {
        for (bytes, text) in [(command.encode(), &mut text.lowest), (command.encode_at(NEWEST_LEVEL), &mut text.json)] {
            let bytes = bytes.unwrap();
            assert_eq!(Command::read(&bytes).unwrap(), (command.clone(), &[][..]));
            line(text, command.name(), &bytes);
        }
        writeln!(levels, "{} {}", command.name(), command.level()).unwrap();
    }
    expect_file!["golden/commands.txt"].assert_eq(&text.lowest);
    expect_file!["golden/commands-json.txt"].assert_eq(&text.json);
    expect_file!["golden/command-levels.txt"].assert_eq(&levels);
    for level in 1..=NEWEST_LEVEL {
        assert!(commands.iter().any(|command| command.level() == level), "level {level} brings nothing");
    }
}

/// A sample for each field with `#[since]`.
fn commands_with_later_fields() -> Vec<Command> {
    let (app, web) = (|| name("web"), ProcessName::web);
    let settings = ReleaseSettings {
        initial_scale: [(web(), Scale { count: Count::anywhere(2), size: Size::default() })].into(),
        autoscale: [(web(), autoscale_rules())].into(),
        build_without_variables: true,
        env: [("MODE".into(), "live".into())].into(),
        generated_env: [("KEY".into(), Secret::from("x"))].into(),
        reads_platform_files: true,
        required_env: ["KEY".into()].into(),
        promoted_from: Some((name("staging"), ReleaseNumber(3))),
        commit: pontoon_model::Commit::new(&"a".repeat(40), "Tea", "Add tea").ok(),
        replica: Some(Failover::Auto),
        container: ContainerSettings { hostname: Some("queue".into()), ..Default::default() },
        snapshots: Some(SnapshotSchedule { keep_days: Some(9), ..Default::default() }),
        ..settings()
    };
    let (language, settings) = (Language::Node, Box::new(settings));
    let refused_clone = Some(HostClone { address: None, seen_at: Timestamp(9) });
    let facts = HostFacts {
        instance: Some(Digest([1; 32])),
        refused_clone,
        servo_ip: Some([10, 0, 0, 1].into()),
        firewall_flushed: true,
        ..facts()
    };
    let (grpc, dns_name) = ("127.0.0.1:7710".parse().unwrap(), Some("home.example.org".to_owned()));
    let visits = Probe { by_name: Some("shop.example.org".into()), ..measured().probes.remove(0) };
    let waiting = ServoReport {
        servo: ServoId(3),
        status: ServoStatus::Starting,
        address: None,
        restarts: 0,
        limits_enforced: true,
        waits_for: Some(WaitsFor::Bundle),
        other_ports: 0,
    };
    vec![
        RegisterController { id: ControllerId(6), name: name("c"), site: name("east"), grpc, rest: grpc, dns_name }
            .into(),
        BuildSource {
            app: app(),
            source: blob(),
            language,
            processes: processes(),
            health: health(),
            settings,
            beside: None,
        }
        .into(),
        DescribeHost { host: name("a"), incarnation: Incarnation(4), facts }.into(),
        ReportServos { host: name("a"), incarnation: Incarnation(4), reports: vec![waiting] }.into(),
        StartVolumeTask::new(app(), VolumeAction::Failover { lossless: true }).into(),
        ApplyPlan { ops: replication_ops() }.into(),
        ApplyPlan { ops: project_ops() }.into(),
        ApplyPlan { ops: vec![Op::SkipComparison { deployment: DeploymentId(6), version: 7 }] }.into(),
        ChangePool { name: "rented".into(), change: PoolChange::SoldOut { error: "why".into() }, why: String::new() }
            .into(),
        StartVolumeTask {
            only: [].into(),
            app: app(),
            action: VolumeAction::Restore {
                snapshot: 2,
                to: None,
                until: Some(RecoveryTarget::Time(Timestamp(5))),
                from: Some(name("db")),
            },
            scheduled: true,
        }
        .into(),
        AdvanceVolumeTask { app: app(), attempt: 3, step: TaskStep::CaughtUp }.into(),
        ReportMembers {
            host: name("a"),
            incarnation: Incarnation(1),
            reports: [(ServoId(3), MemberReport { notes: member_notes(), ..member_report(MemberState::Starting) })]
                .into(),
        }
        .into(),
        ReportMembers {
            host: name("a"),
            incarnation: Incarnation(1),
            reports: [(
                ServoId(3),
                MemberReport {
                    disk: MemberDisk { is_unchecked: true, progress: Some(9), has_unreplicated_data: true },
                    ..member_report(MemberState::Starting)
                },
            )]
            .into(),
        }
        .into(),
        AdvanceVolumeTask {
            app: app(),
            attempt: 3,
            step: TaskStep::StoredWithSerial {
                snapshot: snapshot().into(),
                folders: vec!["db/data.7".into()],
                serial: 9,
            },
        }
        .into(),
        NoteDrill { operation: OperationId(1), measured: Measured { probes: vec![visits], ..measured() } }.into(),
        deploy_project_with_restarts().into(),
        Announce {
            key: "a".into(),
            event: "problem".into(),
            text: "down".into(),
            details: [].into(),
            app: Some(app()),
        }
        .into(),
    ]
}

fn row<T: Wire + PartialEq + std::fmt::Debug>(text: &mut Samples, name: &str, value: &T) {
    for (bytes, text) in
        [(wire::encode(value), &mut text.lowest), (wire::encode_at(value, NEWEST_LEVEL), &mut text.json)]
    {
        let bytes = bytes.unwrap();
        assert_eq!(&wire::decode::<T>(&bytes).unwrap(), value);
        line(text, name, &bytes);
    }
    // Some samples are not rows of the state.
    if let Ok(state) = State::from_records([wire::encode(value).unwrap()]) {
        let own = revisions(&state).into_iter().zip(revisions(&State::default())).filter(|(own, empty)| own != empty);
        own.for_each(|(own, _)| writeln!(text.revisions, "{name}: {own}").unwrap());
    }
}

/// A version that computed another revision from the same rows would replay the log differently.
fn revisions(state: &State) -> Vec<String> {
    use Edited::*;
    let (apps, projects) = (["web", "shop"].map(name), ["team", "shop"].map(name));
    let of_apps =
        apps.iter().flat_map(|app| [Variables, Scale, Autoscale, Jobs, Limits, Git, Labels, Shares].map(|of| of(app)));
    let of_projects = projects.iter().flat_map(|project| [Project, Members, Quota].map(|of| of(project)));
    let all = of_apps.chain(of_projects).chain([Backups, Acme, Pools, SignIn, Admins, HostLabels, Webhooks, LogDrains]);
    all.map(|edited| format!("{edited} {}", state.revision(edited).short())).collect()
}

/// Like [`row`], in the layout of an older feature level.
fn row_at<T: Wire + PartialEq + std::fmt::Debug>(text: &mut Samples, name: &str, value: &T, level: u32) {
    let bytes = wire::encode_at(value, level).unwrap();
    assert_eq!(&wire::decode::<T>(&bytes).unwrap(), value);
    line(&mut text.lowest, name, &bytes);
}

#[test]
fn golden_bytes_of_every_row() {
    let at = Timestamp(9);
    let app: AppName = name("web");
    let size = Size { memory: MemoryBytes::mib(1), cpu: CpuMillis(500) };
    let mut text = Samples::default();
    let live = Some(Live { release: ReleaseNumber(1), deployment: DeploymentId(6) });
    let scale = Scale { count: Count { anywhere: 2, in_site: BTreeMap::from([(name("east"), 1)]) }, size };
    let row_of_app = App {
        version: 1,
        env: BTreeMap::from([("A".into(), "b".into())]),
        scale: BTreeMap::from([(ProcessName::web(), scale)]),
        been_live: [ReleaseNumber(1)].into(),
        releases_made: 1,
        live,
        deployment: Some(DeploymentId(7)),
        ..App::new(app.clone(), at)
    };
    row_at(&mut text, "App", &row_of_app, 1);
    let labels = [("team".into(), "blue".into())].into_iter().collect();
    row(&mut text, "App", &App { labels, ..row_of_app });
    let release = Release {
        app: app.clone(),
        number: ReleaseNumber(1),
        created_at: at,
        bundle: blob(),
        language: Language::Static,
        processes: processes(),
        env: BTreeMap::new(),
        health: health(),
        reason: ReleaseReason::Env { keys: vec!["A".into()] },
        settings: ReleaseSettings::default(),
    };
    row_at(&mut text, "Release", &release, 1);
    row(&mut text, "Release", &Release { settings: settings(), ..release.clone() });
    let with_overrides = ReleaseSettings { overrides: Some("{}".into()), ..settings() };
    row(&mut text, "Release of level 6", &Release { settings: with_overrides, ..release.clone() });
    let planned = ReleaseSettings {
        has_framework_defaults: true,
        toolchains: vec!["Go 1.26.1".into()],
        built_in: ["VITE_*".into()].into(),
        database_variables: [DatabaseVariables::Jdbc, DatabaseVariables::Quarkus, DatabaseVariables::MariaDbDriver]
            .into(),
        ..settings()
    };
    row(&mut text, "Release with a plan", &Release { settings: planned, ..release.clone() });
    let image_tag = Some(pontoon_model::ImageTag { name: "ghost:5".into(), digest: Some("sha256:ab".into()) });
    let database_variables = [
        DatabaseVariables::Libpq,
        DatabaseVariables::Laravel,
        DatabaseVariables::Spring,
        DatabaseVariables::Rails("queue".into()),
    ]
    .into();
    row(
        &mut text,
        "Release with a database",
        &Release { settings: ReleaseSettings { database_variables, image_tag, ..settings() }, ..release },
    );
    let mut git = git_row();
    git.source = git::GitSource {
        manifest: Some("a.toml".into()),
        watch: Some(vec!["a".into()]),
        tags: Some("v*".into()),
        wait_for_ci: Some(true),
        ..git.source
    };
    git.previews.iter_mut().for_each(|rules| rules.is_fork_empty = true);
    git.head.iter_mut().for_each(|head| head.outcome = git::Outcome::AwaitsCi);
    git.pulls
        .values_mut()
        .flat_map(|pull| &mut pull.attempt)
        .for_each(|attempt| attempt.outcome = git::Outcome::Skipped);
    row(&mut text, "GitRow of level 6", &git);
    (git.is_compose, git.author, git.pulls) = (true, Some(user().email), BTreeMap::new());
    git.head
        .iter_mut()
        .for_each(|head| (head.outcome, head.operation) = (git::Outcome::ProjectLive, Some(OperationId(4))));
    row(&mut text, "GitRow of a project", &git);
    let preview_of = Some(git::PreviewOf { app: name("shop"), number: 7, trusted: true });
    row(&mut text, "Project of a preview", &Project { preview_of, ..Project::new(name("shop-pr-7"), Timestamp(9)) });
    let servo = Servo {
        id: ServoId(3),
        app: app.clone(),
        process: ProcessName::web(),
        release: ReleaseNumber(1),
        deployment: DeploymentId(6),
        host: name("a"),
        site: name("east"),
        size,
        created_at: at,
        version: 2,
        one_off: Some("ls".into()),
        desired: Desired::Drain { since_version: 4, since: at },
        status: ServoStatus::exited(exit()),
        address: Some("[::1]:20000".parse().unwrap()),
        restarts: 1,
        last_exit: Some(exit().into()),
        limits_enforced: false,
        waits_for: None,
        author: None,
        other_ports: 0,
    };
    row(&mut text, "Servo", &servo);
    row(&mut text, "Servo.author", &Servo { author: Some(user().email.into()), ..servo.clone() });
    row(&mut text, "Servo.other_ports", &Servo { other_ports: 1, ..servo.clone() });
    row(&mut text, "Servo.waits_for", &Servo { waits_for: Some(WaitsFor::BaseImage), ..servo.clone() });
    row(&mut text, "Servo", &Servo { status: ServoStatus::Unhealthy { http_status: Some(500) }, ..servo });
    let capacity = Capacity { memory: MemoryBytes::mib(1), cpu: CpuMillis(2000) };
    let host = Host {
        name: name("a"),
        site: name("east"),
        registered_at: at,
        version: 2,
        generation: 3,
        incarnation: Incarnation(4),
        state: HostState::Suspect,
        capacity,
        runtime: RuntimeKind::Process,
        facts: HostFacts::default(),
    };
    row_at(&mut text, "Host", &host, 1);
    let host = Host { runtime: RuntimeKind::UnlimitedDocker, ..host };
    row_at(&mut text, "Host", &host, 1);
    row(&mut text, "Host", &Host { facts: facts(), ..host.clone() });
    let labels = [("disk".into(), "ssd".into())].into_iter().collect();
    row(&mut text, "Host.level", &Host { facts: HostFacts { level: 6, ..facts() }, ..host.clone() });
    row(&mut text, "Host.labels", &Host { facts: HostFacts { labels, ..facts() }, ..host });
    let balancer = Balancer {
        name: name("lb"),
        site: name("east"),
        registered_at: at,
        version: 2,
        listen: "127.0.0.1:8000".parse().unwrap(),
        https_port: None,
    };
    row(&mut text, "Balancer", &balancer);
    row(&mut text, "Balancer.https_port", &Balancer { https_port: Some(443), ..balancer });
    row(&mut text, "Founding", &Founding { cluster: "home".into(), certificate_life: 3600 });
    let authority = AuthorityRow {
        fingerprint: Digest([1; 32]),
        certificate: "cert".into(),
        key: Secret("key".into()),
        crossed: Some("crossed".into()),
        made_at: at,
        sequence: 5,
    };
    row(&mut text, "AuthorityRow", &authority);
    let token = JoinToken {
        secret: Digest([2; 32]),
        role: MachineRole::Agent,
        site: Some(name("east")),
        made_at: at,
        expires_at: Timestamp(10),
        uses_left: 1,
    };
    row(&mut text, "JoinToken", &token);
    let machine = Machine {
        role: MachineRole::Controller,
        name: "c".into(),
        key: Digest([3; 32]),
        joined_at: at,
        signed_by: Digest([1; 32]),
        certificate_ends: Timestamp(10),
        site: None,
    };
    row_at(&mut text, "Machine", &machine, 1);
    row(&mut text, "Machine", &Machine { site: Some(name("east")), ..machine });
    let revoked = RevokedKey {
        key: Digest([3; 32]),
        role: MachineRole::Balancer,
        name: "lb".into(),
        revoked_at: at,
        certificate_ends: Timestamp(10),
    };
    row(&mut text, "RevokedKey", &revoked);
    row(&mut text, "SealingKey", &SealingKey { id: SealingKeyId(0xAB), made_at: at, sequence: 5 });
    let controller = Controller {
        id: ControllerId(6),
        name: name("c"),
        site: name("east"),
        grpc: "127.0.0.1:7710".parse().unwrap(),
        rest: "127.0.0.1:7700".parse().unwrap(),
        version: 2,
        dns_name: None,
    };
    row(&mut text, "Controller", &controller);
    let outcome = BuildOutcome::Failed { reason: "why".into(), last_lines: vec!["boom".into()] };
    let build = Build {
        id: BuildId(5),
        app: app.clone(),
        created_at: at,
        version: 2,
        source: blob(),
        language: Language::Node,
        processes: processes(),
        health: health(),
        host: Some(name("a")),
        state: BuildState::Ended { at, outcome },
        settings: ReleaseSettings::default(),
    };
    row_at(&mut text, "Build", &build, 1);
    row(&mut text, "Build", &Build { settings: settings(), ..build });
    let phase = Phase::Failed { at, reason: "why".into(), last_lines: vec![] };
    let deployment = Deployment {
        id: DeploymentId(6),
        app: app.clone(),
        release: ReleaseNumber(1),
        started_at: at,
        version: 2,
        phase,
        user: None,
        restore_point: None,
        writable: None,
        superseded_by: None,
        replaces_unhealthy: false,
        adopted: [].into(),
        is_preview: false,
        is_unchecked: false,
        base_images: BaseImages::Current,
    };
    row(&mut text, "Deployment", &deployment);
    let base_images = BaseImages::Renewed { instead_of: Timestamp(5) };
    row(&mut text, "Deployment.base_images", &Deployment { base_images, ..deployment.clone() });
    let superseded_by = Some(DeploymentId(9));
    row(&mut text, "Deployment.superseded_by", &Deployment { superseded_by, ..deployment.clone() });
    row(&mut text, "Deployment.replaces_unhealthy", &Deployment { replaces_unhealthy: true, ..deployment.clone() });
    let writable = Some([name("db")].into());
    row(&mut text, "Deployment.writable", &Deployment { writable, ..deployment.clone() });
    row(&mut text, "Deployment.is_preview", &Deployment { is_preview: true, ..deployment.clone() });
    row(&mut text, "Deployment.is_unchecked", &Deployment { is_unchecked: true, ..deployment.clone() });
    rows_of_adoption(&mut text, &deployment);
    row(&mut text, "Deployment.restore_point", &Deployment { restore_point: Some(Timestamp(5)), ..deployment.clone() });
    let phase = Phase::Releasing { servo: Some(ServoId(3)) };
    row(&mut text, "Deployment", &Deployment { phase, ..deployment.clone() });
    let phase = Phase::Watched { at_version: 4, at, before: ReleaseNumber(1), acknowledged: true };
    row(&mut text, "Deployment", &Deployment { phase, ..deployment });
    let token = ApiToken {
        id: TokenId(9),
        name: "CI".into(),
        hash: Digest([0xCD; 32]),
        scopes: [Scope::Deploy(app.clone()), Scope::Read].into(),
        created_at: at,
        expires_at: Some(Timestamp(10)),
        last_used_at: Some(at),
        version: 2,
        owner: None,
        session: None,
    };
    row(&mut text, "ApiToken", &token);
    row(&mut text, "ChosenTiming", &ChosenTiming { heartbeat_ms: 250 });
    row(
        &mut text,
        "DomainRow",
        &DomainRow { domain: domain(), app: app.clone(), added_at: at, forwarding: Default::default() },
    );
    row(&mut text, "TrafficRow", &TrafficRow { app: app.clone(), traffic: traffic(), version: 2 });
    row(&mut text, "AccessRow", &AccessRow { app: app.clone(), access: access(), version: 2 });
    row(&mut text, "Certificate", &certificate());
    row(&mut text, "EdgeKeys", &EdgeKeys { keys: vec![Secret("b".into()), Secret("a".into())], made_at: at });
    let peer = PeerRow { name: name("lb"), site: name("east"), reach: Reach::DialsOut };
    row(&mut text, "PeerRow", &peer);
    row(&mut text, "SourcesRow", &SourcesRow { balancer: name("lb"), addresses: sources() });
    let run = JobRun { planned: at, started: at, servo: Some(ServoId(3)), ended: Some((at, exit())), row: None };
    row(&mut text, "JobsRow", &JobsRow { app: app.clone(), runs: [("tidy".into(), vec![run])].into() });
    let notice = Notice {
        id: 8,
        at,
        event: Webhook::DEPLOYED.into(),
        app: Some(app.clone()),
        text: "web v1 is live".into(),
        details: [("release".into(), "v1".into())].into(),
    };
    let (hooks, told) = ([("ops".into(), webhook())].into(), [("certificate/1".into(), at)].into());
    let (last, asked) = (Some(stored_backup()), Some(Timestamp(6)));
    let progress = BackupProgress { since: Timestamp(4), asked, last, trouble: Some(trouble()) };
    let (at, process) = (Timestamp(5), ProcessName::web());
    let decision = ScaleDecision { at, process: process.clone(), from: 1, to: 2, text: "why".into() };
    let autoscale = AutoscaleRow {
        rules: [(process, autoscale_rules())].into(),
        metrics: [("queue".into(), Reported { value: 7, at })].into(),
        decisions: [decision].into(),
        ..AutoscaleRow::new(name("web"))
    };
    row(&mut text, "AutoscaleRow", &autoscale);
    let machine = PoolMachine {
        name: name("rented-7"),
        stage: MachineStage::Starting,
        since: at,
        id: Some("i-1".into()),
        version: 7,
        replaces: Some(name("rented-3")),
    };
    let pool = PoolRow {
        name: "rented".into(),
        settings: pool_settings(),
        machines: vec![machine],
        trouble: Some(trouble()),
        unreachable: Some("why".into()),
        events: [PoolEvent { at, text: "why".into() }].into(),
    };
    row(&mut text, "PoolRow", &pool);
    let volumes = [(
        "data".into(),
        Volume { created_at: at, generation: 7, has_files: false, postgres: None, adopted: None, filled_at: None },
    )]
    .into();
    row(&mut text, "VolumesRow", &VolumesRow { app: name("web"), host: name("a"), volumes });
    row(&mut text, "CopiesRow", &CopiesRow { app: name("web"), copies: copies(at) });
    row(&mut text, "CopiesRow", &CopiesRow { app: name("db"), copies: archived_copies(at) });
    row(&mut text, "CopiesRow", &CopiesRow { app: name("notes"), copies: replicated_copies(at) });
    let went_back = Copies {
        last_copies: [("notes/data.7".into(), LastCopy { kind: CopyKind::Replica, began: 8, serial: 9 })].into(),
        older: Some(OlderVolumes { folders: vec!["notes/data.7".into()], newer: CopyKind::Snapshot }),
        leftovers: vec![Leftover { replaced_by_copy_of: Some(at), ..copies(at).leftovers.remove(0) }],
        ..Copies::default()
    };
    row(&mut text, "CopiesRow", &CopiesRow { app: name("notes"), copies: went_back });
    let mut saved = copies(at);
    saved.leftovers[0].saved_as =
        Some(SavedAs { number: 3, volume: "data".into(), task: 6, postgres: None, by_upgrade: false });
    saved.ended[0].error = Some(TaskError::Cancelled);
    row(&mut text, "CopiesRow.saved_as", &CopiesRow { app: name("notes"), copies: saved });
    rows_with_versions(&mut text, at);
    row(&mut text, "Operation.results", &operation_with_results());
    let mut ordered = project();
    ordered.services.values_mut().for_each(|service| service.needs = ["db".into()].into());
    row(&mut text, "Project.needs", &ordered);
    ordered.services.values_mut().for_each(|service| service.restarts_with = ["db".into()].into());
    row(&mut text, "Project.restarts_with", &ordered);
    let dumps = vec![Dump { app: name("db"), state: DumpState::Unverified, error: Some("why".into()) }];
    let snapshots = vec![VolumeSnapshot { dumps, is_requested: true, archived_lsn: Some(7), ..snapshot() }];
    row(
        &mut text,
        "CopiesRow with dumps",
        &CopiesRow { app: name("db"), copies: Copies { snapshots, ..Copies::default() } },
    );
    let term = Term { protection: Protection::Suspended { since: 5 }, ..Term::default() };
    row(&mut text, "ReplicationRow of two", &ReplicationRow { term, layout: Layout::Two, ..replication(at) });
    row(&mut text, "ChunkHeader", &chunk());
    row(&mut text, "LinksRow", &LinksRow { app: name("web"), links: [("db".into(), link())].into() });
    let undo = Undo {
        env: [("NEW".into(), None), ("OLD".into(), Some("old".into()))].into(),
        links: [("db".into(), Some(link()))].into(),
        counts: [(ProcessName::web(), Some(Count::anywhere(2)))].into(),
        sizes: [(ProcessName::web(), Some(size))].into(),
        autoscale: [(ProcessName::web(), Some(autoscale_rules()))].into(),
    };
    row(&mut text, "UndoRow", &UndoRow { deployment: DeploymentId(6), app: name("web"), undo });
    row(&mut text, "ReplicationRow", &replication(at));
    row(&mut text, "LogDrainsRow", &LogDrainsRow { drains: [("logs".into(), log_drain())].into() });
    let backups = BackupsRow::new(backup_target(), progress);
    row(&mut text, "BackupsRow", &backups);
    row(&mut text, "BackupsRow.latest_error", &BackupsRow { latest_error: Some("why".into()), ..backups.clone() });
    let check = TargetCheck { asked: Some(Timestamp(4)), files_at: Some(Timestamp(5)), findings: target_findings() };
    row(&mut text, "BackupsRow.check", &BackupsRow { check, ..backups.clone() });
    let (stored, kept) = (Some(stored_state()), ["home.backup".into()].into());
    row(&mut text, "BackupsRow of level 8", &BackupsRow { stored, kept, ..backups.clone() });
    let mut copies = archived_copies(Timestamp(5));
    copies.archive.histories[0].series[0].follows = Timestamp(4);
    row(&mut text, "CopiesRow.follows", &CopiesRow { app: name("db"), copies });
    let target = BackupTarget { host_key: Some("ssh-ed25519 A".into()), ..backup_target() };
    row(
        &mut text,
        "BackupsRow of level 6",
        &BackupsRow { target, is_hourly: true, is_fenced: true, kit_saved_at: Some(Timestamp(5)), ..backups },
    );
    let mut copies = archived_copies(Timestamp(5));
    copies.snapshots[0].loss = Some(Loss::Files);
    copies.snapshots[0].architecture = Some("arm64".parse().unwrap());
    copies.archive.histories[0].series[0].writer = "restored-5".into();
    copies.retention = Some(Retention { keep: 7, days: 30, lowered_at: Some(Timestamp(5)) });
    row(&mut text, "CopiesRow of level 6", &CopiesRow { app: name("db"), copies });
    let deletion = Deletion {
        id: DeletionId(1),
        at,
        what: Deleted::Volume(DeletedVolume { app: name("web"), volume: "data".into() }),
        project: Some(name("team")),
        user: Some(user().email),
        members: [(user().email, accounts::Role::Admin)].into(),
        groups: [("ops".into(), accounts::Role::Viewer)].into(),
        owner: None,
        linked: [].into(),
        tokens: 0,
        folders: [].into(),
    };
    row(&mut text, "Deletion", &deletion);
    rows_with_ids(&mut text, deletion.clone());
    rows_with_locks_and_holds(&mut text);
    row(&mut text, "TrashedRow", &pontoon_core::state::TrashedRow { deletion: deletion.id, record: vec![1, 2] });
    row(&mut text, "WebhooksRow", &WebhooksRow { hooks, notices: vec![notice], told });
    row(&mut text, "OpenPortsRow", &OpenPortsRow { host: name("a"), why: "why".into() });
    row(&mut text, "EdgeStamp", &EdgeStamp { version: RouteVersion(7) });
    let (settings, account) = (acme_settings(), Some(acme_account()));
    row(&mut text, "AcmeRow", &AcmeRow { settings, account, trouble: Some(trouble()), version: 7 });
    row(&mut text, "Challenge", &challenge());
    row(&mut text, "OrderRow", &order());
    row(&mut text, "OrderRow.suggested", &OrderRow { suggested: Some(at), ..order() });
    let traffic = Traffic { allow_http: true, ..Traffic::default() };
    row(&mut text, "TrafficRow.allow_http", &TrafficRow { app: app.clone(), traffic, version: 2 });
    let traffic = Traffic { own_failover: true, ..Traffic::default() };
    row(&mut text, "TrafficRow.own_failover", &TrafficRow { app: app.clone(), traffic, version: 2 });
    let port =
        PortRow { port: 1883, app: app.clone(), process: name("tcp-mqtt"), settings: port_settings(), added_at: at };
    row(&mut text, "PortRow", &port);
    let release = SideReleaseOrigin::Release { number: ReleaseNumber(3), deployment: DeploymentId(6), serving: true };
    let beside = |what, count| SideRelease { what, share: 10, count, since: at, key: None };
    let all = vec![beside(SideReleaseOrigin::Build(BuildId(5)), None), beside(release, Some(2))];
    row(&mut text, "SideReleasesRow", &SideReleasesRow { app: app.clone(), version: 2, all });
    let all = vec![SideRelease { key: Some("5f".into()), ..beside(release, None) }];
    row(&mut text, "SideRelease.key", &SideReleasesRow { app: app.clone(), version: 2, all });
    row(&mut text, "Project", &project());
    row(&mut text, "App.project", &App { project: Some(name("shop")), ..App::new(name("web"), at) });
    row(
        &mut text,
        "TemplateSources",
        &TemplateSources { urls: [("all".into(), "https://example.org/meta.json".into())].into() },
    );
    row(&mut text, "FirstIdRow", &pontoon_core::FirstIdRow { app: name("web"), id: 7 });
    let trouble = DnsTrouble::HookFailed { addresses: [[192, 0, 2, 1].into()].into(), error: "why".into() };
    row(&mut text, "DnsFailoverRow", &DnsFailoverRow { trouble });
    row(&mut text, "Zone", &zone());
    row(&mut text, "CloudflareRow", &CloudflareRow { tokens: [("example.org".into(), "token".into())].into() });
    let traffic = Traffic { compress: true, ..Traffic::default() };
    row(&mut text, "TrafficRow.compress", &TrafficRow { app: name("web"), traffic, version: 3 });
    row(&mut text, "GitRow", &git_row());
    let preview_of = Some(git::PreviewOf { app: name("shop"), number: 7, trusted: true });
    row(&mut text, "App.preview_of", &App { preview_of, ..App::new(name("shop-pr-7"), at) });
    row(&mut text, "User", &user());
    let (provider, groups, removed) = (
        Some(crate::accounts::provider("https://id")),
        [("ops".into(), user().roles)].into(),
        [(user().email, user().subject)].into(),
    );
    row(
        &mut text,
        "SignInSettings",
        &accounts::SignInSettings {
            provider,
            groups,
            require_sso: true,
            require_totp: true,
            removed,
            allow_from: Vec::new(),
        },
    );
    row(
        &mut text,
        "DashboardAddress",
        &crate::accounts::name::<accounts::DashboardAddress>("pontoon.example.org:8443"),
    );
    let session =
        Some(accounts::Session { method: accounts::Method::Sso, needs_code: true, from: [192, 0, 2, 1].into() });
    let first = ApiToken::clone(crate::accounts::world().state.api_tokens().next().unwrap());
    row(
        &mut text,
        "ApiToken.session",
        &ApiToken { owner: Some(user().email), session, created_at: at, version: 3, ..first },
    );
    row(
        &mut text,
        "AccessRow.members",
        &AccessRow { app: name("web"), access: Access { members: true, ..Access::default() }, version: 3 },
    );
    let limits = Some(AppLimits { servos: Some(2), memory: Some(MemoryBytes::mib(1)) });
    row(
        &mut text,
        "AccessRow.limits",
        &AccessRow { app: name("web"), access: Access { limits, ..Access::default() }, version: 3 },
    );
    row(&mut text, "App.jobs", &App { jobs: [("tidy".into(), (nightly(), at))].into(), ..App::new(name("web"), at) });
    let mut of_level_6 = App { uploads: vec![Digest([7; 32])], ..App::new(name("web"), at) };
    of_level_6.authors.repository = Some(user().email);
    of_level_6.authors.jobs.insert("tidy".into(), user().email);
    of_level_6.authors.links.insert(name("db"), user().email);
    row(&mut text, "App of level 6", &of_level_6);
    let allow_from = vec!["10.0.0.0/8".parse().unwrap()];
    row(
        &mut text,
        "SignInSettings.allow_from",
        &accounts::SignInSettings { allow_from: allow_from.clone(), ..Default::default() },
    );
    row(
        &mut text,
        "AccessRow.allow_from",
        &AccessRow { app: name("web"), access: Access { allow_from, ..Access::default() }, version: 3 },
    );
    let (network, disk) = (Some(["host:80".parse().unwrap()].into()), Some(MemoryBytes(9)));
    let walled = Project {
        network,
        disk_used: disk,
        quota: Quota { disk, ..Quota::default() },
        ..Project::new(name("team"), at)
    };
    row(&mut text, "Project of level 6", &walled);
    row(&mut text, "App.shared_env", &App { shared_env: ["A".into()].into(), ..App::new(name("web"), at) });
    let (shared, quota, former_apps) =
        (["A".into()].into(), Quota { apps: Some(1), ..Quota::default() }, [name("db")].into());
    row(&mut text, "Project.quota", &Project { shared, quota, former_apps, ..Project::new(name("team"), at) });
    row(&mut text, "Operation", &operation());
    rows_of_second_copies(&mut text);
    rows_of_streams(&mut text);
    rows_of_dialects(&mut text);
    expect_file!["golden/rows.txt"].assert_eq(&text.lowest);
    expect_file!["golden/rows-json.txt"].assert_eq(&text.json);
    revisions(&State::default()).iter().for_each(|one| writeln!(text.revisions, "no rows: {one}").unwrap());
    expect_file!["golden/revisions.txt"].assert_eq(&text.revisions);
}

#[test]
fn golden_bytes_of_an_entry_and_of_outcomes() {
    let stamped = KeyedCommand { key: IdempotencyKey(9), command: CreateApp { name: name("web") }.into() };
    assert_eq!(KeyedCommand::decode(&stamped.encode().unwrap()).unwrap(), stamped);
    let entry = Entry { time: Timestamp(5), commands: vec![stamped] };
    let mut text = format!("entry {}\n", hex(&entry.encode().unwrap()));
    for outcome in [
        Ok(Reply::Done),
        Ok(Reply::Build(BuildId(1))),
        Ok(Reply::Release { number: ReleaseNumber(1), deployment: DeploymentId(2) }),
        Ok(Reply::Deployment(DeploymentId(2))),
        Ok(Reply::Servo(ServoId(3))),
        Ok(Reply::Planned { applied: 1, dropped: 2 }),
        Err(Rejected::not_found("no")),
        Err(Rejected::conflict("no")),
        Err(Rejected::invalid("no")),
        Err(Rejected::new(RejectedKind::Expired, "no")),
        Err(Rejected::new(RejectedKind::Busy, "no")),
        Err(Rejected::new(RejectedKind::NeedsLevel, "no")),
        Ok(Reply::Operation(OperationId(4))),
        Err(Rejected::conflict(advice!("run {}", Action::UnlockApp { app: name("web") }))),
    ] {
        let bytes = encode_outcome(&outcome).unwrap();
        assert_eq!(decode_outcome(&bytes).unwrap(), outcome);
        // The released lines are from before refusals had actions.
        writeln!(text, "{} {}", format!("{outcome:?}").replace(", actions: []", ""), hex(&bytes)).unwrap();
    }
    expect_file!["golden/entry.txt"].assert_eq(&text);
}

#[test]
fn golden_bytes_of_a_state_at_each_level() {
    let stamped = |key, command| KeyedCommand { key, command };
    let create = stamped(IdempotencyKey::born(0, 1), CreateApp { name: name("web") }.into());
    let again = stamped(IdempotencyKey::of_client(2), CreateApp { name: name("web") }.into());
    let mut state = State::default();
    state.apply(1, &Entry { time: Timestamp(5), commands: vec![create, again] });
    let raise = |to| {
        stamped(IdempotencyKey::born(1, if to < 4 { 1 } else { 10 + u64::from(to) }), RaiseFeatureLevel { to }.into())
    };
    let set = [("team".into(), "blue".into())].into_iter().collect();
    let label = ChangeLabels { app: name("web"), set, unset: Vec::new() };
    let label = stamped(IdempotencyKey::born(1, 2), label.into());
    let adopt = stamped(IdempotencyKey::born(1, 3), AdoptApiToken { hash: Digest([0xCD; 32]) }.into());
    let timing = stamped(IdempotencyKey::born(1, 4), SetTiming { heartbeat_ms: 250 }.into());
    let domain = AddDomain::new(name("web"), domain());
    let domain = stamped(IdempotencyKey::born(1, 5), domain.into());
    let next = [
        vec![raise(2), label],
        vec![raise(3), adopt, timing, domain],
        vec![raise(4)],
        vec![raise(5)],
        vec![raise(6)],
        Vec::new(),
    ];
    let mut text = String::new();
    for (level, commands) in (1..).zip(next) {
        assert_eq!(state.feature_level(), level);
        let records: Vec<Vec<u8>> = state.to_records().map(Result::unwrap).collect();
        assert_eq!(State::from_records(&records).unwrap(), state);
        records.iter().for_each(|record| writeln!(text, "level {level} {}", hex(record)).unwrap());
        let outcomes = state.apply(1 + u64::from(level), &Entry { time: Timestamp(6), commands });
        assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    }
    expect_file!["golden/state.txt"].assert_eq(&text);
}

fn nightly() -> pontoon_model::Job {
    pontoon_model::Job { schedule: "@daily".into(), command: "tidy".into(), timezone: None, timeout_secs: Some(60) }
}
