//! Delivers notices to webhooks, in order and at least once, and announces certificates that expire soon.
//!
//! Each webhook has at most one delivery in flight, in a task of its own, so a slow one delays no other.

use std::collections::HashMap;
use std::time::Duration;

use pontoon_consensus::{Proposer, StateFeed};
use pontoon_core::command::{Announce, NoteDelivery};
use pontoon_core::traffic::certificates;
use pontoon_core::{Command, State};
use pontoon_kit::clock::rfc3339;
use pontoon_kit::next_tick;
use pontoon_model::{Notice, Secret, Timestamp, Trouble, Webhook};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::deliver;
use crate::leader::{LeaderTask, Term};
use crate::sealing::SealingKeys;

const CHECK_EVERY: Duration = Duration::from_secs(1);
const CERTIFICATES_EVERY: Duration = Duration::from_secs(3600);
/// The pause after the first failure; it doubles with each.
const FIRST_PAUSE: Duration = Duration::from_secs(5);
const LONGEST_PAUSE: Duration = Duration::from_secs(3600);
/// The pause after a delivery whose result could not be recorded.
const UNRECORDED_PAUSE: Duration = Duration::from_secs(30);
/// Older notices are given up: nobody wants to hear of them any more.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone)]
pub(crate) struct WebhookSender {
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
    pub(crate) sealing: SealingKeys,
    /// Whether the controllers can order certificates for wildcards.
    pub(crate) by_dns: bool,
}

impl LeaderTask for WebhookSender {
    const NAME: &'static str = "webhook delivery";

    async fn lead(&mut self, _: &Term) {
        // By name and URL: a delivery to a webhook that is replaced or removed is aborted.
        let mut in_flight: HashMap<String, (Secret, AbortOnDropHandle<()>)> = HashMap::new();
        let mut certificates_at = Instant::now();
        loop {
            next_tick(CHECK_EVERY).await;
            // Before the state is read, so that it has the results of these.
            in_flight.retain(|_, (_, task)| !task.is_finished());
            let Some(row) = self.feed.look(|state| state.webhooks().cloned()) else {
                in_flight.clear();
                continue;
            };
            in_flight.retain(|name, (url, _)| row.hooks.get(name).is_some_and(|hook| hook.url == *url));
            let now = self.feed.now();
            for (name, hook) in row.hooks.iter().filter(|(_, hook)| is_due(hook, now)) {
                if let Some(next) = next(hook, &row.notices, now).filter(|_| !in_flight.contains_key(name)) {
                    let task = pontoon_kit::spawn(self.clone().advance(name.clone(), hook.clone(), next));
                    in_flight.insert(name.clone(), (hook.url.clone(), AbortOnDropHandle::new(task)));
                }
            }
            if certificates_at <= Instant::now() {
                certificates_at = Instant::now() + CERTIFICATES_EVERY;
                self.announce_certificates().await;
            }
        }
    }
}

impl WebhookSender {
    /// Sends or skips, and records the result.
    async fn advance(self, name: String, hook: Webhook, next: Next) {
        let (upto, trouble) = match next {
            // Only a delivery shows that the webhook works again.
            Next::Skip(id) => (id, hook.trouble),
            Next::Send(notice) => match deliver(&self.sealing, &name, &hook, &notice).await {
                Ok(()) => (notice.id, None),
                Err(error) => {
                    tracing::info!(%error, webhook = name, "a delivery failed; retrying later");
                    let failures = hook.trouble.map_or(0, |trouble| trouble.failures).saturating_add(1);
                    (0, Some(Trouble { failures, error, at: self.feed.now() }))
                }
            },
        };
        let is_replaced =
            |state: &State| state.webhooks().and_then(|row| row.hooks.get(&name)).is_none_or(|now| now.url != hook.url);
        if !self.feed.look(is_replaced) && !self.propose(NoteDelivery { name, upto, trouble }.into()).await {
            // The same notice is due again, and must not flood the receiver.
            sleep(UNRECORDED_PAUSE).await;
        }
    }

