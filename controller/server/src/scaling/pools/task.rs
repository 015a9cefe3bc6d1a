//! Rents machines for pools and gives them back, while this controller leads.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use pontoon_consensus::{Proposer, StateFeed};
use pontoon_core::command::{ChangePool, CreateApiToken, CreateJoinToken, RevokeMachine};
use pontoon_core::placement::{Shortage, fits_elsewhere};
use pontoon_core::{Command, State};
use pontoon_kit::pki::{Fingerprint, JoinText, new_api_token};
use pontoon_model::{
    CollectMap, Digest, HostName, HostState, MachineRole, PoolChange, PoolRow, PoolSettings, SecretPlace, Timestamp,
};
use reqwest::Client;
use tokio::time::sleep;

use super::decide::{Action, Memory, Seen};
use super::{Listed, Machines, ProviderError, Setup, script};
use crate::causes::with_causes;
use crate::leader::{LeaderTask, Term, WaitReasons};
use crate::scaling::pools;
use crate::sealing::{SealingKeys, WithToken};

const CHECK_EVERY: Duration = Duration::from_secs(10);
/// Providers limit how often they may be asked, for all programs of an account together.
const LIST_EVERY: Duration = Duration::from_secs(60);
/// After requests for the list have failed.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);
/// An app waits for a moment with each deploy.
const ROOM_LACKS_FOR: Duration = Duration::from_secs(30);
const TOKEN_LIFE: Duration = Duration::from_secs(3600);

pub(crate) struct PoolKeeper {
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
    pub(crate) sealing: SealingKeys,
    pub(crate) wait_reasons: WaitReasons,
    /// Whether the REST API is served without TLS.
    pub(crate) plain_http: bool,
}

/// What this leader remembers of a pool.
#[derive(Default)]
struct Known {
    memory: Memory,
    client: Option<Client>,
    listed: Option<Vec<Listed>>,
    /// When to ask for the list again, unless the pool's settings are no longer these.
    next_list: Option<(Timestamp, PoolSettings)>,
    /// Failed requests for the list, in a row.
    failures: u32,
    /// The machines that the provider was asked to end, by id: when, and why it has not.
    ended: BTreeMap<String, (Timestamp, Option<String>)>,
}

impl LeaderTask for PoolKeeper {
    const NAME: &'static str = "cloud pool scaling";

    async fn lead(&mut self, term: &Term) {
        let (mut known, mut shortages): (HashMap<String, Known>, BTreeMap<Shortage, Timestamp>) = Default::default();
        loop {
            sleep(CHECK_EVERY).await;
            let (state, now) = (self.feed.snapshot(), self.feed.now());
            if state.pools().next().is_none() {
                (known, shortages) = Default::default();
                continue;
            }
            let since = |shortage: &Shortage| (shortage.clone(), shortages.get(shortage).copied().unwrap_or(now));
            shortages = self.wait_reasons.shortages().iter().map(since).collect();
            let lasting = shortages.iter().filter(|(_, since)| now.since(**since) >= ROOM_LACKS_FOR);
            let lasting: Vec<&Shortage> = lasting.map(|(shortage, _)| shortage).collect();
            known.retain(|name, _| state.pool(name).is_some());
            for name in state.pools().map(|pool| &pool.name) {
                // A machine that is recorded as requested must also be requested from the provider.
                let keeping = self.keep(name, known.entry(name.clone()).or_default(), &lasting);
                if let Err(error) = term.uninterrupted(keeping).await {
                    tracing::warn!(pool = name, error, "cannot reconcile the machines of a cloud pool; trying again");
                }
            }
        }
    }
}

