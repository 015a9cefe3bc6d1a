//! Drills (docs/decisions/0052): the leader isolates a site, probes the rest, and waits until the site is back.

mod commits;
pub(crate) mod handlers;
mod isolate;
mod prepare;
mod requests;
mod tally;
mod visits;

use std::time::Duration;

use futures_util::future::join_all;
use pontoon_core::State;
use pontoon_core::command::{Advance, NoteDrill};
use pontoon_core::data::replication::Members;
use pontoon_model::operations::Cause;
use pontoon_model::operations::drill::{Drill, Probe, Probed};
use pontoon_model::{HostState, OperationId, SiteName, Timestamp};
use pontoon_proto::members::MembershipRequest;
use pontoon_proto::network::Way;
use tokio::time::{sleep, timeout};

use self::isolate::Isolation;
use self::requests::Entrance;
use self::tally::{PACE, Tally};
use super::Operator;
use crate::machines::controllers::votes;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::Key;

/// The isolated hosts must count as lost after this time. Otherwise the drill would prove nothing.
const NOTICED_WITHIN: Duration = Duration::from_secs(30);
/// A former primary may have to be rewound.
const RETURN_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// For a database to have a primary again, if the drill has stopped early.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

/// A drill whose probes have all succeeded once.
struct Run<'a> {
    operator: &'a Operator,
    id: OperationId,
    site: &'a SiteName,
    entrances: Vec<Entrance>,
    tally: Tally,
}

impl Operator {
    /// Succeeds only on a leader outside the site. Any other hands over, and its successor takes this step again.
    pub(super) async fn lead_outside(&self, state: &State, site: &SiteName) -> ApiResult<()> {
        let is_outside = |id| state.controller(id).is_some_and(|row| row.site != *site);
        if is_outside(self.api.consensus.id()) {
            return Ok(());
        }
        // One behind NAT may reach the site only through the site's own relay.
        let is_dialable = |grpc| self.api.network.relays.way_to_controller(grpc) == Way::Direct;
        let voters = self.api.consensus.members().into_iter().filter(|member| votes(member) && is_outside(member.id));
        let successor = voters.min_by_key(|member| !is_dialable(member.grpc));
        let to = successor.ok_or_else(|| ApiError::conflict(format!("no controller outside {site} votes")))?.name;
        let result =
            self.api.members.carry_out(&MembershipRequest::Transfer { to: Some(to.clone()) }, TRANSFER_TIMEOUT).await;
        Err(ApiError::unavailable(match result {
            Ok(()) => format!("{to} is the leader now, and goes on"),
            Err(error) => format!("{to} is not the leader yet: {error}"),
        }))
    }

    /// Carries out the last step of a drill, and ends it.
    pub(super) async fn drill(&self, id: OperationId, leader_since: Timestamp) {
        let state = self.api.cluster.feed.snapshot();
        let Some((operation, drill)) = state.operation(id).and_then(|row| Some((row, row.plan.drill()?))) else {
            return;
        };
        let result = match leader_since > operation.since {
            true => Err("the leader has changed, which ends the isolation and the probes".to_owned()),
            false => Run::prepare(self, &state, id, drill).await.run().await,
        };
        let ended = match result {
            Ok(()) => self.propose(operation, Advance::Complete).await,
            Err(why) => self.fail(operation, Cause::Other, &why).await,
        };
        if let Err(error) = ended {
            tracing::warn!(operation = %id, error = error.into_detail().message, "cannot store the end of a drill");
        }
    }
}

impl<'a> Run<'a> {
    /// Leaves out what fails even without an isolation.
    async fn prepare(operator: &'a Operator, state: &State, id: OperationId, drill: &'a Drill) -> Self {
        let apps = drill.probes.iter().filter_map(|probe| match &probe.of {
            Probed::Requests(app) => Some(app),
            Probed::Commits(_) | Probed::Changes => None,
        });
        let (entrances, mut unprobed) = Entrance::outside(state, &drill.site, &Vec::from_iter(apps)).await;
        let trying = drill.probes.iter().map(async |probe| match (&probe.of, &probe.by_name) {
            (Probed::Requests(app), Some(name)) => visits::visit(state, app, name).await,
            (Probed::Requests(_), None) if entrances.is_empty() => {
                Err("no balancer outside the site can be dialled".to_owned())
            }
            (Probed::Requests(app), None) => {
                join_all(entrances.iter().map(|one| one.request(state, app))).await.into_iter().collect()
            }
            (Probed::Commits(service), _) => operator.create_probe_table(service).await,
            (Probed::Changes, _) => Ok(()),
        });
        let mut probes = Vec::new();
        for (probe, tried) in drill.probes.iter().zip(join_all(trying).await) {
            match tried {
                Ok(()) => probes.push(probe.clone()),
                Err(why) => unprobed.push(format!("{probe}, which failed before the isolation: {why:.200}")),
            }
        }
        Self { operator, id, site: &drill.site, entrances, tally: Tally::new(probes, unprobed) }
    }

