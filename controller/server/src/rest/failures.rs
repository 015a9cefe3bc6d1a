//! Counts failed authentications by client address, to limit guessing.
//!
//! Many people may share an address, so one of them must not lock out the others. A wrong token counts once, however
//! often it is sent, and only tokens that could be guessed are ever blocked ([`TokenKind`]).
//!
//! Costs valid requests nothing: while no address is blocked, nothing is looked up.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use pontoon_kit::pki::is_generated_api_token;
use pontoon_kit::source::source_of;
use pontoon_model::Digest;

/// Different wrong tokens of one kind from one address before further ones are answered with 429. A person who pastes
/// the wrong text a few times stays below this.
const MAX_WRONG: usize = 10;
/// Period for which failures are counted, and an address stays blocked. Ten guesses a minute are useless to an
/// attacker, and other users behind the same address wait no longer than this.
const WINDOW: Duration = Duration::from_secs(60);
/// Number of addresses with a counter of their own, about 1 KB each at most. All further ones share a counter.
const MAX_ADDRESSES: usize = 4_096;
/// Failures of an address that are recorded in the audit log per window: enough to see what happens, without filling
/// the disk.
const MAX_RECORDED: u32 = 10;

/// Where a token comes from, judging by its form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TokenKind {
    /// Made by Pontoon. Nobody can guess its 256 random bits, so it is always looked up.
    Generated,
    /// Chosen by a person for `token_file`. It may be weak, so it is not looked up while its address is blocked: the
    /// response would tell a right guess from a wrong one.
    Custom,
}

impl TokenKind {
    pub(crate) fn of(token: &str) -> Self {
        if is_generated_api_token(token) { Self::Generated } else { Self::Custom }
    }
}

/// Why a request was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AuthFailure {
    /// It has no token. Not counted as a guess.
    NoToken,
    /// The token was valid once. Not counted as a guess.
    Expired,
    /// The token with this hash is unknown.
    Wrong(TokenKind, Digest),
}

impl AuthFailure {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::NoToken => "NoToken",
            Self::Expired => "ExpiredToken",
            Self::Wrong(..) => "WrongToken",
        }
    }
}

/// What to do about a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Consequence {
    /// Whether to record it in the audit log.
    pub(crate) record: bool,
    /// Set if its address is over the limit: how long that lasts.
    pub(crate) wait: Option<Duration>,
}

/// The failures of the last [`WINDOW`].
#[derive(Debug, Default)]
pub struct Failures {
    /// `false` only if no address is blocked.
    any_blocked: AtomicBool,
    counters: Mutex<Counters>,
}

#[derive(Debug, Default)]
struct Counters {
    addresses: HashMap<IpAddr, Count>,
    /// The shared counter of all further addresses.
    others: Option<Count>,
    cleaned_at: Option<Instant>,
}

#[derive(Debug)]
struct Count {
    since: Instant,
    /// The hashes of the wrong tokens of each kind, at most [`MAX_WRONG`].
    generated: Vec<Digest>,
    custom: Vec<Digest>,
    recorded: u32,
}

impl Count {
    fn new(now: Instant) -> Self {
        Self { since: now, generated: Vec::new(), custom: Vec::new(), recorded: 0 }
    }

    /// How long it still counts from `now` on; `None` if it has expired.
    fn left(&self, now: Instant) -> Option<Duration> {
        WINDOW.checked_sub(now.saturating_duration_since(self.since)).filter(|left| !left.is_zero())
    }

    fn blocked_for(&self, now: Instant) -> Option<Duration> {
        (self.custom.len() >= MAX_WRONG).then(|| self.left(now)).flatten()
    }
}

impl Failures {
    /// How long custom tokens from `address` are still refused, right or wrong.
    pub(crate) fn blocked(&self, address: IpAddr, now: Instant) -> Option<Duration> {
        if !self.any_blocked.load(Ordering::Relaxed) {
            return None;
        }
        let mut counters = self.lock();
        self.clean_up(&mut counters, now);
        counters.addresses.get(&source_of(address))?.blocked_for(now)
    }

    /// Whether to record one more refused join attempt of `address`. These never block an address.
    pub(crate) fn is_recorded(&self, address: IpAddr, now: Instant) -> bool {
        self.note(address, AuthFailure::NoToken, now).record
    }

