//! Delivers one request to a servo, over either transport.
//!
//! [`crate::proxy::fast`] carries plain HTTP/1.1 from socket to socket, [`crate::proxy::request::exchange`] everything
//! else through hyper. This module decides which servo gets the request, what is retried, and what is counted and
//! logged.

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::LocalBoxFuture;
use http::HeaderValue;
use pontoon_model::ServoId;

use crate::access_log::Pending;
use crate::peers::Peer;
use crate::proxy::client::activity::Serving;
use crate::proxy::request::attempts::{Attempts, Next, Responder};
use crate::proxy::request::context::RequestContext;
use crate::proxy::request::pages::Page;
use crate::table::{Counted, Failure as Fault, Route, Servo};

/// Sends a request to a servo and returns the response's head.
pub(crate) trait Transport {
    /// A response whose head has arrived, with its connection.
    type Response;
    type Stop: From<Page>;

    /// Whether the request may be sent although a servo may have processed it.
    fn is_repeatable(&self) -> bool;

    fn status(response: &Self::Response) -> u16;

    async fn try_servo(
        &mut self,
        context: &RequestContext<'_>,
        servo: &Servo,
    ) -> Result<Self::Response, Failure<Self::Stop>>;

    /// Forwards the request to another site's balancer for a servo there, `wanted` if it is healthy. None: try another
    /// one.
    async fn try_peer(
        &mut self,
        context: &RequestContext<'_>,
        route: &Route,
        attempts: &mut Attempts,
        peer: Arc<Peer>,
        wanted: Option<ServoId>,
    ) -> Result<Option<Delivered<Self::Response>>, Self::Stop>;

    /// The output of `future`, unless the client disconnects first. Few requests wait, so that future is not a part of each one's own.
    async fn unless_gone<T>(&mut self, future: LocalBoxFuture<'_, T>) -> Result<T, Self::Stop>;
}

pub(crate) enum Failure<S> {
    /// The servo failed: another one may be tried.
    Servo(Fault),
    Stop(S),
}

pub(crate) struct Delivered<R> {
    pub(crate) response: R,
    pub(crate) responder: Responder,
}

pub(crate) async fn deliver<T: Transport>(
    transport: &mut T,
    attempts: &mut Attempts,
    context: &RequestContext<'_>,
    route: &mut Arc<Route>,
) -> Result<Delivered<T::Response>, T::Stop> {
    // A response with one of the app's `retry_statuses`, kept in case no servo has a better one.
    let mut fallback = None;
    loop {
        let next = match attempts.pick_now(context, route) {
            Ok(next) => Ok(next),
            Err(found) => {
                transport.unless_gone(Box::pin(attempts.wait(context, route, found, fallback.is_some()))).await?
            }
        };
        let delivered = match next {
            Ok(Next::Servo(in_flight)) => match transport.try_servo(context, in_flight.servo()).await {
                Ok(response) => {
                    in_flight.servo().mark_healthy();
                    Delivered { response, responder: Responder::Servo(in_flight) }
                }
                Err(Failure::Servo(fault)) => {
                    let repeatable = transport.is_repeatable();
                    let failed = Box::pin(attempts.failed(context, route, in_flight, fault, repeatable));
                    match transport.unless_gone(failed).await? {
                        Ok(()) => continue,
                        Err(page) => return fallback.ok_or(page.into()),
                    }
                }
                Err(Failure::Stop(stop)) => return fallback.ok_or(stop),
            },
            Ok(Next::Peer(peer, wanted)) => match transport.try_peer(context, route, attempts, peer, wanted).await {
                Ok(Some(delivered)) => delivered,
                Ok(None) => continue,
                Err(stop) => return fallback.ok_or(stop),
            },
            Err(page) => return fallback.ok_or(page.into()),
        };
        attempts.answered();
        let retried = context.settings.traffic.retry_statuses.contains(&T::status(&delivered.response));
        if !(retried && transport.is_repeatable()) {
            return Ok(delivered);
        }
        attempts.skip(&delivered.responder);
        fallback = Some(delivered);
    }
}

/// The cookie that pins the client's session to `servo`, if the app uses affinity and the client has no such cookie
/// yet.
pub(crate) fn session_cookie(
    context: &RequestContext<'_>,
    attempts: &Attempts,
    route: &Route,
    servo: ServoId,
) -> Option<HeaderValue> {
    if !context.settings.traffic.affinity || attempts.session == Some(servo) {
        return None;
    }
    context.worker.cookies().write(servo, &route.app.name, context.client.secure)
}

/// Released when a request ends, in this order: the client's connection becomes idle only after the request was logged.
pub(crate) struct Completion {
    pub(crate) counted: Option<Counted>,
    pub(crate) log: Option<Pending>,
    pub(crate) serving: Serving,
}

impl Completion {
    /// Counts and logs the response's status. `servo`: none for a page of the balancer.
    pub(crate) fn answered(
        &mut self,
        context: &RequestContext<'_>,
        route: &Arc<Route>,
        started: Instant,
        status: u16,
        servo: Option<ServoId>,
    ) {
        let after = started.elapsed();
        route.answered(status, after, servo.is_some());
        if let Some(servo) = servo {
            context.worker.table.answered(route, servo, status, after);
        }
        if let Some(log) = &mut self.log {
            log.answered(status, servo);
        }
    }

    /// The same for a page of the balancer. That of maintenance mode is not counted, since it is no failure of the app.
    pub(crate) fn refused(&mut self, context: &RequestContext<'_>, route: &Arc<Route>, started: Instant, page: &Page) {
        match (page, page.status().as_u16()) {
            (Page::Maintenance { .. }, status) => self.log.iter_mut().for_each(|log| log.answered(status, None)),
            (_, status) => self.answered(context, route, started, status, None),
        }
    }

    /// Counts bytes of the response's body that were sent.
    pub(crate) fn sent(&mut self, bytes: usize) {
        if let Some(log) = &mut self.log {
            log.sent(bytes);
        }
    }

    /// Another transport takes over the request, and will count and log it.
    pub(crate) fn forget(self) {
        self.counted.into_iter().for_each(Counted::forget);
        self.log.into_iter().for_each(Pending::forget);
    }
}
