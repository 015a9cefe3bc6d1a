//! Problems of replicated services.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_api::states::{MemberRole, MemberState, ServiceState};
use pontoon_core::State;
use pontoon_core::data::protection::turns;
use pontoon_core::data::replication::{Members, Survives, is_home};
use pontoon_model::{Action, Advice, AppName, Engine, HostState, Layout, Stage, advice};

use super::describe;
use crate::data::services;

pub(crate) fn all(state: &State, app: &AppName) -> Vec<Problem> {
    let is_running = |_: &_| services::state_of(state, app) != ServiceState::Stopped;
    let Some(row) = state.replicated(app).filter(is_running) else { return Vec::new() };
    let members = Members { state, row };
    // Nobody waits for it, and `not_protected` reports one that takes long.
    let is_new = turns::is_copying(state, app, state.time());
    let worst = not_serving(members).or_else(|| no_failover(members).filter(|_| !is_new));
    let worst = worst.or_else(|| shared_site(members));
    [worst, behind(members), unreachable(members), out_of_memory(members), ignored_settings(members)]
        .into_iter()
        .flatten()
        .collect()
}

/// For example `m2 on pi is lost`, for each member that is not well.
fn unwell(members: Members<'_>) -> Vec<String> {
    let all = members.all().map(|(id, member)| describe::member(members, id, member, &[]));
    let sentence = |member: pontoon_api::data::replication::Member| {
        let reason = member.reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
        format!("{} on {} is {}{reason}", member.id, member.host, member.state)
    };
    all.filter(|member| {
        !matches!(member.state, MemberState::Serving | MemberState::Streaming) || member.role == MemberRole::Joining
    })
    .map(sentence)
    .collect()
}

fn not_serving(members: Members<'_>) -> Option<Problem> {
    let app = &members.row.app;
    (!members.is_serving() && !members.is_adopting()).then(|| {
        let problem = Problem::of_app(
            Critical,
            Kind::ServiceNotReady,
            app,
            format!("no primary is serving: {}", unwell(members).join(", ")),
        );
        let is_isolated = members.row.primary().and_then(|primary| members.state_of(primary))
            == Some(&pontoon_model::MemberState::Isolated);
        let awaited = Vec::from_iter(members.waits_for().into_iter().map(|member| member.host.as_str()));
        let force = |member| {
            let host = members.row.members[&member].host.clone();
            Action::ForceFailover { app: app.clone(), member, host }
        };
        let awaited = awaited.join(" and ");
        problem.next_step(match members.survivor().map(force) {
            _ if is_isolated && members.row.layout == Layout::StrictTwo => {
                let way = format!("`pontoon db replicas {app} 2` lets them go on with one copy");
                format!("in strict mode, commits wait for the standby; {way}").into()
            }
            Ok(force) if !awaited.is_empty() => advice!(
                "it waits for the member on {awaited}, which may have newer data. If that does not return, {} goes on \
                 without it",
                force
            ),
            Ok(force) => advice!(
                "it waits for another member, so as to lose no commit. If none returns, {} goes on without them",
                force
            ),
            Err(rejected) => Advice::from(rejected),
        })
    })
}

fn no_failover(members: Members<'_>) -> Option<Problem> {
    let app = &members.row.app;
    (!members.can_fail_over()).then(|| {
        let mut causes = unwell(members);
        let (count, wanted) = (members.row.members.len(), members.row.layout.members());
        if count < wanted {
            causes.push(format!("it has only {count} of {wanted} members"));
        }
        if matches!(members.row.term.stage, Stage::Single | Stage::Securing) {
            causes.push("commits do not wait for a standby yet".to_owned());
        }
        if let Some(primary) = members.row.primary().filter(|_| members.row.term.protection.has_single_copy()) {
            causes.insert(0, format!("there is only one copy of its new commits, on {}", primary.host));
        }
        let message = format!("it could not fail over now: {}", causes.join("; "));
        let problem = Problem::of_app(Warning, Kind::FailoverImpossible, app, message);
        let is_one_away = members.all().any(|(_, member)| member.away_since.is_some());
        let replaced = if is_one_away { "; a member that stays away for 30 minutes is replaced" } else { "" };
        problem.next_step(format!("see `pontoon db show {app}`{replaced}"))
    })
}

