//! Throttles guesses of passwords and codes, in this controller's memory.
//!
//! An attempt counts before it is checked, so that parallel ones cannot pass a limit, and is taken back if it was right. At an address
//! from which a person has signed in, only wrong passwords for that same account count against them.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pontoon_api::ErrorCode;
use pontoon_kit::source::source_of;
use pontoon_model::accounts::{Email, User};
use tokio::time::Instant;

use crate::rest::error::{ApiError, ApiResult};

/// About 2 MB. Beyond it, only known addresses are admitted.
const MAX_COUNTERS: usize = 50_000;

#[derive(Debug, Clone, Copy, Hash)]
pub(super) enum Limit<'a> {
    AccountAt(&'a Email, IpAddr),
    /// From all addresses that are new to it.
    Account(&'a Email),
    Address(IpAddr),
    SecondFactor(&'a Email),
}

impl<'a> Limit<'a> {
    /// How many failures are allowed at once, and the time until one more is.
    fn rate(self) -> (u32, Duration) {
        match self {
            Self::AccountAt(..) => (5, Duration::from_mins(1)),
            Self::Account(_) => (30, Duration::from_mins(2)),
            Self::Address(_) => (100, Duration::from_secs(5)),
            Self::SecondFactor(_) => (5, Duration::from_mins(10)),
        }
    }

    pub(super) fn of_address(from: IpAddr) -> Self {
        Self::Address(source_of(from))
    }

    pub(super) fn of_password(email: &'a Email, from: IpAddr, is_known: bool) -> Vec<Self> {
        let strangers = [Self::Account(email), Self::of_address(from)].into_iter().filter(|_| !is_known);
        strangers.chain([Self::AccountAt(email, source_of(from))]).collect()
    }
}

pub(super) fn is_known(user: &User, from: IpAddr) -> bool {
    user.addresses.iter().any(|known| source_of(*known) == source_of(from))
}

/// By the hash of a limit: when all its failures are forgotten.
#[derive(Clone, Default)]
pub(crate) struct Guesses(Arc<Mutex<HashMap<u64, Instant>>>);

impl Guesses {
    /// Runs `attempt` if no limit is reached. It counts unless it succeeds, or could not be checked.
    pub(super) async fn limited<T>(
        &self,
        limits: &[Limit<'_>],
        attempt: impl Future<Output = ApiResult<T>>,
    ) -> ApiResult<T> {
        self.count(limits)?;
        let result = attempt.await;
        if result.as_ref().err().is_none_or(|error| error.code() == ErrorCode::Busy) {
            let mut all = self.lock();
            for limit in limits {
                let key = all.hasher().hash_one(limit);
                all.entry(key).and_modify(|forgotten| *forgotten -= limit.rate().1);
            }
        }
        result
    }

    fn count(&self, limits: &[Limit<'_>]) -> ApiResult<()> {
        let (mut all, now) = (self.lock(), Instant::now());
        if all.len() >= MAX_COUNTERS {
            all.retain(|_, forgotten| *forgotten > now);
        }
        let mut counted = Vec::new();
        for limit in limits {
            let (key, (burst, interval)) = (all.hasher().hash_one(limit), limit.rate());
            let forgotten = all.get(&key).map_or(now, |at| now.max(*at)) + interval;
            let is_full = matches!(limit, Limit::Address(_)) && all.len() >= MAX_COUNTERS;
            let wait = if is_full { interval } else { (forgotten - now).saturating_sub(interval * burst) };
            if !wait.is_zero() {
                let message =
                    format!("there were too many wrong attempts; try again in {} seconds", wait.as_secs() + 1);
                return Err(ApiError::new(ErrorCode::TooManyFailures, message));
            }
            counted.push((key, forgotten));
        }
        all.extend(counted);
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the password was looked at.
    async fn tries(guesses: &Guesses, name: &str, address: u32, is_known: bool, is_right: bool) -> bool {
        let email = format!("{name}@example.org").parse().unwrap();
        let limits = Limit::of_password(&email, IpAddr::from(address.to_be_bytes()), is_known);
        let result =
            guesses.limited(&limits, async { if is_right { Ok(()) } else { Err(ApiError::invalid("wrong")) } }).await;
        result.err().is_none_or(|error| error.code() != ErrorCode::TooManyFailures)
    }

    #[tokio::test(start_paused = true)]
    async fn guesses_in_an_office_slow_down_one_account_and_no_colleague() {
        let guesses = Guesses::default();
        for n in 0..200 {
            assert_eq!(tries(&guesses, "target", 1, true, false).await, n < 5);
            assert_eq!(tries(&guesses, &format!("unknown{n}"), 1, false, false).await, n < 100);
            assert!(tries(&guesses, "colleague", 1, true, true).await);
        }
        tokio::time::advance(Duration::from_mins(1)).await;
        assert!(tries(&guesses, "target", 1, true, true).await);
    }

    #[tokio::test(start_paused = true)]
    async fn many_addresses_get_few_guesses_and_little_memory_and_do_not_lock_out_the_owner() {
        let guesses = Guesses::default();
        for n in 0..100 {
            assert_eq!(tries(&guesses, "target", 10 + n, false, false).await, n < 30);
        }
        for n in 0..MAX_COUNTERS as u32 / 3 + 50 {
            tries(&guesses, &format!("unknown{n}"), 1_000 + n, false, false).await;
        }
        assert!(guesses.lock().len() <= MAX_COUNTERS + 2);
        assert!(tries(&guesses, "target", 1, true, true).await);
    }
}
