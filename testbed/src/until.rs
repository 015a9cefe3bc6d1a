//! Waiting for a condition.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// The pause between two checks is twice as long as the last check took, and grows with the wait, within these limits.
/// Checks would otherwise take a core from the clusters that they wait for.
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// Calls `check` until it succeeds. After `limit` fails with the last reason that it returned.
pub fn until<T>(what: &str, limit: Duration, mut check: impl FnMut() -> Result<T>) -> Result<T> {
    let begun = Instant::now();
    loop {
        let checking = Instant::now();
        match check() {
            Ok(value) => return Ok(value),
            Err(reason) if begun.elapsed() >= limit => {
                bail!("waited {:.0?} for: {what}; not yet, because {reason:#}", begun.elapsed())
            }
            Err(_) => {
                let pause = (2 * checking.elapsed()).max(begun.elapsed() / 20);
                std::thread::sleep(pause.clamp(SHORTEST_PAUSE, LONGEST_PAUSE));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_reason_is_told() {
        let mut tries = 0;
        let error = until("three", Duration::from_millis(120), || -> Result<()> {
            tries += 1;
            bail!("only {tries}")
        })
        .unwrap_err();
        assert!(tries > 1 && error.to_string().contains(&format!("only {tries}")), "{error}");
    }
}
