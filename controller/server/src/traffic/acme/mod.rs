//! Orders certificates from an ACME directory: the leader orders one for each host name that needs it, and renews it
//! at the time that the authority suggests ([`renewal_info`]), or else after two thirds of its life.
//!
//! [`pontoon_core::traffic::certificates`] decides from the state alone which order is due when, so a new leader continues where
//! the former one stopped and starts unfinished orders again. [`attempt`] records the result of an [`order`], [`dns`] and
//! the balancers answer its challenges, [`failure`] explains why there is no certificate, [`client`] speaks HTTP with the
//! authority, and [`account`] stores the account.

mod account;
mod attempt;
mod client;
pub(super) mod consent;
pub(super) mod describe;
mod dns;
mod failure;
pub(crate) mod handlers;
mod order;
mod renewal_info;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use data_encoding::BASE64URL_NOPAD;
use instant_acme::{Account, ExternalAccountKey, NewAccount};
use pontoon_consensus::{Peers, Proposer, StateFeed};
use pontoon_core::command::{NoteAcmeAccount, NoteOrder, RemoveCertificate};
use pontoon_core::traffic::certificates::{self, Due};
use pontoon_core::{Acme, Command, Edge, State};
use pontoon_kit::{SpawnBoxed, next_tick};
use pontoon_model::{
    AcmeAccount, AcmeRow, AcmeSettings, ControllerId, ExternalAccount, OrderRow, SecretPlace, Timestamp, Trouble,
};
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, timeout};

use crate::leader::{LeaderTask, Term};
use crate::sealing::{SealError, SealingKeys};
use crate::sessions::Heartbeats;
use attempt::Ended;
use client::{AuthorityClient, with_retry_after};
use failure::Failure;
use order::{OpenOrder, OrderContext};

pub use dns::DnsHook;
pub(super) use renewal_info::RenewalInfo;

/// How often it is checked whether an order is due: people wait for the first certificate.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Concurrent orders. A thousand names take an hour, and authorities limit the orders of an account (Let's Encrypt: 300
/// in three hours).
const MAX_ORDERS: usize = 4;
/// A new leader starts an unfinished order of the former one again after this time. Orders usually take seconds.
const TAKEOVER_AFTER: Duration = Duration::from_secs(20);

/// Orders certificates while this controller leads.
pub struct CertificateOrders {
    pub own: ControllerId,
    pub feed: StateFeed,
    pub proposer: Proposer,
    /// Tells whether the balancers that are connected here answer a challenge yet.
    pub heartbeats: Heartbeats,
    /// Asked the same about their balancers.
    pub peers: Peers,
    /// Encrypts the keys of certificates and of the account.
    pub sealing: SealingKeys,
    /// Adds DNS records, if `acme_dns_hook` is configured.
    pub dns: Option<DnsHook>,
}

impl LeaderTask for CertificateOrders {
    const NAME: &'static str = "certificate ordering";

    async fn lead(&mut self, _: &Term) {
        // At the end of the term its orders are aborted; the next leader starts them again.
        match LeaderTerm::new(self).run().await {}
    }
}

/// Checks settings as far as possible without asking the authority; the error is for the person who gave them.
pub fn check(settings: &AcmeSettings) -> Result<(), String> {
    settings.check()?;
    let why = |failure: Failure| failure.to_string();
    if let Some(pem) = &settings.authority {
        client::private_roots(pem).map_err(why)?;
    }
    settings.external.as_ref().map_or(Ok(()), |external| external_key(external).map(drop).map_err(why))
}

fn external_key(external: &ExternalAccount) -> Result<ExternalAccountKey, Failure> {
    // Authorities show the key with or without padding, and some in the other base64 alphabet.
    let text = external.hmac.0.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
    let key = BASE64URL_NOPAD.decode(text.as_bytes()).map_err(|error| Failure::Here {
        why: format!(
            "the HMAC key of the external account is not base64url ({error}); give it as the authority shows it"
        ),
    })?;
    Ok(ExternalAccountKey::new(external.kid.clone(), &key))
}

/// A time in which the authority wants no orders.
struct Pause {
    until: Instant,
    /// The name whose order was refused; `None` if the account was.
    host: Option<String>,
}

impl Pause {
    /// `acme retry` ends it early, by removing the refused order.
    fn holds(&self, state: &State) -> bool {
        self.until > Instant::now() && self.host.as_ref().is_none_or(|host| state.acme().order(host).is_some())
    }
}

