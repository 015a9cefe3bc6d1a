//! A replicated service as the REST API and the metrics show it.

use pontoon_api::data::replication::{Member, Replication};
use pontoon_api::states::{MemberRole, MemberState, Survives};
use pontoon_core::State;
use pontoon_core::data::replication::{self, Members};
use pontoon_model::{self as model, AppName, HostState, Layout, MemberId, ServoStatus, Standing};
use pontoon_proto::ReportedUsage;

use super::problems;

pub(crate) fn replication(state: &State, app: &AppName, usage: &[ReportedUsage]) -> Option<Replication> {
    let members = Members { state, row: state.replication_of(app)? };
    Some(Replication {
        replicas: members.row.layout.members() as u32,
        strict: members.row.layout == Layout::StrictTwo,
        is_default: members.row.is_default,
        single_copy: members.row.term.protection.has_single_copy(),
        epoch: members.row.term.epoch,
        reason: members.row.why.clone(),
        since: members.row.since,
        serving: members.is_serving(),
        failover_possible: members.can_fail_over(),
        settled: members.is_settled(),
        survives: match members.survives() {
            replication::Survives::Site => Survives::Site,
            replication::Survives::Host => Survives::Host,
            replication::Survives::Nothing => Survives::Nothing,
        },
        members: members.all().map(|(id, row)| member(members, id, row, usage)).collect(),
        survivor: members.survivor().ok(),
        problems: problems::all(state, app),
    })
}

pub(super) fn member(members: Members<'_>, id: MemberId, member: &model::Member, usage: &[ReportedUsage]) -> Member {
    let primary = members.row.primary();
    let lag = |report: &ReportedUsage| report.usage.lag.get(&primary?.servo?)?.get(&id).copied();
    let (state, reason) = state_of(members, member);
    Member {
        id,
        host: member.host.clone(),
        site: members.host(member).map(|host| host.site.clone()),
        servo: members.servo(member).map(|servo| servo.id),
        role: match member.standing {
            _ if primary.is_some() && id == members.row.term.primary => MemberRole::Primary,
            Standing::Voter => MemberRole::Standby,
            Standing::Joining => MemberRole::Joining,
            Standing::Leaving { .. } => MemberRole::Leaving,
        },
        lag_bytes: usage.iter().find_map(lag).filter(|_| matches!(state, MemberState::Streaming | MemberState::Behind)),
        state,
        reason,
    }
}

fn state_of(members: Members<'_>, member: &model::Member) -> (MemberState, Option<String>) {
    use model::MemberState as Reported;
    let reported = member.report.as_ref().map(|report| &report.state);
    let state = match (members.servo(member).map(|servo| &servo.status), reported) {
        _ if !members.host_is(member, HostState::Up) => MemberState::Lost,
        (_, Some(Reported::Broken { why })) => return (MemberState::Broken, Some(why.clone())),
        (None, _) => MemberState::Stopped,
        (Some(ServoStatus::Exited(exit)), _) => return (MemberState::Down, Some(format!("its servo {exit}"))),
        (Some(status), Some(Reported::Down { why })) if status.is_up() => {
            return (MemberState::Down, Some(why.clone()));
        }
        _ => match members.row.state_of(member) {
            Some(Reported::Serving { .. }) => MemberState::Serving,
            Some(Reported::Isolated) => MemberState::Isolated,
            Some(Reported::Streaming) => MemberState::Streaming,
            Some(Reported::CatchingUp) => MemberState::Behind,
            Some(Reported::Connecting) => MemberState::Connecting,
            Some(Reported::Detached { .. }) => MemberState::Detached,
            Some(Reported::Copying) => MemberState::Copying,
            Some(Reported::Rewinding) => MemberState::Rewinding,
            Some(Reported::Starting | Reported::Down { .. } | Reported::Broken { .. }) | None => MemberState::Starting,
        },
    };
    let cannot_connect = member.report.as_ref().and_then(|report| report.notes.cannot_connect.as_ref());
    let is_waiting = matches!(state, MemberState::Detached | MemberState::Copying | MemberState::Connecting);
    (state, cannot_connect.filter(|_| is_waiting).map(|why| format!("it cannot connect to the primary: {why}")))
}
