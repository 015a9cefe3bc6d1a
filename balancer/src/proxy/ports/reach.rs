//! Finds a servo for a TCP connection: tries one after another until one accepts it.

use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::Backoff;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{self, Instant};

use super::settle;
use crate::proxy::client::connection_limit;
use crate::proxy::patience::Patience;
use crate::proxy::ports::port::Shared;
use crate::proxy::request::attempts::{FIRST_PAUSE, LONGEST_PAUSE};
use crate::table::{Failure, InFlight, Picked, Route, Servo, ServoFilter};

/// Returns a connection to a servo of `route` that the servo has kept, after sending `first` on it. If there is no
/// servo, waits up to `hold`, like HTTP requests. Reads nothing from `client`.
pub(super) async fn servo(
    shared: &Shared,
    client: &TcpStream,
    route: &mut Arc<Route>,
    hold: Duration,
    first: &[u8],
) -> Result<(TcpStream, InFlight), String> {
    let parts = &shared.parts;
    let (mut tried, mut patience, mut pauses) =
        (Vec::new(), Patience::default(), Backoff::new(FIRST_PAUSE, LONGEST_PAUSE));
    loop {
        let filter = ServoFilter { tried: &tried, ..ServoFilter::default() };
        let found = match parts.table.pick(route, &filter) {
            Picked::Servo(in_flight) => {
                let servo = in_flight.servo().clone();
                if let Some(stream) = connect(shared, client, route, &servo, first).await {
                    return Ok((stream, in_flight));
                }
                tried.push(servo);
                continue;
            }
            none => none,
        };
        let until = patience.until(&found, hold);
        let why = match found {
            Picked::Empty(_, reason) => reason,
            Picked::Gone => return Err("the port was removed".to_owned()),
            _ => format!("none of {} servos accepts connections and keeps them open", tried.len()),
        };
        if Instant::now() >= until {
            return Err(why);
        }
        let waited = route.clone();
        let Some(waiting) = waited.wait() else {
            return Err(format!("{why}, and too many connections wait for a servo"));
        };
        let pause = (Instant::now() + pauses.wait()).min(until);
        tokio::select! {
            // A change that came just before is noticed after the pause.
            () = waiting.changed() => {}
            () = time::sleep_until(pause) => {}
        }
        tried.clear();
        match parts.table.route(&route.host) {
            Some(newer) => *route = newer,
            None => return Err("the port was removed".to_owned()),
        }
    }
}

async fn connect(
    shared: &Shared,
    client: &TcpStream,
    route: &Route,
    servo: &Arc<Servo>,
    first: &[u8],
) -> Option<TcpStream> {
    let (id, address, started) = (servo.id, servo.address, Instant::now());
    let failure = match shared.parts.hosts.connect(servo).await {
        Ok(mut stream) => {
            let wait = shared.recent_senders.wait_for(id, started.elapsed());
            // The few bytes fit into the buffer of a new connection. None of them comes from the client.
            if stream.write_all(first).await.is_ok() && settle::keeps_connection(&stream, client, wait).await {
                servo.mark_healthy();
                return Some(stream);
            }
            tracing::debug!(servo = %id, %address, "the servo closed a connection before its first byte");
            Failure::Ended
        }
        Err(error) => {
            tracing::debug!(servo = %id, %address, %error, "cannot connect");
            if connection_limit::is_local_fault(&error) {
                return None;
            }
            Failure::Unreached
        }
    };
    if servo.failed(failure) {
        shared.parts.watcher.watch(servo, failure, &route.host);
    }
    None
}
