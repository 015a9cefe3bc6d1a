//! The client against small servers that answer like a controller, or wrongly.

use std::net::SocketAddr;
use std::sync::Mutex;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use pontoon_api::query::{LogQuery, UploadQuery};
use pontoon_api::{CreateApp, ErrorCode, SetScale, call};
use pontoon_kit::tls::TlsFailure;
use pontoon_kit::{Authority, Identity, Role};
use pontoon_model::AppName;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::TcpListener;

use super::*;

/// A request that a server has received.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Received {
    /// Method, path and query.
    line: String,
    key: Option<String>,
    token: String,
    body: Vec<u8>,
}

#[derive(Clone)]
struct Fake {
    address: SocketAddr,
    received: Arc<Mutex<Vec<Received>>>,
}

/// Starts a server; `answer` gets the number of the request (from 0) and returns status and body.
async fn serve(answer: impl Fn(usize) -> (u16, String) + Clone + Send + Sync + 'static) -> Fake {
    let received = Arc::new(Mutex::new(Vec::new()));
    let log = received.clone();
    let handler = move |request: Request| {
        let (log, answer) = (log.clone(), answer.clone());
        async move {
            let (parts, body) = request.into_parts();
            let body = axum::body::to_bytes(body, usize::MAX).await.unwrap().to_vec();
            let header = |name: &str| parts.headers.get(name).map(|value| value.to_str().unwrap().to_owned());
            let (line, key) = (format!("{} {}", parts.method, parts.uri), header("idempotency-key"));
            let token = header("authorization").unwrap_or_default();
            let number = {
                let mut log = log.lock().unwrap();
                log.push(Received { line, key, token, body });
                log.len() - 1
            };
            let (status, text) = answer(number);
            (StatusCode::from_u16(status).unwrap(), text).into_response()
        }
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    pontoon_kit::spawn(async move { axum::serve(listener, Router::new().fallback(handler)).await });
    Fake { address, received }
}

/// Starts a server that answers every request in the same way, and says that it is stale.
async fn serve_stale(status: StatusCode, body: String) -> SocketAddr {
    let handler = async move || (status, [(STALE_HEADER, "true")], body);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    pontoon_kit::spawn(async move { axum::serve(listener, Router::new().fallback(handler)).await });
    address
}

impl Fake {
    fn received(&self) -> Vec<Received> {
        self.received.lock().unwrap().clone()
    }
}

/// An address that nobody listens on.
async fn unused_address() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap()
}

fn client(addresses: &[SocketAddr]) -> Client {
    let url = addresses.iter().map(|address| format!("http://{address}")).collect();
    Client::new(&Context { url, token: "secret".into(), ca: None, known: Vec::new() }).unwrap()
}

fn error_body(code: &str, message: &str) -> String {
    format!(r#"{{"error":{{"code":"{code}","message":"{message}"}}}}"#)
}

fn app() -> AppName {
    "guestbook".parse().unwrap()
}

const CHANGED: &str = r#"{"index":42,"release":null,"deployment":null}"#;

#[tokio::test]
async fn a_refusal_is_the_controllers_own_words_and_is_not_repeated() {
    for (code, status, expected) in [
        ("not_found", 404, ErrorCode::NotFound),
        ("conflict", 409, ErrorCode::Conflict),
        ("bad_source", 422, ErrorCode::BadSource),
        ("too_large", 413, ErrorCode::TooLarge),
        ("internal", 500, ErrorCode::Internal),
    ] {
        let fake = serve(move |_| (status, error_body(code, "in its own words"))).await;
        let error = client(&[fake.address])
            .send(call::create_app(&CreateApp { name: app(), project: None }))
            .await
            .unwrap_err();
        assert_eq!((error.code(), error.to_string().as_str()), (Some(expected), "in its own words"));
        assert_eq!(fake.received().len(), 1, "{code}");
    }
}

#[tokio::test]
async fn every_request_carries_the_token() {
    let fake = serve(|_| (401, error_body("unauthorized", "the token is not valid"))).await;
    let error = client(&[fake.address]).send(call::show_status()).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::Unauthorized));
    assert_eq!(fake.received()[0].token, "Bearer secret");
}

