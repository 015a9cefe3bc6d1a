//! Problems of webhooks.

use pontoon_api::problems::Severity::Warning;
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_model::Webhook;

/// A webhook that has failed fewer times in a row may only be restarting.
const WEBHOOK_FAILURES: u32 = 3;

pub(crate) fn all(state: &State) -> impl Iterator<Item = Problem> {
    state.webhooks().into_iter().flat_map(|row| &row.hooks).filter_map(failing_webhook)
}

fn failing_webhook((name, hook): (&String, &Webhook)) -> Option<Problem> {
    let why = &hook.trouble.as_ref().filter(|trouble| trouble.failures >= WEBHOOK_FAILURES)?.error;
    let problem =
        Problem::new(Warning, Kind::WebhookFailing, name, format!("deliveries to webhook {name} fail: {why}"));
    Some(problem.next_step(format!("check the receiver with `pontoon webhook test {name}`, or remove the webhook")))
}
