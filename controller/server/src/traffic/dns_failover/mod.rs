//! Failover for DNS without health checks: the leader calls the operator's program and [`cloudflare`] whenever the addresses of the healthy
//! balancers change. [`health`] says which balancers count.
//!
//! The program gets the whole list, and never an empty one. Each leader calls it once at first, as it cannot know how far the last
//! call of the former one got.

mod cloudflare;
#[cfg(test)]
mod fake_cloudflare;
pub(crate) mod handlers;
mod health;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use pontoon_core::command::NoteDnsFailover;
use pontoon_core::{Command, State};
use pontoon_kit::{Backoff, network, next_tick, program};
use pontoon_model::{Balancer, DnsTrouble, Reach, Secret, SecretPlace};
use tokio::time::{Instant, sleep};

use super::records;
use crate::config::DnsFailover;
use crate::leader::{LeaderMemory, LeaderTask, Term};
use crate::machines::network::Graph;
use crate::rest::Api;
use cloudflare::Cloudflare;
use health::Health;

/// Time limit for one call. The next change waits for it.
const HOOK_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest pause after a failed call. DNS providers limit the rate of requests.
const RETRY_MOST: Duration = Duration::from_secs(5 * 60);

/// A value, so that tests can be quicker.
#[derive(Debug, Clone, Copy)]
struct Timing {
    check_every: Duration,
    /// After this silence a balancer is down. Enough for a restart, and for finding another controller.
    down_after: Duration,
    /// A balancer that was down must be up for this long before it is published again.
    steady_after: Duration,
    retry_first: Duration,
}

const TIMING: Timing = Timing {
    check_every: Duration::from_secs(2),
    down_after: Duration::from_secs(15),
    steady_after: Duration::from_secs(60),
    retry_first: Duration::from_secs(10),
};

pub(super) struct DnsUpdater {
    config: Option<DnsFailover>,
    cloudflare_url: String,
    api: Api,
    memory: LeaderMemory,
    timing: Timing,
}

/// The last change of the records.
struct Call {
    addresses: BTreeSet<IpAddr>,
    tokens: BTreeMap<String, Secret>,
    /// If it has failed: why, and when to try again.
    failure: Option<(String, Instant)>,
}

impl Call {
    fn is_enough_for(&self, wanted: &BTreeSet<IpAddr>, tokens: &BTreeMap<String, Secret>) -> bool {
        (&self.addresses, &self.tokens) == (wanted, tokens)
            && self.failure.as_ref().is_none_or(|(_, retry_at)| Instant::now() < *retry_at)
    }

    fn trouble(&self) -> Option<DnsTrouble> {
        let (error, _) = self.failure.clone()?;
        Some(DnsTrouble::HookFailed { addresses: self.addresses.clone(), error })
    }
}

impl LeaderTask for DnsUpdater {
    const NAME: &'static str = "DNS failover";

    async fn lead(&mut self, _: &Term) {
        // Until the balancers have found this leader, silence says nothing.
        sleep(self.timing.down_after).await;
        self.follow_balancers().await;
    }
}

impl DnsUpdater {
    pub(super) fn new(api: &Api, config: Option<DnsFailover>, memory: LeaderMemory) -> Self {
        Self { config, cloudflare_url: cloudflare::URL.to_owned(), api: api.clone(), memory, timing: TIMING }
    }

    async fn follow_balancers(&self) {
        let config = &self.config.clone().unwrap_or_default();
        let (mut health, mut last) = (Health::new(self.timing), None::<Call>);
        let mut backoff = Backoff::new(self.timing.retry_first, RETRY_MOST);
        let mut dialable = BTreeMap::new();
        loop {
            let tokens = self.api.cluster.feed.look(State::cloudflare_tokens);
            if self.config.is_none() && tokens.is_empty() {
                // Somebody may have removed what was failing.
                self.record(None).await;
                next_tick(self.timing.check_every).await;
                continue;
            }
            if config.balancers.is_empty() {
                // While nobody reaches a balancer, its last result stays.
                dialable.extend(Graph::gather(&self.api).await.dialable_balancers());
            }
            let wanted = self.wanted(config, &dialable, &mut health);
            if wanted.is_empty() {
                self.record(Some(DnsTrouble::NoAddress)).await;
            } else if let Some(call) = last.as_ref().filter(|call| call.is_enough_for(&wanted, &tokens)) {
                self.record(call.trouble()).await;
            } else if self.api.consensus.reads().index().await.is_ok() {
                // A leader that is cut off from the majority hears only the balancers of its own site, and must not publish that.
                let failure =
                    self.publish(&wanted, &tokens).await.err().map(|why| (why, Instant::now() + backoff.wait()));
                if failure.is_none() {
                    backoff.reset();
                }
                self.record(last.insert(Call { addresses: wanted, tokens, failure }).trouble()).await;
            }
            sleep(self.timing.check_every).await;
        }
    }

