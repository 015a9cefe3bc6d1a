//! Cases that the test authority Pebble does not cover: `Retry-After`, an endless response, a certificate of somebody
//! else.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use instant_acme::{Identifier, NewOrder};
use pontoon_model::Secret;
use rcgen::{CertificateParams, KeyPair};
use rustls::ServerConfig;
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;

/// With an empty set of sealing keys: nothing is encrypted in these tests.
async fn open_or_create(row: &AcmeRow) -> Result<(Account, Option<AcmeAccount>), Failure> {
    let folder = tempfile::tempdir().unwrap();
    super::open_or_create(row, &SealingKeys::open(folder.path()).unwrap()).await
}

/// An ACME authority that creates accounts and answers every order with a fixed response.
struct FakeAuthority {
    directory: String,
    certificate: String,
    seen: Arc<AtomicUsize>,
    /// The updates of its account that it has received.
    updates: Arc<Mutex<Vec<serde_json::Value>>>,
}

impl FakeAuthority {
    async fn start(to_orders: String) -> Self {
        let key = KeyPair::generate().unwrap();
        let own = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().self_signed(&key).unwrap();
        let der = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
        let provider = pontoon_kit::tls::provider();
        let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let config = config.with_no_client_auth().with_single_cert(vec![own.der().clone()], der).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let place = format!("https://{}", listener.local_addr().unwrap());
        let (seen, acceptor) = (Arc::<AtomicUsize>::default(), TlsAcceptor::from(Arc::new(config)));
        let updates = Arc::<Mutex<Vec<serde_json::Value>>>::default();
        let (counted, here, heard) = (seen.clone(), place.clone(), updates.clone());
        pontoon_kit::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let Ok(stream) = acceptor.accept(stream).await else { continue };
                let (mut stream, mut head, mut length) = (BufReader::new(stream), String::new(), 0);
                loop {
                    let mut line = String::new();
                    stream.read_line(&mut line).await.unwrap();
                    if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
                        length = value.trim().parse().unwrap();
                    }
                    match line.trim() {
                        "" => break,
                        _ => head += &line,
                    }
                }
                let mut body = vec![0; length];
                stream.read_exact(&mut body).await.unwrap();
                counted.fetch_add(1, Ordering::Relaxed);
                let answer = match head.split(' ').nth(1).unwrap() {
                    "/dir" => ok(&serde_json::json!({
                        "newNonce": format!("{here}/nonce"),
                        "newAccount": format!("{here}/account"),
                        "newOrder": format!("{here}/order"),
                    })),
                    "/nonce" => "HTTP/1.1 200 OK\r\nreplay-nonce: abc\r\ncontent-length: 0\r\n".to_owned() + END,
                    "/account" => {
                        format!("HTTP/1.1 201 Created\r\nlocation: {here}/account/1\r\ncontent-length: 2\r\n{END}{{}}")
                    }
                    "/account/1" => {
                        let jws: serde_json::Value = serde_json::from_slice(&body).unwrap();
                        let payload = BASE64URL_NOPAD.decode(jws["payload"].as_str().unwrap().as_bytes()).unwrap();
                        heard.lock().unwrap().push(serde_json::from_slice(&payload).unwrap());
                        ok(&serde_json::json!({"status": "valid"}))
                    }
                    _ => to_orders.clone(),
                };
                // The client may close the connection early.
                let _ = stream.write_all(answer.as_bytes()).await;
                let _ = stream.shutdown().await;
            }
        });
        Self { directory: format!("{place}/dir"), certificate: own.pem(), seen, updates }
    }

    fn row(&self, authority: &str) -> AcmeRow {
        let settings = AcmeSettings {
            directory: self.directory.clone(),
            email: "you@example.org".into(),
            authority: Some(authority.to_owned()),
            external: None,
            except: BTreeSet::new(),
        };
        AcmeRow { settings, account: None, trouble: None, version: 1 }
    }

    /// Places an order; returns its failure and the authority's `Retry-After`.
    async fn order(&self) -> (Failure, Option<Duration>) {
        let row = self.row(&self.certificate);
        let (account, made) = open_or_create(&row).await.unwrap();
        let made = made.expect("an account was made");
        assert_eq!(made.url, account.id());
        // Another leader uses the same account and only reads the directory.
        let asked = self.seen.load(Ordering::Relaxed);
        let (account, again) = open_or_create(&AcmeRow { account: Some(made), ..row }).await.unwrap();
        assert_eq!((again, self.seen.load(Ordering::Relaxed)), (None, asked + 1), "the directory alone");
        let names = [Identifier::Dns("a.example".into())];
        let order = NewOrder::new(&names);
        let (failed, retry_after) = with_retry_after(account.new_order(&order)).await;
        (failed.map(drop).unwrap_err().into(), retry_after)
    }
}

