use pontoon_model::{Access, EdgeEntry, Login, Traffic, Www};

use super::support::http::{Client, ask, get, with_body};
use super::support::servo::Servo;
use super::support::{Fixture, app, route};

async fn treated(traffic: Traffic) -> (Fixture, Servo) {
    let (fixture, servo) = (Fixture::start().await, Servo::answering("fine").await);
    fixture.treat(1, traffic, Vec::new());
    fixture.route(1, vec![route("a.example", &[servo.address])]);
    (fixture, servo)
}

#[tokio::test]
async fn a_body_over_the_limit_is_refused_before_or_while_it_arrives() {
    let (fixture, servo) = treated(Traffic { body_bytes: 10, ..Traffic::default() }).await;
    let announced = ask(fixture.address(), &with_body("POST", "a.example", "more than ten")).await;
    assert_eq!((announced.status(), announced.header("x-pontoon-error")), (413, Some("body-too-large")));
    assert_eq!(servo.seen.connections(), 0, "no servo got it");
    let chunked =
        "POST / HTTP/1.1\r\nHost: a.example\r\nTransfer-Encoding: chunked\r\n\r\nd\r\nmore than ten\r\n0\r\n\r\n";
    assert_eq!(ask(fixture.address(), chunked).await.status(), 413);
    assert_eq!(ask(fixture.address(), &with_body("POST", "a.example", "just ten!!")).await.text(), "fine");
    let route = fixture.balancer.table().route("a.example").unwrap();
    assert_eq!(route.statistics().errors(), 0, "it is no error of the app");
}

#[tokio::test]
async fn a_head_over_the_limit_is_refused() {
    let (fixture, servo) = treated(Traffic { head_bytes: 1_024, ..Traffic::default() }).await;
    let large = format!("GET / HTTP/1.1\r\nHost: a.example\r\nX-Large: {}\r\n\r\n", "x".repeat(1_000));
    assert_eq!(ask(fixture.address(), &large).await.status(), 431);
    assert_eq!(servo.seen.connections(), 0);
    assert_eq!(ask(fixture.address(), &get("a.example")).await.status(), 200);
}

#[tokio::test]
async fn a_client_over_the_rate_limit_is_told_when_to_retry() {
    let (fixture, servo) = treated(Traffic { rate: 2, ..Traffic::default() }).await;
    let mut client = Client::connect(fixture.address()).await;
    let mut statuses = Vec::new();
    for _ in 0..12 {
        let answer = client.ask(&get("a.example")).await;
        if answer.status() == 429 {
            assert_eq!(answer.header("retry-after"), Some("1"), "{answer:?}");
        }
        statuses.push(answer.status());
    }
    let let_in = statuses.iter().filter(|&&status| status == 200).count();
    // A burst of four, plus what the rate allowed while the test ran.
    assert!(let_in >= 4 && statuses.contains(&429), "{statuses:?}");
    assert_eq!(servo.seen.requests().len(), let_in);
}

#[tokio::test]
async fn maintenance_answers_in_place_of_the_app_with_its_own_page() {
    let page = "<h1>back at noon</h1>";
    let (fixture, servo) = treated(Traffic { maintenance: true, ..Traffic::default() }).await;
    let answer = ask(fixture.address(), &get("a.example")).await;
    assert_eq!((answer.status(), answer.header("x-pontoon-error")), (503, Some("maintenance")));
    assert!(answer.header("retry-after").is_some());
    let own = Traffic { maintenance: true, maintenance_page: page.to_owned(), ..Traffic::default() };
    fixture.treat(2, own, Vec::new());
    let answer = ask(fixture.address(), &get("a.example")).await;
    assert_eq!((answer.text(), answer.header("content-type")), (page, Some("text/html; charset=utf-8")));
    assert_eq!(servo.seen.connections(), 0);
    let route = fixture.balancer.table().route("a.example").unwrap();
    assert_eq!(route.statistics().counts().statuses[4], 0, "they are no server errors");
    fixture.treat(3, Traffic::default(), Vec::new());
    assert_eq!(ask(fixture.address(), &get("a.example")).await.text(), "fine");
}

