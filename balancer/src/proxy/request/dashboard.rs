//! Passes requests for the dashboard's address to a controller.
//!
//! Each request gets a connection of its own, to the first controller that says it is ready. So none is sent into a dead connection,
//! and none has to be repeated.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::select_ok;
use http::header::STRICT_TRANSPORT_SECURITY;
use http::{HeaderValue, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use pontoon_kit::tls;
use pontoon_proto::network::Callee;
use pontoon_relay::{REST_PROTOCOL, REST_READY};
use tokio::io::{AsyncReadExt, copy_bidirectional};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::proxy::client::Client;
use crate::proxy::client::activity::UnreadBody;
use crate::proxy::client::request_body::Source;
use crate::proxy::request::headers;
use crate::proxy::request::pages::Page;
use crate::proxy::request::pipeline::Completion;
use crate::proxy::request::response_body::ResponseBody;
use crate::proxy::worker::Worker;

/// Until the next controller is tried as well.
const HEAD_START: Duration = Duration::from_millis(300);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// With the upload. A controller that has vanished is noticed much earlier, by TCP keep-alive.
const ANSWER_TIMEOUT: Duration = Duration::from_hours(6);
const HSTS: &str = "max-age=31536000";
/// Visitors must not crowd out Raft, which has the same port.
static HANDSHAKES: Semaphore = Semaphore::const_new(16);
static CONNECTIONS: Semaphore = Semaphore::const_new(512);

pub(crate) async fn answer(
    worker: &Worker,
    client: &Client,
    request: Request<Incoming>,
    unread: Option<UnreadBody>,
    mut completion: Completion,
) -> Response<ResponseBody> {
    let answered = exchange(worker, client, request, unread).await;
    let status = answered.as_ref().map_or_else(Page::status, Response::status);
    completion.log.iter_mut().for_each(|log| log.answered(status.as_u16(), None));
    match answered {
        Ok(response) if status == StatusCode::SWITCHING_PROTOCOLS => {
            response.map(|_| ResponseBody::page(Bytes::new(), completion))
        }
        Ok(response) => response.map(|body| ResponseBody::servo(body, None, completion, None)),
        Err(page) => page.into_response(None).map(|text| ResponseBody::page(text, completion)),
    }
}

async fn exchange(
    worker: &Worker,
    client: &Client,
    mut request: Request<Incoming>,
    unread: Option<UnreadBody>,
) -> Result<Response<Incoming>, Page> {
    let (sign_in, path) = (&worker.table.sign_in, headers::origin_form(request.uri()));
    let address = sign_in.dashboard().ok_or(Page::NoController)?;
    if !client.secure {
        return Err(Page::UseHttps { location: format!("{address}{path}") });
    }
    sign_in
        .dashboard_settings
        .admit(client.address)
        .map_err(|wait| Page::TooMany { wait: wait.max(Duration::from_secs(1)) })?;
    let permit = CONNECTIONS.try_acquire().map_err(|_| Page::NoRoom)?;
    let stream = timeout(CONNECT_TIMEOUT, connect(worker)).await.ok().and_then(Result::ok).ok_or(Page::NoController)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|_| Page::NoController)?;
    tokio::task::spawn_local(async move { drop((connection.with_upgrades().await, permit)) });

    let protocol = headers::upgrade_of(request.headers()).filter(|_| request.version() == Version::HTTP_11);
    let of_client = hyper::upgrade::on(&mut request);
    let (mut parts, body) = request.into_parts();
    headers::strip(&mut parts.headers);
    headers::as_http1(&mut parts.headers, &parts.uri);
    headers::describe_client(&mut parts.headers, client);
    protocol.iter().for_each(|protocol| headers::add_upgrade(&mut parts.headers, protocol.clone()));
    (parts.uri, parts.version) = (path, Version::HTTP_11);
    let sending = sender.send_request(Request::from_parts(parts, Source::new(body, 0, 0, unread).next_attempt()));
    let mut response = timeout(ANSWER_TIMEOUT, sending).await.ok().and_then(Result::ok).ok_or(Page::ControllerGone)?;

    headers::strip(response.headers_mut());
    // It would hold for every port of a name, such as those of `pontoon dev`.
    if address.port == 443 {
        response.headers_mut().insert(STRICT_TRANSPORT_SECURITY, HeaderValue::from_static(HSTS));
    }
    if let Some(protocol) = protocol.filter(|_| response.status() == StatusCode::SWITCHING_PROTOCOLS) {
        headers::add_upgrade(response.headers_mut(), protocol);
        let of_controller = hyper::upgrade::on(&mut response);
        worker.tunnels.spawn_local(worker.close_tunnels.clone().run_until_cancelled_owned(async move {
            let (client, controller) = tokio::try_join!(of_client, of_controller).map_err(io::Error::other)?;
            copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(controller)).await
        }));
    }
    Ok(response)
}

/// That of this balancer's session comes first: it is near, and has a leader.
async fn connect(worker: &Worker) -> io::Result<tls::Stream> {
    let _permit = HANDSHAKES.acquire().await;
    let current = worker.controllers.current();
    let others = worker.controllers.addresses().into_iter().filter(|address| *address != current);
    let attempt = async |(n, address): (u32, SocketAddr)| {
        sleep(HEAD_START * n).await;
        let (mut stream, _) =
            worker.peering.relays.dial(&Callee::Controller(address), Some(address), Some(REST_PROTOCOL)).await?;
        pontoon_relay::keep_alive(stream.get_ref().get_ref().0)?;
        match stream.speaks(REST_PROTOCOL) && stream.read_u8().await? == REST_READY {
            true => Ok(stream),
            false => Err(io::Error::from(io::ErrorKind::Unsupported)),
        }
    };
    Ok(select_ok((0..).zip(std::iter::once(current).chain(others)).map(|one| Box::pin(attempt(one)))).await?.0)
}
