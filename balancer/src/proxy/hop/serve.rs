//! Serves other sites' balancers: their connections and the requests on them.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use http::header::HeaderValue;
use http::uri::PathAndQuery;
use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::ext::Protocol as Extended;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use pontoon_kit::{Role, tls};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::header::{HopRequest, Outcome};
use crate::access_log::RequestInfo;
use crate::peers::hello::{self, Hello};
use crate::peers::links::{HOP, PROBE_VALUE, Stream};
use crate::peers::offer::PeerConnection;
use crate::proxy::client::Client;
use crate::proxy::client::activity::{Activity, Serving};
use crate::proxy::client::shutdown::{drive, unless_shut_down};
use crate::proxy::request::attempts::Attempts;
use crate::proxy::request::authority;
use crate::proxy::request::context::RequestContext;
use crate::proxy::request::exchange::{Answer, Exchange, Origin};
use crate::proxy::request::forward::with_body;
use crate::proxy::request::headers;
use crate::proxy::request::pages::Page;
use crate::proxy::request::pipeline::{self, Completion, Delivered};
use crate::proxy::request::response_body::ResponseBody;
use crate::proxy::request::tunnel;
use crate::proxy::worker::Worker;

/// Status for a servo's 2xx response to an upgrade request: in HTTP/2, a 2xx would mean that the protocol was switched.
const NOT_UPGRADED: StatusCode = StatusCode::MISDIRECTED_REQUEST;

/// Serves a connection on the port for peers, or a callback, for which `from` is not known.
pub(in crate::proxy) async fn connection(
    worker: &Rc<Worker>,
    stream: TcpStream,
    from: Option<SocketAddr>,
    activity: &Arc<Activity>,
) {
    let started = async {
        let mut stream = tls::accept(stream, Role::Balancer, worker.peering.relays.credentials()).await?;
        let hello = hello::read_greeting(&mut stream).await?;
        io::Result::Ok((stream, hello))
    };
    let (mut stream, hello) = match unless_shut_down(activity, started).await {
        Some(Ok(started)) => started,
        Some(Err(error)) => return tracing::debug!(?from, %error, "a connection from a peer failed"),
        None => return,
    };
    let workers = worker.peering.worker_senders.workers();
    let name = stream.caller().peer().map(|peer| peer.id.clone()).unwrap_or_default();
    match hello {
        Hello::Ask => {
            if let Err(error) = hello::answer(&mut stream, hello::Answer::Welcome { workers }).await {
                return tracing::debug!(?from, %error, "a peer disconnected");
            }
            tokio::select! {
                () = serve(worker, stream, activity) => {}
                () = worker.table.peers().keep_offering_to(&name), if from.is_none() => {}
            }
        }
        Hello::Offer { worker: number } => {
            // The site is looked up in the edge table, not taken from the peer.
            let peer = worker.table.peers().find(&name);
            let answer = match peer {
                Some(_) => hello::Answer::Welcome { workers },
                None => hello::Answer::Unknown,
            };
            if let (Ok(()), Some(peer)) = (hello::answer(&mut stream, answer).await, peer) {
                let offered = peer.count_offered();
                worker
                    .peering
                    .worker_senders
                    .give(number, PeerConnection::Use { stream: Box::new(stream), peer, offered });
            }
        }
    }
}

/// Takes over connections that were accepted or opened elsewhere. Ends when all senders are gone.
pub(in crate::proxy) async fn receive_connections(
    worker: &Rc<Worker>,
    mut peer_connections: mpsc::UnboundedReceiver<PeerConnection>,
) {
    while let Some(peer_connections) = peer_connections.recv().await {
        let worker = worker.clone();
        match peer_connections {
            PeerConnection::Use { stream, peer, offered } => {
                tokio::task::spawn_local(async move { worker.links.clone().use_offered(peer, *stream, offered).await });
            }
            PeerConnection::Accept(stream) => {
                worker.clone().track(async move {
                    let activity = Activity::new();
                    worker.register(&activity);
                    match TcpStream::from_std(stream) {
                        Ok(stream) => connection(&worker, stream, None, &activity).await,
                        Err(error) => tracing::debug!(%error, "cannot use a callback"),
                    }
                });
            }
            PeerConnection::Serve { stream, _until } => {
                let tracker = worker.clone();
                tracker.track(async move {
                    let activity = Activity::new();
                    worker.register(&activity);
                    serve(&worker, *stream, &activity).await;
                    drop(_until);
                });
            }
        }
    }
}

/// Answers the requests of a peer on a connection.
async fn serve(worker: &Rc<Worker>, stream: Stream, activity: &Arc<Activity>) {
    activity.begin(true);
    // Keeps the connection from being closed as idle: peers probe it and need it without requests too.
    let _held = activity.serve();
    let service = service_fn({
        let (worker, activity) = (worker.clone(), activity.clone());
        move |request: Request<Incoming>| {
            let (worker, serving) = (worker.clone(), activity.serve());
            async move { Ok::<_, Infallible>(answer(&worker, request, serving).await) }
        }
    });
    let connection = pin!(worker.http2_for_peers.serve_connection(TokioIo::new(stream), service));
    if let Err(error) = drive(connection, activity, |connection| connection.graceful_shutdown()).await {
        tracing::debug!(%error, "a peer's connection closed");
    }
}

