//! Connections of browsers to a controller: a browser does not trust the cluster's authority, but this client does.

use std::sync::Arc;

use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::{CONNECT_TIMEOUT, Client, ClientError, LacksAddress, TrustUpdate, tls};

/// A connection in both directions.
pub trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Duplex for T {}

impl Client {
    /// The URL of the controller that has answered last.
    pub fn current_url(&self) -> &str {
        &self.urls[self.current.load(std::sync::atomic::Ordering::Relaxed)]
    }

    /// Connects to a controller that answers. What is written arrives there over HTTPS, without HTTPS around it here.
    pub async fn tunnel(&self) -> Result<Box<dyn Duplex>, ClientError> {
        self.answered_within(self.retry_window, async |url| {
            let failed = |reason: String| ClientError::Unreachable { urls: url.to_owned(), reason };
            let parsed = reqwest::Url::parse(url).map_err(|_| ClientError::Address { url: url.to_owned() })?;
            let (host, port) = parsed
                .host_str()
                .zip(parsed.port_or_known_default())
                .ok_or_else(|| ClientError::Address { url: url.to_owned() })?;
            let host = host.trim_matches(['[', ']']);
            let connecting = async {
                let stream = TcpStream::connect((host, port)).await.map_err(|error| failed(error.to_string()))?;
                let config = match &self.ca {
                    _ if parsed.scheme() != "https" => return Ok(Box::new(stream) as Box<dyn Duplex>),
                    Some(ca) => tls::config(ca, TrustUpdate::default(), LacksAddress::default())?,
                    None => tls::of_system()?,
                };
                let name = ServerName::try_from(host.to_owned()).map_err(|error| failed(error.to_string()))?;
                let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
                Ok(Box::new(stream.map_err(|error| failed(error.to_string()))?) as Box<dyn Duplex>)
            };
            timeout(CONNECT_TIMEOUT, connecting).await.map_err(|_| failed("it does not answer".to_owned()))?
        })
        .await
    }
}
