//! Checks and hashes passwords with Argon2id. One hash takes 19 MiB, so only one runs at a time.

use std::collections::BTreeSet;

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use pontoon_api::accounts::PASSWORD_LENGTH;
use pontoon_model::Secret;
use pontoon_model::accounts::Email;
use tokio::sync::Semaphore;

use crate::rest::error::{ApiError, ApiResult};

static RUNNING: Semaphore = Semaphore::const_new(1);
/// Those that wait, from new and from known addresses: a few seconds on a Raspberry Pi. So strangers cannot take every place.
static QUEUES: [Semaphore; 2] = [const { Semaphore::const_new(8) }; 2];

/// What long passwords are most often padded with.
const SEQUENCES: [&str; 6] = [
    "01234567890",
    "abcdefghijklmnopqrstuvwxyz",
    "qwertyuiopasdfghjklzxcvbnm",
    "1qaz2wsx3edc4rfv",
    "1q2w3e4r5t6y7u",
    "passwordpontoon",
];
/// Different characters that a password needs outside of such sequences.
const MIN_OWN: usize = 5;

fn check(password: &str, email: &Email) -> ApiResult<()> {
    if !PASSWORD_LENGTH.contains(&password.chars().count()) {
        let (least, most) = PASSWORD_LENGTH.into_inner();
        return Err(ApiError::invalid(format!(
            "a password needs {least} to {most} characters; a few unrelated words work well"
        )));
    }
    let signs: Vec<char> = password.to_lowercase().chars().collect();
    let mut is_own = vec![true; signs.len()];
    for (at, run) in signs.windows(4).map(String::from_iter).enumerate() {
        if SEQUENCES.iter().chain([&email.as_str()]).any(|known| known.contains(&run)) {
            is_own[at..at + 4].fill(false);
        }
    }
    match signs.iter().zip(is_own).filter(|(_, is_own)| *is_own).collect::<BTreeSet<_>>().len() < MIN_OWN {
        true => {
            Err(ApiError::invalid("this password is too easy to guess; avoid repeats, rows of keys and your address"))
        }
        false => Ok(()),
    }
}

pub(super) async fn hash(password: String, email: &Email) -> ApiResult<Secret> {
    check(&password, email)?;
    run(true, move || new_hash(&password)).await?
}

fn new_hash(password: &str) -> ApiResult<Secret> {
    let hash = Argon2::default().hash_password_with_salt(password.as_bytes(), &rand::random::<[u8; 16]>());
    hash.map(|hash| Secret(hash.to_string())).map_err(|error| ApiError::internal(&error))
}

/// Returns `stored` if the password is right. Takes as long without one, so that the time does not tell who has an account.
pub(super) async fn verify(password: String, stored: Option<Secret>, is_known: bool) -> ApiResult<Option<Secret>> {
    let verify = move || {
        let Some(hash) = stored.as_ref().and_then(|stored| PasswordHash::new(&stored.0).ok()) else {
            drop(std::hint::black_box(new_hash(&password)));
            return None;
        };
        stored.filter(|_| Argon2::default().verify_password(password.as_bytes(), &hash).is_ok())
    };
    run(is_known, verify).await
}

async fn run<T: Send + 'static>(is_known: bool, work: impl FnOnce() -> T + Send + 'static) -> ApiResult<T> {
    let queued = QUEUES[usize::from(is_known)].try_acquire();
    let _queued = queued.map_err(|_| ApiError::busy("too many people are signing in; try again in a moment"))?;
    // The thread keeps it, also if the client disconnects.
    let running = RUNNING.acquire().await;
    let done = pontoon_kit::spawn_blocking(move || (work(), running).0).await;
    done.map_err(|error| ApiError::internal(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_password_is_long_and_no_pattern_and_counts_exactly_as_typed() {
        let email = "maintainer@example.org".parse().unwrap();
        for weak in
            ["short", "aaaaaaaaaaaaaa", "123456789012", "Password1234!", "qwertyuiop123", "maintainer@example.org"]
        {
            assert!(check(weak, &email).is_err(), "{weak}");
        }
        let stored = hash("grüne Boote fahren ".into(), &email).await.unwrap();
        assert!(stored.0.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"));
        for (typed, is_right) in [("grüne Boote fahren ", true), ("grüne Boote fahren", false), ("", false)] {
            assert_eq!(verify(typed.into(), Some(stored.clone()), true).await.unwrap().is_some(), is_right);
        }
    }

    #[tokio::test]
    async fn a_flood_of_strangers_is_turned_away_and_leaves_room_for_known_addresses() {
        let all = futures_util::future::join_all((0..=100).map(|n| verify("guess".into(), None, n == 100))).await;
        assert_eq!((all.iter().filter(|result| result.is_ok()).count(), all[100].is_ok()), (9, true));
    }
}
