//! Behaviour that only the fast path has.

use tokio::io::AsyncWriteExt;

use super::support::http::{Client, get, ok, read_message, with_body};
use super::support::servo::Servo;
use super::support::{Fixture, route};

#[tokio::test]
async fn a_post_is_not_sent_on_an_idle_connection_that_the_servo_has_closed() {
    let fixture = Fixture::start().await;
    // It closes without announcing it.
    let servo = Servo::start(|mut stream, seen| async move {
        let request = read_message(&mut stream).await;
        seen.requests.lock().unwrap().extend(request);
        let _ = stream.write_all(ok("once").as_bytes()).await;
    })
    .await;
    fixture.route(1, vec![route("a.example", &[servo.address])]);
    for _ in 0..50 {
        let mut client = Client::connect(fixture.address()).await;
        let post = with_body("POST", "a.example", "x");
        client.send([get("a.example"), post.clone(), post].concat().as_bytes()).await;
        for _ in 0..3 {
            assert_eq!(client.answer().await.status(), 200);
        }
    }
}

#[tokio::test]
async fn the_last_response_arrives_although_the_balancer_closes_with_unread_input() {
    let fixture = Fixture::start().await;
    let servo = Servo::start(|mut stream, _| async move {
        read_message(&mut stream).await;
        let _ = stream.write_all(ok("last").as_bytes()).await;
    })
    .await;
    fixture.route(1, vec![route("a.example", &[servo.address])]);
    let mut client = Client::connect(fixture.address()).await;
    let last = "GET / HTTP/1.1\r\nHost: a.example\r\nConnection: close\r\n\r\n";
    // More than the balancer reads ahead.
    client.send((last.to_owned() + &"x".repeat(256 * 1024)).as_bytes()).await;
    assert_eq!(client.answer().await.status(), 200);
}
