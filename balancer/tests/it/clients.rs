//! Clients that misbehave or disconnect at any stage: they must harm nobody else and hold no resources, and no servo
//! must be blamed.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2::Builder;
use hyper_util::rt::{TokioExecutor, TokioIo};
use pontoon_model::{Route, Traffic};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

use super::http2;
use super::support::h2::{
    self, Connection, END_HEADERS, END_STREAM, HEADERS, INITIAL_WINDOW, RST_STREAM, frame, setting,
};
use super::support::http::{Client, ask, get, read_head, read_message};
use super::support::servo::Servo;
use super::support::{Fixture, empty_route, route, until, within};

const MEGABYTE: u64 = 1 << 20;

/// Responds with this many bytes.
async fn large(len: u64) -> Servo {
    Servo::start(move |mut stream, seen| async move {
        while let Some(request) = read_message(&mut stream).await {
            seen.requests.lock().unwrap().push(request);
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {len}\r\n\r\n");
            let (piece, mut left) = (vec![b'x'; 64 * 1024], len);
            let mut sent = stream.write_all(head.as_bytes()).await;
            while left > 0 && sent.is_ok() {
                let next = left.min(piece.len() as u64);
                sent = stream.write_all(&piece[..next as usize]).await;
                left -= next;
            }
            if sent.is_err() {
                return;
            }
        }
    })
    .await
}

async fn with(traffic: Traffic, servo: &Servo) -> Fixture {
    let fixture = Fixture::start().await;
    fixture.treat(1, traffic, Vec::new());
    fixture.route(1, vec![route("a.example", &[servo.address])]);
    fixture
}

/// Waits until no request is in flight or waiting, and checks that the servo, if there is one, still counts as healthy.
async fn until_nothing_is_held(fixture: &Fixture, what: &str) {
    let route = fixture.balancer.table().route("a.example").unwrap();
    let servos = route.target().as_ref().map(|target| target.servos().to_vec()).unwrap_or_default();
    until(|| {
        let held = (
            route.statistics().in_flight(),
            route.waiting(),
            servos.iter().map(|servo| servo.in_flight()).sum::<u32>(),
        );
        if held == (0, 0, 0) { Ok(()) } else { Err(format!("{what}: in flight, waiting, at the servo: {held:?}")) }
    })
    .await;
    assert!(servos.iter().all(|servo| !servo.is_avoided()), "{what}: the servo is blamed");
    assert_eq!(route.statistics().errors(), 0, "{what}");
}

async fn until_it_has_a_request(servo: &Servo, count: usize) {
    until(|| match servo.seen.requests().len() {
        now if now >= count => Ok(()),
        now => Err(format!("{now} of {count} requests came")),
    })
    .await;
}

/// Otherwise a response that the client never reads would hold the servo's connection and its own forever.
#[tokio::test]
async fn a_client_that_never_reads_its_response_is_disconnected() {
    let servo = large(1_000 * MEGABYTE).await;
    let fixture = with(Traffic { idle_ms: 300, ..Traffic::default() }, &servo).await;
    let address = fixture.address();
    let request = frame(HEADERS, END_HEADERS | END_STREAM, 1, &h2::get());

    let mut plain = Client::connect(address).await;
    plain.send(get("a.example").as_bytes()).await;
    until_it_has_a_request(&servo, 1).await;
    until_nothing_is_held(&fixture, "HTTP/1.1").await;

    // The flow-control window allows everything, but the client does not read.
    let mut deaf = Connection::open(address, &setting(INITIAL_WINDOW, i32::MAX as u32)).await;
    deaf.send(&frame(h2::WINDOW_UPDATE, 0, 0, &(1_u32 << 30).to_be_bytes())).await;
    deaf.send(&request).await;
    until_it_has_a_request(&servo, 2).await;
    until_nothing_is_held(&fixture, "HTTP/2 that does not read").await;

    // The client reads, but its window allows nothing, or only the beginning.
    for window in [0, 40_000] {
        let mut stingy = Connection::open(address, &setting(INITIAL_WINDOW, window)).await;
        stingy.send(&request).await;
        let reset = within("the end of the answer", stingy.until(|frame| frame.kind == RST_STREAM)).await;
        assert_eq!(reset.unwrap().stream, 1, "the connection's other responses continue");
        until_nothing_is_held(&fixture, "HTTP/2 without a window").await;
    }
}

