//! Lists the controllers with their status, and changes the membership.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::State as Context;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use pontoon_api::query::RemoveControllerQuery;
use pontoon_api::states::ControllerRole;
use pontoon_api::{Controller, ControllerTiming, ErrorCode, MembershipChanged, TransferLeader};
use pontoon_core::State;
use pontoon_core::command::RevokeMachine;
use pontoon_model::{CollectMap, ControllerId, ControllerName, MachineRole, MemoryBytes, SiteName};
use pontoon_proto::{MeasuredReply, MembershipRequest};
use tokio::time::{Instant, sleep};

use super::network::Graph;
use super::problems::controllers::is_voter;
use super::problems::network::open_a_port;
use crate::peers::{PeerStatus, inspect, inspect_all, measure_all};
use crate::rest::Api;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query, Snapshot};
use pontoon_consensus::MemberStatus;
use pontoon_consensus::joining::members::MembersError;

/// How long a request waits for a membership change. After that, the response reports the progress, before a client or
/// proxy times out.
const WAIT: Duration = Duration::from_secs(10);
/// How often it is checked whether controllers have all bundles.
const CHECK_EVERY: Duration = Duration::from_millis(500);

pub(crate) async fn list(Context(api): Context<Api>, Snapshot(state): Snapshot) -> Json<Vec<Controller>> {
    Json(rows(&api, &state).await)
}

/// All controllers with the status that each reports.
pub(crate) async fn rows(api: &Api, state: &State) -> Vec<Controller> {
    let members = api.consensus.members();
    let (mut answers, mut timings) = tokio::join!(ask_all(api), measure_all_others(api));
    let own = inspect(&api.consensus, &api.store, &api.data_dir, api.voter).await;
    let own = PeerStatus { details: own, clock_offset: 0 };
    answers.insert(api.consensus.id(), own);
    timings.insert(api.consensus.id(), api.consensus.timing().into());
    let leader = members.iter().find(|member| member.role == "leader").map(|member| member.id);
    let end = leader.and_then(|leader| Some(answers.get(&leader)?.details.last));
    let mut rows: Vec<Controller> = state
        .controllers()
        .map(|row| {
            let member = members.iter().find(|member| member.id == row.id);
            let answer = answers.get(&row.id);
            let details = answer.map(|answer| &answer.details);
            Controller {
                id: row.id.to_string(),
                name: row.name.to_string(),
                site: row.site.clone(),
                role: member.map_or(ControllerRole::Removed, |member| member.role.into()),
                grpc: row.grpc.to_string(),
                rest: row.rest.to_string(),
                matched: member.and_then(|member| member.matched),
                reachable: answer.is_some(),
                version: details.map(|details| details.version.clone()),
                term: details.map(|details| details.term),
                applied: details.map(|details| details.applied),
                lag: details.and_then(|details| Some(end?.saturating_sub(details.applied))),
                free_disk: details.map(|details| MemoryBytes(details.free_disk)),
                feature_level: details.map(|details| details.feature_level),
                clock_offset_ms: answer.map(|answer| answer.clock_offset),
                missing_blobs: details.map(|details| details.missing_blobs),
                wants_vote: details.is_some_and(|details| details.wants_vote),
                disk_full: details.is_some_and(|details| details.is_disk_full),
                timing: timings.get(&row.id).map(|reply| timing(row.id, reply, leader.and_then(|id| timings.get(&id)))),
                warnings: timings
                    .get(&row.id)
                    .and_then(|reply| too_short(row.name.as_str(), reply))
                    .into_iter()
                    .collect(),
            }
        })
        .collect();
    warn_of_shared_sites(&mut rows);
    rows
}

async fn measure_all_others(api: &Api) -> BTreeMap<ControllerId, MeasuredReply> {
    measure_all(api.consensus.id(), &api.members.peers.others()).await.into_iter().collect_map()
}

/// The timing that a controller reports, and the round trip that the leader has measured to it.
fn timing(id: ControllerId, reply: &MeasuredReply, leader: Option<&MeasuredReply>) -> ControllerTiming {
    let round_trips = leader.map(|leader| leader.round_trips_us.as_slice()).unwrap_or_default();
    ControllerTiming {
        auto: reply.auto,
        heartbeat_ms: reply.heartbeat_us / 1_000,
        election_min_ms: reply.election_min_us / 1_000,
        election_max_ms: reply.election_max_us / 1_000,
        flush_us: reply.flush_us,
        round_trip_us: round_trips.iter().find(|(measured, _)| *measured == id).map(|(_, took)| *took),
    }
}

/// The warning about a controller whose timing is too short.
fn too_short(name: &str, reply: &MeasuredReply) -> Option<String> {
    reply.warning.as_ref().map(|warning| format!("the timing of controller {name} is too short: {warning}"))
}

async fn ask_all(api: &Api) -> BTreeMap<ControllerId, PeerStatus> {
    let results = inspect_all(api.consensus.id(), &api.members.peers.others()).await;
    results.into_iter().filter_map(|result| Some((result.id, result.answer?))).collect_map()
}

