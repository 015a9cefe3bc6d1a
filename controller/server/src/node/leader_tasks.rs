//! Tasks that only the leader performs. Every controller runs them; they are idle while another one leads.

use pontoon_consensus::Consensus;
use pontoon_kit::CancellationToken;

use crate::access::first_token::{self, first_link_file};
use crate::apps::balance::BalanceKeeper;
use crate::apps::canary::CanaryJudge;
use crate::apps::job_starter::JobStarter;
use crate::blobs::{BlobStore, Fetcher};
use crate::builds::release_storage::StorageKeeper;
use crate::config::Config;
use crate::data::backup::task::BackupMaker;
use crate::data::volumes::{self, Copier};
use crate::history::History;
use crate::leader::{LeaderMemory, Planner, WaitReasons};
use crate::machines::founding::AuthorityFounder;
use crate::observability::log_drain::Follower;
use crate::observability::log_drain::task::LogDrainKeeper;
use crate::observability::webhook::task::WebhookSender;
use crate::rest::TokenHash;
use crate::scaling::autoscale::ScalingStatuses;
use crate::scaling::autoscale::metric_commands::MetricCommands;
use crate::scaling::autoscale::task::Autoscaler;
use crate::scaling::pools::task::PoolKeeper;
use crate::sealing::SealingKeys;
use crate::sessions::requests::RequestStats;
use crate::sessions::usage::UsageReports;
use crate::sessions::{Heartbeats, Logs, Tails, Terminals, Tunnels};
use crate::tasks::{Tasks, never_fails, once, until};
use crate::traffic::acme::{CertificateOrders, DnsHook};
use crate::traffic::edge_keys::EdgeKeyRotator;

/// What the leader's tasks need.
pub(crate) struct Leader<'a> {
    pub(crate) consensus: &'a Consensus,
    pub(crate) config: &'a Config,
    pub(crate) token: Option<TokenHash>,
    pub(crate) sealing: &'a SealingKeys,
    pub(crate) memory: &'a LeaderMemory,
    pub(crate) wait_reasons: &'a WaitReasons,
    pub(crate) heartbeats: &'a Heartbeats,
    pub(crate) requests: &'a RequestStats,
    pub(crate) store: &'a BlobStore,
    pub(crate) fetcher: &'a Fetcher,
    pub(crate) usage: &'a UsageReports,
    pub(crate) scaling: &'a ScalingStatuses,
    pub(crate) history: &'a History,
    pub(crate) logs: &'a Logs,
    pub(crate) terminals: &'a Terminals,
    pub(crate) tunnels: &'a Tunnels,
    pub(crate) tails: &'a Tails,
}