    pub(crate) fn note(&self, address: IpAddr, why: AuthFailure, now: Instant) -> Consequence {
        let mut counters = self.lock();
        self.clean_up(&mut counters, now);
        let (source, full) = (source_of(address), counters.addresses.len() >= MAX_ADDRESSES);
        let count = match counters.addresses.contains_key(&source) || !full {
            true => counters.addresses.entry(source).or_insert(Count::new(now)),
            false => counters.others.get_or_insert(Count::new(now)),
        };
        if count.left(now).is_none() {
            *count = Count::new(now);
        }
        let record = count.recorded < MAX_RECORDED;
        count.recorded += u32::from(record);
        let AuthFailure::Wrong(kind, hash) = why else { return Consequence { record, wait: None } };
        let wrong = match kind {
            TokenKind::Generated => &mut count.generated,
            TokenKind::Custom => &mut count.custom,
        };
        if !wrong.contains(&hash) {
            if wrong.len() >= MAX_WRONG {
                return Consequence { record, wait: count.left(now) };
            }
            wrong.push(hash);
        }
        if count.blocked_for(now).is_some() {
            self.any_blocked.store(true, Ordering::Relaxed);
        }
        Consequence { record, wait: None }
    }

    /// Removes expired counters, once per window.
    fn clean_up(&self, counters: &mut Counters, now: Instant) {
        let due = counters.cleaned_at.is_none_or(|cleaned_at| now.saturating_duration_since(cleaned_at) >= WINDOW);
        if due {
            counters.cleaned_at = Some(now);
            counters.addresses.retain(|_, count| count.left(now).is_some());
            counters.others.take_if(|count| count.left(now).is_none());
            let blocked = counters.addresses.values().any(|count| count.blocked_for(now).is_some());
            self.any_blocked.store(blocked, Ordering::Relaxed);
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Counters> {
        self.counters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn v4(n: u32) -> IpAddr {
        std::net::Ipv4Addr::from_bits(0x0A00_0000 + n).into()
    }

    fn guess() -> AuthFailure {
        AuthFailure::Wrong(TokenKind::Custom, Digest(rand::random()))
    }

    #[test]
    fn ten_wrong_tokens_block_their_address_for_the_rest_of_the_minute_and_no_other() {
        let (failures, start) = (Failures::default(), Instant::now());
        for n in 0..MAX_WRONG {
            assert_eq!(failures.blocked(v4(1), start), None, "{n}");
            assert_eq!(failures.note(v4(1), guess(), start), Consequence { record: true, wait: None });
        }
        let later = start + Duration::from_secs(20);
        assert_eq!(failures.blocked(v4(1), later), Some(Duration::from_secs(40)));
        assert_eq!(failures.blocked(v4(2), later), None);
        assert!(!failures.note(v4(1), guess(), later).record, "no further audit records");
        assert_eq!(failures.blocked(v4(1), start + WINDOW), None);
        assert_eq!(failures.note(v4(1), guess(), start + WINDOW), Consequence { record: true, wait: None });
        assert!(!failures.any_blocked.load(Ordering::Relaxed), "nothing is looked up any more");
    }

    #[test]
    fn missing_and_expired_tokens_never_block_an_address() {
        let (failures, now) = (Failures::default(), Instant::now());
        for _ in 0..100 {
            assert_eq!(failures.note(v4(1), AuthFailure::NoToken, now).wait, None);
            assert_eq!(failures.note(v4(1), AuthFailure::Expired, now).wait, None);
        }
        assert_eq!(failures.blocked(v4(1), now), None);
    }

    #[test]
    fn addresses_of_one_network_share_a_counter() {
        let (failures, now) = (Failures::default(), Instant::now());
        for n in 0..MAX_WRONG {
            failures.note(format!("2001:db8::{n}").parse().unwrap(), guess(), now);
        }
        assert!(failures.blocked("2001:db8::ffff".parse().unwrap(), now).is_some());
        assert!(failures.blocked("2001:db8:0:1::".parse().unwrap(), now).is_none());
        for _ in 0..MAX_WRONG {
            failures.note("::ffff:10.0.0.9".parse().unwrap(), guess(), now);
        }
        assert!(failures.blocked(v4(9), now).is_some(), "the same address in another form");
    }

    #[test]
    fn memory_is_bounded_and_further_addresses_share_a_counter() {
        let (failures, now) = (Failures::default(), Instant::now());
        let most = MAX_ADDRESSES as u32;
        for n in 0..most + MAX_WRONG as u32 {
            assert_eq!(failures.note(v4(n), guess(), now).wait, None);
        }
        assert_eq!(failures.lock().addresses.len(), MAX_ADDRESSES);
        assert!(failures.note(v4(most + 99), guess(), now).wait.is_some());
        assert_eq!(
            failures.blocked(v4(most + 99), now),
            None,
            "an address without a counter of its own is not blocked"
        );
        failures.note(v4(1), guess(), now + WINDOW);
        assert_eq!(failures.lock().addresses.len(), 1);
    }
}
