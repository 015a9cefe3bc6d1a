//! A proxy in front of the balancer: a CDN, a load balancer, a router's nginx.

use pontoon_balancer::{Balancer, Config, TrustedProxies};
use pontoon_model::{RouteTable, RouteVersion, Traffic};

use super::support::http::{Client, ask, get};
use super::support::servo::Servo;
use super::support::{Fixture, config, route};

const SAID: &str = "X-Forwarded-For: 6.6.6.6, 203.0.113.9\r\nX-Forwarded-Proto: https\r\nX-Real-IP: 203.0.113.9\r\n\
                    X-Forwarded-Ssl: on\r\nForwarded: for=203.0.113.9;proto=https\r\n";

fn request() -> String {
    get("a.example").replace("\r\n\r\n", &format!("\r\n{SAID}\r\n"))
}

/// Starts a balancer with a modified configuration, in front of `servo`.
pub async fn start(changed: impl FnOnce(&mut Config), servo: &Servo) -> Fixture {
    let mut fixture = Fixture::start().await;
    let mut config = config(&fixture.folder.path().join("other"), vec!["127.0.0.1:1".parse().unwrap()]);
    config.tls_dir = fixture.folder.path().join("tls");
    changed(&mut config);
    fixture.balancer = Balancer::start(config).await.unwrap();
    let routes = vec![route("a.example", &[servo.address])];
    fixture.balancer.table().apply_table(&RouteTable { version: RouteVersion(1), routes }).unwrap();
    fixture
}

async fn treated(traffic: Traffic, changed: impl FnOnce(&mut Config)) -> (Fixture, Servo) {
    let servo = Servo::answering("hello").await;
    let fixture = start(changed, &servo).await;
    fixture.treat(1, traffic, Vec::new());
    (fixture, servo)
}

#[tokio::test]
async fn a_trusted_proxy_reports_the_client_and_its_use_of_https() {
    let trusted = TrustedProxies(vec!["127.0.0.0/8".parse().unwrap()]);
    let traffic = Traffic { https_only: true, hsts_seconds: 60, rate: 1, ..Traffic::default() };
    let (fixture, servo) = treated(traffic, |config| config.trusted_proxies = trusted).await;
    let mut client = Client::connect(fixture.address()).await;
    let answer = client.ask(&request()).await;
    assert_eq!((answer.status(), answer.header("strict-transport-security")), (200, Some("max-age=60")));
    let seen = servo.seen.requests().pop().unwrap();
    assert_eq!(seen.all("x-forwarded-for"), ["203.0.113.9"]);
    assert_eq!((seen.header("x-forwarded-proto"), seen.header("x-real-ip")), (Some("https"), Some("203.0.113.9")));
    // Each of its clients has its own rate limit, although they share a connection.
    let other = |last: u8| request().replace("6.6.6.6, 203.0.113.9", &format!("203.0.113.{last}"));
    for last in 10..20 {
        assert_eq!(client.ask(&other(last)).await.status(), 200, "{last}");
    }
    let plain = request().replace("Proto: https", "Proto: http");
    assert_eq!(client.ask(&plain).await.status(), 308);
}

#[tokio::test]
async fn claims_of_untrusted_proxies_about_the_client_are_ignored() {
    let trusted = TrustedProxies(vec!["10.0.0.0/8".parse().unwrap()]);
    let (fixture, servo) = treated(Traffic::default(), |config| config.trusted_proxies = trusted).await;
    assert_eq!(ask(fixture.address(), &request()).await.status(), 200);
    let seen = servo.seen.requests().pop().unwrap();
    assert_eq!(seen.all("x-forwarded-for"), ["127.0.0.1"]);
    assert_eq!((seen.header("x-forwarded-proto"), seen.header("x-forwarded-ssl")), (Some("http"), None));
    assert_eq!(seen.all("x-real-ip"), ["127.0.0.1"]);
    assert!(!seen.header("forwarded").unwrap().contains("203.0.113.9"));
}

#[tokio::test]
async fn the_ssl_field_of_a_proxy_header_counts_as_https() {
    let traffic = Traffic { https_only: true, ..Traffic::default() };
    let (fixture, servo) = treated(traffic, |config| config.proxy_protocol = true).await;
    let header = |ssl: u8| {
        let addresses: (std::net::SocketAddr, std::net::SocketAddr) =
            ("203.0.113.9:5".parse().unwrap(), "10.0.0.1:80".parse().unwrap());
        let version = ppp::v2::Version::Two | ppp::v2::Command::Proxy;
        let builder = ppp::v2::Builder::with_addresses(version, ppp::v2::Protocol::Stream, addresses);
        // One byte of flags, four for the result of the certificate's verification.
        builder.write_tlv(ppp::v2::Type::SSL, &[ssl, 0, 0, 0, 0]).unwrap().build().unwrap()
    };
    for (ssl, status) in [(1, 200), (0, 308)] {
        let mut client = Client::connect(fixture.address()).await;
        client.send(&header(ssl)).await;
        assert_eq!(client.ask(&get("a.example")).await.status(), status);
    }
    assert_eq!(servo.seen.requests()[0].header("x-forwarded-proto"), Some("https"));
}

#[tokio::test]
async fn with_trusted_proxies_configured_others_connect_without_a_proxy_header() {
    let trusted = TrustedProxies(vec!["10.0.0.0/8".parse().unwrap()]);
    let changed = |config: &mut Config| (config.proxy_protocol, config.trusted_proxies) = (true, trusted);
    let (fixture, _servo) = treated(Traffic::default(), changed).await;
    assert_eq!(ask(fixture.address(), &get("a.example")).await.status(), 200);
    let forged = format!("PROXY TCP4 203.0.113.9 10.0.0.1 56324 80\r\n{}", get("a.example"));
    assert_eq!(ask(fixture.address(), &forged).await.status(), 400);
}