    async fn run(self) -> Result<(), String> {
        if !prepare::proves_something(&self.tally.measured().probes) {
            self.store().await?;
            return Err(format!("no app and no database answers its probe, so {} was not isolated", self.site));
        }
        let probes =
            self.tally.measured().probes.into_iter().enumerate().map(|(position, probe)| self.probe(position, probe));
        let result = tokio::select! {
            result = self.isolate() => result,
            _ = join_all(probes) => Err("it has no probe".to_owned()),
        };
        self.tally.end_probes();
        let counted = self.count_lost_commits().await;
        let stored = self.store().await;
        result.and(counted).and(stored)?;
        self.tally.breach().map_or(Ok(()), Err)
    }

    /// Never returns.
    async fn probe(&self, position: usize, probe: Probe) {
        for attempt in 0..u32::MAX {
            let parts = match &probe.of {
                Probed::Requests(app) => {
                    let state = self.operator.api.cluster.feed.snapshot();
                    match &probe.by_name {
                        Some(name) => vec![visits::visit(&state, app, name).await],
                        None => join_all(self.entrances.iter().map(|entrance| entrance.request(&state, app))).await,
                    }
                }
                Probed::Commits(service) => vec![self.operator.commit(service, attempt).await],
                Probed::Changes => vec![self.store().await],
            };
            self.tally.note(position, attempt, &parts);
            sleep(PACE).await;
        }
    }

    async fn store(&self) -> Result<(), String> {
        let note = NoteDrill { operation: self.id, measured: self.tally.measured() };
        self.operator
            .api
            .cluster
            .propose(Key::none(), note)
            .await
            .map(drop)
            .map_err(|error| error.into_detail().message)
    }

    async fn isolate(&self) -> Result<(), String> {
        let (api, site) = (&self.operator.api, self.site);
        let mut isolation = Isolation::begin(api, &api.cluster.feed.snapshot(), site).await?;
        self.tally.begin_isolation();
        let stopped = tokio::select! {
            () = sleep(Drill::DURATION) => None,
            why = isolation.keep() => Some(why),
            why = self.until_ineffective() => Some(why),
            why = self.until_breach() => Some(format!("it was stopped early, because {why}")),
        };
        isolation.end().await;
        self.tally.end_isolation();
        stopped.map_or(Ok(()), Err)?;
        let is_back = |state: &State| {
            let is_probed = |app: &_| self.tally.probed().contains(&Probed::Commits(Clone::clone(app)));
            let mut services = state.replications().filter(|row| is_probed(&row.app));
            let mut hosts = state.hosts_that_belong().filter(|host| host.site == *site);
            (hosts.all(|host| host.state == HostState::Up) && services.all(|row| Members { state, row }.is_settled()))
                .then_some(())
        };
        let back = api.cluster.until(RETURN_TIMEOUT, is_back).await;
        back.ok_or_else(|| {
            format!("{site} is not fully back after {} minutes; see `pontoon status`", RETURN_TIMEOUT.as_secs() / 60)
        })
    }

    /// Returns if a host of the site is heard from.
    async fn until_ineffective(&self) -> String {
        sleep(NOTICED_WITHIN).await;
        let heard = |state: &State| {
            let host =
                state.hosts_that_belong().find(|host| host.site == *self.site && host.state != HostState::Lost)?;
            Some(format!(
                "{} still sends heartbeats, so the site is not isolated; see its agent's log, and whether something resets iptables there",
                host.name
            ))
        };
        match self.operator.api.cluster.until(Drill::DURATION, heard).await {
            Some(why) => why,
            None => std::future::pending().await,
        }
    }

    async fn until_breach(&self) -> String {
        loop {
            sleep(PACE).await;
            if let Some(why) = self.tally.breach() {
                return why;
            }
        }
    }

    async fn count_lost_commits(&self) -> Result<(), String> {
        let counting = self.tally.probed().into_iter().enumerate().map(async |(position, probed)| {
            let Probed::Commits(service) = probed else { return Ok(()) };
            let reading = async {
                loop {
                    match self.operator.committed(&service).await {
                        Ok(stored) => return stored,
                        Err(_) => sleep(PACE).await,
                    }
                }
            };
            let stored = timeout(READ_TIMEOUT, reading).await.map_err(|_| {
                format!("the probe's commits in {service} cannot be read; see `pontoon db show {service}`")
            })?;
            self.tally.note_stored(position, &stored);
            if let Err(why) = self.operator.drop_probe_table(&service).await {
                tracing::warn!(%service, why, "cannot drop the table pontoon_drill; the next drill does");
            }
            Ok(())
        });
        join_all(counting).await.into_iter().collect()
    }
}
