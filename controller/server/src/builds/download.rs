//! Downloads sources from URLs that users give. A controller may reach services that those users cannot, so it refuses private
//! addresses, unless its configuration allows their network.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use pontoon_api::ErrorCode;
use pontoon_kit::{Network, network};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Response, Url};
use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::causes::with_causes;
use crate::rest::error::ApiError;
use crate::web;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A server that sends nothing for this long is given up.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// For the whole download.
const TIMEOUT: Duration = pontoon_api::builds::source::DOWNLOAD_TIMEOUT;
/// As curl and browsers allow at least.
const MAX_REDIRECTS: usize = 10;

/// Why a download failed; the message is for the user. It never contains the URL, which may hold a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DownloadError {
    #[error("this is not a valid download URL; write one such as https://example.org/shop.tar.gz")]
    Url,
    #[error("{host} cannot be resolved: {why}")]
    Unknown { host: String, why: String },
    #[error(
        "{host} is at the private address {address}, which controllers do not download from. Allow the network with \
         `source_networks` in the controllers' configuration, or get the source yourself and run `pontoon deploy`"
    )]
    Private { host: String, address: IpAddr },
    #[error("{host} answered {status}; for a private archive, write https://USER:PASSWORD@{host}/...")]
    Refused { host: String, status: u16 },
    #[error("{host} sent a web page instead of an archive; use the direct download URL")]
    Page { host: String },
    #[error("the download from {host} failed: {why}")]
    Failed { host: String, why: String },
}

/// Decides where controllers download from. Clones share the networks.
#[derive(Debug, Clone, Default)]
pub struct Downloads {
    allowed: Arc<[Network]>,
    /// As in the controller's configuration.
    pub(crate) default_catalogues: Arc<BTreeMap<String, String>>,
}

impl Downloads {
    /// Also from private addresses in the `allowed` networks.
    pub fn new(allowed: &[Network]) -> Self {
        Self { allowed: allowed.into(), default_catalogues: Arc::default() }
    }

    pub(crate) fn with_catalogues(self, urls: &BTreeMap<String, String>) -> Self {
        Self { default_catalogues: Arc::new(urls.clone()), ..self }
    }

    fn check(&self, host: &str, address: IpAddr) -> Result<(), DownloadError> {
        let is_allowed = network::is_public(address) || self.allowed.iter().any(|network| network.contains(address));
        if is_allowed { Ok(()) } else { Err(DownloadError::Private { host: host.to_owned(), address }) }
    }

