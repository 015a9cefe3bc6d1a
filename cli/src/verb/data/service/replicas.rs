//! `pontoon db replicas`, `pontoon db failover --force`, and the members in `pontoon db show`.

use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use clap::Args;
use pontoon_api::call;
use pontoon_api::data::replication::{ForceFailover, Member, Replication, SetReplicas};
use pontoon_api::data::services::Service;
use pontoon_api::problems::ProblemKind;
use pontoon_api::states::{MemberRole, MemberState, ServiceState, Survives};
use pontoon_model::{AppName, Failover};

use super::{NameArg, find};
use crate::confirm::YesArg;
use crate::output::{self, or_none, table};
use crate::progress::{self, Progress};
use crate::session::Session;
use crate::verb::builds::deploy;
use crate::verb::data::volume::replica;
use crate::wait;

/// How long members may take to copy the data before the command stops watching.
const COPY_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// How long nothing may be under way, or a member may be down.
const PATIENCE: Duration = Duration::from_secs(90);
/// For a single server to start, which may include its recovery after a crash.
const START_TIMEOUT: Duration = Duration::from_secs(15 * 60);

#[derive(Debug, Args)]
pub struct ReplicasArgs {
    #[command(flatten)]
    pub service: NameArg,
    /// 2 or 3 for PostgreSQL; 2 for other kinds, whose volume gets a replica; or 1 for a single server
    pub replicas: u32,
    /// For PostgreSQL with 2 replicas: let commits wait while one is away, instead of going on with one copy
    #[arg(long)]
    pub strict: bool,
    /// For other kinds with 2 replicas: auto, or manual by `pontoon volume failover` [default: as before, or manual]
    #[arg(long, value_name = "MODE")]
    pub failover: Option<Failover>,
    /// For Valkey with 2 replicas: a standby that takes over by itself, and loses at most a second of writes
    #[arg(long, conflicts_with_all = ["strict", "failover"])]
    pub stream: bool,
}

pub(super) async fn set(
    session: &Session,
    ReplicasArgs { service: NameArg { name }, replicas, strict, failover, stream }: ReplicasArgs,
) -> anyhow::Result<()> {
    find(session, &name).await?;
    let done = change(session, &name, &SetReplicas { replicas, strict, failover, stream }).await?;
    Ok(output::print(session.format, &find(session, &name).await?, |_| done)?)
}

/// For a service, or an app with volumes. Returns when it has those replicas, and says where.
pub(crate) async fn change(session: &Session, name: &AppName, wanted: &SetReplicas) -> anyhow::Result<String> {
    let client = &session.client;
    let look_up = async || {
        anyhow::Ok(client.send(call::list_services()).await?.into_iter().find(|service| service.name == *name))
    };
    let before = look_up().await?.and_then(|service| service.replication);
    let set = client.send(call::set_replicas(name, wanted)).await?;
    if before.is_some_and(|before| before.strict && before.members.iter().any(is_stuck))
        && (wanted.replicas, wanted.strict) == (2, false)
    {
        return until_serving(session, name).await;
    }
    if let Some(id) = set.operation.filter(|_| wanted.stream) {
        crate::operation::until_done(client, id).await?;
        return Ok(summary(&find(session, name).await?).unwrap_or_default());
    }
    let service = look_up().await?;
    let has_members = service.as_ref().is_some_and(|service| service.replication.is_some());
    let failed = || if has_members { stays_single(name) } else { format!("{name} keeps the replicas that it had") };
    let updating = async {
        if let Some(id) = set.build {
            let build = wait::appeared(async || client.send(call::show_build(name, id)).await).await?;
            deploy::until_live(client, name, build).await?;
        } else if let Some(id) = set.deployment {
            wait::deployment(client, name, id, &Progress::start()).await?;
        }
        anyhow::Ok(())
    };
    wait::unless_interrupted(async { updating.await.with_context(failed) }, &continues(name)).await?;
    Ok(match wanted.replicas {
        1 if service.is_none() => format!("the volumes of {name} have no replica"),
        1 => format!("{name} is a single server on {}", or_none(until_single(session, name).await?.host)),
        _ if has_members => summary(&until_replicated(session, name).await?).unwrap_or_default(),
        _ => replica::summary(&replica::until_synced(session, name).await?).unwrap_or_default(),
    })
}