impl PoolKeeper {
    async fn keep(&self, name: &str, known: &mut Known, shortages: &[&Shortage]) -> Result<(), String> {
        // With what the pools before this one have just done.
        let (state, now) = (self.feed.snapshot(), self.feed.now());
        let Some(pool) = state.pool(name) else { return Ok(()) };
        let founding = state.trust().founding().ok_or("this cluster issues no certificates, so no machine can join")?;
        let place = SecretPlace::Pool { name: pool.name.clone() };
        let secret = self.sealing.open_one(&place, &pool.settings.secret).map_err(|error| with_causes(&error))?;
        let WithToken { secret, token } = WithToken::from_text(secret);
        let client = match &known.client {
            Some(client) => client.clone(),
            None => known.client.insert(pools::client()?).clone(),
        };
        let machines =
            Machines { pool, cluster: &founding.cluster, secret: &secret, session_token: token.as_deref(), client };
        if known.next_list.as_ref().is_none_or(|(at, settings)| *at <= now || *settings != pool.settings) {
            self.list(&machines, known, now).await?;
        }
        let Some(listed) = &known.listed else { return Ok(()) };
        let shortages = left_to(&state, pool, shortages);
        for action in known.memory.decide(pool, &hosts(&state, pool), listed, &shortages, now) {
            match (action.intention().filter(|_| pool.settings.dry_run), action) {
                (Some(text), _) | (None, Action::Note(PoolChange::Told, text)) => {
                    if !pool.was_told_lately(&text, now) {
                        self.note(pool, PoolChange::Told, text).await?;
                    }
                }
                (None, Action::Note(change, why)) => self.note(pool, change, why).await?,
                (None, Action::Create(name)) => {
                    known.next_list = None;
                    self.create(&state, &machines, name).await?;
                }
                (None, Action::End { id, why }) => {
                    if known.ended.get(&id).is_none_or(|(at, _)| now.since(*at) >= LIST_EVERY) {
                        tracing::info!(pool = pool.name, id, why, "terminating a machine");
                        let error =
                            machines.end(&id).await.err().map(|error| format!("cannot terminate {id}: {error}"));
                        known.ended.insert(id, (now, error));
                        known.next_list = None;
                    }
                }
            }
        }
        Ok(())
    }

    /// Asks the provider which machines there are, and records whether it does what it is asked.
    async fn list(&self, machines: &Machines<'_>, known: &mut Known, now: Timestamp) -> Result<(), String> {
        let (pool, listed) = (machines.pool, machines.list().await);
        known.failures = if listed.is_ok() { 0 } else { known.failures + 1 };
        let pause = match known.failures {
            0 => LIST_EVERY,
            failures => pontoon_model::backoff(failures, CHECK_EVERY, LONGEST_PAUSE),
        };
        known.next_list = Some((now.plus(pause), pool.settings.clone()));
        let error = match &listed {
            Ok(listed) => {
                known.ended.retain(|id, _| listed.iter().any(|machine| machine.id == *id));
                known.ended.values().find_map(|(_, error)| error.clone())
            }
            Err(error) => Some(error.to_string()),
        };
        known.listed = listed.ok();
        if error != pool.unreachable {
            self.note(pool, PoolChange::Reached { error }, String::new()).await?;
        }
        Ok(())
    }

    async fn create(&self, state: &State, machines: &Machines<'_>, name: HostName) -> Result<(), String> {
        let pool = machines.pool;
        match machines.create(&name, &self.script(state, pool, &name).await?).await {
            Ok(id) => self.note(pool, PoolChange::Made { machine: name, id }, String::new()).await,
            Err(ProviderError::SoldOut(error)) => {
                let why = format!("the provider has no such machine at the moment, so Pontoon will try again: {error}");
                let why = if pool.was_told_lately(&why, self.feed.now()) { String::new() } else { why };
                self.note(pool, PoolChange::SoldOut { error }, why).await
            }
            // The list tells whether it was made after all.
            Err(error) => {
                let error = error.to_string();
                let why = format!("the provider did not create a machine: {error}");
                self.note(pool, PoolChange::Failed { error }, why).await
            }
        }
    }

