//! Performs one order: proves control of the host name by one method or another, then gets the certificate.

use std::collections::BTreeMap;
use std::time::Duration;

use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeType, Error as AcmeError, Identifier, NewOrder,
    Order, OrderStatus, Problem, RetryPolicy,
};
use pontoon_core::command::SetChallenge;
use pontoon_model::{BalancerName, Challenge, ChallengeKind, ControllerId, RouteVersion};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use tokio::time::{Instant, sleep};

use super::dns::{DnsHook, DnsRecord};
use super::failure::{Failure, other_method_may_succeed};
use crate::peers::edge_progress_all;
use crate::sealing::SealingKeys;
use crate::sessions::Heartbeats;
use pontoon_consensus::{Peers, Proposer};

/// How control of a host name is proven to the authority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProofMethod {
    /// By a DNS record, which the operator's program adds.
    Dns01,
    /// By the balancers, which answer the authority's request.
    Balancers(ChallengeKind),
}

/// In order of preference. DNS-01 needs no publicly reachable port. HTTP-01 comes before TLS-ALPN-01 because it also
/// works behind a load balancer that terminates TLS.
const METHODS: [ProofMethod; 3] = [
    ProofMethod::Dns01,
    ProofMethod::Balancers(ChallengeKind::Http01),
    ProofMethod::Balancers(ChallengeKind::TlsAlpn01),
];

/// The methods for one host name. Authorities accept only DNS-01 for a wildcard.
fn methods(host: &str, has_hook: bool, is_in_zone: bool) -> &'static [ProofMethod] {
    match (host.starts_with('*'), has_hook) {
        _ if is_in_zone => &[ProofMethod::Balancers(ChallengeKind::Dns01)],
        (true, _) => &METHODS[..1],
        (false, true) => &METHODS,
        (false, false) => &METHODS[1..],
    }
}

/// How an order is polled in one attempt. Most take seconds; a slower one makes room for others, and is continued later.
const POLLING: RetryPolicy = RetryPolicy::new().initial_delay(FIRST_POLL).backoff(1.4).timeout(POLL_TIMEOUT);
const FIRST_POLL: Duration = Duration::from_millis(250);
const POLL_TIMEOUT: Duration = Duration::from_secs(90);

/// How long a slow order is continued before a new one replaces it. ZeroSSL can take hours.
const OPEN_FOR: Duration = Duration::from_secs(24 * 3600);

/// How long to wait until every balancer answers a challenge. It usually takes milliseconds; one that takes longer is
/// probably failing, and the others answer the authority.
const BALANCER_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the balancers' progress is checked.
const CHECK_EVERY: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(super) struct OrderContext {
    pub own: ControllerId,
    pub proposer: Proposer,
    /// Tells whether the balancers that are connected here answer a challenge yet.
    pub heartbeats: Heartbeats,
    /// Asked the same about their balancers.
    pub peers: Peers,
    pub sealing: SealingKeys,
    /// Adds DNS records, if `acme_dns_hook` is configured.
    pub dns: Option<DnsHook>,
    /// The certificate that the authority has asked to be renewed. Such an order counts against no rate limit.
    pub(super) replaces: Option<CertificateIdentifier<'static>>,
}

/// A certificate chain and its key, PEM.
pub(super) struct Issued {
    pub chain: String,
    pub key: String,
    /// `None` if an earlier proof was still valid.
    pub method: Option<ProofMethod>,
}

/// An order whose challenge was answered, and that now depends on the authority.
pub(super) struct OpenOrder {
    order: Order,
    method: ProofMethod,
    /// Whether an earlier proof was still valid.
    was_proven: bool,
    /// Dropped, and so removed, when the authority has validated them.
    records: Vec<DnsRecord>,
    /// The key of the certificate request, from before that is sent.
    key: Option<KeyPair>,
    placed: Instant,
}

/// Why one method has not led to a certificate.
enum Unproven {
    Failed(Problem),
    /// The authority does not offer this method for the name.
    NotOffered,
    /// The DNS record could not be added.
    NoRecord(String),
}