    /// The addresses of a host, if all of them are allowed.
    pub async fn addresses(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>, DownloadError> {
        let unknown = |why: String| DownloadError::Unknown { host: host.to_owned(), why };
        let found = timeout(CONNECT_TIMEOUT, lookup_host((host, port))).await;
        let found = found.map_err(|_| unknown("the DNS lookup timed out".into()))?;
        let found: Vec<_> = found.map_err(|error| unknown(error.to_string()))?.collect();
        found.iter().try_for_each(|address| self.check(host, address.ip()))?;
        Ok(found)
    }

    /// Checks the parts of a URL that need no DNS, and returns its host.
    fn check_url(&self, url: &Url) -> Result<String, DownloadError> {
        let host = url.host_str().filter(|_| matches!(url.scheme(), "http" | "https")).ok_or(DownloadError::Url)?;
        if let Ok(address) = host.trim_matches(['[', ']']).parse() {
            self.check(host, address)?;
        }
        Ok(host.to_owned())
    }

    /// The host, port and addresses of `url`, as git's setting `http.curloptResolve` wants them.
    pub async fn pinned(&self, url: &str) -> Result<String, DownloadError> {
        let url = Url::parse(url).map_err(|_| DownloadError::Url)?;
        let (host, port) = (self.check_url(&url)?, url.port_or_known_default().unwrap_or(443));
        let addresses = self.addresses(host.trim_matches(['[', ']']), port).await?;
        let addresses: Vec<String> = addresses
            .iter()
            .map(|address| match address.ip() {
                IpAddr::V4(ip) => ip.to_string(),
                IpAddr::V6(ip) => format!("[{ip}]"),
            })
            .collect();
        Ok(format!("{host}:{port}:{}", addresses.join(",")))
    }

    /// For a client that connects only to allowed addresses, once its URLs are checked.
    fn client(&self) -> Result<ClientBuilder, String> {
        Ok(pontoon_kit::tls::http_client()
            .tls_backend_preconfigured(web::system_roots().and_then(web::tls)?)
            .user_agent(concat!("pontoon/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(IDLE_TIMEOUT)
            .timeout(TIMEOUT)
            // Through a proxy, nobody could check the address.
            .no_proxy()
            .dns_resolver(Arc::new(self.clone())))
    }

    /// A client for URLs below `base`. It follows no redirects.
    pub fn api_client(&self, base: &str) -> Result<Client, DownloadError> {
        let host = self.check_url(&Url::parse(base).map_err(|_| DownloadError::Url)?)?;
        let built = self
            .client()
            .and_then(|client| client.redirect(Policy::none()).build().map_err(|error| with_causes(&error)));
        built.map_err(|why| DownloadError::Failed { host, why })
    }

    /// Begins to download the archive at `url`.
    pub async fn open(&self, url: &str) -> Result<Download, DownloadError> {
        let download = self.open_any(url, HeaderMap::new()).await?;
        let kind =
            download.response.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
        if kind.starts_with("text/html") { Err(DownloadError::Page { host: download.host }) } else { Ok(download) }
    }

    /// Begins to download a file of any kind.
    pub async fn open_any(&self, url: &str, headers: HeaderMap) -> Result<Download, DownloadError> {
        let url = Url::parse(url).map_err(|_| DownloadError::Url)?;
        let host = self.check_url(&url)?;
        let broken = |why: String| DownloadError::Failed { host: host.clone(), why };
        let redirects = self.clone();
        let client = self
            .client()
            .map_err(broken)?
            .redirect(Policy::custom(move |next| match redirects.check_url(next.url()) {
                Ok(_) if next.previous().len() <= MAX_REDIRECTS => next.follow(),
                Ok(_) => next.stop(),
                Err(error) => next.error(error),
            }))
            .build()
            .map_err(|error| broken(with_causes(&error)))?;
        let response = client.get(url).headers(headers).send().await.map_err(|error| failure(&host, error))?;
        let status = response.status();
        if !status.is_success() {
            return Err(DownloadError::Refused { host, status: status.as_u16() });
        }
        Ok(Download { host, response })
    }
}

impl Resolve for Downloads {
    fn resolve(&self, name: Name) -> Resolving {
        let downloads = self.clone();
        Box::pin(async move {
            let found = downloads.addresses(name.as_str(), 0).await?;
            Ok(Box::new(found.into_iter()) as Addrs)
        })
    }
}

/// A download in progress.
#[derive(Debug)]
pub struct Download {
    host: String,
    response: Response,
}

impl Download {
    /// The next bytes, until the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, DownloadError> {
        self.response.chunk().await.map_err(|error| failure(&self.host, error))
    }
}

/// The error of a check behind `error`, if there is one.
fn failure(host: &str, error: reqwest::Error) -> DownloadError {
    let error = error.without_url();
    let mut cause: Option<&(dyn Error + 'static)> = Some(&error);
    while let Some(found) = cause {
        if let Some(own) = found.downcast_ref::<DownloadError>() {
            return own.clone();
        }
        cause = found.source();
    }
    DownloadError::Failed { host: host.to_owned(), why: with_causes(&error) }
}

impl From<DownloadError> for ApiError {
    fn from(error: DownloadError) -> Self {
        Self::new(ErrorCode::BadSource, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    /// A server on loopback that gives `response` to each request.
    async fn server(response: String) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        pontoon_kit::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                let _ = client.read(&mut [0; 4096]).await;
                let _ = client.write_all(response.as_bytes()).await;
            }
        });
        address
    }

    fn response(head: &str, body: &str) -> String {
        format!("HTTP/1.1 {head}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len())
    }

    async fn download(downloads: &Downloads, url: &str) -> Result<Vec<u8>, DownloadError> {
        let (mut download, mut all) = (downloads.open(url).await?, Vec::new());
        while let Some(bytes) = download.next().await? {
            all.extend_from_slice(&bytes);
        }
        Ok(all)
    }

    #[tokio::test]
    async fn private_addresses_are_refused_before_anything_connects() {
        let downloads = Downloads::default();
        for (url, address) in [
            ("http://127.0.0.1:9/a", "127.0.0.1"),
            ("https://169.254.169.254/latest", "169.254.169.254"),
            ("http://[::ffff:10.0.0.5]/a", "::ffff:10.0.0.5"),
            ("http://0x7f000001/a", "127.0.0.1"),
            ("http://localhost:9/a", "127.0.0.1"),
        ] {
            let refused = downloads.open(url).await.unwrap_err();
            let DownloadError::Private { address: found, .. } = &refused else { panic!("{url}: {refused}") };
            assert!(found.is_loopback() || found.to_string() == address, "{url}: {refused}");
        }
        for url in ["", "shop.tar.gz", "file:///etc/passwd", "ftp://example.org/a"] {
            assert_eq!(downloads.open(url).await.unwrap_err(), DownloadError::Url, "{url}");
        }
    }

    #[tokio::test]
    async fn an_allowed_network_is_used_and_a_redirect_out_of_it_is_not_followed() {
        let downloads = Downloads::new(&["127.0.0.1".parse().unwrap()]);
        let archive = server(response("200 OK", "content")).await;
        let url = format!("http://{archive}/shop.tar.gz");
        assert_eq!(download(&downloads, &url).await.unwrap(), b"content");
        let moved = server(response(&format!("302 Found\r\nLocation: {url}"), "")).await;
        assert_eq!(download(&downloads, &format!("http://{moved}/")).await.unwrap(), b"content");

        let away = server(response("302 Found\r\nLocation: http://192.168.0.1/secret", "")).await;
        let refused = download(&downloads, &format!("http://user:secret@{away}/")).await.unwrap_err();
        assert!(matches!(refused, DownloadError::Private { .. }), "{refused}");
    }

    #[tokio::test]
    async fn what_is_no_archive_is_refused_without_repeating_the_url() {
        let downloads = Downloads::new(&["127.0.0.1".parse().unwrap()]);
        for (response, expected) in [
            (response("404 Not Found", ""), "answered 404"),
            (response("200 OK\r\nContent-Type: text/html; charset=utf-8", "<html>"), "a web page"),
            ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\ncut".to_owned(), "failed"),
            ("no HTTP".to_owned(), "failed"),
        ] {
            let address = server(response).await;
            let refused = download(&downloads, &format!("http://user:secret@{address}/a?key=secret")).await;
            let refused = refused.unwrap_err().to_string();
            assert!(refused.contains(expected) && !refused.contains("secret"), "{refused}");
        }
    }
}