    /// One that fails stops no other.
    async fn publish(&self, addresses: &BTreeSet<IpAddr>, tokens: &BTreeMap<String, Secret>) -> Result<(), String> {
        let mut result = Ok(());
        for (name, sealed) in tokens {
            let setting = async {
                let token = self.api.cluster.sealing.open_one(&SecretPlace::Cloudflare { name: name.clone() }, sealed);
                Cloudflare::new(&self.cloudflare_url, token.map_err(|error| error.to_string())?)?
                    .set(name, addresses)
                    .await
            };
            result = result.and(setting.await.map(drop).map_err(|why| format!("for {name}, {why}")));
        }
        match &self.config {
            Some(config) => result.and(call_hook(config, addresses).await),
            None => result,
        }
    }

    fn wanted(&self, config: &DnsFailover, dialable: &BTreeMap<String, bool>, health: &mut Health) -> BTreeSet<IpAddr> {
        let (state, observed) = (self.api.cluster.feed.snapshot(), self.memory.observed());
        let is_dialable = |row: &Balancer| dialable.get(row.name.as_str()) != Some(&false);
        let all = state.balancers().map(|row| (&row.name, addresses_of(config, &state, row, is_dialable(row))));
        let published: Vec<_> = all.filter(|(_, addresses)| !addresses.is_empty()).collect();
        let heard = published.iter().map(|(name, _)| (*name, observed.balancers.get(*name).map(|sign| sign.heard_at)));
        let healthy = health.update(heard, self.api.cluster.feed.now());
        published.into_iter().filter(|(name, _)| healthy.contains(*name)).flat_map(|(_, addresses)| addresses).collect()
    }

    /// Makes `trouble` known to all controllers, for `status`.
    async fn record(&self, trouble: Option<DnsTrouble>) {
        let is_known = self.api.cluster.feed.look(|state| state.dns_trouble() == trouble.as_ref());
        let command = Command::from(NoteDnsFailover { trouble });
        if !is_known && let Err(error) = self.api.cluster.proposer.propose(command).await {
            tracing::debug!(%error, "the state of DNS failover was not committed");
        }
    }
}

async fn call_hook(config: &DnsFailover, addresses: &BTreeSet<IpAddr>) -> Result<(), String> {
    let mut command = tokio::process::Command::new(&config.hook);
    command.arg("set").args(addresses.iter().map(ToString::to_string));
    let called = program::run(&mut command, HOOK_TIMEOUT).await;
    called
        .map_err(|error| format!("{} {error}", config.hook.display()))
        .inspect(|()| tracing::info!(?addresses, "the DNS records point to the healthy balancers"))
        .inspect_err(|why| tracing::warn!(?addresses, why, "cannot update the DNS records; retrying"))
}

/// The addresses at which users reach a balancer.
fn addresses_of(config: &DnsFailover, state: &State, balancer: &Balancer, is_dialable: bool) -> BTreeSet<IpAddr> {
    let is_chosen = match config.balancers.is_empty() {
        // The public address of one that dials out is that of a router, which may forward nothing.
        true => is_dialable && state.edge().peer(&balancer.name).is_none_or(|peer| peer.reach != Reach::DialsOut),
        false => config.balancers.contains(&balancer.name),
    };
    let sources = state.firewall().sources_of(&balancer.name).into_iter().flat_map(|row| &row.addresses);
    match is_chosen {
        true => select(config, balancer.listen.ip(), sources.copied()),
        false => BTreeSet::new(),
    }
}

fn select(config: &DnsFailover, listen: IpAddr, sources: impl Iterator<Item = IpAddr>) -> BTreeSet<IpAddr> {
    let is_allowed = |ip: IpAddr| match config.networks.is_empty() {
        true => network::is_public(ip),
        false => config.networks.iter().any(|network| network.contains(ip)),
    };
    records::reachable_at(listen, sources, &is_allowed)
}
