//! Forwards a request to another site's balancer.

use std::sync::Arc;
use std::time::Duration;

use http::header::{self, CONTENT_LENGTH, HOST, HeaderMap, HeaderValue};
use http::uri::Authority;
use http::{Method, Request, StatusCode, Uri, Version};
use hyper::ext::Protocol as Extended;
use pontoon_model::ServoId;
use tokio::time;

use super::header::{HopRequest, Outcome};
use crate::peers::Peer;
use crate::peers::links::HOP;
use crate::proxy::client::request_body::{MAX_KEPT, RequestBody};
use crate::proxy::request::attempts::Attempts;
use crate::proxy::request::attempts::Responder;
use crate::proxy::request::context::RequestContext;
use crate::proxy::request::exchange::{Answer, ClientFault, Exchange, Failure, ResponseTimeouts};
use crate::proxy::request::headers;
use crate::proxy::request::pages::Page;
use crate::proxy::request::pipeline::{Delivered, Transport as _};
use crate::proxy::upstream::links::OpenLink;
use crate::proxy::upstream::pool::Sender;
use crate::proxy::upstream::pulse::Pulse;
use crate::table::{Failure as Fault, Route};

/// Extra time, so that the peer reports a servo's timeout before ours passes: it knows which servo it was.
const PEER_TIMEOUT_MARGIN: Duration = Duration::from_secs(1);

/// How often a request on a silent connection checks whether another balancer is available.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Why a peer gave no response.
pub(in crate::proxy) enum PeerFailure {
    /// The peer could not be reached: nothing was sent.
    Unreached(Arc<std::io::Error>),
    /// The peer does not respond and another one is available: nothing was sent.
    Silent,
    /// The peer received the request, but no servo of its site did.
    NotDelivered,
    /// The connection broke; the outcome of the request is unknown.
    Broken,
    /// This many servos failed in total, including earlier ones; `last` tells how the last one did.
    Lost { killed: usize, last: Fault },
    /// The same failures as with a servo.
    Other(Failure),
}

impl Exchange {
    /// Has `peer` give the request to a servo of its site, to `wanted` if it is healthy.
    pub(in crate::proxy) async fn send_via_peer(
        &mut self,
        context: &RequestContext<'_>,
        route: &Route,
        attempts: &Attempts,
        peer: &Arc<Peer>,
        wanted: Option<ServoId>,
    ) -> Result<Delivered<Answer>, PeerFailure> {
        let worker = context.worker;
        let linked = worker.links.to(peer, &worker.peering.relays).await;
        let OpenLink { mut sender, pulse } = linked.map_err(PeerFailure::Unreached)?;
        if peer.is_silent() && has_other_peer(context, route, attempts, peer) {
            return Err(PeerFailure::Silent);
        }
        let Some(request) = self.request_for_peer(context, route, attempts, wanted) else {
            return Err(PeerFailure::Other(Failure::Client(ClientFault::Cut)));
        };
        let timeouts = ResponseTimeouts::of(&context.settings.traffic).extended_by(PEER_TIMEOUT_MARGIN);
        let sent = {
            let _waiting = pulse.wait();
            tokio::select! {
                biased;
                sent = self.wait_for_response(timeouts, sender.try_send_request(request)) => sent.map_err(PeerFailure::Other)?,
                () = self.until_other_peer(context, route, attempts, peer, &pulse) => {
                    tracing::debug!(peer = %peer.name, "a peer does not respond; sending the request to another");
                    return Err(PeerFailure::Broken);
                }
            }
        };
        let mut response = match sent {
            Ok(response) => response,
            Err(mut error) => {
                tracing::debug!(peer = %peer.name, error = %error.error(), "a peer did not respond");
                return Err(match self.client_fault() {
                    // It was not sent, and everything needed to build it again is still here.
                    _ if error.take_message().is_some() => {
                        PeerFailure::Unreached(Arc::new(std::io::ErrorKind::NotConnected.into()))
                    }
                    Some(fault) => PeerFailure::Other(Failure::Client(fault)),
                    None => PeerFailure::Broken,
                });
            }
        };
        let outcome = response.headers_mut().remove(HOP).as_ref().and_then(Outcome::parse);
        let servo = match outcome {
            Some(Outcome::Answer { servo, status }) => {
                if let Some(status) = status {
                    *response.status_mut() = status;
                }
                servo
            }
            Some(Outcome::Upgraded { servo, protocol }) => {
                *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
                let protocol = HeaderValue::try_from(protocol).map_err(|_| PeerFailure::Broken)?;
                headers::add_upgrade(response.headers_mut(), protocol);
                servo
            }
            Some(Outcome::NotDelivered) => return Err(PeerFailure::NotDelivered),
            Some(Outcome::Lost { killed }) => return Err(PeerFailure::Lost { killed, last: Fault::Broken }),
            Some(Outcome::TimedOut { killed }) => return Err(PeerFailure::Lost { killed, last: Fault::TimedOut }),
            Some(Outcome::Unreadable { killed }) => return Err(PeerFailure::Lost { killed, last: Fault::Unreadable }),
            Some(Outcome::Cut) => return Err(PeerFailure::Other(Failure::Client(ClientFault::Cut))),
            Some(Outcome::Stalled) => return Err(PeerFailure::Other(Failure::Client(ClientFault::Stalled))),
            // An unknown value: the peer may have processed the request.
            None => return Err(PeerFailure::Broken),
        };
        let responder = Responder::Peer { servo, site: peer.site.clone() };
        Ok(Delivered { response: Answer { response, sender: Sender::Http2(sender) }, responder })
    }

