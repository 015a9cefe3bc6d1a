//! Handles one request through hyper: routes it, checks the app's rules, sends it to servos until one responds, and
//! passes the response on.

use std::time::Instant;

use bytes::Bytes;
use http::header::{HeaderValue, SET_COOKIE, STRICT_TRANSPORT_SECURITY};
use http::uri::PathAndQuery;
use http::{Request, Response, StatusCode, Version};
use http_body::Body as _;
use hyper::body::Incoming;

use crate::access_log::{Pending, RequestInfo};
use crate::proxy::client::activity::Serving;
use crate::proxy::client::{Client, trusted};
use crate::proxy::request::attempts::{Attempts, Responder};
use crate::proxy::request::authority::{self, BadTarget};
use crate::proxy::request::compress::{self, Coding};
use crate::proxy::request::context::{RequestContext, protocol};
use crate::proxy::request::exchange::{Answer, Exchange, Origin};
use crate::proxy::request::members::{self, Gate};
use crate::proxy::request::pages::Page;
use crate::proxy::request::pipeline::{self, Completion, Delivered};
use crate::proxy::request::response_body::{Lease, ResponseBody};
use crate::proxy::request::rules::{self, RequestMeta};
use crate::proxy::request::{access, challenge, headers, health, tunnel};
use crate::proxy::worker::Worker;
use crate::table::sign_in::Member;

/// Answers one request. `attempts`: what the fast path has already tried.
pub(crate) async fn answer(
    worker: &Worker,
    client: &Client,
    request: Request<Incoming>,
    serving: Serving,
    attempts: Option<Box<Attempts>>,
) -> Response<ResponseBody> {
    let started = Instant::now();
    let (mut parts, body) = request.into_parts();
    let unread = (!body.is_end_stream() && parts.version != Version::HTTP_2).then(|| serving.has_body());
    let behind = client.behind_proxy.then(|| trusted::client(&parts.headers, client, &worker.trusted));
    let client = behind.as_ref().unwrap_or(client);
    let protocol = protocol(parts.version, client);
    let (host, is_ticket) = (authority::host_of(&parts), members::is_ticket(&worker.table, parts.uri.path()));
    let is_dashboard = host.as_ref().is_ok_and(|host| worker.table.sign_in.is_dashboard(host));
    // Tickets and invitations stay out of the log.
    let path = match parts.uri.path_and_query() {
        _ if is_ticket => pontoon_model::accounts::Ticket::REDEEMED_AT,
        path => path.map_or("", if is_dashboard { PathAndQuery::path } else { PathAndQuery::as_str }),
    };
    let info = RequestInfo { client: client.address, method: parts.method.as_str(), path, protocol };
    // The other balancers probe every few seconds.
    let is_probe =
        health::probe_in(&parts).is_some() && host.as_ref().is_ok_and(|host| worker.table.find(host, "/").is_none());
    let mut log = if is_probe { None } else { worker.log.begin(&info) };
    let host = match host {
        Ok(host) => host,
        Err(error) => {
            // Some health checkers send no host name.
            let health = (error == BadTarget::NoHost).then(|| health::answer(&worker.readiness, &parts)).flatten();
            return send(health.unwrap_or_else(|| Page::BadTarget(error).into_response(None)), serving, log);
        }
    };
    if let Some(file) = challenge::file(worker, &parts, &host) {
        if let Some(log) = &mut log {
            log.routed(&host, None);
            log.answered(StatusCode::OK.as_u16(), None);
        }
        return file.map(|text| ResponseBody::page(text, Completion { counted: None, log, serving }));
    }
    let Some((mut route, prefix)) = worker.table.find_with_prefix(&host, parts.uri.path()).filter(|_| !is_ticket)
    else {
        if let Some(log) = &mut log {
            log.routed(&host, None);
        }
        if is_ticket {
            let page = Box::pin(Gate { table: &worker.table, host: &host, secure: client.secure }.redeem(&parts)).await;
            return send(page.unwrap_or(Page::BadTicket).into_response(None), serving, log);
        }
        if is_dashboard {
            let (request, completion) = (Request::from_parts(parts, body), Completion { counted: None, log, serving });
            return Box::pin(super::dashboard::answer(worker, client, request, unread, completion)).await;
        }
        let health = health::answer(&worker.readiness, &parts);
        return send(health.unwrap_or_else(|| Page::UnknownHost(host).into_response(None)), serving, log);
    };
    if let Some(log) = &mut log {
        log.routed(&host, Some(&route.app.name));
    }
    let mut completion = Completion { counted: Some(worker.table.begin(&route)), log, serving };
    let settings = route.app.settings().clone();
    completion.serving.activity().set_write_timeout(settings.idle());
    let context = RequestContext { worker, client, settings: &settings, host: &host };
    let admitted = super::https::check(worker, &settings.traffic, client, &host, &parts)
        .and_then(|()| rules::check(&RequestMeta::of(&parts, &body), &settings, client, &host));
    let admitted = match admitted {
        Ok(()) => access::check(worker, &mut parts, &route, client, &host).await,
        refused => refused,
    };
    super::paths::strip_prefix(&mut parts, prefix);
    let member = parts.extensions.get().map(|member: &Member| (member.session, route.app.name.clone()));
    let accepted = settings.traffic.compress.then(|| Coding::accepted_by(&parts));
    let answered = match admitted {
        Ok(()) => {
            let mut exchange = Exchange::new(Request::from_parts(parts, body), &context, Origin::User, unread);
            let mut attempts =
                attempts.map_or_else(|| Attempts::new(exchange.session(&context, &route.app.name)), |started| *started);
            let delivered = pipeline::deliver(&mut exchange, &mut attempts, &context, &mut route).await;
            // Before it is logged and counted, as the client gets another status then.
            match delivered {
                Ok(delivered) if is_unasked_upgrade(&exchange, &delivered.response.response) => {
                    Err(Page::UnaskedUpgrade { host: host.clone() })
                }
                delivered => delivered.map(|delivered| (exchange, attempts, delivered)),
            }
        }
        Err(page) => Err(page),
    };
    let mut response = match answered {
        Ok((exchange, attempts, delivered)) => {
            let servo = delivered.responder.servo();
            completion.answered(&context, &route, started, delivered.response.response.status().as_u16(), Some(servo));
            completion.log.iter_mut().zip(exchange.id()).for_each(|(log, id)| log.set_request_id(id));
            let cookie = pipeline::session_cookie(&context, &attempts, &route, servo);
            let mut response = pass_on(&context, exchange, delivered, cookie, member, completion);
            if let Some(encoder) = accepted.and_then(|coding| compress::begin(&mut response, coding)) {
                response.body_mut().encode_with(encoder);
            }
            response
        }
        Err(page) => {
            completion.refused(&context, &route, started, &page);
            page.into_response(Some(&settings.traffic)).map(|text| ResponseBody::page(text, completion))
        }
    };
    if client.secure && settings.traffic.hsts_seconds > 0 {
        let value = format!("max-age={}", settings.traffic.hsts_seconds);
        if let Ok(value) = HeaderValue::try_from(value) {
            response.headers_mut().insert(STRICT_TRANSPORT_SECURITY, value);
        }
    }
    response
}

