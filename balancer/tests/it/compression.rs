use std::io::Read;

use pontoon_model::Traffic;
use tokio::io::AsyncWriteExt;

use super::support::http::{Client, read_chunk, read_head, read_message};
use super::support::servo::Servo;
use super::support::{Fixture, route};

/// A servo that gives `answer` to every request.
async fn compressing(answer: String) -> (Fixture, Servo, Client) {
    let servo = Servo::start(move |mut stream, _| {
        let answer = answer.clone();
        async move {
            while read_message(&mut stream).await.is_some() && stream.write_all(answer.as_bytes()).await.is_ok() {}
        }
    });
    let (fixture, servo) = (Fixture::start().await, servo.await);
    fixture.treat(1, Traffic { compress: true, ..Traffic::default() }, Vec::new());
    fixture.route(1, vec![route("a.example", &[servo.address])]);
    let client = Client::connect(fixture.address()).await;
    (fixture, servo, client)
}

fn accepting(codings: &str) -> String {
    format!("GET / HTTP/1.1\r\nHost: a.example\r\nAccept-Encoding: {codings}\r\n\r\n")
}

fn answer(headers: &str, body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

fn decoder<'a>(coding: Option<&str>, bytes: &'a [u8]) -> Box<dyn Read + 'a> {
    match coding {
        Some("gzip") => Box::new(flate2::read::GzDecoder::new(bytes)),
        Some(_) => Box::new(zstd::Decoder::new(bytes).unwrap()),
        None => Box::new(bytes),
    }
}

#[tokio::test]
async fn text_is_compressed_as_the_client_prefers() {
    let page: String = (0..50_000).map(|number| format!("<li>item {number}</li>")).collect();
    let (_fixture, servo, mut client) =
        compressing(answer("Content-Type: Text/HTML; charset=utf-8\r\nETag: \"a\"", &page)).await;
    for (accepted, coding) in [
        ("gzip, deflate, br, zstd", Some("zstd")),
        ("GZIP", Some("gzip")),
        ("zstd;q=0.5, gzip", Some("gzip")),
        ("gzip; q=0, br", None),
    ] {
        let got = client.ask(&accepting(accepted)).await;
        assert_eq!(
            (got.header("content-encoding"), got.header("vary")),
            (coding, Some("Accept-Encoding")),
            "{accepted}"
        );
        assert_eq!(got.header("etag"), Some(if coding.is_some() { "W/\"a\"" } else { "\"a\"" }));
        assert_eq!(got.body.len() < page.len() / 4, coding.is_some());
        assert!(std::io::read_to_string(decoder(coding, &got.body)).unwrap() == page);
    }
    assert_eq!(servo.seen.connections(), 1);
}

#[tokio::test]
async fn other_responses_stay_as_they_are() {
    let long = "x".repeat(2_000);
    for (headers, body) in [
        ("text/html", "short"),
        ("image/png", &long),
        ("text/event-stream", &long),
        ("application/grpc+json", &long),
        ("text/html\r\nContent-Encoding: br", &long),
        ("text/html\r\nCache-Control: public, no-transform", &long),
        ("text/html\r\nContent-Range: bytes 0-1999/9000", &long),
    ] {
        let (_fixture, _servo, mut client) = compressing(answer(&format!("Content-Type: {headers}"), body)).await;
        assert_eq!(client.ask(&accepting("gzip")).await.body, body.as_bytes(), "{headers}");
    }
}

#[tokio::test]
async fn a_stream_can_be_read_before_it_ends_and_is_not_completed_if_the_servo_dies() {
    for coding in ["gzip", "zstd"] {
        let begun = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nfirst\r\n";
        let (_fixture, servo, mut client) = compressing(begun.into()).await;
        client.send(accepting(coding).as_bytes()).await;
        assert!(read_head(&mut client.stream).await.unwrap().contains(coding));
        let (chunk, mut first) = (read_chunk(&mut client.stream).await.unwrap(), [0; 5]);
        decoder(Some(coding), &chunk).read_exact(&mut first).unwrap();
        assert_eq!(&first, b"first");
        servo.stop().await;
        assert_eq!(client.rest().await, b"");
    }
}