/// Answers one request of a peer through a servo of this site, or not at all.
async fn answer(worker: &Worker, mut request: Request<Incoming>, serving: Serving) -> Response<ResponseBody> {
    let nothing = |serving| ResponseBody::page(bytes::Bytes::new(), Completion { counted: None, log: None, serving });
    let header_value = request.headers_mut().remove(HOP);
    if header_value.as_ref().is_some_and(|header_value| header_value == PROBE_VALUE) {
        let mut response = Response::new(nothing(serving));
        *response.status_mut() = StatusCode::NO_CONTENT;
        response.headers_mut().insert(HOP, HeaderValue::from_static(PROBE_VALUE));
        return response;
    }
    let respond = |outcome: Outcome, serving| {
        let mut response = Response::new(nothing(serving));
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        response.headers_mut().insert(HOP, outcome.to_value());
        response
    };
    // A newer peer may send something that cannot be parsed here; it can still ask another site.
    let Some(hop_request) = header_value.as_ref().and_then(HopRequest::parse) else {
        return respond(Outcome::NotDelivered, serving);
    };
    let tunnel = match &hop_request.upgrade {
        None => None,
        Some((method, protocol)) => {
            let client = hyper::upgrade::on(&mut request);
            request.extensions_mut().remove::<Extended>();
            *request.method_mut() = method.clone();
            HeaderValue::try_from(protocol).ok().map(|protocol| tunnel::UpgradeRequest { protocol, client })
        }
    };
    let by_connect = tunnel.is_some();
    *request.uri_mut() = headers::origin_form(request.uri());
    let (parts, body) = request.into_parts();
    if parts.method == Method::CONNECT {
        return respond(Outcome::NotDelivered, serving);
    }
    let Ok(host) = authority::host_of(&parts) else { return respond(Outcome::NotDelivered, serving) };
    let Some(mut route) = worker.table.route(&hop_request.route) else {
        return respond(Outcome::NotDelivered, serving);
    };
    let client = Client::new(hop_request.client, hop_request.secure);
    let path = parts.uri.path_and_query().map_or("", PathAndQuery::as_str);
    let info = RequestInfo { client: client.address, method: parts.method.as_str(), path, protocol: "peer/2" };
    let mut log = worker.log.begin(&info);
    if let Some(log) = &mut log {
        log.routed(&host, Some(&route.app.name));
    }
    // The balancer that received the request counts it. Here it only wakes requests that wait for a free servo.
    let counted = worker.table.begin_forwarded(&route);
    let settings = route.app.settings().clone();
    let context = RequestContext { worker, client: &client, settings: &settings, host: &host };
    let mut exchange = Exchange::new(Request::from_parts(parts, body), &context, Origin::Peer { tunnel }, None);
    let mut attempts = Attempts::for_peer(hop_request.session, hop_request.killed);
    match pipeline::deliver(&mut exchange, &mut attempts, &context, &mut route).await {
        Ok(delivered) => {
            let status = delivered.response.response.status();
            if let Some(log) = &mut log {
                log.answered(status.as_u16(), Some(delivered.responder.servo()));
                exchange.id().into_iter().for_each(|id| log.set_request_id(id));
            }
            pass_back(&context, exchange, delivered, Completion { counted: Some(counted), log, serving }, by_connect)
        }
        Err(page) => {
            if let Some(log) = &mut log {
                log.answered(page.status().as_u16(), None);
                exchange.id().into_iter().for_each(|id| log.set_request_id(id));
            }
            drop(counted);
            respond(outcome_of(&page, &attempts), serving)
        }
    }
}

fn outcome_of(page: &Page, attempts: &Attempts) -> Outcome {
    match page {
        Page::Broken { .. } => Outcome::Lost { killed: attempts.killed },
        Page::TimedOut { .. } => Outcome::TimedOut { killed: attempts.killed },
        Page::Unreadable { .. } => Outcome::Unreadable { killed: attempts.killed },
        Page::BodyCut | Page::BodyTooLarge { .. } => Outcome::Cut,
        Page::BodyStalled => Outcome::Stalled,
        _ => Outcome::NotDelivered,
    }
}

/// Prepares a servo's response for the peer.
fn pass_back(
    context: &RequestContext<'_>,
    exchange: Exchange,
    delivered: Delivered<Answer>,
    completion: Completion,
    by_connect: bool,
) -> Response<ResponseBody> {
    let Delivered { response: Answer { mut response, sender }, responder } = delivered;
    let servo = responder.servo();
    let agreed = headers::upgrade_of(response.headers());
    headers::strip(response.headers_mut());
    // Apps may not set this header.
    response.headers_mut().remove(HOP);
    let mut outcome = Outcome::Answer { servo, status: None };
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let protocol = agreed.as_ref().and_then(|protocol| protocol.to_str().ok()).map(str::to_owned);
        if let (Some(upgrade), Some(protocol)) = (exchange.into_upgrade(), protocol) {
            let Completion { counted, log, serving } = completion;
            let upgraded = hyper::upgrade::on(&mut response);
            tunnel::open(context.worker, upgrade, upgraded, responder, counted, None);
            *response.status_mut() = StatusCode::OK;
            response.headers_mut().insert(HOP, Outcome::Upgraded { servo, protocol }.to_value());
            let completion = Completion { counted: None, log, serving };
            return response.map(|_| ResponseBody::page(bytes::Bytes::new(), completion));
        }
        // Nobody asked for it: reported as a failure, as for a local request.
        outcome = Outcome::Lost { killed: 1 };
        *response.status_mut() = StatusCode::BAD_GATEWAY;
        response.headers_mut().insert(HOP, outcome.to_value());
        return response.map(|_| ResponseBody::page(bytes::Bytes::new(), completion));
    }
    if by_connect && response.status().is_success() {
        outcome = Outcome::Answer { servo, status: Some(response.status()) };
        *response.status_mut() = NOT_UPGRADED;
    }
    response.headers_mut().insert(HOP, outcome.to_value());
    with_body(context, Delivered { response: Answer { response, sender }, responder }, completion)
}
