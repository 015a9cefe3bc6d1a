//! Health checks of servos: over HTTP, by connecting to the port, or with a command.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper::header::{LOCATION, SEC_WEBSOCKET_VERSION, UPGRADE};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use pontoon_model::{ServoId, ServoStatus};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::observability::observer::is_installer;
use crate::runtime::Runtime;
use crate::runtime::exec::Exec;

/// First interval between checks. Short, as most servos are ready within a second, and a deployment waits for that.
const FAST_INTERVAL: Duration = Duration::from_millis(50);
/// While nothing listens, which costs the app nothing. During an in-place deploy, requests wait for this.
const CONNECT_INTERVAL: Duration = Duration::from_millis(10);
/// How long the first interval is used.
const FAST_PHASE: Duration = Duration::from_secs(3);
/// Later interval between checks.
const SLOW_INTERVAL: Duration = Duration::from_millis(500);
/// A connect on the same machine takes microseconds.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// For a configured path: its handler may query a database.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// For `/`, which may be a slow page, most of all at the first request.
const PAGE_TIMEOUT: Duration = Duration::from_secs(30);

/// From `/` to the first page, such as a login.
const MOST_REDIRECTS: usize = 3;

/// A health command starts a process each time, so it runs less often.
const COMMAND_INTERVAL: Duration = Duration::from_secs(1);
/// As in Docker.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// How long checks must fail until a servo is unhealthy. Garbage collection, a slow query or a restart of a database
/// take less.
const UNHEALTHY_AFTER: Duration = Duration::from_secs(60);

const WITHOUT_ANSWER: &str = ". A server whose workers fail or hang does that, and its output says why. An app that \
                              does not speak HTTP needs `pontoon settings set health=tcp`";

const OF_IMAGE: &str = ". That is the HEALTHCHECK of its image. `pontoon settings set health=/PATH` replaces it, and \
                        `pontoon deploy --force` leaves it out";

/// How to check a servo.
#[derive(Debug, Clone)]
pub struct Check {
    pub address: SocketAddr,
    /// A GET of this path must return a status from 200 to 399.
    pub path: Option<String>,
    /// The `Host` header. With a host but no path, `/` or the page that it redirects to must return neither 400 nor 5xx. With neither,
    /// an accepted connection is enough.
    pub host: Option<String>,
    /// Replaces the other checks.
    pub command: Option<HealthCommand>,
    /// The `HEALTHCHECK` of its image. It runs once the others have passed.
    pub of_image: Option<HealthCommand>,
}

/// `[health] command`
#[derive(Clone)]
pub struct HealthCommand {
    pub runtime: Arc<dyn Runtime>,
    pub servo: ServoId,
    pub line: String,
}

impl std::fmt::Debug for HealthCommand {
    /// Without the line, which may contain a password.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "HealthCommand({})", self.servo)
    }
}

impl HealthCommand {
    async fn run(&self) -> Health {
        let running = async {
            let mut exec = Exec::start(&*self.runtime, self.servo, &self.line).await?;
            while exec.output().await?.is_some() {}
            std::io::Result::Ok(())
        };
        match tokio::time::timeout(COMMAND_TIMEOUT, running).await {
            Ok(Ok(())) => Health::Good,
            Ok(Err(error)) => Health::Bad(format!("its health check fails: {error}"), None),
            Err(_) => Health::Bad(format!("its health command took more than {} s", COMMAND_TIMEOUT.as_secs()), None),
        }
    }
}

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    Good,
    /// The first page returns 400 or a server error, and no path is configured. That alone is no failure: the controllers compare it with
    /// the previous release.
    ServerError(u16),
    /// It accepts no connection.
    NotListening,
    /// The reason, and the HTTP status if there was a response.
    Bad(String, Option<u16>),
}

impl Check {
    /// Repeats the check until it passes, or until the `timeout`; then returns the last result.
    pub async fn wait(&self, timeout: Duration) -> Health {
        let started = Instant::now();
        loop {
            let left = timeout.saturating_sub(started.elapsed());
            let health = match self.run(left.clamp(ANSWER_TIMEOUT, PAGE_TIMEOUT)).await {
                Health::NotListening if !left.is_zero() => {
                    tokio::time::sleep(if started.elapsed() < FAST_PHASE { CONNECT_INTERVAL } else { FAST_INTERVAL })
                        .await;
                    continue;
                }
                health => health,
            };
            let waited = started.elapsed();
            match health {
                // An app that refuses its host name is not still starting.
                Health::Good | Health::ServerError(400) => return health,
                error if waited >= timeout => return error,
                Health::Bad(_, None) if self.of_image.is_some() => tokio::time::sleep(SLOW_INTERVAL).await,
                _ if self.command.is_some() => tokio::time::sleep(COMMAND_INTERVAL).await,
                _ => tokio::time::sleep(if waited < FAST_PHASE { FAST_INTERVAL } else { SLOW_INTERVAL }).await,
            }
        }
    }

