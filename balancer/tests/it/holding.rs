use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use pontoon_model::{EdgeEntry, Route, RouteVersion, Traffic};
use pontoon_proto::RouteDelta;
use tokio::io::AsyncWriteExt;

use super::support::http::{Client, ask, get, ok, read_message, with_body};
use super::support::servo::{Servo, answer_all};
use super::support::{Fixture, app, empty_route, route, until, within};

fn waiting(fixture: &Fixture) -> u32 {
    fixture.balancer.table().route("a.example").unwrap().waiting()
}

async fn until_waiting(fixture: &Fixture, wanted: u32) {
    until(|| match waiting(fixture) {
        now if now == wanted => Ok(()),
        now => Err(format!("{now} wait, not {wanted}")),
    })
    .await;
}

#[tokio::test]
async fn a_request_waits_for_a_servo_that_is_starting() {
    let fixture = Fixture::start().await;
    fixture.route(1, vec![empty_route("a.example", Route::NOT_READY)]);
    let mut client = Client::connect(fixture.address()).await;
    client.send(with_body("POST", "a.example", "kept").as_bytes()).await;
    until_waiting(&fixture, 1).await;
    let servo = Servo::answering("ready").await;
    fixture.route(2, vec![route("a.example", &[servo.address])]);
    assert_eq!(client.answer().await.text(), "ready");
    assert_eq!(servo.seen.requests()[0].text(), "kept");
    assert_eq!(waiting(&fixture), 0);
}

#[tokio::test]
async fn it_waits_at_most_as_long_as_the_app_allows_and_only_for_a_servo_that_is_starting() {
    let fixture = Fixture::start().await;
    fixture.treat(1, Traffic { hold_ms: 50, ..Traffic::default() }, Vec::new());
    fixture
        .route(1, vec![empty_route("a.example", Route::NOT_READY), empty_route("b.example", "it is scaled to zero")]);
    let answer = ask(fixture.address(), &get("a.example")).await;
    assert_eq!((answer.status(), answer.header("x-pontoon-error")), (503, Some("no-servo")));
    fixture.treat(2, Traffic { hold_ms: 60_000, ..Traffic::default() }, Vec::new());
    let answer = within("the answer", ask(fixture.address(), &get("b.example"))).await;
    assert!(answer.text().contains("scaled to zero"), "{answer:?}");
}

#[tokio::test]
async fn requests_before_the_first_release_are_not_server_errors() {
    let fixture = Fixture::start().await;
    let deployed = empty_route("a.example", "it has no servos");
    fixture.route(1, vec![Arc::new(Route { release: None, ..(*deployed).clone() })]);
    let errors_after_a_request = async || {
        assert_eq!(ask(fixture.address(), &get("a.example")).await.status(), 503);
        let route = fixture.balancer.table().route("a.example").unwrap();
        (route.statistics().errors(), route.statistics().counts().statuses[4])
    };
    assert_eq!(errors_after_a_request().await, (0, 0));
    fixture.route(2, vec![deployed]);
    assert_eq!(errors_after_a_request().await, (1, 1));
}

#[tokio::test]
async fn the_replacement_of_a_servo_does_not_count_as_waiting() {
    const HOLD: Duration = Duration::from_millis(500);
    let fixture = Fixture::start().await;
    fixture.treat(1, Traffic { hold_ms: HOLD.as_millis() as u32, ..Traffic::default() }, Vec::new());
    fixture.route(1, vec![empty_route("a.example", Route::REPLACED)]);
    let mut client = Client::connect(fixture.address()).await;
    client.send(get("a.example").as_bytes()).await;
    until_waiting(&fixture, 1).await;
    // Longer than a request may wait otherwise.
    tokio::time::sleep(HOLD + HOLD / 5).await;
    fixture.route(2, vec![empty_route("a.example", Route::NOT_READY)]);
    tokio::time::sleep(HOLD / 5).await;
    let servo = Servo::answering("ready").await;
    fixture.route(3, vec![route("a.example", &[servo.address])]);
    assert_eq!(client.answer().await.text(), "ready");
}

#[tokio::test]
async fn removing_the_route_ends_the_wait() {
    let fixture = Fixture::start().await;
    fixture.treat(1, Traffic { hold_ms: 60_000, ..Traffic::default() }, Vec::new());
    fixture.route(1, vec![empty_route("a.example", Route::NOT_READY)]);
    let mut client = Client::connect(fixture.address()).await;
    client.send(get("a.example").as_bytes()).await;
    until_waiting(&fixture, 1).await;
    fixture.route(2, Vec::new());
    assert_eq!(client.answer().await.status(), 404);
}

/// How a balancer learns about a canary.
enum Comes {
    InDifference,
    InTable,
    AsCanary,
}