fn shared_site(members: Members<'_>) -> Option<Problem> {
    (members.is_settled() && members.survives() == Survives::Host).then(|| {
        let sites: Vec<String> = members.sites(members.voters()).iter().map(ToString::to_string).collect();
        let message = format!(
            "it survives the loss of a host, but not of a site: all its members are in {}",
            sites.join(" and ")
        );
        Problem::of_app(Warning, Kind::MembersShareSite, &members.row.app, message)
            .next_step("with hosts in more sites, its members spread out by themselves")
    })
}

fn behind(members: Members<'_>) -> Option<Problem> {
    let behind = Some(&pontoon_model::MemberState::CatchingUp);
    let (id, member) = members.standbys().find(|(_, member)| members.state_of(member) == behind)?;
    let message = format!(
        "its standby {id} on {} is far behind, so it answers with old data, and a failover would take longer",
        member.host
    );
    Some(
        Problem::of_app(Warning, Kind::StandbyBehind, &members.row.app, message)
            .next_step("check the disk and the connection of that host"),
    )
}

fn unreachable(members: Members<'_>) -> Option<Problem> {
    let (mut pairs, mut ports) = (Vec::new(), BTreeSet::new());
    for (_, member) in members.all().filter(|(_, member)| members.is_present(member)) {
        let others =
            member.report.iter().flat_map(|report| &report.unreachable).filter_map(|name| members.state.host(name));
        for other in others.filter(|host| host.state == HostState::Up) {
            pairs.push(format!("{} cannot reach {}", member.host, other.name));
            let is_elsewhere = members.host(member).is_some_and(|host| host.site != other.site);
            ports.insert(match other.facts.blobs_at {
                _ if is_elsewhere && is_home(members.state, other) => format!(
                    "{0} is behind NAT, so move its member to another host with room: `pontoon host drain {0}`, then `undrain`",
                    other.name
                ),
                Some(address) => format!("open TCP port {0} of {1} ({2}) and keep it with `neighbour_port = {0}` in its agent's configuration", address.port(), other.name, address.ip()),
                None => format!("let the agent of {} listen for other agents", other.name),
            });
        }
    }
    (!pairs.is_empty()).then(|| {
        let message = format!("{}, so replication between them depends on a controller", pairs.join(", "));
        let ports: Vec<String> = ports.into_iter().collect();
        Problem::of_app(Warning, Kind::MembersUnreachable, &members.row.app, message).next_step(ports.join(", and "))
    })
}

fn out_of_memory(members: Members<'_>) -> Option<Problem> {
    let app = &members.row.app;
    let killed = members.notes().filter(|(_, notes)| notes.ran_out_of_memory);
    let hosts: Vec<&str> = killed.map(|(member, _)| member.host.as_str()).collect();
    let (server, setting) = match members.state.engine_of(app) {
        Engine::Postgres => ("PostgreSQL", "work_mem"),
        Engine::Valkey => ("Valkey", "maxmemory"),
    };
    let message =
        format!("{server} was killed on {} within the last hour, because it ran out of memory", hosts.join(" and "));
    let step = format!("give it more with `pontoon scale --memory SIZE --app {app}`, or lower {setting}");
    (!hosts.is_empty()).then(|| Problem::of_app(Warning, Kind::MemberOutOfMemory, app, message).next_step(step))
}

fn ignored_settings(members: Members<'_>) -> Option<Problem> {
    let app = &members.row.app;
    let all: BTreeMap<_, _> = members.notes().flat_map(|(_, notes)| &notes.ignored_settings).collect();
    let first = all.keys().next()?;
    let settings: Vec<String> = all.iter().map(|(name, why)| format!("{name} ({why})")).collect();
    let message = format!("it runs without settings with which PostgreSQL does not start: {}", settings.join(", "));
    Some(Problem::of_app(Warning, Kind::SettingIgnored, app, message).next_step(format!(
        "correct them with `pontoon db connect {app}`, for example by ALTER SYSTEM RESET {first}, and run `pontoon restart --app {app}`"
    )))
}
