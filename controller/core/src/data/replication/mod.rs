//! What the state says about a replicated service: which members can be counted on, where new ones go, and their orders. The
//! decisions are in `plan/replication`.

mod apply;
mod ballot;
pub(crate) mod plan;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_model::{
    AppName, BalancerName, Engine, Host, HostName, HostState, Layout, Member, MemberId, MemberNotes, MemberOrders,
    MemberState, MemoryBytes, Protection, Reach, ReplicationRow, Secret, SecretPlace, ServiceSettings, Servo,
    ServoStatus, SiteName, Stage, Standing, WalPosition, Zone,
};

use super::{protection, recovery, volumes};
use crate::outcome::Rejected;
use crate::placement;
use crate::state::State;

/// The restarts after which a server that has not come up counts as down.
const CRASH_LOOP: u32 = 3;

/// A replicated service in a state.
#[derive(Clone, Copy)]
pub struct Members<'a> {
    pub state: &'a State,
    pub row: &'a ReplicationRow,
}

/// The largest failure that loses no commit and needs no person.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Survives {
    Nothing,
    Host,
    Site,
}

impl<'a> Members<'a> {
    pub fn all(self) -> impl Iterator<Item = (MemberId, &'a Member)> + Clone {
        self.row.members.iter().map(|(id, member)| (*id, member))
    }

    /// Those that may have acknowledged a commit.
    pub fn voters(self) -> impl Iterator<Item = (MemberId, &'a Member)> + Clone {
        self.all().filter(|(_, member)| member.standing != Standing::Joining)
    }

    /// The voters other than the primary, or the former one.
    pub fn standbys(self) -> impl Iterator<Item = (MemberId, &'a Member)> + Clone {
        self.voters().filter(move |(id, _)| *id != self.row.term.primary)
    }

    /// The voters that count in an election, and can win it.
    pub fn electors(self) -> impl Iterator<Item = (MemberId, &'a Member)> + Clone {
        let term = self.row.term;
        self.voters().filter(move |(id, _)| *id == term.primary || !term.protection.has_single_copy())
    }

    /// The reports that an election needs. A commit is in two voters, so all but one have every commit between them, and the one that
    /// is left cannot acknowledge another.
    pub fn quorum(self) -> usize {
        let missing = usize::from(self.row.term.protection != Protection::Unknown);
        self.electors().count().saturating_sub(missing).max(1)
    }

    /// How many standbys must run for the primary to be replaced.
    pub fn successors(self) -> usize {
        self.quorum().max(self.row.layout.standbys())
    }

    /// Whether every acknowledged commit is in two voters, and no switchover or election is under way.
    pub fn is_protected(self) -> bool {
        (self.row.term.stage, self.row.term.protection) == (Stage::Protected, Protection::Full)
    }

