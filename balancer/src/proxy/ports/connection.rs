//! Carries one TCP connection: copies bytes both ways until both sides have closed, or until it is cut.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pontoon_model::AddressRange;
use pontoon_model::PortSettings;
use tokio::io::copy_bidirectional;
use tokio::net::TcpStream;
use tokio::time::{self, Instant};

use super::{header, reach};
use crate::proxy::client::activity::HEADER_TIMEOUT;
use crate::proxy::client::proxy_protocol;
use crate::proxy::ports::port::{ConnectionPermit, Shared};
use crate::proxy::upstream::progress::{CHECK_INTERVAL, Metered, Progress, abandoned};
use crate::proxy::worker::DRAIN_TIMEOUT;
use crate::table::Servo;

/// Status codes for logs and counters: the connection was carried, its client is not on the allowlist, or there was no servo.
const CARRIED: u16 = 200;
const NOT_ALLOWED: u16 = 403;
const NO_SERVO: u16 = 503;

pub(super) async fn serve(permit: ConnectionPermit, client: TcpStream, peer: SocketAddr) {
    let shared = permit.shared.clone();
    tokio::select! {
        () = carry(&shared, client, peer) => {}
        () = shared.cut.cancelled() => {}
    }
}

async fn carry(shared: &Shared, mut client: TcpStream, peer: SocketAddr) {
    let (entry, port) = (shared.entry.load_full(), shared.status.port);
    let mut from = peer;
    if shared.parts.expects_proxy_header && shared.parts.trusted.sends_proxy_header(peer.ip()) {
        match time::timeout(HEADER_TIMEOUT, proxy_protocol::read_client(&mut client, peer)).await {
            // The port in the header is not the client's port here.
            Ok(Ok(client)) if client.address != peer.ip() => from = SocketAddr::new(client.address, 0),
            Ok(Ok(_)) => {}
            Ok(Err(error)) => {
                return tracing::debug!(port, %peer, %error, "client connection closed before its first byte");
            }
            Err(_) => return tracing::debug!(port, %peer, "the client's PROXY header did not arrive in time"),
        }
    }
    let Ok(own) = client.local_addr() else { return };
    let first = match header::bytes(entry.settings.proxy_protocol, from, own) {
        Ok(first) => first,
        Err(error) => return tracing::error!(port, %peer, %error, "cannot create the PROXY header for the servo"),
    };
    let mut log = shared.parts.log.begin_connection(from.ip(), port);
    // The edge table may arrive before the routes.
    let route = shared.parts.table.route(&entry.route);
    if let Some(log) = &mut log {
        log.routed(&entry.route, Some(&entry.app));
        log.answered(NO_SERVO, None);
    }
    let Some(mut route) = route else { return };
    if route.app.guard().as_ref().is_some_and(|guard| !AddressRange::admit(&guard.access.allow_from, from.ip())) {
        log.iter_mut().for_each(|log| log.answered(NOT_ALLOWED, None));
        return;
    }
    let (_counted, started) = (shared.parts.table.begin(&route), Instant::now());
    let hold = Duration::from_millis(route.app.settings().traffic.hold_ms.into());
    let reached = reach::servo(shared, &client, &mut route, hold, &first).await;
    let status = if reached.is_ok() { CARRIED } else { NO_SERVO };
    route.answered(status, started.elapsed(), reached.is_ok());
    if let Some(log) = &mut log {
        log.answered(status, reached.as_ref().ok().map(|(_, in_flight)| in_flight.servo().id));
    }
    let (upstream, in_flight) = match reached {
        Ok(reached) => reached,
        Err(why) => return tracing::debug!(port, %peer, "connection closed: {why}"),
    };
    let servo = in_flight.servo().clone();
    let progress = Progress::new();
    {
        let mut client = Metered { stream: client, progress: &progress, read: &progress.received };
        let mut upstream = Metered { stream: upstream, progress: &progress, read: &progress.sent };
        tokio::select! {
            copied = copy_bidirectional(&mut client, &mut upstream) => if let Err(error) = copied {
                // Many connections end without a proper close.
                tracing::debug!(port, %peer, servo = %servo.id, %error, "connection closed");
            },
            why = must_close(&servo, &entry.settings, &progress, DRAIN_TIMEOUT) => {
                tracing::debug!(port, %peer, servo = %servo.id, "connection aborted: {why}");
            }
            () = shared.recent_senders.follow(servo.id, &progress, CHECK_INTERVAL) => {}
        }
    }
    shared.recent_senders.ended(servo.id, &progress);
    let (received, sent) = (progress.received.load(Ordering::Relaxed), progress.sent.load(Ordering::Relaxed));
    shared.status.counts.received.fetch_add(received, Ordering::Relaxed);
    shared.status.counts.sent.fetch_add(sent, Ordering::Relaxed);
    if let Some(log) = &mut log {
        log.carried(received, sent);
    }
}

/// Returns, with the reason, when a connection must be closed although neither side has closed it.
async fn must_close(servo: &Arc<Servo>, settings: &PortSettings, progress: &Progress, grace: Duration) -> &'static str {
    let idle = async {
        if settings.idle_ms == 0 {
            return std::future::pending().await;
        }
        let idle = Duration::from_millis(settings.idle_ms.into());
        while progress.idle_for() < idle {
            time::sleep(CHECK_INTERVAL.min(idle)).await;
        }
    };
    tokio::select! {
        () = idle => "it was idle for too long",
        () = abandoned(servo, progress, grace) => "its servo was replaced and it was idle",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{Picked, ServoFilter, Table};
    use pontoon_model::{ReleaseNumber, Route, RouteServo, RouteTable, RouteVersion, ServoId};

    #[tokio::test]
    async fn a_connection_whose_servo_was_removed_is_cut_after_a_grace_period() {
        let table = Table::new("here".parse().unwrap());
        let servo = RouteServo {
            id: ServoId(1),
            site: "here".parse().unwrap(),
            address: "127.0.0.1:1".parse().unwrap(),
            suspect: false,
        };
        let route = Route {
            host: "tcp:mq".into(),
            app: "mq".parse().unwrap(),
            release: Some(ReleaseNumber(1)),
            servos: vec![servo],
            reason: String::new(),
        };
        table.apply_table(&RouteTable { version: RouteVersion(1), routes: vec![route.into()] }).unwrap();
        let Picked::Servo(in_flight) = table.pick(&mut table.route("tcp:mq").unwrap(), &ServoFilter::default()) else {
            panic!()
        };
        let (settings, progress, grace) = (PortSettings::default(), Progress::new(), Duration::from_millis(100));
        let over = must_close(in_flight.servo(), &settings, &progress, grace);
        tokio::pin!(over);
        assert!(time::timeout(3 * grace, over.as_mut()).await.is_err(), "the servo is still routed");
        table.apply_table(&RouteTable { version: RouteVersion(2), routes: vec![] }).unwrap();
        let left = Instant::now();
        assert_eq!(over.await, "its servo was replaced and it was idle");
        assert!(left.elapsed() >= grace);
    }
}