impl OrderContext {
    /// Gets a certificate for `host`, and continues the order in `open` if there is one. After an error or a cancellation,
    /// `open` has the order that was in progress. `is_in_zone`: whether the balancers are its name servers.
    pub(super) async fn order(
        &self,
        account: &Account,
        host: &str,
        is_in_zone: bool,
        open: &mut Option<OpenOrder>,
    ) -> Result<Issued, Failure> {
        let (mut tried, mut no_record) = (Vec::new(), None);
        let methods = methods(host, self.dns.is_some(), is_in_zone);
        open.take_if(|open| !methods.contains(&open.method));
        let continued = open.as_ref().map(|open| open.method);
        for &method in methods.iter().skip_while(|method| continued.is_some_and(|continued| continued != **method)) {
            let result = self.order_by(method, account, host, open).await?;
            // A failed proof makes an order invalid, so each method needs a new one.
            *open = None;
            match result {
                Ok(issued) => return Ok(issued),
                Err(Unproven::Failed(problem)) => {
                    // Authorities allow few failed validations, so after DNS-01 has failed nothing else is tried:
                    // people with a DNS hook fix that.
                    let try_next = method != ProofMethod::Dns01 && other_method_may_succeed(&problem);
                    tried.push((method, problem));
                    if !try_next {
                        break;
                    }
                }
                Err(Unproven::NotOffered) => {}
                // The hook may not manage this zone, so try the next method.
                Err(Unproven::NoRecord(why)) => no_record = Some(why),
            }
        }
        Err(match (tried.is_empty(), no_record) {
            (false, no_record) => Failure::Unproven { tried, no_record },
            (true, Some(why)) => Failure::NoRecord { why },
            (true, None) => Failure::Authority {
                why: "it offers no challenge for this name that this cluster can answer".to_owned(),
            },
        })
    }

    async fn order_by(
        &self,
        method: ProofMethod,
        account: &Account,
        host: &str,
        open: &mut Option<OpenOrder>,
    ) -> Result<Result<Issued, Unproven>, Failure> {
        let open = match open {
            Some(open) => {
                open.order.refresh().await?;
                open
            }
            None => match self.place(method, account, host).await? {
                Ok(placed) => open.insert(placed),
                Err(unproven) => return Ok(Err(unproven)),
            },
        };
        if let Some(problem) = open.validate().await? {
            return Ok(Err(Unproven::Failed(problem)));
        }
        open.issue(host).await.map(Ok)
    }

    async fn new_order(&self, account: &Account, host: &str) -> Result<Order, AcmeError> {
        let names = [Identifier::Dns(host.to_owned())];
        // The authority refuses this if an earlier order has claimed the certificate, or another account has it.
        if let Some(former) = &self.replaces
            && let Ok(order) = account.new_order(&NewOrder::new(&names).replaces(former.clone())).await
        {
            return Ok(order);
        }
        account.new_order(&NewOrder::new(&names)).await
    }

    /// Places a new order and answers its challenge.
    async fn place(
        &self,
        method: ProofMethod,
        account: &Account,
        host: &str,
    ) -> Result<Result<OpenOrder, Unproven>, Failure> {
        let mut order = self.new_order(account, host).await?;
        let (mut was_proven, mut records) = (true, Vec::new());
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            match authorization.status {
                // Proven by an earlier order.
                AuthorizationStatus::Valid => continue,
                AuthorizationStatus::Pending => {}
                other => {
                    return Err(Failure::Authority {
                        why: format!("a new order has an authorization that is {other:?}"),
                    });
                }
            }
            let Some(mut challenge) = authorization.challenge(challenge_type(method)) else {
                return Ok(Err(Unproven::NotOffered));
            };
            let answer = challenge.key_authorization();
            match (method, &self.dns) {
                (ProofMethod::Balancers(kind), _) => {
                    let (token, key_authorization) = (challenge.token.clone(), answer.as_str().to_owned());
                    self.publish(Challenge { host: host.to_owned(), kind, token, key_authorization }).await?;
                }
                (ProofMethod::Dns01, Some(dns)) => match dns.add(host, answer.dns_value()).await {
                    Ok(record) => records.push(record),
                    Err(why) => {
                        tracing::warn!(host, why, "the DNS hook could not add the record");
                        return Ok(Err(Unproven::NoRecord(why)));
                    }
                },
                (ProofMethod::Dns01, None) => return Ok(Err(Unproven::NotOffered)),
            }
            match challenge.set_ready().await {
                Ok(()) => was_proven = false,
                Err(AcmeError::Api(problem)) => return Ok(Err(Unproven::Failed(problem))),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Ok(OpenOrder { order, method, was_proven, records, key: None, placed: Instant::now() }))
    }

