//! Sends GET requests to one servo, as a balancer would for a visitor. No URL chooses where they go.

use std::net::SocketAddr;
use std::time::Duration;

use http_body_util::{BodyExt, Empty};
use hyper::client::conn::http1;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use reqwest::Url;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

/// For all requests of a visit.
const VISIT_TIMEOUT: Duration = Duration::from_secs(20);
/// A body that takes longer is a stream.
const BODY_TIMEOUT: Duration = Duration::from_secs(2);
/// Fewer than a browser sends.
const AT_ONCE: usize = 4;
/// Bodies are read although little of them is kept, since servers log an error when a client leaves early.
const MOST_READ: usize = 4 * 1024 * 1024;
/// Reserved for documentation (RFC 5737), so that no app trusts it, and a ban of it hits nobody.
const CLIENT: &str = "192.0.2.1";

pub(super) struct Visitor<'a> {
    pub(super) address: SocketAddr,
    pub(super) host: &'a str,
    deadline: Instant,
    slots: Semaphore,
}

pub(super) struct Get<'a> {
    pub(super) url: &'a Url,
    pub(super) accept: &'a str,
    pub(super) cookies: &'a str,
    /// How many bytes of the body are wanted.
    pub(super) kept: usize,
}

impl<'a> Visitor<'a> {
    pub(super) fn new(address: SocketAddr, host: &'a str) -> Self {
        Self { address, host, deadline: Instant::now() + VISIT_TIMEOUT, slots: Semaphore::new(AT_ONCE) }
    }

    pub(super) fn home(&self) -> Option<Url> {
        format!("https://{}/", self.host).parse().ok()
    }

    /// `None` without an answer, which is for the health check to judge.
    pub(super) async fn get(&self, get: Get<'_>) -> Option<Response<Vec<u8>>> {
        timeout_at(self.deadline, self.exchange(get)).await.ok()?
    }

    async fn exchange(&self, Get { url, accept, cookies, kept }: Get<'_>) -> Option<Response<Vec<u8>>> {
        let _slot = self.slots.acquire().await;
        let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
        let mut request = Request::get(format!("{}{query}", url.path()))
            .header("host", self.host)
            .header("user-agent", "pontoon-check")
            .header("accept", accept)
            .header("accept-language", "en")
            .header("x-forwarded-for", CLIENT)
            .header("x-real-ip", CLIENT)
            .header("x-forwarded-proto", url.scheme())
            .header("x-forwarded-host", self.host)
            .header("forwarded", format!("for={CLIENT};host={};proto={}", self.host, url.scheme()))
            .header("connection", "close");
        if !cookies.is_empty() {
            request = request.header("cookie", cookies);
        }
        let stream = TokioIo::new(TcpStream::connect(self.address).await.ok()?);
        let (mut sender, connection) = http1::handshake(stream).await.ok()?;
        let receiving = async move {
            let request = request.body(Empty::<bytes::Bytes>::new()).ok()?;
            let (head, mut body) = sender.send_request(request).await.ok()?.into_parts();
            let (mut start, mut read, deadline) = (Vec::new(), 0, Instant::now() + BODY_TIMEOUT);
            while read < MOST_READ
                && let Ok(Some(Ok(frame))) = timeout_at(deadline, body.frame()).await
            {
                let data = frame.into_data().unwrap_or_default();
                read += data.len();
                start.extend_from_slice(&data[..data.len().min(kept - start.len())]);
            }
            Some(Response::from_parts(head, start))
        };
        let driving = async {
            let _ = connection.await;
            std::future::pending().await
        };
        tokio::select! {
            response = receiving => response,
            never = driving => never,
        }
    }
}

/// Without its parameters; empty if there is none.
pub(super) fn content_type<B>(response: &Response<B>) -> String {
    let value = response.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    format!("{:.60}", value.split(';').next().unwrap_or_default().trim().to_ascii_lowercase())
}