#[tokio::test]
async fn the_next_controller_is_tried_when_one_does_not_answer_and_then_kept() {
    let fake = serve(|_| (200, "[]".into())).await;
    let client = client(&[unused_address().await, fake.address]);
    client.send(call::list_apps()).await.unwrap();
    assert_eq!(client.current.load(Ordering::Relaxed), 1);
    client.send(call::list_apps()).await.unwrap();
    assert_eq!(fake.received().len(), 2);
}

#[tokio::test]
async fn the_next_controller_is_tried_when_the_disk_of_one_is_full() {
    let full = serve(|_| (507, error_body("disk_full", "the disk of north is full"))).await;
    let other = serve(|_| (200, "[]".into())).await;
    let client = client(&[full.address, other.address]);
    assert!(client.send(call::list_apps()).await.unwrap().is_empty());
    let alone = self::client(&[full.address]).without_retries();
    assert_eq!(alone.send(call::list_apps()).await.unwrap_err().to_string(), "the disk of north is full");
}

#[tokio::test]
async fn a_stale_answer_counts_only_if_no_other_controller_has_a_current_one() {
    let stale = serve_stale(StatusCode::NOT_FOUND, error_body("not_found", "not yet")).await;
    let also_stale = serve_stale(StatusCode::OK, "[]".into()).await;
    let (busy, current) = (serve(|_| (503, error_body("busy", "later"))).await, serve(|_| (200, "[]".into())).await);
    let others = [stale, unused_address().await, also_stale, busy.address];
    assert_eq!(client(&others).send(call::list_apps()).await.unwrap_err().to_string(), "not yet");

    let client = client(&[&others[..], &[current.address]].concat());
    assert!(client.send(call::list_apps()).await.unwrap().is_empty());
    assert_eq!(client.current.load(Ordering::Relaxed), 4);
}

#[tokio::test]
async fn a_change_is_repeated_with_the_same_key_while_there_is_no_leader() {
    let answer =
        |number| if number < 2 { (503, error_body("unavailable", "no leader")) } else { (200, CHANGED.into()) };
    let fake = serve(answer).await;
    let client = client(&[fake.address]);
    let changed =
        client.send(call::set_scale(&app(), &SetScale { count: Some(2), ..SetScale::default() })).await.unwrap();
    assert_eq!(changed.index, 42);
    let received = fake.received();
    assert_eq!(received.len(), 3);
    assert_eq!(received[0].line, "PUT /v1/apps/guestbook/scale");
    assert!(received.iter().all(|one| one.key == received[0].key && one.body == received[0].body));
    assert_eq!(received[0].key.as_ref().unwrap().len(), 32);
}

#[tokio::test]
async fn reads_after_a_change_are_at_least_as_new() {
    let fake = serve(|number| if number == 1 { (200, CHANGED.into()) } else { (200, "[]".into()) }).await;
    let client = client(&[fake.address]);
    client.send(call::list_apps()).await.unwrap();
    client.send(call::restart(&app())).await.unwrap();
    client.send(call::list_servos(&app())).await.unwrap();
    let lines: Vec<_> = fake.received().into_iter().map(|one| one.line).collect();
    assert_eq!(lines, ["GET /v1/apps", "POST /v1/apps/guestbook/restart", "GET /v1/apps/guestbook/servos?at_index=42"]);
}

#[tokio::test]
async fn after_the_retries_the_error_names_every_address() {
    let (one, other) = (unused_address().await, unused_address().await);
    let mut client = client(&[one, other]);
    client.retry_window = Duration::from_millis(200);
    let error = client.send(call::list_apps()).await.unwrap_err().to_string();
    let named = error.contains(&one.to_string()) && error.contains(&other.to_string());
    assert!(named && error.contains("refused") && error.contains("pontoon dev"), "{error}");
}