    async fn announce_certificates(&self) {
        let now = self.feed.now();
        for (host, certificate) in certificates::ending_soon(&self.feed.snapshot(), now, self.by_dns) {
            let ends = rfc3339(self.feed.to_local_time(certificate.ends) / 1000);
            let announce = Announce {
                key: format!("certificate/{}/{host}", certificate.fingerprint),
                event: Webhook::CERTIFICATE_ENDS.to_owned(),
                text: format!(
                    "the HTTPS certificate of {host} expires at {ends}; `pontoon acme show` says why it was not renewed"
                ),
                details: [("host".to_owned(), host), ("ends".to_owned(), ends)].into(),
                app: None,
            };
            self.propose(announce.into()).await;
        }
    }

    /// Returns whether the command was committed.
    async fn propose(&self, command: Command) -> bool {
        match self.proposer.propose(command).await {
            Ok((_, index)) => {
                // Waits until this controller has applied it, so that nothing is sent twice without need.
                drop(tokio::time::timeout(CHECK_EVERY, self.feed.at(index)).await);
                true
            }
            Err(error) => {
                tracing::debug!(%error, "could not record a delivery; the webhook may get the event again");
                false
            }
        }
    }
}

/// Whether the pause after the webhook's last failure is over.
fn is_due(hook: &Webhook, now: Timestamp) -> bool {
    hook.trouble.as_ref().is_none_or(|trouble| now.since(trouble.at) >= pause_after(trouble.failures))
}

fn pause_after(failures: u32) -> Duration {
    pontoon_model::backoff(failures, FIRST_PAUSE, LONGEST_PAUSE)
}

#[derive(Debug, PartialEq, Eq)]
enum Next {
    Send(Notice),
    /// All up to this one are not for this webhook, or too old.
    Skip(u64),
}

/// What is next for a webhook; `None` if it has everything.
fn next(hook: &Webhook, notices: &[Notice], now: Timestamp) -> Option<Next> {
    let mut waiting = notices.iter().filter(|notice| notice.id > hook.upto);
    let is_wanted =
        |notice: &&Notice| hook.wants(&notice.event, notice.app.as_ref()) && now.since(notice.at) < GIVEN_UP_AFTER;
    let last = waiting.clone().next_back()?.id;
    Some(waiting.find(is_wanted).cloned().map_or(Next::Skip(last), Next::Send))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notice(id: u64, at: u64, event: &str) -> Notice {
        let (at, event) = (Timestamp(at), event.to_owned());
        Notice { id, at, event, app: None, text: String::new(), details: Default::default() }
    }

    #[test]
    fn a_webhook_gets_what_it_wants_in_order_and_nothing_old() {
        let events = [Webhook::HOST_LOST.to_owned()].into();
        let hook = |upto| Webhook {
            url: "".into(),
            key: "".into(),
            events: Clone::clone(&events),
            app: None,
            upto,
            trouble: None,
        };
        let notices = [
            notice(3, 0, Webhook::HOST_LOST),
            notice(5, 10, Webhook::DEPLOYED),
            notice(6, 10, Webhook::HOST_LOST),
            notice(8, 10, Webhook::HOST_BACK),
        ];
        let day = GIVEN_UP_AFTER.as_millis() as u64;
        let after = |upto, now| next(&hook(upto), &notices, Timestamp(now));
        assert_eq!(after(0, 10), Some(Next::Send(notices[0].clone())));
        assert_eq!(after(0, day), Some(Next::Send(notices[2].clone())), "the first one is too old");
        assert_eq!(after(3, 10), Some(Next::Send(notices[2].clone())));
        assert_eq!(after(6, 10), Some(Next::Skip(8)));
        assert_eq!(after(8, 10), None);
    }

    #[test]
    fn pauses_grow_to_an_hour() {
        let pauses = [1, 2, 5, 10, 11, u32::MAX].map(|failures| pause_after(failures).as_secs());
        assert_eq!(pauses, [5, 10, 80, 2_560, 3_600, 3_600]);
    }
}