/// Sends a page of the balancer that belongs to no app.
fn send(own: Response<Bytes>, serving: Serving, mut log: Option<Pending>) -> Response<ResponseBody> {
    if let Some(log) = &mut log {
        log.answered(own.status().as_u16(), None);
    }
    own.map(|text| ResponseBody::page(text, Completion { counted: None, log, serving }))
}

/// Whether a servo changes the protocol although the client has not asked for that, or to none.
fn is_unasked_upgrade(exchange: &Exchange, response: &Response<Incoming>) -> bool {
    let is_asked = exchange.tunnel.is_some() && headers::upgrade_of(response.headers()).is_some();
    response.status() == StatusCode::SWITCHING_PROTOCOLS && !is_asked
}

/// Prepares a servo's response for the client.
fn pass_on(
    context: &RequestContext<'_>,
    exchange: Exchange,
    delivered: Delivered<Answer>,
    cookie: Option<HeaderValue>,
    member: Option<(pontoon_model::TokenId, pontoon_model::AppName)>,
    completion: Completion,
) -> Response<ResponseBody> {
    let Delivered { response: Answer { mut response, sender }, responder } = delivered;
    let agreed = headers::upgrade_of(response.headers());
    headers::strip(response.headers_mut());
    if let Some(cookie) = cookie {
        response.headers_mut().append(SET_COOKIE, cookie);
    }
    let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    if let Some((upgrade, protocol)) = exchange.into_upgrade().zip(agreed).filter(|_| is_upgrade) {
        headers::add_upgrade(response.headers_mut(), protocol);
        let Completion { counted, log, serving } = completion;
        // The app's idle timeout does not apply to tunnels.
        serving.activity().set_write_timeout(None);
        let servo = hyper::upgrade::on(&mut response);
        tunnel::open(context.worker, upgrade, servo, responder, counted, member);
        return response.map(|_| ResponseBody::page(Bytes::new(), Completion { counted: None, log, serving }));
    }
    with_body(context, Delivered { response: Answer { response, sender }, responder }, completion)
}

/// A response whose head is ready, with its body streamed.
pub(crate) fn with_body(
    context: &RequestContext<'_>,
    delivered: Delivered<Answer>,
    completion: Completion,
) -> Response<ResponseBody> {
    let Delivered { response: Answer { mut response, sender }, responder } = delivered;
    let lease = match responder {
        Responder::Servo(in_flight) => Some(Lease { sender, pool: context.worker.pool.clone(), in_flight }),
        // A peer's connection carries other responses too, so it is not leased.
        Responder::Peer { .. } => None,
    };
    // hyper writes the version that the client speaks.
    *response.version_mut() = Version::HTTP_11;
    let idle = context.settings.idle();
    response.map(|incoming| ResponseBody::servo(incoming, lease, completion, idle))
}