/// Warns about voters in the same site, which may fail together.
fn warn_of_shared_sites(rows: &mut [Controller]) {
    let voters = rows.iter().filter(|row| is_voter(row)).count();
    let mut sites: BTreeMap<SiteName, Vec<String>> = BTreeMap::new();
    for row in rows.iter().filter(|row| is_voter(row)) {
        sites.entry(row.site.clone()).or_default().push(row.name.clone());
    }
    for row in rows.iter_mut().filter(|row| is_voter(row)) {
        let Some(together) = sites.get(&row.site).filter(|together| together.len() > 1) else { continue };
        let left = voters - together.len();
        let then = match left > voters / 2 {
            true => "the others keep working",
            false => "nothing can be changed until it is back",
        };
        row.warnings.push(format!(
            "{} are all in site {}: when it fails, {left} of {voters} voters are left, and {then}",
            together.join(", "),
            row.site
        ));
    }
}

/// Removes a member and then revokes its key, so that it can no longer act as a controller.
pub(crate) async fn remove(
    Context(api): Context<Api>,
    key: Key,
    Path(name): Path<ControllerName>,
    Query(RemoveControllerQuery { force, keep_trust }): Query<RemoveControllerQuery>,
) -> ApiResult<Response> {
    if let Some(successor) = successor_of_only_voter(&api, &name).await {
        match api.members.carry_out(&MembershipRequest::Promote { name: successor }, WAIT).await {
            Ok(()) => return Ok(in_progress(format!("the other controller votes now, and takes the place of {name}"))),
            other => return carried_out(other),
        }
    }
    let members = api.consensus.members();
    if !force && members.iter().any(|member| member.name == name && votes(member)) {
        let stay: Vec<ControllerId> =
            members.iter().filter(|member| member.name != name && votes(member)).map(|member| member.id).collect();
        check_not_relaying(&api, &name).await?;
        if let Some(how_far) = wait_for_blobs(&api, &stay).await {
            return Ok(in_progress(format!(
                "before {name} is removed, a majority of the others must have its bundles: {how_far}"
            )));
        }
    }
    let revocation = RevokeMachine { role: MachineRole::Controller, name: name.to_string() };
    let must_revoke = |api: &Api| {
        api.cluster.feed.snapshot().trust().machine(MachineRole::Controller, &revocation.name).is_some() && !keep_trust
    };
    match api.members.carry_out(&MembershipRequest::Remove { name, force }, WAIT).await {
        Ok(()) => {}
        // Already removed by an earlier request whose answer was lost, or with --keep-trust: only the revocation is
        // left.
        Err(MembersError::Unknown(_)) if must_revoke(&api) => {}
        other => return carried_out(other),
    }
    // A certificate that was issued elsewhere is not recorded until it is renewed, so there may be nothing to revoke.
    let revoked = must_revoke(&api);
    if revoked {
        api.cluster.propose(key, revocation).await?;
    }
    Ok(Json(MembershipChanged { done: true, how_far: None, revoked }).into_response())
}

/// The controller that waits for a third, if `name` is the only voter.
async fn successor_of_only_voter(api: &Api, name: &ControllerName) -> Option<ControllerName> {
    if !api.consensus.members().iter().all(|member| votes(member) == (member.name == *name)) {
        return None;
    }
    rows(api, &api.cluster.feed.snapshot()).await.into_iter().find(|row| row.wants_vote)?.name.parse().ok()
}

/// Raft would accept the removal, since the others answer through this controller until it is gone.
async fn check_not_relaying(api: &Api, name: &ControllerName) -> ApiResult<()> {
    let graph = Graph::gather(api).await;
    let cut_off = graph.cut_off_without(name.as_str()).into_iter().filter(|(role, _)| *role == MachineRole::Controller);
    let cut_off: Vec<_> = cut_off.map(|(_, name)| name.as_str()).collect();
    if cut_off.is_empty() {
        return Ok(());
    }
    let (names, next) = (cut_off.join(", "), open_a_port(&cut_off));
    let message = format!("{name} was not removed, because {names} reach other controllers only through it; {next}");
    Err(ApiError::conflict(message))
}

pub(crate) async fn promote(Context(api): Context<Api>, Path(name): Path<ControllerName>) -> ApiResult<Response> {
    let members = api.consensus.members();
    let learner = members.iter().find(|member| member.name == name && !votes(member)).map(|member| member.id);
    if let Some(how_far) = wait_for_blobs(&api, learner.as_slice()).await {
        return Ok(in_progress(format!("before {name} votes, it must have all bundles: {how_far}")));
    }
    carry_out(&api, MembershipRequest::Promote { name }).await
}