    /// Returns once `peer` is silent and another balancer may get the request. A request that must not be sent twice
    /// waits on, because it may only be a pause.
    async fn until_other_peer(
        &self,
        context: &RequestContext<'_>,
        route: &Route,
        attempts: &Attempts,
        peer: &Arc<Peer>,
        pulse: &Pulse,
    ) {
        loop {
            pulse.until_silent().await;
            if self.is_repeatable() && has_other_peer(context, route, attempts, peer) {
                return;
            }
            time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Records a peer's failure. Returns the error page if the request may not be sent elsewhere.
    pub(in crate::proxy) fn note_peer_failure(
        &mut self,
        context: &RequestContext<'_>,
        attempts: &mut Attempts,
        peer: Arc<Peer>,
        unanswered: PeerFailure,
    ) -> Option<Page> {
        match unanswered {
            PeerFailure::Unreached(why) => {
                // If the peer opens the connections, this worker may just not have one yet.
                if !peer.is_offering() {
                    peer.failed(&why);
                }
                attempts.failed_peers.push(peer);
                return None;
            }
            PeerFailure::Silent => {
                attempts.failed_peers.push(peer);
                return None;
            }
            PeerFailure::NotDelivered => {
                attempts.tried_sites.push(peer.site.clone());
                // A part of a large body was sent to a peer that could not use it, and was not kept.
                let host = || context.host.to_owned();
                return (!self.source.is_whole())
                    .then(|| Page::Unreachable { host: host(), tried: attempts.tried.len() });
            }
            PeerFailure::Other(Failure::Client(fault)) => return Some(fault.page(context)),
            PeerFailure::Other(Failure::OutOfResources) => return Some(Page::NoRoom),
            PeerFailure::Other(Failure::Servo(Fault::TimedOut)) => {
                attempts.killed += 1;
                attempts.last_failure = Fault::TimedOut;
                attempts.exclude_site(&peer.site);
            }
            PeerFailure::Broken | PeerFailure::Other(Failure::Servo(_)) => {
                attempts.killed += 1;
                attempts.last_failure = Fault::Broken;
                attempts.failed_peers.push(peer);
            }
            PeerFailure::Lost { killed, last } => {
                if last == Fault::Broken {
                    attempts.died_elsewhere_at = Some(time::Instant::now());
                }
                attempts.killed = killed.max(attempts.killed + 1);
                attempts.last_failure = last;
                match last {
                    Fault::Broken => attempts.tried_sites.push(peer.site.clone()),
                    _ => attempts.exclude_site(&peer.site),
                }
            }
        }
        attempts.give_up(context, self.is_repeatable())
    }

    /// The protocol to switch to. None if the request has a body: then the upgrade cannot be forwarded, and servers may
    /// ignore it.
    fn upgrade_for_peer(&self) -> Option<String> {
        let tunnel = self.tunnel.as_ref().filter(|_| self.source.is_empty())?;
        Some(tunnel.protocol.to_str().ok()?.to_owned())
    }

    /// The headers that a servo would get, and the target in the form of HTTP/1.1.
    fn head_for_peer(&mut self) -> (HeaderMap, Uri) {
        // The unsent request itself is useless, because its body belongs to an earlier attempt.
        if let Some(unsent) = self.unsent.take()
            && !self.is_repeatable()
        {
            self.headers = unsent.into_parts().0.headers;
        }
        let mut headers = self.headers.clone();
        if let Some(host) = self.uri.authority().and_then(|host| HeaderValue::try_from(host.as_str()).ok()) {
            headers.insert(HOST, host);
        }
        (headers, headers::origin_form(&self.uri))
    }

    fn request_for_peer(
        &mut self,
        context: &RequestContext<'_>,
        route: &Route,
        attempts: &Attempts,
        wanted: Option<ServoId>,
    ) -> Option<Request<RequestBody>> {
        // Even a request that must not be repeated may go elsewhere while no servo has seen it.
        self.source.keep_from_the_start(MAX_KEPT);
        let body = self.source.next_attempt();
        let (mut method, upgrade) = (self.method.clone(), self.upgrade_for_peer());
        let (mut headers, path) = self.head_for_peer();
        for name in [header::CONNECTION, header::UPGRADE, header::TRANSFER_ENCODING] {
            headers.remove(name);
        }
        let hop_request = HopRequest {
            client: context.client.address,
            secure: context.client.secure,
            route: route.host.to_string(),
            session: wanted,
            killed: attempts.killed,
            upgrade: upgrade.map(|protocol| (method.clone(), protocol)),
        };
        headers.insert(HOP, hop_request.to_value()?);
        let mut request = Request::new(body);
        if let Some((_, protocol)) = &hop_request.upgrade {
            headers.remove(CONTENT_LENGTH);
            method = Method::CONNECT;
            request.extensions_mut().insert(Extended::from(protocol.as_str()));
        }
        *request.method_mut() = method;
        // The actual host is in the `Host` header, exactly as the client wrote it.
        *request.uri_mut() = headers::absolute_form(Some(Authority::from_static("pontoon")), path);
        *request.version_mut() = Version::HTTP_2;
        *request.headers_mut() = headers;
        Some(request)
    }
}

/// Whether a balancer other than `peer` is available.
fn has_other_peer(context: &RequestContext<'_>, route: &Route, attempts: &Attempts, peer: &Arc<Peer>) -> bool {
    let failed_peers: Vec<_> = attempts.failed_peers.iter().chain([peer]).cloned().collect();
    context.worker.table.peers().select(&attempts.other_sites(context, route), &failed_peers).is_some()
}