    pub async fn once(&self) -> Health {
        self.run(PAGE_TIMEOUT).await
    }

    /// Runs one check. `page_timeout` is the timeout if no path is configured.
    async fn run(&self, page_timeout: Duration) -> Health {
        if let Some(command) = &self.command {
            return command.run().await;
        }
        let Some(stream) = self.connect().await else { return Health::NotListening };
        let health = self.request(stream, page_timeout).await;
        let (Health::Good, Some(command)) = (&health, &self.of_image) else { return health };
        match command.run().await {
            Health::Bad(why, status) => Health::Bad(format!("{why}{OF_IMAGE}"), status),
            good => good,
        }
    }

    async fn request(&self, stream: TcpStream, page_timeout: Duration) -> Health {
        let (path, host) = match (&self.path, &self.host) {
            (None, None) => return Health::Good,
            (path, host) => (path.as_deref().unwrap_or("/"), host.as_deref().unwrap_or("localhost")),
        };
        let timeout = if self.path.is_some() { ANSWER_TIMEOUT } else { page_timeout };
        let began = Instant::now();
        let answer = match tokio::time::timeout(timeout, get(stream, path, host)).await {
            Ok(Ok(answer)) if self.path.is_some() => Ok(answer.status().as_u16()),
            Ok(Ok(answer)) => {
                let first = answer.status().as_u16();
                let following =
                    tokio::time::timeout(timeout.saturating_sub(began.elapsed()), self.first_page(answer, host));
                Ok(following.await.unwrap_or(first))
            }
            Ok(Err(none)) => Err(none),
            Err(_) => Err(NoAnswer::Nothing(format!("had no answer within {} s", timeout.as_secs()))),
        };
        // A query may hold a token, and viewers read this.
        let path = path.split_once('?').map_or(path, |(path, _)| path);
        match (answer, self.path.is_some()) {
            (Ok(200..=399), _) | (Ok(401..=499) | Err(NoAnswer::NotHttp), false) => Health::Good,
            (Ok(status), false) => Health::ServerError(status),
            (Ok(status), true) => Health::Bad(format!("GET {path} answered {status}"), Some(status)),
            (Err(NoAnswer::NotHttp), true) => Health::Bad(format!("the response to GET {path} is not HTTP"), None),
            // A gRPC server closes connections that do not start with HTTP/2.
            (Err(NoAnswer::Nothing(_)), false) if self.speaks_http2().await => Health::Good,
            (Err(NoAnswer::Nothing(why)), strict) => {
                let next = if strict { "" } else { WITHOUT_ANSWER };
                Health::Bad(format!("GET {path} {why}{next}"), None)
            }
        }
    }

    /// The status that a visitor of `/` ends at, as far as redirects stay within the app and it answers.
    async fn first_page(&self, mut answer: Response<()>, host: &str) -> u16 {
        for _ in 0..MOST_REDIRECTS {
            let location = answer.headers().get(LOCATION).filter(|_| answer.status().is_redirection());
            let Some(path) = location.and_then(|location| own_path(location.to_str().ok()?, host)) else { break };
            let Some(stream) = self.connect().await else { break };
            let Ok(next) = get(stream, path, host).await else { break };
            answer = next;
        }
        // Servers for nothing but WebSockets often answer 400.
        let wants_upgrade =
            answer.headers().contains_key(SEC_WEBSOCKET_VERSION) || answer.headers().contains_key(UPGRADE);
        if answer.status() == 400 && wants_upgrade { 426 } else { answer.status().as_u16() }
    }

    async fn connect(&self) -> Option<TcpStream> {
        tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(self.address)).await.ok()?.ok()
    }

    /// Whether the servo answers the HTTP/2 connection preface (RFC 9113, section 3.4).
    async fn speaks_http2(&self) -> bool {
        let exchange = async {
            let mut stream = self.connect().await?;
            stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.ok()?;
            stream.write_all(&[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0]).await.ok()?;
            let mut frame = [0; 9];
            stream.read_exact(&mut frame).await.ok()?;
            Some(frame[3] == SETTINGS)
        };
        tokio::time::timeout(ANSWER_TIMEOUT, exchange).await.ok().flatten().unwrap_or(false)
    }
}

