//! Problems of cloud pools.

use pontoon_api::problems::Severity::Warning;
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_model::{PoolRow, Timestamp, Trouble};

pub(crate) fn all(state: &State, now: Timestamp) -> impl Iterator<Item = Problem> {
    state.pools().flat_map(move |pool| [failing_provider(pool), cannot_provision(pool, now)]).flatten()
}

fn failing_provider(pool: &PoolRow) -> Option<Problem> {
    let (name, why) = (&pool.name, pool.unreachable.as_ref()?);
    let problem = Problem::new(
        Warning,
        Kind::PoolProviderFailing,
        name,
        format!("requests to the provider of pool {name} fail: {why}"),
    );
    Some(problem.next_step(format!("they are retried; see `pontoon pool logs {name}`")))
}

fn cannot_provision(pool: &PoolRow, now: Timestamp) -> Option<Problem> {
    let name = &pool.name;
    let Trouble { failures, error, at } = pool.trouble.as_ref().filter(|_| pool.settings.max > 0)?;
    let next_step = if pool.has_given_up() {
        format!("it gave up after {failures} failures; `pontoon pool resize {name}` makes it retry")
    } else if now.since(*at).as_secs() < 3600 {
        format!("see `pontoon pool logs {name}`")
    } else {
        // It was not retried, so no host is needed any more.
        return None;
    };
    let message = format!("pool {name} cannot provision a host: {error}");
    Some(Problem::new(Warning, Kind::PoolCannotProvision, name, message).next_step(next_step))
}