#[tokio::test]
async fn a_controllers_response_is_reported_even_if_the_others_do_not_answer() {
    let fake = serve(|_| (503, error_body("unavailable", "it is not known that the change was made"))).await;
    for addresses in [[fake.address, unused_address().await], [unused_address().await, fake.address]] {
        let mut client = client(&addresses);
        client.retry_window = Duration::from_millis(200);
        let error = client.send(call::restart(&app())).await.unwrap_err();
        assert_eq!(error.to_string(), "it is not known that the change was made");
    }
    // Also if that controller no longer answers.
    let answers_once = serve(|number| match number {
        0 => (503, error_body("unavailable", "it is not known that the change was made")),
        _ => unreachable!("asked once"),
    });
    let (fake, unused) = (answers_once.await, unused_address().await);
    let mut client = client(&[fake.address, unused]);
    client.retry_window = Duration::from_millis(200);
    let tries = std::sync::atomic::AtomicUsize::new(0);
    let ended = client.until_answered(async |url| match tries.fetch_add(1, Ordering::Relaxed) {
        0 => client.send_to(url, &Outgoing::new(call::restart(&app()).into_request()), true).await.map(drop),
        _ => Err(client.unreachable("refused".into())),
    });
    let error = ended.await.unwrap_err();
    assert_eq!(error.to_string(), "it is not known that the change was made");
}

#[tokio::test]
async fn a_server_that_is_not_pontoon_is_recognized() {
    for (status, body) in [(200, "<html>hello</html>"), (404, "not here")] {
        let fake = serve(move |_| (status, body.to_owned())).await;
        let error = client(&[fake.address]).send(call::list_apps()).await.unwrap_err();
        assert!(matches!(error, ClientError::Foreign { status: answered, .. } if answered == status), "{error}");
    }
}

#[tokio::test]
async fn an_upload_is_sent_whole_and_reports_its_progress() {
    let digest = "a".repeat(64);
    let source = format!(
        r#"{{"digest":"{digest}","size":200000,"files":1,"language":"static","processes":{{}},"because":"index.html"}}"#
    );
    let fake = serve(move |number| if number == 0 { (503, String::new()) } else { (200, source.clone()) }).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), vec![7; 200_000]).unwrap();
    let sent = Arc::new(AtomicU64::new(0));
    let counter = sent.clone();
    let on_sent: OnSent = Arc::new(move |done| counter.store(done, Ordering::Relaxed));
    client(&[fake.address])
        .upload(call::upload_source(&app(), &UploadQuery::default()), file.path(), 200_000, on_sent)
        .await
        .unwrap();
    assert_eq!(sent.load(Ordering::Relaxed), 200_000);
    assert!(fake.received().iter().all(|one| one.body.len() == 200_000));
}

#[tokio::test]
async fn a_log_is_read_line_by_line() {
    let lines = concat!(
        r#"{"at":1,"source":"build.b1","stderr":false,"text":"one"}"#,
        "\n\n",
        r#"{"at":null,"source":"build.b1","stderr":true,"text":"two"}"#,
        "\n"
    );
    let fake = serve(move |_| (200, lines.to_owned())).await;
    let query = LogQuery { follow: true, tail: Some(5), ..LogQuery::default() };
    let mut log = client(&[fake.address]).lines(call::app_logs(&app(), &query)).await.unwrap();
    assert_eq!(log.next().await.unwrap().unwrap().text, "one");
    assert_eq!(log.next().await.unwrap().unwrap().text, "two");
    assert!(log.next().await.is_none());
    assert_eq!(fake.received()[0].line, "GET /v1/apps/guestbook/logs?follow=true&tail=5");
}

#[test]
fn an_invalid_url_is_refused() {
    for url in ["", "127.0.0.1:7700", "ftp://x"] {
        let context = Context { url: vec![url.into()], token: String::new(), ca: None, known: Vec::new() };
        assert!(matches!(Client::new(&context), Err(ClientError::Address { .. })), "{url}");
    }
}

