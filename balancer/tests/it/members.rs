//! Sign-in in front of an app. No controller runs in these tests.

use pontoon_kit::signing::SigningKeys;
use pontoon_model::accounts::{DashboardEntry, Role, Roles, Ticket, Visitor};
use pontoon_model::{Access, EdgeEntry, Timestamp, TokenId, Traffic};
use tokio::io::AsyncWriteExt;

use super::support::http::{Client, Message, ask, read_head};
use super::support::servo::Servo;
use super::support::{Fixture, app, keys, route, within};

/// The app belongs to `team`, and session 7 to a developer of `project`.
fn tell(fixture: &Fixture, version: u64, project: &str, ends: u64) {
    let roles = Roles { admin: false, projects: [(project.parse().unwrap(), Role::Developer)].into() };
    let visitor = Visitor { roles, sessions: [(TokenId(7), Timestamp(ends)), (TokenId(8), Timestamp(ends))].into() };
    let dashboard = DashboardEntry {
        address: "pontoon.example.org".parse().unwrap(),
        apps: [(app(), "team".parse().unwrap())].into(),
        visitors: [("dev@example.org".parse().unwrap(), visitor)].into(),
    };
    let access = EdgeEntry::Access { app: app(), access: Access { members: true, ..Access::default() } };
    let wildcard = EdgeEntry::Domain {
        domain: "*.example.org".parse().unwrap(),
        route: "a.example.org".into(),
        strips_prefix: false,
    };
    fixture.treat(
        version,
        Traffic::default(),
        vec![keys(&["newer", "key"]), access, wildcard, EdgeEntry::Dashboard(dashboard)],
    );
}

async fn get(fixture: &Fixture, host: &str, path: &str, lines: &str) -> Message {
    ask(fixture.address(), &format!("GET {path} HTTP/1.1\r\nHost: {host}\r\n{lines}\r\n\r\n")).await
}

fn cookie(answer: &Message) -> String {
    format!("Cookie: {}", answer.header("set-cookie").unwrap().split(';').next().unwrap())
}

/// Returns the member's `Cookie` header.
async fn signed_in(servo: &Servo) -> (Fixture, String) {
    let fixture = Fixture::start().await;
    fixture.route(1, vec![route("a.example.org", &[servo.address])]);
    tell(&fixture, 1, "team", u64::MAX);
    let sent = get(&fixture, "a.example.org", "/", "Accept: text/html").await;
    let (page, challenge) = sent.header("location").unwrap().split_once("&challenge=").unwrap();
    assert!(page.starts_with("https://pontoon.example.org/sign-in/app?"), "{page}");
    let ticket =
        Ticket { session: TokenId(7), secure: false, host: "a.example.org", challenge: challenge.parse().unwrap() };
    let signature = SigningKeys::derive(["key"], Ticket::PURPOSE).sign(ticket.signed_text().as_bytes()).unwrap();
    let path = format!("{}/7.{signature}//elsewhere.example?x", Ticket::REDEEMED_AT);
    let other_browser = cookie(&get(&fixture, "a.example.org", "/", "Accept: text/html").await);
    assert_eq!(get(&fixture, "a.example.org", &path, &other_browser).await.status(), 403);
    assert_eq!(get(&fixture, "b.example.org", &path, &cookie(&sent)).await.status(), 403);
    let back = get(&fixture, "a.example.org", &path, &cookie(&sent)).await;
    assert_eq!((back.header("location"), servo.seen.connections()), (Some("/elsewhere.example?x"), 0));
    (fixture, cookie(&back))
}

#[tokio::test]
async fn the_app_gets_the_true_identity_and_not_the_cookie() {
    let servo = Servo::answering("fine").await;
    let (fixture, cookie) = signed_in(&servo).await;
    let forged = "X-Forwarded-User: forged\r\nX_Forwarded_Role: forged\r\nx.forwarded.user: forged";
    // The second takes the path through hyper.
    for more in ["", "\r\nConnection: x-forwarded-user"] {
        assert_eq!(
            get(&fixture, "a.example.org", "/", &format!("{cookie}; theme=dark\r\n{forged}{more}")).await.text(),
            "fine"
        );
        let seen = servo.seen.requests().pop().unwrap();
        assert_eq!(
            ["x-forwarded-user", "x-forwarded-role", "cookie"].map(|name| seen.all(name)),
            [["dev@example.org"], ["developer"], ["theme=dark"]]
        );
        assert!(!format!("{seen:?}").contains("forged"), "{seen:?}");
    }
}

#[tokio::test]
async fn a_cookie_counts_for_one_host_and_as_long_as_session_and_role() {
    let servo = Servo::answering("fine").await;
    let (fixture, cookie) = signed_in(&servo).await;
    let status = async |host, cookie: &str| get(&fixture, host, "/", cookie).await.status();
    assert_eq!(status("a.example.org", &cookie.replace("=7.", "=8.")).await, 401);
    assert_eq!(status("b.example.org", &cookie).await, 401);
    assert_eq!(status("pontoon.example.org", &cookie).await, 308, "the app's wildcard does not get it");
    tell(&fixture, 2, "other", u64::MAX);
    assert_eq!(status("a.example.org", &cookie).await, 403);
    tell(&fixture, 3, "team", 1);
    assert_eq!((status("a.example.org", &cookie).await, servo.seen.connections()), (401, 0));
}

#[tokio::test]
async fn the_websocket_of_a_removed_member_closes() {
    const UPGRADE: &str = "Connection: upgrade\r\nUpgrade: websocket\r\n\r\n";
    let servo = Servo::start(|mut stream, _| async move {
        while read_head(&mut stream).await.is_some() {
            stream.write_all(format!("HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}").as_bytes()).await.unwrap();
        }
    });
    let servo = servo.await;
    let (fixture, cookie) = signed_in(&servo).await;
    let mut client = Client::connect(fixture.address()).await;
    assert_eq!(
        client.ask(&format!("GET / HTTP/1.1\r\nHost: a.example.org\r\n{cookie}\r\n{UPGRADE}")).await.status(),
        101
    );
    tell(&fixture, 2, "other", u64::MAX);
    within("the end of the tunnel", client.rest()).await;
}