/// Turns the checks of a running servo into changes of its status.
#[derive(Debug)]
pub struct Trend {
    healthy: bool,
    failing_since: Option<Instant>,
}

impl Trend {
    /// `healthy` is the servo's first status.
    pub fn new(healthy: bool) -> Self {
        Self { healthy, failing_since: None }
    }

    /// Adds the result of a check. Returns the new status, if it has changed.
    pub fn note(&mut self, health: Health, now: Instant) -> Option<ServoStatus> {
        let http_status = match health {
            Health::Good => {
                self.failing_since = None;
                return (!std::mem::replace(&mut self.healthy, true)).then_some(ServoStatus::Ready);
            }
            Health::ServerError(status) => Some(status),
            Health::NotListening => None,
            Health::Bad(_, status) => status,
        };
        let since = *self.failing_since.get_or_insert(now);
        if !self.healthy || now.duration_since(since) < UNHEALTHY_AFTER {
            return None;
        }
        self.healthy = false;
        Some(ServoStatus::Unhealthy { http_status })
    }
}

/// Type of the HTTP/2 SETTINGS frame.
const SETTINGS: u8 = 4;

/// Why a GET gave no status.
enum NoAnswer {
    /// The response is not HTTP/1.
    NotHttp,
    /// There was no response. The text continues a sentence that begins with the request.
    Nothing(String),
}

/// The path in a `Location` header, unless that leads to another host, to HTTPS or to an installer.
fn own_path<'a>(location: &'a str, host: &str) -> Option<&'a str> {
    let path = location.strip_prefix("http://").map_or(Some(location), |rest| rest.strip_prefix(host))?;
    Some(path).filter(|path| path.starts_with('/') && !path.starts_with("//") && !is_installer(path))
}