#[tokio::test]
async fn a_waiting_request_goes_to_the_canary_if_that_is_ready_first() {
    const CANARY: &str = "a--v2.example";
    let split = || EdgeEntry::Split { app: app(), route: "a.example".into(), beside: CANARY.into(), share: 10 };
    let patient = || Traffic { hold_ms: 60_000, ..Traffic::default() };
    let live = || empty_route("a.example", Route::NOT_READY);
    let canary = Servo::answering("canary").await;
    let ready = || route(CANARY, &[canary.address]);
    // The canary's route existed already, did not exist, or existed without being the live route's canary.
    for (before, is_split, comes) in [
        (vec![live(), empty_route(CANARY, Route::NOT_READY)], true, Comes::InDifference),
        (vec![live()], true, Comes::InDifference),
        (vec![live()], true, Comes::InTable),
        (vec![live(), ready()], false, Comes::AsCanary),
    ] {
        let fixture = Fixture::start().await;
        fixture.treat(1, patient(), is_split.then(split).into_iter().collect());
        fixture.route(1, before);
        let mut client = Client::connect(fixture.address()).await;
        client.send(get("a.example").as_bytes()).await;
        until_waiting(&fixture, 1).await;
        let (from, to) = (RouteVersion(1), RouteVersion(2));
        match comes {
            Comes::InDifference => {
                let delta = RouteDelta { from, to, changed: vec![ready()], removed: vec![] };
                fixture.balancer.table().apply_delta(&delta).unwrap();
            }
            Comes::InTable => fixture.route(2, vec![live(), ready()]),
            Comes::AsCanary => fixture.treat(2, patient(), vec![split()]),
        }
        assert_eq!(client.answer().await.text(), "canary");
    }
}

#[tokio::test]
async fn the_restart_of_an_apps_only_servo_is_a_delay_and_no_error() {
    let fixture = Fixture::start().await;
    let servo = Servo::answering("before").await;
    let address = servo.address;
    fixture.route(1, vec![route("a.example", &[address])]);
    let mut client = Client::connect(fixture.address()).await;
    assert_eq!(client.ask(&get("a.example")).await.text(), "before");
    servo.stop().await;
    client.send(get("a.example").as_bytes()).await;
    until_waiting(&fixture, 1).await;
    let again = Servo::start_at(address, |stream, seen| answer_all(stream, seen, "after")).await;
    assert_eq!(client.answer().await.text(), "after");
    // A request that was not sent may wait, whatever its method.
    again.stop().await;
    client.send(with_body("POST", "a.example", "x").as_bytes()).await;
    until_waiting(&fixture, 1).await;
    let _again = Servo::start_at(address, |stream, seen| answer_all(stream, seen, "posted")).await;
    assert_eq!(client.answer().await.text(), "posted");
}

#[tokio::test]
async fn a_port_proxy_without_a_process_behind_it_does_not_count_as_another_death() {
    let fixture = Fixture::start().await;
    let servo = Servo::answering("before").await;
    let address = servo.address;
    fixture.route(1, vec![route("a.example", &[address])]);
    let mut client = Client::connect(fixture.address()).await;
    assert_eq!(client.ask(&get("a.example")).await.text(), "before");
    servo.stop().await;
    // Docker's port proxy does that for a moment.
    let proxy = Servo::start_at(address, |mut stream, seen| async move {
        let request = read_message(&mut stream).await;
        seen.requests.lock().unwrap().extend(request);
    })
    .await;
    let started = tokio::time::Instant::now();
    client.send(get("a.example").as_bytes()).await;
    // Health checks send HEAD.
    let tries = || proxy.seen.requests().iter().filter(|request| request.head.starts_with("GET")).count();
    until(|| if tries() < 2 { Err(format!("{} tries", tries())) } else { Ok(()) }).await;
    assert!(started.elapsed() >= Duration::from_secs(1), "the second try came after {:?}", started.elapsed());
    proxy.stop().await;
    let _again = Servo::start_at(address, |stream, seen| answer_all(stream, seen, "after")).await;
    assert_eq!(client.answer().await.text(), "after");
}

#[tokio::test]
async fn a_servo_gets_no_more_concurrent_requests_than_the_app_allows() {
    let fixture = Fixture::start().await;
    fixture.treat(1, Traffic { servo_requests: 1, ..Traffic::default() }, Vec::new());
    let (now, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let servo = Servo::start({
        let most = most.clone();
        move |mut stream, _| {
            let (now, most) = (now.clone(), most.clone());
            async move {
                while read_message(&mut stream).await.is_some() {
                    most.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                    // Time for another request to arrive, if the balancer allows it.
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    now.fetch_sub(1, Ordering::SeqCst);
                    if stream.write_all(ok("done").as_bytes()).await.is_err() {
                        return;
                    }
                }
            }
        }
    })
    .await;
    fixture.route(1, vec![route("a.example", &[servo.address])]);
    let request = get("a.example");
    let asks = (0..6).map(|_| ask(fixture.address(), &request));
    let answers = within("all answers", futures_util::future::join_all(asks)).await;
    assert!(answers.iter().all(|answer| answer.text() == "done"), "{answers:?}");
    assert_eq!(most.load(Ordering::SeqCst), 1, "one after the other");
}

#[tokio::test]
async fn a_request_that_waits_too_long_for_a_free_servo_is_refused() {
    let fixture = Fixture::start().await;
    fixture.treat(1, Traffic { servo_requests: 1, hold_ms: 50, ..Traffic::default() }, Vec::new());
    let servo = Servo::silent().await;
    fixture.route(1, vec![route("a.example", &[servo.address])]);
    let mut first = Client::connect(fixture.address()).await;
    first.send(get("a.example").as_bytes()).await;
    until(|| if servo.seen.requests().len() == 1 { Ok(()) } else { Err("it has not come".to_owned()) }).await;
    let answer = ask(fixture.address(), &get("a.example")).await;
    assert_eq!((answer.status(), answer.header("x-pontoon-error")), (503, Some("crowded")));
}