impl Leader<'_> {
    /// Starts all tasks; they end at `stopping`.
    pub(crate) fn spawn(&self, tasks: &mut Tasks, stopping: &CancellationToken) {
        let (feed, leadership) = (|| self.consensus.feed(), || self.consensus.leadership());
        let (proposer, sealing) = (|| self.consensus.proposer(), || self.sealing.clone());
        let stopping = || stopping.clone();

        let planner = Planner {
            feed: feed(),
            proposer: proposer(),
            leadership: leadership(),
            memory: self.memory.clone(),
            wait_reasons: self.wait_reasons.clone(),
        };
        tasks.spawn("the planner", never_fails(planner.run(stopping())));

        let edge_keys =
            EdgeKeyRotator { feed: feed(), proposer: proposer(), sealing: sealing(), leadership: leadership() };
        tasks.spawn("the rotation of balancers' keys", until(stopping(), edge_keys.run()));

        let jobs = JobStarter { feed: feed(), proposer: proposer(), leadership: leadership() };
        tasks.spawn("the starting of jobs", until(stopping(), jobs.run()));

        let canaries = CanaryJudge {
            own: self.consensus.id(),
            feed: feed(),
            proposer: proposer(),
            leadership: leadership(),
            peers: self.consensus.peers(),
            requests: self.requests.clone(),
        };
        tasks.spawn("the judging of canaries", until(stopping(), canaries.run()));

        let balance = BalanceKeeper { feed: feed(), proposer: proposer(), leadership: leadership() };
        tasks.spawn("the balancing of hosts", until(stopping(), balance.run()));

        let storage = StorageKeeper {
            own: self.consensus.id(),
            feed: feed(),
            proposer: proposer(),
            leadership: leadership(),
            peers: self.consensus.peers(),
            store: self.store.clone(),
        };
        tasks.spawn("the limit of old releases", until(stopping(), storage.run()));

        let acme = CertificateOrders {
            own: self.consensus.id(),
            feed: feed(),
            proposer: proposer(),
            leadership: leadership(),
            heartbeats: self.heartbeats.clone(),
            peers: self.consensus.peers(),
            sealing: sealing(),
            dns: self.config.acme_dns_hook.clone().map(DnsHook::new),
        };
        tasks.spawn("the ordering of certificates", until(stopping(), acme.run()));

        let webhooks = WebhookSender {
            feed: feed(),
            proposer: proposer(),
            leadership: leadership(),
            sealing: sealing(),
            by_dns: self.config.acme_dns_hook.is_some(),
        };
        tasks.spawn("the sending of webhooks", until(stopping(), webhooks.run()));

        let autoscaler = Autoscaler {
            own: self.consensus.id(),
            feed: feed(),
            proposer: proposer(),
            leadership: leadership(),
            peers: self.consensus.peers(),
            requests: self.requests.clone(),
            usage: self.usage.clone(),
            history: self.history.clone(),
            statuses: self.scaling.clone(),
        };
        tasks.spawn("the scaling of apps", until(stopping(), autoscaler.run()));

        let metrics = MetricCommands {
            feed: feed(),
            proposer: proposer(),
            leadership: leadership(),
            terminals: self.terminals.clone(),
        };
        tasks.spawn("the commands for metrics", until(stopping(), metrics.run()));

        let pools = PoolKeeper {
            feed: feed(),
            proposer: proposer(),
            leadership: leadership(),
            sealing: sealing(),
            wait_reasons: self.wait_reasons.clone(),
            plain_http: self.config.rest_tls.is_none(),
        };
        tasks.spawn("the renting of machines", until(stopping(), pools.run()));

        let log_drains = LogDrainKeeper {
            follower: Follower { feed: feed(), logs: self.logs.clone(), tails: self.tails.clone() },
            proposer: proposer(),
            leadership: leadership(),
            sealing: sealing(),
        };
        tasks.spawn("the sending to log drains", until(stopping(), log_drains.run()));

        let backups = BackupMaker {
            feed: feed(),
            proposer: proposer(),
            leadership: leadership(),
            sealing: sealing(),
            store: self.store.clone(),
            fetcher: self.fetcher.clone(),
            stopping: stopping(),
        };
        tasks.spawn("the making of backups", until(stopping(), backups.run()));

        let copier = Copier {
            own: self.consensus.id(),
            feed: feed(),
            proposer: proposer(),
            peers: self.consensus.peers(),
            sealing: sealing(),
            usage: self.usage.clone(),
            terminals: self.terminals.clone(),
            tunnels: self.tunnels.clone(),
        };
        tasks.spawn("the copying of volumes", until(stopping(), volumes::task::run(copier, leadership())));

        if let Some(config) = self.config.founding.clone() {
            let founder = AuthorityFounder {
                config,
                feed: feed(),
                proposer: proposer(),
                sealing: sealing(),
                leadership: leadership(),
            };
            tasks.spawn("the founding of the authority", once(stopping(), founder.run()));
        }
        if let Some(token) = self.token {
            let link = self.config.token_file.as_deref().map(first_link_file);
            let link = link.and_then(|path| TokenHash::load(&path).ok()).map(TokenHash::digest);
            let adopting = first_token::adopt(token.digest(), link, proposer(), feed(), leadership());
            tasks.spawn("the first token", once(stopping(), adopting));
        }
    }
}
