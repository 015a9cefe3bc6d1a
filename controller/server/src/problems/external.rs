//! Problems with external services: backup storage, certificate authorities, log servers, webhooks and cloud providers.

use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::{State, certificates};
use pontoon_kit::clock;
use pontoon_model::{BackupsRow, LogDrain, PoolRow, Timestamp, Trouble, Webhook};

/// A webhook that has failed fewer times in a row may only be restarting.
const WEBHOOK_FAILURES: u32 = 3;

/// `by_dns`: whether the controllers can order certificates for wildcards.
pub(super) fn all(state: &State, now: Timestamp, by_dns: bool) -> Vec<Problem> {
    let mut problems = Vec::from_iter(state.backups().and_then(|row| overdue_backup(row, now)));
    let expiring = certificates::ending_soon(state, now, by_dns);
    problems.extend(expiring.iter().map(|(host, certificate)| expiring_certificate(host, certificate.ends, now)));
    problems.extend(state.log_drains().into_iter().flat_map(|row| &row.drains).filter_map(failing_drain));
    problems.extend(state.webhooks().into_iter().flat_map(|row| &row.hooks).filter_map(failing_webhook));
    problems.extend(state.pools().flat_map(|pool| [failing_provider(pool), cannot_provision(pool, now)]).flatten());
    problems
}

fn overdue_backup(row: &BackupsRow, now: Timestamp) -> Option<Problem> {
    let hours = row.is_late(now)?.as_secs() / 3600;
    let what = match &row.progress.last {
        Some(_) => format!("the last backup of the cluster is {hours} h old"),
        None => format!("the cluster has had no backup for {hours} h"),
    };
    let why = row.progress.trouble.as_ref().map(|trouble| format!(": {}", trouble.error)).unwrap_or_default();
    let problem = Problem::new(Warning, Kind::BackupOverdue, Problem::CLUSTER, format!("{what}{why}"));
    Some(problem.next_step("see `pontoon backups show`"))
}

fn expiring_certificate(host: &str, expires: Timestamp, now: Timestamp) -> Problem {
    let (severity, verb) = if expires <= now { (Critical, "expired") } else { (Warning, "expires") };
    let message = format!("the HTTPS certificate of {host} {verb} at {}", clock::rfc3339(expires.0 / 1000));
    Problem::new(severity, Kind::CertificateExpiring, host, message)
        .next_step("`pontoon acme show` says why it was not renewed")
}

fn failing_drain((name, drain): (&String, &LogDrain)) -> Option<Problem> {
    let message = format!("log drain {name} cannot deliver logs: {}", drain.trouble.as_ref()?.error);
    let problem = Problem::new(Warning, Kind::LogDrainFailing, name, message);
    Some(problem.next_step("`pontoon log-drain list` shows how many lines were dropped"))
}

fn failing_webhook((name, hook): (&String, &Webhook)) -> Option<Problem> {
    let why = &hook.trouble.as_ref().filter(|trouble| trouble.failures >= WEBHOOK_FAILURES)?.error;
    let problem =
        Problem::new(Warning, Kind::WebhookFailing, name, format!("deliveries to webhook {name} fail: {why}"));
    Some(problem.next_step(format!("check the receiver with `pontoon webhook test {name}`, or remove the webhook")))
}

fn failing_provider(pool: &PoolRow) -> Option<Problem> {
    let (name, why) = (&pool.name, pool.unreachable.as_ref()?);
    let problem = Problem::new(
        Warning,
        Kind::PoolProviderFailing,
        name,
        format!("requests to the provider of pool {name} fail: {why}"),
    );
    Some(problem.next_step(format!("they are retried; see `pontoon pool log {name}`")))
}

fn cannot_provision(pool: &PoolRow, now: Timestamp) -> Option<Problem> {
    let name = &pool.name;
    let Trouble { failures, error, at } = pool.trouble.as_ref().filter(|_| pool.settings.max > 0)?;
    let next_step = if pool.has_given_up() {
        format!("it gave up after {failures} failures; `pontoon pool resize {name}` makes it retry")
    } else if now.since(*at).as_secs() < 3600 {
        format!("see `pontoon pool log {name}`")
    } else {
        // It was not retried, so no host is needed any more.
        return None;
    };
    let message = format!("pool {name} cannot provision a host: {error}");
    Some(Problem::new(Warning, Kind::PoolCannotProvision, name, message).next_step(next_step))
}