/// A controller with a certificate of its cluster's authority; returns its address and the authority's certificate
/// (PEM).
async fn serve_tls() -> (SocketAddr, String) {
    let identity = Authority::create().unwrap().issue(Role::Controller, "a").unwrap();
    (serve_as(&identity).await, identity.ca)
}

async fn serve_as(identity: &Identity) -> SocketAddr {
    serve_bytes(identity, b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\n[]").await
}

async fn serve_bytes(identity: &Identity, answer: &'static [u8]) -> SocketAddr {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let shown = identity.certificate.clone() + &identity.ca;
    let chain = CertificateDer::pem_slice_iter(shown.as_bytes()).map(Result::unwrap).collect();
    let key = PrivateKeyDer::from_pem_slice(identity.key.as_bytes()).unwrap();
    let provider = pontoon_kit::tls::provider();
    let builder = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let config = builder.with_no_client_auth().with_single_cert(chain, key).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    pontoon_kit::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(stream).await else { continue };
            let mut request = [0; 4096];
            if stream.read(&mut request).await.is_ok_and(|read| read > 0) {
                let _ = stream.write_all(answer).await;
            }
        }
    });
    address
}

fn secure(address: SocketAddr, ca: &str) -> Client {
    let url = vec![format!("https://{address}")];
    Client::new(&Context { url, token: "secret".into(), ca: Some(ca.to_owned()), known: Vec::new() }).unwrap()
}

