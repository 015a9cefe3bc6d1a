//! Password protection of an app.

use std::net::IpAddr;
use std::num::NonZeroU32;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use data_encoding::BASE64;
use governor::Quota;
use governor::clock::{Clock as _, MonotonicClock};
use pontoon_kit::source::source_of;
use pontoon_model::{Access, Login};
use tokio::sync::Semaphore;

use super::app::{Limiter, MAX_ADDRESSES, limiter};
use super::htpasswd;

/// Password attempts per address and minute. Each costs from milliseconds to a second of processor time.
const GUESSES: NonZeroU32 = NonZeroU32::new(20).unwrap();
/// How long an attempt waits for those of other clients.
const LONGEST_WAIT: Duration = Duration::from_secs(10);

/// An app's access settings, and the state needed to check them.
#[derive(Debug)]
pub struct Guard {
    pub access: Access,
    guesses: Limiter,
    /// For each user, the first valid `Authorization` header. Browsers send it with every request, so it need not be
    /// verified again.
    right: Vec<OnceLock<Vec<u8>>>,
    /// One password is checked at a time, so that guesses cannot take all cores.
    checking: Arc<Semaphore>,
}

impl Guard {
    pub(super) fn new(access: Access) -> Self {
        let right = access.login.iter().flat_map(Login::users).map(|_| OnceLock::new()).collect();
        Self { access, guesses: limiter(Quota::per_minute(GUESSES)), right, checking: Semaphore::new(1).into() }
    }

    /// Checks the `Authorization` header. If there were too many wrong ones, the error says how long `client` must
    /// wait.
    pub async fn admit(&self, given: Option<&[u8]>, client: IpAddr) -> Result<(), Option<Duration>> {
        let (Some(login), Some(given)) = (&self.access.login, given) else { return Err(None) };
        if self.is_known(given) {
            return Ok(());
        }
        let Some((user, typed)) = credentials(given) else { return Err(None) };
        let turn = tokio::time::timeout(LONGEST_WAIT, self.checking.clone().acquire_owned()).await;
        let turn = turn.map_err(|_| Some(LONGEST_WAIT))?;
        // A page loads many files at once.
        if self.is_known(given) {
            return Ok(());
        }
        if self.guesses.len() > MAX_ADDRESSES {
            self.guesses.retain_recent();
        }
        let wait =
            self.guesses.check_key(&source_of(client)).map_err(|until| until.wait_time_from(MonotonicClock.now()));
        wait.map_err(|wait| Some(wait.max(Duration::from_secs(1))))?;
        let found = login.users().zip(&self.right).find(|((name, _), _)| name.as_bytes() == user);
        let Some(((_, hash), right)) = found else { return Err(None) };
        let hash = hash.clone();
        // The thread keeps the turn, also if the client goes away.
        let checked = pontoon_kit::spawn_blocking(move || (htpasswd::verify(&typed, &hash), turn)).await;
        let Ok((true, _turn)) = checked else { return Err(None) };
        // Fails if an equivalent header was stored first.
        let _ = right.set(given.to_vec());
        Ok(())
    }

    fn is_known(&self, header: &[u8]) -> bool {
        self.right.iter().filter_map(OnceLock::get).any(|right| right == header)
    }
}

/// User and password of a `Basic` header (RFC 7617).
fn credentials(header: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (scheme, encoded) = header.split_at_checked(6)?;
    let mut both = scheme.eq_ignore_ascii_case(b"basic ").then(|| BASE64.decode(encoded.trim_ascii()).ok())??;
    let colon = both.iter().position(|&byte| byte == b':')?;
    let typed = both.split_off(colon + 1);
    both.truncate(colon);
    Some((both, typed))
}

#[cfg(test)]
mod tests {
    use pontoon_kit::password;

    use super::*;

    #[tokio::test]
    async fn the_right_password_always_works_and_wrong_ones_are_limited() {
        let mut login = Login::new("team", password::hash("a:b"));
        login.others.insert("guest".into(), password::hash("c"));
        let guard = Guard::new(Access { login: Some(login), ..Access::default() });
        let (one, other): (IpAddr, IpAddr) = ("10.0.0.1".parse().unwrap(), "10.0.0.2".parse().unwrap());
        let admit = async |text: &str, client| {
            guard.admit(Some(format!("Basic {}", BASE64.encode(text.as_bytes())).as_bytes()), client).await
        };
        assert_eq!(guard.admit(None, one).await, Err(None));
        for wrong in ["team:a", "team:", "Team:a:b", "team", "guest:a:b"] {
            assert_eq!(admit(wrong, other).await, Err(None), "{wrong}");
        }
        assert_eq!(guard.admit(Some(b"Bearer abc"), other).await, Err(None));
        let at_once = (0..100).map(|at| admit(["team:a:b", "guest:c"][at % 2], one));
        assert!(futures_util::future::join_all(at_once).await.iter().all(Result::is_ok));
        let guesses = futures_util::future::join_all((0..40).map(|_| admit("team:x", one))).await;
        let waits = guesses.iter().filter(|answer| matches!(answer, Err(Some(_)))).count();
        assert!((15..=25).contains(&waits), "{waits}");
        assert!(admit("team:a:b", one).await.is_ok(), "the right password is not locked out");
    }
}