fn continues(name: &AppName) -> String {
    format!("the cluster continues to add replicas to {name}; see `pontoon db show {name}`")
}

fn stays_single(name: &AppName) -> String {
    format!(
        "{name} does not have its replicas yet, and the cluster keeps trying; `pontoon db replicas {name} 1` stops that"
    )
}

fn is_stuck(member: &Member) -> bool {
    matches!(member.state, MemberState::Down | MemberState::Broken | MemberState::Lost | MemberState::Stopped)
}

/// Waits for those of these apps that are getting members, as after an interrupted command.
pub(crate) async fn until_joined(session: &Session, apps: &[AppName]) -> anyhow::Result<()> {
    let is_joining = |replication: &Replication| !replication.settled && !replication.members.iter().any(is_stuck);
    for service in session.client.send(call::list_services()).await? {
        if apps.contains(&service.name) && service.replication.as_ref().is_some_and(is_joining) {
            until_replicated(session, &service.name).await?;
        }
    }
    Ok(())
}

/// Asks for the service until `is_done` says so or fails. It must fail in the end.
async fn until(
    session: &Session,
    name: &AppName,
    is_done: &mut dyn FnMut(&Service) -> anyhow::Result<bool>,
) -> anyhow::Result<Service> {
    loop {
        let service = find(session, name).await?;
        if is_done(&service)? {
            return Ok(service);
        }
        tokio::time::sleep(wait::POLL * 3).await;
    }
}

/// Returns when the service has all its members, and could fail over.
pub(crate) async fn until_replicated(session: &Session, name: &AppName) -> anyhow::Result<Service> {
    let (progress, began, mut last_fine) = (Progress::start(), Instant::now(), Instant::now());
    let mut is_settled = |service: &Service| {
        let replication = service.replication.as_ref().context("its standby was removed meanwhile")?;
        let members = &replication.members;
        if replication.settled {
            return Ok(true);
        }
        if members.len() >= replication.replicas as usize && !members.iter().any(is_stuck) {
            last_fine = Instant::now();
        }
        let states = Vec::from_iter(members.iter().map(|member| format!("{} {}", member.host, state(member))));
        let states = if states.is_empty() { "none yet".to_owned() } else { states.join(", ") };
        let is_in_time = last_fine.elapsed() < PATIENCE && began.elapsed() < COPY_TIMEOUT;
        ensure!(is_in_time, "its members are: {states}. See `pontoon status` and `pontoon logs --app {name}`");
        progress.now(&format!("changing its members: {states}"));
        Ok(false)
    };
    let waiting = async { until(session, name, &mut is_settled).await.with_context(|| stays_single(name)) };
    wait::unless_interrupted(waiting, &continues(name)).await
}

/// After strict mode was turned off while a member is away, which may be for long.
async fn until_serving(session: &Session, name: &AppName) -> anyhow::Result<String> {
    let (began, mut host) = (Instant::now(), None);
    let mut is_serving = |service: &Service| {
        let mut members = service.replication.iter().flat_map(|replication| &replication.members);
        host = members.find(|member| member.state == MemberState::Serving).map(|member| member.host.clone());
        let is_in_time = host.is_some() || began.elapsed() < PATIENCE;
        ensure!(is_in_time, "strict mode is off, but {name} takes no writes yet; see `pontoon db show {name}`");
        Ok(host.is_some())
    };
    until(session, name, &mut is_serving).await?;
    Ok(format!("{name} takes writes on {}. Until its standby is back, they have one copy", or_none(host)))
}

/// Returns when a single server runs.
async fn until_single(session: &Session, name: &AppName) -> anyhow::Result<Service> {
    let (progress, began) = (Progress::start(), Instant::now());
    progress.now(&format!("restarting {name}"));
    let mut has_started = |Service { state, .. }: &Service| {
        let has_started = matches!(state, ServiceState::Ready | ServiceState::Stopped);
        let is_in_time = has_started || began.elapsed() < START_TIMEOUT;
        ensure!(is_in_time, "{name} has given up its other members, but is {state}; see `pontoon logs --app {name}`");
        Ok(has_started)
    };
    let continues = format!("{name} is still restarting; see `pontoon db show {name}`");
    wait::unless_interrupted(until(session, name, &mut has_started), &continues).await
}

