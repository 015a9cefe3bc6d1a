//! Scenario tests: scripts with one step per line. The output shows the plan and the routes after each step. `UPDATE_EXPECT=1`
//! writes new outputs, whose diff shows changes of behaviour in a review.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::time::Duration;

use expect_test::expect_file;
use pontoon_core::builds::storage;
use pontoon_core::command::*;
use pontoon_core::placement::balance::{self, Bounds};
use pontoon_core::{Op, Reply, view};
use pontoon_model::*;

use crate::common::World;

fn op_text(op: &Op) -> String {
    match op {
        Op::SetHostState { host, state, .. } => format!("host {host} is {state}"),
        Op::PlaceServo { app, process, deployment, host, size } => {
            format!("place {app} {process} of {deployment} on {host} ({})", size.memory)
        }
        Op::DrainServo { servo, .. } => format!("drain {servo}"),
        Op::StopServo { servo, .. } => format!("stop {servo}"),
        Op::ForgetServo { servo, .. } => format!("forget {servo}"),
        Op::PlaceBuild { build, host, .. } => format!("build {build} on {host}"),
        Op::QueueBuild { build, .. } => format!("queue {build} again"),
        Op::FailBuild { build, reason, .. } => format!("fail {build}: {reason}"),
        Op::MixDeployment { deployment, .. } => format!("replace in turns for {deployment}"),
        Op::SkipComparison { deployment, .. } => format!("skip the comparison of {deployment}"),
        Op::SwitchDeployment { deployment, .. } => format!("switch to {deployment}"),
        Op::FinishDeployment { deployment, .. } => format!("finish {deployment}"),
        Op::FailDeployment { deployment, reason, .. } => format!("fail {deployment}: {reason}"),
        Op::ForgetRelease { app, number } => format!("forget {app} {number}"),
        Op::ForgetBuild { build } => format!("forget {build}"),
        Op::ForgetDeployment { deployment } => format!("forget {deployment}"),
        Op::ForgetBalancer { name, .. } => format!("forget balancer {name}"),
        Op::RunPostdeploy { deployment, host, .. } => format!("run the postdeploy command of {deployment} on {host}"),
        Op::ReplaceServo { deployment, old, .. } => format!("replace {old} in its place for {deployment}"),
        Op::RunReleaseCommand { deployment, host, .. } => format!("run the release command of {deployment} on {host}"),
        Op::StartDeployment { deployment, .. } => format!("start {deployment}"),
        Op::EndWatch { deployment, .. } => format!("end the watch of {deployment}"),
        Op::BringBack { deployment, reason, .. } => format!("bring back what was before {deployment}: {reason}"),
        Op::Rebuild { app, release, architecture } => format!("build {release} of {app} for {architecture}"),
        Op::ChangeProject { project, change } => format!("project {project}: {change:?}"),
        Op::Replicate { app, change, .. } => format!("replication of {app}: {change:?}"),
        Op::GiveUpServo { servo, reason, .. } => format!("give up {servo}: {reason}"),
    }
}

fn routes_text(world: &World) -> String {
    let mut text = String::new();
    for route in view::route_table(&world.state).routes {
        let servos: Vec<String> =
            route.servos.iter().map(|s| format!("{}@{}{}", s.id, s.site, if s.suspect { "?" } else { "" })).collect();
        let to = if servos.is_empty() { format!("503 {}", route.reason) } else { servos.join(" ") };
        let release = route.release.map_or("-".to_owned(), |release| release.to_string());
        writeln!(text, "  route {} {release} → {to}", route.host).unwrap();
    }
    for entry in &view::edge_table(&world.state).entries {
        if let EdgeEntry::Split { route, beside, share, .. } = &**entry {
            writeln!(text, "  {share} % of {route} → {beside}").unwrap();
        }
    }
    text
}

fn ports_text(world: &World) -> String {
    let ports = world.state.edge().ports().map(|row| format!(" {}={}:{}", row.port, row.process, row.app));
    format!("  ports:{}\n", ports.collect::<String>())
}

