//! Another way to a machine that cannot be dialled, such as one behind NAT.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// How every gRPC channel of a machine reaches a controller whose address does not answer. See
/// [`super::Credentials::set_detour`].
pub trait Detour: Send + Sync {
    /// How long the direct attempt runs alone; `None` if the address is known to work.
    fn head_start(&self, controller: SocketAddr) -> Option<Duration>;

    /// A connection to the controller, before TLS, and a token that is cancelled when its address works again.
    fn open(&self, controller: SocketAddr) -> BoxFuture<'_, io::Result<(TcpStream, CancellationToken)>>;
}

/// The first success of two attempts. `detour` begins when `direct` has failed or has had its head start. If both fail, the
/// error is that of `direct`, which says more.
pub async fn direct_or_detour<T>(
    direct: impl Future<Output = io::Result<T>>,
    head_start: Duration,
    detour: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let (mut direct, mut detour) = (pin!(direct), pin!(detour));
    let ended = match timeout(head_start, &mut direct).await {
        Ok(ended) => ended,
        Err(_) => tokio::select! {
            biased;
            ended = &mut direct => ended,
            ended = &mut detour => return if ended.is_ok() { ended } else { direct.await },
        },
    };
    match ended {
        Ok(connected) => Ok(connected),
        Err(error) => detour.await.map_err(|_| error),
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_detour_begins_after_a_failure_or_the_head_start() {
        let attempt = async |name: &'static str, (millis, works): (u64, bool)| {
            sleep(Duration::from_millis(millis)).await;
            if works { Ok(name) } else { Err(io::Error::other(name)) }
        };
        for (direct, detour, result, after) in [
            ((400, true), (1, true), Ok("direct"), 400),
            ((10, false), (20, true), Ok("detour"), 30),
            ((9_000, false), (20, true), Ok("detour"), 520),
            ((600, false), (200, true), Ok("detour"), 700),
            ((900, true), (20, false), Ok("direct"), 900),
            ((10, false), (20, false), Err("direct".to_owned()), 30),
        ] {
            let (started, head_start) = (Instant::now(), Duration::from_millis(500));
            let got = direct_or_detour(attempt("direct", direct), head_start, attempt("detour", detour)).await;
            assert_eq!((got.map_err(|error| error.to_string()), started.elapsed().as_millis()), (result, after));
        }
    }
}