    pub fn host(self, member: &Member) -> Option<&'a Arc<Host>> {
        self.state.host(&member.host)
    }

    pub fn host_is(self, member: &Member, state: HostState) -> bool {
        self.host(member).map_or(HostState::Lost, |host| host.state) == state
    }

    pub fn is_drained(self, member: &Member) -> bool {
        self.host(member).is_some_and(|host| host.facts.drained_since.is_some())
    }

    /// Its servo, if that should run.
    pub fn servo(self, member: &Member) -> Option<&'a Arc<Servo>> {
        self.state.servo(member.servo?).filter(|servo| servo.desired.is_run())
    }

    /// Whether its container runs, on a host that is heard from.
    pub fn is_present(self, member: &Member) -> bool {
        let runs = |servo: &Arc<Servo>| !matches!(servo.status, ServoStatus::Exited(_));
        self.host_is(member, HostState::Up) && self.servo(member).is_some_and(runs)
    }

    /// What it has reported in this epoch, if it is present.
    pub fn state_of(self, member: &'a Member) -> Option<&'a MemberState> {
        self.row.state_of(member).filter(|_| self.is_present(member))
    }

    /// The members that have reported, each with its notes.
    pub fn notes(self) -> impl Iterator<Item = (&'a Member, &'a MemberNotes)> {
        self.row.members.values().filter_map(|member| Some((member, &member.report.as_ref()?.notes)))
    }

    /// Whatever the epoch: it never recovers.
    pub fn is_broken(self, member: &Member) -> bool {
        member.report.as_ref().is_some_and(|report| matches!(report.state, MemberState::Broken { .. }))
    }

    /// Whether it has reported that, or its server keeps exiting before its agent can find out.
    pub(crate) fn is_down(self, member: &Member) -> bool {
        match member.report.as_ref().map(|report| &report.state) {
            None | Some(MemberState::Starting) => self.servo(member).is_some_and(|servo| servo.restarts >= CRASH_LOOP),
            Some(state) => state.trouble().is_some(),
        }
    }

    /// Whether it would report its position if an election began now.
    pub fn can_report(self, member: &Member) -> bool {
        let is_unable = |state: &MemberState| {
            state.trouble().is_some() || matches!(state, MemberState::Rewinding | MemberState::Copying)
        };
        self.is_present(member) && !member.report.as_ref().is_some_and(|report| is_unable(&report.state))
    }

    /// Whether it is the serving primary, or a voter that keeps up with it.
    pub fn is_well(self, member: &'a Member) -> bool {
        let is_current = matches!(self.state_of(member), Some(MemberState::Serving { .. } | MemberState::Streaming));
        is_current && member.standing == Standing::Voter
    }

    pub fn position(self, member: &'a Member) -> Option<WalPosition> {
        match self.state_of(member)? {
            MemberState::Detached { position, .. } => Some(*position),
            _ => None,
        }
    }

    /// The newest revision that the primary has confirmed.
    pub fn confirmed(self) -> Option<u32> {
        match self.state_of(self.row.primary()?)? {
            MemberState::Serving { confirmed } => *confirmed,
            _ => None,
        }
    }

    pub fn is_serving(self) -> bool {
        self.row.primary().is_some_and(|primary| matches!(self.state_of(primary), Some(MemberState::Serving { .. })))
    }

    /// Whether the standbys could elect a primary among them.
    pub fn can_fail_over(self) -> bool {
        let replicating =
            self.standbys().filter(|(_, member)| self.state_of(member).is_some_and(MemberState::is_replicating));
        self.is_protected() && self.is_serving() && replicating.count() >= self.successors()
    }

    /// Whether it has exactly its members, all well, and none is about to be replaced.
    pub fn is_settled(self) -> bool {
        let is_final = |(_, member): (_, &'a Member)| self.is_well(member) && !self.is_provisional(member);
        let is_complete = self.row.members.len() == self.row.layout.members();
        self.can_fail_over() && is_complete && self.all().all(is_final) && self.returning_member().is_none()
    }

    /// Whether its servo is that of the single server, and is to be replaced. Nobody has asked for a default standby,
    /// so its primary keeps its connections.
    fn is_provisional(self, member: &Member) -> bool {
        member.standalone && !self.row.is_default
    }

    /// Whether a switchover would have no other reason than a new servo for the primary.
    fn only_restarts_primary(self) -> bool {
        let is_outdated = |primary| !plan::servos::is_current(self, primary);
        self.row.primary().is_some_and(|primary| is_outdated(primary) && !plan::servos::must_hand_over(self, primary))
    }

    /// The standby that is to be the primary again, as it was before its restart.
    fn returning_member(self) -> Option<&'a Member> {
        self.row.members.get(&self.row.returns_to?).filter(|member| !plan::servos::must_hand_over(self, member))
    }

    pub fn survives(self) -> Survives {
        match self.can_fail_over() && self.row.layout != Layout::StrictTwo {
            false => Survives::Nothing,
            true if self.sites(self.voters()).len() == self.voters().count() => Survives::Site,
            true => Survives::Host,
        }
    }

    pub fn sites(self, members: impl Iterator<Item = (MemberId, &'a Member)>) -> BTreeSet<&'a SiteName> {
        members.filter_map(|(_, member)| Some(&self.host(member)?.site)).collect()
    }

    /// Whether a single server has just become the first member. It runs as before, but has not reported yet.
    pub fn is_adopting(self) -> bool {
        let is_new = |primary: &Member| primary.standalone && primary.report.is_none() && self.is_present(primary);
        self.row.term.stage == Stage::Single && self.row.primary().is_some_and(is_new)
    }

    /// The member that a forced failover would keep, or why there is to be none.
    pub fn survivor(self) -> Result<MemberId, Rejected> {
        let app = &self.row.app;
        if self.is_serving() || self.is_adopting() {
            return Err(Rejected::conflict(format!(
                "{app} is serving, so there is nothing to force; `pontoon restart --app {app}` switches over to a standby"
            )));
        }
        let left = self.voters().filter(|(_, member)| self.can_report(member));
        if self.electors().filter(|(_, member)| self.can_report(member)).count() >= self.quorum()
            && (left.clone().count() >= 2 || self.row.may_commit_alone())
            && !matches!(self.row.term.stage, Stage::Single | Stage::Securing)
            && self.waits_for().is_empty()
        {
            return Err(Rejected::conflict(format!(
                "{app} has enough members to recover by itself; see `pontoon db show {app}`"
            )));
        }
        let best = left.max_by_key(|(id, member)| (self.position(member), *id == self.row.term.primary));
        best.map(|(id, _)| id).ok_or_else(|| {
            Rejected::conflict(recovery::advice_without_members(self.state, app).within(|step| {
                format!("no member of {app} can run; `pontoon db show {app}` says why. If their data is lost, {step}")
            }))
        })
    }

    /// The best host for another member: one in none of these sites, and then one that can be dialled. It may be that of a member that is given up.
    pub(crate) fn host_for_another(
        self,
        kept: &BTreeSet<&SiteName>,
        given_up: &BTreeSet<MemberId>,
    ) -> Result<&'a Arc<Host>, String> {
        let app = &self.row.app;
        let first = self.row.members.get(&self.row.term.primary).and_then(|primary| self.host(primary));
        let is_taken = |host: &Host| self.all().any(|(id, member)| member.host == host.name && !given_up.contains(&id));
        let memory = volumes::loader_size(self.state, app).memory;
        let mut hosts = fitting(self.state, app, memory, first, self.row.layout)?;
        hosts.retain(|host| !is_taken(host));
        let distance = |host: &Host| protection::distance(self.state, first.map(|first| &first.site), &host.site);
        let rank = |host: &Host| (kept.contains(&host.site), is_home(self.state, host), distance(host));
        let best = hosts.into_iter().min_by_key(|host| rank(host));
        best.ok_or_else(|| format!("no host without a member has room for {app}"))
    }
}

/// The hosts that could run a member beside one on `first`, those with the most free memory first. PostgreSQL does not replicate
/// between architectures.
fn fitting<'a>(
    state: &'a State,
    app: &AppName,
    memory: MemoryBytes,
    first: Option<&Arc<Host>>,
    layout: Layout,
) -> Result<Vec<&'a Arc<Host>>, String> {
    let mut hosts = volumes::hosts_for(state, app, memory, None, first.map(|host| &host.name))
        .map_err(|rejected| rejected.message)?;
    let first = first.filter(|_| state.engine_of(app) == Engine::Postgres);
    hosts.retain(|host| {
        knows(host, layout) && first.is_none_or(|first| first.facts.architecture == host.facts.architecture)
    });
    hosts.retain(|host| !state.protection().sites.is_too_full(&host.name, app));
    hosts.sort_by_key(|host| Reverse(placement::free(state, host)));
    Ok(hosts)
}

