use std::convert::Infallible;
use std::net::SocketAddr;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, BodyStream, Full, StreamBody};
use hyper::body::Incoming;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use pontoon_model::Traffic;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::support::servo::Servo;
use super::support::{Fixture, route, within};

/// An HTTP/2 client on `stream`.
pub async fn client<S>(stream: S) -> SendRequest<Full<Bytes>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (sender, connection) =
        within("a handshake", handshake(TokioExecutor::new(), TokioIo::new(stream))).await.unwrap();
    pontoon_kit::spawn(connection);
    sender
}

pub async fn plain(address: SocketAddr) -> SendRequest<Full<Bytes>> {
    client(TcpStream::connect(address).await.unwrap()).await
}

pub fn request(scheme: &str, host: &str, body: &'static str) -> Request<Full<Bytes>> {
    let method = if body.is_empty() { "GET" } else { "POST" };
    let uri = format!("{scheme}://{host}/x");
    Request::builder().method(method).uri(uri).body(Full::from(body)).unwrap()
}

pub async fn text(response: Response<Incoming>) -> String {
    let bytes = within("a body", response.into_body().collect()).await.unwrap().to_bytes();
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[tokio::test]
async fn a_client_may_speak_http2_without_tls_and_a_servo_sees_http1() {
    let (fixture, servo) = (Fixture::start().await, Servo::answering("hello").await);
    fixture.route(1, vec![route("a.example", &[servo.address])]);
    let mut sender = plain(fixture.address()).await;
    let mut first = request("http", "a.example", "body");
    first.headers_mut().append("cookie", HeaderValue::from_static("a=b"));
    first.headers_mut().append("cookie", HeaderValue::from_static("c=d"));
    let answer = within("an answer", sender.send_request(first)).await.unwrap();
    assert_eq!(answer.status(), 200);
    assert_eq!(text(answer).await, "hello");
    let seen = &servo.seen.requests()[0];
    assert_eq!(seen.first_line(), "POST /x HTTP/1.1");
    assert_eq!((seen.all("host"), seen.all("cookie"), seen.text()), (vec!["a.example"], vec!["a=b; c=d"], "body"));
    let unknown = sender.send_request(request("http", "nobody.example", "")).await.unwrap();
    assert_eq!(unknown.status(), 404);
}

#[tokio::test]
async fn requests_on_one_connection_do_not_wait_for_each_other() {
    let (fixture, servo, silent) = (Fixture::start().await, Servo::answering("hello").await, Servo::silent().await);
    fixture.route(1, vec![route("a.example", &[servo.address]), route("b.example", &[silent.address])]);
    let mut sender = plain(fixture.address()).await;
    let stuck = pontoon_kit::spawn(sender.send_request(request("http", "b.example", "")));
    let asks = (0..100).map(|_| sender.send_request(request("http", "a.example", "")));
    for answer in within("all answers", join_all(asks.collect::<Vec<_>>())).await {
        assert_eq!(text(answer.unwrap()).await, "hello");
    }
    assert!(!stuck.is_finished());
    stuck.abort();
}

/// A servo like a gRPC server: HTTP/2 from the first byte, and a response with trailers.
pub async fn grpc() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    pontoon_kit::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let service = service_fn(|request: Request<Incoming>| async move {
                let te = request.headers().get("te").cloned();
                let host = request.uri().authority().map(ToString::to_string).unwrap_or_default();
                let sent = request.into_body().collect().await.unwrap().to_bytes();
                let mut trailers = HeaderMap::new();
                trailers.insert("grpc-status", HeaderValue::from_static("0"));
                trailers.insert("seen-te", te.unwrap_or(HeaderValue::from_static("none")));
                trailers.insert("seen-host", HeaderValue::try_from(host).unwrap());
                let frames = [Ok::<_, Infallible>(Frame::data(sent)), Ok(Frame::trailers(trailers))];
                Ok::<_, Infallible>(Response::new(StreamBody::new(futures_util::stream::iter(frames))))
            });
            pontoon_kit::spawn(Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service));
        }
    });
    address
}

/// Calls [`grpc`] and checks the response.
pub async fn call_grpc(sender: &mut SendRequest<Full<Bytes>>) {
    let mut call = request("http", "a.example", "a message");
    call.headers_mut().insert("te", HeaderValue::from_static("trailers"));
    let answer = within("an answer", sender.send_request(call)).await.unwrap();
    let body = within("the body", answer.into_body().collect()).await.unwrap();
    let trailers = body.trailers().expect("trailers").clone();
    assert_eq!(body.to_bytes(), "a message");
    assert_eq!((trailers["grpc-status"].as_bytes(), trailers["seen-te"].as_bytes()), (&b"0"[..], &b"trailers"[..]));
    assert_eq!(trailers["seen-host"], "a.example");
}

#[tokio::test]
async fn grpc_passes_with_its_trailers() {
    let fixture = Fixture::start().await;
    fixture.treat(1, Traffic { http2: true, ..Traffic::default() }, Vec::new());
    fixture.route(1, vec![route("a.example", &[grpc().await])]);
    let mut sender = plain(fixture.address()).await;
    for _ in 0..3 {
        call_grpc(&mut sender).await;
    }
}

/// A servo that responds at once and echoes each message as it arrives, like a bidirectional gRPC stream.
pub async fn grpc_echo() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    pontoon_kit::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let service = service_fn(|request: Request<Incoming>| async move {
                let mut status = HeaderMap::new();
                status.insert("grpc-status", HeaderValue::from_static("0"));
                let end = futures_util::stream::iter([Ok(Frame::trailers(status))]);
                Ok::<_, Infallible>(Response::new(StreamBody::new(BodyStream::new(request.into_body()).chain(end))))
            });
            pontoon_kit::spawn(Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service));
        }
    });
    address
}

/// Calls [`grpc_echo`]; each side sends only after it has heard from the other.
pub async fn converse(address: SocketAddr) {
    let (say, said) = mpsc::channel::<Result<Frame<Bytes>, Infallible>>(1);
    let stream = TokioIo::new(TcpStream::connect(address).await.unwrap());
    let (mut sender, connection) = within("a handshake", handshake(TokioExecutor::new(), stream)).await.unwrap();
    pontoon_kit::spawn(connection);
    let call = Request::post("http://a.example/talk").header("te", "trailers");
    let call = call.body(StreamBody::new(ReceiverStream::new(said))).unwrap();
    let answer = within("an answer before the call has ended", sender.send_request(call)).await.unwrap();
    let mut body = answer.into_body();
    for message in ["one", "two", "three"] {
        say.send(Ok(Frame::data(Bytes::from(message)))).await.unwrap();
        let heard = within("an echo", body.frame()).await.unwrap().unwrap();
        assert_eq!(heard.into_data().unwrap(), message);
    }
    drop(say);
    let end = within("the end", body.frame()).await.unwrap().unwrap();
    assert_eq!(end.into_trailers().unwrap()["grpc-status"], "0");
}

#[tokio::test]
async fn a_grpc_stream_carries_messages_both_ways_while_it_is_open() {
    let fixture = Fixture::start().await;
    fixture.treat(1, Traffic { http2: true, ..Traffic::default() }, Vec::new());
    fixture.route(1, vec![route("a.example", &[grpc_echo().await])]);
    converse(fixture.address()).await;
}
