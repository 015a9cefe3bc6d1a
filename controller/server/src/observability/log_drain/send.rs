//! Sends lines by syslog (RFC 5424 over TCP, with TLS as in RFC 5425), or by HTTPS as a JSON object per line.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use jiff::Timestamp;
use reqwest::{Client, StatusCode, Url};
use rustls_pki_types::ServerName;
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use super::Line;
use super::destination::{SYSLOG, SYSLOG_TLS, check_url};
use crate::causes::with_causes;
use crate::sealing::WithToken;
use crate::web;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// Syslog confirms nothing: what was sent shortly before a connection broke is sent again.
const UNSURE: Duration = Duration::from_secs(5);
/// Facility `local0`, with the severities `informational` and `error`.
const PRIORITIES: [u8; 2] = [134, 131];
/// Statuses that may be about the content of a request: its size, its syntax, or a firewall's rule.
const ABOUT_CONTENT: [u16; 5] = [400, 403, 406, 413, 422];

/// Why lines were not taken. It never contains the URL.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum SendError {
    /// Other lines might be taken.
    #[error("it answered {0}")]
    Refused(StatusCode),
    /// A syslog server has stopped reading. What is in the buffers of that connection may never be read.
    #[error("it accepted no data for {} s", SEND_TIMEOUT.as_secs())]
    Stalled,
    #[error("{0}")]
    Failed(String),
}

trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

pub(super) enum Sender {
    Http { client: Client, url: Url, bearer_token: Option<String> },
    Syslog(Syslog),
}

pub(super) struct Syslog {
    url: Url,
    structured_data: Option<String>,
    connection: Option<Box<dyn Connection>>,
    /// What was sent last, and when.
    unsure: VecDeque<(Instant, Vec<u8>)>,
}

impl Sender {
    pub(super) fn new(destination: &WithToken) -> Result<Self, String> {
        let (url, token) = (check_url(&destination.secret)?, destination.token.clone());
        if url.scheme().starts_with(SYSLOG) {
            return Ok(Self::Syslog(Syslog { url, structured_data: token, connection: None, unsure: VecDeque::new() }));
        }
        Ok(Self::Http { client: web::client(CONNECT_TIMEOUT, SEND_TIMEOUT)?, url, bearer_token: token })
    }

    /// Returns when the drain has taken all lines.
    pub(super) async fn send(&mut self, lines: &[Line]) -> Result<(), SendError> {
        match self {
            Self::Http { client, url, bearer_token } => {
                let body = lines.iter().fold(String::new(), |text, line| text + &to_json(line) + "\n");
                let mut request = client.post(url.clone()).header("content-type", "application/x-ndjson").body(body);
                if let Some(token) = bearer_token {
                    request = request.bearer_auth(token);
                }
                let answer =
                    request.send().await.map_err(|error| SendError::Failed(with_causes(&error.without_url())))?;
                match answer.status() {
                    status if status.is_success() => Ok(()),
                    status if ABOUT_CONTENT.contains(&status.as_u16()) => Err(SendError::Refused(status)),
                    status => Err(SendError::Failed(format!("it answered {status}"))),
                }
            }
            Self::Syslog(syslog) => {
                let frames = lines.iter().flat_map(|line| to_frame(line, syslog.structured_data.as_deref())).collect();
                syslog.send(frames).await
            }
        }
    }
}

impl Syslog {
    async fn send(&mut self, frames: Vec<u8>) -> Result<(), SendError> {
        let sent = match timeout(SEND_TIMEOUT, self.try_send(&frames)).await {
            Ok(sent) => sent.map_err(|error| SendError::Failed(with_causes(&*error))),
            Err(_) => Err(SendError::Stalled),
        };
        match &sent {
            Ok(()) => {
                self.unsure.retain(|(at, _)| at.elapsed() < UNSURE);
                self.unsure.push_back((Instant::now(), frames));
            }
            Err(_) => self.disconnect(),
        }
        sent
    }

    /// What was sent shortly before is kept for the next connection, however long that takes.
    fn disconnect(&mut self) {
        if self.connection.take().is_some() {
            self.unsure.retain(|(at, _)| at.elapsed() < UNSURE + SEND_TIMEOUT);
        }
    }