pub(crate) async fn demote(Context(api): Context<Api>, Path(name): Path<ControllerName>) -> ApiResult<Response> {
    let stay: Vec<ControllerId> = api
        .consensus
        .members()
        .iter()
        .filter(|member| member.name != name && votes(member))
        .map(|member| member.id)
        .collect();
    if let Some(how_far) = wait_for_blobs(&api, &stay).await {
        return Ok(in_progress(format!("before {name} stops voting, the other must have all bundles: {how_far}")));
    }
    carry_out(&api, MembershipRequest::Demote { name }).await
}

pub(crate) async fn transfer(
    Context(api): Context<Api>,
    Json(TransferLeader { to }): Json<TransferLeader>,
) -> ApiResult<Response> {
    carry_out(&api, MembershipRequest::Transfer { to }).await
}

pub(crate) fn votes(member: &MemberStatus) -> bool {
    member.role != "learner"
}

/// Waits until a majority of `these` has every source and bundle that the state refers to. After [`WAIT`], returns
/// which ones are still missing. Returns at once if no majority answers: then the leader decides whether the change is
/// safe.
async fn wait_for_blobs(api: &Api, these: &[ControllerId]) -> Option<String> {
    let deadline = Instant::now() + WAIT;
    loop {
        let answers = ask_all(api).await;
        let (mut lacking, mut answered) = (Vec::new(), 0);
        for member in api.consensus.members().iter().filter(|member| these.contains(&member.id)) {
            let missing = match answers.get(&member.id) {
                Some(answer) => answer.details.missing_blobs,
                None if member.id == api.consensus.id() => {
                    inspect(&api.consensus, &api.store, &api.data_dir, api.voter).await.missing_blobs
                }
                None => continue,
            };
            answered += 1;
            if missing > 0 {
                lacking.push(format!("{} is still fetching {missing}", member.name));
            }
        }
        let majority = these.len() / 2 + 1;
        if answered < majority || answered - lacking.len() >= majority {
            return None;
        }
        if Instant::now() >= deadline {
            return Some(lacking.join(", "));
        }
        sleep(CHECK_EVERY).await;
    }
}

async fn carry_out(api: &Api, request: MembershipRequest) -> ApiResult<Response> {
    carried_out(api.members.carry_out(&request, WAIT).await)
}

fn carried_out(result: Result<(), MembersError>) -> ApiResult<Response> {
    match result {
        Ok(()) => Ok(Json(MembershipChanged { done: true, how_far: None, revoked: false }).into_response()),
        Err(MembersError::Refused(why)) => Err(ApiError::new(ErrorCode::Conflict, why)),
        Err(MembersError::Unknown(why)) => Err(ApiError::not_found(why)),
        Err(MembersError::NoLeader(why)) => Err(ApiError::unavailable(why)),
        Err(MembersError::NotDone(how_far)) => Ok(in_progress(how_far)),
    }
}

fn in_progress(how_far: String) -> Response {
    (StatusCode::ACCEPTED, Json(MembershipChanged { done: false, how_far: Some(how_far), revoked: false }))
        .into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machines::problems::controllers::tests::row;

    fn warnings(rows: &[(&str, &str, &str)]) -> Vec<String> {
        let mut rows: Vec<_> = rows.iter().map(|(name, site, role)| row(name, site, role)).collect();
        warn_of_shared_sites(&mut rows);
        rows.into_iter().flat_map(|row| row.warnings).collect()
    }

    #[test]
    fn a_timing_is_shown_with_what_the_leader_measured() {
        let reply = MeasuredReply {
            flush_us: 7,
            heartbeat_us: 250_000,
            election_min_us: 750_000,
            election_max_us: 1_250_000,
            auto: false,
            round_trips_us: vec![(ControllerId(1), 5)],
            warning: Some("it is".into()),
        };
        let leader = MeasuredReply { round_trips_us: vec![(ControllerId(2), 80_000)], ..reply.clone() };
        let shown = timing(ControllerId(2), &reply, Some(&leader));
        assert_eq!((shown.round_trip_us, shown.election_max_ms, shown.flush_us), (Some(80_000), 1_250, 7));
        assert_eq!(timing(ControllerId(1), &leader, Some(&leader)).round_trip_us, None);
        assert_eq!(too_short("b", &reply).unwrap(), "the timing of controller b is too short: it is");
    }

    #[test]
    fn voters_that_fail_together_are_named_with_what_is_left() {
        assert!(warnings(&[("a", "x", "leader"), ("b", "y", "voter"), ("c", "y", "learner")]).is_empty());
        let two = warnings(&[("a", "x", "leader"), ("b", "y", "voter"), ("c", "y", "voter")]);
        assert_eq!(two.len(), 2, "one for each");
        assert_eq!(
            two[0],
            "b, c are all in site y: when it fails, 1 of 3 voters are left, and nothing can be changed until it is back"
        );
        let five =
            [("a", "x", "leader"), ("b", "y", "voter"), ("c", "y", "voter"), ("d", "z", "voter"), ("e", "w", "voter")];
        assert!(warnings(&five)[0].ends_with("3 of 5 voters are left, and the others keep working"));
    }
}
