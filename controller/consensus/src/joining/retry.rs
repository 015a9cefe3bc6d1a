//! Asks the other controllers again and again until a leader agrees: used for joining and for rejoining.

use std::net::SocketAddr;
use std::time::Duration;

use pontoon_kit::Backoff;
use tokio::time::sleep;

use super::hint;

/// Pause between two rounds, shortest and longest: an election takes about as long.
const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(2));
/// Rounds between two log lines.
const ROUNDS_PER_LOG_LINE: u32 = 15;

/// The answer of one controller.
pub(crate) enum Reply {
    Done,
    /// Not yet.
    Wait(String),
    /// Refused for good, whoever is asked.
    Refused(String),
    /// Ask the leader, whose address is included if known.
    NotLeader(Option<SocketAddr>),
}

/// Asks `others` one after the other, and the leader if one of them names it, round after round; an error is final.
/// Skips the address `own`. `not_yet` completes the sentence "this controller …" in the log.
pub(crate) async fn ask_until_done<Asked: Future<Output = Result<Reply, String>>>(
    own: SocketAddr,
    others: impl Fn() -> Vec<(String, SocketAddr)>,
    ask: impl Fn(SocketAddr) -> Asked,
    not_yet: &str,
) -> Result<(), String> {
    let mut backoff = Backoff::new(RETRY.0, RETRY.1);
    for round in 0_u32.. {
        let (mut others, mut heard, mut at) = (others(), Vec::new(), 0);
        while let Some((name, address)) = others.get(at).cloned() {
            at += 1;
            match ask(address).await {
                Ok(Reply::Done) => return Ok(()),
                Ok(Reply::Refused(why)) => return Err(format!("{name}: {why}")),
                Ok(Reply::Wait(why)) | Err(why) => heard.push(format!("{name}: {why}")),
                Ok(Reply::NotLeader(leader)) => {
                    heard.push(format!("{name} is not the leader"));
                    hint::follow(&mut others, leader.filter(|leader| *leader != own));
                }
            }
        }
        if round % ROUNDS_PER_LOG_LINE == 0 {
            tracing::warn!(others = heard.join("; "), "this controller {not_yet}; retrying");
        }
        sleep(backoff.wait()).await;
    }
    Err("it was asked for years".to_owned())
}