async fn get(stream: TcpStream, path: &str, host: &str) -> Result<Response<()>, NoAnswer> {
    let failed = |error: hyper::Error| match error.is_parse() {
        true => NoAnswer::NotHttp,
        false => NoAnswer::Nothing(format!("failed: {error}")),
    };
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(failed)?;
    let request = Request::get(path)
        .header("host", host)
        .header("user-agent", "pontoon-health-check")
        .header("connection", "close")
        .body(Empty::<bytes::Bytes>::new())
        .map_err(|error| NoAnswer::Nothing(format!("cannot be sent: {error}")))?;
    // On a separate task, as the connection may close at the moment when the response arrives.
    let driver = pontoon_kit::spawn(connection);
    let response = sender.send_request(request).await;
    driver.abort();
    response.map(|response| response.map(drop)).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    /// A server that reads something from each connection, answers with these bytes, and closes it.
    async fn answering(answer: &'static [u8]) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        pontoon_kit::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.read(&mut [0; 1024]).await;
                let _ = stream.write_all(answer).await;
            }
        });
        address
    }

    fn closed() -> SocketAddr {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.local_addr().unwrap()
    }

    fn connect_only(address: SocketAddr) -> Check {
        Check { address, path: None, host: None, command: None, of_image: None }
    }

    fn root(address: SocketAddr) -> Check {
        Check { host: Some("shop.localhost".into()), ..connect_only(address) }
    }

    fn at_path(address: SocketAddr) -> Check {
        Check { path: Some("/up".into()), ..root(address) }
    }

    #[tokio::test]
    async fn the_result_depends_on_whether_a_path_is_configured() {
        let server_error = Health::ServerError(500);
        let bad = |why: &str, status| Health::Bad(why.into(), status);
        let not_http = || bad("the response to GET /up is not HTTP", None);
        let cases: [(&[u8], Health, Health); 5] = [
            (b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n", Health::Good, Health::Good),
            (b"HTTP/1.1 302 Found\r\ncontent-length: 0\r\n\r\n", Health::Good, Health::Good),
            (b"HTTP/1.1 404 Gone\r\ncontent-length: 0\r\n\r\n", Health::Good, bad("GET /up answered 404", Some(404))),
            (b"HTTP/1.1 500 Oh\r\ncontent-length: 0\r\n\r\n", server_error, bad("GET /up answered 500", Some(500))),
            (b"220 mail.example.org ESMTP\r\n", Health::Good, not_http()),
        ];
        for (answer, without_path, with_path) in cases {
            let address = answering(answer).await;
            assert_eq!(connect_only(address).once().await, Health::Good);
            assert_eq!(root(address).once().await, without_path, "{}", String::from_utf8_lossy(answer));
            assert_eq!(at_path(address).once().await, with_path, "{}", String::from_utf8_lossy(answer));
        }
    }

    #[tokio::test]
    async fn the_first_page_counts_if_it_is_in_the_app() {
        let failing = Health::ServerError(500);
        let cases = [
            ("302 Found\r\nlocation: /login?next=/", failing.clone()),
            ("301 Moved\r\nlocation: http://shop.localhost/login", failing),
            ("302 Found\r\nlocation: /", Health::Good),
            ("302 Found\r\nlocation: https://shop.localhost/login", Health::Good),
            ("302 Found\r\nlocation: http://shop.localhost.example.org/login", Health::Good),
            ("302 Found\r\nlocation: //example.org/login", Health::Good),
            ("400 Bad", Health::ServerError(400)),
            ("400 Bad\r\nsec-websocket-version: 13", Health::Good),
        ];
        for (first, expected) in cases {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            pontoon_kit::spawn(async move {
                while let Ok((mut stream, _)) = listener.accept().await {
                    let mut request = [0; 1024];
                    let _ = stream.read(&mut request).await;
                    let head = if request.starts_with(b"GET / ") { first } else { "500 Oh" };
                    let _ = stream.write_all(format!("HTTP/1.1 {head}\r\ncontent-length: 0\r\n\r\n").as_bytes()).await;
                }
            });
            assert_eq!(root(address).once().await, expected, "{first}");
        }
    }

    #[tokio::test]
    async fn a_server_that_speaks_only_http2_is_healthy_and_a_silent_one_is_not() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        pontoon_kit::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut start = [0; 3];
                if stream.read_exact(&mut start).await.is_ok() && start == *b"PRI" {
                    let _ = stream.write_all(&[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0]).await;
                }
            }
        });
        assert_eq!(root(address).once().await, Health::Good);
        let Health::Bad(why, None) = root(answering(b"").await).once().await else { panic!("it said nothing") };
        assert!(why.starts_with("GET / failed") && why.contains("health=tcp"), "{why}");
    }

    #[tokio::test]
    async fn the_request_has_the_apps_host_name() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let check = root(listener.local_addr().unwrap());
        let asking = pontoon_kit::spawn(async move { check.once().await });
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = vec![0; 1024];
        let length = stream.read(&mut request).await.unwrap();
        let request = String::from_utf8_lossy(&request[..length]).into_owned();
        assert!(request.starts_with("GET / HTTP/1.1\r\n") && request.contains("host: shop.localhost\r\n"), "{request}");
        stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.unwrap();
        assert_eq!(asking.await.unwrap(), Health::Good);
    }

    #[tokio::test]
    async fn the_reason_names_what_has_failed() {
        assert_eq!(connect_only(closed()).wait(Duration::ZERO).await, Health::NotListening);
        let erring = answering(b"HTTP/1.1 503 Busy\r\ncontent-length: 0\r\n\r\n").await;
        assert_eq!(root(erring).wait(Duration::ZERO).await, Health::ServerError(503));
    }

    #[test]
    fn a_minute_of_failures_makes_a_servo_unhealthy_and_one_good_answer_healthy_again() {
        let begin = Instant::now();
        let mut trend = Trend::new(true);
        let mut at = |seconds, health| trend.note(health, begin + Duration::from_secs(seconds));
        let busy = || Health::Bad("GET /up answered 503".into(), Some(503));
        assert_eq!(at(0, busy()), None);
        assert_eq!(at(30, busy()), None);
        assert_eq!(at(59, Health::Good), None);
        assert_eq!(at(60, busy()), None, "a good result in between resets the time");
        assert_eq!(at(120, Health::ServerError(500)), Some(ServoStatus::Unhealthy { http_status: Some(500) }));
        assert_eq!(at(150, busy()), None, "the status has not changed");
        assert_eq!(at(180, Health::Good), Some(ServoStatus::Ready));
        assert_eq!(Trend::new(false).note(Health::Good, begin), Some(ServoStatus::Ready));
    }

    #[tokio::test]
    async fn a_servo_may_begin_to_listen_late() {
        let address = closed();
        let check = connect_only(address);
        let waiting = pontoon_kit::spawn(async move { check.wait(Duration::from_secs(10)).await });
        let listener = TcpListener::bind(address).await.unwrap();
        assert_eq!(waiting.await.unwrap(), Health::Good);
        drop(listener);
    }
}