/// For longer than the idle timeout, and with pauses almost as long.
#[tokio::test]
async fn a_client_that_reads_slowly_gets_the_whole_response() {
    // More than the kernel buffers.
    const LEN: u64 = 5 * MEGABYTE;
    let (servo, short) = (large(LEN).await, large(MEGABYTE / 2).await);
    let fixture = with(Traffic { idle_ms: 1_000, ..Traffic::default() }, &servo).await;
    fixture.route(2, vec![route("a.example", &[servo.address]), route("b.example", &[short.address])]);
    let by_http1 = async {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(64 * 1024).unwrap();
        let mut stream = socket.connect(fixture.address()).await.unwrap();
        stream.write_all(get("a.example").as_bytes()).await.unwrap();
        let (mut piece, mut read) = (vec![0; 32 * 1024], 0);
        while read < LEN {
            match stream.read(&mut piece).await {
                Ok(len @ 1..) => read += len as u64,
                end => panic!("{end:?} after {read} bytes"),
            }
            // 700 KB/s.
            tokio::time::sleep(Duration::from_millis(45)).await;
        }
    };
    let by_http2 = async {
        let stream = TokioIo::new(TcpStream::connect(fixture.address()).await.unwrap());
        let mut builder = Builder::new(TokioExecutor::new());
        builder.initial_stream_window_size(64 * 1024);
        let (mut sender, connection) = builder.handshake::<_, Full<Bytes>>(stream).await.unwrap();
        pontoon_kit::spawn(connection);
        let answer = sender.send_request(http2::request("http", "b.example", "")).await.unwrap();
        let (mut body, mut read) = (answer.into_body(), 0);
        while let Some(frame) = body.frame().await {
            read += frame.unwrap_or_else(|error| panic!("{error} after {read} bytes")).into_data().unwrap().len();
            // 160 KB/s.
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(read as u64, MEGABYTE / 2);
    };
    tokio::join!(within("HTTP/1.1", by_http1), within("HTTP/2", by_http2));
}

/// Sends a byte now and then, as an HTTP head or a TLS handshake. The connections are closed after the timeout for a
/// head.
#[tokio::test]
async fn a_head_sent_byte_by_byte_times_out_and_others_are_served() {
    const MANY: usize = 50;
    // The limit is ten seconds and is checked once a second.
    const LONGEST: Duration = Duration::from_secs(15);
    let servo = Servo::answering("served").await;
    let fixture = with(Traffic::default(), &servo).await;
    let slow = async |address: SocketAddr, head: Vec<u8>| {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let started = Instant::now();
        for byte in head.iter().cycle() {
            let ended = async { matches!(stream.read(&mut [0]).await, Ok(0) | Err(_)) };
            if let Ok(true) = tokio::time::timeout(Duration::from_millis(250), ended).await {
                break;
            }
            if stream.write_all(&[*byte]).await.is_err() {
                break;
            }
            assert!(started.elapsed() < LONGEST, "the connection is still open");
        }
        started.elapsed()
    };
    let tls = fixture.balancer.tls_address().unwrap();
    let heads = (0..MANY).map(|at| match at % 2 {
        0 => {
            slow(fixture.address(), b"GET /aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa".to_vec())
        }
        // The beginning of a TLS record of 16 KB.
        _ => slow(tls, [&[22, 3, 1, 0x3f, 0xff, 1, 0, 0x3f, 0xf0, 3, 3][..], &[7; 60]].concat()),
    });
    let others = async {
        let mut client = Client::connect(fixture.address()).await;
        for _ in 0..50 {
            assert_eq!(client.ask(&get("a.example")).await.text(), "served");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let (lasted, ()) = tokio::join!(join_all(heads), others);
    assert!(lasted.iter().all(|lasted| *lasted > Duration::from_secs(5)), "slow ones have their time: {lasted:?}");
    assert_eq!(servo.seen.requests().len(), 50);
}

#[tokio::test]
async fn a_client_that_disconnects_at_any_stage_leaves_nothing_behind() {
    let (silent, endless) = (Servo::silent().await, large(1_000 * MEGABYTE).await);
    let fixture = with(Traffic::default(), &silent).await;
    let address = fixture.address();
    let request = frame(HEADERS, END_HEADERS | END_STREAM, 1, &h2::get());

    let mut client = Client::connect(address).await;
    client.send(b"GET / HTTP/1.1\r\nHost: a.exam").await;
    drop(client);
    until_nothing_is_held(&fixture, "in the middle of a head").await;

    let mut hello = TcpStream::connect(fixture.balancer.tls_address().unwrap()).await.unwrap();
    hello.write_all(&[22, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3]).await.unwrap();
    drop(hello);
    until_nothing_is_held(&fixture, "in the middle of a handshake").await;

    let mut client = Client::connect(address).await;
    client.send(get("a.example").as_bytes()).await;
    until_it_has_a_request(&silent, 1).await;
    drop(client);
    until_nothing_is_held(&fixture, "while a servo works").await;

    // Only the request is reset, not the connection.
    let mut connection = Connection::open(address, &[]).await;
    connection.send(&request).await;
    until_it_has_a_request(&silent, 2).await;
    connection.send(&frame(RST_STREAM, 0, 1, &8_u32.to_be_bytes())).await;
    until_nothing_is_held(&fixture, "by a reset while a servo works").await;

    fixture.route(2, vec![route("a.example", &[endless.address])]);
    let mut client = Client::connect(address).await;
    client.send(get("a.example").as_bytes()).await;
    within("the head", read_head(&mut client.stream)).await.unwrap();
    drop(client);
    until_nothing_is_held(&fixture, "in the middle of an answer").await;

    let mut connection = Connection::open(address, &[]).await;
    connection.send(&request).await;
    within("a part of the answer", connection.until(|frame| frame.kind == h2::DATA)).await.unwrap();
    connection.send(&frame(RST_STREAM, 0, 1, &8_u32.to_be_bytes())).await;
    until_nothing_is_held(&fixture, "by a reset in the middle of an answer").await;

    fixture.route(3, vec![empty_route("a.example", Route::NOT_READY)]);
    let waits = || match fixture.balancer.table().route("a.example").unwrap().waiting() {
        1 => Ok(()),
        other => Err(format!("{other} wait")),
    };
    let mut client = Client::connect(address).await;
    client.send(get("a.example").as_bytes()).await;
    until(waits).await;
    drop(client);
    until_nothing_is_held(&fixture, "while it waits for a servo").await;
    let mut connection = Connection::open(address, &[]).await;
    connection.send(&request).await;
    until(waits).await;
    connection.send(&frame(RST_STREAM, 0, 1, &8_u32.to_be_bytes())).await;
    until_nothing_is_held(&fixture, "by a reset while it waits for a servo").await;

    let servo = Servo::answering("served").await;
    fixture.route(4, vec![route("a.example", &[servo.address])]);
    assert_eq!(ask(address, &get("a.example")).await.text(), "served");
}

/// The opposite direction is tested in `streaming.rs`.
#[tokio::test]
async fn a_servo_that_does_not_read_holds_its_client_back() {
    const MOST: u64 = 64 * MEGABYTE;
    let servo = Servo::start(|mut stream, _| async move {
        read_head(&mut stream).await;
        std::future::pending::<()>().await;
    })
    .await;
    let fixture = with(Traffic::default(), &servo).await;
    let taken = Arc::new(AtomicU64::new(0));
    let sending = pontoon_kit::spawn({
        let (taken, address) = (taken.clone(), fixture.address());
        async move {
            let mut client = Client::connect(address).await;
            client.send(b"PUT / HTTP/1.1\r\nHost: a.example\r\nContent-Length: 1000000000\r\n\r\n").await;
            let piece = vec![0; 64 * 1024];
            while client.stream.write_all(&piece).await.is_ok() {
                taken.fetch_add(piece.len() as u64, Ordering::Relaxed);
            }
        }
    });
    // Stops once the sockets' buffers (a few megabytes) are full.
    within("standing still", async {
        let mut before = u64::MAX;
        loop {
            let now = taken.load(Ordering::Relaxed);
            assert!(now < MOST, "{now} bytes were taken for a servo that reads none");
            if now == before && now > 0 {
                break;
            }
            before = now;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    })
    .await;
    sending.abort();
}