/// An identity whose certificate has expired.
async fn expired(authority: &Authority) -> Identity {
    let identity = authority.issue(Role::Controller, "a").unwrap();
    let request = Identity::request(&identity.key).unwrap();
    let certificate = authority.certify(Role::Controller, "a", &request, Duration::ZERO).unwrap();
    let identity = Identity { certificate, ..identity };
    // It is valid until the end of the second in which it expires.
    let end = identity.validity().unwrap().ends + Duration::from_secs(1);
    while std::time::SystemTime::now() < end {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    identity
}

#[tokio::test]
async fn each_tls_failure_has_its_own_message_and_is_not_retried() {
    let ours = Authority::create().unwrap();
    let (theirs, _) = serve_tls().await;
    let expired = serve_as(&expired(&ours).await).await;
    let plain = serve(|_| (200, "[]".into())).await;
    // A certificate of the right authority, but not for a controller.
    let balancer = serve_as(&ours.issue(Role::Balancer, "b").unwrap()).await;
    // The gRPC port speaks only HTTP/2, and begins with a SETTINGS frame whatever the request is.
    let grpc = serve_bytes(&ours.issue(Role::Controller, "a").unwrap(), b"\0\0\0\x04\0\0\0\0\0").await;
    let in_plain = Client::new(&Context {
        url: vec![format!("http://{theirs}")],
        token: "secret".into(),
        ca: None,
        known: Vec::new(),
    });
    let ours = ours.certificate();
    for (client, what, next) in [
        (secure(theirs, ours), "not signed by an authority known here", "--fingerprint SHA256"),
        (secure(expired, ours), "has expired, by this machine's clock", "clock"),
        (secure(balancer, ours), "is for", "balancer.pontoon.internal"),
        (secure(plain.address, ours), "does not speak TLS", "begins with http://"),
        (secure(grpc, ours), "is not a REST API", "REST API has port 7700"),
        (in_plain.unwrap(), "does not speak plain HTTP", "begins with https://"),
    ] {
        let started = Instant::now();
        let error = client.send(call::list_apps()).await.unwrap_err();
        assert!(error.to_string().contains(what) && error.to_string().contains(next), "{error}");
        assert!(started.elapsed() < RETRY_WINDOW / 2, "{error}: tried for {:?}", started.elapsed());
    }
}

#[tokio::test]
async fn after_a_tls_failure_the_other_controllers_are_tried() {
    let (theirs, _) = serve_tls().await;
    let (good, ca) = serve_tls().await;
    let url = vec![format!("https://{theirs}"), format!("https://{good}")];
    Client::new(&Context { url, token: "secret".into(), ca: Some(ca.clone()), known: Vec::new() })
        .unwrap()
        .send(call::list_apps())
        .await
        .unwrap();
    // If the others do not answer within the retry window, the TLS failure is reported.
    let url = vec![format!("https://{theirs}"), format!("https://{}", unused_address().await)];
    let mut client = Client::new(&Context { url, token: "secret".into(), ca: Some(ca), known: Vec::new() }).unwrap();
    client.retry_window = Duration::from_millis(200);
    let error = client.send(call::list_apps()).await.unwrap_err();
    assert!(matches!(error, ClientError::Tls { failure: TlsFailure::UnknownAuthority, .. }), "{error}");
}

#[tokio::test]
async fn a_rotated_authority_is_learnt_from_a_controller() {
    let first = Authority::create().unwrap();
    let second = first.successor().unwrap();
    let address = serve_as(&second.issue(Role::Controller, "a").unwrap()).await;
    let client = secure(address, first.certificate());
    client.send(call::list_apps()).await.unwrap();
    let learnt = client.new_ca().expect("the second");
    // A controller with a certificate of the third one is trusted by clients that know the second, or only the first.
    let third = second.successor().unwrap();
    let address = serve_as(&third.issue(Role::Controller, "a").unwrap()).await;
    let client = secure(address, &learnt);
    client.send(call::list_apps()).await.unwrap();
    assert!(client.new_ca().is_some());
    let outdated = secure(address, first.certificate());
    outdated.send(call::list_apps()).await.unwrap();
    assert!(outdated.new_ca().is_some(), "it follows the chain from the first to the third");
    secure(address, Authority::create().unwrap().certificate()).send(call::list_apps()).await.unwrap_err();
    assert_eq!(secure(address, third.certificate()).new_ca(), None, "nothing to learn");
}

#[tokio::test]
async fn over_https_only_a_controller_of_the_cluster_gets_the_token() {
    let (address, ca) = serve_tls().await;
    let (_, other_ca) = serve_tls().await;
    let context = |ca: Option<&str>| Context {
        url: vec![format!("https://{address}")],
        token: "secret".into(),
        ca: ca.map(str::to_owned),
        known: Vec::new(),
    };
    // The certificate does not contain the address, but the name that all controllers have.
    Client::new(&context(Some(&ca))).unwrap().send(call::list_apps()).await.unwrap();
    let refused = Client::new(&context(Some(&other_ca))).unwrap().send(call::list_apps()).await.unwrap_err();
    assert!(matches!(refused, ClientError::Tls { failure: TlsFailure::UnknownAuthority, .. }), "{refused}");
}

#[tokio::test]
async fn an_authority_is_fetched_by_its_fingerprint() {
    let (address, ca) = serve_tls().await;
    let der = CertificateDer::from_pem_slice(ca.as_bytes()).unwrap();
    let fingerprint = pontoon_model::Digest::of(&der).to_string();
    let url = reqwest::Url::parse(&format!("https://{address}")).unwrap();
    let given = tls::parse_fingerprint(&format!("sha256:{}", fingerprint.to_uppercase())).unwrap();
    let fetched = tls::fetch_authority(&url, given).await.unwrap();
    assert_eq!(CertificateDer::from_pem_slice(fetched.as_bytes()).unwrap(), der);
    let context = Context { url: vec![url.to_string()], token: "secret".into(), ca: Some(fetched), known: Vec::new() };
    Client::new(&context).unwrap().send(call::list_apps()).await.unwrap();
    let error = tls::fetch_authority(&url, "0".repeat(64).parse().unwrap()).await.unwrap_err().to_string();
    assert!(error.contains("none of the certificates"), "{error}");
    assert!(tls::parse_fingerprint("abc").unwrap_err().contains("pontoon ca show"));
}
