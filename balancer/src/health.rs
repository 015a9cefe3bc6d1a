//! Health checks for servos that have failed, and only for those. A servo that responds again gets requests at once.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use pontoon_kit::{Backoff, CancellationToken, SpawnBoxed};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::deaths::Deaths;
use crate::hosts::Hosts;
use crate::table::{Failure, Servo};

/// If a TCP connection ends later than this, the servo decided so, even without a byte sent. Protocols that disconnect
/// silent clients wait for seconds, while a port proxy notices within milliseconds that it was refused.
pub(crate) const SETTLED: Duration = Duration::from_secs(1);
/// Backoff between two checks of a servo: a restarted one is back within a second, and one that is gone leaves the
/// table.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// Timeout for a response without a body.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Shorter timeout while a request waits for the result.
const URGENT_TIMEOUT: Duration = Duration::from_secs(1);
/// Concurrent checks; when a site vanishes, the others wait for their turn.
const MAX_CONCURRENT: usize = 64;

/// Accepts servos to check. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Watcher {
    // Needs no bound: each servo is in it at most once (`Servo::failed`).
    failed: mpsc::UnboundedSender<FailedServo>,
}

struct FailedServo {
    // A servo that has left the table need not be checked.
    servo: Weak<Servo>,
    failure: Failure,
    host: String,
}

impl Watcher {
    /// Returns the watcher and its task, which runs until `shutdown` and reports to `deaths` which servos accept no
    /// connection.
    pub(crate) fn new(
        hosts: Arc<Hosts>,
        deaths: Arc<Deaths>,
        shutdown: CancellationToken,
    ) -> (Self, impl Future<Output = ()>) {
        let (failed, mut received) = mpsc::unbounded_channel();
        let work = async move {
            let permits = Arc::new(Semaphore::new(MAX_CONCURRENT));
            // Aborted with this task.
            let mut checks = JoinSet::new();
            loop {
                tokio::select! {
                    failed = received.recv() => match failed {
                        Some(failed) => drop(checks.spawn_boxed(check_until_healthy(failed, hosts.clone(), deaths.clone(), permits.clone()))),
                        None => return,
                    },
                    Some(_) = checks.join_next() => {}
                    () = shutdown.cancelled() => return,
                }
            }
        };
        (Self { failed }, work)
    }

    /// Checks `servo` until it is healthy. `host`: the host name of the request that failed.
    pub(crate) fn watch(&self, servo: &Arc<Servo>, failure: Failure, host: &str) {
        let failed = FailedServo { servo: Arc::downgrade(servo), failure, host: host.to_owned() };
        if self.failed.send(failed).is_err() {
            // The balancer is stopping.
            servo.end_check();
        }
    }
}

/// Returns which of `servos` do not respond now, and how they failed. Checks a limited number, all at the same time.
pub(crate) async fn find_unresponsive(
    hosts: &Hosts,
    servos: Vec<Arc<Servo>>,
    host: &str,
) -> Vec<(Arc<Servo>, Failure)> {
    let checks = servos.into_iter().take(MAX_CONCURRENT).map(async |servo: Arc<Servo>| {
        let says = async {
            match hosts.connect(&servo).await {
                Ok(stream) => (!responds(stream, host).await).then_some(Failure::TimedOut),
                Err(error) if error.kind() == io::ErrorKind::TimedOut => Some(Failure::TimedOut),
                Err(_) => Some(Failure::Unreached),
            }
        };
        let failure = timeout(URGENT_TIMEOUT, says).await.unwrap_or(Some(Failure::TimedOut))?;
        Some((servo, failure))
    });
    join_all(checks).await.into_iter().flatten().collect()
}

async fn check_until_healthy(failed: FailedServo, hosts: Arc<Hosts>, deaths: Arc<Deaths>, permits: Arc<Semaphore>) {
    let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
    loop {
        sleep(backoff.wait()).await;
        let Ok(_permit) = permits.acquire().await else { return };
        let Some(servo) = failed.servo.upgrade().filter(|servo| !servo.is_removed()) else { return };
        // A request may have found it healthy meanwhile.
        if !servo.is_avoided() || is_healthy(&servo, &failed, &hosts, &deaths).await {
            tracing::debug!(servo = %servo.id, address = %servo.address, "a servo is healthy again");
            servo.mark_healthy();
            servo.end_check();
            return;
        }
    }
}

async fn is_healthy(servo: &Arc<Servo>, failed: &FailedServo, hosts: &Hosts, deaths: &Deaths) -> bool {
    let Ok(mut stream) = hosts.connect(servo).await else {
        deaths.confirm_death(servo);
        return false;
    };
    match failed.failure {
        Failure::Unreached => return true,
        // Its protocol is unknown, but it must keep the connection open.
        Failure::Ended => return !matches!(timeout(SETTLED, stream.read_u8()).await, Ok(Err(_))),
        Failure::Broken | Failure::TimedOut | Failure::Unreadable => {}
    }
    // It accepted connections before too, so only a response proves that it is healthy.
    matches!(timeout(RESPONSE_TIMEOUT, responds(stream, &failed.host)).await, Ok(true))
}

/// Whether the servo sends any response on this connection.
async fn responds(mut stream: TcpStream, host: &str) -> bool {
    let request =
        format!("HEAD / HTTP/1.1\r\nHost: {host}\r\nUser-Agent: pontoon-balancer\r\nConnection: close\r\n\r\n");
    // Any response will do: an HTTP/2 server answers with a frame of its own, for instance.
    stream.write_all(request.as_bytes()).await.is_ok() && stream.read_u8().await.is_ok()
}
