//! The problems of what the cluster needs from others: backups, certificates, log servers and rented machines.

use pontoon_core::{State, certificates};
use pontoon_kit::clock;
use pontoon_model::{BackupsRow, LogDrain, PoolRow, Timestamp, Trouble};

/// `by_dns`: whether the controllers can order certificates for wildcards.
pub(super) fn all(state: &State, now: Timestamp, by_dns: bool) -> Vec<String> {
    let mut problems: Vec<String> = state.backups().and_then(|row| late_backup(row, now)).into_iter().collect();
    let ending = certificates::ending_soon(state, now, by_dns);
    problems.extend(ending.iter().map(|(host, certificate)| ending_certificate(host, certificate.ends, now)));
    problems.extend(state.log_drains().into_iter().flat_map(|row| &row.drains).filter_map(failing_drain));
    problems.extend(state.pools().filter_map(|pool| failing_pool(pool, now)));
    problems
}

fn late_backup(row: &BackupsRow, now: Timestamp) -> Option<String> {
    let hours = row.is_late(now)?.as_secs() / 3600;
    let what = match &row.progress.last {
        Some(_) => format!("the last backup of the cluster is {hours} h old"),
        None => format!("the cluster has had no backup for {hours} h"),
    };
    let why = row.progress.trouble.as_ref().map(|trouble| format!(": {}", trouble.error)).unwrap_or_default();
    Some(format!("{what}{why}; `pontoon backups show` tells more"))
}

fn ending_certificate(host: &str, ends: Timestamp, now: Timestamp) -> String {
    let (verb, at) = (if ends <= now { "expired" } else { "expires" }, clock::rfc3339(ends.0 / 1000));
    format!(
        "the certificate of {host} that browsers get {verb} at {at}; `pontoon acme show` says why there is no newer one"
    )
}

fn failing_drain((name, drain): (&String, &LogDrain)) -> Option<String> {
    let why = &drain.trouble.as_ref()?.error;
    Some(format!("log drain {name} takes no lines: {why}; `pontoon log-drain list` shows how many it has missed"))
}

fn failing_pool(pool: &PoolRow, now: Timestamp) -> Option<String> {
    let name = &pool.name;
    if let Some(why) = &pool.unreachable {
        return Some(format!("pool {name} has trouble with its provider: {why}; the cluster keeps trying"));
    }
    let Trouble { failures, error, at } = pool.trouble.as_ref().filter(|_| pool.settings.max > 0)?;
    if pool.has_given_up() {
        return Some(format!(
            "pool {name} gets no machine: {error}. It has stopped asking after {failures} failures; `pontoon pool resize {name}` lets it \
             try again"
        ));
    }
    // If it was not tried again, no machine is needed any more.
    (now.since(*at).as_secs() < 3600)
        .then(|| format!("pool {name} gets no machine: {error}; `pontoon pool log {name}` tells more"))
}