pub(super) async fn force(session: &Session, service: &Service, yes: &YesArg) -> anyhow::Result<()> {
    let (name, replication) = (&service.name, service.replication.as_ref());
    let members = replication.map_or(&[][..], |replication| &replication.members);
    let survivor =
        members.iter().find(|member| Some(member.id) == replication.and_then(|replication| replication.survivor));
    let Some(survivor) = survivor else {
        let mut problems = replication.into_iter().flat_map(|replication| &replication.problems);
        match problems.find(|problem| problem.kind == ProblemKind::ServiceNotReady) {
            Some(problem) => bail!("{problem}"),
            None => {
                bail!("{name} does not wait for a member, so there is nothing to force; see `pontoon db show {name}`")
            }
        }
    };
    let others: Vec<String> =
        members.iter().filter(|member| member.id != survivor.id).map(|member| member.host.to_string()).collect();
    let (host, others) = (&survivor.host, others.join(" and "));
    let loss = match survivor.role {
        MemberRole::Primary => format!("{host} was the last primary, so it has every commit"),
        _ if replication.is_some_and(|replication| replication.single_copy) => {
            format!("{others} has committed alone since {host} was away, and all of that is lost")
        }
        _ => format!("Commits that had reached only {others} are lost, and it is not known whether there are any"),
    };
    yes.confirm(name, &format!(
        "goes on with the data on {host} alone. {loss}. If {others} are only cut off, they may still serve their own apps, so switch them off first"
    ))?;
    session.client.send(call::force_failover(name, &ForceFailover { member: survivor.id })).await?;
    let service = until_single(session, name).await?;
    let done = format!(
        "{name} runs on {host} as a single server, and gets new members when hosts are there for them. {loss}. The files on {others} are \
         kept; see `pontoon volume show --app {name}`"
    );
    Ok(output::print(session.format, &service, |_| done)?)
}

fn state(member: &Member) -> String {
    member.reason.as_ref().map_or_else(|| member.state.to_string(), |reason| format!("{} ({reason})", member.state))
}

/// Where a replicated service has its members. Only `status --sites` says what it survives, as that needs a quorum.
pub(super) fn summary(service: &Service) -> Option<String> {
    let replication = service.replication.as_ref()?;
    let hosts: Vec<&str> = replication.members.iter().map(|member| member.host.as_str()).collect();
    let mut text = format!("{} has members on {}", service.name, hosts.join(", "));
    if replication.survives == Survives::Site {
        text += ", each in its own site";
    } else if replication.strict {
        text += ", and takes writes only while both run";
    }
    let lasting = |kind| matches!(kind, ProblemKind::MembersShareSite | ProblemKind::MembersUnreachable);
    let warnings = replication.problems.iter().filter(|problem| lasting(problem.kind));
    Some(warnings.fold(text, |text, problem| format!("{text}\nwarning: {problem}")))
}

pub(super) fn show(replication: &Replication) -> String {
    let row = |member: &Member| {
        [
            member.id.to_string(),
            member.role.to_string(),
            member.host.to_string(),
            or_none(member.site.as_ref()),
            or_none(member.servo),
            or_none(member.lag_bytes.map(progress::size)),
            state(member),
        ]
    };
    let mut text =
        table(["MEMBER", "ROLE", "HOST", "SITE", "SERVO", "LAG", "STATE"], replication.members.iter().map(row));
    text += &match replication.failover_possible {
        true if replication.strict => "\n\nfailover: possible now; commits then wait for the second member".to_owned(),
        true => "\n\nfailover: possible now".to_owned(),
        false => "\n\nfailover: not possible now".to_owned(),
    };
    if let Some(reason) = &replication.reason {
        text += &format!("\nlast change: {} ago, {}", output::age(replication.since.0), output::one_line(reason));
    }
    replication
        .problems
        .iter()
        .fold(text, |text, problem| format!("{text}\nproblem: {}", output::one_line(&problem.to_string())))
}
