//! Internal names: which ones a servo has, and where they lead.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::{
    AppName, Host, HostName, HostState, InternalRoutes, InternalTable, InternalTarget, Link, Member, MemberId,
    MemberState, MemberUse, ProcessName, Release, ReplicationRow, ServiceSettings, Servo, ServoSpec,
};

use crate::state::State;
use crate::state::Work;

/// Gives a servo of `release` the names of its app's links and of its own process types.
pub(crate) fn add_names(state: &State, release: &Release, spec: &mut ServoSpec) {
    let mut names: Vec<String> = state.links_of(&release.app).map(|(name, _)| name.clone()).collect();
    let own = release.processes.keys().filter(|process| !names.iter().any(|name| name == process.as_str()));
    names.extend(own.map(own_name).collect::<Vec<_>>());
    spec.names = names;
    if let Some((name, _)) = state.links_of(&release.app).find(|(_, link)| link.standby) {
        spec.env.insert(ServiceSettings::PRIMARY.to_owned(), format!("{name}{}", Link::SUFFIX));
    }
}

/// Nobody has asked for this name, so it has no short form, which could hide a machine in the local network.
fn own_name(process: &ProcessName) -> String {
    format!("{process}{}", Link::SUFFIX)
}

pub fn table(state: &State, host: &HostName) -> InternalTable {
    let Some(host) = state.host(host) else { return InternalTable::default() };
    let apps: BTreeSet<&AppName> = state.servos_on(&host.name).map(|servo| &servo.app).collect();
    InternalTable { apps: apps.into_iter().map(|app| (app.clone(), routes(state, host, app))).collect() }
}

fn routes(state: &State, host: &Host, app: &AppName) -> InternalRoutes {
    let mut names: BTreeMap<String, Vec<InternalTarget>> = BTreeMap::new();
    for servo in state.servos_of(app).filter(|servo| servo.one_off.is_none()) {
        names.entry(own_name(&servo.process)).or_default().extend(target(state, host, servo));
    }
    let works = |from: &AppName, to: &AppName| state.paused_for(from, Work::Link(to)).is_none();
    for (name, link) in state.links_of(app).filter(|(_, link)| works(app, &link.app)) {
        let is_meant = |servo: &Servo| {
            let main = || state.release(&link.app, servo.release)?.main_process();
            servo.one_off.is_none() && link.process.as_ref().or_else(main) == Some(&servo.process)
        };
        let servos = state.servos_of(&link.app).filter(|servo| is_meant(servo));
        names.insert(name.clone(), servos.filter_map(|servo| target(state, host, servo)).collect());
        match state.replicated(&link.app) {
            Some(row) => add_clients_routes(state, host, row, name, &mut names),
            // The read URL keeps working while the service is a single server.
            None if link.read || state.replication_of(&link.app).is_some() => {
                let redirect =
                    |target: &InternalTarget| InternalTarget { port: Some(ReplicationRow::PORT), ..target.clone() };
                let targets = names[name].iter().map(redirect).collect();
                names.insert(InternalRoutes::key(name, ReplicationRow::READ_PORT), targets);
            }
            None => {}
        }
    }
    if let Some(row) = state.replicated(app) {
        add_clients_routes(state, host, row, ReplicationRow::MEMBERS_NAME, &mut names);
        for (id, member) in &row.members {
            let key = InternalRoutes::key(ReplicationRow::MEMBERS_NAME, ReplicationRow::port_of(*id));
            names.insert(key, member_target(state, host, member, MemberUse::Replicate).into_iter().collect());
        }
    }
    let calling = state.links_to(app).map(|(from, ..)| from).filter(|from| works(from, app)).chain([app]);
    let callers = calling.flat_map(|app| state.servos_of(app)).map(|servo| servo.host.clone()).collect();
    InternalRoutes { names, callers }
}

/// As with requests from outside, servos in the caller's site come first, and those of silent hosts last.
fn target(state: &State, from: &Host, servo: &Servo) -> Option<InternalTarget> {
    let (app, host) = (state.app(&servo.app)?, state.host(&servo.host)?);
    // The processes of a first release may need each other to become ready.
    let is_current = state.is_live_of(app, servo) || app.live.is_none();
    let is_ready = is_current && servo.desired.is_run() && servo.status.is_up();
    Some(InternalTarget {
        servo: servo.id,
        host: host.name.clone(),
        agent: host.facts.blobs_at,
        rank: is_ready.then_some(distance(host, from)),
        port: None,
        member: None,
    })
}

/// The name leads to the primary. Its read port leads to the nearest standby, and to the primary only if none answers.
fn add_clients_routes(
    state: &State,
    from: &Host,
    row: &ReplicationRow,
    name: &str,
    names: &mut BTreeMap<String, Vec<InternalTarget>>,
) {
    /// Above the ranks that [`target`] gives to hosts that are up, and below those of silent ones.
    const LAST_RESORT: u8 = 2;
    let primary = row.primary().and_then(|member| member_target(state, from, member, MemberUse::Write));
    names.insert(name.to_owned(), primary.into_iter().collect());
    let reader = |(id, member): (&MemberId, &Member)| {
        let is_primary = *id == row.term.primary && row.primary().is_some();
        (is_primary || row.state_of(member).is_some_and(MemberState::is_replicating)).then_some(())?;
        let target = member_target(state, from, member, MemberUse::Read)?;
        let rank = |rank: u8| {
            if rank >= LAST_RESORT {
                rank + 1
            } else if is_primary {
                LAST_RESORT
            } else {
                rank
            }
        };
        Some(InternalTarget { rank: target.rank.map(rank), ..target })
    };
    names.insert(InternalRoutes::key(name, ReplicationRow::READ_PORT), row.members.iter().filter_map(reader).collect());
}

/// Whether it takes the connection is up to its agent, so neither its release nor its health check matters.
fn member_target(state: &State, from: &Host, member: &Member, what_for: MemberUse) -> Option<InternalTarget> {
    let servo = state.servo(member.servo?)?;
    let rank = servo.desired.is_run().then_some(distance(state.host(&servo.host)?, from));
    let (port, member) = ((what_for != MemberUse::Write).then(|| state.engine_of(&servo.app).port()), Some(what_for));
    Some(InternalTarget { rank, port, member, ..target(state, from, servo)? })
}

fn distance(host: &Host, from: &Host) -> u8 {
    u8::from(host.site != from.site) + 2 * u8::from(host.state != HostState::Up)
}
