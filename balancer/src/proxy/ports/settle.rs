//! Checks whether a servo that accepted a connection also keeps it.
//!
//! Docker's port proxy accepts connections even if no process listens, and closes them as soon as it notices. While no
//! byte was sent either way, such a connection is as good as refused, and the client can get another servo
//! (docs/decisions/0026).

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pontoon_model::ServoId;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use crate::health::SETTLED;
use crate::proxy::upstream::progress::Progress;

/// How long a client's first bytes are held back, on top of the time that connecting took: a close needs as long to
/// arrive as the accept did. docker-proxy takes up to 4 ms to be refused itself, and 22 ms while eight other processes
/// compete for its only core.
const REFUSAL_TIME: Duration = Duration::from_millis(25);
/// A servo that sent data this recently has a running process, so clients' bytes are passed on at once. Updated every
/// second.
const RECENTLY: Duration = Duration::from_secs(2);

/// Returns whether the servo keeps the connection; false if it closes it before a byte was sent either way. What
/// `client` sends is held back for `wait`; after that its first byte decides.
pub(super) async fn keeps_connection(servo: &TcpStream, client: &TcpStream, wait: Duration) -> bool {
    // Peeks only: reading, and handling errors, is up to the code that carries the bytes.
    let speaks = async { matches!(servo.peek(&mut [0]).await, Ok(1..)) };
    let client_moves = async {
        sleep(wait).await;
        let _ = client.peek(&mut [0]).await;
    };
    tokio::select! {
        biased;
        speaks = speaks => speaks,
        () = client_moves => true,
        () = sleep(SETTLED) => true,
    }
}

/// Servos of a port that have sent data recently.
#[derive(Debug, Default)]
pub(super) struct RecentSenders(Mutex<HashMap<ServoId, Instant>>);

impl RecentSenders {
    /// How long the first bytes for a servo are held back, given how long connecting took.
    pub(super) fn wait_for(&self, servo: ServoId, connect: Duration) -> Duration {
        let proven = self.lock().get(&servo).is_some_and(|at| at.elapsed() < RECENTLY);
        if proven { Duration::ZERO } else { connect + REFUSAL_TIME }
    }

    /// Checks every `look` whether `servo` has sent data. Does not return.
    pub(super) async fn follow(&self, servo: ServoId, progress: &Progress, look: Duration) {
        let mut before = 0;
        loop {
            sleep(look).await;
            let sent = progress.sent();
            if sent > before {
                self.note(servo);
            }
            before = sent;
        }
    }

    /// Evaluates a connection that has ended.
    pub(super) fn ended(&self, servo: ServoId, progress: &Progress) {
        match progress.sent() {
            // The process may be gone.
            0 => drop(self.lock().remove(&servo)),
            _ => self.note(servo),
        }
    }

    fn note(&self, servo: ServoId) {
        let mut recent_senders = self.lock();
        recent_senders.retain(|_, at| at.elapsed() < RECENTLY);
        recent_senders.insert(servo, Instant::now());
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<ServoId, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (one, other) = tokio::join!(TcpStream::connect(listener.local_addr().unwrap()), listener.accept());
        (one.unwrap(), other.unwrap().0)
    }

    #[tokio::test]
    async fn the_servos_first_action_decides_and_after_the_wait_the_clients() {
        let ((mut servo, mut process), (client, mut user)) = (pair().await, pair().await);
        user.write_all(b"hello").await.unwrap();
        client.readable().await.unwrap();
        // The client's bytes are held back while the servo may still close.
        drop(process);
        assert!(!keeps_connection(&servo, &client, SETTLED).await);
        (servo, process) = pair().await;
        socket2::SockRef::from(&process).set_linger(Some(Duration::ZERO)).unwrap();
        drop(process);
        assert!(!keeps_connection(&servo, &client, SETTLED).await, "a reset is an end");
        (servo, process) = pair().await;
        assert!(keeps_connection(&servo, &client, Duration::ZERO).await, "the client's byte may have been passed on");
        process.write_all(b"220 hello").await.unwrap();
        drop(process);
        assert!(keeps_connection(&servo, &client, SETTLED).await, "it has sent data");
    }

    #[tokio::test]
    async fn a_servo_that_sent_data_recently_gets_bytes_at_once() {
        let (recent_senders, progress, servo, connect) =
            (RecentSenders::default(), Progress::new(), ServoId(1), Duration::from_millis(3));
        let waits = || !recent_senders.wait_for(servo, connect).is_zero();
        assert_eq!(recent_senders.wait_for(servo, connect), connect + REFUSAL_TIME);
        progress.sent.store(5, std::sync::atomic::Ordering::Relaxed);
        recent_senders.ended(servo, &progress);
        assert!(!waits() && !recent_senders.wait_for(ServoId(2), connect).is_zero());
        recent_senders.lock().insert(servo, Instant::now().checked_sub(RECENTLY).unwrap());
        assert!(waits(), "long ago");
        let look = Duration::from_millis(1);
        let seen = async {
            while waits() {
                sleep(look).await;
            }
        };
        // A connection that is still open counts too.
        tokio::select! {
            () = recent_senders.follow(servo, &progress, look) => unreachable!(),
            () = seen => {}
        }
        recent_senders.ended(servo, &Progress::new());
        assert!(waits(), "the last connection ended without a byte");
    }
}