    /// Lets the balancers answer a challenge; returns when all connected ones do.
    async fn publish(&self, challenge: Challenge) -> Result<(), Failure> {
        let host = challenge.host.clone();
        let command = SetChallenge { host: host.clone(), challenge: Some(challenge) };
        let (_, index) = self.proposer.propose(command.into()).await?;
        let started = Instant::now();
        loop {
            let progress = self.progress().await;
            let behind: Vec<_> =
                progress.iter().filter(|(_, version)| version.0 < index).map(|(name, _)| name.to_string()).collect();
            if behind.is_empty() && !progress.is_empty() {
                return Ok(());
            }
            if started.elapsed() > BALANCER_TIMEOUT {
                if progress.is_empty() {
                    return Err(Failure::NoBalancer);
                }
                tracing::warn!(
                    host,
                    balancers = behind.join(", "),
                    "some balancers do not answer the ACME challenge yet; continuing without them"
                );
                return Ok(());
            }
            sleep(CHECK_EVERY).await;
        }
    }

    /// The edge table version of each balancer that is connected to any controller. One that has just changed
    /// controllers may be listed by both.
    async fn progress(&self) -> BTreeMap<BalancerName, RouteVersion> {
        let mut all = BTreeMap::new();
        let others = edge_progress_all(self.own, &self.peers.others()).await;
        for (name, version) in others.into_iter().chain(self.heartbeats.edge_progress()) {
            let known: &mut RouteVersion = all.entry(name).or_default();
            *known = version.max(*known);
        }
        all
    }
}

impl OpenOrder {
    /// Whether a later attempt should continue it.
    pub(super) fn may_succeed(&mut self) -> bool {
        let is_possible = match self.order.state().status {
            OrderStatus::Pending | OrderStatus::Ready => true,
            OrderStatus::Processing | OrderStatus::Valid => self.key.is_some(),
            OrderStatus::Invalid => false,
        };
        is_possible && self.placed.elapsed() < OPEN_FOR
    }

    /// Waits until the authority has validated the name; returns its reason if it could not.
    async fn validate(&mut self) -> Result<Option<Problem>, Failure> {
        if self.key.is_some() {
            return Ok(None);
        }
        let problem = match self.order.poll_ready(&POLLING).await {
            Ok(OrderStatus::Ready) => return Ok(None),
            Ok(_) => None,
            // Otherwise only the poll was refused, which says nothing about the name.
            Err(AcmeError::Api(problem)) if self.order.state().error.is_some() => Some(problem),
            Err(error) => return Err(error.into()),
        };
        let why = || Failure::Authority { why: "the order is invalid, and it does not say why".to_owned() };
        self.why_unproven().await?.or(problem).map(Some).ok_or_else(why)
    }

    /// The authority's reason, which is in the challenge: the order only says that it is invalid.
    async fn why_unproven(&mut self) -> Result<Option<Problem>, Failure> {
        let mut authorizations = self.order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            let state = authorization.refresh().await?;
            if let Some(problem) = state.challenges.iter().find_map(|challenge| challenge.error.clone()) {
                return Ok(Some(problem));
            }
        }
        Ok(None)
    }

    /// Sends the certificate request unless the authority has it, and waits for the certificate.
    async fn issue(&mut self, host: &str) -> Result<Issued, Failure> {
        self.records.clear();
        let key = match &self.key {
            Some(key) => key,
            None => self.key.insert(KeyPair::generate()?),
        };
        if self.order.state().status == OrderStatus::Ready {
            let mut params = CertificateParams::new([host.to_owned()])?;
            params.distinguished_name = DistinguishedName::new();
            self.order.finalize_csr(params.serialize_request(key)?.der()).await?;
        }
        let chain = self.order.poll_certificate(&POLLING).await?;
        Ok(Issued { chain, key: key.serialize_pem(), method: (!self.was_proven).then_some(self.method) })
    }
}

fn challenge_type(method: ProofMethod) -> ChallengeType {
    match method {
        ProofMethod::Dns01 | ProofMethod::Balancers(ChallengeKind::Dns01) => ChallengeType::Dns01,
        ProofMethod::Balancers(ChallengeKind::Http01) => ChallengeType::Http01,
        ProofMethod::Balancers(ChallengeKind::TlsAlpn01) => ChallengeType::TlsAlpn01,
    }
}