/// The orders of one term of this controller as leader.
struct LeaderTerm {
    feed: StateFeed,
    context: OrderContext,
    orders: JoinSet<Ended>,
    under_way: BTreeMap<Id, String>,
    /// Orders that the authority is slow to finish, with their keys, by host name.
    open: BTreeMap<String, OpenOrder>,
    /// The account, and the version of the settings that it belongs to.
    account: Option<(u64, Account)>,
    /// Version of the current settings.
    version: u64,
    pause: Option<Pause>,
    last_due: Option<(Arc<Edge>, Arc<Acme>, Due)>,
}

impl LeaderTerm {
    fn new(keeper: &CertificateOrders) -> Self {
        let context = OrderContext {
            own: keeper.own,
            proposer: keeper.proposer.clone(),
            heartbeats: keeper.heartbeats.clone(),
            peers: keeper.peers.clone(),
            sealing: keeper.sealing.clone(),
            dns: keeper.dns.clone(),
            replaces: None,
        };
        Self {
            feed: keeper.feed.clone(),
            context,
            orders: JoinSet::new(),
            under_way: BTreeMap::new(),
            open: BTreeMap::new(),
            account: None,
            version: 0,
            pause: None,
            last_due: None,
        }
    }

    async fn run(mut self) -> Infallible {
        loop {
            self.start_due_orders().await;
            tokio::select! {
                Some(ended) = self.orders.join_next_with_id() => self.end(ended),
                () = next_tick(CHECK_EVERY) => {}
            }
        }
    }

    async fn start_due_orders(&mut self) {
        let (state, now) = (self.feed.snapshot(), self.feed.now());
        let due = self.due(&state, now);
        for fingerprint in due.ended {
            self.write(RemoveCertificate { fingerprint }).await;
        }
        let Some(row) = state.acme().row() else {
            self.abandon_orders();
            self.account = None;
            return;
        };
        if self.version != row.version {
            // Somebody has changed the settings and wants to see whether they work, so do not wait; running orders used
            // the old ones.
            self.version = row.version;
            self.pause = None;
            self.abandon_orders();
        }
        // After `acme retry`, a name has no order in the state but is due.
        self.open.retain(|host, _| state.acme().order(host).is_some() || due.hosts.contains(host));
        self.pause.take_if(|pause| !pause.holds(&state));
        if self.pause.is_some() {
            return;
        }
        let busy: BTreeSet<&String> = self.under_way.values().collect();
        let mut waiting = due.hosts.into_iter().filter(|host| !busy.contains(host)).collect::<Vec<_>>().into_iter();
        // Create or update the account at once, so that people see whether their settings work.
        if self.is_ready(row) && waiting.len() == 0 {
            return;
        }
        let Some(account) = self.open_account(row).await else { return };
        while self.orders.len() < MAX_ORDERS
            && let Some(host) = waiting.next()
        {
            let started = OrderRow {
                host: host.clone(),
                trouble: state.acme().order(&host).and_then(|order| order.trouble.clone()),
                begun_at: now,
                next_try: now.plus(TAKEOVER_AFTER),
                suggested: None,
            };
            if !self.write(NoteOrder { host: host.clone(), order: Some(started) }).await {
                return;
            }
            let open = self.open.remove(&host);
            let attempt = attempt::run(self.feed.clone(), self.context.clone(), account.clone(), host.clone(), open);
            let id = self.orders.spawn_boxed(attempt).id();
            self.under_way.insert(id, host);
        }
    }

    fn abandon_orders(&mut self) {
        // Dropping the set also discards results that were not collected yet.
        self.orders = JoinSet::new();
        self.under_way.clear();
        self.open.clear();
    }

    /// Whether there is an account and the authority knows the contact address of the settings.
    fn is_ready(&self, row: &AcmeRow) -> bool {
        if row.account.is_none() {
            return false;
        }
        // If it cannot be decrypted here, the error is reported when the account is needed.
        let opened = self.context.sealing.open_acme(row).ok().and_then(|row| row.account);
        opened.as_ref().is_none_or(|account| account::has_contact(account, &row.settings.email))
    }

    /// What is due. Computed again only after a change, or when the next order is due.
    fn due(&mut self, state: &State, now: Timestamp) -> Due {
        if let Some((edge, acme, due)) = &self.last_due
            && Arc::ptr_eq(edge, state.edge())
            && Arc::ptr_eq(acme, state.acme())
            && due.next.is_none_or(|next| next > now)
        {
            return due.clone();
        }
        let due = certificates::due(state, now, self.context.dns.is_some());
        self.last_due = Some((state.edge().clone(), state.acme().clone(), due.clone()));
        due
    }

    fn end(&mut self, ended: Result<(Id, Ended), JoinError>) {
        let (id, Ended { pause, open }) = ended.unwrap_or_else(|error| {
            tracing::error!(%error, "a certificate order panicked");
            (error.id(), Ended::default())
        });
        let Some(host) = self.under_way.remove(&id) else { return };
        if let Some(pause) = pause {
            tracing::warn!("the ACME authority accepts no orders for {pause:?}");
            self.pause = Some(Pause { until: Instant::now() + pause, host: Some(host.clone()) });
        }
        self.open.extend(open.map(|open| (host, open)));
    }