    async fn note(&self, pool: &PoolRow, change: PoolChange, why: String) -> Result<(), String> {
        if let PoolChange::Gone { machine } = &change
            && self.feed.look(|state| state.host(machine).is_some())
        {
            // Its certificate is of no use any more, and nobody should wait for it.
            let revoke = RevokeMachine { role: MachineRole::Agent, name: machine.to_string() };
            self.propose(revoke.into()).await?;
        }
        if !why.is_empty() {
            tracing::info!(pool = pool.name, why, "changing a pool");
        }
        self.propose(ChangePool { name: pool.name.clone(), change, why }.into()).await
    }

    /// Waits until this controller has applied the command.
    async fn propose(&self, command: Command) -> Result<(), String> {
        let (_, index) = self.proposer.propose(command).await.map_err(|error| error.to_string())?;
        drop(tokio::time::timeout(CHECK_EVERY, self.feed.at(index)).await);
        Ok(())
    }

    /// What the machine runs first, with tokens of its own.
    async fn script(&self, state: &State, pool: &PoolRow, name: &HostName) -> Result<String, String> {
        let trust = state.trust();
        let signing = trust.signing().ok_or("this cluster issues no certificates, so no machine can join")?;
        let join = JoinText::make(pontoon_kit::Role::Agent, Fingerprint(signing.fingerprint.0));
        let create = CreateJoinToken {
            secret: Digest(JoinText::hash_of(&join.secret)),
            role: MachineRole::Agent,
            site: Some(pool.settings.template.site.clone()),
            life: TOKEN_LIFE,
            uses: 1,
        };
        self.propose(create.into()).await?;
        // Without a scope it can load the program, and nothing else.
        let (api_token, purpose) = (new_api_token(), format!("setup of {name}"));
        let hash = Digest::of(api_token.as_bytes());
        let create = CreateApiToken { hash, name: purpose, scopes: BTreeSet::new(), ttl: Some(TOKEN_LIFE) };
        self.propose(create.into()).await?;
        let controllers: Vec<_> = state.controllers().map(|controller| controller.grpc).collect();
        let rest: Vec<_> = state.controllers().map(|controller| controller.rest).collect();
        if rest.is_empty() {
            return Err("no controller has reported its address yet".to_owned());
        }
        let authorities: Vec<&str> = trust.authorities().into_iter().map(|row| row.certificate.trim()).collect();
        Ok(script(&Setup {
            controllers: &controllers,
            rest: &rest,
            plain_http: self.plain_http,
            authorities: &authorities.join("\n"),
            join_token: &join.to_string(),
            api_token: &api_token,
            name: name.as_str(),
            site: pool.settings.template.site.as_str(),
        }))
    }
}

/// The shortages that a pool should end: those in its site for which no other pool is getting a machine.
fn left_to<'s>(state: &State, pool: &PoolRow, shortages: &[&'s Shortage]) -> Vec<&'s Shortage> {
    let is_busy = |other: &&Arc<PoolRow>| {
        other.name != pool.name && other.coming().is_some() && other.trouble.is_none() && other.unreachable.is_none()
    };
    let is_served = |shortage: &Shortage| state.pools().filter(is_busy).any(|other| shortage.concerns(other));
    shortages.iter().copied().filter(|shortage| shortage.concerns(pool) && !is_served(shortage)).collect()
}

fn hosts(state: &State, pool: &PoolRow) -> BTreeMap<HostName, Seen> {
    let seen = |name: &HostName| {
        let host = state.host(name)?;
        Some(Seen {
            is_up: host.state == HostState::Up,
            servos: state.servos_on(name).count(),
            has_files: !pontoon_core::data::adoption::apps_with_copies_on(state, name).is_empty(),
            fits_elsewhere: fits_elsewhere(state, host),
        })
    };
    pool.machines.iter().filter_map(|machine| Some((machine.name.clone(), seen(&machine.name)?))).collect_map()
}