#[tokio::test]
async fn the_other_name_redirects_and_a_password_is_required() {
    let (fixture, servo) = (Fixture::start().await, Servo::answering("fine").await);
    let routes = ["example.org", "www.example.org"].map(|host| route(host, &[servo.address]));
    fixture.route(1, routes.to_vec());
    let login = Login::new("team", pontoon_kit::password::hash("secret"));
    let access = Access { www: Some(Www::Remove), login: Some(login), ..Access::default() };
    fixture.treat(1, Traffic::default(), vec![EdgeEntry::Access { app: app(), access }]);
    let asked = |host: &str, line: &str| format!("GET /a?b HTTP/1.1\r\nHost: {host}\r\n{line}\r\n");
    let moved = ask(fixture.address(), &asked("www.example.org:80", "")).await;
    assert_eq!((moved.status(), moved.header("location")), (308, Some("http://example.org:80/a?b")));
    let refused = ask(fixture.address(), &asked("example.org", "Authorization: Basic dGVhbTp4\r\n")).await;
    assert_eq!(refused.status(), 401);
    assert!(refused.header("www-authenticate").unwrap().starts_with("Basic "));
    assert_eq!(servo.seen.connections(), 0);
    // team:secret
    let right = asked("example.org", "Authorization: Basic dGVhbTpzZWNyZXQ=\r\n");
    assert_eq!(ask(fixture.address(), &right).await.text(), "fine");
    assert_eq!(servo.seen.requests()[0].header("authorization"), None, "the app does not see it");
    fixture.treat(2, Traffic::default(), Vec::new());
    assert_eq!(ask(fixture.address(), &asked("www.example.org", "")).await.text(), "fine");
}

#[tokio::test]
async fn an_allowlist_refuses_other_addresses_whatever_they_claim() {
    let (fixture, servo) = treated(Traffic::default()).await;
    let allowing = |range: &str| {
        let access = Access { allow_from: vec![range.parse().unwrap()], ..Access::default() };
        vec![EdgeEntry::Access { app: app(), access }]
    };
    fixture.treat(2, Traffic::default(), allowing("203.0.113.0/24"));
    let claim = "GET / HTTP/1.1\r\nHost: a.example\r\nX-Forwarded-For: 203.0.113.7\r\n\r\n";
    let refused = ask(fixture.address(), claim).await;
    assert_eq!((refused.status(), refused.header("x-pontoon-error")), (403, Some("not-allowed")));
    assert_eq!(servo.seen.connections(), 0);
    fixture.treat(3, Traffic::default(), allowing("127.0.0.0/8"));
    assert_eq!(ask(fixture.address(), claim).await.text(), "fine");
}

#[tokio::test]
async fn https_only_redirects_and_keeps_path_and_method() {
    let (fixture, servo) = treated(Traffic { https_only: true, hsts_seconds: 60, ..Traffic::default() }).await;
    let answer =
        ask(fixture.address(), "POST /pay?x=1 HTTP/1.1\r\nHost: a.example:80\r\nContent-Length: 0\r\n\r\n").await;
    assert_eq!((answer.status(), answer.header("location")), (308, Some("https://a.example/pay?x=1")));
    assert_eq!(answer.header("strict-transport-security"), None, "it counts over TLS only");
    assert_eq!(servo.seen.connections(), 0);
}

#[tokio::test]
async fn an_apps_error_page_replaces_the_balancers_errors_but_not_its_own() {
    let error_page = "<h1>sorry</h1>".to_owned();
    let traffic = Traffic { error_page: error_page.clone(), hold_ms: 0, ..Traffic::default() };
    let (fixture, servo) = treated(traffic).await;
    assert_eq!(ask(fixture.address(), &get("a.example")).await.text(), "fine");
    drop(servo);
    let answer = ask(fixture.address(), &get("a.example")).await;
    assert_eq!((answer.status(), answer.text()), (503, error_page.as_str()));
}