/// Whether the balancer on its machine is known to be behind NAT. The state has that if it is configured, or with name servers.
pub fn is_home(state: &State, host: &Host) -> bool {
    let Ok(name) = host.name.as_str().parse::<BalancerName>() else { return false };
    let is_server = |zone: &Arc<Zone>| zone.balancers.get(&name).is_some_and(|balancer| balancer.is_name_server);
    let is_left_out = |zone: &Arc<Zone>| !zone.balancers.is_empty() && !is_server(zone);
    state
        .edge()
        .peer(&name)
        .is_some_and(|peer| peer.reach == Reach::DialsOut || state.edge().zone().is_some_and(is_left_out))
}

/// Whether its agent can run a member.
fn knows(host: &Host, layout: Layout) -> bool {
    if layout == Layout::Three { !host.predates_groups() } else { !host.predates_two_members() }
}

/// Refuses unless a service on `first` could get all its members now.
pub fn check_room(
    state: &State,
    app: &AppName,
    first: &HostName,
    memory: MemoryBytes,
    layout: Layout,
) -> Result<(), Rejected> {
    let members = state.replication_of(app).into_iter().flat_map(|row| row.members.values());
    let mut hosts = BTreeSet::from_iter(members.map(|member| &member.host).chain([first]));
    if let Some(old) = hosts.iter().find(|name| state.host(name).is_some_and(|host| !knows(host, layout))) {
        return Err(Rejected::conflict(format!("the agent of {old} is too old to run a member of {app}; upgrade it")));
    }
    let why = match fitting(state, app, memory, state.host(first), layout) {
        Ok(others) => {
            hosts.extend(others.into_iter().map(|host| &host.name));
            String::new()
        }
        Err(why) => format!(" ({why})"),
    };
    let (found, wanted) = (hosts.len(), layout.members());
    let fewer = if found == 2 { "ask for 2 replicas, " } else { "" };
    match found >= wanted {
        true => Ok(()),
        false => Err(Rejected::conflict(format!(
            "{wanted} replicas need as many hosts, but only {found} can run {app}{why}. Each needs {memory} of free \
             memory, disk space for its data, the architecture of {first} and an up-to-date agent; \
             {fewer}add a host, or see `pontoon host list`"
        ))),
    }
}

/// `None` if the servo is no member. The password is the app's, because the release of the first member may be older than that.
pub(crate) fn orders<E>(
    state: &State,
    servo: &Servo,
    mut open: impl FnMut(&SecretPlace, &Secret) -> Result<String, E>,
) -> Result<Option<MemberOrders>, E> {
    let Some(row) = state.replicated(&servo.app) else { return Ok(None) };
    let Some((id, member)) = row.member_with(servo.id) else { return Ok(None) };
    // As in the recipe.
    let names = [ServiceSettings::REPLICATION_PASSWORD, ServiceSettings::PASSWORD];
    let sealed = state.app(&servo.app).and_then(|app| names.iter().find_map(|name| app.env.get_key_value(*name)));
    let password =
        sealed.map(|(name, value)| open(&SecretPlace::Env { app: servo.app.clone(), name: name.clone() }, value));
    let stays = |(id, member): &(&MemberId, &Member)| {
        **id != row.term.primary && !matches!(member.standing, Standing::Leaving { .. })
    };
    Ok(Some(MemberOrders {
        member: id,
        term: row.term,
        votes: member.standing == Standing::Voter,
        standalone: member.standalone,
        standbys: row.members.iter().filter(stays).map(|(id, _)| *id).collect(),
        password: password.transpose()?.unwrap_or_default(),
        may_commit_alone: row.layout == Layout::Two || row.may_commit_alone(),
        engine: state.engine_of(&servo.app),
    }))
}
