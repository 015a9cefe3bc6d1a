//! One attempt to get the certificate of a host name, and the record of its result.

use std::time::Duration;

use instant_acme::Account;
use pontoon_consensus::StateFeed;
use pontoon_core::command::{NoteAcmeAccount, NoteOrder, PutCertificate, SetChallenge};
use pontoon_core::traffic::edge::MAX_CERTIFICATES;
use pontoon_model::{Certificate, OrderRow, SecretPlace, Trouble};
use tokio::time::timeout;

use super::client::with_retry_after;
use super::failure::Failure;
use super::order::{Issued, OpenOrder, OrderContext};
use super::{CHECK_EVERY, MAX_ORDERS, dns, renewal_info, write};
use crate::certificate_chain;

/// Time limit of an attempt without a DNS hook. It covers both other methods; each request has its own timeout.
const TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// Added to it with a DNS hook, which runs one call at a time: each concurrent order adds and removes a record.
const HOOK_ALLOWANCE: Duration = dns::HOOK_TIMEOUT.saturating_mul(2 * MAX_ORDERS as u32);

/// What an attempt means for later ones.
#[derive(Default)]
pub(super) struct Ended {
    /// How long the orders of all names must wait.
    pub(super) pause: Option<Duration>,
    /// The order that the next attempt for this name continues.
    pub(super) open: Option<OpenOrder>,
}

/// `open` is the order that the last attempt has left.
pub(super) async fn run(
    feed: StateFeed,
    mut context: OrderContext,
    account: Account,
    host: String,
    mut open: Option<OpenOrder>,
) -> Ended {
    context.replaces = feed.look(|state| renewal_info::to_replace(state, &host));
    let (result, retry_after) = with_retry_after(get(&feed, &context, &account, &host, &mut open)).await;
    let Err(failure) = result else { return Ended::default() };
    let open = open.take_if(|open| failure.is_temporary() && open.may_succeed());
    // The authority may not have validated an open order yet.
    if open.is_none() {
        write(&feed, &context, SetChallenge { host: host.clone(), challenge: None }.into()).await;
    }
    note_failure(&feed, &context, &host, &failure, retry_after).await;
    Ended { pause: failure.pause(retry_after), open }
}

/// Gets the certificate and stores it.
async fn get(
    feed: &StateFeed,
    context: &OrderContext,
    account: &Account,
    host: &str,
    open: &mut Option<OpenOrder>,
) -> Result<(), Failure> {
    if !has_room(feed, host) {
        return Err(Failure::Here {
            why: format!("there are {MAX_CERTIFICATES} certificates already; remove some with `pontoon cert remove`"),
        });
    }
    let limit = TIMEOUT + context.dns.as_ref().map_or(Duration::ZERO, |_| HOOK_ALLOWANCE);
    let is_in_zone = feed.look(|state| state.edge().zone().is_some_and(|zone| zone.answers_for(host)));
    let issued = timeout(limit, context.order(account, host, is_in_zone, open)).await.unwrap_or(Err(Failure::Slow))?;
    let certificate = checked(feed, context, &issued)?;
    let ends = certificate.ends;
    // Applying this replaces the former certificate, ends the order and removes its challenge in one step.
    let (_, index) = context.proposer.propose(PutCertificate { certificate }.into()).await?;
    tracing::info!(host, method = ?issued.method, %ends, "got a certificate");
    drop(timeout(CHECK_EVERY, feed.at(index)).await);
    Ok(())
}

async fn note_failure(
    feed: &StateFeed,
    context: &OrderContext,
    host: &str,
    failure: &Failure,
    retry_after: Option<Duration>,
) {
    let (state, now) = (feed.snapshot(), feed.now());
    if failure.is_unknown_account()
        && let Some(row) = state.acme().row()
    {
        write(feed, context, NoteAcmeAccount { of: row.version, account: None, trouble: None }.into()).await;
    }
    // Without an order, the host name or the settings were removed, or somebody asked for an immediate retry.
    if let Some(order) = state.acme().order(host) {
        let failures = order.trouble.as_ref().map_or(0, |trouble| trouble.failures).saturating_add(1);
        let error = failure.explain(host);
        let wait = failure.wait(failures, retry_after);
        tracing::warn!(host, error, "could not get a certificate; trying again in {wait:?}");
        let trouble = Some(Trouble { failures, error, at: now });
        let order = OrderRow { trouble, next_try: now.plus(wait), ..OrderRow::clone(order) };
        write(feed, context, NoteOrder { host: host.to_owned(), order: Some(order) }.into()).await;
    }
}

/// Whether the cluster may store one more certificate, or the new one replaces another.
fn has_room(feed: &StateFeed, host: &str) -> bool {
    feed.look(|state| {
        let certificates = || state.edge().certificates();
        certificates().count() < MAX_CERTIFICATES || certificates().any(|row| row.names == [host])
    })
}

/// Checks an ordered certificate and encrypts its key.
fn checked(feed: &StateFeed, context: &OrderContext, made: &Issued) -> Result<Certificate, Failure> {
    let certificate = certificate_chain::parse_ordered(&made.chain, &made.key)
        .map_err(|error| Failure::Authority { why: format!("its certificate cannot be used: {error}") })?;
    let place = SecretPlace::Certificate(certificate.fingerprint);
    let key = context.sealing.seal(feed.snapshot().trust(), &place, &certificate.key.0);
    let key = key.map_err(|error| Failure::Here { why: error.to_string() })?;
    Ok(Certificate { key, ..certificate })
}