fn controllers_text(world: &World) -> String {
    let names = world.state.controllers().map(|row| format!(" {}={}", row.name, row.id));
    format!("  controllers:{}\n", names.collect::<String>())
}

fn step(world: &mut World, line: &str) -> Result<String, String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let servo = |word: &str| word.parse::<ServoId>().unwrap();
    let mut say = String::new();
    let done = |outcome: pontoon_core::Outcome| match outcome {
        Ok(Reply::Done) => Ok(String::new()),
        Ok(reply) => Ok(format!("  = {reply:?}\n")),
        Err(rejected) => Err(format!("  ! {rejected}\n")),
    };
    match words.as_slice() {
        ["host", name, site, memory] => world.host(name, site, memory.parse().unwrap()),
        ["architecture", name, architecture] => {
            let host: HostName = name.parse().unwrap();
            let incarnation = world.state.host(&host).unwrap().incarnation;
            let facts = HostFacts { architecture: Some(architecture.parse().unwrap()), ..HostFacts::default() };
            say = done(world.apply(DescribeHost { host, incarnation, facts }))?;
        }
        // The app's running build ends: with a program for one architecture, with files that run everywhere, or failed.
        ["built", name, how] => {
            let runs = |build: &&std::sync::Arc<Build>| {
                build.app.as_str() == *name && matches!(build.state, BuildState::Running { .. })
            };
            let (build, host) = world.state.builds().find(runs).map(|row| (row.id, row.host.clone().unwrap())).unwrap();
            let bundle = BlobRef { digest: Digest::of(&build.0.to_le_bytes()), size: MemoryBytes(1000) };
            let outcome = match *how {
                "failed" => BuildOutcome::Failed { reason: "why".into(), last_lines: vec![] },
                _ => BuildOutcome::Succeeded { bundle },
            };
            let facts = BuildFacts { portable: *how == "portable", ..BuildFacts::default() };
            say = done(world.apply(EndBuild { host, build, outcome, facts }))?;
        }
        ["cancel-deployment", name, id] => {
            let (app, deployment) = (name.parse().unwrap(), id.parse().unwrap());
            say = done(world.apply(CancelDeployment { app, deployment }))?;
        }
        // Like `source`, with an image for this architecture.
        ["upload-image", name, architecture] => {
            say = done(world.upload_image(&name.parse().unwrap(), architecture.parse().unwrap()))?;
        }
        // The files of all releases may have this many bytes.
        ["storage", limit] => {
            let ops = storage::beyond(&world.state, MemoryBytes(limit.parse().unwrap()));
            ops.iter().for_each(|op| writeln!(say, "  {}", op_text(op)).unwrap());
            say += &done(world.apply(ApplyPlan { ops }))?;
        }
        // Like `deploy`, with the job `tidy`.
        ["deploy-with-job", name] => say = done(world.build_with_job(&name.parse().unwrap(), "tidy"))?,
        ["job", name, job, planned] => {
            let (app, job, planned) = (name.parse().unwrap(), (*job).to_owned(), Timestamp(planned.parse().unwrap()));
            say = done(world.apply(RunJob { app, job, planned }))?;
        }
        ["runs", name, job] => {
            for run in world.state.runs_of(&name.parse().unwrap(), job) {
                let ended = run.ended.as_ref().map_or("runs".into(), |(_, exit)| exit.reason.clone());
                writeln!(say, "  planned for {}: {ended}", run.planned.0).unwrap();
            }
        }
        ["cancel", name, id] => {
            say = done(world.apply(CancelBuild { app: name.parse().unwrap(), build: id.parse().unwrap() }))?;
        }
        ["docker-silent", name, site] => {
            world.host_offering(name, site, Capacity::default());
            let host: HostName = name.parse().unwrap();
            let incarnation = world.state.host(&host).unwrap().incarnation;
            let facts = HostFacts { docker_silent: true, ..HostFacts::default() };
            say = done(world.apply(DescribeHost { host, incarnation, facts }))?;
        }
        ["firewall", name, rules @ ("flushed" | "restored")] => {
            let host = world.state.host(&name.parse().unwrap()).unwrap().clone();
            let facts = HostFacts { firewall_flushed: *rules == "flushed", ..host.facts.clone() };
            say = done(world.apply(DescribeHost { host: host.name.clone(), incarnation: host.incarnation, facts }))?;
        }
        ["low-disk", name, site] => world.host_offering(name, site, Capacity::default()),
        ["balancer", name, site] => world.balancer(name, site),
        ["controller", name, id, site] => {
            let (id, name, site) = (ControllerId(id.parse().unwrap()), name.parse().unwrap(), site.parse().unwrap());
            let (grpc, rest) = ("127.0.0.1:7711".parse().unwrap(), "127.0.0.1:7700".parse().unwrap());
            say = done(world.apply(RegisterController { id, name, site, grpc, rest, dns_name: None }))?;
            say += &controllers_text(world);
        }
        ["remove-controller", id] => {
            say = done(world.apply(RemoveController { id: ControllerId(id.parse().unwrap()) }))?;
            say += &controllers_text(world);
        }
        ["timing", heartbeat] => {
            say = done(world.apply(SetTiming { heartbeat_ms: heartbeat.parse().unwrap() }))?;
            say += &format!("  timing: {:?}\n", world.state.chosen_timing());
        }
        ["level", to] => say = done(world.apply(RaiseFeatureLevel { to: to.parse().unwrap() }))?,
        ["app", name] => say = done(world.apply(CreateApp { name: name.parse().unwrap() }))?,
        ["destroy", name] => say = done(world.apply(DestroyApp { name: name.parse().unwrap() }))?,
        ["source", name] => say = done(world.start_build(&name.parse().unwrap()))?,
        ["deploy", name] => say = done(world.build(&name.parse().unwrap()))?,
        ["deploy", name, processes @ ..] => say = done(world.build_of(&name.parse().unwrap(), processes))?,
        // With `[deploy] postdeploy`.
        ["deploy-with-check", name] => say = done(world.build_with_postdeploy(&name.parse().unwrap()))?,
        // With `[deploy] strategy`.
        ["deploy-in-place", name] => say = done(world.build_in_place(&name.parse().unwrap(), true))?,
        ["deploy-rolling", name] => say = done(world.build_in_place(&name.parse().unwrap(), false))?,
        // With a `[health] path`.
        ["deploy-checked", name, path] => say = done(world.build_checked(&name.parse().unwrap(), path))?,
        ["port", name, process, port @ ..] => {
            let (app, process) = (name.parse().unwrap(), process.parse().unwrap());
            let port = port.first().map(|port| port.parse().unwrap());
            let settings = PortSettings::default();
            say = done(world.apply(AddPort { app, process, port, range: (10_000, 10_001), settings }))?;
            say += &ports_text(world);
        }
        ["build-beside", name, share, count @ ..] => {
            let count = count.first().map(|count| count.parse().unwrap());
            say = done(world.build_beside(&name.parse().unwrap(), share.parse().unwrap(), count))?;
        }
        ["canary", name, release, share] => {
            let (app, release, share) = (name.parse().unwrap(), release.parse().unwrap(), share.parse().unwrap());
            say = done(world.apply(SetSideRelease { app, release, share, count: None }))?;
        }
        [verb @ ("promote" | "stop-beside"), name, release] => {
            let (app, release) = (name.parse().unwrap(), release.parse().unwrap());
            say = done(world.apply(EndSideRelease { app, release, promote: *verb == "promote" }))?;
        }
        ["domain", name, domain] => {
            say = done(world.apply(AddDomain::new(name.parse().unwrap(), domain.parse().unwrap())))?;
        }
        ["remove-port", name, port] => {
            say = done(world.apply(RemovePort { app: name.parse().unwrap(), port: port.parse().unwrap() }))?;
            say += &ports_text(world);
        }
        ["scale", name, process, count] if count.parse::<u32>().is_ok() && process.parse::<u32>().is_err() => {
            let (app, process) = (name.parse().unwrap(), process.parse().unwrap());
            let anywhere = Some(count.parse().unwrap());
            say = done(world.apply(SetScale { app, process, anywhere, in_site: None, memory: None, cpu: None }))?;
        }
        ["scale", name, count, rest @ ..] => {
            let memory = rest.first().map(|memory| memory.parse().unwrap());
            let (app, process) = (name.parse().unwrap(), ProcessName::web());
            let anywhere = Some(count.parse().unwrap());
            say = done(world.apply(SetScale { app, process, anywhere, in_site: None, memory, cpu: None }))?;
        }
        ["scale-site", name, site, count] => {
            let (app, process) = (name.parse().unwrap(), ProcessName::web());
            let in_site = Some([(site.parse().unwrap(), count.parse().unwrap())].into());
            say = done(world.apply(SetScale { app, process, anywhere: None, in_site, memory: None, cpu: None }))?;
        }
        ["env", name, key, value] => {
            let set = [(key.to_string(), Secret::from(*value))].into();
            say = done(world.apply(ChangeEnv { app: name.parse().unwrap(), set, unset: vec![] }))?;
        }
        [verb @ ("drain-host" | "undrain-host"), name] => {
            say = done(world.apply(DrainHost { host: name.parse().unwrap(), drain: *verb == "drain-host" }))?;
        }
        ["limit", name, servos, memory] => {
            let app = name.parse().unwrap();
            let limits = AppLimits { servos: servos.parse().ok(), memory: memory.parse().ok() };
            let access = Access { limits: Some(limits), ..Access::default() };
            say = done(world.apply(SetAccess { app, access, after: None }))?;
        }
        ["label-host", name, label, value] => {
            let set = [((*label).into(), (*value).into())].into_iter().collect();
            say = done(world.apply(LabelHost { host: name.parse().unwrap(), set, unset: vec![] }))?;
        }
        // With `[placement]`.
        ["deploy-on", name, label, value] => {
            let rules =
                PlacementRules { labels: [(label.to_string(), value.to_string())].into(), ..PlacementRules::default() };
            say = done(world.build_placed(&name.parse().unwrap(), rules))?;
        }
        ["deploy-first", name] => {
            let rules = PlacementRules { priority: Priority::High, ..PlacementRules::default() };
            say = done(world.build_placed(&name.parse().unwrap(), rules))?;
        }
        ["restart-next"] => {
            match balance::next(&world.state, &Bounds { may_move: &|_, _| true, may_fill: &|_| true }) {
                Some(app) => {
                    say = format!("  {app}\n");
                    say += &done(world.apply(Restart { app }))?;
                }
                None => say = "  nothing\n".into(),
            }
        }
        ["deploy-packed", name] => {
            let rules = PlacementRules { pack: true, ..PlacementRules::default() };
            say = done(world.build_placed(&name.parse().unwrap(), rules))?;
        }
        ["rent", pool] => {
            let (name, why) = ((*pool).to_owned(), "why".to_owned());
            let template = MachineTemplate {
                provider: Provider::Hetzner,
                site: "cloud".parse().unwrap(),
                region: "fsn1".into(),
                kind: "cx22".into(),
                image: "debian-12".into(),
                options: BTreeMap::new(),
                endpoint: None,
            };
            let secret = Secret::from("token");
            let settings = PoolSettings { template, min: 0, max: 9, account: None, secret, version: 0, dry_run: false };
            done(world.apply(PutPool { name: name.clone(), settings }))?;
            say = done(world.apply(ChangePool { name, change: PoolChange::Want { replaces: None }, why }))?;
            for machine in world.state.pools().flat_map(|pool| &pool.machines) {
                writeln!(say, "  {} is {:?}", machine.name, machine.stage).unwrap();
            }
        }
        ["deploy-with-volume", name] => say = done(world.build_with_volume(&name.parse().unwrap()))?,
        ["volumes"] => {
            for row in world.state.volumes() {
                let names: Vec<&str> = row.volumes.keys().map(String::as_str).collect();
                writeln!(say, "  {} of {} on {}", names.join(", "), row.app, row.host).unwrap();
            }
        }
        ["remove-volume", name, volume] => {
            let (app, volume) = (name.parse().unwrap(), (*volume).to_owned());
            say = done(world.apply(RemoveVolume { app, volume }))?;
        }
        // The value takes effect with the next release.
        ["stage", name, key, value] => {
            let set = [(key.to_string(), Secret::from(*value))].into();
            say = done(world.apply(StageEnv { app: name.parse().unwrap(), set, unset: vec![] }))?;
        }
        ["variables", name] => {
            let live = world.state.app(&name.parse().unwrap()).and_then(|app| app.live).unwrap();
            let release = world.state.release(&name.parse().unwrap(), live.release).unwrap();
            let env: Vec<String> = release.env.iter().map(|(name, value)| format!("{name}={}", value.0)).collect();
            writeln!(say, "  {} has {}", live.release, env.join(" ")).unwrap();
        }
        ["webhook", name, events @ ..] => {
            let events = events.iter().map(|event| (*event).to_owned()).collect();
            let (url, key) = (Secret::from("https://a.example/"), Secret::from("key"));
            let hook = Webhook { url, key, events, app: None, upto: 0, trouble: None };
            say = done(world.apply(PutWebhook { name: (*name).to_owned(), hook }))?;
        }
        ["backups", url] => {
            let (endpoint, region, access_key, secret_key) = (None, None, None, None);
            let (url, passphrase) = ((*url).to_owned(), Secret::from("passphrase"));
            let (every_s, bundles) = (86_400, false);
            let target = BackupTarget {
                url,
                endpoint,
                region,
                access_key,
                secret_key,
                passphrase,
                every_s,
                bundles,
                host_key: None,
            };
            say = done(world.apply(SetBackups { target: Some(target) }))?;
        }
        ["no-backups"] => say = done(world.apply(SetBackups { target: None }))?,
        ["ask-backup"] => say = done(world.apply(AskBackup {}))?,
        ["stored-backup", name] => {
            let stored = StoredBackup { name: (*name).to_owned(), at: world.state.time(), size: 1 };
            say = done(world.apply(NoteBackup { stored: Some(stored), trouble: None }))?;
        }
        ["failed-backup"] => {
            let trouble = Trouble { failures: 1, error: "the disk is full".into(), at: world.state.time() };
            say = done(world.apply(NoteBackup { stored: None, trouble: Some(trouble) }))?;
        }
        ["show-backups"] => {
            let row = world.state.backups();
            let due = row.is_some_and(|row| row.is_due(world.state.time()));
            writeln!(say, "  due: {due}; {:?}", row.map(|row| &row.progress)).unwrap();
        }
        ["log-drain", name, app] => {
            let (url, app) = (Secret::from("syslog://a.example:601"), app.parse().ok());
            let drain = LogDrain { url, app, requests: false, upto: Timestamp(0), dropped: 0, trouble: None };
            say = done(world.apply(PutLogDrain { name: (*name).to_owned(), drain }))?;
        }
        ["remove-log-drain", name] => say = done(world.apply(RemoveLogDrain { name: (*name).to_owned() }))?,
        ["log-drain-dropped", name, dropped] => {
            let (name, dropped) = ((*name).to_owned(), dropped.parse().unwrap());
            say = done(world.apply(NoteLogDrain { name, upto: world.state.time(), dropped, trouble: None }))?;
        }
        ["log-drains"] => {
            for (name, drain) in world.state.log_drains().iter().flat_map(|row| &row.drains) {
                let app = drain.app.as_ref().map_or("all apps", |app| app.as_str());
                writeln!(say, "  {name} of {app} up to {}, without {}", drain.upto.0, drain.dropped).unwrap();
            }
        }
        ["autoscale", name, min, max, metrics @ ..] => {
            let rules = AutoscaleRules {
                min: min.parse().unwrap(),
                max: max.parse().unwrap(),
                metrics: metrics.iter().map(|name| ((*name).to_owned(), 10)).collect(),
                ..AutoscaleRules::default()
            };
            let rules = [(ProcessName::web(), rules)].into();
            say = done(world.apply(SetAutoscale { app: name.parse().unwrap(), rules }))?;
        }
        ["no-autoscale", name] => {
            let (app, rules) = (name.parse().unwrap(), BTreeMap::new());
            say = done(world.apply(SetAutoscale { app, rules }))?;
        }
        ["report", name, metric, value] => {
            let values = [((*metric).to_owned(), value.parse().unwrap())].into();
            say = done(world.apply(ReportMetric { app: name.parse().unwrap(), values }))?;
        }
        ["scale-by-rules", name, to, why] => {
            let (to, why) = (to.parse().unwrap(), (*why).to_owned());
            let (app, process) = (name.parse().unwrap(), ProcessName::web());
            say = done(world.apply(ScaleByRules { app, process, to, why }))?;
        }
        ["decisions", name] => {
            let row = world.state.autoscale_of(&name.parse().unwrap());
            for one in row.iter().flat_map(|row| &row.decisions) {
                writeln!(say, "  {} → {}: {}", one.from, one.to, one.text).unwrap();
            }
        }
        ["remove-webhook", name] => say = done(world.apply(RemoveWebhook { name: (*name).to_owned() }))?,
        ["announce", key, text] => {
            let (key, text) = ((*key).to_owned(), (*text).to_owned());
            let event = Webhook::CERTIFICATE_ENDS.to_owned();
            say = done(world.apply(Announce { key, event, text, details: BTreeMap::new(), app: None }))?;
        }
        ["notices"] => {
            for notice in world.state.webhooks().map_or(&[][..], |row| &row.notices) {
                writeln!(say, "  {}: {}", notice.event, notice.text).unwrap();
            }
        }
        ["delivered", name] => {
            let upto = world.state.webhooks().and_then(|row| row.notices.last()).map_or(0, |notice| notice.id);
            say = done(world.apply(NoteDelivery { name: (*name).to_owned(), upto, trouble: None }))?;
        }
        // A preview with a variable and a worker of its own.
        ["build-own-preview", name, key, value] => {
            let env = [(key.to_string(), Secret::from(*value))].into();
            let processes = [("worker".parse().unwrap(), 1)].into();
            let plan = PreviewPlan { env, own_variables: [key.to_string()].into(), processes, ..Default::default() };
            say = done(world.build_preview(&name.parse().unwrap(), plan))?;
        }
        ["run-in", name, release, command] => {
            let (app, release, command) = (name.parse().unwrap(), release.parse().unwrap(), (*command).to_owned());
            say = done(world.apply(RunInRelease { app, release, command }))?;
        }
        ["rollback", name, to @ ..] => {
            let to = to.first().map(|to| to.parse().unwrap());
            say = done(world.apply(Rollback { app: name.parse().unwrap(), to }))?;
        }
        ["rollback-files", name] => say = done(world.apply(RollbackFiles { app: name.parse().unwrap(), to: None }))?,
        ["name", name, release, version] => {
            let (app, release) = (name.parse().unwrap(), release.parse().unwrap());
            say = done(world.apply(NameRelease { app, release, version: (*version).to_owned() }))?;
        }
        ["restart", name, id] => {
            say = done(world.apply(RestartServo { app: name.parse().unwrap(), servo: servo(id) }))?
        }
        ["restart", name] => say = done(world.apply(Restart { app: name.parse().unwrap() }))?,
        ["run", name, command @ ..] => {
            say = done(world.apply(RunOneOff { app: name.parse().unwrap(), command: command.join(" ") }))?
        }
        ["end", name, id] => say = done(world.apply(EndOneOff { app: name.parse().unwrap(), servo: servo(id) }))?,
        ["adopt", secret] => say = done(world.apply(AdoptApiToken { hash: Digest::of(secret.as_bytes()) }))?,
        ["token", secret, rest @ ..] => {
            let (ttl, scopes) = match rest {
                ["for", hours, scopes @ ..] => {
                    (Some(Duration::from_secs(3600 * hours.parse::<u64>().unwrap())), scopes)
                }
                scopes => (None, scopes),
            };
            let scopes = scopes.iter().map(|scope| scope.parse().unwrap()).collect();
            let hash = Digest::of(secret.as_bytes());
            say = done(world.apply(CreateApiToken { hash, name: secret.to_string(), scopes, ttl }))?;
        }
        ["revoke", id] => say = done(world.apply(RevokeApiToken { id: id.parse().unwrap() }))?,
        ["used", id] => {
            let uses = vec![(id.parse().unwrap(), world.now)];
            say = done(world.apply(NoteTokenUse { uses }))?;
        }
        ["tokens"] => {
            let (start, now) = (Timestamp(1_000_000), world.now);
            for token in world.state.api_tokens() {
                let scopes: Vec<String> = token.scopes.iter().map(Scope::to_string).collect();
                let hours = |at: Timestamp| at.since(start).as_secs() / 3600;
                let used = token.last_used_at.map_or("never used".into(), |at| format!("used at {} h", hours(at)));
                let ends = token.expires_at.map_or("lasts".into(), |at| format!("ends at {} h", hours(at)));
                let over = if token.is_expired(now) { ", expired" } else { "" };
                writeln!(say, "  {} {}: {}, {ends}, {used}{over}", token.id, token.name, scopes.join(" ")).unwrap();
            }
        }
        ["starting", id] => world.report(servo(id), ServoStatus::Starting),
        ["ready", id] => world.report(servo(id), ServoStatus::Ready),
        ["gone", id] => world.report(servo(id), ServoStatus::Gone),
        ["exit", id, code] => {
            let code = code.parse().unwrap();
            let exit = Exit { code, reason: format!("exited with code {code}"), last_lines: vec!["boom".into()] };
            world.report(servo(id), ServoStatus::exited(exit));
        }
        ["cannot-start", id] => {
            let reason = "cannot start it: no space left on device".into();
            let exit = Exit { code: Exit::NOT_STARTED, reason, last_lines: vec![] };
            world.report(servo(id), ServoStatus::exited(exit));
        }
        ["unhealthy", id, status] => {
            world.report(servo(id), ServoStatus::Unhealthy { http_status: status.parse().ok() });
        }
        ["silence", host] => world.silent.push(host.parse().unwrap()),
        ["hear", host] => world.silent.retain(|silent| silent.as_str() != *host),
        ["deaf", balancer] => world.deaf.push(balancer.parse().unwrap()),
        // The servo has a request in flight that does not end.
        ["busy", servo] => world.busy.push(servo.parse().unwrap()),
        ["ack"] => world.hear(),
        ["tick", seconds] => world.tick(Duration::from_secs_f64(seconds.parse().unwrap())),
        ["elect"] => {
            world.leader_since = world.now;
            world.observed = Default::default();
        }
        ["obey"] => world.obey(),
        ["converge"] => {
            let ops = world.converge();
            return Ok(ops.iter().map(|op| format!("  {}\n", op_text(op))).collect());
        }
        _ => panic!("no such step: {line}"),
    }
    Ok(say)
}

fn run(script: &str) -> String {
    let mut world = World::new();
    let mut output = String::new();
    let mut routes = String::new();
    for line in script.lines() {
        if line.trim().is_empty() || line.starts_with('#') {
            writeln!(output, "{line}").unwrap();
            continue;
        }
        writeln!(output, "> {line}").unwrap();
        match step(&mut world, line) {
            Ok(text) | Err(text) => output.push_str(&text),
        }
        for op in world.settle() {
            writeln!(output, "  {}", op_text(&op)).unwrap();
        }
        let now = routes_text(&world);
        if now != routes {
            output.push_str(&now);
            routes = now;
        }
    }
    output
}

#[test]
fn scenarios_plan_what_their_outputs_say() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios");
    let mut scripts: Vec<_> = fs::read_dir(&folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|p| p.extension() == Some("txt".as_ref()))
        .collect();
    scripts.sort();
    assert!(scripts.len() >= 8, "scenario files are missing");
    for script in scripts {
        let output = run(&fs::read_to_string(&script).unwrap());
        expect_file![script.with_extension("out")].assert_eq(&output);
    }
}