const END: &str = "connection: close\r\n\r\n";

fn ok(body: &serde_json::Value) -> String {
    let body = body.to_string();
    format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n{END}{body}", body.len())
}

#[tokio::test]
async fn a_new_contact_address_is_sent_to_the_authority_once() {
    let fake = FakeAuthority::start(String::new()).await;
    let row = fake.row(&fake.certificate);
    let (_, made) = open_or_create(&row).await.unwrap();
    let row = AcmeRow { account: made, ..row };
    let settings = AcmeSettings { email: "other@example.org".into(), ..row.settings.clone() };
    let row = AcmeRow { settings, ..row };
    let (account, updated) = open_or_create(&row).await.unwrap();
    let updated = updated.expect("the contact was updated");
    assert_eq!(updated.url, account.id());
    let heard = || fake.updates.lock().unwrap().clone();
    assert_eq!(heard(), [serde_json::json!({"contact": ["mailto:other@example.org"]})]);
    let row = AcmeRow { account: Some(updated.clone()), ..row };
    assert_eq!(open_or_create(&row).await.unwrap().1, None);
    assert_eq!(heard().len(), 1);
    // An account that an earlier version stored, without the contact.
    let mut bare: serde_json::Value = serde_json::from_str(&updated.credentials.0).unwrap();
    assert_eq!(bare.as_object_mut().unwrap().remove("contact"), Some("other@example.org".into()));
    let bare = AcmeAccount { credentials: Secret(bare.to_string()), ..updated };
    let row = AcmeRow { account: Some(bare), ..row };
    assert!(open_or_create(&row).await.unwrap().1.is_some());
    assert_eq!(heard().len(), 2);
}

#[tokio::test]
async fn a_rate_limit_of_the_account_pauses_orders_for_as_long_as_retry_after_says() {
    let problem = r#"{"type":"urn:ietf:params:acme:error:rateLimited","detail":"too many new orders","status":429}"#;
    let length = problem.len();
    let answer = format!("HTTP/1.1 429 Too Many\r\nretry-after: 7200\r\ncontent-length: {length}\r\n{END}{problem}");
    let (failure, retry_after) = FakeAuthority::start(answer).await.order().await;
    let hours = Some(Duration::from_secs(7200));
    assert_eq!((retry_after, failure.pause(retry_after), Some(failure.wait(1, retry_after))), (hours, hours, hours));
    let message = failure.explain("a.example");
    assert!(message.contains("no more orders for now") && message.contains("too many new orders"), "{message}");
}

#[tokio::test]
async fn an_endless_response_and_a_directory_with_another_certificate_are_explained() {
    let endless = format!("HTTP/1.1 200 OK\r\ncontent-length: 100000000\r\n{END}{}", "x".repeat(1024 * 1024));
    let fake = FakeAuthority::start(endless).await;
    let (failure, retry_after) = fake.order().await;
    let message = failure.explain("a.example");
    assert!(
        matches!(failure, Failure::Authority { .. }) && message.contains("sensible length") && retry_after.is_none(),
        "{message}"
    );

    let other = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap().cert.pem();
    let failure = open_or_create(&fake.row(&other)).await.map(drop).unwrap_err();
    let message = failure.explain("a.example");
    assert!(message.contains("certificate") && message.contains("`pontoon acme show`"), "{message}");
    let nobody = AcmeSettings { directory: "https://127.0.0.1:1/dir".into(), ..fake.row(&other).settings };
    let row = AcmeRow { settings: nobody, ..fake.row(&other) };
    let message = open_or_create(&row).await.map(drop).unwrap_err().explain("a.example");
    assert!(message.contains("cannot be reached") && message.contains("refused"), "{message}");
}

#[test]
fn an_external_account_key_is_accepted_as_authorities_show_it() {
    let key = |hmac: &str| external_key(&ExternalAccount { kid: "k".into(), hmac: Secret(hmac.into()) }).map(drop);
    for good in ["c2VjcmV0", "c2VjcmV0cw==", "c2VjcmV0cw", "-_-_", "+/+/", " c2VjcmV0\n"] {
        assert!(key(good).is_ok(), "{good:?}");
    }
    let message = key("no key!").unwrap_err().to_string();
    assert!(message.contains("is not base64url"), "{message}");
}