    /// The account with the authority, created if there is none; `None` if that fails.
    async fn open_account(&mut self, row: &AcmeRow) -> Option<Account> {
        if let Some((_, account)) = self.account.as_ref().filter(|(version, _)| *version == row.version) {
            // An order may have found that the authority does not know the account any more.
            if row.account.as_ref().is_some_and(|known| known.url == account.id()) {
                return Some(account.clone());
            }
        }
        let (opened, retry_after) = with_retry_after(open_or_create(row, &self.context.sealing)).await;
        match opened {
            Ok((account, made)) => {
                let sealed = made.map(|made| self.seal(made)).transpose();
                let made = sealed
                    .inspect_err(|error| tracing::warn!(%error, "could not encrypt the cluster's ACME account"))
                    .ok()?;
                if made.is_some() || row.trouble.is_some() {
                    let account = made.clone().or_else(|| row.account.clone());
                    if !self.write(NoteAcmeAccount { of: row.version, account, trouble: None }).await {
                        return None;
                    }
                }
                if let Some(made) = made {
                    let what = if row.account.is_some() { "has the new contact address" } else { "created an account" };
                    tracing::info!(directory = row.settings.directory, account = made.url, "the ACME authority {what}");
                }
                self.account = Some((row.version, account.clone()));
                Some(account)
            }
            Err(failure) => {
                let failures = row.trouble.as_ref().map_or(0, |trouble| trouble.failures).saturating_add(1);
                let wait = failure.wait(failures, retry_after);
                let error = failure.explain("the names");
                tracing::warn!(
                    directory = row.settings.directory,
                    error,
                    "no certificates can be ordered for {wait:?}"
                );
                self.pause = Some(Pause { until: Instant::now() + wait, host: None });
                let trouble = Some(Trouble { failures, error, at: self.feed.now() });
                // If the authority does not know the account, a new one is created.
                let account = row.account.clone().filter(|_| !failure.is_unknown_account());
                self.write(NoteAcmeAccount { of: row.version, account, trouble }).await;
                None
            }
        }
    }

    /// The account with its credentials encrypted.
    fn seal(&self, made: AcmeAccount) -> Result<AcmeAccount, SealError> {
        let place = SecretPlace::AcmeAccount { url: made.url.clone() };
        let state = self.feed.snapshot();
        let credentials = self.context.sealing.seal(state.trust(), &place, &made.credentials.0)?;
        Ok(AcmeAccount { credentials, ..made })
    }

    /// Whether the command was committed. Then this controller has applied it, too.
    async fn write(&self, command: impl Into<Command>) -> bool {
        write(&self.feed, &self.context, command.into()).await
    }
}

async fn write(feed: &StateFeed, context: &OrderContext, command: Command) -> bool {
    let name = command.name();
    match context.proposer.propose(command).await {
        Ok((_, index)) => {
            // Waits until this controller has applied it, so that it is not proposed again.
            drop(timeout(CHECK_EVERY, feed.at(index)).await);
            true
        }
        Err(error) => {
            tracing::debug!(%error, "{name} was not committed");
            false
        }
    }
}

/// Opens the account of the settings, or creates it. Also returns what to store if it was created or changed.
async fn open_or_create(row: &AcmeRow, keys: &SealingKeys) -> Result<(Account, Option<AcmeAccount>), Failure> {
    let row = keys.open_acme(row).map_err(|error| Failure::Here { why: error.to_string() })?;
    let settings = &row.settings;
    let builder = Account::builder_with_http(Box::new(AuthorityClient::new(settings)?));
    let address = format!("mailto:{}", settings.email);
    let contact: &[&str] = if settings.email.is_empty() { &[] } else { &[&address] };
    if let Some(known) = &row.account {
        let account = builder.from_credentials(account::credentials(known)?).await?;
        if account::has_contact(known, &settings.email) {
            return Ok((account, None));
        }
        account.update_contacts(contact).await?;
        let updated = account::store(known.url.clone(), &account::credentials(known)?, &settings.email)?;
        return Ok((account, Some(updated)));
    }
    let external = settings.external.as_ref().map(external_key).transpose()?;
    let new = NewAccount { contact, terms_of_service_agreed: true, only_return_existing: false };
    let (account, credentials) = builder.create(&new, settings.directory.clone(), external.as_ref()).await?;
    let made = account::store(account.id().to_owned(), &credentials, &settings.email)?;
    Ok((account, Some(made)))
}
