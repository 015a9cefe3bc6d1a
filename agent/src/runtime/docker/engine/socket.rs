//! Requests to Docker that bollard cannot make.

use std::error::Error;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::UnixStream;
use tokio_util::task::AbortOnDropHandle;

/// Limit of one message from Docker, in bytes.
pub(in crate::runtime::docker) const MAX_MESSAGE: usize = 8 * 1024 * 1024;

pub(in crate::runtime::docker) type Failure = Box<dyn Error + Send + Sync>;

/// Unless it is upgraded, the connection closes when the returned handle is dropped. An error status becomes Docker's message.
pub(in crate::runtime::docker) async fn send<B>(
    request: Request<B>,
) -> Result<(Response<Incoming>, AbortOnDropHandle<hyper::Result<()>>), Failure>
where
    B: Body<Data = Bytes, Error: Into<Failure>> + Send + 'static,
{
    let socket = UnixStream::connect(super::connect::address()?).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(socket)).await?;
    let connection = AbortOnDropHandle::new(pontoon_kit::spawn(connection.with_upgrades()));
    let response = sender.send_request(request).await?;
    if response.status().as_u16() < 400 {
        return Ok((response, connection));
    }
    let body = Limited::new(response.into_body(), MAX_MESSAGE).collect().await?.to_bytes();
    let message: Value = serde_json::from_slice(&body).unwrap_or_default();
    Err(message["message"].as_str().unwrap_or("Docker refused the request").into())
}