    async fn try_send(&mut self, frames: &[u8]) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        // A syslog server sends nothing: the end of its side is the only sign that it has gone.
        if let Some(connection) = &mut self.connection
            && connection.read(&mut [0; 64]).now_or_never().is_some_and(|read| read.unwrap_or(0) == 0)
        {
            self.disconnect();
        }
        let connection = match &mut self.connection {
            Some(connection) => connection,
            None => {
                let mut connection = connect(&self.url).await?;
                for (_, frames) in &self.unsure {
                    connection.write_all(frames).await?;
                }
                self.connection.insert(connection)
            }
        };
        connection.write_all(frames).await?;
        Ok(connection.flush().await?)
    }
}

async fn connect(url: &Url) -> Result<Box<dyn Connection>, Box<dyn std::error::Error + Send + Sync>> {
    let (host, port) = (url.host_str().unwrap_or_default(), url.port().unwrap_or_default());
    let address = (host.trim_matches(['[', ']']), port);
    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await.map_err(|_| "it does not answer")??;
    if url.scheme() != SYSLOG_TLS {
        return Ok(Box::new(stream));
    }
    let connector = TlsConnector::from(Arc::new(web::system_roots().and_then(web::tls)?));
    let name = ServerName::try_from(address.0.to_owned())?;
    Ok(Box::new(timeout(CONNECT_TIMEOUT, connector.connect(name, stream)).await.map_err(|_| "it does not answer")??))
}

fn time(line: &Line) -> String {
    let at = Timestamp::from_millisecond(line.at.0 as i64).unwrap_or_default();
    format!("{at:.3}")
}

fn to_json(line: &Line) -> String {
    let stream = if line.stderr { "stderr" } else { "stdout" };
    let Line { host, app, source, text, .. } = line;
    json!({ "timestamp": time(line), "host": host, "app": app, "source": source, "stream": stream, "message": text })
        .to_string()
}

/// A message with its length before it, so that its text may have any characters.
fn to_frame(line: &Line, structured_data: Option<&str>) -> Vec<u8> {
    let mut message = String::new();
    // The host, the app and the process, then no message id.
    let _ = write!(
        message,
        "<{}>1 {} {} {} {} - {} {}",
        PRIORITIES[usize::from(line.stderr)],
        time(line),
        line.host,
        line.app,
        line.source,
        structured_data.unwrap_or("-"),
        line.text
    );
    [format!("{} ", message.len()).into_bytes(), message.into_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use pontoon_model as model;
    use tokio::net::TcpListener;

    use super::*;

    fn line() -> Line {
        Line {
            at: model::Timestamp(1_766_347_000_123),
            host: "attic".into(),
            app: "shop".parse().unwrap(),
            source: "web.s12".into(),
            stderr: true,
            text: "Grüße \"x\"".into(),
        }
    }

    #[test]
    fn a_line_becomes_a_syslog_message_and_a_json_object() {
        let frame = String::from_utf8(to_frame(&line(), None)).unwrap();
        let (length, message) = frame.split_once(' ').unwrap();
        assert_eq!(message, "<131>1 2025-12-21T19:56:40.123Z attic shop web.s12 - - Grüße \"x\"");
        assert_eq!(length.parse(), Ok(message.len()));
        let object: serde_json::Value = serde_json::from_str(&to_json(&line())).unwrap();
        let expected = json!({
            "timestamp": "2025-12-21T19:56:40.123Z", "host": "attic", "app": "shop", "source": "web.s12",
            "stream": "stderr", "message": "Grüße \"x\"",
        });
        assert_eq!(object, expected);
    }

    #[tokio::test]
    async fn what_a_syslog_server_may_have_missed_is_sent_again_after_a_long_outage() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut sender = Sender::new(&WithToken { secret: format!("syslog://{address}"), token: None }).unwrap();
        sender.send(&[line()]).await.unwrap();
        drop(listener);
        let other = [Line { text: "other".into(), ..line() }];
        while sender.send(&other).await.is_ok() {
            tokio::task::yield_now().await;
        }
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(3600)).await;
        tokio::time::resume();

        let listener = TcpListener::bind(address).await.unwrap();
        sender.send(&other).await.unwrap();
        drop(sender);
        let mut got = Vec::new();
        listener.accept().await.unwrap().0.read_to_end(&mut got).await.unwrap();
        assert!(got.starts_with(&to_frame(&line(), None)), "{}", String::from_utf8_lossy(&got));
    }
}
